//! Tests a new user's path: click a question on the first page, watch the trace, and read why the
//! record was lost.

use serde_json::json;

use crate::chromium::Chromium;
use crate::{Explorer, STORY, go, screenshot_path};

const SCENARIO: &str = "?of=one-crash&rules=kafka-0.10";
/// A script that returns the number of the step that is shown.
pub const STEP: &str = "document.querySelector('[name=to]').valueAsNumber";

/// A script that speeds up playback by making the page's timers thirty times shorter.
pub const HURRY: &str = "{ const wait = setTimeout; \
                     window.setTimeout = (go, ms, ...more) => wait(go, ms / 30, ...more); }";

pub fn click(chromium: &mut Chromium, selector: &str) {
    chromium.eval(&format!("document.querySelector('{selector}').click()"));
}

/// Clicks on an element that loads another page, and waits for that page.
pub fn follow(chromium: &mut Chromium, selector: &str) {
    chromium.eval_and_navigate(&format!("document.querySelector('{selector}').click()"));
}

/// Waits until playback ends, and returns the page's explanation of the data loss.
pub fn watch(chromium: &mut Chromium) -> String {
    chromium.wait("document.querySelector('.account') && !document.querySelector('.playing')");
    chromium.text("document.querySelector('.account').innerText")
}

#[test]
fn a_configuration_leads_to_a_loss_that_plays_by_itself() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page("");
    chromium.call("Page.addScriptToEvaluateOnNewDocument", &json!({"source": HURRY}));

    follow(&mut chromium, ".ways [href=\"/config\"]");
    chromium.eval("document.querySelector('[name=acks]').value = '1'");
    chromium.eval("document.querySelector('[name=\"replication.factor\"]').value = '2'");
    follow(&mut chromium, "[action=\"/config\"] button");
    follow(&mut chromium, ".config a.button");
    assert!(watch(&mut chromium).contains("acks=all"));
    assert_eq!(chromium.violations(&explorer.host), Vec::<String>::new());
}

/// A script that lists the texts and records which the label "paused" covers.
const UNDER_PAUSED: &str = "(() => { \
    const label = document.querySelector('.broker.paused > b').getBoundingClientRect(); \
    const isCovered = box => box.left < label.right && label.left < box.right && \
      box.top < label.bottom && label.top < box.bottom; \
    return [...document.querySelectorAll('.picture text, .picture .record')] \
      .filter(part => isCovered(part.getBoundingClientRect())).map(part => part.textContent); })()";

#[test]
fn free_play_runs_by_itself_and_goes_on_after_each_move() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page("");
    chromium.call("Page.addScriptToEvaluateOnNewDocument", &json!({"source": HURRY}));
    follow(&mut chromium, "a[href*=free-play]");
    let shows = |chromium: &mut Chromium, text: &str| {
        let picture = "document.querySelector('.lanes').textContent";
        chromium.wait(&format!("{picture}.includes('{text}')"));
    };
    shows(&mut chromium, "v1–v7 acknowledged");
    assert!(chromium.text("document.querySelector('.consumer').innerText").contains("read v1–v"));

    // A cut link shrinks the ISR, and a second click repairs it.
    click(&mut chromium, "[aria-label=\"Cut b1–b2\"]");
    shows(&mut chromium, "ISR b1 b3,");
    click(&mut chromium, "[aria-label=\"Cut b1–b2\"]");
    shows(&mut chromium, "ISR b1 b2 b3,");
    chromium
        .wait("(drop => !drop.disabled && !drop.click())(document.querySelector('[name=drop]'))");
    chromium.wait("document.querySelector('.steps').innerText.includes('breaks')");

    // Each broker fails in another way, until nobody leads.
    for (button, text) in
        [("Kill b3", "ISR b1 b2,"), ("Cut power b2", "ISR b1,"), ("Pause b1", "leader none")]
    {
        click(&mut chromium, &format!("[aria-label=\"{button}\"]"));
        shows(&mut chromium, text);
    }
    chromium.wait("document.querySelector('[data-idle]')");
    chromium.wait("document.getAnimations().length === 0");
    for (width, height) in [(1280, 800), (390, 844)] {
        chromium.screenshot(&screenshot_path(&format!("free-play-{width}.png")), width, height);
        assert_eq!(chromium.eval(UNDER_PAUSED), json!([]), "at {width}");
    }
    assert_eq!(
        chromium.eval("document.querySelector('.broker.paused').ariaLabel"),
        "paused; what can happen to b1 now"
    );

    click(&mut chromium, "[aria-label=\"Resume b1\"]");
    shows(&mut chromium, "leader b1");
    chromium.wait("document.querySelector('[data-idle]')");

    // Neither a reload nor a double click stops the cluster.
    chromium.eval_and_navigate("location.reload()");
    let restart = r#"document.querySelector('[aria-label="Restart b3"]')"#;
    chromium.eval(&format!("{restart}.click(); {restart}.click()"));
    shows(&mut chromium, "ISR b1 b3,");
    assert_eq!(chromium.violations(&explorer.host), Vec::<String>::new());
}

/// The screens of a small laptop and of a small phone.
const SMALL_SCREENS: [(u32, u32); 2] = [(1366, 768), (390, 664)];

fn assert_in_view(chromium: &mut Chromium, selector: &str, context: &str) {
    let script = format!(
        "(box => box.height > 0 && box.top >= 0 && box.left >= 0 && box.right <= innerWidth && \
         box.bottom <= document.querySelector('.player').getBoundingClientRect().top)\
         (document.querySelector('{selector}').getBoundingClientRect())"
    );
    assert_eq!(chromium.eval(&script), true, "{selector} is out of view: {context}");
}

#[test]
fn the_comparison_is_explained_without_scrolling_at_every_step() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page("");
    let link = chromium.text("document.querySelector('.hero p a').href").replace("&play=on", "");
    for (width, height) in SMALL_SCREENS {
        chromium.resize(width, height);
        for step in 0..=14 {
            chromium.open(&format!("{link}&at={step}"));
            for part in [".caption", ".divergence", ".sides h2"] {
                assert_in_view(&mut chromium, part, &format!("step {step} at {width}"));
            }
        }
        let explanation = chromium.text("document.querySelector('.divergence').innerText");
        assert!(
            explanation.contains("Without epochs, b3 follows b2, and truncates"),
            "{explanation}"
        );
        assert!(explanation.contains("With epochs, b3 follows b2, and keeps"), "{explanation}");
    }
}

#[test]
fn free_play_waits_for_the_second_move_of_its_recipe() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page("");
    chromium.call("Page.addScriptToEvaluateOnNewDocument", &json!({"source": HURRY}));
    for (button, loses) in [("[aria-label=\"Kill b2\"]", true), ("[data-key=play]", false)] {
        follow(&mut chromium, "a[href^=\"/?of=free-play\"][href*=truncate]");
        chromium.wait("document.querySelector('.lanes').textContent.includes('acknowledged')");
        click(&mut chromium, "[aria-label=\"Kill b1\"]");
        chromium.wait("document.querySelector('[data-waits]')");
        // This is a minute of the page's time.
        chromium.eval("new Promise(go => setTimeout(go, 60000))");
        for (width, height) in SMALL_SCREENS {
            chromium.resize(width, height);
            assert_in_view(&mut chromium, "[data-waits]", &format!("at {width}"));
        }
        let later = chromium.eval(STEP).as_u64().expect("a step") + 20;
        click(&mut chromium, button);
        chromium.wait(&format!("document.querySelector('[data-idle]') || {STEP} > {later}"));
        assert_eq!(chromium.eval("!!document.querySelector('.account')"), loses, "{button}");
    }
}

#[test]
fn a_pasted_file_is_kept_when_refused_and_leads_to_each_group() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page("config?racks=a&failures=1");
    chromium.eval("document.querySelector('.paste').open = true");
    let offered = "[...document.querySelectorAll('.questions button')]\
                   .filter(button => button.checkVisibility()).map(button => button.innerText)";
    assert_eq!(chromium.eval(offered), json!(["Check this file"]));
    chromium.eval("document.querySelector('textarea').value = '</textarea>'");
    follow(&mut chromium, ".paste button");
    assert_eq!(chromium.eval("document.querySelector('textarea').value"), "</textarea>");
    let topics = "Topic: <b>a ReplicationFactor: 1\\nTopic: b ReplicationFactor: 2";
    chromium.eval(&format!("document.querySelector('textarea').value = '{topics}'"));
    follow(&mut chromium, ".paste button");
    assert_eq!(chromium.eval("document.querySelector('.groups td:last-child').innerText"), "<b>a");
    follow(&mut chromium, ".groups tr:last-child a");
    assert_eq!(chromium.eval("document.querySelector('[name^=replication]').value"), "2");
}

#[test]
fn the_shortest_loss_plays_step_by_step_and_can_be_paused() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page(SCENARIO);
    go(&mut chromium, "s", 1);
    chromium.press("p");
    chromium.eval("new Promise(go => setTimeout(go, 5500))");
    let paused = chromium.eval(STEP).as_u64().expect("a step");
    assert!(paused < 3, "it went on to step {paused}");

    chromium.eval(HURRY);
    chromium.eval(&format!(
        "window.said = new Map(); new MutationObserver(() => \
         said.set({STEP}, document.querySelector('.caption').innerText)).observe(\
         document.querySelector('main'), {{subtree: true, childList: true}})"
    ));
    click(&mut chromium, ".player .primary");
    assert!(watch(&mut chromium).contains("In step 9."));
    assert_eq!(chromium.eval("[...said.keys()]"), json!([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]));
    assert!(chromium.text("said.get(7)").contains("truncates v1"));
}

#[test]
fn the_picture_follows_the_timeline_while_it_is_dragged() {
    let explorer = Explorer::start();
    let mut chromium = explorer.story();
    // The slider's track begins and ends 8 pixels inside its box. The story has 17 steps, and only
    // the last shows a lost record.
    let timeline = chromium.eval(
        "(({x, y, width, height}) => [x + 8, y + height / 2, width - 16])\
         (document.querySelector('[name=to]').getBoundingClientRect())",
    );
    let [x, y, width] = [0, 1, 2].map(|index| timeline[index].as_f64().expect("a number"));
    let steps = [0_u8, 5, 17, 14];
    let mut expected = steps[1..].iter();
    chromium.drag(&steps.map(|step| (x + width * f64::from(step) / 17.0, y)), |chromium| {
        let step = expected.next().expect("a step");
        chromium.wait(&format!(
            "document.querySelector('.under').innerText.startsWith('Step {step} ') && \
             !!document.querySelector('.lanes .lost[data-key]') === ({step} === 17)"
        ));
    });
    assert!(chromium.text("location.search").contains("&at=14&"));
    chromium.eval("for (const _ of Array(8)) document.querySelector('[data-key=back]').click()");
    chromium.wait("location.search.includes('&at=6&')");
}

#[test]
fn messages_move_unless_motion_is_reduced() {
    let explorer = Explorer::start();
    for (preference, moving) in
        [("no-preference", json!(["1→2", "2→1", "3→1"])), ("reduce", json!([]))]
    {
        let mut chromium = explorer.page(&format!("{STORY}&at=1"));
        let features = json!([{"name": "prefers-reduced-motion", "value": preference}]);
        chromium.call("Emulation.setEmulatedMedia", &json!({"features": features}));
        // Freeze the animations, so that they cannot end before the test inspects them.
        chromium.call("Animation.setPlaybackRate", &json!({"playbackRate": 0}));
        go(&mut chromium, "ArrowRight", 2);
        let found = chromium.eval(
            "document.getAnimations().map(it => it.effect.target.dataset)\
             .map(it => `${it.from}→${it.to}`).sort()",
        );
        assert_eq!(found, moving, "{preference}");
    }
}

#[test]
fn a_story_from_the_menu_brings_its_rules_and_empty_fields_mean_their_placeholders() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page("?of=one-crash&rules=klog");
    chromium.eval_and_navigate(
        "{ const menu = document.querySelector('select[name=of]'); \
         menu.value = 'kip101-scenario-1'; \
         menu.dispatchEvent(new Event('change', {bubbles: true})); }",
    );
    assert_eq!(chromium.text("document.querySelector('.under b').innerText"), "kafka-0.10");

    chromium.press("/");
    go(&mut chromium, "Enter", 17);
    chromium.wait("document.querySelector('.account')");
    chromium.eval("document.querySelector('[name=watch]').focus()");
    chromium.press("Enter");
    chromium.wait("document.querySelector('.watched')?.innerText.includes('controller.isr')");
    click(&mut chromium, "[name=watching][value=off]");
    chromium.wait("!document.querySelector('.watched')");
}

/// A script that lists the parts of the page that need scrolling, or that the playback controls
/// cover.
const OUT_OF_SIGHT: &str = "(() => { \
    const floor = document.querySelector('.player').getBoundingClientRect().top; \
    const outside = (selector, top, bottom) => [...document.querySelectorAll(selector)] \
      .filter(it => { const box = it.getBoundingClientRect(); \
        return box.top < top || box.bottom > bottom || box.left < 0 || box.right > innerWidth; }); \
    const buttons = [...document.querySelectorAll('.player button')]; \
    return [...outside('.lanes, .account dd', 0, floor), \
      ...outside('.player button, .player input', innerHeight - 120, innerHeight), \
      ...buttons.filter(it => it.offsetHeight < 40 || it.scrollWidth > it.offsetWidth)] \
      .map(it => it.outerHTML.slice(0, 80)); })()";

/// The explanation of each data loss must be visible without scrolling. Also saves screenshots.
#[test]
fn every_loss_is_answered_on_the_first_screen_of_a_laptop_and_a_phone() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page("");
    let stories = chromium.eval(
        "[document.querySelector('.hero .primary'), ...document.querySelectorAll('.stories a')]\
         .map(link => link.search.replace('&play=on', ''))",
    );
    let stories = stories.as_array().expect("links").iter().filter_map(|link| link.as_str());
    let mut losses = 0;
    for page in stories.map(|link| format!("{link}&at=99")).chain([format!("{SCENARIO}&go=loss")]) {
        chromium.open(&format!("http://{}/{page}", explorer.host));
        let answers = chromium.eval(
            "[...document.querySelectorAll('.account dt')].filter(label => \
         label.innerText != 'Also').length",
        );
        let heading = chromium.text("document.querySelector('.account h2')?.innerText ?? ''");
        // The heading says what went wrong, and so how many labelled rows the account has.
        let rows_by_heading = [("is lost", 5), ("diverge", 3), ("is still not committed", 2)];
        let matching = rows_by_heading.iter().find(|(words, _)| heading.contains(words));
        let expected = matching.map_or(0, |(_, rows)| *rows);
        assert_eq!(answers, expected, "{page}: {heading}");
        if expected == 5 {
            losses += 1;
        }
        for (width, height) in [(1280, 800), (390, 844)] {
            chromium.resize(width, height);
            assert_eq!(chromium.eval(OUT_OF_SIGHT), json!([]), "{page} at {width}");
        }
        let name = page.trim_start_matches("?of=").split('&').next().unwrap_or_default();
        chromium.screenshot(&screenshot_path(&format!("end-of-{name}.png")), 1280, 800);
    }
    assert!(losses >= 10, "{losses} losses");
}
