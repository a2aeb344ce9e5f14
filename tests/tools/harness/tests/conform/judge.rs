//! The process logs of real brokers, and `conform accept` on them.

mod abuse;
mod changes;
mod compaction;
mod objections;
mod processes;
mod reassignment;
mod shell;
mod walks;

use std::collections::BTreeMap;
use std::fs;

use klog::process_log::{End, Recorder, end_log, replace_disk};
use klog::types::BrokerId;
use klog::wire;
use klog_sim::judge::judge;
use serde_json::{Value, json};
use tempfile::TempDir;

use klog_support::{CommandResult, exit, root, run};

/// The process logs of a run with three brokers and kcat as the client. A follower is paused. The
/// leader is killed while it holds a record that it later truncates. The next leader is restarted,
/// and a topic is deleted.
const SAMPLE: &str = "tests/tools/harness/tests/process-logs";

/// A copy of the sample, with the lines of each log.
struct Sample {
    folder: TempDir,
    logs: BTreeMap<String, Vec<String>>,
}

impl Sample {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut logs = BTreeMap::new();
        for entry in fs::read_dir(root().join(SAMPLE)).unwrap().map(Result::unwrap) {
            let text = fs::read_to_string(entry.path()).unwrap();
            fs::write(folder.path().join(entry.file_name()), &text).unwrap();
            let name = entry.file_name().into_string().unwrap();
            logs.insert(name, text.lines().map(str::to_owned).collect());
        }
        Self { folder, logs }
    }

    /// Runs `conform accept` with one log changed, or removed if `change` returns `None`.
    fn accept_with(name: &str, change: impl FnOnce(String) -> Option<Vec<u8>>) -> CommandResult {
        let sample = Self::new();
        let path = sample.folder.path().join(name);
        match change(fs::read_to_string(&path).unwrap()) {
            Some(bytes) => fs::write(&path, bytes).unwrap(),
            None => fs::remove_file(&path).unwrap(),
        }
        run("conform", &["accept", sample.folder.path().to_str().unwrap(), "--format", "json"])
    }
}

/// Checks that the run was accepted, and returns the counts of its only cluster.
fn counts(result: &CommandResult) -> Value {
    assert_eq!((result.code, &*result.err), (Some(exit::OK), ""));
    serde_json::from_str::<Value>(&result.out).unwrap()["clusters"][0].take()
}

#[test]
fn the_stored_run_is_accepted_however_an_editor_saves_it() {
    // These are the counts of the sample as it is stored.
    let expected = json!({"events": 287, "processes": 5, "killed": 1, "partitions": 2,
        "elections": 3, "acknowledged": 6, "lost": 0});
    let utf16 = |text: String| {
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    // One log is saved unchanged, with Windows line ends and empty last lines, with a byte order
    // mark and no last line end, with carriage returns alone, and in UTF-16.
    let forms: [fn(String) -> Vec<u8>; 5] = [
        String::into_bytes,
        |text| (text.replace('\n', "\r\n") + "\r\n\r\n").into_bytes(),
        |text| format!("\u{feff}{}", text.trim_end()).into_bytes(),
        |text| text.replace('\n', "\r").into_bytes(),
        utf16,
    ];
    for form in forms {
        let result = Sample::accept_with("broker-1.1.jsonl", |text| Some(form(text)));
        assert_eq!(counts(&result), expected);
    }

    let text = run("conform", &["accept", SAMPLE]).out;
    assert!(text.contains("events a second\n5 processes, 1 killed, 2 partitions"), "{text}");
}

#[test]
fn a_wrong_or_damaged_log_gets_one_line() {
    // Changes the log `name`, and expects the exit code `code` and one line that contains `words`.
    let check = |name, code, words: &str, change: &dyn Fn(String) -> Option<Vec<u8>>| {
        let CommandResult { code: actual, err, out } = Sample::accept_with(name, change);
        assert!(actual == Some(code) && err.contains(words) && err.lines().count() == 1, "{err}");
        assert_eq!(serde_json::from_str::<Value>(&out).unwrap()["refused"][0]["what"], err.trim());
    };
    let replacing = |old: &'static str, new: &'static str| {
        move |text: String| Some(text.replacen(old, new, 1).into_bytes())
    };
    // Broker 1 ran more than once, and broker 3 only once.
    let first = "broker-1.1.jsonl";
    let only = "broker-3.1.jsonl";

    // The model rejects two well-formed logs. In one, the leader's high watermark is too high. In
    // the other, a follower gets a batch with another CRC than the leader has sent.
    let wrong = "broker-1.1.jsonl: line 13: broker 1: it has the log start, LEO, HW and flushed \
        offset [0,2,2,0], but the model expects [0,2,0,0]";
    check(
        first,
        exit::NONCONFORMING,
        wrong,
        &replacing("[0,2,0,0],\"followers\":[[2,2,", "[0,2,2,0],\"followers\":[[2,2,"),
    );
    let unsent = "broker-3.1.jsonl: line 5: broker 3: this message was not sent";
    check(only, exit::NONCONFORMING, unsent, &replacing("\"crcs\":[2", "\"crcs\":[1"));

    // A damaged log is bad input. This one has a header, 61 events and an end line.
    check(first, exit::BAD_INPUT, "line 1: the log is empty", &|_| Some(Vec::new()));
    check(first, exit::BAD_INPUT, "the log has no end", &|text| {
        let within_last_event = text.rfind("{\"end").unwrap() - 9;
        Some(text[..within_last_event].into())
    });
    check(first, exit::BAD_INPUT, "line 64: a line follows the end", &|text| {
        Some(text.repeat(2).into_bytes())
    });
    let invalid_utf8 = vec![0xc3; 9];
    check(first, exit::BAD_INPUT, "not UTF-8 text", &|_| Some(invalid_utf8.clone()));
    check(
        first,
        exit::BAD_INPUT,
        "61 events, but this says 7",
        &replacing("\"events\":61", "\"events\":7"),
    );
    check(
        first,
        exit::BAD_INPUT,
        "line 4: column 13: unknown field `or`",
        &replacing("{\"step\":{\"of", "{\"step\":{\"or"),
    );

    // So is a set of logs that do not belong together, or of which one is missing.
    check(first, exit::BAD_INPUT, "version 9 among", &replacing("\"version\":2", "\"version\":9"));
    check(first, exit::BAD_INPUT, "incarnation 2 of broker 1, expected 1", &|_| None);
    check(only, exit::BAD_INPUT, "broker 3 has no log", &|_| None);
    check(only, exit::BAD_INPUT, "another cluster", &|text| {
        // Changes the first four letters of the topic's id, wherever they occur.
        let key = "\"of\":[\"";
        let topic_id = text.find(key).unwrap() + key.len();
        Some(text.replace(&text[topic_id..topic_id + 4], "AAAA").into_bytes())
    });
}

#[test]
fn the_end_of_a_killed_process_cuts_a_torn_line_and_spares_a_running_one() {
    let folder = tempfile::tempdir().unwrap();
    let id = BrokerId(4);
    let path = |nth: u32| folder.path().join(format!("broker-4.{nth}.jsonl"));
    let last = |nth| fs::read_to_string(path(nth)).unwrap().lines().last().unwrap().to_owned();

    // `end_log` is for whoever supervises the brokers. It leaves the log of a running process
    // alone, so the header is still the last line. Dropping the writer is then like a kill.
    let running = Recorder::create(folder.path(), id).unwrap();
    end_log(folder.path(), id, End::Crash).unwrap();
    assert!(last(1).starts_with("{\"format\""));
    drop(running);

    // Half a line is cut off, and the end line takes its place. A second call changes nothing.
    fs::write(path(1), last(1) + "\n{\"step\":{\"of").unwrap();
    for end in [End::PowerLoss, End::Crash] {
        end_log(folder.path(), id, end).unwrap();
        assert_eq!(last(1), r#"{"end":{"how":"power-loss","events":0}}"#);
    }

    // Simulate a process that was killed before it wrote its header. The next process must add the
    // end marker to that log.
    fs::write(path(2), "").unwrap();
    let stopping = Recorder::create(folder.path(), id).unwrap();
    assert_eq!(last(2), r#"{"end":{"how":"crash","events":0}}"#);

    // The third process stops cleanly, so the judge counts three processes, two of them killed.
    stopping.stopped();
    assert_eq!(judge(folder.path()).map(|allowed| (allowed.processes, allowed.killed)), Ok((3, 2)));

    // An event after the stop goes before the end line, which stays the last of three lines.
    stopping.of((wire::TopicId::default(), 0)).deleted(1);
    assert_eq!(last(3), r#"{"end":{"how":"stop","events":1}}"#);
    assert_eq!(fs::read_to_string(path(3)).unwrap().lines().count(), 3);
    drop(stopping);

    // The replacement of a disk also goes before the end line, and counts as an event.
    replace_disk(folder.path(), id).unwrap();
    let end = "\n\"disk-replaced\"\n{\"end\":{\"how\":\"stop\",\"events\":2}}\n";
    assert!(fs::read_to_string(path(3)).unwrap().ends_with(end));
}
