//! Tests that `conform chaos` passes on correct brokers, detects data loss, and cleans up.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use klog_sim::chaos::{Schedule, Step, generate};
use serde_json::Value;
use tempfile::TempDir;

use crate::process::{Process, eventually};
use crate::support::{CommandResult, exit, run};

/// Creates a folder in memory if possible, because other tests keep the disk busy.
pub fn folder() -> TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a folder")
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// Writes a schedule of three brokers into the folder, and returns its file.
pub fn write(folder: &Path, steps: Vec<Step>) -> String {
    let schedule = Schedule { seed: 0, brokers: 3, segment_bytes: 1 << 30, steps };
    let file = folder.join("steps.jsonl");
    fs::write(&file, schedule.to_text()).expect("a file");
    text(&file).to_owned()
}

/// Runs `conform chaos` with `out` as its output folder.
pub fn chaos(out: &Path, args: &[&str]) -> CommandResult {
    run("conform", &[&["chaos", "--out", text(out)], args].concat())
}

#[test]
fn a_schedule_is_read_as_it_was_written() {
    for schedule in (0..100).map(generate) {
        assert_eq!(Schedule::parse(&schedule.to_text()), Ok(schedule));
    }
    assert_eq!(generate(7), generate(7));
    assert_ne!(generate(7).steps, generate(8).steps);
}

/// Schedules contain only failures that the protocol promises to survive: fewer than min ISR
/// brokers lose records, and that loss forces no unclean election.
#[test]
fn one_broker_loses_power_and_no_other_dies_meanwhile() {
    for Schedule { steps, seed, .. } in (0..1000).map(generate) {
        let powerless = |step: &Step| match step {
            Step::PowerLoss { broker, .. } => Some(*broker),
            _ => None,
        };
        let brokers: Vec<u8> = steps.iter().filter_map(powerless).collect();
        assert!(brokers.windows(2).all(|pair| pair[0] == pair[1]), "seed {seed}");
        for episode in steps.split(|step| matches!(step, Step::Begin { .. })) {
            let kills = episode.iter().any(|step| {
                use Step::{FailFlush, FillDisk, Kill, ShutDown};
                matches!(step, Kill { .. } | ShutDown { .. } | FillDisk { .. } | FailFlush { .. })
            });
            assert!(!kills || episode.iter().find_map(powerless).is_none(), "seed {seed}");
        }
    }
}

#[test]
fn a_wrong_schedule_is_one_line_with_its_place() {
    let out = folder();
    let file = write(out.path(), vec![Step::Release, Step::Kill { broker: 4 }]);
    let ran = chaos(out.path(), &["--schedule", &file]);
    assert_eq!(ran.code, Some(exit::BAD_INPUT));
    assert_eq!(ran.err, format!("{file}:3: there is no broker 4; write 1 to 3\n"));
}

#[test]
#[ignore = "slow"]
fn a_run_with_bad_disks_and_a_power_loss_passes() {
    let out = folder();
    let args = "--episode bad-disk --episode last-replica --seed 1 --runs 1 --format json";
    let ran = chaos(out.path(), &args.split(' ').collect::<Vec<_>>());
    assert_eq!(ran.code, Some(exit::OK), "{}{}", ran.out, ran.err);
    let report: Value = serde_json::from_str(&ran.out).expect("one document");
    for count in ["events", "elections", "records_acknowledged", "power_losses", "full_disks"]
        .into_iter()
        .chain(["retries", "deletions", "offset_commits"])
    {
        assert!(report["total"][count].as_u64() > Some(0), "{count}: {report}");
    }
    assert_eq!(fs::read_dir(out.path()).expect("a folder").count(), 0);
}

#[test]
fn no_broker_outlives_the_command_not_even_a_stopped_one() {
    let out = folder();
    let file = write(out.path(), vec![Step::Pause { broker: 2 }, Step::Wait { ms: 60_000 }]);
    // The state of each process that has a file of this folder among its arguments.
    let states = || -> Vec<String> {
        let ps = Command::new("ps").args(["-A", "-ww", "-o", "stat=", "-o", "args="]).output();
        let processes = String::from_utf8_lossy(&ps.expect("`ps` runs").stdout).into_owned();
        let ours = processes.lines().filter(|line| line.contains(text(out.path())));
        ours.map(|line| line.trim_start().to_owned()).collect()
    };
    let mut command = Command::new(crate::support::binary("conform"));
    command.args(["chaos", "--schedule", &file, "--out", text(out.path())]).stderr(Stdio::null());
    let chaos = Process::spawn(&mut command);
    eventually("a broker is paused", || states().into_iter().find(|stat| stat.starts_with('T')));
    drop(chaos);
    eventually("all brokers exit", || states().is_empty().then_some(()));
}
