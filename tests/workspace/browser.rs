//! The Explorer in a real browser: by keyboard, by link, in every light. Needs Debian's `chromium`.

#[path = "browser/axe.rs"]
mod axe;
#[path = "browser/chromium.rs"]
mod chromium;
#[path = "browser/exports.rs"]
mod exports;
#[path = "browser/instructions.rs"]
mod instructions;
#[path = "browser/long.rs"]
mod long;
#[path = "browser/packages.rs"]
mod packages;

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use chromium::Chromium;

const STORY: &str = "?of=kip101-scenario-1";

fn target() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace").join("target")
}

/// A running `conform explore`, which ends with this.
struct Explorer {
    process: Child,
    /// Where it serves, such as `127.0.0.1:40123`.
    host: String,
}

impl Explorer {
    fn start() -> Self {
        let mut process = Command::new(env!("CARGO_BIN_EXE_conform"))
            .args(["explore", "--address", "127.0.0.1:0"])
            .stdout(Stdio::piped())
            .spawn()
            .expect("conform starts");
        let mut line = String::new();
        let out = process.stdout.take().expect("it is piped");
        BufReader::new(out).read_line(&mut line).expect("it says where it serves");
        let address = line.split_once("http://").expect("an address").1;
        let host = address.split('/').next().expect("a host").to_owned();
        Self { process, host }
    }

    /// The story from its start, in a new browser.
    fn story(&self) -> Chromium {
        let mut chromium = Chromium::start();
        chromium.open(&format!("http://{}/{STORY}", self.host));
        chromium
    }
}

impl Drop for Explorer {
    fn drop(&mut self) {
        self.process.kill().expect("it ran until now");
        self.process.wait().expect("it ends");
    }
}

/// Presses a key that leads to this step.
fn go(chromium: &mut Chromium, key: &str, step: usize) {
    chromium.press(key);
    let says = format!("document.querySelector('.place').innerText.includes('step {step} of')");
    chromium.wait(&says);
}

#[test]
fn a_story_goes_by_keyboard_to_what_breaks_and_out_as_a_trace() {
    let explorer = Explorer::start();
    let mut chromium = explorer.story();
    let violated = "document.querySelector('p.violated')?.innerText ?? ''";
    let mut step = 0;
    while chromium.text(violated).is_empty() {
        step += 1;
        go(&mut chromium, if step % 2 == 0 { "ArrowRight" } else { "Enter" }, step);
    }
    let reason = chromium.text(violated);
    assert_eq!(step, 14, "{reason}");
    assert!(reason.starts_with("✗ candidates-complete: "), "{reason}");

    go(&mut chromium, "ArrowRight", 15);
    go(&mut chromium, ".", 14);
    assert_eq!(chromium.text(violated), reason);

    chromium.press("c");
    chromium.wait("document.querySelectorAll('.sides > div').length === 2");
    let parts = chromium.text("document.querySelector('.parts').innerText");
    assert!(parts.starts_with("They part in step ") && parts.lines().count() > 1, "{parts}");
    chromium.ask("history.back()");
    chromium.wait("!document.querySelector('.sides')");

    let link = chromium.text("location.href");
    let shown = chromium.text("document.querySelector('main').innerText");
    chromium.open(&link);
    assert_eq!(chromium.text("document.querySelector('main').innerText"), shown);

    let trace = chromium.download(&link.replace("/?", "/trace?"));
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("trace.jsonl");
    fs::write(&path, trace).expect("the trace can be written");
    let replay = Command::new(env!("CARGO_BIN_EXE_conform")).arg("replay").arg(path).output();
    let replay = replay.expect("conform starts");
    assert_eq!(replay.status.code(), Some(0), "{}", String::from_utf8_lossy(&replay.stderr));
    assert_eq!(chromium.offences(&explorer.host), Vec::<String>::new());
}

#[test]
fn fields_are_typed_in_and_a_file_is_opened() {
    let explorer = Explorer::start();
    let mut chromium = explorer.story();
    // What one types is no key of the page, and Enter asks for it from the very start on.
    chromium.press("/");
    chromium.call("Input.insertText", &json!({"text": "b2.hw = 1"}));
    chromium.press("Enter");
    chromium.wait("document.querySelector('.place').innerText.includes('step 4 of 4')");
    chromium.ask("document.querySelector('[name=watch]').focus()");
    chromium.call("Input.insertText", &json!({"text": "b2.hw, controller.isr"}));
    chromium.press("Enter");
    chromium.wait("document.querySelectorAll('.watched tr').length === 6");
    chromium.ask("document.activeElement.blur()");
    chromium.press("m");
    chromium.wait("document.querySelectorAll('.map button').length > 1");

    // The story as a file, which the page reads.
    chromium.leave(&format!(
        "(async () => {{ const text = await (await fetch('/trace{STORY}&at=17')).text(); \
         const files = new DataTransfer(); files.items.add(new File([text], 'way.jsonl')); \
         const field = document.querySelector('#file'); field.files = files.files; \
         field.dispatchEvent(new Event('change')); }})()"
    ));
    chromium.wait("location.search.startsWith('?of=trace-')");
    chromium.wait("document.querySelector('.place')?.innerText.includes('step 0 of 17')");
    go(&mut chromium, "n", 15);
    let note = chromium.text("document.querySelector('pre.warning').innerText");
    assert!(note.starts_with("step 16 is the point of no return"), "{note}");
    assert_eq!(chromium.offences(&explorer.host), Vec::<String>::new());
}

/// All that can be used on the page now.
const CONTROLS: &str = "[...document.querySelectorAll('a[href], button, select, summary, \
                        input:not([type=hidden])')].filter(it => !it.disabled && \
                        it.checkVisibility())";

#[test]
fn tab_leads_to_every_control_and_shows_where_it_is() {
    let explorer = Explorer::start();
    let mut chromium = explorer.story();
    let controls = chromium.ask(&format!("(window.left = new Set({CONTROLS})).size"));
    let controls = controls.as_u64().expect("a number");
    assert!(controls > 10, "only {controls} controls");
    // Places that scroll can be reached too.
    for _ in 0..2 * controls {
        chromium.press("Tab");
        let hidden = chromium.ask(
            "(() => { const at = document.activeElement; left.delete(at); \
             const { outlineStyle, outlineWidth } = getComputedStyle(at); \
             return at !== document.body && (outlineStyle === 'none' || outlineWidth === '0px') \
             ? at.outerHTML : null; })()",
        );
        assert_eq!(hidden, Value::Null, "nothing shows that it has the focus");
    }
    assert_eq!(chromium.ask("[...left].map(it => it.outerHTML)"), json!([]), "Tab leaves out");

    let tree = chromium.call("Accessibility.getFullAXTree", &json!({}));
    let nodes = tree["nodes"].as_array().expect("nodes");
    let has = |node: &Value, name: &str| {
        let properties = node["properties"].as_array();
        properties.is_some_and(|all| {
            all.iter().any(|it| it["name"] == name && it["value"]["value"] == true)
        })
    };
    let focusable: Vec<_> = nodes.iter().filter(|node| has(node, "focusable")).collect();
    assert!(focusable.len() as u64 >= controls, "{} can be focused", focusable.len());
    let nameless = |node: &&&Value| node["name"]["value"].as_str().is_none_or(str::is_empty);
    assert_eq!(focusable.iter().find(nameless), None, "a control without a name");
}

#[test]
fn axe_finds_nothing_serious() {
    let Some(axe) = axe::source(&target()) else { return };
    let explorer = Explorer::start();
    let mut chromium = explorer.story();
    for light in ["light", "dark"] {
        for compared in [false, true] {
            chromium.open(&format!("http://{}/{STORY}&go=failing", explorer.host));
            show_in(&mut chromium, "", light);
            if compared {
                chromium.press("c");
                chromium.wait("document.querySelector('.sides')");
            }
            chromium.ask(&format!("{axe};0"));
            let found = chromium.ask(
                "axe.run().then(found => found.violations\
                 .filter(it => ['serious', 'critical'].includes(it.impact))\
                 .map(it => [it.id, it.help, ...it.nodes.map(node => node.html)]))",
            );
            assert_eq!(found, json!([]), "{light}, compared: {compared}: {found:#}");
        }
    }
}

/// Shows the page on this medium (none: the screen), in this light.
fn show_in(chromium: &mut Chromium, medium: &str, light: &str) {
    let light = json!([{"name": "prefers-color-scheme", "value": light}]);
    chromium.call("Emulation.setEmulatedMedia", &json!({"media": medium, "features": light}));
}

/// Pictures for whoever changes the page, in `target/screenshots/`. Nothing may be wider than the
/// window.
#[test]
fn the_page_fits_on_every_screen() {
    let folder = target().join("screenshots");
    fs::create_dir_all(&folder).expect("a folder");
    let explorer = Explorer::start();
    let mut chromium = explorer.story();
    go(&mut chromium, ".", 14);
    let picture = |chromium: &mut Chromium, name: &str, width, height| {
        chromium.picture(&folder.join(name), width, height);
        let wide = chromium.ask("document.documentElement.scrollWidth");
        assert_eq!(wide, width, "{name}: the page is wider than the window");
    };
    picture(&mut chromium, "1280x800.png", 1280, 800);
    picture(&mut chromium, "390.png", 390, 844);
    show_in(&mut chromium, "", "dark");
    picture(&mut chromium, "dark.png", 1280, 800);
    show_in(&mut chromium, "print", "light");
    picture(&mut chromium, "print.png", 794, 1123);
    show_in(&mut chromium, "", "light");
    chromium.press("c");
    chromium.wait("document.querySelector('.sides')");
    picture(&mut chromium, "comparison.png", 1280, 800);
}
