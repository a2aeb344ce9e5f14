//! A thousand seeded corruptions. Each is repaired or rejected, and none loses a record silently.

use proptest::test_runner::{RngAlgorithm, TestRng};
use tempfile::tempdir;

use super::*;
use crate::injury::{Files, damage};

const LOG_START: u64 = 3;
const HIGH_WATERMARK: u64 = 30;

/// Builds a folder with three epochs and a log start inside a batch. Its last records are not
/// committed.
fn original(is_compacted: bool, is_clean: bool) -> Files {
    let folder = tempdir().unwrap();
    let (mut dirs, mut log) = create(folder.path());
    while log.leo().0 < 40 {
        let leo = log.leo().0;

        // The first half of a compacted log has gaps of one to three offsets. An epoch lasts for 14
        // offsets, and a batch has two records.
        let gap = if is_compacted && leo < 20 { leo % 3 + 1 } else { 0 };
        let base = leo + gap;
        log.append_follower(&batch_at(base, (base / 14) as i32, 2)).unwrap();
    }
    log.advance_start(Offset(LOG_START)).unwrap();

    let logs = &mut [(&mut log, Offset(HIGH_WATERMARK))];
    if is_clean {
        dirs.shut_down(logs, EPOCH).unwrap();
    } else {
        dirs.checkpoint(logs).unwrap();
    }
    files(folder.path())
}

/// Starts on a folder with these files. A refusal comes with the files as they are afterwards.
fn read(files: &Files, accept_loss: bool) -> Result<Started, (String, Files)> {
    let folder = tempdir().unwrap();
    write(folder.path(), files);
    let opened = LogDirs::open(&[folder.path().into()], &Options { accept_loss, ..options() });
    // The folder can be deleted, because the logs keep their files open.
    match opened {
        Ok((_, started)) => Ok(started),
        Err(error) => Err((error.to_string(), super::files(folder.path()))),
    }
}

#[test]
#[ignore = "slow"]
fn no_damage_loses_an_acknowledged_record_in_silence() {
    let mut rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[26; 32]);
    let mut outcomes = BTreeMap::<&str, u32>::new();
    // The two bits of `kind` select the four kinds of folder.
    for kind in 0..4 {
        let is_compacted = kind & 1 != 0;
        let is_clean = kind & 2 != 0;
        let good = original(is_compacted, is_clean);
        let original_records = records(&read(&good, false).unwrap().logs[&orders()].log);
        for _ in 0..250 {
            let mut bad = good.clone();
            let what = format!("folder {kind}: {}", damage(&mut bad, &mut rng));

            // A refusal must change nothing, and must say where the damage is. If it offers
            // `--accept-loss`, the test goes on with that.
            let (started, outcome) = match read(&bad, false) {
                Ok(started) => (started, "opened"),
                Err((error, after)) => {
                    assert!(after == bad, "{what}: a refusal has changed a file");
                    let has_place = error.contains(": at byte ") || error.contains(": in line ");
                    assert!(
                        has_place && error.contains("nothing was changed; "),
                        "{what}: {error}"
                    );
                    if !error.contains("--accept-loss") {
                        *outcomes.entry("refused: a checkpoint").or_default() += 1;
                        continue;
                    }
                    (read(&bad, true).unwrap(), "refused: a log")
                }
            };

            // A committed record may be gone only with a note, and with an unclean start.
            let log = &started.logs[&orders()].log;
            let left = records(log);
            let is_gone = original_records
                .iter()
                .any(|record @ (offset, _)| *offset < HIGH_WATERMARK && !left.contains(record));
            let is_reported = !started.notes.is_empty() && started.clean_shutdown.is_none();
            // A bit flip that raises the checkpointed log start looks like a normal deletion of
            // records. Kafka cannot detect such a flip either.
            let is_deletion = what.contains("log-start") && what.contains("flipped");
            assert!(is_reported || !is_gone || is_deletion, "{what}: {:?}", started.notes);
            for record @ (offset, _) in &left {
                // A record below the original log start has nothing to be compared with.
                assert!(
                    *offset < LOG_START || original_records.contains(record),
                    "{what}: a record has changed"
                );
            }

            let outcome =
                if outcome == "opened" && is_gone { "opened, with a loss" } else { outcome };
            *outcomes.entry(outcome).or_default() += 1;
        }
    }

    // Each of the four outcomes must be common, or the test has missed a path.
    println!("{outcomes:?}");
    assert!(outcomes.len() == 4 && outcomes.values().all(|count| *count > 10), "{outcomes:?}");
}
