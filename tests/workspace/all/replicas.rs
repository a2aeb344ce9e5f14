//! `conform replay --exec`: a replica in another language.

use crate::support::run;

#[test]
fn a_replica_that_takes_no_step_never_passes() {
    let replica = |keeps: &str, response: &str| {
        let greeting = format!(r#"{{"protocol":1,"keeps":[{keeps}]}}"#);
        format!("echo '{greeting}'; while read -r line; do echo '{response}'; done")
    };
    for (command, code, part) in [
        (replica("", r#"{"declined":"all"}"#), 18, "Nothing was compared"),
        (replica("", "{}"), 17, "sent is"),
        (replica(r#""hw""#, "{}"), 2, "keeps `hw`, but its view lacks that"),
        (replica(r#""hw""#, r#"{"view":{"hw":-1}}"#), 2, "has the view"),
        (replica(r#""hwm""#, "{}"), 2, "keeps `hwm`, which is no field"),
        ("exit 3".to_owned(), 2, "before its greeting; see docs/replicas.md"),
    ] {
        let trace = "traces/diverge/truncate-to-hw.jsonl";
        let ran = run("conform", &["replay", trace, "--exec", &command]);
        let printed = ran.out + &ran.err;
        assert!(ran.code == Some(code) && printed.contains(part), "{command}: {printed}");
    }
}
