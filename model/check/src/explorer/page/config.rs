//! `check config` as a page: the settings, the answer, and a link that plays each loss.

use std::collections::BTreeMap;

use klog_model::protocol::{KAFKA, LADDER, Protocol};
use klog_model::search::{Limits, Observer};
use maud::{Markup, html};

use super::{menus, shell};
use crate::config::settings::{Key, Settings};
use crate::config::{
    Analysis, DEFAULT_FAILURES, Question, Row, analyse, has_elr, scenario_name, text,
};
use crate::explorer::library::Library;
use crate::explorer::link::StepCode;
use crate::explorer::query::percent_encode;
use crate::explorer::search::cancellation;
use crate::names;
use crate::parallel::threads;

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

/// The query parameter that names the version of Kafka.
const VERSION: &str = "protocol";

/// The settings in a query, with Kafka's defaults for the others, and what had to be adjusted.
fn read(query: &BTreeMap<String, String>) -> Result<(Settings, Protocol, Vec<String>), String> {
    let version = query.get(VERSION).map_or(KAFKA, String::as_str);
    let version = names::pick("protocol", version, LADDER.map(|it| it.0), "protocols")?;
    let protocol = names::protocol(version)?;
    let (mut settings, mut notes) = (Settings::DEFAULT, Vec::new());
    for (name, value) in query.iter().filter(|it| it.0 != VERSION) {
        let key = Key::all().into_iter().find(|key| key.name() == name);
        let unknown = || format!("unknown setting `{}`; use the form", names::shown(name));
        settings.set(key.ok_or_else(unknown)?, value)?;
    }
    if settings.replicas > MAX_REPLICAS {
        return Err(format!("the page takes up to {MAX_REPLICAS} replicas; use `check config`"));
    }
    if settings.elr && !has_elr(&protocol) {
        settings.elr = false;
        notes.push(format!("{version} has no eligible leader replicas, so they are off."));
    }
    if settings.min_isr > settings.replicas {
        if !has_elr(&protocol) {
            return Err(format!(
                "min.insync.replicas exceeds the replicas, which is not modelled for {version}; \
                 lower it"
            ));
        }
        settings.min_isr = settings.replicas;
        notes.push("Kafka caps the min ISR at the number of replicas.".to_owned());
    }
    Ok((settings, protocol, notes))
}

/// The answer for the settings in a query.
pub fn config(library: &dyn Library, query: &BTreeMap<String, String>) -> Result<Markup, String> {
    let (settings, protocol, notes) = read(query)?;
    let limits =
        Limits { threads: threads(None), interrupted: cancellation(), ..Limits::default() };
    let question = Question { settings, protocol, failures: DEFAULT_FAILURES.into(), limits };
    let analysis = analyse(&question, &|_| Observer::default());
    let (answer, version) = (text::answer(&analysis), &analysis.protocol);
    let title = "What can my configuration lose?";
    let flags = Key::all().into_iter().filter(|key| settings.value(*key) != "none");
    let body = html! {
        main.home {
            section {
                h1 { (title) }
                p.quiet { (settings) }
                @for note in notes { p.warning { (note) } }
                ul.answer { @for part in answer.split_inclusive(". ") { li { (part) } } }
                (table(&analysis))
                p.quiet {
                    "One record and up to " (analysis.failures) " failures, under " (version)
                    ". The same: "
                    code {
                        "check config" @for key in flags { " --" (settings.show(key)) }
                        @if version != KAFKA { " --protocol " (version) }
                    }
                }
                details {
                    summary { "What the words mean" }
                    dl { @for (word, what) in text::words() { dt { (word) } dd { (what) } } }
                }
            }
            div.questions { section { h2 { "Try other settings" } (form(settings, version)) } }
        }
    };
    Ok(shell(title, &html! { (menus::header(library, None)) (body) }))
}

pub fn form(settings: Settings, version: &str) -> Markup {
    html! {
        form.fields action="/config" {
            @for (key, values) in CHOICES {
                label { (key.name()) select name=(key.name()) {
                    @for value in values {
                        option selected[*value == settings.value(key)] { (value) }
                    }
                } }
            }
            label { "Kafka version" select name=(VERSION) {
                @for (name, sentence, _) in LADDER {
                    option title=(sentence) selected[name == version] { (name) }
                }
            } }
            button { "Try every set of failures" }
        }
    }
}

fn table(analysis: &Analysis) -> Markup {
    let (shown, others) = text::shown(analysis, false);
    let link = |row: &Row| {
        let path: Vec<StepCode> = row.loss()?.actions.iter().copied().map(StepCode::of).collect();
        let of = percent_encode(&scenario_name(analysis.settings, &row.failures));
        let (rules, way) = (&analysis.protocol, StepCode::encode(&path));
        Some(format!("/?of={of}&rules={rules}&way={way}&play=on"))
    };
    let header = text::header(analysis);
    html! {
        div.watched tabindex="0" {
            table.sets {
                tr { @for name in header { th { (name) } } }
                @for row in shown {
                    @let [failures, cells @ ..] = text::cells(row);
                    tr {
                        th {
                            @if let Some(link) = link(row) { a href=(link) { "▶ " (failures) } }
                            @else { (failures) }
                        }
                        @for (name, cell) in header[1..].iter().zip(cells) {
                            td.harm[cell.starts_with("LOST")] data-column=(name) { (cell) }
                        }
                    }
                }
            }
        }
        @if let Some(others) = others { p.quiet { (super::sentence(&others)) } }
    }
}
