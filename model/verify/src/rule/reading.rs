//! Shows a protocol's rules at work: the line of each, and the values that it reads in a step.
//!
//! A built-in rule is a Rust function, which cannot say what it reads. So a [`Tracer`] replays the
//! steps with each rule's line in its place. The tests of [`super::forms`] show that both agree.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use klog_lang::Value;
use klog_model::Protocol;
use klog_search::system::System;
use klog_search::system::state::State;
use klog_show::workbench::{self, Reading, Rule};
use klog_trace::Action;

use super::facts::Fact;
use super::forms::Form;
use super::{Decision, IMPLYING, Line, replaces};
use crate::names;

/// A rule with more facts than this shows only those that its line reads.
const FEW_FACTS: usize = 3;

/// The evaluations of one step, each with the name of its rule.
pub type Readings = Vec<(&'static str, Reading)>;

thread_local! {
    /// Collects the evaluations while [`Tracer::readings`] takes its step.
    static LOG: RefCell<Option<Readings>> = const { RefCell::new(None) };
}

/// Returns the expression that is in force for a rule, or `None` if it is written only in Rust.
pub fn expression(protocol: &Protocol, form: &Form) -> Option<String> {
    let parts = protocol.fault_names();
    let mut lines = parts.iter().filter_map(|part| names::line_of(part));
    if let Some(line) = lines.rfind(|line| replaces(line, form.name)) {
        let (_, expression) = line.split_once(':')?;
        return Some(expression.trim().to_owned());
    }

    let mut of_faults = protocol.faults.iter().flat_map(|fault| fault.info().lines);
    match of_faults.rfind(|(rule, _)| *rule == form.name) {
        Some((_, "")) => None,
        Some((_, expression)) => Some((*expression).to_owned()),
        None => Some(form.correct.to_owned()),
    }
}

/// Says what a rule's line decides, as a noun phrase.
pub fn subject(form: &Form) -> &'static str {
    let meaning = form.meaning.split(';').next().filter(|meaning| meaning.starts_with("whether"));
    let subject = meaning.unwrap_or_else(|| names::decides(form.name));
    subject.split(" (").next().filter(|_| subject.ends_with(')')).unwrap_or(subject)
}

/// Describes a rule for a page, with its share of a step's readings.
pub fn shown(protocol: &Protocol, form: &Form, readings: &Readings) -> Rule {
    let of_rule = readings.iter().filter(|(rule, _)| *rule == form.name);
    Rule {
        name: form.name,
        decides: subject(form),
        line: expression(protocol, form).unwrap_or_default(),
        readings: of_rule.map(|(_, reading)| reading.clone()).collect(),
    }
}

/// Replays paths under rules that report what they read.
pub struct Tracer {
    system: System,
    /// The last path, with the state after each step. The next one mostly shares its beginning.
    known: Vec<(Action, Vec<u32>)>,
}

impl Tracer {
    pub fn of(system: &System) -> Self {
        let protocol = &system.protocol;
        let traced = |form: &'static Form| {
            // Replacing this rule would change a second one too.
            if form.name == IMPLYING || form.facts().next().is_none() {
                return None;
            }
            let line = Line::parse(&format!("{}: {}", form.name, expression(protocol, form)?));
            Some(Arc::new(Line { is_traced: true, ..line.ok()? }))
        };
        let lines: Vec<Arc<Line>> = Form::all().filter_map(traced).collect();

        let mut protocol = protocol.clone().with_own("traced", move |rules| {
            for line in &lines {
                (line.form.install)(rules, line);
            }
        });
        // The lines must not count as changed rules. For those, full interleaving keeps stale
        // messages that the path has dropped.
        protocol.inherited.extend(protocol.fault_names().pop());
        Self { system: system.under(protocol), known: Vec::new() }
    }

    /// Returns what the rules read in the last step of a path.
    pub fn readings(&mut self, path: &[Action]) -> Readings {
        let Some((last, earlier)) = path.split_last() else { return Vec::new() };

        // A page is still useful without its readings.
        let _ = catch_unwind(AssertUnwindSafe(|| {
            let before = self.state_after(earlier)?;
            // A system remembers the steps that it has taken, and asks no rule again.
            let forgetful = self.system.for_thread();
            let before = forgetful.state(&before);

            is_enabled(&forgetful, &before, *last).then(|| {
                LOG.set(Some(Vec::new()));
                forgetful.step(&before, *last);
            })
        }));
        LOG.take().unwrap_or_default()
    }

    /// Returns the state at the end of a path, encoded as a list of ids, or `None` if the traced
    /// lines do not allow the path.
    fn state_after(&mut self, path: &[Action]) -> Option<Vec<u32>> {
        let shared =
            self.known.iter().zip(path).take_while(|((known, _), action)| known == *action);
        let shared = shared.count();
        if shared < path.len() {
            self.known.truncate(shared);
        }

        let mut state = match self.known[..shared].last() {
            Some((_, state)) => state.clone(),
            None => self.system.initial().row(),
        };
        for action in &path[shared..] {
            let before = self.system.state(&state);
            if !is_enabled(&self.system, &before, *action) {
                return None;
            }
            state = self.system.step(&before, *action).row.row();
            self.known.push((*action, state.clone()));
        }
        Some(state)
    }
}

fn is_enabled(system: &System, state: &State<'_>, action: Action) -> bool {
    let mut enabled = Vec::new();
    system.enabled(state, &mut enabled);
    enabled.contains(&action)
}

/// Logs one evaluation of a traced line.
pub(super) fn log(decision: &Decision<'_>, facts: &[&dyn Fact], result: &Value) {
    LOG.with_borrow_mut(|log| {
        let Some(log) = log else { return };
        let Line { form, formula, .. } = decision.line;

        let is_shown = |index: usize| {
            formula.term().reads(index) || index < facts.len() && facts.len() <= FEW_FACTS
        };
        let definitions = form.facts().chain(form.further_facts()).enumerate();
        let read =
            definitions.filter(|(index, _)| is_shown(*index)).map(|(index, (name, _, meaning))| {
                workbench::Fact { name, meaning, value: decision.fact(facts, index).to_string() }
            });

        let entry = (form.name, Reading { facts: read.collect(), result: result.to_string() });
        if !log.contains(&entry) {
            log.push(entry);
        }
    });
}
