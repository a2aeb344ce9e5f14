//! `klog cluster` keeps the settings of earlier runs on its folder.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use klog::server::settings::Settings;
use tempfile::tempdir;

use crate::support::{EXIT_USAGE, Process, klog};

const CLUSTER: [&str; 5] = ["cluster", "--nodes", "1", "--port", "0"];
const FILE: &str = "klog-data/broker-1.properties";

/// Starts and stops a cluster, and returns the settings with which its broker ran.
fn run(dir: &Path, settings: &[&str]) -> Settings {
    let flags = settings.iter().flat_map(|setting| ["--set", setting]);
    let mut cluster = Process::start(dir, &CLUSTER.into_iter().chain(flags).collect::<Vec<_>>());
    cluster.line("Ctrl-C");
    assert_eq!(cluster.interrupt(), Some(0));
    Settings::read(&dir.join(FILE)).unwrap()
}

#[test]
fn a_later_run_keeps_what_was_set_or_edited() {
    let temporary = tempdir().unwrap();
    let dir = temporary.path();
    let odd = "a\\b\t:=#😀\nc";
    run(dir, &["log.retention.ms=-1", "num.partitions=3", &format!("klog.process.log.dir={odd}")]);
    assert_eq!(dir.join(FILE).metadata().unwrap().permissions().mode() & 0o777, 0o600);

    let text = fs::read_to_string(dir.join(FILE)).unwrap();
    fs::write(dir.join(FILE), text + "auto.create.topics.enable = false").unwrap();
    let second = run(dir, &["num.partitions=4"]);
    assert_eq!((second.topic.retention_ms, second.partitions), (None, 4));
    assert!(!second.auto_create_topics);
    assert_eq!(second.process_logs, Some(odd.into()));

    // In one file, `log.retention.ms` would outrank the hours.
    assert_eq!(run(dir, &["log.retention.hours=1"]).topic.retention_ms, Some(3_600_000));
}

#[test]
fn an_edit_that_would_be_lost_is_refused_and_a_moved_cluster_is_not() {
    let temporary = tempdir().unwrap();
    let [before, dir] = ["before", "after"].map(|name| temporary.path().join(name));
    fs::create_dir(&before).unwrap();
    run(&before, &[]);
    fs::rename(&before, &dir).unwrap();
    assert!(run(&dir, &[]).log_dirs[0].ends_with("after/klog-data/broker-1"));

    let text = fs::read_to_string(dir.join(FILE)).unwrap();
    for (from, to, expected) in [
        ("/broker-1\n", "/broker-1,/more/broker-1\n", ":5: `klog cluster` chooses log.dirs; "),
        ("PLAINTEXT://127.0.0.1", "PLAINTEXT://[::1]", ":3: `klog cluster` chooses listeners; "),
        ("min.insync.replicas", "min.insync.replica", ": min.insync.replica: klog has no such"),
    ] {
        let edited = text.replace(from, to);
        fs::write(dir.join(FILE), &edited).unwrap();
        let (code, _, said) = klog(&dir, &CLUSTER);
        assert!(code == EXIT_USAGE && said.contains(FILE) && said.contains(expected), "{said}");
        assert_eq!(fs::read_to_string(dir.join(FILE)).unwrap(), edited);
    }
}
