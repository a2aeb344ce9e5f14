//! One quick test of each command whose other tests run only in `.ci/run --all`.

use std::fs;
use std::process::Command;

use klog_support::process::ReservedPort;
use tempfile::tempdir;

use klog_support::process::Process;
use klog_support::{binary, exit, run_in, run_with_input};

/// Runs a command line, and checks its exit code and a part of its output.
#[track_caller]
fn assert_prints(line: &str, input: &str, code: i32, part: &str) {
    let ran = run_with_input(line, input);
    assert_eq!(ran.code, Some(code), "{line}: {}{}", ran.out, ran.err);
    assert!(ran.out.contains(part), "{line}: no {part:?} in {}", ran.out);
}

/// `klog cluster` starts its broker with `klog serve`.
#[test]
fn a_cluster_serves_each_command_of_an_operator() {
    let folder = tempdir().expect("a folder");
    let mut command = Command::new(binary("klog"));
    command.args(["cluster", "--nodes", "1", "--port", "0"]).current_dir(&folder);
    let mut cluster = Process::spawn(&mut command);
    let servers = cluster
        .lines()
        .find_map(|line| line.strip_prefix("bootstrap.servers=").map(str::to_owned))
        .expect("the cluster starts");

    // The commands run in order on that one broker, which must not stop since it has the only copy.
    for (command, input, code, part) in [
        ("topic create orders", "", exit::OK, "Created topic orders."),
        ("produce orders", "first\nsecond\n", exit::OK, ""),
        ("consume orders", "", exit::OK, "first\nsecond\n"),
        ("describe partitions orders", "", exit::OK, "orders-0"),
        ("elect", "", exit::OK, "No partition waits for a leader."),
        ("may-stop 1", "", exit::MUST_NOT_STOP, "orders-0 has no leader"),
        ("quorum describe", "", exit::OK, "Broker 1 leads"),
    ] {
        assert_prints(&format!("klog {command} --bootstrap-server {servers}"), input, code, part);
    }
}

#[test]
#[ignore = "slow"]
fn check_config_calls_the_defaults_of_three_brokers_safe() {
    let folder = tempdir().expect("a folder");
    let ports = [(); 3].map(|()| [(); 2].map(|()| ReservedPort::new().expect("a port")));
    let voters = (1..).zip(&ports).map(|(id, [_, quorum])| format!("{id}@{}", quorum.address));
    let voters = voters.collect::<Vec<_>>().join(",");

    let mut brokers = Vec::new();
    for (id, [clients, quorum]) in (1..).zip(&ports) {
        let file = format!("{id}.properties");
        let settings = format!(
            "node.id={id}\nlisteners=PLAINTEXT://{},CONTROLLER://{}\n\
             controller.quorum.voters={voters}\nlog.dirs=data-{id}\n",
            clients.address, quorum.address
        );
        fs::write(folder.path().join(&file), settings).expect("a file");
        let mut command = Command::new(binary("klog"));
        brokers
            .push(Process::spawn(command.args(["serve", "--config", &file]).current_dir(&folder)));
    }
    for broker in &mut brokers {
        assert!(broker.lines().any(|line| line.contains("serves")));
    }

    let gate = ["config", "1.properties", "--protocol", "klog", "--fail-on", "advice", "--strict"];
    let checked = run_in(folder.path(), "check", &gate);
    assert_eq!(checked.code, Some(exit::OK), "{}{}", checked.out, checked.err);

    let server = format!("--bootstrap-server {}", ports[0][0].address);
    for (topic, flags, verdict) in
        [("plain", "", "SAFE."), ("weak", " --config min.insync.replicas=1", "NOT SAFE.")]
    {
        assert_prints(
            &format!("klog topic create {topic}{flags} {server}"),
            "",
            exit::OK,
            "Created",
        );
        let described = run_with_input(&format!("klog topic describe {topic} {server}"), "");
        let checked = run_with_input("check config - --protocol klog", &described.out);
        assert!(
            checked.out.starts_with(verdict),
            "{}{}{}",
            described.out,
            checked.out,
            checked.err
        );
    }
}

#[test]
#[ignore = "slow"]
fn check_config_calls_the_files_of_klog_cluster_safe() {
    let folder = tempdir().expect("a folder");
    let mut command = Command::new(binary("klog"));
    command.args(["cluster", "--nodes", "3", "--port", "0"]).current_dir(&folder);
    let mut cluster = Process::spawn(&mut command);
    assert!(cluster.lines().any(|line| line.starts_with("bootstrap.servers=")));

    // The test's folder is a temporary one, of which the files cannot say whether it lasts.
    let arguments = ["config", "klog-data", "--protocol", "klog", "--storage", "persistent"];
    let checked = run_in(folder.path(), "check", &arguments);
    assert!(checked.out.starts_with("SAFE."), "{}{}", checked.out, checked.err);
}

#[test]
fn scram_user_prints_a_line_of_the_users_file() {
    assert_prints("klog scram-user alice", "secret\n", exit::OK, "alice=SCRAM-SHA-256$");
}
