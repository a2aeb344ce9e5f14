//! A search that spills to disk or resumes from a checkpoint must print the same result as a search
//! in memory, or else fail with a one-line error.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::check_cli::{MEASURED, refused};
use klog_support::process::eventually;
use klog_support::{CommandResult, binary, exit, installed, root, run};

/// The smallest memory limit that allows spilling.
const LITTLE: [&str; 2] = ["--memory-limit", "16M"];

/// A memory limit that is too small for spilling.
const TOO_LITTLE: [&str; 2] = ["--memory-limit", "12M"];

/// A search that needs more memory than [`LITTLE`], and violates three properties.
const LARGE: [&str; 9] = [
    "run",
    "--scenario",
    "both-lose-power",
    "--protocol",
    "kafka-0.10",
    "--records",
    "3",
    "--max-depth",
    "18",
];
/// A search that needs more memory than [`LITTLE`], and violates nothing. A checkpoint or a spill
/// would turn its symmetry off, and choose this engine.
const SAFE: [&str; 5] = ["run", "--scenario", "wrong-disk", "--no-symmetry", "--engine=levelwise"];
const SMALL: [&str; 5] = ["run", "--scenario", "fast-failover", "--protocol", "kafka-0.11"];

/// Returns `arguments` followed by `more`.
fn joined<'a>(arguments: &[&'a str], more: &[&'a str]) -> Vec<&'a str> {
    [arguments, more].concat()
}

/// A command's result. Measurements such as time and memory are removed from `document`.
struct Summary {
    code: Option<i32>,
    document: String,
    /// How many bytes were spilled.
    spilled: u64,
    /// How many levels came from a checkpoint.
    resumed: u64,
    /// The limit that ended the search, if one did.
    bounded_by: Option<String>,
    /// The line on stderr.
    err: String,
}

/// Reads the output of a search that ran with `--format json`.
fn summarize(CommandResult { code, out, err }: CommandResult) -> Summary {
    let mut document: Value = serde_json::from_str(&out).unwrap_or_else(|e| panic!("{e}: {err}"));
    let run = document["runs"][0].as_object_mut().expect("one run");
    let number = |name: &str| run[name].as_u64().expect("a number");
    let spilled = number("spilled_bytes");
    let resumed = number("resumed_levels");
    let bounded_by = run["bounded_by"].as_str().map(str::to_owned);
    let error = run["disk"].as_str().map_or_else(String::new, |e| format!("check: {e}\n"));
    assert_eq!(error, err, "the report and stderr say the same");
    for name in MEASURED {
        assert!(run.remove(name).is_some(), "{name} is gone");
    }
    Summary { code, document: document.to_string(), spilled, resumed, bounded_by, err }
}

fn summary(arguments: &[&str]) -> Summary {
    summarize(run("check", &joined(arguments, &["--format", "json"])))
}

/// Checks that a run reports being stopped by the limit `by`, and reports no property as holding.
fn assert_bounded_by(cut: &Summary, by: &str, code: i32) {
    assert_eq!((cut.bounded_by.as_deref(), cut.code), (Some(by), Some(code)), "{}", cut.document);
    assert!(!cut.document.contains("\"result\":\"holds\""), "{}", cut.document);
}

/// Creates a temporary folder. Returns it, and a function from a file name to its path there.
fn folder() -> (TempDir, impl Fn(&str) -> String) {
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().to_owned();
    (folder, move |name: &str| path.join(name).to_str().expect("UTF-8").to_owned())
}

fn copy(from: &str, to: &str) {
    fs::create_dir_all(to).expect("a folder");
    for file in fs::read_dir(from).expect("it is there") {
        let file = file.expect("a file");
        fs::copy(file.path(), Path::new(to).join(file.file_name())).expect("room");
    }
}

#[test]
#[ignore = "slow"]
fn a_search_that_spills_says_the_same() {
    let (_folder, path) = folder();
    let spill = path("spill");
    for arguments in [&SAFE[..], &LARGE] {
        let whole = summary(arguments);
        assert_eq!((whole.spilled, whole.resumed), (0, 0));

        // Without a folder to spill to, a memory limit ends the search.
        let (limit, code) = if arguments == LARGE {
            (LITTLE, exit::VIOLATION)
        } else {
            (TOO_LITTLE, exit::INCOMPLETE)
        };
        assert_bounded_by(&summary(&joined(arguments, &limit)), "memory", code);

        // With one, the search finishes, and removes that folder again.
        for threads in ["1", "2"] {
            let more = ["--spill", &spill, "--threads", threads];
            let spilled = summary(&joined(&joined(arguments, &LITTLE), &more));
            assert!(spilled.spilled > 0, "16 MiB are enough, so this shows nothing");
            assert_eq!((spilled.code, &spilled.document), (whole.code, &whole.document));
            assert!(!Path::new(&spill).exists(), "the folder was made and is left");
        }
    }
    let human = run("check", &joined(&joined(&SAFE, &LITTLE), &["--spill", &spill]));
    assert!(human.out.contains("\nspilled to files: "), "{}", human.out);
}

/// Stops a search after `levels` levels, resumes it, and resumes the finished checkpoint again.
/// Both results must equal `whole`, which is that of the uninterrupted search.
///
/// All three runs get `flags`, in which the word `SPILL` stands for a temporary folder.
fn assert_same_when_resumed_after(
    levels: u64,
    arguments: &[&str],
    flags: &[&str],
    whole: &Summary,
) {
    let (_folder, path) = folder();
    let kept = path("kept");
    let spill = path("spill");
    let flags: Vec<&str> =
        flags.iter().map(|flag| if *flag == "SPILL" { &spill } else { *flag }).collect();

    let depth = levels.to_string();
    let stopping = joined(&flags, &["--checkpoint", &kept, "--max-depth", &depth]);
    let cut = summary(&joined(arguments, &stopping));
    // The first levels may already hold a violation.
    let code = if cut.code == Some(exit::VIOLATION) { exit::VIOLATION } else { exit::INCOMPLETE };
    assert_bounded_by(&cut, "depth", code);

    for is_first in [true, false] {
        let again = summary(&joined(arguments, &joined(&flags, &["--resume", &kept])));
        assert_eq!((again.code, &again.document), (whole.code, &whole.document), "{levels}");
        assert!(again.resumed == levels || !is_first, "{} of {levels}", again.resumed);
    }
}

#[test]
#[ignore = "slow"]
fn a_search_that_is_resumed_says_the_same() {
    // Each kind of search is stopped at several depths. The first finds violations, and goes on.
    let whole = summary(&SMALL);
    assert_eq!(whole.code, Some(exit::VIOLATION));
    for levels in [1, 2, 5, 9, 14, 20, 21] {
        assert_same_when_resumed_after(levels, &SMALL, &[], &whole);
    }

    // This one ends at its first violation.
    let goal = joined(&SMALL, &["--property", "logs-match"]);
    let whole = summary(&goal);
    assert_eq!(whole.bounded_by.as_deref(), Some("goal"));
    for levels in [1, 6, 10] {
        assert_same_when_resumed_after(levels, &goal, &[], &whole);
    }

    // This one finds none, and runs on two threads.
    let clean = ["run", "--scenario", "power-loss", "--no-symmetry"];
    let whole = summary(&clean);
    assert_eq!(whole.code, Some(exit::OK));
    for levels in [2, 13, 27] {
        assert_same_when_resumed_after(levels, &clean, &["--threads", "2"], &whole);
    }
}

#[test]
#[ignore = "slow"]
fn a_search_that_spills_and_is_resumed_says_the_same() {
    let whole = summary(&SAFE);
    let little = joined(&LITTLE, &["--spill", "SPILL"]);
    for levels in [12, 22] {
        assert_same_when_resumed_after(levels, &SAFE, &little, &whole);
    }

    // A search that has run out of memory can be resumed too.
    let (_folder, path) = folder();
    let kept = path("kept");
    let cut = summary(&joined(&joined(&SAFE, &TOO_LITTLE), &["--checkpoint", &kept]));
    assert_bounded_by(&cut, "memory", exit::INCOMPLETE);
    let again = summary(&joined(&SAFE, &["--resume", &kept]));
    assert_eq!((again.code, &again.document), (whole.code, &whole.document));

    // The resumed search has updated the checkpoint, up to its last level.
    let depth = &serde_json::from_str::<Value>(&whole.document).unwrap()["runs"][0]["depth"];
    let human = run("check", &joined(&SAFE, &["--resume", &kept]));
    let resumed = format!("\nresumed after level {depth} of a checkpoint\n");
    assert!(human.out.contains(&resumed), "{}", human.out);
}

/// Starts a search, and waits until it has a checkpoint.
fn started(arguments: &[&str], kept: &str) -> Child {
    let mut command = installed(binary("check"));
    command.current_dir(root()).args(arguments).args(["--checkpoint", kept, "--format", "json"]);
    let mut child =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary starts");
    eventually("the search writes a checkpoint", || {
        let exited = child.try_wait().expect("a child");
        let exists = Path::new(kept).join("manifest").exists();
        assert!(exists || exited.is_none(), "the search exited without a checkpoint");
        exists.then_some(())
    });
    child
}

#[cfg(unix)]
#[test]
#[ignore = "slow"]
fn a_killed_or_interrupted_search_resumes() {
    let clean = ["run", "--scenario", "both-lose-power", "--no-symmetry"];
    let whole = summary(&clean);
    assert_eq!(whole.code, Some(exit::OK));
    for signal in ["TERM", "INT", "KILL"] {
        let (_folder, path) = folder();
        let kept = path("kept");
        let child = started(&clean, &kept);
        let kill = format!("kill -{signal} {}", child.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().expect("a shell").success());
        let ran = CommandResult::from(child.wait_with_output().expect("it ends"));
        if signal == "KILL" {
            assert_eq!((ran.code, ran.out.as_str()), (None, ""));
        } else {
            assert_bounded_by(&summarize(ran), "interruption", exit::INTERRUPTED);
        }
        let again = summary(&joined(&clean, &["--resume", &kept]));
        assert_eq!((again.code, &again.document), (whole.code, &whole.document), "{signal}");
        assert!(again.resumed > 0);
    }
}

#[test]
fn flags_that_do_not_go_together_are_refused() {
    let none = "no-such-folder";
    let limit = ["--memory-limit", "1G"];
    for (arguments, words) in [
        (joined(&SMALL, &["--spill", none]), "--spill requires --memory-limit"),
        (joined(&SMALL, &["--spill", none, "--memory-limit", "1M"]), "give 16777216 or more"),
        (joined(&SMALL, &["--checkpoint", none, "--resume", none]), "cannot be used with"),
        (joined(&SMALL, &["--checkpoint", none, "--audit"]), "--audit searches twice"),
        (joined(&SMALL, &["--resume", none, "--audit"]), "--audit searches twice"),
        (joined(&SMALL, &["--spill", ""]), "a value is required"),
        (vec!["--spill", none], "unexpected argument '--spill'"),
        (vec!["--checkpoint", none], "unexpected argument '--checkpoint'"),
    ] {
        let err = refused(&arguments);
        assert!(err.contains(words), "{err}");
    }
    for flag in ["--spill", "--checkpoint", "--resume"] {
        for engine in ["stateright", "timely"] {
            let flags = [flag, none, "--engine", engine];
            let err = refused(&joined(&SMALL, &joined(&flags, &limit)));
            assert!(err.contains("remove --engine"), "{err}");
        }
        let across = [flag, none, "--hosts", none, "--process", "0"];
        let err = refused(&joined(&SMALL, &joined(&across, &limit)));
        assert!(err.contains("cannot be used with"), "{err}");
    }
    assert!(!root().join(none).exists(), "a refused command made a folder");
}

#[test]
#[ignore = "slow"]
fn an_audit_may_spill() {
    let (_folder, path) = folder();
    let more = ["--memory-limit", "16M", "--audit", "--spill", &path("spill")];
    let whole = summary(&joined(&SAFE, &["--audit"]));
    let spilled = summary(&joined(&SAFE, &more));
    assert!(whole.document.contains("\"audit\":\"same\"") && spilled.spilled > 0);
    assert_eq!((spilled.code, &spilled.document), (Some(exit::OK), &whole.document));
}

#[test]
fn folders_of_no_use_are_refused() {
    let (_folder, path) = folder();
    let (file, empty) = (path("file"), path("empty"));
    fs::write(&file, "mine\n").expect("room");
    fs::create_dir(&empty).expect("room");
    let (below, nowhere) = (path("file/below"), path("nowhere"));
    let spill = |place: &str| refused(&joined(&SMALL, &["--memory-limit", "1G", "--spill", place]));
    let checkpoint = |place: &str| refused(&joined(&SMALL, &["--checkpoint", place]));
    let resume = |place: &str| refused(&joined(&SMALL, &["--resume", place]));
    let mut lines = vec![
        (&file, spill(&file)),
        (&below, spill(&below)),
        (&file, checkpoint(&file)),
        (&below, checkpoint(&below)),
        (&file, resume(&file)),
        (&empty, resume(&empty)),
        (&nowhere, resume(&nowhere)),
    ];
    // Not even root can create a folder in `/proc`.
    let nobodys = "/proc/no-such-folder".to_owned();
    if cfg!(target_os = "linux") {
        lines.extend([(&nobodys, spill(&nobodys)), (&nobodys, checkpoint(&nobodys))]);
    }
    for (place, line) in &lines {
        assert!(line.starts_with(&format!("check: {place}")) && line.contains("; "), "{line}");
    }
    assert!(!Path::new(&nowhere).exists());

    // A folder is refused if a checkpoint would overwrite a file in it.
    for name in ["fingerprints", "links", "manifest.new"] {
        let others = path(name);
        let theirs = Path::new(&others).join(name);
        fs::create_dir(&others).expect("room");
        fs::write(&theirs, "not yours\n").expect("room");
        let line = checkpoint(&others);
        assert!(line.contains(&*theirs.to_string_lossy()) && line.contains("; name "), "{line}");
        assert_eq!(fs::read_to_string(&theirs).expect("still there"), "not yours\n");
    }
    assert_eq!(fs::read_to_string(&file).expect("still there"), "mine\n");
}

/// Writes a checkpoint at depth 9. Returns its path and the result of the complete search.
fn write_checkpoint(path: &impl Fn(&str) -> String) -> (String, Summary) {
    let kept = path("kept");
    summary(&joined(&SMALL, &["--max-depth", "9", "--checkpoint", &kept]));
    (kept, summary(&SMALL))
}

#[test]
fn a_checkpoint_of_another_search_is_refused_with_what_differs() {
    let (_folder, path) = folder();
    let (kept, whole) = write_checkpoint(&path);
    let resume = |arguments: &[&str]| refused(&joined(arguments, &["--resume", &kept]));
    let lag = ["run", "--scenario", "lag", "--protocol", "kafka-0.11"];
    for (err, differs) in [
        (resume(&lag), "scenario is fast-failover there and lag here"),
        (resume(&SMALL[..3]), "protocol is kafka-0.11 there and klog here"),
        (resume(&joined(&SMALL, &["--moves", "1"])), "moves is 2 there and 1 here"),
        (resume(&joined(&SMALL, &["--property", "logs-match"])), "property is all there and logs-"),
        (resume(&joined(&SMALL, &["--fault", "truncate-to-hw"])), "faults is crash-counts-as-"),
        (resume(&joined(&SMALL, &["--interleaving", "full"])), "interleaving is merged there and"),
        (resume(&joined(&SMALL, &["--max-depth", "8"])), "it has 9 levels, the limit is 8; raise"),
    ] {
        assert!(err.starts_with(&format!("check: {kept}/manifest: ")), "{err}");
        assert!(err.contains(differs) && err.contains(", or start over"), "{err}");
    }
    let taken = refused(&joined(&SMALL, &["--checkpoint", &kept]));
    assert!(taken.contains("there is one already; resume it, or name another"), "{taken}");
    let again = summary(&joined(&SMALL, &["--resume", &kept]));
    assert_eq!((again.document, again.resumed), (whole.document, 9), "it was not left alone");
}

#[test]
fn a_damaged_checkpoint_is_refused_with_the_file() {
    let (_folder, path) = folder();
    let (kept, whole) = write_checkpoint(&path);
    let bad = path("bad");
    let resume = || refused(&joined(&SMALL, &["--resume", &bad]));

    // Each file of a checkpoint gets a flipped bit, is cut short, and is removed.
    for name in ["manifest", "fingerprints", "links"] {
        copy(&kept, &bad);
        let file = PathBuf::from(&bad).join(name);
        let sound = fs::read(&file).expect("it is there");
        let place = format!("check: {}: ", file.display());
        for position in [0, 7, sound.len() / 3, sound.len() / 2, sound.len() - 1] {
            let mut bytes = sound.clone();
            bytes[position] ^= 4;
            fs::write(&file, &bytes).expect("room");
            let flipped = resume();
            fs::write(&file, &sound[..position]).expect("room");
            for err in [flipped, resume()] {
                assert!(err.starts_with(&place) && err.contains(" damaged: "), "{position}: {err}");
                assert!(err.contains("restore the folder from a copy, or start over"), "{err}");
            }
        }

        fs::remove_file(&file).expect("it was there");
        let missing = match name {
            "manifest" => "there is no checkpoint; search without resuming\n",
            _ => {
                "the checkpoint is damaged: a file expected, none found; restore the folder from a \
                 copy, or start over\n"
            }
        };
        assert_eq!(resume(), format!("{place}{missing}"));
    }

    // A newer version of the format is refused as such.
    copy(&kept, &bad);
    let manifest = PathBuf::from(&bad).join("manifest");
    let text = fs::read_to_string(&manifest).expect("it is there");
    fs::write(&manifest, text.replacen("checkpoint 1", "checkpoint 2", 1)).expect("room");
    let err = resume();
    assert!(
        err.contains("\"levelwise checkpoint 2\" is not") && err.contains("; use the"),
        "{err}"
    );

    // The undamaged original still resumes.
    let again = summary(&joined(&SMALL, &["--resume", &kept]));
    assert_eq!(again.document, whole.document);
}

/// Runs `check` with a file size limit of 100 blocks.
fn on_a_small_disk(arguments: &[&str]) -> Summary {
    let arguments = format!("{} --format json", arguments.join(" "));
    summarize(klog_support::run_in_shell("check", "ulimit -f 100;", &arguments))
}

#[test]
#[ignore = "slow"]
fn a_disk_that_is_full_bounds_a_search_and_keeps_its_checkpoint() {
    let (_folder, path) = folder();
    let (spill, kept) = (path("spill"), path("kept"));
    let whole = summary(&SAFE);
    let flags = joined(&LITTLE, &["--spill", &spill, "--checkpoint", &kept]);
    for (cut, place) in [
        (on_a_small_disk(&joined(&SAFE, &joined(&LITTLE, &["--spill", &spill]))), &spill),
        (on_a_small_disk(&joined(&SAFE, &flags)), &kept),
    ] {
        assert_bounded_by(&cut, "disk", exit::INCOMPLETE);
        assert!(cut.err.starts_with(&format!("check: {place}")), "{}", cut.err);
        assert!(cut.err.contains(": can't write ") && cut.err.contains("; raise the limit on"));
        assert_eq!(cut.err.lines().count(), 1);
    }
    let again = summary(&joined(&SAFE, &["--resume", &kept]));
    assert_eq!((again.code, &again.document), (whole.code, &whole.document));
    assert!(again.resumed > 0);
    // A violation that was found before the disk filled up is still reported.
    let violated = on_a_small_disk(&joined(&LARGE, &["--checkpoint", &path("large")]));
    assert_bounded_by(&violated, "disk", exit::VIOLATION);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux has /dev/full")]
fn a_device_that_is_full_bounds_a_search_and_leaves_an_incomplete_checkpoint() {
    let (_folder, path) = folder();
    let full = path("full");
    fs::create_dir(&full).expect("room");
    std::os::unix::fs::symlink("/dev/full", path("full/links")).expect("a link");
    let cut = summary(&joined(&SMALL, &["--checkpoint", &full]));
    assert_bounded_by(&cut, "disk", exit::INCOMPLETE);
    let place = format!("check: {full}/links: can't write links: No space left");
    assert!(cut.err.starts_with(&place) && cut.err.contains("; free space there"), "{}", cut.err);
    // An incomplete checkpoint blocks a new one until the user removes it.
    let err = refused(&joined(&SMALL, &["--checkpoint", &full]));
    assert!(err.contains("full/fingerprints: can't begin a checkpoint"), "{err}");
    fs::remove_file(path("full/fingerprints")).expect("it is there");
    let human = run("check", &joined(&SMALL, &["--checkpoint", &full]));
    assert_eq!((human.code, human.err.as_str()), (Some(exit::INCOMPLETE), cut.err.as_str()));
    assert!(human.out.contains("\nbounded by disk: ") && !human.out.contains(" holds"));
}
