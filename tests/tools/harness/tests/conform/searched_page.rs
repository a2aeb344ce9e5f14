//! A trace of `conform search` in the Explorer, and in the other commands that read traces.

use std::fs;

use klog_show::sequence::Diagram;
use klog_trace::searched::{Action, Finding, Sent, Step, Trace};
use serde_json::json;
use tempfile::TempDir;

use klog_support::Explorer;
use klog_support::{binary, exit, installed, read, root, run, unwrapped};

const LOSS: &str = "tests/tools/harness/tests/searched-loss.jsonl";
const HEADLINE: &str = "An acknowledged record is LOST in 11 steps";
const EXPLANATION: &str = "The leader b3 truncated it in step 9.";

const OK: u16 = 200;

fn loss() -> Trace {
    Trace::from_bytes(read(LOSS).as_bytes()).expect("a trace")
}

/// Uploads a trace, and returns its page.
fn page(explorer: &Explorer, trace: &Trace) -> String {
    let (status, address) = explorer.open(trace.to_text().as_bytes());
    assert_eq!(status, OK, "{address}");
    let (status, page) = explorer.get(&address);
    assert_eq!(status, OK, "{page}");
    page
}

#[test]
fn both_programs_open_the_file_at_the_address_of_its_upload() {
    let (_, address) = Explorer::start("check").open(read(LOSS).as_bytes());

    for program in ["check", "conform"] {
        let mut command = installed(binary(program));
        let explorer = Explorer::of(command.arg("explore").arg(root().join(LOSS)));
        let (_, page) = explorer.get(&address);

        assert!(page.contains(HEADLINE) && page.contains(EXPLANATION), "{page}");
        assert_eq!(page.matches("class=\"frame\"").count(), 12);
        assert_eq!(explorer.get("/saved.js").0, OK);
        for needs_the_model in ["name=\"take\"", "name=\"compare\"", "Save page", "Copy link"] {
            assert!(!page.contains(needs_the_model), "{needs_the_model}");
        }
    }
}

#[test]
fn no_finding_ends_well_even_if_its_last_step_acknowledges() {
    let explorer = Explorer::start("check");
    let invariant = Finding::Invariant { name: "small".into(), expression: "false".into() };
    let death = Finding::Death { broker: 2, how: "ended".into() };

    for finding in
        [invariant, death, Finding::Stall { after: 0, goal: klog_blackbox::Goal::CatchUp }]
    {
        for steps in [0, 8] {
            let mut trace = loss();
            trace.steps.truncate(steps);
            trace.header.steps = steps;
            trace.header.finding = finding.clone();

            let page = page(&explorer, &trace);
            assert_eq!(page.matches("✗").count(), 1, "{page}");
            for good_news in ["✓", "survives<", "class=\"ending\"", "caption good"] {
                assert!(!page.contains(good_news), "{good_news} in {page}");
            }
        }
    }
}

#[test]
fn a_users_words_stay_text_and_a_message_is_whole() {
    const MARKUP: &str = "<q>\"'&";
    let explorer = Explorer::start("check");
    let long = "long".repeat(100);
    let body = json!({"kind": MARKUP, MARKUP: long});

    let mut trace = loss();
    trace.header.wants.timers.push(MARKUP.into());
    trace.steps[0].action = Action::Timer { broker: 1, timer: 0 };
    trace.steps[0].sent[0].body = body.clone();
    trace.steps[2].message = Some(body);

    let invariant = Finding::Invariant { name: MARKUP.into(), expression: MARKUP.into() };
    for finding in [invariant, Finding::Death { broker: 3, how: MARKUP.into() }] {
        trace.header.finding = finding;
        let page = page(&explorer, &trace);

        assert!(!page.contains("<q>"), "{page}");
        assert_eq!(page.matches(">&lt;q&gt;\"'&amp;</text>").count(), 2, "{page}");
        assert_eq!(page.matches(&long).count(), 2, "it is sent once, and received once");
    }
}

#[test]
fn an_arrow_starts_at_the_message_that_a_break_has_not_dropped() {
    let mut trace = loss();
    let sent = vec![Sent { from: 1, to: 2, body: json!("again") }];
    let template = trace.steps[2].clone();
    trace.steps = [
        (Action::Produce { broker: 1 }, sent.clone()),
        (Action::Restart { broker: 2, elects: None }, Vec::new()),
        (Action::Notice { broker: 1, peer: 2 }, sent),
        (Action::Deliver { from: 1, to: 2, place: 0 }, Vec::new()),
    ]
    .map(|(action, sent)| Step { action, sent, message: Some(json!("again")), ..template.clone() })
    .to_vec();

    let rows = Diagram::of_searched(&trace).rows;
    assert!(!rows[1].contains("flight") && rows[2].contains("flight"), "{rows:?}");
}

#[test]
fn a_damaged_file_gets_the_error_of_its_format() {
    let explorer = Explorer::start("check");
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("damaged.jsonl");
    let text = read(LOSS);

    for (length, line) in [(40, "line 1: "), (text.len() - 40, "line 12: ")] {
        fs::write(&file, &text[..length]).expect("a file");
        let (_, uploaded) = explorer.open(&text.as_bytes()[..length]);
        let shown = run("check", &["show", file.to_str().expect("UTF-8")]).err;

        for error in [uploaded, shown] {
            assert!(error.contains(line) && error.contains("`conform search --record`"), "{error}");
            assert_eq!(error.lines().count(), 1, "{error}");
        }
    }
}

#[test]
fn show_and_explain_print_the_table_and_the_explanation() {
    for command in ["show", "explain"] {
        let result = run("check", &[command, LOSS]);
        assert_eq!(result.code, Some(exit::OK), "{}", result.err);

        let text = unwrapped(&result.out);
        for part in [HEADLINE, "10 b2 restarts", EXPLANATION] {
            assert!(text.contains(part), "{part} in {text}");
        }
    }
}

#[test]
fn a_command_that_needs_the_model_names_one_that_works() {
    let commands: [&[&str]; 3] = [
        &["export", "--to", "html", LOSS],
        &["compare", "klog", "kafka-0.10", "--trace", LOSS],
        &["show", "--as", "svg", LOSS],
    ];
    for arguments in commands {
        let result = run("check", arguments);
        assert_eq!(result.code, Some(exit::BAD_INPUT), "{}", result.err);
        assert!(result.err.contains("`check explore`"), "{}", result.err);
        assert_eq!(result.err.lines().count(), 1, "{}", result.err);
    }
}
