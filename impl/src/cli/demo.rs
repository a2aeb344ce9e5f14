//! `klog replica-demo`: one partition on two brokers, with real logs and frames, step by step.
//!
//! Every number in the output is read from the brokers. Each scenario also checks its expected
//! results, called claims, and a failed claim ends the demo. The output is deterministic: the clock
//! is an argument, and nothing printed depends on the directory or the machine.

mod cluster;
mod report;
mod scenarios;

use std::fmt::Debug;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

pub use report::{
    AcksAll, AcksOne, EpochLookup, EpochTruncation, Epochs, FetchStep, HwTruncation, Kip101,
    Position, Report, Round, Settings, Shrink, ShrinkCheck, human, json,
};

use crate::node::NodeError;
use crate::storage::disk::DiskError;
use crate::types::BrokerId;
use cluster::Cluster;

/// Runs all scenarios with logs under `root`, which must be an empty directory.
///
/// Fails with [`DemoError::Claim`] if a claim does not hold, or with a disk error.
///
/// # Panics
/// If the settings are outside the ranges that [`Settings`] gives.
pub fn run(root: &Path, settings: Settings) -> Result<Report, DemoError> {
    assert!(settings.rounds >= 1 && (1..=2).contains(&settings.min_isr), "{settings:?}");
    let Settings { min_isr, now_ms, .. } = settings;
    let mut claims = Claims::default();

    // The scenarios that get `main` continue each other on that cluster of brokers 1 and 2: the
    // follower fetches, drops out of the ISR, and then the leader takes records alone. The others
    // have their own. Each returns its section of the report.
    let mut main = Cluster::open(root, &[1, 2], min_isr, now_ms)?;
    let rounds = scenarios::rounds(&mut main, settings, &mut claims)?;
    let lag = scenarios::lag(&root.join("lag-test"), settings, &mut claims)?;
    let shrink = scenarios::shrink(&mut main, settings, &mut claims)?;
    let (acks_all, acks_one) = scenarios::after_the_shrink(&mut main, settings, &mut claims)?;

    // Both the leader and the controller can remove a replica from the ISR.
    let two_judges =
        scenarios::leader_and_controller_shrink(&root.join("two-judges"), settings, &mut claims)?;

    // A produce with acks=all can keep waiting, succeed, or fail because the ISR has shrunk.
    let verdicts = scenarios::verdicts(&root.join("verdicts"), settings, &mut claims)?;
    let kip101 = scenarios::kip101(&root.join("kip-101"), settings, &mut claims)?;
    let epochs = scenarios::epochs(&mut claims)?;

    Ok(Report {
        rounds,
        lag,
        shrink,
        two_judges,
        acks_all,
        acks_one,
        verdicts,
        kip101,
        epochs,
        settings,
        checked: claims.checked,
    })
}

/// Like [`run`], in a temporary directory that is removed afterwards.
#[expect(clippy::disallowed_methods, reason = "the logs need a real folder")]
pub fn run_in_temporary(settings: Settings) -> Result<Report, DemoError> {
    let dir = tempfile::tempdir().map_err(|source| DemoError::Temporary { source })?;
    run(dir.path(), settings)
}

/// Creates `dir` if needed, and checks that it is empty and writable.
#[expect(clippy::disallowed_methods, reason = "the logs need a real folder")]
pub fn prepare(dir: &Path) -> Result<PathBuf, DemoError> {
    let reject =
        |problem: String, remedy| DemoError::Directory { path: dir.to_owned(), problem, remedy };
    let unusable = |error: io::Error| {
        reject(error.to_string(), "name a directory that can be created or written to")
    };

    fs::create_dir_all(dir).map_err(unusable)?;
    if fs::read_dir(dir).map_err(unusable)?.next().is_some() {
        let problem = "the directory is not empty".to_owned();
        return Err(reject(problem, "name one that is empty or does not exist"));
    }
    tempfile::tempfile_in(dir).map_err(unusable)?;
    Ok(dir.to_owned())
}

/// Why the demo failed.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the names say it")]
pub enum DemoError {
    /// A scenario did not have its expected result.
    #[error("claim failed: {claim}: expected {expected}, got {got}")]
    Claim { claim: &'static str, expected: String, got: String },
    /// The directory for the logs cannot be used.
    #[error("--dir {}: {problem}; {remedy}", path.display())]
    Directory { path: PathBuf, problem: String, remedy: &'static str },
    /// The temporary directory could not be created.
    #[error("cannot create a temporary directory: {source}; name one with --dir")]
    Temporary { source: io::Error },
    /// A running broker's disk failed.
    #[error("the disk of broker {broker} failed: {reason}; use a --dir that has free space")]
    Failed { broker: BrokerId, reason: String },
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A node failed, or could not read what another sent.
    #[error(transparent)]
    Node(#[from] NodeError),
}

/// Checks and counts the expected results.
#[derive(Clone, Copy, Debug, Default)]
struct Claims {
    checked: u32,
}

impl Claims {
    fn check<T: PartialEq + Debug>(
        &mut self,
        claim: &'static str,
        got: &T,
        expected: &T,
    ) -> Result<(), DemoError> {
        if got != expected {
            return Err(DemoError::Claim {
                claim,
                expected: format!("{expected:?}"),
                got: format!("{got:?}"),
            });
        }
        self.checked += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::types::ErrorCode;

    const DEFAULTS: Settings = Settings { rounds: 4, min_isr: 2, now_ms: 1_700_000_000_000 };

    /// `UPDATE_GOLDEN=1 cargo test --lib demo` rewrites the golden files.
    fn golden(name: &str, text: &str) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
        if std::env::var_os("UPDATE_GOLDEN").is_some_and(|value| value == "1") {
            fs::write(&path, text).unwrap();
        }
        let expected = fs::read_to_string(&path).unwrap_or_default();
        assert_eq!(text, expected, "{name} differs; UPDATE_GOLDEN=1 rewrites it");
    }

    #[test]
    fn the_output_is_deterministic_and_matches_the_golden_files() {
        let outputs = [(); 5].map(|()| {
            let report = run_in_temporary(DEFAULTS).unwrap();
            (human(&report), json(&report))
        });
        for output in &outputs {
            assert_eq!(output, &outputs[0]);
        }
        golden("replica-demo.txt", &outputs[0].0);
        golden("replica-demo.json", &outputs[0].1);
        let temporary = std::env::temp_dir();
        assert!(!outputs[0].0.contains(&*temporary.to_string_lossy()));
        assert!(outputs[0].0.lines().all(|line| line.len() <= 100 && line == line.trim_end()));
    }

    #[test]
    fn other_settings_keep_every_claim() {
        // The last clock is the final millisecond of the year 9999.
        for (rounds, min_isr, now_ms) in
            [(1, 2, 0), (1, 1, 0), (2, 1, 5), (9, 2, 253_402_300_799_999)]
        {
            let settings = Settings { rounds, min_isr, now_ms };
            let report = run_in_temporary(settings).unwrap();
            assert_eq!(report.rounds.len(), rounds as usize);
            assert_eq!(report.shrink.under_min_isr, min_isr == 2);
            // The leader is alone in the ISR by then.
            let error = if min_isr == 2 { ErrorCode::NotEnoughReplicas } else { ErrorCode::None };
            assert_eq!(report.acks_all.error, error.code());
            assert!(report.checked > 40, "{}", report.checked);
            human(&report);
        }
    }

    #[test]
    fn the_segments_hold_record_batches() {
        let dir = tempfile::tempdir().unwrap();
        run(dir.path(), DEFAULTS).unwrap();
        // Both brokers have the record of each round. The leader also has one with acks=1.
        for (broker, records) in [("broker-1", 5), ("broker-2", 4)] {
            let segment = dir.path().join(broker).join("orders-0").join("00000000000000000000.log");
            let bytes = fs::read(segment).unwrap();
            let mut rest = &bytes[..];
            let mut found = 0;
            while !rest.is_empty() {
                let header = crate::storage::log::batch::verify(rest).unwrap();
                assert_eq!(header.base_offset.0, found);
                found += 1;
                rest = &rest[header.bytes as usize..];
            }
            assert_eq!(found, records, "{broker}");
        }
    }

    #[test]
    fn a_non_empty_directory_is_rejected_and_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("mine");
        fs::write(&file, "precious").unwrap();
        let error = prepare(dir.path()).unwrap_err();
        assert!(matches!(error, DemoError::Directory { .. }));
        assert!(
            error
                .to_string()
                .ends_with("the directory is not empty; name one that is empty or does not exist")
        );
        let error = prepare(&file).unwrap_err().to_string();
        assert!(error.contains("mine") && !error.contains('\n'), "{error}");
        assert_eq!(fs::read_to_string(&file).unwrap(), "precious");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        let new = dir.path().join("a").join("b");
        assert_eq!(prepare(&new).unwrap(), new);
    }

    #[test]
    fn a_false_claim_is_one_line_that_names_it() {
        let mut claims = Claims::default();
        claims.check("one is one", &1, &1).unwrap();
        let error = claims.check("the follower leads", &Some(1), &None).unwrap_err();
        assert_eq!(
            error.to_string(),
            "claim failed: the follower leads: expected None, got Some(1)"
        );
        assert_eq!(claims.checked, 1);
    }
}
