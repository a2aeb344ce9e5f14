//! A full disk or an unusable folder stops the search early, with a one-line error.
//!
//! A `quota` simulates a disk that is full after so many bytes. Of a checkpoint's files,
//! `fingerprints` and `links` grow with every state, by 14 bytes together.

use std::path::{Path, PathBuf};

use levelwise::{Bound, Checkpoint, Options, Outcome, Space, Spill, SpillThresholds, Verdict};

use super::{RandomGraph, THREADS, checkpoint, every_level, in_memory, spilling, summary, tight};

/// A graph with an arbitrary seed, up to 3,000 states, and four actions per state.
fn space() -> RandomGraph {
    RandomGraph::new(51, 3000, 4)
}

/// Asserts that the disk stopped the search, with one line that has a remedy. Returns that line.
fn assert_helpful(outcome: &Outcome) -> String {
    assert_eq!(outcome.bound(), Some(Bound::Disk));
    let text = outcome.disk.as_ref().expect("an error").to_string();
    assert!(!text.contains('\n') && text.contains(": can't ") && text.contains("; "), "{text}");
    text
}

/// Asserts that everything the bounded search reports also holds for the exhaustive one.
fn assert_consistent<S: Space>(space: &S, outcome: &Outcome)
where
    S::Action: std::fmt::Debug + PartialEq,
{
    let whole = in_memory(space, &Options::default());
    assert!(outcome.unique <= whole.unique);

    // All levels but the last, which may be partial, have their true size.
    let levels: Vec<usize> = outcome.levels().collect();
    assert_eq!(levels.iter().sum::<usize>() as u64, outcome.unique);
    let complete = levels.len().saturating_sub(1);
    assert_eq!(levels[..complete], whole.levels[..complete]);

    assert!(outcome.counts.generated <= whole.counts.generated);
    // The verdict admits that states are left to expand.
    let Verdict::Bounded { left, .. } = outcome.verdict else { panic!("a verdict") };
    assert!(left > 0 || outcome.unique == 0);

    // A hit is the one that the exhaustive search finds, and its path can be rebuilt.
    for ((goal, hit), (_, first)) in outcome.goals.iter().zip(&whole.goals) {
        assert!(hit.is_none() || hit == first, "{goal:?}");
        if let Some(hit) = hit {
            outcome.path(space, *hit).expect("a path");
        }
    }
}

#[test]
fn a_disk_that_is_full_at_any_time() {
    let folder = tempfile::tempdir().expect("a folder");
    // Measure how many bytes the search spills, and then let the disk fill up at 40 points on the
    // way.
    let unlimited =
        levelwise::search(&space(), &spilling(folder.path(), tight(0), &Options::default()));
    let step = (unlimited.spilled / 40) as usize;

    for (n, quota) in (0..unlimited.spilled).step_by(step).enumerate() {
        let tight = SpillThresholds { quota: Some(quota), ..tight(0) };
        let options = Options { threads: THREADS[n % 3], ..Options::default() };
        let options = spilling(folder.path(), tight, &options);
        let outcome = levelwise::search(&space(), &options);
        // The last parent links may stay in memory, so a slightly smaller quota can be enough.
        if quota + 100_000 > unlimited.spilled && outcome.exhausted() {
            continue;
        }

        let text = assert_helpful(&outcome);
        assert!(text.ends_with("free space there, or name a folder on another disk"), "{text}");
        assert_consistent(&space(), &outcome);
        drop(outcome);
        assert_eq!(folder.path().read_dir().expect("it is there").count(), 0, "files are left");
    }
}

#[test]
fn a_checkpoint_on_a_full_disk_ends_the_search_and_an_older_one_stays() {
    let folder = tempfile::tempdir().expect("a folder");
    let expected = in_memory(&space(), &Options::default());
    // The quotas range from nothing to more than the whole checkpoint, which takes over 40,000
    // bytes.
    for (n, quota) in (0..60_000).step_by(2500).enumerate() {
        let checkpoint_folder = folder.path().join(n.to_string());
        let checkpoint = Checkpoint { quota: Some(quota), ..every_level(&checkpoint_folder) };
        let options = Options { checkpoint: Some(checkpoint), ..Options::default() };
        let outcome = levelwise::search(&space(), &options);
        if outcome.exhausted() {
            assert!(quota > 40_000, "{quota} bytes are too few for all states");
            continue;
        }
        assert_helpful(&outcome);
        assert_consistent(&space(), &outcome);

        // With room on the disk, the search resumes from the last checkpoint that was completed.
        // Only the smallest quotas leave none.
        let checkpoint =
            options.checkpoint.map(|checkpoint| Checkpoint { quota: None, ..checkpoint });
        let options = Options { checkpoint, ..Options::default() };
        match levelwise::resume(&space(), &options) {
            Ok(outcome) => assert_eq!(summary(&space(), &outcome), expected),
            Err(error) => {
                assert!(matches!(error, levelwise::ResumeError::Missing { .. }), "{error:?}");
                assert!(quota < 10_000, "{quota} bytes are enough for a level");
            }
        }
    }
}

#[test]
fn a_search_that_fails_to_spill_keeps_its_checkpoint() {
    let folder = tempfile::tempdir().expect("a folder");
    let checkpoint_folder = folder.path().join("kept");
    let expected = in_memory(&space(), &Options::default());
    let checkpoint = Some(checkpoint(&checkpoint_folder));
    let options = Options { checkpoint, ..Options::default() };

    // The disk for spilling fills up partway through the search. The checkpoint has no quota.
    let thresholds = SpillThresholds { quota: Some(60_000), ..tight(0) };
    let outcome = levelwise::search(&space(), &spilling(folder.path(), thresholds, &options));
    assert_helpful(&outcome);

    // With room to spill, the search resumes and has the usual results.
    let outcome = levelwise::resume(&space(), &spilling(folder.path(), tight(0), &options));
    assert_eq!(summary(&space(), &outcome.expect("an intact checkpoint")), expected);
}

#[test]
fn unusable_folders_are_reported() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("file");
    std::fs::write(&file, "x").expect("disk space");
    let mut unusable: Vec<PathBuf> = vec![file.join("under a file"), file];
    if cfg!(target_os = "linux") {
        unusable.push("/proc/no such folder".into());
    }

    for path in &unusable {
        let spill = Some(Spill { tight: Some(tight(0)), ..Spill::to(path) });
        let outcome = levelwise::search(&space(), &Options { spill, ..Options::default() });
        let text = assert_helpful(&outcome);
        assert!(text.starts_with(&path.display().to_string()), "{text}");
        assert_eq!((outcome.unique, outcome.depth), (0, 0));

        let checkpoint = Some(checkpoint(path));
        let outcome = levelwise::search(&space(), &Options { checkpoint, ..Options::default() });
        let text = assert_helpful(&outcome);
        assert!(text.starts_with(&path.display().to_string()), "{text}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_full_device_ends_the_search() {
    let folder = tempfile::tempdir().expect("a folder");
    // Every write to the checkpoint's file `links` fails for lack of space.
    let full = folder.path().join("links");
    std::os::unix::fs::symlink(Path::new("/dev/full"), &full).expect("a link");
    let options = |checkpoint| Options { checkpoint: Some(checkpoint), ..Options::default() };

    // A checkpoint that is written only at the end fails after the search is complete.
    let outcome = levelwise::search(&space(), &options(checkpoint(folder.path())));
    assert!(outcome.exhausted(), "what is only written at the end can't change a verdict");
    assert!(outcome.disk.is_some());

    // No new checkpoint can begin in the folder until the incomplete one is removed.
    let outcome = levelwise::search(&space(), &options(every_level(folder.path())));
    assert!(assert_helpful(&outcome).contains("fingerprints: can't begin a checkpoint"));

    // Once it is removed, a checkpoint after each level stops the search, and leaves no manifest.
    std::fs::remove_file(folder.path().join("fingerprints")).expect("it is there");
    let outcome = levelwise::search(&space(), &options(every_level(folder.path())));
    let text = assert_helpful(&outcome);
    let expected = format!("{}: can't write links: No space left on device", full.display());
    assert!(text.starts_with(&expected), "{text}");
    assert_consistent(&space(), &outcome);
    assert!(!folder.path().join("manifest").exists());
}

#[test]
fn only_created_folders_are_removed() {
    let folder = tempfile::tempdir().expect("a folder");
    let deep = folder.path().join("a").join("b");
    let spill = |path: &Path| Some(Spill { tight: Some(tight(0)), ..Spill::to(path) });
    let search = |path: &Path| {
        levelwise::search(&space(), &Options { spill: spill(path), ..Options::default() })
    };

    let outcome = search(&deep);
    assert!(outcome.exhausted() && outcome.spilled > 0);
    assert!(!folder.path().join("a").exists());
    // The folder is gone, but the file of links is still open, so paths can be reconstructed.
    let hit = outcome.goals.iter().find_map(|(_, hit)| *hit).expect("a hit");
    outcome.clone().path(&space(), hit).expect("a path");

    // A folder that existed before stays, and is left empty.
    std::fs::create_dir_all(&deep).expect("a folder");
    search(&deep);
    assert!(deep.exists());
    assert_eq!(deep.read_dir().expect("it is there").count(), 0);
}
