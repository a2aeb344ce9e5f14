//! A resumed search has the same outcome as an uninterrupted one, and a corrupt or foreign
//! checkpoint is rejected with a helpful error.
//!
//! A checkpoint is *foreign* if another search wrote it. It holds the complete levels of a search,
//! so a limit on depth stops a search at a chosen checkpoint.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use levelwise::{
    Bound, Checkpoint, InternedSpace, Limits, Options, OptionsError, ResumeError, Space, Until,
};

use super::{
    Grid, RandomGraph, STATE_INVARIANTS, THREADS, THRESHOLD_SETS, checkpoint, every_level,
    in_memory, spilling, summary, tight,
};

fn at_depth(depth: u32) -> Limits {
    Limits { depth: Some(depth), ..Limits::default() }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for file in fs::read_dir(from).expect("it is there") {
        let file = file.expect("a file");
        fs::copy(file.path(), to.join(file.file_name())).expect("disk space");
    }
}

/// Stops a search at each level, resumes it, and asserts that the outcome is unchanged. Some of the
/// resumed searches spill, and some are stopped and resumed a second time.
fn same_from_every_level<S: Space>(space: &S, options: &Options)
where
    S::Action: std::fmt::Debug + PartialEq,
{
    let expected = in_memory(space, options);
    let folder = tempfile::tempdir().expect("a folder");
    for depth in 1..=expected.depth as u32 {
        // Stop a search at this depth. The depth also selects its threads, how often it writes its
        // checkpoint, and whether it spills, so that many combinations occur.
        let original = folder.path().join(depth.to_string());
        let writes_every_level = depth % 3 == 0;
        let spills = depth % 2 == 0;
        let first = Options {
            threads: THREADS[depth as usize % THREADS.len()],
            limits: at_depth(depth),
            checkpoint: Some(if writes_every_level {
                every_level(&original)
            } else {
                checkpoint(&original)
            }),
            ..options.clone()
        };
        let thresholds = tight(depth as usize);
        let first = if spills { spilling(folder.path(), thresholds, &first) } else { first };
        let outcome = levelwise::search(space, &first);
        assert_eq!((outcome.bound(), outcome.disk.clone()), (Some(Bound::Depth), None));

        // Resume a copy with each number of threads: first in memory, and then with spilling.
        for (n, threads) in THREADS.into_iter().chain(THREADS).enumerate() {
            let copied = folder.path().join("again");
            copy(&original, &copied);
            let options =
                Options { threads, checkpoint: Some(checkpoint(&copied)), ..options.clone() };
            let thresholds = tight(n + depth as usize);
            let options = if n < THREADS.len() {
                options
            } else {
                spilling(folder.path(), thresholds, &options)
            };

            // Every second search is stopped once more, two levels further on.
            let mut resumed_depth = depth;
            if n % 2 == 1 && depth + 2 < expected.depth as u32 {
                resumed_depth += 2;
                let limits = at_depth(resumed_depth);
                let partial = Options { limits, ..options.clone() };
                let outcome = levelwise::resume(space, &partial).expect("an intact checkpoint");
                assert_eq!(outcome.bound(), Some(Bound::Depth));
            }

            let outcome = levelwise::resume(space, &options).expect("an intact checkpoint");
            assert_eq!((outcome.disk.clone(), outcome.resumed), (None, resumed_depth.into()));
            assert_eq!(summary(space, &outcome), expected, "depth {depth}, {threads} threads, {n}");

            // The checkpoint of the finished search can be resumed too.
            let outcome = levelwise::resume(space, &options).expect("an intact checkpoint");
            assert_eq!(summary(space, &outcome), expected);
            fs::remove_dir_all(&copied).expect("it was there");
        }
    }
}

#[test]
fn from_every_level_of_random_graphs() {
    same_from_every_level(&RandomGraph::new(1, 1500, 4), &Options::default());
    let space = RandomGraph { starts: 300, ..RandomGraph::new(5, 2000, 3) };
    same_from_every_level(&space, &Options { goals: 0b1011, ..Options::default() });
}

#[test]
fn from_every_level_of_a_grid() {
    same_from_every_level(&Grid { axes: 3, top: 6, seed: 4 }, &Options::default());
}

#[test]
fn a_checkpoint_of_a_deep_grid() {
    let space = Grid { axes: 2, top: 150, seed: 4 };
    let expected = in_memory(&space, &Options::default());
    let folder = tempfile::tempdir().expect("a folder");
    // The grid has 301 levels. Stop at the first, in the middle, near the end and at the last.
    for depth in [1, 150, 299, 301] {
        let kept = folder.path().join(depth.to_string());
        let checkpoint = Some(checkpoint(&kept));
        let first = Options { limits: at_depth(depth), checkpoint, ..Options::default() };
        levelwise::search(&space, &first);
        let options = Options { limits: Limits::default(), ..first };
        let outcome = levelwise::resume(&space, &options).expect("an intact checkpoint");
        assert_eq!(summary(&space, &outcome), expected);
    }
}

#[test]
fn an_interrupted_search_resumes_from_its_last_level() {
    let whole = RandomGraph { starts: 40_000, ..RandomGraph::new(12, 90_000, 4) };
    let expected = in_memory(&whole, &Options::default());
    // The visit of the state `at` interrupts the search. Every second search spills.
    for (n, at) in [3, 300, 33_000, 70_000].into_iter().enumerate() {
        let folder = tempfile::tempdir().expect("a folder");
        let flag = Arc::new(AtomicBool::new(false));
        let space = RandomGraph { interrupts: Some((at, Arc::clone(&flag))), ..whole.clone() };
        let limits = Limits { interrupted: Arc::clone(&flag), ..Limits::default() };
        let kept = folder.path().join("kept");
        let checkpoint = Some(checkpoint(&kept));
        let options = Options { threads: 2, limits, checkpoint, ..Options::default() };
        let narrow =
            levelwise::SpillThresholds { table: 20_000, kept: 9000, step: 5000, ..tight(0) };
        let options = if n % 2 == 0 { options } else { spilling(folder.path(), narrow, &options) };

        let outcome = levelwise::search(&space, &options);
        assert_eq!(outcome.bound(), Some(Bound::Interruption));

        // While the flag is set, loading the checkpoint is interrupted too.
        let interrupted = levelwise::resume(&whole, &options).map(drop);
        assert!(matches!(interrupted, Err(ResumeError::Interrupted { .. })), "{interrupted:?}");

        flag.store(false, Relaxed);
        let outcome = levelwise::resume(&whole, &options).expect("an intact checkpoint");
        assert_eq!(summary(&whole, &outcome), expected);
    }
}

#[test]
fn after_other_limits_and_a_panic() {
    let whole = RandomGraph::new(21, 3000, 4);
    let expected = in_memory(&whole, &Options::default());
    let limits = [
        Limits { states: Some(1000), ..Limits::default() },
        Limits { memory: Some(300_000), ..Limits::default() },
        Limits { deadline: Some(std::time::Instant::now()), ..Limits::default() },
    ];
    let panics = RandomGraph { panics_at: Some(1500), ..whole.clone() };
    let cases = limits.map(|limits| (&whole, Options { limits, ..Options::default() }));

    for (space, options) in cases.into_iter().chain([(&panics, Options::default())]) {
        let folder = tempfile::tempdir().expect("a folder");
        let checkpoint = Some(checkpoint(folder.path()));
        let options = Options { checkpoint, ..options };
        assert!(levelwise::search(space, &options).bound().is_some());
        let options = Options { limits: Limits::default(), ..options };
        let outcome = levelwise::resume(&whole, &options).expect("an intact checkpoint");
        assert_eq!(summary(&whole, &outcome), expected);
    }
}

#[test]
fn limits_and_goals_stop_a_resumed_search_at_the_same_state() {
    let space = RandomGraph::new(22, 3000, 4);
    let folder = tempfile::tempdir().expect("a folder");
    let states = |states| Limits { states: Some(states), ..Limits::default() };
    let far = Options { until: Until::AllHit, goals: STATE_INVARIANTS, ..Options::default() };
    let shallow = Options { limits: at_depth(4), ..Options::default() };
    // Each search is first stopped at depth 4, so every limit on states is above what it has by
    // then.
    let known = levelwise::search(&space, &shallow).unique;
    let cases =
        [known + 1, 1500, 2999].map(|n| Options { limits: states(n), ..Options::default() });

    for (n, case) in cases.into_iter().chain([far]).enumerate() {
        let expected = in_memory(&space, &case);
        for tightness in 0..THRESHOLD_SETS {
            let kept = folder.path().join(format!("{n}-{tightness}"));
            let case = Options { checkpoint: Some(checkpoint(&kept)), ..case.clone() };
            levelwise::search(&space, &Options { limits: at_depth(4), ..case.clone() });
            let case = spilling(folder.path(), tight(tightness), &case);
            let outcome = levelwise::resume(&space, &case).expect("an intact checkpoint");
            assert_eq!(summary(&space, &outcome), expected);
        }
    }
}

#[test]
fn only_ancestors_are_visited_again() {
    let visits = Arc::new(AtomicU64::new(0));
    let graph = RandomGraph { visits: Arc::clone(&visits), ..RandomGraph::new(31, 3000, 4) };
    let whole = in_memory(&graph, &Options::default());
    let folder = tempfile::tempdir().expect("a folder");
    let options = Options { checkpoint: Some(checkpoint(folder.path())), ..Options::default() };

    visits.store(0, Relaxed);
    levelwise::search(&graph, &options);
    assert_eq!(visits.swap(0, Relaxed), whole.unique);

    levelwise::resume(&graph, &options).expect("an intact checkpoint");
    let last = *whole.levels.last().expect("a level") as u64;
    let again = visits.load(Relaxed) - last;
    // Resuming revisits only the ancestors of the last level's states, and each of those states has
    // one ancestor per level.
    assert!(again <= last * whole.levels.len() as u64, "{again} visits for {last} states");
    assert!(again >= whole.levels.len() as u64 - 1);
}

#[test]
fn a_stateright_model_can_be_resumed() {
    use stateright::Model;

    /// A model whose states contain a growing string, so they are interned rather than packed.
    struct Strings;
    impl Model for Strings {
        type State = (String, u8);
        type Action = u8;
        fn init_states(&self) -> Vec<Self::State> {
            vec![(String::new(), 0)]
        }
        fn actions(&self, (text, _): &Self::State, actions: &mut Vec<u8>) {
            if text.len() < 7 {
                actions.extend(0..3);
            }
        }
        fn next_state(&self, (text, n): &Self::State, action: u8) -> Option<Self::State> {
            Some((format!("{text}{action}"), (n + action) % 5))
        }
        fn properties(&self) -> Vec<stateright::Property<Self>> {
            let deep = |_: &Self, (text, _): &Self::State| text == "0120120";
            vec![stateright::Property::sometimes("deep", deep)]
        }
    }

    let folder = tempfile::tempdir().expect("a folder");
    let expected = in_memory(&InternedSpace::new(Strings, 5), &Options::default());
    let checkpoint = Some(checkpoint(folder.path()));
    let options = Options { limits: at_depth(5), checkpoint, ..Options::default() };
    levelwise::search(&InternedSpace::new(Strings, 5), &options);

    // A new space assigns new interned numbers.
    let space = InternedSpace::new(Strings, 5);
    let options = Options { limits: Limits::default(), threads: 2, ..options };
    let outcome = levelwise::resume(&space, &options).expect("an intact checkpoint");
    let got = summary(&space, &outcome);
    assert_eq!((got.counts, got.levels), (expected.counts, expected.levels));
    assert_eq!(got.goals, expected.goals);
    let actions = |path: &levelwise::Path<u8>| path.clone().into_actions();
    assert_eq!(actions(&got.paths[0]), actions(&expected.paths[0]));
}

#[test]
fn a_space_with_unstable_fingerprints_has_no_checkpoint() {
    let folder = tempfile::tempdir().expect("a folder");
    let space = RandomGraph::new(1, 1500, 4);
    let options = Options { checkpoint: Some(checkpoint(folder.path())), ..Options::default() };
    levelwise::search(&space, &Options { limits: at_depth(4), ..options.clone() });

    space.ambiguous.store(true, Relaxed);
    let outcome = levelwise::resume(&space, &options).expect("it is found out later");
    assert_eq!(outcome.bound(), Some(Bound::Disk));
    let text = outcome.disk.expect("an error").to_string();
    assert!(text.contains("equal hashes") && text.contains("make `Hash` cover"), "{text}");
    let none = levelwise::resume(&space, &options).map(drop);
    assert!(matches!(none, Err(ResumeError::Missing { .. })), "{none:?}");

    let outcome = levelwise::search(&space, &options);
    assert!(outcome.exhausted(), "nothing is wrong with a search in one go");
    assert!(outcome.disk.is_some_and(|error| error.to_string().contains("equal hashes")));
    assert_eq!(folder.path().read_dir().expect("it is there").count(), 0);
}

const FILES: [&str; 3] = ["manifest", "fingerprints", "links"];

fn space() -> RandomGraph {
    RandomGraph::new(41, 800, 4)
}

/// Writes a checkpoint partway through a search of [`space`], and returns options to resume it.
fn checkpointed(folder: &Path) -> Options {
    let limits = Limits { depth: Some(6), ..Limits::default() };
    let first = Options { limits, checkpoint: Some(checkpoint(folder)), ..Options::default() };
    levelwise::search(&space(), &first);
    Options { limits: Limits::default(), ..first }
}

fn error(options: &Options) -> ResumeError {
    levelwise::resume(&space(), options).map(|outcome| outcome.verdict).expect_err("a wrong file")
}

fn assert_helpful(error: &ResumeError) {
    let text = error.to_string();
    assert!(!text.contains('\n'), "{text}");
    assert!(text.contains(';'), "no remedy: {text}");
}

#[test]
fn any_corruption_of_the_manifest_is_detected() {
    let folder = tempfile::tempdir().expect("a folder");
    let options = checkpointed(folder.path());
    let path = folder.path().join("manifest");
    let intact = fs::read(&path).expect("it is there");
    for offset in 0..intact.len() {
        // Flip the lowest bit of this byte, or the bit that changes a letter's case.
        for flip in [1, 0x20] {
            let mut bytes = intact.clone();
            bytes[offset] ^= flip;
            fs::write(&path, &bytes).expect("disk space");
            let error = error(&options);
            let named = matches!(
                &error,
                ResumeError::Damaged { file, .. } | ResumeError::Version { file, .. }
                    if *file == path
            );
            assert!(named, "byte {offset}: {error:?}");
            assert_helpful(&error);
        }

        // Cut the manifest off at this byte.
        fs::write(&path, &intact[..offset]).expect("disk space");
        assert!(matches!(error(&options), ResumeError::Damaged { .. }), "{offset} bytes");
    }

    fs::write(&path, [&intact[..], b"\n"].concat()).expect("disk space");
    assert!(matches!(error(&options), ResumeError::Damaged { .. }));
    fs::write(&path, &intact).expect("disk space");
    levelwise::resume(&space(), &options).expect("it is intact again");
}

#[test]
fn corruption_of_the_data_files_is_detected() {
    let folder = tempfile::tempdir().expect("a folder");
    let options = checkpointed(folder.path());
    let expected = in_memory(&space(), &Options::default());
    // `fingerprints` and `links` hold the data. The manifest has a test of its own.
    for name in &FILES[1..] {
        let path = folder.path().join(name);
        let intact = fs::read(&path).expect("it is there");

        // A flipped bit is detected, with and without spilling. Every 37th byte serves as a sample.
        for offset in (0..intact.len()).step_by(37) {
            for flip in [1, 0x80] {
                let mut bytes = intact.clone();
                bytes[offset] ^= flip;
                fs::write(&path, &bytes).expect("disk space");
                for options in [&options, &spilling(folder.path(), tight(1), &options)] {
                    let error = error(options);
                    let named =
                        matches!(&error, ResumeError::Damaged { file, .. } if *file == path);
                    assert!(named, "byte {offset} of {name}: {error:?}");
                    assert_helpful(&error);
                }
            }
        }

        // So is a file that is too short.
        for len in [0, 1, intact.len() / 2, intact.len() - 1] {
            fs::write(&path, &intact[..len]).expect("disk space");
            let error = error(&options);
            assert!(
                matches!(&error, ResumeError::Damaged { file, .. } if *file == path),
                "{error:?}"
            );
        }

        // So is a missing file.
        fs::remove_file(&path).expect("it was there");
        let error = error(&options);
        match &error {
            ResumeError::Missing { file } => assert_eq!((name, file), (&"manifest", &path)),
            ResumeError::Damaged { file, .. } => assert_eq!(file, &path),
            _ => panic!("{error:?}"),
        }

        // Trailing bytes of an incomplete level are ignored.
        fs::write(&path, [&intact[..], b"more"].concat()).expect("disk space");
    }
    let outcome = levelwise::resume(&space(), &options).expect("it is intact again");
    assert_eq!(summary(&space(), &outcome), expected);
}

#[test]
fn a_checkpoint_of_another_search_is_rejected() {
    let folder = tempfile::tempdir().expect("a folder");
    let options = checkpointed(folder.path());
    // Returns what the rejection names as different.
    let differs = |space: &RandomGraph, options: &Options| {
        let error = levelwise::resume(space, options).map(drop).expect_err("another search");
        assert_helpful(&error);
        match error {
            ResumeError::Foreign { what, .. } => what,
            other => panic!("{other:?}"),
        }
    };

    // The settings differ. The manifest calls the mask of selected goals `wanted`.
    let named = Checkpoint { identity: "another".to_owned(), ..checkpoint(folder.path()) };
    let named = Options { checkpoint: Some(named), ..options.clone() };
    assert_eq!(differs(&space(), &named), "identity");
    assert_eq!(differs(&RandomGraph { seed: 42, ..space() }, &options), "seed");
    assert_eq!(differs(&space(), &Options { goals: 1, ..options.clone() }), "wanted");

    // The model has changed, but its name is the same.
    let changed = RandomGraph { states: 801, ..space() };
    assert!(differs(&changed, &options).starts_with("state "));

    // An initial state has other successors, so a state of the next level gets another fingerprint.
    let changed = RandomGraph { changed_at: Some(first_state()), ..space() };
    let error = levelwise::resume(&changed, &options).map(drop).expect_err("another state");
    let ResumeError::Foreign { what, expected, got, .. } = error else { panic!("{error:?}") };
    assert!(what.ends_with(" of level 1"), "{what}");
    assert!(expected != got && [expected, got].iter().all(|hex| hex.len() == 16), "fingerprints");

    // The second initial state is missing.
    let changed = RandomGraph { starts: 1, ..space() };
    assert_eq!(differs(&changed, &options), "state 1 of level 0");

    // The model panics where it did not before.
    let panics = RandomGraph { panics_at: Some(first_state()), ..space() };
    let error = levelwise::resume(&panics, &options).map(drop).expect_err("a panic");
    assert!(error.to_string().contains("a panic: state"), "{error}");
    levelwise::resume(&space(), &options).expect("nothing was changed by all this");
}

/// Returns the first initial state. Every initial state has descendants in every level.
fn first_state() -> u64 {
    let space = space();
    let limits = Limits { depth: Some(1), ..Limits::default() };
    let options = Options { limits, ..Options::default() };
    let outcome = levelwise::search(&space, &options);
    let hit = levelwise::Hit { level: 0, index: 0, ordinal: None };
    u64::from(outcome.path(&space, hit).expect("a path").start[0])
}

#[test]
fn wrong_formats_limits_and_folders_have_distinct_errors() {
    let folder = tempfile::tempdir().expect("a folder");
    let options = checkpointed(folder.path());
    let path = folder.path().join("manifest");
    let intact = fs::read_to_string(&path).expect("it is there");
    fs::write(&path, intact.replacen("checkpoint 1", "checkpoint 2", 1)).expect("disk space");
    let newer = error(&options);
    assert!(matches!(&newer, ResumeError::Version { got, .. } if got == "levelwise checkpoint 2"));
    assert_helpful(&newer);
    fs::write(&path, &intact).expect("disk space");

    // The checkpoint has six levels, and is already beyond these limits.
    let limited = |limits| Options { limits, ..options.clone() };
    let shallow = error(&limited(Limits { depth: Some(5), ..Limits::default() }));
    assert!(matches!(shallow, ResumeError::Beyond { what: "levels", limit: 5, got: 6, .. }));
    let few = error(&limited(Limits { states: Some(3), ..Limits::default() }));
    assert!(matches!(few, ResumeError::Beyond { what: "states", limit: 3, .. }));
    assert_helpful(&few);

    // The options name a folder without a checkpoint, no folder, or no thread.
    let nowhere = Some(checkpoint(&folder.path().join("nowhere")));
    let nowhere = error(&Options { checkpoint: nowhere, ..options.clone() });
    assert!(matches!(nowhere, ResumeError::Missing { .. }));
    assert_eq!(error(&Options { checkpoint: None, ..options.clone() }), ResumeError::Unnamed);
    let none = Options { threads: 0, ..options.clone() };
    let refused = ResumeError::Options(OptionsError::Zero("the number of threads"));
    assert_eq!(error(&none), refused);

    // A new search does not overwrite the checkpoint.
    let outcome = levelwise::search(&space(), &options);
    let text = outcome.disk.expect("an error").to_string();
    assert!(text.ends_with("there is one already; resume it, or name another folder"), "{text}");
    assert_eq!(outcome.verdict, levelwise::Verdict::Bounded { by: Bound::Disk, left: 0 });
    assert_eq!(fs::read_to_string(&path).expect("it is there"), intact);
}

#[test]
fn two_searches_do_not_write_to_one_folder() {
    let folder = tempfile::tempdir().expect("a folder");
    let options = checkpointed(folder.path());
    // A running search holds a lock on this file. Take that lock, as another search would.
    let other = fs::File::open(folder.path().join("fingerprints")).expect("it is there");
    other.lock().expect("nobody else has it");
    let error = error(&options);
    assert!(error.to_string().contains("another search uses it"), "{error}");
    assert_helpful(&error);
    drop(other);
    levelwise::resume(&space(), &options).expect("it is free");
}

#[test]
fn an_undetected_model_change_still_yields_valid_paths() {
    // Resuming detects a changed model only in the states that it expands again. For other changes
    // it relies on `Checkpoint::identity`.
    let folder = tempfile::tempdir().expect("a folder");
    let options = checkpointed(folder.path());
    let changed = RandomGraph { changed_at: Some(77), visits: Arc::default(), ..space() };
    match levelwise::resume(&changed, &options) {
        Err(ResumeError::Foreign { what, .. }) => assert!(what.starts_with("state "), "{what}"),
        Err(other) => panic!("{other:?}"),
        Ok(outcome) => {
            for hit in outcome.goals.iter().filter_map(|(_, hit)| *hit) {
                outcome.path(&changed, hit).expect("a path of the model as it is");
            }
        }
    }
}
