//! Every drawing of every committed trace, measured by the browser with its real fonts.

use std::fs;

use klog_show::export::html::write;
use klog_support::sized;
use klog_trace::Trace;
use serde_json::json;

use crate::chromium::Chromium;
use crate::{Explorer, emulate_media, target};

/// A script that finds elements outside their drawing or box, and texts that overlap.
const FLAWS: &str = "[...document.querySelectorAll('svg.lanes, svg.frames')].flatMap(svg => { \
    const box = it => it.getBoundingClientRect(); \
    const within = (a, b) => a.left >= b.left - 1 && a.right <= b.right + 1 && \
      a.top >= b.top - 1 && a.bottom <= b.bottom + 1; \
    const texts = [...svg.querySelectorAll('text')].map(it => [it, box(it)]); \
    const covers = (a, b) => a.left < b.right - 1 && b.left < a.right - 1 && \
      Math.abs(a.top + a.bottom - b.top - b.bottom) < Math.min(a.height, b.height); \
    const frame = box(svg); \
    const outside = [...svg.querySelectorAll('text, rect, path, polygon')] \
      .filter(it => !within(box(it), frame)).map(it => it.outerHTML); \
    const spilled = texts.filter(([it, a]) => { \
      const own = it.parentNode.matches('.message, .leader') && \
        it.parentNode.querySelector('rect'); \
      return own && a.right > box(own).right; }).map(([it]) => it.outerHTML); \
    const covered = texts.flatMap(([it, a], at) => texts.slice(0, at) \
      .filter(([, b]) => covers(a, b)) \
      .map(([other]) => `${it.textContent} over ${other.textContent}`)); \
    return [...outside, ...spilled, ...covered]; })";

#[test]
fn nothing_leaves_its_border_and_no_text_covers_another() {
    let root = target().join("..");
    let folder = tempfile::tempdir().expect("a folder");
    let mut chromium = Chromium::start();
    let mut drawings = 0;
    let of_folder = |name| fs::read_dir(root.join("traces").join(name)).expect("traces");
    let files = ["conform", "core", "diverge", "kafka"].into_iter().flat_map(of_folder);
    let mut paths: Vec<_> = files.map(|file| file.expect("a name").path()).collect();
    paths.sort();
    let paths: Vec<_> = paths.into_iter().step_by(sized(40, 1)).collect();
    for some in paths.chunks(20) {
        // Put the exported pages of these traces into one file. Without the script that plays
        // them, every frame can be shown at once.
        let export = |path| write(&Trace::from_bytes(&fs::read(path).unwrap()).expect("a trace"));
        let text: String = some.iter().map(export).collect();
        let page = folder.path().join("traces.html");
        fs::write(&page, text.replace("<script type=\"module\">", "<script type=\"none\">"))
            .unwrap();

        chromium.open(&format!("file://{}", page.display()));
        chromium.resize(1280, 800);
        chromium.eval("document.querySelectorAll('.frame').forEach(frame => frame.hidden = false)");
        assert_eq!(chromium.eval(&format!("[...new Set({FLAWS})]")), json!([]), "{some:?}");
        drawings +=
            chromium.eval("document.querySelectorAll('.lanes').length").as_u64().unwrap_or(0);
    }
    assert!(drawings > sized(75, 3000), "{drawings} drawings");
}

/// The figure follows the system's colour scheme, but the page around it may not. Without its own
/// background, the figure could be unreadable.
#[test]
fn the_figure_of_the_readme_has_its_own_background_in_light_and_dark() {
    let figure = target().join("../docs/img/without-epochs.svg");
    let mut chromium = Chromium::start();
    chromium.open(&format!("file://{}", figure.display()));
    let fills = "['rect', '.say'].map(it => getComputedStyle(document.querySelector(it)).fill)";
    emulate_media(&mut chromium, "", "light");
    assert_eq!(chromium.eval(fills), json!(["rgb(255, 255, 255)", "rgb(21, 25, 31)"]));
    emulate_media(&mut chromium, "", "dark");
    assert_eq!(chromium.eval(fills), json!(["rgb(20, 23, 28)", "rgb(238, 241, 245)"]));
}

/// A script that finds labels of the sequence diagram that overlap, or that leave the list of
/// steps, and sentences that reach into the diagram.
const DIAGRAM_FLAWS: &str = "(() => { \
    const measured = part => { const range = new Range(); range.selectNodeContents(part); \
      return [part.textContent, range.getBoundingClientRect()]; }; \
    const labels = [...document.querySelectorAll('.sequence text, .steps li span')].map(measured); \
    const names = [...document.querySelectorAll('.lane-names span')].map(measured); \
    const list = document.querySelector('.steps ol').getBoundingClientRect(); \
    const meet = (a, b) => a.left < b.right - 1 && b.left < a.right - 1 && \
      a.top < b.bottom - 1 && b.top < a.bottom - 1; \
    const overlaps = all => all.flatMap(([text, box], at) => all.slice(0, at) \
      .filter(([, other]) => meet(box, other)).map(([other]) => `${text} over ${other}`)); \
    const clipped = [...labels, ...names] \
      .filter(([, box]) => box.left < list.left - 1 || box.right > list.right + 1); \
    return [...overlaps(labels), ...overlaps(names), ...clipped.map(([text]) => text)]; })()";

#[test]
fn no_text_in_the_diagram_of_any_story_overlaps_or_is_clipped() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page("");
    let stories =
        chromium.eval("[...document.querySelectorAll('.stories a')].map(link => link.href)");
    let stories: Vec<&str> =
        stories.as_array().expect("links").iter().filter_map(|link| link.as_str()).collect();
    assert_eq!(stories.len(), klog_verify::stories::stories().len());

    for (story, step) in stories.iter().flat_map(|story| [(story, 0), (story, 99)]) {
        chromium.open(&format!("{story}&at={step}"));
        for (width, height) in [(1366, 768), (390, 844)] {
            chromium.resize(width, height);
            assert_eq!(chromium.eval(DIAGRAM_FLAWS), json!([]), "{story} at {width}");
        }
    }

    // The script does find a label that is too long.
    chromium.eval("document.querySelector('.sequence text').textContent = 'word '.repeat(30)");
    assert_ne!(chromium.eval(DIAGRAM_FLAWS), json!([]));
}
