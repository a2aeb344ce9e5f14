//! The commands that examine one path: `show`, `export`, `explain`, `explore`.

use std::path::Path;
use std::sync::Arc;

use klog_explorer::library::Library as _;
use klog_explorer::models::Models;
use klog_explorer::query::percent_encode;
use klog_explorer::serve::Server;
use klog_search::system::scope::Scope;
use klog_search::text;
use klog_show::ending::Ending;
use klog_show::export::html::report;
use klog_show::export::{self, Format};
use klog_show::frames::frames;
use klog_show::lanes::lanes_text;
use klog_show::narrator::Narration;
use klog_show::searched::told;
use klog_show::sequence;
use klog_show::table::table;
use klog_terminal::arguments::quoted;
use klog_terminal::colour::colourize;
use klog_terminal::exit::{self, CommandResult};
use klog_terminal::screen::{next_command, paragraphs, table_width, wrap};
use klog_trace::Trace;
use klog_trace::bounds::{Bounds, Budget};
use klog_trace::usage::print_error;
use klog_verify::annotation::{Finding, annotate};
use klog_verify::names::{protocol_spec, trace_protocol_spec};
use klog_verify::paths::link::StepCode;
use klog_verify::paths::model::navigator_for;
use klog_verify::paths::navigator::describe_recoverability;
use klog_verify::sweep::DEFAULT_SCENARIO;
use klog_verify::traces::{AnyTrace, expand};
use klog_verify::{Question, account};

use super::args::{Explain, Explore, Export, Show, ShowAs};
use super::invocation::Invocation;
use super::model_args::DEFAULT_PROTOCOL;
use super::reading::{read_any, read_trace};

pub fn show(command: &Show) -> CommandResult {
    let text = match (read_any(&command.trace)?, command.show_as) {
        (AnyTrace::Model(trace), ShowAs::Text) => klog_show::text::trace(&trace),
        (AnyTrace::Model(trace), ShowAs::Svg) => frames(&trace),
        (AnyTrace::Searched(trace), ShowAs::Text) => told(&trace, table_width()),
        (AnyTrace::Searched(_), ShowAs::Svg) => {
            let remedy = "this trace is from `conform search`; `check explore` draws it";
            return Err(format!("{}: {remedy}", command.trace.display()));
        }
    };
    Ok((exit::OK, text))
}

/// The most states that a page searches for the step after which the partition cannot recover. This
/// many take a few seconds per trace.
const RECOVERY_STATES: usize = 200_000;

/// Converts one trace to another tool's format, or any number to one HTML report.
pub fn export(command: &Export) -> CommandResult {
    let mut files = Vec::new();
    for path in &command.traces {
        files.extend(expand(path)?);
    }
    let traces = files.iter().map(|file| Ok((read_trace(file)?, file)));
    let mut traces = traces.collect::<Result<Vec<_>, String>>()?;
    // Counterexamples first.
    traces.sort_by_key(|(trace, _)| trace.header.verdict != "violated");

    let text = match (&traces[..], command.to) {
        ([], _) => {
            return Err("the folder has no traces; `check run --record` writes some".to_owned());
        }
        (traces, Format { name: "html", .. }) => {
            let parts = traces.iter().map(|(trace, file)| annotate(trace, origin(trace, file)));
            report(&parts.collect::<Vec<_>>())
        }
        ([(trace, _)], to) => export::export(trace, to),
        (_, Format { name, .. }) => {
            return Err(format!(
                "the {name} format holds a single trace; name one, or use --to html"
            ));
        }
    };
    Ok((exit::OK, text))
}

/// Returns the labelled notes of a trace's page: when recovery becomes impossible, and which file
/// the trace is. A page may be sent elsewhere, so the notes omit the folder.
fn origin(trace: &Trace, file: &Path) -> Vec<(&'static str, String)> {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let commands = format!(
        "{name}, with the fingerprint {}. `check explain` and `check explore` open that file, and \
         `conform replay` runs it on the real code.",
        trace.fingerprint()
    );
    let recovery = navigator_for(trace).ok().map(|navigator| {
        let path = StepCode::path(&trace.steps);
        ("Recovery", describe_recoverability(&navigator, &path, RECOVERY_STATES))
    });
    recovery.into_iter().chain([("Trace", commands)]).collect()
}

pub fn explain(command: &Explain) -> CommandResult {
    let Invocation { check, conform, .. } = Invocation::current();
    let explore = format!("{check} explore {}", quoted(&command.trace));
    let trace = match read_any(&command.trace)? {
        AnyTrace::Model(trace) => trace,
        AnyTrace::Searched(trace) => {
            let parts = [told(&trace, table_width()), next_command(&explore)];
            return Ok((exit::OK, colourize(parts.join("\n"))));
        }
    };

    let Finding { title, ending, gap } = Finding::of(&trace)?;
    let header = &trace.header;

    // A trace without an account has only the names of its header for a title.
    let title = match &ending {
        Ending::Bad(_) | Ending::Open(_) => title,
        Ending::Good => format!("{} under {}", header.scenario, trace_protocol_spec(&trace)?),
    };
    let mut head = wrap("", &title) + &wrap("within ", &text::scope(&Scope::from(trace.as_ref())));
    if command.verbose {
        head += &wrap("", &sequence::title(&trace));
    }

    let narration = Narration::of(&trace);
    let mut verdict = match ending {
        Ending::Bad(account) => account::verdict(&account),
        Ending::Open(why) => vec![why],
        Ending::Good => vec![narration.end().history.outcome()],
    };
    let path = StepCode::path(&trace.steps);
    verdict.push(describe_recoverability(&navigator_for(&trace)?, &path, command.max_states));
    verdict.extend(gap.map(|gap| gap.evidence()));

    let next = if header.has_safeguards() {
        format!("{conform} replay {}", quoted(&command.trace))
    } else {
        explore
    };
    let parts =
        [head, steps(&narration, command.verbose), paragraphs(verdict) + &next_command(&next)];
    Ok((exit::OK, colourize(parts.join("\n"))))
}

/// Formats a path as a table and, if `verbose`, in the model's terms too.
pub fn steps(narration: &Narration, verbose: bool) -> String {
    let mut parts = vec![table(narration, table_width())];
    if verbose {
        parts.push(klog_show::text::steps(narration));
        let end = narration.end();
        parts.push(lanes_text(&end.view, &end.history));
    }
    parts.join("\n")
}

/// Serves the Explorer until the process is killed; Ctrl-C needs no handler.
pub fn explore(command: &Explore) -> CommandResult {
    let question = command.model.question();
    let (scenario, protocol, bounds) = question.resolve()?;
    let rules = protocol_spec(&protocol);
    let is_default = scenario.name == DEFAULT_SCENARIO && rules == DEFAULT_PROTOCOL;
    if command.trace.is_some() && !(is_default && bounds == scenario.bounds) {
        return Err("a trace sets its own scenario and protocol; remove the other options".into());
    }

    let Scope { wrong_disks, elections, .. } = scenario.scope();
    let scope = Scope { wrong_disks, elections, ..scope_to_explore(&question, bounds) };
    let server = Server::bind(command.address)?;
    let models = Models::new(scenario.name, scope);
    // Choose the address to print: a story, an imported trace, the home page or the scenario.
    let page = match &command.trace {
        Some(file) => match klog_verify::traces::story(file) {
            Some(story) => format!("?of={story}"),
            None => match read_any(file)? {
                AnyTrace::Model(trace) => {
                    // `read_any` has printed the notice that precedes the reason.
                    let refused = |why: String| {
                        format!("{}: {}", file.display(), why.lines().last().unwrap_or_default())
                    };
                    format!("?of={}", models.import(&trace).map_err(refused)?)
                }
                AnyTrace::Searched(trace) => server.open_searched(*trace),
            },
        },
        None if is_default && command.model.scenario.is_none() => String::new(),
        None => {
            format!("?of={}&rules={}", scenario.name, percent_encode(&rules))
        }
    };
    server.announce(&page)?;
    server.serve(Arc::new(models))?;
    Ok((exit::OK, String::new()))
}

/// Selects one search, because the Explorer steps through one system.
fn scope_to_explore(question: &Question, bounds: Bounds) -> Scope {
    let mut scopes = question.scopes(bounds);
    for kind in [Budget::Sends, Budget::Deletions] {
        let has_it = |scope: &Scope| scope.bounds.budget(kind) > 0;
        if question.bounds.budget(kind) > Some(0) && scopes.iter().any(has_it) {
            scopes.retain(has_it);
        }
    }

    if scopes.len() > 1 {
        print_error(&format!(
            "check: note: this explores {}. --clock, --sends and --deletions select the other \
             combinations",
            text::scope(&scopes[0])
        ));
    }
    scopes.swap_remove(0)
}
