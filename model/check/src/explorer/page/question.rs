//! The top of the home page, which shows the same steps with and without epoch-based truncation.

use std::sync::{Arc, OnceLock};

use klog_model::open::search::scenario::by_name;
use klog_model::open::search::text::thousands;
use klog_model::open::system::System;
use klog_show::lanes::svg;
use klog_show::scene::Scene;
use maud::{Markup, PreEscaped, html};

use super::sentence;
use crate::explorer::library::Library;
use crate::explorer::link::StepCode;
use crate::explorer::loss::shortest_counterexample;
use crate::explorer::models::protocol_spec;
use crate::explorer::query::percent_encode;
use crate::explorer::search::{SearchResult, with_cancellation};
use crate::question::{SCENARIO, with_epochs, without_epochs};

/// Searches both protocols once and caches the results. Symmetry reduction is off, so that the
/// state count matches the one that `check` prints.
fn results() -> Result<&'static [SearchResult; 2], String> {
    static RESULTS: OnceLock<[SearchResult; 2]> = OnceLock::new();
    if let Some(known) = RESULTS.get() {
        return Ok(known);
    }
    let bounds = by_name(SCENARIO).expect("a standard scenario").bounds;
    let search = |protocol| {
        let system = System::new(protocol, bounds.clone());
        // The result is cached, so a client that disconnects must not cancel the search.
        with_cancellation(Arc::default(), || shortest_counterexample(&system, false))
    };
    let results = [search(without_epochs())?, search(with_epochs())?];
    Ok(RESULTS.get_or_init(|| results))
}

/// Draws the state of each protocol after the shortest trace that loses a record without epochs.
pub fn question(library: &dyn Library) -> Result<Markup, String> {
    let names = [without_epochs(), with_epochs()].map(|protocol| protocol_spec(&protocol));
    let (without, with) = (library.open(SCENARIO, &names[0])?, library.open(SCENARIO, &names[1])?);
    let results = results()?;
    let path = if let SearchResult::Path(path) = &results[0] { &path[..] } else { &[] };
    let link = |rules: &str| {
        let (rules, way) = (percent_encode(rules), StepCode::encode(path));
        format!("/?of={SCENARIO}&rules={rules}&way={way}&play=on")
    };
    let cards = [
        (&without, "Without epochs", "A follower truncates its log to its own high watermark."),
        (&with, "With epochs", "A follower truncates only where its leader's log diverges."),
    ];
    let buttons = ["▶ Show me the loss", "▶ Play the same steps"];
    let scenario = by_name(SCENARIO).expect("a standard scenario");
    Ok(html! {
        section.hero {
            h1 { "Do committed records survive with epoch-based truncation, and without it?" }
            p {
                "In this scenario of " (scenario.bounds.brokers) " brokers, " (scenario.sentence)
                ". The checker tries every order of events, under two protocols that differ in the "
                "truncation rule alone. "
                a href={ (link(&names[0])) "&with=" (names[1]) } { "Play both side by side" }
            }
            @for (at, (side, title, rule)) in cards.into_iter().enumerate() {
                @let end = side.follow(path, 0).scene;
                div {
                    h2 { (title) " " code.quiet { (side.name()) } }
                    p { (rule) }
                    @match &results[at] {
                        SearchResult::Path(own) => (harmed(&side.follow(own, 0).scene, own.len())),
                        SearchResult::Exhausted(states) => p.verdict {
                            span.good { "✓ Committed records survive" }
                            " in all " (thousands(*states as u64))
                            " states."
                        },
                        SearchResult::Bounded(states) => p.verdict {
                            "Not known: the search stopped after " (thousands(*states as u64))
                            " states."
                        },
                    }
                    a.primary href=(link(side.name())) { (buttons[at]) }
                    (PreEscaped(svg::draw(&end)))
                }
            }
            p.quiet {
                "ELR stands for eligible leader replicas (KIP-966): replicas that have left the "
                "in-sync replicas (ISR) but can still be elected, because nothing has been "
                "committed since they left."
            }
        }
    })
}

/// Renders the verdict of a counterexample: what went wrong, and after how many steps.
fn harmed(end: &Scene, steps: usize) -> Markup {
    let harm = end.history.harms().first().map(|it| it.1.to_string());
    let harm = sentence(&harm.unwrap_or_else(|| "an invariant is violated".to_owned()));
    html! {
        p.verdict { span.harm { "✗ " (harm.trim_end_matches('.')) } " after " (steps) " steps." }
    }
}
