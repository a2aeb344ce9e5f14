//! The Explorer in a real browser: keyboard, links, accessibility and layout. Needs
//! Chromium and Firefox, with chromedriver and geckodriver.
//!
//! The tests drive the page by running JavaScript in it.

mod brokers;
mod chromium;
mod controls;
mod drawings;
mod exports;
mod firefox;
mod instructions;
mod long_path;
mod packages;
mod playing;
mod tasks;
mod webdriver;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use klog_support::{binary, root, sized};
use serde_json::{Value, json};

use chromium::Chromium;

const STORY: &str = "?of=kip101-scenario-1";
const REFUSED_RULE: &str = "?rules=klog&go=loss&rule=truncate:+hw";

fn target() -> PathBuf {
    root().join("target")
}

/// Returns the path at which a test saves a screenshot.
fn screenshot_path(name: &str) -> PathBuf {
    let folder = target().join("screenshots");
    fs::create_dir_all(&folder).expect("a folder");
    folder.join(name)
}

/// A running Explorer, whose pages the tests open.
struct Explorer {
    host: String,
    _server: klog_support::Explorer,
}

impl Explorer {
    fn start() -> Self {
        Self::of(Command::new(binary("conform")).arg("explore"))
    }

    fn of(command: &mut Command) -> Self {
        let server = klog_support::Explorer::of(command);
        Self { host: server.host.clone(), _server: server }
    }

    /// Opens the KIP-101 example at its first step, in a new browser.
    fn story(&self) -> Chromium {
        self.page(STORY)
    }

    /// Opens a page in a new browser.
    fn page(&self, page: &str) -> Chromium {
        let mut chromium = Chromium::start();
        chromium.open(&format!("http://{}/{page}", self.host));
        chromium
    }
}

/// Presses a key, and waits until the page shows `step`.
fn go(chromium: &mut Chromium, key: &str, step: usize) {
    chromium.press(key);
    let condition =
        format!("document.querySelector('.player').innerText.includes('step {step} of')");
    chromium.wait(&condition);
}

#[test]
fn a_story_is_stepped_by_keyboard_and_downloaded_as_a_trace() {
    let explorer = Explorer::start();
    let mut chromium = explorer.story();

    // Step forward, with either key, until the page reports a violation.
    let violated = "document.querySelector('p.violated')?.innerText ?? ''";
    let mut step = 0;
    while chromium.text(violated).is_empty() {
        step += 1;
        go(&mut chromium, if step % 2 == 0 { "ArrowRight" } else { "Enter" }, step);
    }
    let reason = chromium.text(violated);
    assert_eq!(step, 14, "{reason}");
    assert!(reason.starts_with("✗ A committed record is at risk: "), "{reason}");

    // From the next step, the key `.` leads back to the violation.
    go(&mut chromium, "ArrowRight", 15);
    go(&mut chromium, ".", 14);
    assert_eq!(chromium.text(violated), reason);

    // The key `c` opens a comparison, and the browser's history closes it again.
    chromium.press("c");
    chromium.wait("document.querySelectorAll('.sides > div').length === 2");
    let divergence = chromium.text("document.querySelector('.divergence').innerText");
    assert!(divergence.starts_with("They first differ in step "), "{divergence}");
    assert!(divergence.lines().count() > 1, "{divergence}");
    chromium.eval("history.back()");
    chromium.wait("!document.querySelector('.sides')");

    // The address alone restores the page.
    let link = chromium.text("location.href");
    let shown = chromium.text("document.querySelector('main').innerText");
    chromium.open(&link);
    assert_eq!(chromium.text("document.querySelector('main').innerText"), shown);

    // The same path downloads as a trace that the real code replays.
    let trace = chromium.download(&link.replace("/?", "/trace?"));
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("trace.jsonl");
    fs::write(&path, trace).expect("the trace can be written");
    let replay = Command::new(binary("conform")).arg("replay").arg(path).output();
    let replay = replay.expect("conform starts");
    assert_eq!(replay.status.code(), Some(0), "{}", String::from_utf8_lossy(&replay.stderr));
    assert_eq!(chromium.violations(&explorer.host), Vec::<String>::new());
}

#[test]
fn text_fields_and_trace_upload_work() {
    let explorer = Explorer::start();
    let mut chromium = explorer.story();
    // Typing must not trigger shortcuts, and Enter must search even at step 0.
    chromium.press("/");
    chromium.call("Input.insertText", &json!({"text": "b2.hw = 1"}));
    chromium.press("Enter");
    chromium.wait("document.querySelector('.player').innerText.includes('step 4 of 4')");
    chromium.eval("document.querySelector('[name=watch]').focus()");
    chromium.call("Input.insertText", &json!({"text": "b2.hw, controller.isr"}));
    chromium.press("Enter");
    chromium.wait("document.querySelectorAll('.watched tr').length === 6");
    chromium.eval("document.activeElement.blur()");
    chromium.press("m");
    chromium.wait("document.querySelectorAll('.map button').length > 1");

    // Download the example as a trace, and upload it again.
    chromium.eval_and_navigate(&format!(
        "(async () => {{ const text = await (await fetch('/trace{STORY}&at=17')).text(); \
         const files = new DataTransfer(); files.items.add(new File([text], 'path.jsonl')); \
         const field = document.querySelector('#file'); field.files = files.files; \
         field.dispatchEvent(new Event('change', {{bubbles: true}})); }})()"
    ));
    chromium.wait("location.search.startsWith('?of=trace-')");
    chromium.wait("document.querySelector('.player')?.innerText.includes('step 0 of 17')");
    go(&mut chromium, "n", 15);
    let note = chromium.text("document.querySelector('pre.warning').innerText");
    assert!(note.starts_with("Step 16 is the point of no return"), "{note}");
    assert_eq!(chromium.violations(&explorer.host), Vec::<String>::new());
}

/// A script that opens every folded part of the page.
const UNFOLD: &str = "document.querySelectorAll('details').forEach(part => part.open = true); \
                      document.querySelector('#tools')?.showPopover()";

/// Every enabled, visible control.
const CONTROLS: &str = "[...document.querySelectorAll('a[href], button, select, summary, textarea, \
                        input:not([type=hidden])')].filter(it => !it.disabled && \
                        it.checkVisibility())";

#[test]
fn tab_reaches_every_control_with_a_visible_focus() {
    let explorer = Explorer::start();
    let mut chromium = explorer.story();
    chromium.eval(UNFOLD);
    let controls = chromium.eval(&format!("(window.left = new Set({CONTROLS})).size"));
    let controls = controls.as_u64().expect("a number");
    assert!(controls > 10, "only {controls} controls");
    // Press Tab more often than there are controls, because scrollable regions also take the focus.
    for _ in 0..2 * controls {
        chromium.press("Tab");
        let hidden = chromium.eval(
            "(() => { const at = document.activeElement; left.delete(at); \
             const { outlineStyle, outlineWidth } = getComputedStyle(at); \
             return at !== document.body && (outlineStyle === 'none' || outlineWidth === '0px') \
             ? at.outerHTML : null; })()",
        );
        assert_eq!(hidden, Value::Null, "no visible focus");
    }
    assert_eq!(chromium.eval("[...left].map(it => it.outerHTML)"), json!([]), "Tab skips these");

    let tree = chromium.call("Accessibility.getFullAXTree", &json!({}));
    let nodes = tree["nodes"].as_array().expect("nodes");
    let has = |node: &Value, name: &str| {
        let is_set =
            |property: &Value| property["name"] == name && property["value"]["value"] == true;
        node["properties"].as_array().is_some_and(|properties| properties.iter().any(is_set))
    };
    let focusable: Vec<_> = nodes.iter().filter(|node| has(node, "focusable")).collect();
    assert!(focusable.len() as u64 >= controls, "{} can be focused", focusable.len());
    let nameless = |node: &&&Value| node["name"]["value"].as_str().is_none_or(str::is_empty);
    assert_eq!(focusable.iter().find(nameless), None, "a control without a name");
}

#[test]
fn axe_finds_nothing_serious() {
    let explorer = Explorer::start();
    let mut chromium = explorer.story();
    for &scheme in sized(&["dark"][..], &["light", "dark"]) {
        for page in [
            String::new(),
            "config?replication.factor=1".to_owned(),
            REFUSED_RULE.to_owned(),
            "?of=without-epochs&at=12&rule=truncation_on_following:+leoo".to_owned(),
            "?of=without-epochs&at=14&rule=truncation_on_following:+leo".to_owned(),
            "?of=free-play&way=lSEq&at=1&cut=1-2&paused=3".to_owned(),
            "?way=damaged".to_owned(),
            format!("{STORY}&go=failing"),
            format!("{STORY}&go=loss&watch=b1.hw&map=on"),
            format!("{STORY}&go=loss&with=klog"),
        ] {
            chromium.open(&format!("http://{}/{page}", explorer.host));
            emulate_media(&mut chromium, "", scheme);
            assert_accessible(&mut chromium, &format!("{scheme}, /{page}"));
            chromium.eval(UNFOLD);
            assert_accessible(&mut chromium, &format!("{scheme}, /{page}, unfolded"));
        }
    }
}

/// Checks that axe, an accessibility checker, finds no serious flaw in the open page.
fn assert_accessible(chromium: &mut Chromium, context: &str) {
    let axe = packages::from_npm(&target(), "axe-core", "4.14.2", "axe.min.js");
    chromium.eval(&format!("if (!window.axe) {{ {axe} }}; 0"));

    let found = chromium.eval(
        "axe.run().then(found => found.violations\
         .filter(flaw => ['serious', 'critical'].includes(flaw.impact))\
         .map(flaw => [flaw.id, flaw.help, ...flaw.nodes.map(node => node.html)]))",
    );
    assert_eq!(found, json!([]), "{context}: {found:#}");
}

/// Emulates a media type (empty for the screen) and a colour scheme.
fn emulate_media(chromium: &mut Chromium, medium: &str, scheme: &str) {
    let scheme = json!([{"name": "prefers-color-scheme", "value": scheme}]);
    chromium.call("Emulation.setEmulatedMedia", &json!({"media": medium, "features": scheme}));
}

/// Nothing may be wider than the window. Also saves screenshots to `target/screenshots/`.
#[test]
fn the_page_fits_on_every_screen() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page(&format!("{STORY}&go=loss"));
    let screenshot = |chromium: &mut Chromium, name: &str, width, height| {
        chromium.screenshot(&screenshot_path(name), width, height);
        let wide = chromium.eval("document.documentElement.scrollWidth");
        assert_eq!(wide, width, "{name}: the page is wider than the window");
    };
    screenshot(&mut chromium, "1280x800.png", 1280, 800);
    screenshot(&mut chromium, "390.png", 390, 844);
    emulate_media(&mut chromium, "", "dark");
    screenshot(&mut chromium, "dark.png", 1280, 800);
    emulate_media(&mut chromium, "print", "light");
    screenshot(&mut chromium, "print.png", 794, 1123);
    emulate_media(&mut chromium, "", "light");
    chromium.press("c");
    chromium.wait("document.querySelector('.sides')");
    chromium.wait("document.getAnimations().length === 0");
    screenshot(&mut chromium, "comparison.png", 1280, 800);
    screenshot(&mut chromium, "comparison-390.png", 390, 844);
    for (name, page) in [
        ("first", ""),
        ("config", "config?replication.factor=2&acks=1"),
        ("refused-rule", REFUSED_RULE),
        ("divergence", "?of=kip101-scenario-2&at=99&with=kafka-0.11"),
    ] {
        chromium.open(&format!("http://{}/{page}", explorer.host));
        screenshot(&mut chromium, &format!("{name}.png"), 1280, 800);
        screenshot(&mut chromium, &format!("{name}-390.png"), 390, 844);
        let scrolled = "[...document.querySelectorAll('.watched')]\
                        .filter(it => it.scrollWidth > it.clientWidth).length";
        assert_eq!(chromium.eval(scrolled), 0, "{name}: a column is out of sight");
    }
}
