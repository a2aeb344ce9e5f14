//! `check config` as a page: the settings, the answer, and a link that plays each loss.

use std::collections::BTreeMap;

use klog_model::protocol::{KAFKA, Protocol};
use klog_model::search::{Limits, Observer};
use maud::{Markup, html};

use super::{menus, shell};
use crate::cli::parallel::threads;
use crate::config::settings::{Key, Settings};
use crate::config::{Analysis, DEFAULT_FAILURES, Question, Row, analyse, scenario_name, text};
use crate::explorer::library::Library;
use crate::explorer::link::StepCode;
use crate::explorer::query::percent_encode;
use crate::explorer::search::cancellation;

/// More take minutes.
const MAX_REPLICAS: u8 = 3;

/// The values that the form offers.
const CHOICES: [(Key, &[&str]); 6] = [
    (Key::Replicas, &["1", "2", "3"]),
    (Key::MinIsr, &["1", "2", "3"]),
    (Key::Acks, &["all", "1", "0"]),
    (Key::Flush, &["none", "1"]),
    (Key::Unclean, &["false", "true"]),
    (Key::Elr, &["1", "0"]),
];

/// The answer for the settings in a query; Kafka's defaults stand in for the others.
pub fn config(library: &dyn Library, query: &BTreeMap<String, String>) -> Result<Markup, String> {
    let mut settings = Settings::DEFAULT;
    for (name, value) in query {
        let key = Key::all().into_iter().find(|key| key.name() == name);
        let unknown = || format!("unknown setting `{}`; use the form", crate::names::shown(name));
        settings.set(key.ok_or_else(unknown)?, value)?;
    }
    if settings.replicas > MAX_REPLICAS {
        return Err(format!("the page takes up to {MAX_REPLICAS} replicas; use `check config`"));
    }
    let is_capped = settings.min_isr > settings.replicas;
    settings.min_isr = settings.min_isr.min(settings.replicas);
    let limits =
        Limits { threads: threads(None), interrupted: cancellation(), ..Limits::default() };
    let question = Question {
        settings,
        protocol: Protocol::kafka(),
        failures: DEFAULT_FAILURES.into(),
        limits,
    };
    let analysis = analyse(&question, &|_| Observer::default());
    let answer = text::answer(&analysis);
    let title = "What can my configuration lose?";
    let flags = Key::all().into_iter().filter(|key| settings.value(*key) != "none");
    let body = html! {
        main.home {
            section {
                h1 { (title) }
                p.quiet { (settings) }
                @if is_capped { p.warning { "Kafka caps the min ISR at the number of replicas." } }
                ul.answer { @for part in answer.split_inclusive(". ") { li { (part) } } }
                (table(&analysis))
                p.quiet {
                    "One record and up to " (analysis.failures) " failures, under " (KAFKA)
                    ". The same: "
                    code { "check config" @for key in flags { " --" (settings.show(key)) } }
                }
                details {
                    summary { "What the words mean" }
                    dl { @for (word, what) in text::words() { dt { (word) } dd { (what) } } }
                }
            }
            div.questions { section { h2 { "Try other settings" } (form(settings)) } }
        }
    };
    Ok(shell(title, &html! { (menus::header(library, None)) (body) }))
}

pub fn form(settings: Settings) -> Markup {
    html! {
        form.fields action="/config" {
            @for (key, values) in CHOICES {
                label { (key.name()) select name=(key.name()) {
                    @for value in values {
                        option selected[*value == settings.value(key)] { (value) }
                    }
                } }
            }
            button { "Try every set of failures" }
        }
    }
}

fn table(analysis: &Analysis) -> Markup {
    let (shown, others) = text::shown(analysis, false);
    let link = |row: &Row| {
        let path: Vec<StepCode> = row.loss()?.actions.iter().copied().map(StepCode::of).collect();
        let of = percent_encode(&scenario_name(analysis.settings, &row.failures));
        Some(format!("/?of={of}&rules={KAFKA}&way={}&play=on", StepCode::encode(&path)))
    };
    html! {
        div.watched tabindex="0" {
            table {
                tr { @for name in text::header(analysis) { th { (name) } } }
                @for row in shown {
                    @let [failures, cells @ ..] = text::cells(row);
                    tr {
                        th {
                            @if let Some(link) = link(row) { a href=(link) { "▶ " (failures) } }
                            @else { (failures) }
                        }
                        @for cell in cells { td.harm[cell.starts_with("LOST")] { (cell) } }
                    }
                }
            }
        }
        @if let Some(others) = others { p.quiet { (super::sentence(&others)) } }
    }
}
