//! Opens the traces, process logs and drills that the releases wrote.

use std::collections::BTreeSet;

use klog_trace::{MetadataVersion, Trace};
use serde_json::Value;

use klog_support::{exit, files, read, run};

/// Returns the samples whose path contains `part`.
fn samples(part: &str) -> Vec<String> {
    let mut found = files(".jsonl");
    found.retain(|file| file.starts_with("tests/released/") && file.contains(part));
    found
}

fn format_of(file: &str) -> u64 {
    let header: Value = serde_json::from_str(read(file).lines().next().unwrap()).unwrap();
    header["version"].as_u64().unwrap()
}

fn formats(files: &[String]) -> Vec<u64> {
    let formats: BTreeSet<_> = files.iter().map(|file| format_of(file)).collect();
    formats.into_iter().collect()
}

#[test]
fn traces_of_every_format_keep_their_bytes_and_replay() {
    let traces = samples("/traces/");
    assert_eq!(formats(&traces), [1, 2, 3, 4, 5, 6, 7]);

    for file in &traces {
        let trace = Trace::parse(&read(file)).unwrap();
        assert_eq!(trace.to_text(), read(file), "{file}");
        assert_eq!(trace.fingerprint(), trace.header.fingerprint, "{file}");
    }

    let mut arguments = vec!["replay"];
    arguments.extend(traces.iter().map(String::as_str));
    let replayed = run("conform", &arguments);
    assert_eq!(replayed.code, Some(exit::OK), "{}{}", replayed.out, replayed.err);
}

#[test]
fn a_trace_keeps_the_rules_that_it_was_recorded_with() {
    for (name, version) in [
        ("d1216bd/traces/both-lose-power-coalesced-leadership", MetadataVersion::V1),
        ("d1216bd/traces/last-replica-unclean-leaves-elr", MetadataVersion::V1),
        ("d1216bd/traces/no-epoch-bump-on-unclean-restart", MetadataVersion::V1),
        ("159bd1e/traces/setting-5-2-crashes-power-loss-klog", MetadataVersion::V1),
        ("0f2bed2/traces/reassign-reassigned", MetadataVersion::V2),
        ("a0cc7f3/traces/obey-any-leader", MetadataVersion::V3),
        ("8ba2680/traces/unclean-election", MetadataVersion::V4),
        ("20e97c4/traces/forgotten-epoch-start", MetadataVersion::V5),
        // No later rule makes a difference to this one.
        ("d1216bd/traces/truncate-to-hw", MetadataVersion::V5),
    ] {
        let trace = Trace::parse(&read(&format!("tests/released/{name}.jsonl"))).unwrap();
        assert_eq!(trace.header.rule_set().metadata, version, "{name}");
    }
}

#[test]
fn process_logs_of_every_format_are_accepted_to_their_end() {
    assert_eq!(formats(&samples("/process-logs/")), [1, 2, 3, 4, 5]);

    for release in ["d1216bd", "159bd1e", "0f2bed2", "a0cc7f3", "8ba2680", "20e97c4", "2f37041"] {
        let folder = format!("tests/released/{release}/process-logs");
        let accepted = run("conform", &["accept", &folder, "--format", "json"]);
        assert_eq!(accepted.code, Some(exit::OK), "{release}: {}", accepted.err);

        // Every line is an event, except a log's header, and in format 1 its end.
        let others = if release == "d1216bd" { 2 } else { 1 };
        let logs = samples(&folder);
        let events: usize = logs.iter().map(|log| read(log).lines().count() - others).sum();
        let document: Value = serde_json::from_str(&accepted.out).unwrap();
        assert_eq!(document["events"], events, "{release}");
    }
}

#[test]
fn a_trace_of_a_searched_replica_is_explained() {
    let explained = run("check", &["explain", "tests/released/2f37041/searched-backup.jsonl"]);
    assert!(explained.out.contains("The leader b3 truncated it in step 9"), "{}", explained.err);
}

#[test]
fn drills_of_both_formats_are_read_whole() {
    let files = samples("/drills.");
    assert_eq!(formats(&files), [1, 2]);

    for file in &files {
        let drills = klog_drill::drill::parse(&read(file)).unwrap();
        assert_eq!(drills.len(), read(file).lines().count() - 1, "{file}");
        assert_eq!(run("conform", &["drill", "--drills", file, "--list"]).code, Some(exit::OK));
    }
}
