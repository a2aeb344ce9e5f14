//! The top of the home page, which shows the same steps with and without epoch-based truncation.

use klog_show::account::LOST;
use klog_show::history::History;
use klog_show::lanes::svg;
use klog_show::scene::Scene;
use klog_studies::text::thousands;
use maud::{Markup, PreEscaped, html};

use crate::account::tell;
use crate::explorer::library::Library;
use crate::explorer::link::StepCode;
use crate::explorer::loss::without_and_with_epochs;
use crate::explorer::models::protocol_spec;
use crate::explorer::navigator::Navigator;
use crate::explorer::query::percent_encode;
use crate::explorer::search::SearchResult;
use crate::question::{SCENARIO, SETTING, SIDES, with_epochs, without_epochs};

/// Draws the state of each protocol after the shortest trace that loses a record without epochs.
pub fn question(library: &dyn Library) -> Result<Markup, String> {
    let names = [without_epochs(), with_epochs()].map(|protocol| protocol_spec(&protocol));
    let (without, with) = (library.open(SCENARIO, &names[0])?, library.open(SCENARIO, &names[1])?);
    let results = without_and_with_epochs()?;
    let path = if let SearchResult::Path(path) = &results[0] { &path[..] } else { &[] };
    let link = |rules: &str| {
        let (rules, way) = (percent_encode(rules), StepCode::encode(path));
        format!("/?of={SCENARIO}&rules={rules}&way={way}&play=on")
    };
    let buttons = ["▶ Show me the loss", "▶ Play the same steps"];
    Ok(html! {
        section.hero {
            h1 { "Do acknowledged records survive with epoch-based truncation, and without it?" }
            p {
                (SETTING) " The checker tries every order of events, under two protocols that "
                "differ in the truncation rule alone. "
                a href={ (link(&names[0])) "&with=" (names[1]) } { "Play both side by side" }
            }
            @for (at, side) in [&without, &with].into_iter().enumerate() {
                @let (title, rule) = SIDES[at];
                @let end = side.follow(path, 0).scene;
                div {
                    h2 { (title) " " code.quiet { (side.name()) } }
                    p { (rule) }
                    (verdict(&results[at], side.as_ref()))
                    p.ending { (ending(side.as_ref(), path).unwrap_or_default()) }
                    a.primary href=(link(side.name())) { (buttons[at]) }
                    (PreEscaped(svg::draw(&end)))
                }
            }
        }
    })
}

/// Says what has become of the record and its copies at the end of the path.
fn ending(side: &dyn Navigator, path: &[StepCode]) -> Option<String> {
    let Scene { view, history, .. } = side.follow(path, 0).scene;
    let blame = |harm| side.blame(path, harm);
    let on_return = |harm| side.on_return(path, harm);
    if let Some(account) = tell((&view, &history), &history.harms(), &blame, &on_return) {
        return Some(format!("{LOST}: {}", account.row(LOST)?));
    }
    let leader = view.controller.image.leader?;
    let is_kept = history.fates().first()?.copy_on(leader)?.gone.is_none();
    is_kept.then(|| format!("In the same steps, b{leader} keeps its copy and leads with it."))
}

/// Renders the result of the search under one of the two protocols.
pub fn verdict(result: &SearchResult, side: &dyn Navigator) -> Markup {
    html! {
        p.verdict {
            @match result {
                SearchResult::Path(path) => {
                    span.harm { "✗ " (harm(&side.follow(path, 0).scene.history)) }
                    " after " (path.len()) " steps."
                },
                SearchResult::Exhausted(states) => {
                    span.good { "✓ The record survives" }
                    " in all " (thousands(*states as u64)) " states."
                },
                SearchResult::Bounded(states) => {
                    "Not known: the search stopped after " (thousands(*states as u64)) " states."
                },
            }
        }
    }
}

fn harm(history: &History) -> &'static str {
    match history.losses().next() {
        Some((_, fate)) if fate.acknowledged.is_some() => "An acknowledged record is lost",
        Some(_) => "A record is lost",
        None => "An invariant is violated",
    }
}
