//! Finds the facts for which a line gives another answer than the unchanged rule, and lets walks
//! aim at them.
//!
//! Each branch of the line that has such facts is one [`Case`].

use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;

use klog_lang::formula::Formula;
use klog_lang::{Type, Value};
use klog_model::Protocol;
use klog_model::rules::Rules;
use klog_search::walks::aim::{Aim, Case, Gauge, Watch};
use klog_search::walks::linear::Sum;
use klog_trace::bounds::Bounds;

use super::branches::{Branch, Symbolic, Variable, explore};
use super::facts::{Fact, Gives, IDS, OF_BROKERS};
use super::{Decision, Line, laws, reading};
use crate::names;

/// Stands for the facts of a case that the comparison may have missed.
const UNKNOWN_FACTS: &str = "facts that are too hard to compute";

/// Describes the changes that a protocol has on top of `unchanged`.
pub fn aim(protocol: &Protocol, unchanged: &Protocol, ceiling: Option<Bounds>) -> Aim {
    let mut cases = Vec::new();
    let mut watched = Vec::new();
    let mut is_complete = true;
    for part in protocol.added() {
        match names::line_of(&part).and_then(|line| Comparison::of(line, unchanged)) {
            // A line that reads no fact acts whenever it is asked, if it differs at all.
            Some(comparison) if comparison.variables.is_empty() => {
                is_complete &= comparison.cases(false).is_empty();
            }
            Some(comparison) => {
                cases.extend(comparison.cases(unchanged.is_correct()));
                watched.push(Arc::new(comparison));
            }
            None => is_complete = false,
        }
    }

    let mut read = watched.iter().flat_map(|comparison| &comparison.variables);
    let counts_brokers =
        read.any(|fact| OF_BROKERS.contains(&fact.name) || IDS.contains(&fact.name));

    let watch = move |rules: &mut Rules, gauge: &Arc<Gauge>| {
        for comparison in &watched {
            comparison.install(rules, gauge);
        }
    };
    let watch = Some(Arc::new(watch) as Arc<Watch>);
    Aim { cases: cases.into(), is_complete, counts_brokers, watch, ceiling, exposing: Vec::new() }
}

/// A line, and the one that it replaces.
struct Comparison {
    changed: Line,
    unchanged: Formula,
    /// The facts that either of them reads.
    variables: Vec<Variable>,
}

/// The facts for which one branch of the changed line acts.
struct Difference {
    branch: Vec<Sum>,
    regions: Vec<Vec<Sum>>,
    smallest: Vec<i64>,
}

impl Comparison {
    /// Returns `None` if the unchanged rule is written only in Rust.
    fn of(line: &str, unchanged: &Protocol) -> Option<Self> {
        let changed = Line::parse(line).ok()?;
        let form = changed.form;
        let unchanged = form.parse(&reading::expression(unchanged, form)?, form.gives.ty()).ok()?;

        let is_read = |index| changed.formula.term().reads(index) || unchanged.term().reads(index);
        let facts = form.facts().chain(form.further_facts()).enumerate();
        let read = facts.filter(|(index, _)| is_read(*index));
        let variables = read.map(|(index, fact)| Variable::of(form, index, fact)).collect();
        Some(Self { changed, unchanged, variables })
    }

    /// Replaces the rule with the same line, which also reports each answer to a gauge.
    fn install(self: &Arc<Self>, rules: &mut Rules, gauge: &Arc<Gauge>) {
        let comparison = Arc::clone(self);
        let gauge = Arc::clone(gauge);
        let watcher = move |decision: &Decision<'_>, facts: &[&dyn Fact], answer: &Value| {
            let fact = |index| decision.fact(facts, index);
            let acts = !comparison.are_same(answer, &comparison.unchanged.value(&fact));
            let encode = |variable: &Variable| variable.encode(&fact(variable.index));
            let values: Vec<i64> = comparison.variables.iter().map(encode).collect();
            gauge.note(comparison.changed.rule(), &values, acts);
        };

        let line = Line { watcher: Some(Arc::new(watcher)), ..self.changed.clone() };
        (line.form.install)(rules, &Arc::new(line));
    }

    /// An error code of 0 means the same as none.
    fn gives_an_error(&self) -> bool {
        matches!(self.changed.form.gives, Gives::Error(_))
    }

    fn are_same(&self, one: &Value, other: &Value) -> bool {
        let is_success = |value: &Value| matches!(value, Value::None | Value::Number(0));
        one == other || (self.gives_an_error() && is_success(one) && is_success(other))
    }

    /// Like [`Self::are_same`], for all facts of a branch.
    fn are_same_in(&self, branch: &mut Branch<'_>, one: &Symbolic, other: &Symbolic) -> bool {
        let successes = [Symbolic::Plain(Value::None), Symbolic::Number(branch.constant(0))];
        let is_success = |branch: &mut Branch<'_>, value| {
            successes.iter().any(|success| branch.are_equal(success, value))
        };
        branch.are_equal(one, other)
            || (self.gives_an_error() && is_success(branch, one) && is_success(branch, other))
    }

    /// Returns every way in which the line acts, for facts that obey the [`laws`] if it `has_laws`.
    fn cases(&self, has_laws: bool) -> Vec<Case> {
        let laws = if has_laws { self.laws() } else { Vec::new() };
        let mut differences: Vec<Difference> = Vec::new();
        let mut are_laws_decided = true;

        let is_complete = explore(&self.variables, &[], &mut |branch| {
            let answer = branch.value(self.changed.formula.term());
            let of_changed = branch.decisions.clone();
            let unchanged_answer = branch.value(self.unchanged.term());
            if self.are_same_in(branch, &answer, &unchanged_answer) {
                return Continue(());
            }

            let mut lawful = None;
            are_laws_decided &= explore(&self.variables, &branch.decisions, &mut |within| {
                let obeys = laws.iter().all(|law| within.is_true(law.term()));
                lawful = obeys.then(|| within.values.clone());
                if obeys { Break(()) } else { Continue(()) }
            });
            if let Some(values) = lawful {
                self.add(&mut differences, of_changed, branch.decisions.clone(), values);
            }
            Continue(())
        });

        differences.sort_by_key(|difference| self.size(&difference.smallest));
        let mut cases: Vec<Case> = differences.into_iter().map(|found| self.case(found)).collect();
        if !(is_complete && are_laws_decided) {
            let example = UNKNOWN_FACTS.into();
            let rule = self.changed.rule();
            cases.push(Case { rule, regions: Vec::new(), example, size: 0 });
        }
        cases
    }

    fn laws(&self) -> Vec<Formula> {
        let form = self.changed.form;
        let names: Vec<&str> = self.variables.iter().map(|variable| variable.name).collect();
        let parse = |law: String| form.parse(&law, Type::Bool).expect("a test parses each");
        laws::about(form, &names).into_iter().map(parse).collect()
    }

    /// Adds a region, which has these values, to the difference of its branch.
    fn add(&self, all: &mut Vec<Difference>, branch: Vec<Sum>, region: Vec<Sum>, values: Vec<i64>) {
        let Some(known) = all.iter_mut().find(|known| known.branch == branch) else {
            return all.push(Difference { branch, regions: vec![region], smallest: values });
        };
        known.regions.push(region);
        if self.size(&values) < self.size(&known.smallest) {
            known.smallest = values;
        }
    }

    /// The highest of these facts. An error code does not count as a number.
    fn size(&self, values: &[i64]) -> i64 {
        let facts = self.variables.iter().zip(values).filter(|(fact, _)| fact.name != "error");
        facts.map(|(_, value)| *value).max().unwrap_or(0)
    }

    fn case(&self, Difference { regions, smallest, .. }: Difference) -> Case {
        let describe = |(variable, value): (&Variable, &i64)| {
            format!("{} = {}", variable.name, variable.decode(*value))
        };
        let facts: Vec<String> = self.variables.iter().zip(&smallest).map(describe).collect();
        let size = self.size(&smallest);
        Case { rule: self.changed.rule(), regions, example: facts.join(", "), size }
    }
}

#[cfg(test)]
mod tests;
