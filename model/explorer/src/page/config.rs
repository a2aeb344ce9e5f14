//! The web page for `check config`: the settings, the result, and a link that replays each loss.

pub mod form;

use klog_config::answer::{Answer, Verdict};
use klog_config::evidence::{Doubt, Fact};
use klog_config::groups::{PROTOCOL, Plan};
use klog_config::overview::{self, CAVEAT, HEADER, Judged, judge};
use klog_config::settings::{Key, Settings};
use klog_config::{Analysis, DEFAULT_FAILURES, Depth, Question, Row, analyse, scenario_name, text};
use klog_model::KAFKA;
use klog_search::{Limits, Observer};
use klog_show::account::with_code;
use klog_show::text::capitalized;
use klog_terminal::parallel::threads;
use klog_terminal::screen::counted;
use klog_verify::names;
use klog_verify::paths::link::StepCode;
use klog_verify::paths::search::cancellation;
use maud::{Markup, html};

use super::{menus, shell};
use crate::library::Library;
use crate::query::percent_encode;
use form::{FAILURES, Fields};

const TITLE: &str = "What can my configuration lose?";

/// Renders the result for the settings or the pasted file of a submitted form.
pub fn config(library: &dyn Library, fields: &Fields) -> Result<Markup, String> {
    let (Plan { protocol, groups, evidence, warnings }, failures) = form::read(fields)?;
    // The table takes far longer than the answer, so it is searched only on request.
    let has_table = fields.contains_key(form::TABLE);
    let groups = judge(groups, &evidence, &protocol, |settings, protocol| {
        let limits =
            Limits { threads: threads(None), interrupted: cancellation(), ..Limits::default() };
        let question = Question {
            settings,
            protocol,
            failures: failures.into(),
            limits,
            fail_on: None,
            depth: if has_table { Depth::Table } else { Depth::Answer },
        };
        analyse(&question, &|_| Observer::default())
    });

    let worst = overview::least_safe(&groups);
    let version = &release(worst);
    let is_one_topic = overview::topics(&groups) < 2;
    let settings = worst.group.settings;
    let scope = format!("Scope: one record and up to {}", counted(failures.into(), "failure"));
    let gate_passes = false;
    let answer = Answer::of(&groups, &evidence, gate_passes);

    let content = html! {
        @if is_one_topic && worst.group.unknown.is_empty() {
            p.quiet { (settings) ", under " (version) }
        }
        (advice(&answer))
        @for warning in warnings.iter().take(10) { p.warning { (warning) } }
        @if warnings.len() > 10 { p.warning { "And " (warnings.len() - 10) " more warnings." } }
        @if !is_one_topic { p { (overview::answer(&groups, &evidence)) } }
        @if !is_one_topic || groups.len() > 1 {
            (group_table(&groups, failures))
            p.quiet { (scope) ", under " (version) ". " (CAVEAT) }
            @if let Some(assumed) = overview::assumptions(&groups) { p.quiet { (assumed) } }
        }
        @if let Some(analysis) = worst.analysis.as_ref().filter(|_| is_one_topic) {
            @if answer.verdict == Verdict::Unsafe {
                @if let Some(link) = link_of_smallest_loss(analysis) {
                    p { a.button href=(link) { "▶ Watch the smallest loss" } }
                }
            }
            @if has_table {
                details.failures open {
                    summary { "Each set of failures, and what it loses" }
                    (table(analysis))
                    p.quiet {
                        (scope) ", under " (version) ". On the command line: "
                        code {
                            "check config" @for flag in flags(settings, failures) { " --" (flag) }
                            @if analysis.protocol != KAFKA { " --protocol " (analysis.protocol) }
                        }
                    }
                    dl { @for (word, what) in text::words() { dt { (word) } dd { (what) } } }
                }
            } @else {
                p.on-request {
                    (form::table_button(fields))
                    span.quiet { "This can take a minute." }
                }
            }
        }
        @if is_one_topic && !evidence.is_void() {
            details open[fields.contains_key(form::TEXT)] {
                summary { "Where each setting comes from" }
                @let places = worst.places(&evidence);
                dl { @for [setting, place] in places { dt { (setting) } dd { (place) } } }
            }
        }
    };
    Ok(page(library, &content, &form::forms(settings, version, fields)))
}

/// Returns the release under which these partitions were searched, as `--protocol` takes it.
fn release(judged: &Judged) -> String {
    match &judged.analysis {
        Some(analysis) if !judged.group.faults.is_empty() => analysis.protocol.clone(),
        _ if judged.assumes_release() => judged.protocol.name.clone(),
        _ => judged.group.release.clone(),
    }
}

/// Renders any outage, the verdict in its colour, the changes, and where the verdict ends.
fn advice(answer: &Answer<'_>) -> Markup {
    let class = match answer.verdict {
        Verdict::Safe => "safe",
        Verdict::Unsafe => "unsafe",
        Verdict::Undecided => "undecided",
    };
    html! {
        @for outage in &answer.outages { p.warning role="alert" { b { "Outage: " } (outage) } }
        div class={ "answer " (class) } {
            h2 { (capitalized(&answer.verdict.word().to_lowercase())) }
            p { (capitalized(&answer.sentence)) }
        }
        @if !answer.changes.is_empty() {
            h2 { "What to change" }
            ol {
                @for change in &answer.changes {
                    li { b { (with_code(&capitalized(&change.action))) } ": " (change.reason) "." }
                }
            }
        }
        @if !answer.doubts.is_empty() {
            h2 { "What is not known" }
            ul { @for doubt in answer.doubts.iter().take(10) { (unknown(doubt)) } }
        }
        @for line in answer.effect.iter().chain(&answer.assumptions) {
            p { (with_code(&line.replace(" (--elr)", "").replace(" (--protocol)", ""))) }
        }
        @if !answer.cautions.is_empty() {
            h2 { "If the cluster has run before" }
            ul { @for caution in &answer.cautions { li { (with_code(caution)) } } }
        }
        @if !answer.limits.is_empty() {
            h2 { "Where this verdict ends" }
            ul { @for limit in &answer.limits { li { (with_link_to_gaps(limit)) } } }
        }
    }
}

/// The terminal names flags and pipes. A page has fields and pasting.
fn unknown(Doubt { cause, remedy, facts }: &Doubt) -> Markup {
    let remedy = capitalized(&remedy.replace(" | check config -`", "`, and paste its output"));
    let has_field =
        facts.iter().all(|fact| matches!(fact, Fact::Release | Fact::Storage | Fact::Zones));
    html! {
        li {
            (with_code(&capitalized(cause))) ". "
            b { (with_code(&remedy)) @if has_field { ", or fill in the form's field" } "." }
        }
    }
}

/// The terminal cites the manual for Kafka's gaps. A browser has their stories.
fn with_link_to_gaps(text: &str) -> Markup {
    match text.split_once("docs/findings.md") {
        Some((before, after)) => html! { (before) a href="/#gaps" { "see their stories" } (after) },
        None => with_code(text),
    }
}

/// Says why a form was refused, and offers it for correction.
pub fn refusal(library: &dyn Library, fields: &Fields, why: &str) -> Markup {
    let content = html! { p.warning role="alert" { (why) } };
    let mut settings = Settings::DEFAULT;
    for key in Key::all() {
        // An invalid value leaves the default selected.
        let _ = fields.get(key.name()).map(|value| settings.set(key, value));
    }
    let is_known = |version: &&String| names::protocol(version).is_ok();
    let version = fields.get(PROTOCOL).filter(is_known);
    page(library, &content, &form::forms(settings, version.map_or(KAFKA, String::as_str), fields))
}

fn page(library: &dyn Library, content: &Markup, forms: &Markup) -> Markup {
    let body = html! {
        (menus::header(library, None))
        main.home.config {
            section { h1 { (TITLE) } (content) }
            div.questions { section { h2 { "Try other settings" } (forms) } }
        }
    };
    shell(TITLE, &body)
}

/// Returns the `name=value` pairs that select these settings, for flags or a link.
fn flags(settings: Settings, failures: u8) -> Vec<String> {
    let keys = Key::all().into_iter().filter(|key| settings.value(*key) != "none");
    let failures = (failures != DEFAULT_FAILURES).then(|| format!("{FAILURES}={failures}"));
    keys.map(|key| settings.show(key)).chain(settings.show_placement()).chain(failures).collect()
}

fn group_table(groups: &[Judged], failures: u8) -> Markup {
    html! {
        table.sets.groups {
            tr { @for name in HEADER { th { (name) } } }
            @for judged in groups {
                @let [verdict, cells @ ..] = judged.cells();
                @let query = flags(judged.group.settings, failures).join("&");
                tr {
                    th data-column=(HEADER[0]) {
                        @if let Some(analysis) = &judged.analysis {
                            @let version = percent_encode(&analysis.protocol);
                            a href={ "/config?" (query) "&" (PROTOCOL) "=" (version) } { (verdict) }
                        } @else { (verdict) }
                    }
                    @for (name, cell) in HEADER[1..].iter().zip(cells) {
                        td data-column=(name) { (cell) }
                    }
                }
            }
        }
    }
}

/// Returns the address that plays a row's loss, if it has one.
fn link(analysis: &Analysis, row: &Row) -> Option<String> {
    let path: Vec<StepCode> = row.loss()?.actions.iter().copied().map(StepCode::of).collect();
    let scenario = percent_encode(&scenario_name(analysis.settings, &row.failures));
    let rules = percent_encode(&analysis.protocol);
    let way = StepCode::encode(&path);
    Some(format!("/?of={scenario}&rules={rules}&way={way}&play=on"))
}

/// The answer names the first of the ordinary losses, if there is one.
fn link_of_smallest_loss(analysis: &Analysis) -> Option<String> {
    let mut rows = analysis.ordinary_losses().into_iter().chain(&analysis.rows);
    rows.find_map(|row| link(analysis, row))
}

fn table(analysis: &Analysis) -> Markup {
    let (shown, others) = text::shown(analysis, false);
    let header = text::header(analysis);
    html! {
        div.watched tabindex="0" {
            table.sets {
                tr { @for name in header { th { (name) } } }
                @for row in shown {
                    @let [failures, cells @ ..] = text::cells(row);
                    tr {
                        th {
                            @if let Some(link) = link(analysis, row) {
                                a href=(link) { "▶ " (failures) }
                            } @else { (failures) }
                        }
                        @for (name, cell) in header[1..].iter().zip(cells) {
                            td data-column=(name) { (cell) }
                        }
                    }
                }
            }
        }
        @if let Some(others) = others { p.quiet { (capitalized(&others)) "." } }
    }
}
