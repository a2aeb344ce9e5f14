//! `check` on several processes gives the same result as on one, and reports a lost process.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use klog_support::process::ReservedPort;
use serde_json::Value;
use tempfile::TempDir;

use klog_support::process::{Process, eventually};
use klog_support::{CommandResult, binary, exit, installed, root, run};

/// Writes a hosts file for two processes. Returns its path and the reservations of its ports.
fn hosts(folder: &TempDir) -> (PathBuf, [ReservedPort; 2]) {
    let ports = [(); 2].map(|()| ReservedPort::new().expect("a free port"));
    let path = folder.path().join("hosts.txt");
    fs::write(&path, format!("{}\n{}\n", ports[0].address, ports[1].address)).expect("a file");
    (path, ports)
}

/// One process of a distributed search.
struct Searcher(Process);

impl Searcher {
    /// Starts `check` as the process with this index in the hosts file.
    fn start(arguments: &[&str], hosts: &PathBuf, process: usize) -> Self {
        let mut command = installed(binary("check"));
        command.current_dir(root()).args(arguments).args(["--threads", "1", "--hosts"]).arg(hosts);
        command.args(["--process", &process.to_string()]);
        Self(Process::spawn(command.stderr(Stdio::piped())))
    }

    /// Waits until all processes are connected. Returns the remainder of the standard error.
    fn wait_for_peers(&mut self) -> impl BufRead + use<> {
        let mut lines = BufReader::new(self.0.child.stderr.take().expect("piped"));
        let mut line = String::new();
        lines.read_line(&mut line).expect("UTF-8");
        assert!(line.contains("connected; starting the search"), "{line}");
        lines
    }

    /// Waits for the process to exit. Returns its exit code and what it printed after connecting.
    fn finish(mut self, mut err: impl BufRead) -> CommandResult {
        let out = self.0.lines().map(|line| line + "\n").collect();
        let mut said = String::new();
        err.read_to_string(&mut said).expect("UTF-8");
        CommandResult { code: self.0.wait(), out, err: said }
    }
}

/// Parses the JSON output, and clears measurements such as time and memory. Also clears the story
/// of a loss, because another engine may find another path of the same length.
fn document(out: &str) -> Value {
    let mut document: Value = serde_json::from_str(out).expect("one JSON document");
    document["answers"] = Value::Null;
    for run in document["runs"].as_array_mut().expect("a list of runs") {
        for measured in ["seconds", "peak_rss_bytes", "memo_hit_rate"] {
            run[measured] = Value::Null;
        }
    }
    document
}

#[test]
#[ignore = "slow"]
fn two_processes_print_the_document_of_one() {
    let folder = TempDir::new().expect("a folder");
    let safe = ["run", "--scenario", "lag", "--format", "json"];
    let violated = [
        &["run", "--scenario", "fast-failover", "--protocol", "kafka-0.11"][..],
        &["--format", "json"],
    ];
    let bounded = ["run", "--scenario", "one-crash", "--max-depth", "8", "--format", "json"];
    for (arguments, code) in
        [(&safe[..], exit::OK), (&violated.concat(), exit::VIOLATION), (&bounded, exit::INCOMPLETE)]
    {
        let one = run("check", arguments);

        // Each of two processes prints what a single one does.
        let (hosts, _ports) = hosts(&folder);
        let mut both = [0, 1].map(|n| Searcher::start(arguments, &hosts, n));
        let errors = both.each_mut().map(Searcher::wait_for_peers);
        for (process, err) in both.into_iter().zip(errors) {
            let ran = process.finish(err);
            assert_eq!((ran.code, ran.err.as_str()), (one.code, ""), "{arguments:?}");
            assert_eq!(document(&ran.out), document(&one.out), "{arguments:?}");
        }

        // So does the same engine on the threads of one process.
        let alone = run("check", &[arguments, &["--engine", "timely", "--threads", "3"]].concat());
        assert_eq!(document(&alone.out), document(&one.out), "{arguments:?}");
        assert_eq!(one.code, Some(code), "{arguments:?}");
    }
}

/// Waits until a process has used half a second of CPU time. On Linux it waits for a full second,
/// because `ps` reports only whole seconds there.
fn wait_for_cpu_time(process: u32) {
    let mut ps = Command::new("ps");
    ps.args(["-o", "time=", "-p", &process.to_string()]);
    let mut seconds = || {
        let time = String::from_utf8(ps.output().expect("`ps` runs").stdout).expect("text");
        let parts = time.trim().split(':').map(|part| part.parse::<f64>().expect("it runs"));
        parts.fold(0.0, |sum, part| sum * 60.0 + part)
    };
    eventually("the process uses CPU time", || (seconds() >= 0.5).then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_process_that_is_killed_is_reported_and_nothing_holds() {
    let folder = TempDir::new().expect("a folder");
    // This search is too large to finish before the kill.
    let large = ["run", "--scenario", "three-power", "--records", "3", "--no-symmetry"];
    let arguments = [&large[..], &["--format", "json", "--max-seconds", "60"]].concat();
    for victim in [0, 1] {
        let (hosts, _ports) = hosts(&folder);
        let mut both = [0, 1].map(|n| Searcher::start(&arguments, &hosts, n));
        let [err_0, err_1] = both.each_mut().map(Searcher::wait_for_peers);
        let [zero, one] = both;
        let (mut killed, survivor, err) =
            if victim == 0 { (zero, one, err_1) } else { (one, zero, err_0) };

        // Kill one process in the middle of the search.
        wait_for_cpu_time(killed.0.child.id());
        killed.0.child.kill().expect("it runs");

        // The other names the lost process, and claims no property.
        let ran = survivor.finish(err);
        let begins = format!("check: process {victim} (127.0.0.1:");
        assert!(ran.err.starts_with(&begins) && ran.err.contains(") was lost: "), "{}", ran.err);
        assert!(ran.err.ends_with("; start all processes again\n"), "{}", ran.err);
        assert_eq!((ran.err.lines().count(), ran.code), (1, Some(exit::INCOMPLETE)), "{}", ran.err);
        let run = &document(&ran.out)["runs"][0];
        assert_eq!((&run["verdict"], &run["bounded_by"]), (&"bounded".into(), &"worker".into()));
        let rows = run["properties"].as_array().expect("a list of rows");
        let is_open = |row: &Value| row["result"] == "not-found" || row["result"] == "witnessed";
        assert!(!rows.is_empty() && rows.iter().all(is_open));

        // The results must equal those of a search that stops at the last completed depth.
        let depth = run["depth"].to_string();
        assert_ne!(depth, "0", "it was killed too early");
        let shorter = [&arguments[..], &["--max-depth", &depth]].concat();
        let shallow = &document(&self::run("check", &shorter).out)["runs"][0];
        for key in ["unique", "generated", "boundary_cut", "actions", "refused"] {
            assert_eq!(run[key], shallow[key], "{key} at depth {depth}");
        }
    }
}

/// A search that has no states left to explore at its depth limit must be reported as complete.
#[test]
fn the_depth_may_be_just_enough() {
    let run = |depth: &str, engine: &[&str]| {
        let arguments = ["run", "--scenario", "fast-failover", "--max-depth", depth];
        let ran = run("check", &[&arguments[..], &["--format", "json"], engine].concat());
        (ran.code, document(&ran.out))
    };
    // The state space has depth 20.
    for (depth, code) in
        [("19", exit::INCOMPLETE), ("20", exit::INCOMPLETE), ("21", exit::OK), ("22", exit::OK)]
    {
        let one = run(depth, &[]);
        let timely = run(depth, &["--engine", "timely"]);
        let (exit_code, _) = one;
        assert_eq!((exit_code, &one), (Some(code), &timely), "{depth}");
    }
}

#[test]
fn what_is_wrong_with_hosts_is_reported_in_one_line() {
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().join("hosts.txt");
    let refused = |text: &str, more: &[&str]| {
        fs::write(&path, text).expect("a file");
        let file = path.to_str().expect("UTF-8");
        let ran = run("check", &[&["run", "--hosts", file], more].concat());
        assert_eq!(
            (ran.code, ran.out.as_str(), ran.err.lines().count()),
            (Some(exit::BAD_INPUT), "", 1)
        );
        ran.err
    };
    let has = |text: &str, part: &str| assert!(text.contains(part), "{text}");
    has(&refused("a:1\n\nfoo\n", &["--process", "0"]), "hosts.txt: line 3: `foo` is not HOST:PORT");
    has(&refused("", &["--process", "0"]), "hosts.txt: there is no address in it; write");
    has(&refused("a:1\nb:2\n", &["--process", "2"]), "there is no process 2: the hosts file has 2");
    has(&refused("a:1\n", &[]), "--process");
    has(&refused("a:1\n", &["--process", "0", "--audit"]), "--audit cannot be used with --hosts");
    let stateright = ["--process", "0", "--engine", "stateright"];
    has(&refused("a:1\n", &stateright), "--hosts uses the timely engine; remove --engine");
}
