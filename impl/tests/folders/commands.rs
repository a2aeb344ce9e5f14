//! Output and exit codes of `klog dump-log` and `klog replica-demo`.

use std::fs;
use std::path::{Path, PathBuf};

use klog::cli::dump::{self, Dump};
use tempfile::TempDir;

use klog_support::{CommandResult, exit, run};

const SEGMENT: &str = "00000000000000000000.log";

/// Runs the demo. Returns its folder and the directory of one partition.
fn logs() -> (TempDir, PathBuf) {
    let folder = TempDir::new().expect("a folder");
    let dir = folder.path().join("logs");
    let ran = run("klog", &["replica-demo", "--dir", dir.to_str().expect("UTF-8")]);
    assert_eq!(ran.code, Some(exit::OK), "{}", ran.err);
    let partition = dir.join("broker-1/orders-0");
    (folder, partition)
}

fn dump_log(dir: &Path, more: &[&str]) -> CommandResult {
    run("klog", &[&["dump-log", dir.to_str().expect("UTF-8")], more].concat())
}

/// Returns every file of a directory with its bytes.
fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let entries = fs::read_dir(dir).expect("a directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let mut files: Vec<_> =
        paths.map(|path| (path.clone(), fs::read(path).expect("a file"))).collect();
    files.sort();
    files
}

fn read_dump(dir: &Path) -> Dump {
    dump::read(dir).expect("a whole log")
}

#[test]
fn the_log_of_the_demo_is_shown_and_left_alone() {
    let (_folder, dir) = logs();
    let before = files(&dir);
    let Dump { start, leo, batches, epochs, torn, .. } = read_dump(&dir);
    assert_eq!((start, leo, torn), (0, 5, None));
    assert_eq!(epochs, [(0, 0)]);

    // The batches follow each other without a gap, in offsets and in bytes.
    let length = fs::metadata(dir.join(SEGMENT)).expect("a segment").len();
    let mut next_offset = 0;
    let mut next_position = 0;
    for batch in &batches {
        assert_eq!((batch.base, batch.position), (next_offset, next_position));
        assert_eq!((batch.epoch, batch.records, batch.file.as_str()), (0, 1, SEGMENT));
        next_offset = batch.last + 1;
        next_position = batch.position + batch.bytes;
    }
    assert_eq!((next_offset, next_position), (leo, length));

    // The text has a heading, a row for each batch, and three closing lines.
    let human = dump_log(&dir, &[]);
    assert_eq!((human.code, human.err.as_str()), (Some(exit::OK), ""));
    assert_eq!(human.out.lines().count(), 1 + batches.len() + 3, "{}", human.out);
    assert!(human.out.contains("\nlog start 0, LEO 5\nleader epochs: 0 from 0\n"), "{}", human.out);

    let json = dump_log(&dir, &["--format", "json"]);
    let document: serde_json::Value = serde_json::from_str(&json.out).expect("one document");
    assert_eq!(document["leo"], 5);
    assert_eq!(document["batches"].as_array().map(Vec::len), Some(batches.len()));
    assert_eq!(files(&dir), before, "something was changed");
}

#[test]
fn a_flipped_byte_before_the_last_batch_is_an_error_with_its_place() {
    let (_folder, dir) = logs();
    let batches = read_dump(&dir).batches;
    let segment = dir.join(SEGMENT);
    let good = fs::read(&segment).expect("a segment");
    let last = batches.last().expect("a batch").position as usize;

    // The reader notices a flipped bit in any of those bytes, and names the damaged batch.
    for byte in 0..last {
        let mut bad = good.clone();
        bad[byte] ^= 0x10;
        fs::write(&segment, &bad).expect("a segment");
        let error = dump::read(&dir).expect_err("a flipped byte").to_string();
        let damaged =
            batches.iter().rev().find(|batch| batch.position as usize <= byte).expect("a batch");
        let place = format!("{}: at byte {} expected ", segment.display(), damaged.position);
        // The checksum does not cover the leader epoch, so the error may point to the next batch.
        let later = damaged.position + damaged.bytes;
        let next = format!("{}: at byte {later} expected ", segment.display());
        assert!(error.starts_with(&place) || error.starts_with(&next), "byte {byte}: {error}");
    }

    // The command reports such damage in one line, and repairs nothing.
    let mut bad = good;
    let byte_of_first_batch = 70;
    bad[byte_of_first_batch] ^= 1;
    fs::write(&segment, &bad).expect("a segment");
    let before = files(&dir);
    let ran = dump_log(&dir, &[]);
    assert_eq!((ran.code, ran.out.as_str()), (Some(exit::BAD_INPUT), ""));
    assert_eq!(ran.err.lines().count(), 1, "{}", ran.err);
    for words in [SEGMENT, "at byte 0 expected ", "found ", "move this directory away"] {
        assert!(ran.err.contains(words), "{words}: {}", ran.err);
    }
    assert_eq!(files(&dir), before, "something was changed");
}

#[test]
fn a_tail_torn_at_any_byte_is_a_note_and_stays_as_it_is() {
    let (_folder, dir) = logs();
    let Dump { leo, batches, .. } = read_dump(&dir);
    let last = batches.last().expect("a batch");
    let segment = dir.join(SEGMENT);
    let good = fs::read(&segment).expect("a segment");

    // Cut the file at each byte within the last batch.
    for length in last.position + 1..last.position + last.bytes {
        fs::write(&segment, &good[..length as usize]).expect("a segment");
        let dump = read_dump(&dir);
        let torn = dump.torn.as_ref().expect("a torn tail");
        assert_eq!((dump.leo, dump.batches.len()), (leo - 1, batches.len() - 1));
        assert_eq!((torn.position, torn.bytes), (last.position, length - last.position));
    }

    // For the command, the last of those cuts is a note and no failure.
    let before = files(&dir);
    let ran = dump_log(&dir, &[]);
    assert_eq!((ran.code, ran.err.lines().count()), (Some(exit::OK), 1), "{}", ran.err);
    let place = format!("{}: from byte {} on, ", segment.display(), last.position);
    assert!(
        ran.err.contains(&place) && ran.err.contains("the next start truncates them"),
        "{}",
        ran.err
    );
    assert_eq!(files(&dir), before, "something was changed");
}

#[test]
fn committed_records_that_are_gone_are_reported() {
    let (_folder, dir) = logs();
    let Dump { leo, batches, .. } = read_dump(&dir);
    // Checkpoint the high watermark at the LEO. The lines are Kafka's: the version, the number of
    // entries, and the entry.
    let mark = dir.join("replication-offset-checkpoint");
    fs::write(&mark, format!("0\n1\norders 0 {leo}\n")).expect("a checkpoint");
    assert_eq!(dump_log(&dir, &[]).err, "", "all are there");

    let segment = dir.join(SEGMENT);
    let good = fs::read(&segment).expect("a segment");
    // Remove the last batch whole, so that there is no torn tail.
    let last = batches.last().expect("a batch").position as usize;
    fs::write(&segment, &good[..last]).expect("a segment");
    let ran = dump_log(&dir, &[]);
    assert_eq!(
        (ran.code, ran.err.lines().count()),
        (Some(exit::RECORDS_MISSING), 1),
        "{}",
        ran.err
    );
    let expected = format!("checkpointed at {leo} and the log ends at {}, so committed", leo - 1);
    assert!(ran.err.contains(&expected), "{}", ran.err);
}

#[test]
fn a_sound_batch_that_is_not_where_it_belongs_is_damage() {
    let (_folder, dir) = logs();
    fs::rename(dir.join(SEGMENT), dir.join("00000000000000000003.log")).expect("a segment");
    let ran = dump_log(&dir, &[]);
    assert_eq!((ran.code, ran.out.as_str()), (Some(exit::BAD_INPUT), ""));
    let expected = "at byte 0 expected a batch at offset 3, found offset 0 (in an intact batch)";
    assert!(ran.err.contains(expected), "{}", ran.err);
}

#[cfg(unix)]
#[test]
fn a_segment_may_be_a_link_and_other_files_are_not_read() {
    let (folder, dir) = logs();
    let elsewhere = folder.path().join("elsewhere.log");
    fs::rename(dir.join(SEGMENT), &elsewhere).expect("a segment");
    std::os::unix::fs::symlink(&elsewhere, dir.join(SEGMENT)).expect("a link");

    // Reading this sparse file of 1 TiB would never finish.
    let huge = fs::File::create(dir.join("huge.bin")).expect("a file");
    huge.set_len(1 << 40).expect("a sparse file");
    assert_eq!(read_dump(&dir).leo, 5);

    // A dangling link is an error.
    fs::remove_file(&elsewhere).expect("gone");
    let ran = dump_log(&dir, &[]);
    assert_eq!((ran.code, ran.err.lines().count()), (Some(exit::BAD_INPUT), 1), "{}", ran.err);
    assert!(ran.err.contains(SEGMENT) && ran.err.contains("cannot read "), "{}", ran.err);
}

#[test]
fn what_is_no_log_is_refused_with_2() {
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("notes.txt");
    fs::write(&file, "mine\n").expect("a file");
    for (path, words) in [
        (folder.path().join("missing"), "cannot list "),
        (file.clone(), "name a segment or an index"),
        (folder.path().to_owned(), "name the directory of a partition"),
    ] {
        let ran = dump_log(&path, &[]);
        assert_eq!((ran.code, ran.out.as_str()), (Some(exit::BAD_INPUT), ""), "{}", ran.err);
        assert!(ran.err.contains(words) && ran.err.lines().count() == 1, "{}", ran.err);
    }
    assert!(!folder.path().join("missing").exists(), "it was made");
    assert_eq!(files(folder.path()), [(file, b"mine\n".to_vec())]);
}

#[test]
#[ignore = "slow"]
fn the_demo_prints_the_same_bytes_five_times() {
    let arguments =
        ["replica-demo", "--rounds", "4", "--min-isr", "2", "--now-ms", "1700000000000"];
    for format in ["human", "json"] {
        let arguments = [&arguments[..], &["--format", format]].concat();
        let first = run("klog", &arguments);
        assert_eq!(first.code, Some(exit::OK));
        assert!(!first.out.is_empty() && first.err.is_empty());
        for _ in 0..4 {
            assert!(run("klog", &arguments).out == first.out, "{format} differs");
        }
    }
}

#[test]
fn the_demo_refuses_what_it_cannot_do_with_2() {
    for (arguments, meant) in [
        (&["replica-demo", "--round", "4"][..], "--rounds"),
        (&["replica-demo", "--min-isr", "3"], "1..=2"),
        (&["replica-demo", "--now-ms", "-5"], "0..=253402300799999"),
        (&["replica-dmo"], "replica-demo"),
        (&["replica-demo", "--dir", "Cargo.toml/logs"], "name a directory"),
    ] {
        let CommandResult { code, out, err } = run("klog", arguments);
        assert_eq!((code, out.as_str()), (Some(exit::BAD_INPUT), ""), "{err}");
        assert!(err.contains(meant) && err.lines().count() == 1, "{err}");
    }
}

#[test]
fn a_disk_that_fails_under_the_demo_ends_it_with_74() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let dir = folder.path().join("logs");
    let arguments = format!("replica-demo --rounds 40 --dir '{}'", dir.display());
    // With a tiny limit on the size of files, and its signal ignored, an append fails.
    let ran = klog_support::run_in_shell("klog", "trap '' XFSZ; ulimit -f 1;", &arguments);
    assert_eq!((ran.code, ran.out.as_str()), (Some(exit::IO_ERROR), ""), "{}", ran.err);
    assert_eq!(ran.err.lines().count(), 1, "{}", ran.err);
    assert!(ran.err.contains("the disk of broker ") && ran.err.contains("--dir"), "{}", ran.err);
}
