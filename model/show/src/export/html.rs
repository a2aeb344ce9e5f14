//! Traces as one self-contained HTML file: the decisive steps of each, then every step.

use klog_trace::open::property::violations;
use klog_trace::open::{ClusterView, Step, Trace};
use maud::{DOCTYPE, Markup, PreEscaped, html};

use crate::frames::frames;
use crate::gist::gist;
use crate::lanes::svg;
use crate::palette;
use crate::scene::Scene;
use crate::sequence::{sequence, title};

const STYLE: &str = "
:root{color-scheme:light dark}
body{max-width:1000px;margin:0 auto;padding:16px;background:var(--klog-page);color:var(--klog-ink);
font:15px/1.45 system-ui,sans-serif}
h1{font-size:20px;margin-top:28px}h2{font-size:16px;margin:0}
section{border-top:1px solid var(--klog-edge);padding:16px 0;
display:flex;flex-wrap:wrap;gap:8px 24px}
section>*{flex:1 1 340px;min-width:0}.frames{max-width:100%;height:auto}pre{overflow-x:auto}
.bad{color:var(--klog-bad);font-weight:600}
.sequence{overflow-x:auto}summary{cursor:pointer}
small{display:block;color:var(--klog-soft)}
nav a{margin-right:8px;color:var(--klog-hw)}
@media print{section{break-inside:avoid}}
";

/// One trace of a report, with annotations that only the model can compute.
pub struct AnnotatedTrace<'a> {
    pub trace: &'a Trace,
    /// For each step, the other steps that were enabled. Empty if they are unknown.
    pub others: Vec<Vec<Step>>,
    /// A sentence that says up to which step recovery was still possible.
    pub recoverability: Option<String>,
}

impl<'a> From<&'a Trace> for AnnotatedTrace<'a> {
    fn from(trace: &'a Trace) -> Self {
        Self { trace, others: Vec::new(), recoverability: None }
    }
}

/// Writes a page with one trace.
pub fn write(trace: &Trace) -> String {
    report(&[trace.into()])
}

/// Writes a page with several traces.
pub fn report(parts: &[AnnotatedTrace<'_>]) -> String {
    let name = match parts {
        [part] => title(part.trace),
        _ => format!("{} traces", parts.len()),
    };
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (name) }
                style { (PreEscaped(palette::css())) (PreEscaped(svg::STYLE)) (PreEscaped(STYLE)) }
            }
            body {
                @if parts.len() > 1 {
                    ol {
                        @for (number, part) in (1..).zip(parts) {
                            li { a href=(format!("#{}", id(number, 0))) { (title(part.trace)) } }
                        }
                    }
                }
                @for (number, part) in (1..).zip(parts) { (trace_section(number, part)) }
            }
        }
    };
    page.into_string() + "\n"
}

/// A step's anchor: `#step-3`, or `#2-step-3` in the second trace.
fn id(number: usize, step: usize) -> String {
    let trace = if number == 1 { String::new() } else { format!("{number}-") };
    format!("{trace}step-{step}")
}

fn trace_section(number: usize, part: &AnnotatedTrace<'_>) -> Markup {
    let trace = part.trace;
    let scenes: Vec<Scene> = Scene::along(trace).collect();
    let steps = trace.steps.iter().enumerate().map(|(at, step)| {
        let (view, after) = (&scenes[at].view, &scenes[at + 1]);
        let violations: Vec<_> = violations(&after.view).collect();
        let others = part.others.get(at).map_or(&[][..], |others| others);
        let markup = html! {
            section id=(id(number, step.step)) {
                div {
                    h2 { (step.step) ". " (step.action) }
                    ul { @for phrase in gist(view, step) { li { (phrase) } } }
                    @for (id, reason) in &violations { p.bad { "✗ " (id) ": " (reason) } }
                    details { summary { "as text" } pre { (after.text()) } }
                    (alternatives(view, others))
                }
                div { (PreEscaped(svg::draw(after))) }
            }
        };
        (step.step, !violations.is_empty(), markup)
    });
    let steps: Vec<_> = steps.collect();
    html! {
        h1 id=(id(number, 0)) { (title(trace)) }
        (PreEscaped(frames(trace)))
        @if let Some(recoverability) = &part.recoverability { p { (recoverability) } }
        nav aria-label="steps" {
            @for (step, is_broken, _) in &steps {
                a href=(format!("#{}", id(number, *step))) { @if *is_broken { "✗" } (step) }
            }
        }
        details {
            summary { "as a sequence diagram" }
            div.sequence tabindex="0" { (PreEscaped(sequence(trace))) }
        }
        @for (_, _, markup) in &steps { (markup) }
    }
}

/// Renders the other steps enabled in this state, and the properties each would violate.
fn alternatives(view: &ClusterView, others: &[Step]) -> Markup {
    html! {
        @if !others.is_empty() {
            details {
                summary { "other enabled steps: " (others.len()) }
                ul {
                    @for step in others {
                        li {
                            (step.action)
                            @for (id, _) in violations(&view.after(step)) {
                                " " b.bad { "✗ " (id) }
                            }
                            small { (gist(view, step).join("; ")) }
                        }
                    }
                }
            }
        }
    }
}
