//! `conform replay --exec`: a replica in another language.

use klog_support::{exit, run};

#[test]
fn a_replica_that_takes_no_step_never_passes() {
    // A shell script that greets with the fields that it maintains (`keeps`), and then gives the
    // same response to every step.
    let replica = |keeps: &str, response: &str| {
        let greeting = format!(r#"{{"protocol":1,"keeps":[{keeps}]}}"#);
        format!("echo '{greeting}'; while read -r line; do echo '{response}'; done")
    };
    for (command, code, part) in [
        (replica("", r#"{"declined":"all"}"#), exit::NO_REPLAY, "Nothing was compared"),
        (replica("", "{}"), exit::NONCONFORMING, "sent is"),
        (replica(r#""hw""#, "{}"), exit::BAD_INPUT, "keeps `hw`, but its view lacks that"),
        (replica(r#""hw""#, r#"{"view":{"hw":-1}}"#), exit::BAD_INPUT, "has the view"),
        (replica(r#""hwm""#, "{}"), exit::BAD_INPUT, "keeps `hwm`, which is no field"),
        ("exit 3".to_owned(), exit::BAD_INPUT, "before its greeting; see docs/replicas.md"),
    ] {
        let trace = "traces/diverge/truncate-to-hw.jsonl";
        let ran = run("conform", &["replay", trace, "--exec", &command]);
        let printed = ran.out + &ran.err;
        assert!(ran.code == Some(code) && printed.contains(part), "{command}: {printed}");
    }
}
