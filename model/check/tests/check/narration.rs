//! The Explorer never contradicts itself, and every front end gives the same account of a loss.

use klog_explorer::library::Library as _;
use klog_explorer::models::Models;
use klog_explorer::page::fragment;
use klog_explorer::query::{PageState, Query};
use klog_search::system::System;
use klog_show::ending::Ending;
use klog_show::narrator::Narration;
use klog_show::scene::Scene;
use klog_trace::bounds::Bounds;
use klog_trace::{ClusterView, Role, Trace, World as _};
use klog_verify::account::{self, Account};
use klog_verify::annotation::Finding;
use klog_verify::epochs::{TRACE_WITH_EPOCHS, TRACE_WITHOUT_EPOCHS};
use klog_verify::paths::link::StepCode;
use klog_verify::paths::model::navigator_for;
use klog_verify::paths::navigator::Navigator as _;
use klog_verify::paths::search::SearchResult;

fn models() -> Models {
    Models::new("one-crash", Bounds::NOTHING)
}

fn stored(path: &str) -> Trace {
    klog_verify::traces::load(path.as_ref()).unwrap()
}

/// Returns the names of the stories, and of the trace that answers the main question.
fn names(models: &Models) -> Vec<String> {
    let trace = stored(TRACE_WITHOUT_EPOCHS);
    let stories = models.stories().iter().map(|story| story.name.clone());
    stories.chain([models.import(&trace).unwrap()]).collect()
}

/// Renders a story at one step, beside the protocol `compared_with` if one is given. Returns the
/// page's state and its HTML.
fn page(
    models: &Models,
    story: &str,
    step: usize,
    compared_with: Option<&str>,
) -> (PageState, String) {
    let query = Query {
        of: Some(story.to_owned()),
        at: Some(step),
        with: compared_with.map(str::to_owned),
        ..Query::default()
    };
    let page = PageState::resolve(models, &query).unwrap();
    let html = fragment(&page).into_string();
    (page, html)
}

/// Returns the text after each `start`, up to the next tag.
fn texts<'a>(html: &'a str, start: &str) -> Vec<&'a str> {
    html.split(start).skip(1).map(|after| after.split('<').next().unwrap()).collect()
}

/// Checks what the HTML says about a state against that state's logs. It does not use the
/// narrator's history.
fn assert_page_is_true(scene: &Scene, html: &str, context: &str) {
    let view = &scene.view;
    let holders = |value: u8| -> Vec<String> {
        let has = |node: &u8| view.broker(*node).records().any(|(_, record)| record.value == value);
        view.nodes().filter(has).map(|node| format!("b{node}")).collect()
    };
    // The ghost is the model's record of what was ever committed.
    let committed = || view.ghost.committed.iter().skip(view.ghost.deleted.into()).flatten();
    let is_gone = committed().any(|value| holders(*value).is_empty());
    let is_marked = |word| html.contains(&format!(">{word}</text>"));

    // A loss needs an alarm.
    if is_gone || is_marked("lost") {
        assert!(
            html.contains('✗') && !html.contains("every property holds"),
            "{context}: no alarm"
        );
        assert!(!html.contains("✓ All "), "{context}: all is said to hold");
    }

    // Each piece of good news must be true.
    let heading = html.split("</h2>").next().unwrap();
    for good in texts(html, "<span class=\"good\">✓ ") {
        if let Some((record, brokers)) = good.split_once(" survives on ") {
            let value = record.rsplit('v').next().unwrap().parse().unwrap();
            let mut said: Vec<&str> =
                brokers.split([' ', ',']).filter(|word| word.starts_with('b')).collect();
            said.sort_unstable();
            assert_eq!(said, holders(value), "{context}: {good}");
        } else if good.contains("is lost") {
            let is_cut = committed().any(|value| html.contains(&format!("v{value} is gone")));
            assert!(
                !is_gone && !is_cut && !is_marked("lost") && !heading.contains('✗'),
                "{context}: {good}"
            );
        }
    }

    // The ISR never becomes empty, so a partition without a leader keeps its last member.
    let keeps_last = view.controller.image.leader.is_none() && view.controller.image.isr.len() == 1;
    assert!(
        !(keeps_last && html.contains("✗ isr-sound")),
        "{context}: the last member stays on purpose"
    );
}

#[test]
#[ignore = "slow"]
fn no_step_of_any_story_contradicts_its_picture() {
    let models = models();
    let mut alarms = 0;
    for name in names(&models) {
        let story = models.story(&name).unwrap();
        for step in 0..=story.path.len() {
            let context = format!("{name}, step {step}");
            // Check the page of this step alone, and then both sides of its comparison.
            let (alone, html) = page(&models, &name, step, None);
            assert_page_is_true(&alone.navigator.follow(alone.here(), 0).scene, &html, &context);

            let (compared, html) = page(&models, &name, step, Some(&story.compare_with));
            let sides =
                html.split("<p class=\"divergence\">").next().unwrap().split("<h2>").skip(1);
            let navigators = [&compared.navigator, compared.with.as_ref().unwrap()];
            assert_eq!(sides.clone().count(), 2);
            for (navigator, side) in navigators.into_iter().zip(sides) {
                let scene = navigator.follow(compared.here(), 0).scene;
                assert_page_is_true(&scene, side, &format!("{context} under {}", navigator.name()));
                if side.contains(">lost</text>") {
                    alarms += 1;
                }
            }
        }
    }
    assert!(alarms > 0);
}

#[test]
fn the_page_says_so_once_no_copy_is_left_although_no_leader_lacks_the_record_yet() {
    let models = models();
    let view = |path: &[StepCode], run: bool| {
        let query = Query {
            of: Some("free-play".into()),
            path: Some(StepCode::encode(path)),
            at: Some(path.len()),
            run: run.then(String::new),
            ..Query::default()
        };
        PageState::resolve(&models, &query).unwrap()
    };
    // Let the cluster run by itself for twelve requests.
    let mut path = (0..12).fold(Vec::new(), |path, _| view(&path, true).path);

    for broker in 1..=3 {
        path.push(StepCode::of(klog_trace::Action::PowerLoss { broker, keep: 0 }));
        let html = fragment(&view(&path, false)).into_string();
        assert_eq!(html.contains("✗ No copy of the committed v1 is left"), broker == 3, "{html}");
    }
}

#[test]
#[ignore = "slow"]
fn a_comparison_that_ends_differently_names_the_difference() {
    let models = models();
    let mut stalls = 0;
    for story in models.stories() {
        for step in 0..=story.path.len() {
            let (_, html) = page(&models, &story.name, step, Some("klog"));
            let losses = |side: &str| -> Vec<String> {
                let alarms = texts(side.split("</h2>").next().unwrap(), "\"violated\">✗ ");
                alarms
                    .into_iter()
                    .filter(|alarm| alarm.ends_with(" is lost"))
                    .map(str::to_owned)
                    .collect()
            };
            let sides: Vec<_> = html.split("<h2>").skip(1).take(2).map(losses).collect();
            // If the two sides lose different records, the page must not call the difference
            // harmless.
            let differs = sides[0] != sides[1];
            let is_belittled = html.contains("in nothing that affects a record");
            assert!(!(differs && is_belittled), "{}, step {step}", story.name);

            // If a heading says that a record is stalled, the text below says so too.
            let is_stalled = html.contains("is still not committed</h2>");
            assert!(
                !is_stalled || html.contains("is still not committed</span>"),
                "{}",
                story.name
            );
            if is_stalled {
                stalls += 1;
            }
        }
    }
    assert_eq!(stalls, 3);
}

#[test]
fn only_the_comparison_of_the_main_question_is_headed_by_epochs() {
    let models = models();
    for (trace, with, headings) in [
        (TRACE_WITHOUT_EPOCHS, "klog", ["Without epochs", "With epochs"]),
        (TRACE_WITH_EPOCHS, "klog+KIP-101", ["With epochs", "Without epochs"]),
        (TRACE_WITH_EPOCHS, "kafka-4.x", ["plain-isr", "kafka-4.x"]),
    ] {
        let name = models.import(&stored(trace)).unwrap();
        let (_, html) = page(&models, &name, 0, Some(with));
        assert_eq!(texts(&html, "<h2>")[..2], headings);
    }
}

#[test]
fn the_table_of_the_main_question_fits_and_marks_its_key_steps() {
    let table = klog_show::table::table(&Narration::of(&stored(TRACE_WITHOUT_EPOCHS)), 100);
    let rows: Vec<&str> = table.lines().filter(|row| !row.starts_with("      ")).collect();
    assert!(rows.iter().all(|row| row.len() <= klog_terminal::screen::WIDTH), "{table}");
    for (step, word, isr) in
        [(8, "ACKNOWLEDGES", "  b1 b2 b3"), (12, "TRUNCATES", "  b2 b3"), (14, "LOST", "  b3")]
    {
        assert!(rows[step].contains(word) && rows[step].ends_with(isr), "{table}");
    }
}

/// The account follows one recovery. This test searches all of them.
#[test]
fn no_recovery_saves_the_copies_on_the_crashed_brokers() {
    let trace = stored(TRACE_WITHOUT_EPOCHS);
    let navigator = navigator_for(&trace).unwrap();
    let path = StepCode::path(&trace.steps);
    let is_saved = |view: &ClusterView| {
        let has_role = |node| view.is_up(node) && view.broker(node).role != Role::None;
        view.nodes().any(|node| has_role(node) && !view.log(node).is_empty())
    };
    assert!(matches!(navigator.find(&path, 100_000, &is_saved), SearchResult::Exhausted(_)));
    let is_gone = |view: &ClusterView| view.nodes().all(|node| view.log(node).is_empty());
    assert!(matches!(navigator.find(&path, 100_000, &is_gone), SearchResult::Path(_)));
}

#[test]
fn what_becomes_of_the_copies_follows_from_the_rules() {
    let other = "traces/diverge/hw-under-min-isr.jsonl";
    for (trace, rules, said) in [
        (TRACE_WITHOUT_EPOCHS, "klog+KIP-101", "In step 14, after it was acknowledged."),
        (TRACE_WITHOUT_EPOCHS, "klog+KIP-101", "b1 and b2 have it on disk, but truncate it"),
        // This rule aborts the model at the first restart.
        (
            TRACE_WITHOUT_EPOCHS,
            "klog+KIP-101+(hw_at_restart: leo + 255)",
            "The leader b3 truncated it",
        ),
        (other, "klog+hw-under-min-isr", "b1 has it on disk, but truncates it"),
        (other, "klog+hw-under-min-isr+stay-out-of-range+(diverging: false)", "b1 keeps it"),
    ] {
        let trace = stored(trace);
        let actions: Vec<_> = trace.steps.iter().map(|step| step.action).collect();
        let system = System::new(klog_verify::names::protocol(rules).unwrap(), &trace);
        let account = account::of_path(&system, &actions).unwrap();
        let lost = account.row(klog_show::account::LOST).unwrap();
        assert!(lost.contains(said), "{rules}: {lost}");
    }
}

fn check(words: &[&str]) -> String {
    klog_support::run("check", words).out
}

/// Checks that the output has the account's headline and each of its rows, as text or as HTML.
#[track_caller]
fn assert_tells(account: &Account, output: &str, context: &str) {
    let plain = |text: &str| {
        let text = text.replace("<code>", "`").replace("</code>", "`").replace("&gt;", ">");
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    for text in account.rows.iter().map(|(_, text)| text).chain([&account.headline]) {
        assert!(plain(output).contains(&plain(text)), "{context} lacks: {text}");
    }
}

#[test]
#[ignore = "slow"]
fn the_command_line_the_explorer_and_the_exports_give_one_account() {
    // The static site opens with the main question.
    let models = models();
    let folder = tempfile::tempdir().unwrap();
    let site = folder.path().to_str().unwrap();
    assert!(check(&["site", site]).starts_with("wrote 20 pages"));
    let index = std::fs::read_to_string(folder.path().join("index.html")).unwrap();
    let opening = [
        "An acknowledged record is lost",
        "Step 12: truncated",
        "b1 and b2 have it on disk",
        "in all 215,462 states",
        "Step 12: kept",
        "How replication works",
    ];
    assert!(opening.map(|part| index.find(part).expect(part)).is_sorted());

    // Each story has a page on that site, which loads no other file.
    let mut told = 0;
    for story in models.stories() {
        let navigator = models.open(&story.name, &story.rules).unwrap();
        let trace: Trace = navigator.record(&story.path, None);
        assert_eq!(StepCode::path(&trace.steps), story.path);
        let exported =
            std::fs::read_to_string(folder.path().join(format!("{}.html", story.name))).unwrap();
        assert!(
            exported.contains("Legend")
                && !exported.contains("src=")
                && !exported.contains("<link")
        );

        // If the story has an account, `check explain`, the site and the Explorer all give it.
        let Ending::Bad(account) = Finding::of(&trace).unwrap().ending else { continue };
        let file = folder.path().join("trace.jsonl");
        std::fs::write(&file, trace.to_text()).unwrap();
        let explained = check(&["explain", "--max-states=1", file.to_str().unwrap()]);
        let verdict = klog_terminal::screen::paragraphs(account::verdict(&account));
        assert!(explained.contains(&verdict), "{}: {explained}", story.name);
        let (_, html) = page(&models, &story.name, usize::MAX, None);
        for (output, place) in [(exported, "site"), (html, "page")] {
            assert_tells(&account, &output, &format!("{place} of {}", story.name));
        }
        told += 1;
    }
    assert!(told > 10, "{told}");
}

#[test]
#[ignore = "slow"]
fn check_config_gives_the_account_that_explain_gives_of_its_traces() {
    let folder = tempfile::tempdir().unwrap();
    let record = folder.path().to_str().unwrap();
    let paths = check(&["config", "--unclean=true", "--failures=2", "--paths", "--record", record]);
    let explained = check(&["explain", &format!("{record}/lag-shutdown-kafka-4.x.jsonl")]);
    let verdict = explained.split("\n\n").nth(2).unwrap();
    let (account, _) = verdict.split_once("\nFix: ").unwrap();
    assert!(account.contains("is elected uncleanly") && paths.contains(account), "{account}");
}

#[test]
#[ignore = "slow"]
fn an_exported_finding_has_its_title_cause_legend_and_source() {
    let x1 = concat!(env!("CARGO_MANIFEST_DIR"), "/../../traces/kafka/x1.jsonl");
    let page = check(&["export", "--to=html", x1]);
    for part in [
        "<title>A re-elected leader trusts a stale follower offset (X1, in Kafka 4)",
        "keep-follower-leo-on-re-election (X1",
        "is the high watermark",
        "conform kafka lose X1",
        "<dd>x1.jsonl, ",
    ] {
        assert!(page.contains(part), "{part}");
    }
}

#[test]
fn the_site_has_a_title_and_a_result_of_each_drill_in_which_klog_keeps_the_record() {
    let rows: Vec<&str> = klog_drill::catalogue::OBSERVED.lines().skip(1).collect();
    let drills = klog_drill::catalogue::stored();
    assert_eq!(rows.len(), drills.len());
    for drill in drills {
        assert!(klog_drill::title(&drill.name).is_some(), "add {} to title.rs", drill.name);
        let kept = format!("{},kept,", drill.name);
        assert!(rows.iter().any(|row| row.starts_with(&kept)), "{}", drill.name);
    }
}
