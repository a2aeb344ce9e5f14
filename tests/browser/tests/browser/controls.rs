//! Each control does what its label says, or says why it cannot. Every test runs on the screen of a
//! laptop and of a phone, and saves what it shows.

use std::process::Command;

use klog_explorer::free::{self, Obstacles};
use klog_explorer::library::Library as _;
use klog_explorer::models::Models;
use klog_trace::bounds::Bounds;
use klog_verify::paths::link::StepCode;
use serde_json::json;

use crate::chromium::Chromium;
use crate::playing::{HURRY, STEP, click, follow};
use crate::tasks::{read, type_rule};
use crate::{Explorer, go, screenshot_path};

const SCREENS: [(u32, u32); 2] = [(1280, 800), (390, 844)];

/// Under these rules, the verdict takes a minute.
const SLOW_VERDICT: &str =
    "?of=with-epochs&at=12&rule=may_lead:+(in_isr+or+isr_is_empty+and+in_elr)+and+is_active";

/// A tab of a browser, on one of the [`SCREENS`].
struct Tab {
    chromium: Chromium,
    screen: (u32, u32),
}

impl Tab {
    fn on_each_screen(explorer: &Explorer, page: &str) -> impl Iterator<Item = Self> {
        SCREENS.into_iter().map(move |screen| Self::open(explorer, page, screen))
    }

    fn open(explorer: &Explorer, page: &str, screen: (u32, u32)) -> Self {
        let mut chromium = explorer.page(page);
        chromium.resize(screen.0, screen.1);
        Self { chromium, screen }
    }

    fn click(&mut self, selector: &str) {
        click(&mut self.chromium, selector);
    }

    fn read(&mut self, selector: &str, text: &str) {
        read(&mut self.chromium, selector, text);
    }

    /// Waits until an element has this text, and lies in the window with nothing above it.
    fn see(&mut self, selector: &str, text: &str) {
        self.read(selector, text);
        self.chromium.wait(&is_in_sight(&format!("document.querySelector('{selector}')")));
    }

    fn scroll_to(&mut self, selector: &str) {
        let element = format!("document.querySelector('{selector}')");
        self.chromium.eval(&format!("{element}.scrollIntoView({{block: 'center'}})"));
    }

    /// Clicks on a button, and waits until the page has another address.
    fn submit(&mut self, selector: &str) {
        self.chromium.eval("window.before = location.href");
        self.click(selector);
        self.chromium.wait("location.href !== before");
    }

    fn upload(&mut self, text: &str) -> String {
        self.click("[popovertarget=menu]");
        format!(
            "{{ const files = new DataTransfer(); files.items.add(new File([{}], 'my.jsonl')); \
             const field = document.querySelector('#file'); field.files = files.files; \
             field.dispatchEvent(new Event('change', {{bubbles: true}})); }}",
            json!(text)
        )
    }

    /// Replaces the pasted file on the page of a configuration, and waits for the answer.
    fn paste(&mut self, text: &str) {
        if self.chromium.eval("document.querySelector('.paste').open") == false {
            self.click(".paste summary");
        }
        self.chromium.eval("document.querySelector('#pasted textarea').select()");
        self.chromium.call("Input.insertText", &json!({"text": text}));
        follow(&mut self.chromium, "#pasted button");
    }

    fn look(&mut self, name: &str) {
        let (width, height) = self.screen;
        self.chromium.wait("document.getAnimations().length === 0");
        let file = screenshot_path(&format!("control-{name}-{width}.png"));
        self.chromium.screenshot(&file, width, height);
        assert_eq!(self.chromium.eval("document.documentElement.scrollWidth"), width, "{name}");
    }
}

/// A script that says whether the top and the bottom of an element can be seen.
fn is_in_sight(element: &str) -> String {
    format!(
        "((it, box = it.getClientRects()[0]) => !!box && [box.top + 3, box.bottom - 3].every(y => \
         it.contains(document.elementFromPoint(box.left + box.width / 2, y))))({element})"
    )
}

/// Returns the address of free play, after the cluster has taken up to this many steps of a round.
fn free_play(steps: usize) -> String {
    let models = Models::new("one-crash", Bounds::NOTHING);
    let navigator = models.open(free::SCENARIO, "plain-isr").expect("free play");
    let mut path = Vec::new();
    while path.len() < steps && !free::is_spent(&navigator.follow(&path, 0)) {
        let scene = navigator.follow(&path, 0).scene;
        let action = free::automatic(&scene, &navigator.next(&path), &Obstacles::default());
        path.push(StepCode::of(action.expect("the cluster runs")));
    }
    format!("?of=free-play&rules=plain-isr&way={}&at={}", StepCode::encode(&path), path.len())
}

#[test]
fn a_message_is_dropped_at_any_moment() {
    let explorer = Explorer::start();
    for mut tab in Tab::on_each_screen(&explorer, &free_play(1)) {
        // A click into the editor holds the playback, so each drop comes at a known moment.
        tab.chromium.eval("document.querySelector('[name=line]').click()");
        for wait in 0..8 {
            for _ in 0..wait {
                tab.submit("[name=run]");
            }
            tab.submit("[name=drop]");
            tab.read(".caption", "breaks and drops a response");
        }
        tab.look("dropped");
    }
}

#[test]
fn a_broker_that_is_cut_from_the_controller_cannot_register() {
    let explorer = Explorer::start();
    let restart = "[aria-label=\"Restart b2\"]";
    for mut tab in Tab::on_each_screen(&explorer, &free_play(8)) {
        tab.chromium.eval("document.querySelector('[name=line]').click()");
        tab.submit("[aria-label=\"Kill b2\"]");
        let steps = tab.chromium.text(&format!("document.querySelector('{restart}').value"));
        tab.submit("[aria-label=\"Cut b2–controller\"]");

        tab.scroll_to(restart);
        tab.see(".moves small", "b2 cannot register while the link b2–controller is cut");
        tab.look("cut-off");
        assert_eq!(
            tab.chromium.eval(&format!("document.querySelector('{restart}').disabled")),
            true
        );

        // A click that was under way during the cut is refused too.
        let late = format!("fetch(`/view${{location.search}}&take={steps}`).then(it => it.text())");
        assert!(tab.chromium.text(&late).contains("That cannot happen while the link"));

        tab.submit("[aria-label=\"Cut b2–controller\"]");
        tab.submit(restart);
        tab.read(".caption", "b2 restarts");
    }
}

#[test]
fn a_round_ends_with_a_notice_and_its_captions_stay_short() {
    let explorer = Explorer::start();
    let end = free_play(usize::MAX);
    for mut tab in Tab::on_each_screen(&explorer, &end) {
        tab.see("[data-waits]", "This round is over");
        tab.look("round");

        // Every length of b2's log can be what a power loss leaves.
        let offered = "document.querySelectorAll('#broker-2 .keeps button').length";
        assert!(tab.chromium.eval(offered).as_u64() > Some(90));

        tab.submit("[aria-label=\"Cut power b2\"]");
        tab.read(".caption", "v1 to v9");
        let caption = tab.chromium.text("document.querySelector('.caption').innerText");
        assert!(caption.len() < 100, "{caption}");

        tab.read(".player .primary", "Begin the next round");
        tab.submit(".player .primary");
        tab.chromium.wait(&format!("{STEP} > 0 && {STEP} < 20"));
    }
}

#[test]
fn a_rule_with_an_error_stays_in_the_editor_after_a_step() {
    let explorer = Explorer::start();
    for mut tab in Tab::on_each_screen(&explorer, "?of=without-epochs&at=11") {
        type_rule(&mut tab.chromium, "min(leo, hww)");
        tab.read(".mistake mark", "hww");
        tab.submit("[data-key=forward]");
        tab.submit("[data-key=forward]");

        assert_eq!(
            tab.chromium.eval("document.querySelector('[name=line]').value"),
            "min(leo, hww)"
        );
        tab.scroll_to(".rule");
        tab.see(".rule small", "The steps run under min(leo, hw)");
        tab.look("draft");
    }
}

#[test]
fn a_verdict_goes_on_beside_that_of_another_tab_until_the_server_stops() {
    for screen in SCREENS {
        let explorer = Explorer::start();
        let mut first = Tab::open(&explorer, SLOW_VERDICT, screen);
        first.read(".judged.running", "states so far");

        let mut second = Tab::open(&explorer, "?of=with-epochs&rule=may_lead:+is_active", screen);
        second.read(".judged.fails", "is lost");
        first.chromium.eval("window.before = document.querySelector('.judged').innerText");
        first.chromium.wait("document.querySelector('.judged').innerText !== before");
        first.read(".judged.running", "states so far");

        drop(explorer);
        first.scroll_to(".judged");
        first.see(".judged.failed", "The Explorer does not respond");
        first.look("stopped");
    }
}

#[test]
fn every_kind_of_click_says_that_the_server_has_stopped() {
    for screen in SCREENS {
        let explorer = Explorer::start();
        let mut tab = Tab::open(&explorer, "?of=with-epochs&at=3", screen);
        drop(explorer);

        tab.click("[popovertarget=tools]");
        for control in ["[data-key=forward]", "[name=map]", "[download]", "#tools [download]"] {
            tab.chromium.eval("document.querySelector('#status').textContent = ''");
            tab.click(control);
            tab.see("#status", "The Explorer does not respond");
        }
        tab.look("no-server");
        assert_eq!(tab.chromium.eval(STEP), 3);

        let upload = tab.upload("{}");
        tab.chromium.eval(&upload);
        tab.read("#refusal", "The Explorer does not respond");
    }
}

#[test]
fn a_search_for_the_loss_leads_back_to_the_steps_that_it_replaces() {
    let explorer = Explorer::start();
    for mut tab in Tab::on_each_screen(&explorer, "?of=one-crash&rules=kafka-0.10") {
        tab.submit("#broker-1 button");
        tab.submit(".next li button");
        let own = tab.chromium.text("location.search");

        tab.chromium.eval(HURRY);
        tab.click(".player .primary");
        tab.read(".account", "is lost");
        tab.see(".replaced", "These steps replace the 2 steps that you took");
        tab.look("replaced");

        tab.submit(".replaced button");
        assert_eq!(tab.chromium.text("location.search"), own);
    }
}

#[test]
fn the_heading_names_the_cluster_of_the_flags() {
    for (flags, page) in [
        (&["--brokers=4", "--crashes=2"][..], "?of=custom"),
        (&["--scenario=one-crash", "--brokers=4", "--crashes=2"][..], "?of=one-crash"),
    ] {
        let mut command = Command::new(klog_support::binary("check"));
        let explorer = Explorer::of(command.arg("explore").args(flags));
        for mut tab in Tab::on_each_screen(&explorer, page) {
            tab.see("h1", "4 brokers");
            tab.see("h1", "2 crashes");
            tab.look("flags");
        }
    }
}

#[test]
fn neither_the_menu_nor_the_tools_cover_their_answer() {
    let explorer = Explorer::start();
    for mut tab in Tab::on_each_screen(&explorer, "?of=with-epochs") {
        let upload = tab.upload("{\"format\":\"klog-trace\",\"vers");
        tab.chromium.eval(&upload);
        tab.see("#refusal", "my.jsonl: line 1");
        tab.look("damaged-file");
        tab.chromium.press("Escape");

        for (predicate, answer) in [("b1.hwm = 1", "did you mean"), ("b1.hw = 1", "true after")] {
            tab.chromium.press("/");
            tab.chromium.eval("document.querySelector('[name=find]').select()");
            tab.chromium.call("Input.insertText", &json!({"text": predicate}));
            tab.chromium.press("Enter");
            tab.see(".reply", answer);
        }
        tab.look("find");

        // A result that is a state closes the tools.
        tab.submit("#tools [name=compare]");
        tab.see(".sides h2", "plain-isr");
    }
}

#[test]
fn a_story_shows_its_commentary_and_its_ending() {
    let explorer = Explorer::start();
    for (story, ending, words) in [
        ("with-epochs", ".ending", "The record survives"),
        ("without-epochs", ".account", "is lost"),
        ("x4-rejected-proposal", ".account", "is still not committed"),
    ] {
        for mut tab in Tab::on_each_screen(&explorer, &format!("?of={story}&at=1")) {
            tab.see(".note", "");
            tab.chromium.press("End");
            tab.see(ending, words);
            tab.see(".note", "");
            tab.look(story);
        }
    }
}

#[test]
fn an_opened_trace_ends_in_its_loss() {
    let explorer = Explorer::start();
    let trace = include_str!("../../../../traces/diverge/trust-own-disk.jsonl");
    for mut tab in Tab::on_each_screen(&explorer, "") {
        let upload = tab.upload(trace);
        tab.chromium.eval_and_navigate(&upload);
        tab.chromium.press("End");
        tab.see(".account h2", "is lost");
        tab.look("wrong-disk");
    }
}

#[test]
fn a_saved_comparison_opens_with_both_sides_at_its_step() {
    let explorer = Explorer::start();
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("saved.html");
    let shown = ".frame:not([hidden])";

    for mut tab in Tab::on_each_screen(&explorer, "?of=without-epochs&with=plain-isr&at=13") {
        let page = tab.chromium.download_by("document.querySelector('a.save').click()");
        std::fs::write(&file, page).expect("written");
        tab.chromium.open(&format!("file://{}", file.display()));
        tab.chromium.resize(tab.screen.0, tab.screen.1);

        go(&mut tab.chromium, "ArrowRight", 14);
        tab.see(&format!("{shown} .outcome .violated"), "v1 is lost");
        tab.see(&format!("{shown} .outcome .good"), "v1 survives");
        tab.look("saved-comparison");
    }
}

#[test]
fn the_focus_stays_in_sight_and_returns_from_a_panel() {
    let explorer = Explorer::start();
    let in_sight = is_in_sight("document.activeElement");
    let is_on = |selector: &str| format!("document.activeElement.matches('{selector}')");

    for Tab { mut chromium, .. } in Tab::on_each_screen(&explorer, "?of=with-epochs&at=13") {
        chromium.press("/");
        chromium.wait(&is_on("[name=find]"));
        chromium.press("Escape");
        chromium.wait(&is_on("[popovertarget=tools]"));

        // The last step disables the button that has the focus.
        chromium.eval("document.querySelector('[data-key=forward]').focus()");
        go(&mut chromium, "Enter", 14);
        chromium.wait(&is_on(".player :enabled"));

        // Tab leads through the open tools and all of the page.
        chromium.press("/");
        for _ in 0..70 {
            chromium.press("Tab");
            chromium.eval("new Promise(go => setTimeout(go))");
            let is_region = is_on("body, [tabindex]");
            let hidden =
                format!("{is_region} || {in_sight} ? '' : document.activeElement.outerHTML");
            assert_eq!(chromium.text(&hidden), "", "the focus is out of sight");
        }
    }
}

#[test]
fn every_step_of_a_long_path_and_every_enabled_step_can_be_reached() {
    let explorer = Explorer::start();
    for mut tab in Tab::on_each_screen(&explorer, &format!("{}&to=0", free_play(50))) {
        tab.scroll_to(".steps .more");
        tab.see(".steps .more", "Steps 33 to 50");
        tab.look("more-steps");
        tab.submit(".steps .more");
        tab.read(".steps [aria-current]", "33");
        tab.read(".steps .more", "Steps 1 to 9");
    }

    let bounds = "acks-all.brokers-5.crashes-1.fences-1.min_isr_changes-1.moves-1.power_losses-1.\
                  records-9.resets-1.shutdowns-1";
    let page = format!("?of=own.{bounds}&way={}&at=9", "lSEq".repeat(9));
    for mut tab in Tab::on_each_screen(&explorer, &page) {
        let models = Models::new("one-crash", Bounds::NOTHING);
        let navigator = models.open(&format!("own.{bounds}"), "klog").expect("bounds");
        let enabled = navigator.enabled(&StepCode::parse(&"lSEq".repeat(9)).expect("a path"));
        assert!(enabled.len() > 40, "{} steps", enabled.len());
        assert_eq!(
            tab.chromium.eval("document.querySelectorAll('.next button').length"),
            enabled.len()
        );

        tab.scroll_to(".next li:last-child button");
        tab.see(".next li:last-child button", "");
        tab.submit(".next li:last-child button");
        assert_eq!(tab.chromium.eval(STEP), 10);
    }
}

#[test]
fn the_advice_for_a_pasted_broker_makes_every_topic_safe() {
    let explorer = Explorer::start();
    let broker = "node.id=1\nlog.dirs=/data\nmin.insync.replicas=2\n";
    let advised = "[...document.querySelectorAll('.config ol b')]\
                   .map(action => action.innerText.match(/\\S+=\\S+/)[0]).join('\\n')";

    for mut tab in Tab::on_each_screen(&explorer, "config?replication.factor=1") {
        tab.paste(&format!("{broker}offsets.topic.replication.factor=1"));
        tab.see(".answer h2", "Not safe");
        tab.look("pasted-broker");

        let settings = tab.chromium.text(advised);
        assert_eq!(settings, "default.replication.factor=3\noffsets.topic.replication.factor=3");

        tab.paste(&format!("{broker}{settings}"));
        tab.see(".answer.safe h2", "Safe");
        tab.look("pasted-advice");
    }
}

#[test]
fn the_form_keeps_the_release_of_a_pasted_file() {
    let explorer = Explorer::start();
    let form = "form:not(#pasted)[action=\"/config\"]";
    let version = format!("{form} [name=protocol]");

    for mut tab in Tab::on_each_screen(&explorer, "config?replication.factor=1") {
        for release in ["3.9.1", "4.0.0"] {
            tab.paste(&format!("kind: Kafka\nspec: {{kafka: {{version: {release}}}}}"));

            // The form takes the place of the pasted file.
            tab.click(".paste summary");
            tab.scroll_to(&version);
            tab.see(&version, release);
            let chosen = format!("document.querySelector('{version}').value");
            assert_eq!(tab.chromium.text(&chosen), release);
            tab.look("pasted-release");

            follow(&mut tab.chromium, &format!("{form} button"));
            tab.see(".config .quiet", &format!("under {release}"));
        }
    }
}

#[test]
fn a_pasted_file_gets_its_answer_first_and_its_table_on_request() {
    let explorer = Explorer::start();
    for mut tab in Tab::on_each_screen(&explorer, "config?replication.factor=1") {
        tab.paste("replication.factor=2\nmin.insync.replicas=1\nacks=1");
        tab.see(".answer h2", "Not safe");
        tab.look("pasted-answer");

        assert_eq!(tab.chromium.eval("document.querySelectorAll('.failures').length"), 0);
        let text = tab.chromium.text("document.querySelector('.config section').innerText");
        // Only Kafka's own tool may be named with flags.
        let text = text.replace("kafka-configs --describe --all --entity-type brokers", "");
        assert!(!text.contains("--"), "the page names a flag: {text}");

        // A single failure keeps the table's search short.
        tab.chromium.eval("document.querySelector('#pasted [name=failures]').value = '1'");
        follow(&mut tab.chromium, "[name=table]");
        tab.scroll_to(".failures a");
        tab.see(".failures a", "▶");
        tab.read(".failures", "LOST");
        tab.look("pasted-table");
    }
}
