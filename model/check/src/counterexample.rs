//! A counterexample as text: its table, its steps in the model's terms, and the commands that
//! examine it further.

use std::fmt::Write as _;
use std::path::Path;

use klog_explorer::query::address_of_path;
use klog_search::report::{Outcome, Report, Row};
use klog_search::system::scope::Scope;
use klog_search::{scenario, text};
use klog_show::table::table;
use klog_terminal::arguments::quoted;
use klog_terminal::screen::{next_command, table_width, wrap};
use klog_trace::property::Property;
use klog_trace::{Action, Elections};
use klog_verify::invariants;
use klog_verify::paths::link::StepCode;
use klog_verify::paths::model::ModelSide;
use klog_verify::paths::navigator::{CachingNavigator, Navigator as _, describe_recoverability};
use levelwise::fingerprint::of_value;

use super::invocation::{Invocation, arguments};
use super::model_args::model_flags;
use super::saving::{file_name, scenario_of};

/// The most states to explore when looking for the step after which the partition cannot recover.
/// This many take a second or two.
const MAX_STATES: usize = 50_000;

/// Formats the path of a row as a table. Returns an empty string if the path is unknown.
pub fn counterexample(run: &Report, row: &Row) -> String {
    match Replay::of(run, row) {
        Some(Replay { navigator, path }) => {
            table(&navigator.narration(&path, usize::MAX), table_width())
        }
        None => row.told.as_deref().map_or_default(text::path),
    }
}

/// Formats the path with every field that changes, and says when recovery becomes impossible.
pub fn in_model_terms(run: &Report, row: &Row) -> Option<String> {
    let Replay { navigator, path } = Replay::of(run, row)?;
    let mut text = klog_show::text::steps(&navigator.narration(&path, usize::MAX));

    // `round_from` is set if the path ends in a cycle, which is a livelock.
    if row.result == Outcome::Violated && row.round_from.is_none() {
        text += "\n";
        text += &wrap("", &describe_recoverability(&navigator, &path, MAX_STATES));
    }
    Some(text)
}

struct Replay {
    navigator: CachingNavigator<ModelSide>,
    path: Vec<StepCode>,
}

impl Replay {
    /// Returns `None` for rules written in Rust.
    fn of(run: &Report, row: &Row) -> Option<Self> {
        let actions = row.path.as_ref()?;
        let searched = run.scope();
        let scope = searched.rebounded(searched.bounds_for(actions));
        let side = ModelSide::new(&text::protocol(run), &run.scenario, scope).ok()?;

        let path = actions.iter().copied().map(StepCode::of).collect();
        Some(Self { navigator: CachingNavigator::new(side), path })
    }
}

/// What it takes to see a row's path again.
struct Repetition {
    /// The flags of a model whose bounds just allow the path.
    flags: String,
    /// The arguments of `check` that record the path, unless it is recorded already.
    record: Option<String>,
    file: String,
}

impl Repetition {
    fn of(run: &Report, row: &Row, scope: &Scope, path: &[Action]) -> Self {
        // For a search of any N failures, these bounds allow just the failures that the path has.
        let bounds = &scope.bounds_for(path);
        let rules = text::protocol(run);
        let scenario = scenario_of(run);

        let mut flags = model_flags(scenario, &rules, bounds);
        flags.extend(run.wrong_disks.map(|most| format!(" --wrong-disks {most}")));
        if !run.elections.are_usual() {
            let Elections { kept_starts, forced, .. } = run.elections;
            _ = write!(flags, " --kept-starts {kept_starts} --forced-elections {forced}");
        }
        if let Some(file) = &row.trace {
            return Self { flags, record: None, file: quoted(Path::new(file)) };
        }

        // Different bounds produce a different trace with the same file name, so use a subfolder.
        let is_named = scenario::by_name(scenario).is_some_and(|named| named.bounds == *bounds);
        let folder =
            if is_named { "out".into() } else { format!("out/{:08x}", of_value(&flags, 0) >> 32) };
        // A search within the path's bounds could find another path than the walks did.
        let rerun = match (&run.walks, invariants::text_of(row)) {
            (Some(_), _) => arguments(),
            // A valid invariant contains no quote, so it needs no escaping.
            (None, Some(invariant)) => format!("run{flags} --property '{invariant}'"),
            (None, None) => format!("run{flags} --property {}", row.id),
        };
        let file = format!("{folder}/{}", file_name(scenario, &rules, row.id));
        Self { flags, record: Some(format!("{rerun} --record {folder}")), file }
    }
}

/// Formats the one command with which to go on from a path.
pub fn next(run: &Report, row: &Row) -> String {
    let Some(path) = &row.path else { return String::new() };
    let scope = run.scope();
    let Repetition { flags, record, file } = Repetition::of(run, row, &scope, path);

    // `explore` has no flag for wrong disks, and by itself finds only what a search finds. So open
    // a file that is already recorded, or let the Explorer search again, or else record the path.
    let is_searched = run.walks.is_none() && Property::by_id(row.id).is_some();
    let arguments = match (record, run.wrong_disks) {
        (None, _) => format!("explore {file}"),
        (Some(_), None) if is_searched => format!("explore{flags}"),
        (Some(record), _) => record,
    };
    next_command(&format!("{} {arguments}", Invocation::current().check))
}

/// Formats the commands that open, record and replay the path of a result row.
pub fn follow_up_commands(run: &Report, row: &Row) -> String {
    let Some(path) = &row.path else { return String::new() };
    let scope = run.scope();
    let Repetition { flags, record, file } = Repetition::of(run, row, &scope, path);
    let Invocation { check, conform, install_conform } = Invocation::current();

    let codes: Vec<StepCode> = path.iter().copied().map(StepCode::of).collect();
    let property = invariants::text_of(row).unwrap_or_else(|| row.id.to_owned());
    let violated = (row.result == Outcome::Violated).then_some(property.as_str());
    let scope = scope.rebounded(scope.bounds_for(path));
    let address = address_of_path(scenario_of(run), &text::protocol(run), scope, &codes, violated);

    // The link has its bounds, so it opens in any Explorer. `explore` has no flag for wrong disks.
    let flags = if run.wrong_disks.is_none() { flags.as_str() } else { "" };
    let mut text = format!(
        "  open     {check} explore{flags}\n  and then http://127.0.0.1:3000{address}&at={}\n",
        path.len()
    );
    text.extend(record.map(|arguments| format!("  record   {check} {arguments}\n")));
    text.extend(install_conform.map(|command| format!("  install  {command}\n")));
    text + &format!("  replay   {conform} replay {file}\n")
}
