//! A path has one last state and one ending: in `check explain`, in the Explorer, in its link, and
//! in every file that it is saved as.

use std::fs;
use std::path::{Path, PathBuf};

use klog_explorer::library::Library as _;
use klog_explorer::link_bounds;
use klog_explorer::models::Models;
use klog_explorer::query::address_of_path;
use klog_model::fault::Fault;
use klog_search::system::scope::Scope;
use klog_show::lanes::lanes_text;
use klog_show::scene::Scene;
use klog_support::{Explorer, read, root, run, sized, unwrapped};
use klog_trace::bounds::{Bounds, Budget, Elr, Unclean};
use klog_trace::{Acks, Action, Elections, Trace, World as _};
use klog_verify::paths::link::StepCode;
use klog_verify::paths::model::navigator_for;
use klog_verify::paths::navigator::Navigator as _;
use levelwise::walks::Random;
use tempfile::TempDir;

use crate::explorer::{address, between};

const LOSS_BY_WRONG_DISK: &str = "traces/diverge/trust-own-disk.jsonl";
const STALL: &str = "traces/diverge/no-hw-after-revert.jsonl";
/// A leader is elected without a record that its predecessor has deleted.
const MISSED_DELETION: &str = "traces/core/klog-062.jsonl";
/// A leader lacks a record, and is replaced by a follower that has it.
const UNDONE_LOSS: &str = "traces/conform/wrong-disk-raised-start.jsonl";

/// What a page shows after its last step.
#[derive(Debug, PartialEq, Eq)]
struct Shown {
    /// The drawing of each protocol's cluster.
    pictures: Vec<String>,
    /// The heading of each side of a comparison.
    sides: Vec<String>,
    /// The heading of the ending, and then its sentences.
    ending: Vec<String>,
}

impl Shown {
    /// Reads the Explorer's page at its last step, or the last frame of a saved page.
    fn of(html: &str) -> Self {
        let (_, frame) = html.rsplit_once("<div class=\"frame\"").expect("a frame");
        let all = |before: &str, after: &str| -> Vec<String> {
            let parts = frame.split(before).skip(1);
            parts.map(|part| part.split(after).next().unwrap().to_owned()).collect()
        };

        let mut endings = all("<div class=\"account\">", "</div>");
        endings.extend(all("<div class=\"ending\">", "</div>"));
        endings.extend(all("<div class=\"ending open\">", "</div>"));
        let [ending] = &endings[..] else { panic!("{} endings in {frame}", endings.len()) };
        // Only the Explorer offers a comparison.
        let ending = ending.split("<p><button").next().unwrap();
        let mut ending = texts(&ending.replace("<code>", "`").replace("</code>", "`"));
        // Only a story adds a moral.
        if ending[0].starts_with('✓') {
            ending.truncate(2);
        }

        Self {
            pictures: all("<div class=\"picture\"", "</svg>"),
            sides: all("<span class=\"outcome\">", "</h2>"),
            ending,
        }
    }

    fn is_good(&self) -> bool {
        self.ending[0].starts_with('✓')
    }

    /// The text of the account's row with this label.
    fn row(&self, label: &str) -> Option<&String> {
        self.ending.iter().skip_while(|text| *text != label).nth(1)
    }
}

/// The texts between the tags.
fn texts(html: &str) -> Vec<String> {
    let parts = html.split('<').filter_map(|part| Some(part.split_once('>')?.1));
    parts.filter(|text| !text.is_empty()).map(unescaped).collect()
}

fn unescaped(text: &str) -> String {
    text.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&")
}

fn sorted_lines(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

fn explorer() -> Explorer {
    Explorer::start("check")
}

/// Returns the page after the last step of the path at this address.
fn last_page(explorer: &Explorer, link: &str) -> String {
    let (status, page) = explorer.get(&format!("{link}&to=99999"));
    assert_eq!(status, 200, "{link}: {page}");
    page
}

fn imported(explorer: &Explorer, text: &str) -> String {
    let (status, link) = explorer.open(text.as_bytes());
    assert_eq!(status, 200, "{link}");
    last_page(explorer, &link)
}

/// Downloads what a page is saved as. `route` is `save`, `trace` or `sequence.svg`.
fn saved(explorer: &Explorer, link: &str, route: &str) -> String {
    let (status, text) = explorer.get(&link.replacen("/?", &format!("/{route}?"), 1));
    assert_eq!(status, 200, "{route} of {link}: {text}");
    text
}

fn folder_entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// Returns every stored trace at night, and one in twenty by day.
fn current_traces() -> Vec<PathBuf> {
    let traces = traces_in(&folder_entries(&root().join("traces")), 800);
    traces.into_iter().step_by(sized(20, 1)).collect()
}

fn traces_in(folders: &[PathBuf], at_least: usize) -> Vec<PathBuf> {
    let files = folders.iter().flat_map(|folder| folder_entries(folder));
    let traces: Vec<PathBuf> =
        files.filter(|file| file.extension().is_some_and(|end| end == "jsonl")).collect();
    assert!(traces.len() >= at_least, "{} traces", traces.len());
    traces
}

/// Checks that a page says what `check explain` has printed.
fn assert_explained(shown: &Shown, explained: &str, name: &str) {
    let explained = unwrapped(explained);
    let says = |text: &str| assert!(explained.contains(text), "{name}: `{text}` in {explained}");

    if shown.is_good() {
        says(&shown.ending[1]);
        let alarms = ["record is LOST", "STALLS", "DIVERGE", "AT RISK", "VIOLATED", "MISLED"];
        assert!(!alarms.iter().any(|alarm| explained.contains(alarm)), "{name}: {explained}");

        // No step tells of a loss either, unless the ending takes it up.
        let is_undone = name.ends_with(UNDONE_LOSS);
        assert_eq!(explained.contains("LOST"), is_undone, "{name}: {explained}");
        assert_eq!(shown.ending[1].contains("has undone the loss"), is_undone, "{name}");

        let is_deleted = shown.ending[1].contains("deleted");
        assert!(!is_deleted || !shown.ending[0].contains("survive"), "{name}: {:?}", shown.ending);
        return;
    }

    // A stored trace lacks a verdict only if its partition waits for an operator.
    if shown.ending[0] == "No verdict" {
        assert!(shown.ending[1].ends_with("back in sync by themselves."), "{name}: {shown:?}");
        return says(&shown.ending[1]);
    }

    let headline =
        shown.ending[0].strip_prefix("✗ ").unwrap_or_else(|| panic!("{name}: {shown:?}"));
    // The title of a gap is that of its story.
    if !explained.contains("Confirmed on Kafka") {
        says(&format!("{headline} under "));
    }
    for label in ["Cause", "Fix", "Also"] {
        let row = shown.row(label);
        assert_eq!(row.is_some(), explained.contains(&format!(" {label}: ")), "{name}: {label}");
        row.inspect(|text| says(&format!("{label}: {text}")));
    }
}

fn assert_imported_as_explained(files: &[PathBuf]) {
    let explorer = explorer();
    let without_imports = self::explorer();

    for file in files {
        let name = file.to_str().unwrap();
        let text = fs::read_to_string(file).unwrap();
        let trace = Trace::parse(&text).unwrap();
        let recorded = Scene::along(&trace).last().unwrap();

        let explained = run("check", &["explain", "--verbose", "--max-states=1", name]).out;
        let last_state = lanes_text(&recorded.view, &recorded.history);
        assert!(explained.contains(&last_state), "{name}: {explained}");

        let page = imported(&explorer, &text);
        let steps = trace.steps.len();
        assert!(page.contains(&format!("step {steps} of {steps} ")), "{name}");
        assert!(!page.contains("class=\"warning\"") && !page.contains("skipped steps"), "{name}");
        let state = unescaped(between(&page, "This state as text</summary><pre>", "</pre>"));
        // Messages on different connections have no order.
        assert_eq!(sorted_lines(&state), sorted_lines(&recorded.text()), "{name}");

        let shown = Shown::of(&page);
        assert_explained(&shown, &explained, name);
        assert!(!shown.is_good() || trace.header.verdict != "violated", "{name}");

        if steps > 0 {
            let linked = last_page(&without_imports, &address(&page));
            assert_eq!(Shown::of(&linked), shown, "the link of {name}");
        }
    }
}

fn assert_exported_as_imported(files: &[PathBuf]) {
    let explorer = explorer();
    for file in files {
        let name = file.to_str().unwrap();
        let text = fs::read_to_string(file).unwrap();
        let exported = run("check", &["export", name, "--to", "html"]).out;

        let frames = exported.matches("<div class=\"frame\"").count();
        assert_eq!(frames, Trace::parse(&text).unwrap().steps.len() + 1, "{name}");
        assert!(!exported.contains("and is skipped"), "{name}");
        assert_eq!(Shown::of(&exported), Shown::of(&imported(&explorer, &text)), "{name}");
    }
}

#[test]
fn a_trace_of_each_kind_of_ending_is_told_alike_everywhere() {
    let files = [
        LOSS_BY_WRONG_DISK,
        STALL,
        MISSED_DELETION,
        UNDONE_LOSS,
        "traces/diverge/acknowledge-on-append.jsonl",
        "traces/conform/acknowledge-on-append-corrected.jsonl",
        "tests/released/a0cc7f3/traces/obey-any-leader.jsonl",
    ];
    let files = files.map(|file| root().join(file));
    assert_imported_as_explained(&files);
    assert_exported_as_imported(&files);
}

#[test]
#[ignore = "slow"]
fn every_stored_trace_is_imported_and_linked_as_it_is_explained() {
    assert_imported_as_explained(&current_traces());
}

#[test]
#[ignore = "slow"]
fn every_stored_trace_is_exported_as_it_is_imported() {
    assert_exported_as_imported(&current_traces());
}

#[test]
#[ignore = "slow"]
fn every_trace_of_an_earlier_release_is_told_alike_everywhere() {
    let releases = folder_entries(&root().join("tests/released"));
    let folders: Vec<PathBuf> = releases.iter().map(|release| release.join("traces")).collect();
    let files = traces_in(&folders, 20);
    assert_imported_as_explained(&files);
    assert_exported_as_imported(&files);
}

/// A running broker checks the leader epoch of each fetch, so such a step always reads a rule.
fn assert_each_fetch_has_readings(files: &[PathBuf]) {
    let mut fetches = 0;
    for file in files {
        let trace = Trace::parse(&fs::read_to_string(file).unwrap()).unwrap();
        let navigator = navigator_for(&trace).unwrap();
        let path = StepCode::path(&trace.steps);

        for (step, before) in trace.steps.iter().zip(Scene::along(&trace)) {
            if matches!(step.action, Action::DeliverFetch { to, .. } if before.view.is_up(to)) {
                let readings = navigator.readings(&path[..step.step]);
                assert!(!readings.is_empty(), "{}, step {}", file.display(), step.step);
                fetches += 1;
            }
        }
    }
    assert!(fetches > files.len(), "{fetches} fetches");
}

#[test]
fn the_rules_show_what_they_read_under_full_interleaving() {
    assert_each_fetch_has_readings(&[root().join(UNDONE_LOSS)]);
}

#[test]
#[ignore = "slow"]
fn the_rules_show_what_they_read_in_every_stored_trace() {
    assert_each_fetch_has_readings(&current_traces());
}

#[test]
fn an_altered_trace_gets_the_notice_of_the_command_and_is_refused_if_its_steps_differ() {
    let explorer = explorer();
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("altered.jsonl");
    let explain = |text: &str| {
        fs::write(&file, text).unwrap();
        run("check", &["explain", "--max-states=1", file.to_str().unwrap()])
    };
    let notice_of = |text: &str| between(&explain(text).err, "altered.jsonl: l", "\n").to_owned();
    let original = read(LOSS_BY_WRONG_DISK);

    // The steps still lose the record, whatever the header says.
    let denied = original.replacen("\"verdict\":\"violated\"", "\"verdict\":\"holds\"", 1);
    let page = imported(&explorer, &denied);
    assert!(page.contains(&notice_of(&denied).replace('`', "<code>")[..80]), "{page}");
    assert!(!Shown::of(&page).is_good());
    assert!(page.contains("Save as trace: not for an altered file"), "{page}");
    let diagram = texts(&saved(&explorer, &address(&page), "sequence.svg")).join(" ");
    assert!(unwrapped(&diagram).contains(&notice_of(&denied)[..30]), "{diagram}");

    // Without its budget, the step of the wrong disk is not possible.
    let impossible = original.replacen("\"wrong_disks\":1,", "", 1);
    let (status, refusal) = explorer.open(impossible.as_bytes());
    assert_ne!(status, 200);
    assert!(refusal.contains(&notice_of(&impossible)), "{refusal}");
    assert!(refusal.contains("is not possible under"), "{refusal}");
    assert!(explain(&impossible).out.contains("is LOST"));

    let truncated = &original[..original.len() / 2];
    assert!(explorer.open(truncated.as_bytes()).1.contains(&notice_of(truncated)));
}

#[test]
fn a_stall_ends_as_a_stall_and_has_no_verdict_under_other_rules() {
    let explorer = explorer();
    let page = imported(&explorer, &read(STALL));
    let link = address(&page);
    assert_eq!(Shown::of(&page).ending[0], "✗ The partition stalls");

    let saved_trace = saved(&explorer, &link, "trace");
    assert_eq!(Shown::of(&imported(&explorer, &saved_trace)), Shown::of(&page));
    assert!(saved(&explorer, &link, "sequence.svg").contains("stall"));

    let edited = last_page(&explorer, &format!("{link}&rule=may_lead:+is_active"));
    assert_eq!(Shown::of(&edited).ending[0], "No verdict");
    let compared = Shown::of(&last_page(&explorer, &format!("{link}&with=plain-isr")));
    assert!(compared.sides[0].contains("✗ the partition stalls"), "{:?}", compared.sides);
    assert!(!compared.sides.concat().contains('✓'), "{:?}", compared.sides);
}

#[test]
fn a_stall_is_found_where_no_header_names_one() {
    let explorer = explorer();
    let ending = |page: &str| Shown::of(page).ending[0].clone();
    let leaderless = imported(&explorer, &read("traces/kafka/no-leader.jsonl"));
    assert_eq!(ending(&leaderless), "No verdict");
    assert!(leaderless.contains("cannot get back in sync by themselves"), "{leaderless}");

    // One more write does not end a stall. The steps before the point of no return have none.
    let text = read("traces/diverge/keep-trailing-entry.jsonl");
    let link = address(&imported(&explorer, &text));
    let mut path = StepCode::path(&Trace::parse(&text).unwrap().steps);
    let recorded = StepCode::encode(&path);
    assert!(link.contains(&recorded), "{link}");
    let ending_of = |path: &[StepCode]| {
        let link = link.replace(&recorded, &StepCode::encode(path));
        ending(&last_page(&explorer, &link.replace("&violates=can-settle", "")))
    };
    path.push(StepCode::of(Action::Produce { broker: 1, acks: Acks::All }));
    assert_eq!(ending_of(&path), "✗ The partition stalls");
    assert_eq!(ending_of(&path[..2]), "✓ Nothing is lost");
}

#[test]
fn an_acknowledged_record_without_a_copy_is_no_good_news() {
    let page = imported(&explorer(), &read("traces/conform/klog-records-lost.jsonl"));
    assert_eq!(Shown::of(&page).ending[0], "✗ No copy of the acknowledged v1 is left");
}

#[test]
fn an_undone_loss_has_the_same_ending_when_it_is_saved() {
    let explorer = explorer();
    let page = imported(&explorer, &read(UNDONE_LOSS));
    let saved_trace = saved(&explorer, &address(&page), "trace");
    assert_eq!(Shown::of(&imported(&explorer, &saved_trace)), Shown::of(&page));
}

#[test]
fn no_page_ends_well_after_a_skipped_step() {
    let explorer = explorer();
    // The correct rules do not let b2 restart before it is fenced.
    let page = last_page(&explorer, "/?of=kip101-scenario-1&rules=plain-isr");
    let shown = Shown::of(&page);
    assert_eq!(shown.ending[0], "No verdict");
    assert_eq!(Shown::of(&saved(&explorer, &address(&page), "save")), shown);
    assert!(page.contains("Save as trace, without the skipped steps"));

    let compared = Shown::of(&last_page(&explorer, "/?of=kip101-scenario-1&with=plain-isr"));
    let theirs = &compared.sides[1];
    assert!(theirs.contains("(without step 13)") && !theirs.contains('✓'), "{theirs}");
}

fn random_rules(random: &mut Random) -> String {
    let releases = ["klog", "plain-isr", "kafka-0.10", "kafka-2.4", "kafka-3.9", "kafka-4.x"];
    let lines = ["may_lead: is_active", "truncation_on_following: hw", "joins: leo + 1 >= hw"];
    match random.below(4) {
        0 => format!("plain-isr+{}", random.pick(Fault::ALL).info().name),
        1 => format!("{}+own:({})", random.pick(&releases[1..]), random.pick(&lines)),
        _ => random.pick(&releases).to_owned(),
    }
}

fn random_scope(random: &mut Random, rules: &str) -> Scope {
    let cluster = Bounds {
        brokers: random.pick(&[2, 3, 4]),
        min_isr: random.pick(&[1, 2]),
        records: random.pick(&[1, 2, 3]),
        acks: vec![random.pick(&[Acks::All, Acks::All, Acks::Leader])],
        elr: random.pick(&[Elr::On, Elr::On, Elr::Off]),
        unclean: random.pick(&[Bounds::NOTHING.unclean, Unclean::Allowed]),
        ..Bounds::NOTHING
    };
    let kinds = [Budget::Crashes, Budget::PowerLosses, Budget::Fences, Budget::Moves];
    let budgets = kinds.map(|kind| (kind, random.pick(&[0, 1, 2])));
    let budget = |kind| budgets.iter().find(|(of, _)| *of == kind).map_or(0, |(_, most)| *most);
    let scope = Scope::new(cluster.with_budgets(budget), random.one_in(4).then_some(2));

    if rules != "klog" {
        return scope;
    }
    let elections = Elections::USUAL.keeping(random.pick(&[1, 32])).forcing(random.pick(&[0, 1]));
    scope.with_wrong_disks(random.pick(&[Some(0), Some(1)])).with_elections(elections)
}

/// Returns the address of a random path of some steps, under random rules and bounds.
fn random_link(random: &mut Random) -> String {
    let rules = random_rules(random);
    let scope = random_scope(random, &rules);
    let of = format!("{}{}", link_bounds::PREFIX, link_bounds::encode(&scope));
    let navigator = Models::new("one-crash", Bounds::NOTHING).open(&of, &rules).unwrap();

    let mut path = Vec::new();
    for _ in 0..=random.below(40) {
        let changing = navigator.next(&path).into_iter().filter(|next| next.same_as.is_none());
        let codes: Vec<StepCode> = changing.map(|next| StepCode::of(next.step.action)).collect();
        path.extend(random.pick_any(&codes));
    }

    let link = address_of_path("custom", &rules, scope, &path, None);
    let compared = if random.one_in(3) { "&with=kafka-0.11" } else { "" };
    format!("{link}&at={}{compared}", random.below(path.len() + 1))
}

/// Returns how many of the paths end well.
fn assert_random_paths_are_saved_whole(seeds: std::ops::Range<u64>) -> usize {
    let first = explorer();
    let mut good = 0;

    for seed in seeds {
        // The page is at any step when it is linked and saved.
        let link = address(&first.get(&random_link(&mut Random::new(seed, 0))).1);
        let context = format!("seed {seed}: {link}");
        let shown = Shown::of(&last_page(&first, &link));
        good += usize::from(shown.is_good());

        let fresh = explorer();
        assert_eq!(address(&fresh.get(&link).1), link, "{context}");
        assert_eq!(Shown::of(&last_page(&fresh, &link)), shown, "the link of {context}");
        assert_eq!(Shown::of(&saved(&first, &link, "save")), shown, "the page of {context}");

        // A trace has one protocol.
        let page = imported(&fresh, &saved(&first, &link, "trace"));
        assert!(!page.contains("class=\"warning\""), "{context}");
        let Shown { pictures, ending, .. } = Shown::of(&page);
        assert_eq!((&pictures[0], &ending), (&shown.pictures[0], &shown.ending), "{context}");

        let diagram = saved(&first, &link, "sequence.svg");
        let steps = between(&link, "way=", "&").len() / 4;
        assert_eq!(diagram.matches("<svg class=\"sequence\"").count(), steps, "{context}");
        assert_eq!(diagram.contains("<title>Nothing is lost"), shown.is_good(), "{context}");
    }
    good
}

#[test]
fn a_few_random_paths_are_the_same_in_their_links_and_files() {
    assert_random_paths_are_saved_whole(0..2);
}

#[test]
#[ignore = "slow"]
fn random_paths_are_the_same_in_their_links_and_files() {
    let good = assert_random_paths_are_saved_whole(0..200);
    assert!((20..180).contains(&good), "{good} of 200 paths end well");
}
