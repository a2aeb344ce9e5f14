//! Five tasks of a newcomer, with the clicks that each takes. Also saves their screenshots.

use std::fs;

use serde_json::json;

use crate::chromium::Chromium;
use crate::playing::{HURRY, click, follow, watch};
use crate::{Explorer, assert_accessible, go, screenshot_path};

/// Opens the home page, with a clock that runs fast.
fn home(explorer: &Explorer) -> Chromium {
    let mut chromium = explorer.page("");
    chromium.call("Page.addScriptToEvaluateOnNewDocument", &json!({"source": HURRY}));
    chromium.resize(1366, 768);
    chromium
}

/// Waits until an element has this text.
pub fn read(chromium: &mut Chromium, selector: &str, text: &str) {
    chromium.wait(&format!("document.querySelector('{selector}')?.innerText.includes({text:?})"));
}

pub fn type_rule(chromium: &mut Chromium, line: &str) {
    chromium.eval("document.querySelector('[name=line]').select()");
    chromium.call("Input.insertText", &json!({"text": line}));
    chromium.press("Enter");
}

/// Saves the screens of a phone and of a laptop, neither of which may scroll sideways.
fn look(chromium: &mut Chromium, name: &str) {
    chromium.wait("document.getAnimations().length === 0");
    for (width, height) in [(390, 844), (1366, 768)] {
        chromium.screenshot(&screenshot_path(&format!("task-{name}-{width}.png")), width, height);
        assert_eq!(chromium.eval("document.documentElement.scrollWidth"), width, "{name}");
    }
}

#[test]
fn explain_the_loss() {
    let explorer = Explorer::start();
    let mut chromium = home(&explorer);
    look(&mut chromium, "home");

    follow(&mut chromium, ".hero a.primary");
    let account = watch(&mut chromium);
    assert!(account.contains("truncates to its own high watermark"), "{account}");
    look(&mut chromium, "lost");

    click(&mut chromium, ".steps button.harm");
    read(&mut chromium, ".caption", "truncates v1 because its high watermark is 0");
    read(&mut chromium, ".reading", "hw = 0");
    look(&mut chromium, "fatal-step");

    go(&mut chromium, "End", 14);
    follow(&mut chromium, ".player .primary");
    click(&mut chromium, ".player .primary");
    read(&mut chromium, ".ending", "The record survives");
    look(&mut chromium, "survives");
    assert_eq!(chromium.violations(&explorer.host), Vec::<String>::new());
}

#[test]
fn fix_it_by_editing_the_rule() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page("?of=without-epochs&at=12");

    type_rule(&mut chromium, "min(leo, hww)");
    read(&mut chromium, ".mistake mark", "hww");
    assert_eq!(chromium.text("document.activeElement.value"), "min(leo, hww)");

    type_rule(&mut chromium, "leo");
    read(&mut chromium, ".replayed", "v1 survives");
    read(&mut chromium, ".judged.fails", "is lost");
    look(&mut chromium, "edited-rule");

    // KIP-101 has a second half: the leader must tell a follower where their logs diverge.
    click(&mut chromium, ".also button");
    read(&mut chromium, ".rule .name", "diverging");
    click(&mut chromium, "[name=apply][value=correct]");
    chromium.wait("document.querySelector('.under b').innerText === 'plain-isr'");

    read(&mut chromium, ".judged.running", "states so far");
    click(&mut chromium, "[data-search=cancel]");
    read(&mut chromium, ".judged", "cancelled");
    assert_eq!(chromium.violations(&explorer.host), Vec::<String>::new());
}

#[test]
fn break_another_rule() {
    let explorer = Explorer::start();
    let mut chromium = home(&explorer);
    follow(&mut chromium, ".ways [href*=with-epochs]");

    chromium.eval(
        "{ const menu = document.querySelector('[name=pick]'); menu.value = 'may_lead'; \
         menu.dispatchEvent(new Event('change', {bubbles: true})); }",
    );
    read(&mut chromium, ".rule .name", "may_lead");
    type_rule(&mut chromium, "is_active");
    read(&mut chromium, ".judged.fails", "is lost");

    follow(&mut chromium, ".judged a");
    assert!(watch(&mut chromium).contains("may_lead: is_active"));
}

#[test]
fn lose_a_record_in_free_play() {
    let explorer = Explorer::start();
    let mut chromium = home(&explorer);
    follow(&mut chromium, ".ways [href*=free-play]");

    read(&mut chromium, ".hint", "Kill b1, and then b2");
    read(&mut chromium, ".steps", "acknowledges");
    click(&mut chromium, "[aria-label=\"Kill b1\"]");
    read(&mut chromium, ".hint", "Kill the leader b2");
    click(&mut chromium, "[aria-label=\"Kill b2\"]");

    read(&mut chromium, ".account", "is lost");
    read(&mut chromium, ".consumer", "would not find");
    chromium.wait("document.querySelector('[data-idle]')");
    look(&mut chromium, "free-play");
}

#[test]
fn save_the_result_and_open_it_with_the_server_stopped() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page("?of=with-epochs&at=12");
    type_rule(&mut chromium, "hw");
    read(&mut chromium, ".replayed", "v1 is lost");

    let link = chromium.text("document.querySelector('a.save').href");
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("saved.html");
    fs::write(&file, chromium.download(&link)).expect("written");
    drop(explorer);

    chromium.open(&format!("file://{}", file.display()));
    let shown = ".frame:not([hidden])";
    go(&mut chromium, "ArrowRight", 13);
    click(&mut chromium, ".steps button.harm");
    read(&mut chromium, &format!("{shown} .caption"), "truncates v1");
    read(&mut chromium, &format!("{shown} .rule"), "hw = 0");
    look(&mut chromium, "saved");
    assert_accessible(&mut chromium, "the saved page");

    chromium.eval(HURRY);
    click(&mut chromium, "[data-key=play]");
    read(&mut chromium, &format!("{shown} .account"), "The committed v1 is lost");
    assert_eq!(chromium.eval("performance.getEntriesByType('resource').length"), 0);
}
