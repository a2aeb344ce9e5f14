//! The Explorer over HTTP: its responses, their sizes, and its origin checks.
//!
//! The tests write `at=99` in a link for the last step of a path.

use std::fs;

use klog_support::process::eventually;
use klog_support::{Explorer, binary, committed, exit, installed, read, run, unwrapped};
use klog_trace::property::Property;
use klog_trace::{Action, Connection, Trace};
use klog_verify::account::blame::Blame;
use klog_verify::epochs;
use klog_verify::paths::link::StepCode;
use klog_verify::paths::model::navigator_for;
use klog_verify::paths::navigator::Navigator as _;
use tempfile::TempDir;

const FETCH: Action = Action::DeliverFetch { from: 2, to: 1, connection: Connection::Open };
const START: &str = "/?of=one-crash&rules=klog";
const CRASH: Action = Action::Crash { broker: 1 };

/// A step has the picture, 32 rows of the diagram and the menu of rules, however long its path is.
const MAX_STEP_BYTES: usize = 60_000;

// HTTP status codes.
const OK: u16 = 200;
const BAD_REQUEST: u16 = 400;
const FORBIDDEN: u16 = 403;
const NOT_FOUND: u16 = 404;
const CONTENT_TOO_LARGE: u16 = 413;

/// Returns the first text between `before` and `after`.
pub fn between<'a>(text: &'a str, before: &str, after: &str) -> &'a str {
    let (_, rest) = text.split_once(before).unwrap_or_else(|| panic!("no {before} in {text}"));
    rest.split_once(after).expect("an end").0
}

/// Returns the address of the state that a page shows.
pub fn address(page: &str) -> String {
    between(page, "data-address=\"", "\"").replace("&amp;", "&")
}

/// Takes the action in the state at this URL, and returns the new URL.
fn take(explorer: &Explorer, link: &str, action: Action) -> String {
    let view = explorer.body(&link.replace("/?", "/view?"));
    let code = StepCode::of(action);
    assert!(view.contains(&format!("name=\"take\" value=\"{code}\"")), "no {action} in {view}");
    let (status, after) = explorer.get(&format!("{}&take={code}", link.replace("/?", "/view?")));
    assert_eq!(status, OK, "{link} and {code}: {after}");
    address(&after)
}

#[test]
#[ignore = "slow"]
fn responses_stay_small_on_a_long_path() {
    let explorer = Explorer::start("check");
    let mut link = START.to_owned();
    for _ in 0..120 {
        link = take(&explorer, &link, FETCH);
    }
    let (status, view) = explorer.get(&link.replace("/?", "/view?"));
    assert_eq!(status, OK);
    assert!(view.contains("step 120 of 120"), "{view}");
    assert!(view.len() <= MAX_STEP_BYTES, "a step has {} bytes", view.len());
    // A server with a cold cache replays the whole path in one request.
    let cold = Explorer::start("check").body(&link);
    assert!(cold.contains("step 120 of 120"));
    assert!(cold.len() <= 150_000, "a link has {} bytes", cold.len());
    let assets =
        ["/page.css", "/page.js", "/player.js", "/motion.js"].map(|name| explorer.body(name));
    assert!(assets.iter().map(String::len).sum::<usize>() <= 150_000);
    for text in assets.iter().chain([&cold, &explorer.body("/")]) {
        let elsewhere =
            text.matches("://").count() - text.matches("http://www.w3.org/2000/svg").count();
        assert_eq!(elsewhere, 0, "it fetches from elsewhere: {text}");
    }
}

#[test]
fn foreign_hosts_and_origins_are_rejected() {
    let explorer = Explorer::start("check");
    assert_eq!(explorer.get("/").0, OK);
    let (status, why) = explorer.get_with("/", "evil.example", "");
    assert_eq!((status, why.lines().count()), (FORBIDDEN, 1), "{why}");
    let host = explorer.host.clone();
    assert_eq!(explorer.get_with("/", &host, "Origin: http://evil.example\r\n").0, FORBIDDEN);
    assert_eq!(explorer.get_with("/", &host, &format!("Origin: http://{host}\r\n")).0, OK);
}

#[test]
fn a_stale_or_damaged_link_is_reported() {
    let explorer = Explorer::start("check");
    let link = take(&explorer, START, CRASH);
    let whole = explorer.body(&link);
    assert!(!whole.contains("other bounds"), "{whole}");

    // The path begins with a step that is not possible.
    let path = between(&link, "way=", "&");
    let broken =
        link.replace(&format!("way={path}"), &format!("way=AAAA{path}")).replace("at=1", "at=2");
    let page = explorer.body(&broken);
    assert!(page.contains("Step 1 of this path is not enabled under klog"), "{page}");

    // The path leads to another state than the link says.
    let end = link.split("end=").nth(1).expect("an end");
    let other = explorer.body(&link.replace(end, "AAAA"));
    assert!(other.contains("This link was made with other bounds"), "{other}");

    // A link that stops after its path may have been cut off. One that has its `at` was not.
    let cut_off = explorer.body("/?of=without-epochs&way=lSEqY87_");
    assert!(cut_off.contains("or it is damaged") && cut_off.contains("Back to the story"));
    assert!(!explorer.body("/?of=without-epochs&way=lSEqY87_&at=2").contains("is damaged"));

    for (wrong, expected, remedy) in [
        ("?way=AAA", NOT_FOUND, "copy it again"),
        ("?of=none", NOT_FOUND, "check list scenarios"),
        ("?of=one-crash&within=brokers-99", NOT_FOUND, "bounds in the link are damaged"),
        ("?of=without-epoc", NOT_FOUND, "ends within the name"),
        ("?at=x", BAD_REQUEST, "is not the number"),
        ("nowhere", NOT_FOUND, "no such page"),
    ] {
        let (status, page) = explorer.get(&format!("/{wrong}"));
        assert_eq!(status, expected, "{wrong}");
        assert!(page.contains(remedy) && page.contains("href=\"/\">Go to the home"), "{page}");
    }
}

#[test]
fn a_link_opens_on_an_explorer_with_other_bounds_or_without_its_trace() {
    let mut larger = installed(binary("check"));
    let larger = Explorer::of(larger.args(["explore", "--scenario=one-crash", "--brokers=4"]));
    let usual = Explorer::start("check");
    let again = usual.body(&take(&usual, START, CRASH));
    assert!(address(&again).starts_with(START), "a link keeps its scenario's name where it can");
    let imported = usual.open(read("traces/diverge/kip101-scenario-1.jsonl").as_bytes()).1;

    for (link, other) in [
        (take(&larger, START, Action::Crash { broker: 4 }), &usual),
        (take(&usual, START, CRASH), &larger),
        (address(&usual.body(&format!("{imported}&at=8"))), &larger),
    ] {
        let (status, page) = other.get(&link);
        let end = |link: &str| link.split_once("&end=").expect("an end").1.to_owned();
        assert_eq!((status, end(&address(&page))), (OK, end(&link)), "{link}");
        assert!(!page.contains("class=\"warning\""), "{page}");
    }
}

#[test]
fn a_rule_shows_what_it_reads_and_an_edit_replays_the_same_steps() {
    let explorer = Explorer::start("check");
    let step = |more: &str| explorer.body(&format!("/view?of=without-epochs&{more}"));
    let edit =
        |line: &str| step(&format!("at=14&editing=truncation_on_following&apply=on&line={line}"));

    let reading = step("at=12");
    let reading = between(&reading, "class=\"reading\">", "</div>");
    assert!(["leo = 1", "hw = 0", "→ 0"].iter().all(|part| reading.contains(part)), "{reading}");
    assert!(!step("at=11").contains("class=\"reading\""));

    let fixed = edit("leo");
    assert!(fixed.contains("step 14 of 14") && fixed.contains("The record survives"), "{fixed}");
    assert!(between(&fixed, "first matters in", "</button>").ends_with("step 12"), "{fixed}");
    assert!(edit("hw").contains("Your edit changes no log in these 14 steps"));

    for (wrong, place) in [("min(leo,+hww)", "<mark>hww</mark>"), ("hw+-+1", "gives -1")] {
        let page = edit(wrong);
        let kept = format!(">{}</textarea>", wrong.replace('+', " "));
        assert!(page.contains(place) && page.contains(&kept), "{page}");
        assert!(page.contains("step 14 of 14") && page.contains("v1 is lost"), "{page}");
    }
}

#[test]
fn a_verdict_links_to_its_loss_and_a_long_one_can_be_cancelled() {
    let explorer = Explorer::start("check");
    let ask = |rules: &str| explorer.body(&format!("/verdict?within=&rules={rules}"));

    assert!(ask("plain-isr").contains("judged running"));
    assert!(ask("plain-isr&search=cancel").contains("judged cancelled"));

    let losing = "plain-isr%2B(may_lead:+is_active)";
    eventually("the verdict", || (!ask(losing).contains("judged running")).then_some(()));
    let verdict = ask(losing);
    let link = between(&verdict, "href=\"", "&amp;play=on").replace("&amp;", "&");
    let page = Explorer::start("check").body(&format!("{link}&at=99"));
    assert!(page.contains("The committed v1 is lost") && !page.contains("was skipped"), "{page}");
}

#[test]
fn the_verdicts_of_two_tabs_both_finish() {
    let explorer = Explorer::start("check");
    let asked = ["left&rules=plain-isr%2B(may_lead:+is_active)", "right&rules=kafka-0.10"];
    let verdicts = eventually("the verdicts", || {
        let verdicts = asked.map(|query| explorer.body(&format!("/verdict?within=&tab={query}")));
        verdicts.iter().all(|verdict| !verdict.contains("judged running")).then_some(verdicts)
    });
    assert!(verdicts.iter().all(|verdict| verdict.contains("judged fails")), "{verdicts:?}");
}

#[test]
fn the_saved_page_is_that_of_the_export_and_keeps_a_rule_as_text() {
    let explorer = Explorer::start("check");
    let saved = explorer.body("/save?of=without-epochs");
    let exported = run("check", &["export", epochs::TRACE_WITHOUT_EPOCHS, "--to", "html"]).out;
    assert_eq!(
        between(&saved, "<body>", "\"appendix\""),
        between(&exported, "<body>", "\"appendix\"")
    );

    let edited = explorer
        .body("/save?of=with-epochs&rule=truncation_on_following:+if+hw%3Cleo+then+hw+else+leo");
    assert!(edited.contains("if hw&lt;leo then") && !edited.contains("hw<leo"), "{edited}");
}

#[test]
fn a_path_downloads_as_a_trace_that_replays() {
    let explorer = Explorer::start("check");
    let failing = explorer.body("/view?of=kip101-scenario-1&go=failing");
    assert!(failing.contains("✗ A committed record is at risk"), "{failing}");
    let text = explorer.body(&address(&failing).replace("/?", "/trace?"));
    let trace = Trace::parse(&text).expect("a trace");
    assert_eq!(trace.header.verdict, "violated");
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().join("path.jsonl");
    fs::write(&path, text).expect("written");
    let replayed = run("conform", &["replay", path.to_str().expect("a name")]);
    assert_eq!(replayed.code, Some(exit::OK), "{}", replayed.err);
}

#[test]
fn the_real_code_can_be_compared_with_the_model() {
    let explorer = Explorer::start("conform");
    let page = explorer.body("/view?of=one-crash&rules=klog&with=replica.rs");
    assert!(page.contains("So far, every node has the same state on both sides."), "{page}");
    let diverging = "/view?of=kip101-scenario-1&with=replica.rs&go=failing";
    let page = explorer.body(diverging);
    assert!(page.contains("Their logs differ from step 14"), "{page}");
    assert!(page.contains("b2 follows b1, and truncates v1 and v2"), "{page}");
    let page = explorer.body("/view?of=kip101-scenario-1&with=replica.rs&at=13");
    assert!(page.contains("Step 13 (b2 restarts and registers) is not enabled"), "{page}");
    let page = explorer.body("/view?of=eligible-leader-replicas&with=klog&at=18");
    assert!(page.contains("but so far in nothing that affects a record"), "{page}");
}

#[test]
fn the_second_scenario_of_kip_101_shows_what_epochs_repair_and_what_they_do_not() {
    let explorer = Explorer::start("check");
    let page = explorer.body("/view?of=kip101-scenario-2&at=99&with=kafka-0.11");
    let without = between(&page, "<h2>kafka-0.10", "</h2>");
    let with = between(&page, "<h2>kafka-0.11", "</h2>");
    assert!(without.contains("✗ the logs of b1 and b2 diverge"), "{without}");
    assert!(with.contains("✓ the logs agree") && !with.contains("diverge"), "{with}");
    let difference = between(&page, "<p class=\"divergence\">", "</p>");
    assert!(
        difference.contains(
            "<b>kafka-0.11</b>, b1 learns that epoch 0 ends at offset 1, and truncates v2"
        ),
        "{difference}"
    );
    assert!(difference.contains("v2 is lost on both sides"), "{difference}");
    assert!(difference.contains("lost it in the power loss of step 10"), "{difference}");
}

#[test]
fn a_state_is_found_by_predicate() {
    let explorer = Explorer::start("check");
    let find = |predicate: &str| {
        let page = format!(
            "/view?of=one-crash&rules=kafka-0.10&find={}",
            predicate.replace(' ', "+").replace('<', "%3C")
        );
        explorer.body(&page)
    };
    assert!(find("not committed-survives").contains("✗ committed-survives"));
    let none = explorer.body("/view?of=fast-failover&find=b1.leo+=+9");
    assert!(none.contains("false in all 4460 reachable states"), "{none}");
    let typo = find("b1.hwm = 1");
    assert!(typo.contains('^') && typo.contains("did you mean"), "{typo}");
}

#[test]
#[ignore = "slow"]
fn responses_stay_small_for_an_imported_trace_of_thousands_of_steps() {
    let explorer = Explorer::start("check");
    let fetch = take(&explorer, START, FETCH);
    let path = between(&fetch, "way=", "&").repeat(5000);
    let (status, long) =
        explorer.get(&format!("/trace?of=one-crash&rules=klog&way={path}&at=5000"));
    assert_eq!((status, Trace::parse(&long).map(|trace| trace.steps.len())), (OK, Ok(5000)));

    let other = Explorer::start("check");
    let (status, opened) = other.open(long.as_bytes());
    assert_eq!(status, OK, "{opened}");
    for at in [0, 2500, 5000] {
        let page = other.body(&format!("{opened}&to={at}"));
        assert!(page.contains(&format!("step {at} of 5000")), "{page}");
        let view = other.body(&address(&page).replace("/?", "/view?"));
        assert!(view.contains(&format!("step {at} of 5000")), "{view}");
        assert!(view.len() <= MAX_STEP_BYTES, "step {at} has {} bytes", view.len());
        let branch = take(&other, &address(&page), CRASH);
        let view = other.body(&branch.replace("/?", "/view?"));
        assert!(view.contains(&format!("step {0} of {0}", at + 1)), "{view}");
        assert!(view.len() <= MAX_STEP_BYTES && branch.len() <= 2_000, "{branch}");
    }
    // A server that has not imported the trace cannot follow the link, and says what to do.
    let (status, message) = explorer.get(&opened);
    assert_eq!(status, NOT_FOUND, "{message}");
    assert!(message.contains("open its file again"), "{message}");
}

#[test]
fn an_invalid_upload_is_rejected_with_position_and_reason() {
    let explorer = Explorer::start("check");
    let (status, message) = explorer.open(b"{\"steps\":1}");
    assert_eq!(status, NOT_FOUND);
    assert!(message.starts_with("line 1, column 11: missing field `format`"), "{message}");
    let (status, message) = explorer.open(&vec![b' '; (8 << 20) + 1]);
    assert_eq!(status, CONTENT_TOO_LARGE, "{message}");
    assert!(message.starts_with("the trace is larger than 8 MiB"), "{message}");
}

#[test]
#[ignore = "slow"]
fn find_go_and_watch_work_along_a_path() {
    let explorer = Explorer::start("check");
    let story = |more: &str| explorer.body(&format!("/view?of=kip101-scenario-1&{more}"));
    let page = story("find=b2.life+%3D+crashed&along=way");
    assert!(page.contains("step 12 of 17"), "{page}");
    let page = story("at=12&find=b1.leo+%3D+1&along=way");
    assert!(page.contains("step 12 of 17") && page.contains("in no later state"), "{page}");
    let page = story("go=mendable");
    assert!(page.contains("step 15 of 17") && page.contains("is the point of no return"), "{page}");
    let page = story("at=11&watch=b1.hw,+b2.hw,+b2.leo");
    let row = "<th>11</th><td>2</td><td>1</td><td>2</td>";
    assert!(page.contains(row), "{page}");
    let typo = story("watch=b1.hwm");
    assert!(typo.contains("did you mean"), "{typo}");
}

#[test]
fn a_newly_chosen_story_brings_its_protocol_and_keeps_its_captions_to_its_own_steps() {
    let explorer = Explorer::start("check");
    let story = |more: &str| explorer.body(&format!("/view?of=kip101-scenario-1&{more}"));
    let caption = "The leader, b1, appends the first record.";
    let chosen = story("from=one-crash&rules=klog&at=1");
    assert!(chosen.contains("rules=kafka-0.10") && chosen.contains(caption), "{chosen}");
    let other_rules = story("from=kip101-scenario-1&rules=klog&at=1");
    assert!(
        other_rules.contains("rules=plain-isr") && !other_rules.contains(caption),
        "{other_rules}"
    );
    let aside = explorer.body(&take(&explorer, "/?of=kip101-scenario-1", CRASH));
    assert!(aside.contains("step 1 of 1 ") && !aside.contains(caption), "{aside}");
}

#[test]
#[ignore = "slow"]
fn the_loss_is_searched_for_and_a_search_without_one_says_how_far_it_went() {
    let explorer = Explorer::start("check");
    let loss = |query: &str| explorer.body(&format!("/view?{query}&go=loss"));
    let page = loss("of=one-crash&rules=kafka-0.10");
    assert!(page.contains("step 9 of 9 ") && page.contains("The committed v1 is lost"), "{page}");
    assert!(page.contains("<dt>Fix</dt><dd>A follower keeps its log"), "{page}");
    let page = loss("of=fast-failover&rules=klog&play=on");
    assert!(page.contains("(exhausted)") && !page.contains("data-play"), "{page}");
    let page = loss("of=unclean&rules=klog");
    assert!(page.contains("No invariant covers this loss (unclean election)"), "{page}");
    let page = loss("of=one-crash&rules=kafka-0.10&rule=joins:+nonsense");
    assert!(page.contains("step 0 of 0 ") && page.contains("nonsense"), "{page}");
    let page = loss("of=one-crash&rules=klog&rule=raised:+hw+-+1");
    assert!(page.contains("make it give a number"), "{page}");
    assert!(loss("of=kip101-scenario-1").contains("step 17 of 17 "));
    assert!(explorer.body("/view?of=kip101-scenario-1&go=shortest").contains("step 8 of 8 "));
}

#[test]
#[ignore = "slow"]
fn a_configuration_gets_the_answer_of_the_command_and_a_link_for_each_loss() {
    each_loss_has_a_link("replication.factor=2&acks=1");
    each_loss_has_a_link("racks=a,a,b&min.insync.replicas=2&out-of-sync=2,3&failures=1");
}

/// The page has one verdict, in the colour and with the sentence of the command's.
fn assert_same_verdict(page: &str, printed: &str) {
    let class = if printed.contains("NOT SAFE") { "unsafe" } else { "safe" };
    let verdict = between(page, &format!("class=\"answer {class}\">"), "</div>");
    let sentence = between(verdict, "<p>", "</p>").to_lowercase();

    assert!(unwrapped(printed).to_lowercase().contains(&sentence), "{sentence}: {printed}");
    assert_eq!(page.matches("class=\"answer").count(), 1, "{page}");
}

/// Asks the page `/config` about a topic's settings, and compares it with `check config`.
fn each_loss_has_a_link(query: &str) {
    let explorer = Explorer::start("check");
    let answer = explorer.body(&format!("/config?{query}"));
    assert!(!answer.contains("class=\"failures\""), "the table delays the answer: {answer}");

    let link = between(&answer, "<a class=\"button\" href=\"/config?", "\"").replace("&amp;", "&");
    let page = explorer.body(&format!("/config?{link}"));
    let command = between(&page, "<code>check ", "</code>");
    let printed = run("check", &command.split(' ').collect::<Vec<_>>()).out;
    assert_same_verdict(&page, &printed);

    // Each loss that the command lists has a link, which leads to that loss on another server too.
    let other = Explorer::start("check");
    let links: Vec<&str> = page.split("<th><a href=\"").skip(1).collect();
    let whole = run("check", &command.split(' ').chain(["--all"]).collect::<Vec<_>>()).out;
    assert_eq!(links.len(), whole.lines().filter(|line| line.contains("  LOST")).count());
    for link in links {
        let link = between(link, "/?", "&amp;play=on").replace("&amp;", "&");
        let page = other.body(&format!("/?{link}&at=99"));
        let losses = ["v1 is lost", "The committed v1 is lost"];
        assert!(losses.iter().any(|loss| page.contains(loss)), "{link}");
        assert!(!page.contains("was skipped"), "{link}");
    }

    // Wrong settings get a message of one line.
    for wrong in ["/config?acks=2", "/config?replication.factor=6", "/config?a=1"] {
        let (status, page) = explorer.get(wrong);
        let message = between(&page, "class=\"warning\" role=\"alert\">", "</p>");
        assert_eq!((status, message.lines().count()), (NOT_FOUND, 1), "{wrong}: {message}");
    }
    assert_eq!(explorer.get("/?of=config.9").0, NOT_FOUND);
}

/// Partition 0 has no leader, and is listed first. The verdict is about partition 1.
#[test]
#[ignore = "slow"]
fn the_loss_to_watch_is_that_of_the_partition_that_decides_the_verdict() {
    let text = "Topic: t ReplicationFactor: 3 Configs: min.insync.replicas=2\n\
                Topic: t Partition: 0 Replicas: 1,2,3 Leader: none Isr: Elr: 2\n\
                Topic: t Partition: 1 Replicas: 1 Leader: 1 Isr: 1 Elr:\n";
    let encoded = text.replace('=', "%3D").replace(' ', "+").replace('\n', "%0A");
    let page = Explorer::start("check").body(&format!("/config?text={encoded}"));
    assert!(page.contains("Watch the smallest loss"), "{page}");
}

#[test]
fn the_loss_to_watch_has_the_failure_that_the_answer_names() {
    let page = Explorer::start("check").body("/config?replication.factor=3&acks=1");
    assert!(page.contains("with 1 failure: a shutdown"), "{page}");
    let scenario = between(&page, "<a class=\"button\" href=\"/?of=", "&");
    assert!(scenario.contains("shutdown"), "{scenario}");
}

#[test]
fn a_pasted_file_gets_the_advice_of_the_command_and_keeps_its_release() {
    let explorer = Explorer::start("check");
    let pasted = |text: &str| {
        let encoded = text.replace('=', "%3D").replace(' ', "+").replace('\n', "%0A");
        explorer.body(&format!("/config?failures=1&text={encoded}"))
    };

    let broker = "node.id=1\nlog.dirs=/data\nmin.insync.replicas=2\n";
    let page = pasted(&format!("{broker}offsets.topic.replication.factor=1"));
    let advised = page.split("<li><b>Set ").skip(1).map(|item| between(item, "", " (the pasted"));
    let advised: Vec<_> = advised.collect();
    assert_eq!(advised, ["default.replication.factor=3", "offsets.topic.replication.factor=3"]);
    assert!(pasted(&format!("{broker}{}", advised.join("\n"))).contains("<h2>Safe</h2>"));

    for release in ["3.9.1", "4.0.0"] {
        let page = pasted(&format!("kind: Kafka\nspec: {{kafka: {{version: {release}}}}}"));
        assert!(page.contains(&format!("<option selected>{release}<")), "{page}");
        assert!(
            page.contains("What is not known")
                && !page.contains("--protocol")
                && !page.contains("--elr"),
            "{page}"
        );
    }
}

#[test]
fn a_configuration_is_judged_under_the_chosen_version() {
    let explorer = Explorer::start("check");
    let page = explorer.body("/config?replication.factor=1&protocol=kafka-0.10&table=on");
    assert!(page.contains("kafka-0.10 has no eligible leader replicas"), "{page}");
    assert!(page.contains("&amp;rules=kafka-0.10&amp;"), "{page}");
    let command = between(&page, "<code>check ", "</code>");
    let printed = run("check", &command.split(' ').collect::<Vec<_>>()).out;
    assert!(command.ends_with("--protocol kafka-0.10"), "{command}");
    assert_same_verdict(&page, &printed);
    assert_eq!(explorer.get("/config?protocol=kafka-9").0, NOT_FOUND);
    let page = explorer.body("/config?racks=a,,%3Cb&min.insync.replicas=4&protocol=kafka-0.10");
    for kept in ["role=\"alert\"", "value=\"a,,&lt;b\"", "selected>4<", "selected>kafka-0.10<"] {
        assert!(page.contains(kept), "{kept}");
    }
}

#[test]
#[ignore = "slow"]
fn the_first_page_answers_the_question_before_the_stories_and_the_gaps() {
    let explorer = Explorer::start("check");
    let page = explorer.body("/");
    let parts = [
        "<h1>Do acknowledged records survive with epoch-based truncation",
        "Without epochs",
        "✗ An acknowledged record is lost",
        "With epochs",
        "✓ The record survives",
        "Free play",
        "How replication works",
        "Gaps confirmed in Apache Kafka",
    ];
    let places = parts.map(|part| page.find(part).unwrap_or_else(|| panic!("no {part}: {page}")));
    assert!(places.is_sorted(), "{places:?}");

    // The page quotes the number of states that a search really finds.
    let searched =
        run("check", &["run", "--scenario", epochs::SCENARIO, "--protocol=plain-isr", "-v"]).out;
    let states = between(&searched, "exhausted: ", " states");
    assert_eq!(states, "215,462", "the manual quotes this count");
    assert!(page.contains(&format!(" in all {states} states")), "{page}");

    // Both buttons play the trace that `check` prints by default. Only the first ends in data loss.
    let printed = Trace::parse(&read(epochs::TRACE_WITHOUT_EPOCHS)).expect("a trace");
    let way = format!("&way={}", StepCode::encode(&StepCode::path(&printed.steps)));
    let loses = |button: &str| {
        let link = format!("/?{}", between(button, "/?", "&amp;play=on").replace("&amp;", "&"));
        let end = explorer.body(&format!("{link}&at=99"));
        assert!(address(&end).contains(&way) && !end.contains("was skipped"), "{link}");
        end.contains("The committed v1 is lost")
    };
    let buttons = page.split("<a class=\"primary\"").skip(1);
    assert_eq!(buttons.map(loses).collect::<Vec<_>>(), [true, false]);
}

#[test]
#[ignore = "slow"]
fn a_changed_rule_without_a_scenario_is_tried_until_it_loses_a_record() {
    let explorer = Explorer::start("check");
    let page = explorer.body("/?rules=klog&go=loss&rule=cut_on_following:+hw&of=&try=on");
    assert!(page.contains("The committed v1 is lost"), "{page}");
    assert!(page.contains("<code>truncation_on_following: hw</code>"), "{page}");
    // This scenario does not catch the fault, so the page links to one that does.
    let page = explorer.body("/?of=fast-failover&rules=klog%2Belect-outside-isr&go=loss");
    let link = between(&page, "rule is safe. <a href=\"", "&amp;play=on").replace("&amp;", "&");
    assert!(explorer.body(&link).contains("the fault elect-outside-isr"), "{link}");
}

#[test]
fn a_refused_rule_is_explained_once_and_stays_text() {
    let explorer = Explorer::start("check");
    for scenario in ["", "one-crash", "kip101-scenario-1"] {
        let page = explorer.body(&format!("/?go=loss&of={scenario}&rule=truncate%3Cb%3E:+hw"));
        assert_eq!(page.matches("Unknown rule <code>truncate&lt;b&gt;").count(), 1, "{page}");
        assert!(page.contains(">truncate&lt;b&gt;: hw</textarea>"), "{page}");
    }
}

/// An *incident* is harm to a record, such as a loss. The Explorer blames it on broken rules, or on
/// failures that are *beyond* the guarantee. If a trace violates the guarantee, its first incident
/// must be blamed on the rules.
#[test]
#[ignore = "slow"]
fn no_trace_blames_klog_and_a_loss_within_the_guarantee_blames_a_fault() {
    let mut by_rules = 0;
    let mut beyond = 0;
    for named in committed() {
        let name = &named.name;
        let path = StepCode::path(&named.trace.steps);
        let navigator = navigator_for(&named.trace).expect("a known protocol");
        let end = navigator.follow(&path, 0).scene;
        let is_violated = Property::CommittedSurvives.check(&end.view).is_some()
            && !end.view.ghost.disks.is_any_wrong();
        for (number, (_, incident)) in end.history.incidents().into_iter().enumerate() {
            match navigator.blame(&path, incident) {
                Blame::Rules(_) => by_rules += 1,
                Blame::Beyond(_) if number > 0 || !is_violated => beyond += 1,
                blame => panic!("{name}: {incident}: {blame:?}"),
            }
        }
    }
    assert!(by_rules > 10 && beyond > 3, "{by_rules} by rules, {beyond} beyond the guarantee");
}

#[test]
#[ignore = "slow"]
fn a_printed_link_opens_with_its_bounds_in_any_explorer() {
    let explorer = Explorer::start("check");
    for (flags, brokers) in [
        ("--brokers 3 --records 1 --moves 2 --min-isr 2", 3),
        ("--scenario fast-failover --brokers 3 --records 1", 3),
        ("--failures 2 --records 1", 2),
        ("--crashes 2 --records 1 --wrong-disks 1", 2),
    ] {
        let line = format!("run --fault truncate-to-hw --verbose {flags}");
        let said = run("check", &line.split(' ').collect::<Vec<_>>()).out;
        let query = between(&said, "http://127.0.0.1:3000/", "\n");

        let (status, text) = explorer.get(&format!("/trace{query}"));
        assert_eq!(status, OK, "{flags}: {text}");
        let trace = Trace::from_bytes(text.as_bytes()).expect("a trace");
        assert_eq!(trace.header.bounds.brokers, brokers, "{flags}");
        assert!(query.ends_with(&format!("&at={}", trace.steps.len())), "{flags}: {query}");
        assert_eq!(trace.header.verdict, "violated", "{flags}");
    }
}
