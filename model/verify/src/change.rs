//! Finds the violations that a change adds to `kafka-4.x`, and those that it removes.
//!
//! Each stage of a [sweep](crate::sweep) is searched with and without the change. A search yields
//! one counterexample for each property, so a known gap can hide a new violation. If both sides
//! violate a property, the gap behind it is therefore *closed* on both sides, by klog's rules, and
//! both are searched again.
//!
//! The *old* side is Kafka without the change, and the *new* side has it.

use std::collections::BTreeSet;

use klog_model::fault::Fault;
use klog_model::{KAFKA, Protocol};
use klog_search::report::walks::{self, is_fruitless};
use klog_search::report::{Job, Outcome, Report, Row};
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::walks::Walks;
use klog_search::{Checks, Goal, Limits};
use klog_trace::property::Kind;
use klog_trace::property::Property::{self, CommittedSurvives};
use levelwise::ResumeError;
use schemars::JsonSchema;
use serde::Serialize;

use crate::account::blame::Blame;
use crate::account::cause::{gap, gap_title};
use crate::rule::forms::Form;
use crate::rule::{IMPLIED, Line};
use crate::sweep::{Search, Stage, Sweep, ends_sweep, hits, replays};
use crate::vacuity;

/// The default limit of each search. No reduction applies to Kafka's rules.
const MAX_STATES: u64 = 300_000;

/// How a change affects the violations of `kafka-4.x`.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct Change {
    /// What was found only with the change.
    pub adds: Vec<Finding>,
    /// What was found only without the change, although the search with it was exhausted.
    pub removes: Vec<Finding>,
    /// What was found with the change, and is due to a fault of `kafka-4.x`.
    pub keeps: Vec<Finding>,
    /// The scenarios in which a kept violation could hide a new one of the same property.
    pub masked: Vec<String>,
    /// The scenarios in which a search was bounded.
    pub bounded: Vec<String>,
    /// The scenarios that were not searched, because the command ended before them.
    pub untried: Vec<String>,
    /// The number of scenarios that were searched.
    pub tried: usize,
}

/// A violation, or a loss outside the guarantee.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct Finding {
    /// The id of the property.
    pub property: &'static str,
    /// The index in `runs` of the search with the change.
    pub run: usize,
    /// The gaps and other faults of `kafka-4.x` that the counterexample needs. They are not known
    /// for a progress property.
    pub gaps: Vec<&'static str>,
}

impl Change {
    /// Whether this sweep looks for violations in a changed `kafka-4.x`.
    pub fn is_subject_of(sweep: &Sweep, stages: &[Stage]) -> bool {
        let goal = sweep.only.and_then(Goal::of);
        let seeks_witness = goal.map(Goal::row).is_some_and(|(_, kind)| kind == Kind::Witness);
        let is_kafka = sweep.protocol.name == KAFKA && !sweep.protocol.rule_set().has_safeguards();
        let is_changed = is_kafka && !sweep.protocol.added().is_empty();
        is_changed && !seeks_witness && stages.iter().any(is_compared)
    }

    /// Says which of Kafka's gaps the change removes, and which it keeps.
    pub fn effects(&self, runs: &[Report]) -> [String; 2] {
        let kept: BTreeSet<&str> = self.keeps.iter().flat_map(causes_of).collect();

        // A counterexample that needs two gaps disappears with either. Name the one that is gone.
        let removed_causes = |finding: &Finding| {
            let (stay, gone): (Vec<_>, Vec<_>) =
                causes_of(finding).into_iter().partition(|cause| kept.contains(cause));
            if gone.is_empty() { stay } else { gone }
        };
        let removed: BTreeSet<&str> = self.removes.iter().flat_map(removed_causes).collect();

        let describe_removal = |cause: &&str| {
            let first = self.removes.iter().find(|finding| removed_causes(finding).contains(cause));
            let scenario = &runs[first.expect("it was removed").run].scenario;
            let extent = if kept.contains(cause) { " (but not everywhere)" } else { "" };
            format!("{} in {scenario}{extent}", gap_title(cause))
        };
        [
            format!("It removes: {}.", or_nothing(removed.iter().map(describe_removal))),
            format!("It keeps: {}.", or_nothing(kept.iter().copied().map(gap_title))),
        ]
    }

    /// The addition to show: a lost record, or else another invariant, or else the first.
    pub fn worst(&self) -> Option<&Finding> {
        self.adds.iter().min_by_key(|finding| {
            let kind = Property::by_id(finding.property).map(Property::kind);
            (finding.property != CommittedSurvives.id(), kind != Some(Kind::Always))
        })
    }
}

/// The gaps behind a finding, or else its property.
fn causes_of(finding: &Finding) -> Vec<&'static str> {
    if finding.gaps.is_empty() { vec![finding.property] } else { finding.gaps.clone() }
}

fn or_nothing(items: impl Iterator<Item = String>) -> String {
    items.reduce(|list, item| format!("{list}, {item}")).unwrap_or_else(|| "nothing".into())
}

/// Compares stage after stage, until the change adds the loss of a committed record. Also returns
/// the searches with the change.
pub fn compare(
    sweep: &Sweep,
    stages: &[Stage],
    limits: &Limits,
    search: &mut Search<'_>,
) -> Result<(Change, Vec<Report>), ResumeError> {
    let limits = Limits { states: limits.states.or(Some(MAX_STATES)), ..limits.clone() };
    let mut comparison = Comparison { sweep, limits, change: Change::default(), runs: Vec::new() };
    let mut fruitless = None;
    for stage in stages.iter().filter(|stage| is_compared(stage)) {
        match (&stage.walks, comparison.is_over()) {
            (None, false) => comparison.search(stage, search)?,
            (None, true) => comparison.change.untried.push(stage.name.clone()),
            (Some(walks), false) => fruitless = comparison.walk(walks),
            (Some(_), true) => {}
        }
    }
    // No finding refers to this run, so a caller may remove it.
    comparison.runs.extend(fruitless);
    Ok((comparison.change, comparison.runs))
}

/// Kafka has no defence against a wrong disk.
fn is_compared(stage: &Stage) -> bool {
    stage.scope.wrong_disks.unwrap_or(0) == 0
}

struct Comparison<'a> {
    sweep: &'a Sweep,
    limits: Limits,
    change: Change,
    runs: Vec<Report>,
}

/// One search of a stage, with or without the change.
struct Side {
    system: System,
    run: Report,
}

impl Comparison<'_> {
    fn is_over(&self) -> bool {
        let goal = self.sweep.only.unwrap_or(CommittedSurvives.id());
        self.runs.last().is_some_and(ends_sweep)
            || self.change.adds.iter().any(|finding| finding.property == goal)
    }

    /// Searches one stage on both sides. Repeats that with more gaps closed, for as long as a
    /// violation that both sides have could hide a new one.
    fn search(&mut self, stage: &Stage, search: &mut Search<'_>) -> Result<(), ResumeError> {
        // For example, both sides lose a record through gap X1, and each search reports only that
        // shortest loss. With X1 closed, a loss that only the new side still has is due to the
        // change.
        let mut job = self.sweep.job(stage, &[]);
        let mut closed = Vec::new();
        let mut is_bounded = false;
        let mut is_masked = false;
        loop {
            job.protocol = with_closed(&Protocol::kafka(), &closed);
            let old = Side::search(&job, &self.limits, search)?;
            job.protocol = with_closed(&self.sweep.protocol, &closed);
            let mut new = Side::search(&job, &self.limits, search)?;
            if !old.run.complete() || !new.run.complete() {
                is_bounded = true;
            }

            self.note_loss(&old, &mut new);
            let kept = self.note_violations(&old, &new, &closed);
            let to_close = self.next_to_close(&kept, &old, &new, &closed);
            // A violation that remains although no further fault can be closed may still hide a new
            // one.
            if to_close.is_empty() && !kept.is_empty() {
                is_masked = true;
            }

            self.runs.push(new.run);
            if to_close.is_empty() || self.is_over() {
                break;
            }
            closed.extend(to_close);
        }

        self.change.tried += 1;
        if is_bounded {
            self.change.bounded.push(stage.name.clone());
        }
        if is_masked {
            self.change.masked.push(stage.name.clone());
        }
        Ok(())
    }

    /// Takes walks with every gap closed, because at these sizes they would meet one at once.
    /// Returns their report if they find nothing.
    fn walk(&mut self, walks: &Walks) -> Option<Report> {
        let gaps: Vec<Fault> = harmful_faults().collect();
        let walks = Walks {
            protocol: with_closed(&self.sweep.protocol, &gaps),
            unchanged: Some(with_closed(&Protocol::kafka(), &gaps)),
            // The cause of a stall is not known, so it could be a gap that cannot be closed.
            checks: Checks::Safety,
            ..walks.clone()
        };
        let mut run = walks::run(walks::SCENARIO, &walks, &self.limits);
        if is_fruitless(&run) {
            return Some(run);
        }

        let scope = run.scope();
        let shown = self.with_fewest_closed(&gaps, &run, &scope);
        run.faults = shown.fault_names();
        run.added = shown.added();

        let kafka = System::new(Protocol::kafka(), scope);
        // The change can have one of the gaps in a rule of its own, where it cannot be closed.
        let added = run.violated().filter(|row| !replays(row, &kafka));
        let index = self.runs.len();
        self.change.adds.extend(added.map(|row| Finding {
            property: row.id,
            run: index,
            gaps: Vec::new(),
        }));
        self.runs.push(run);
        None
    }

    /// Returns the changed rules, with only those gaps closed that would hide a run's traces.
    fn with_fewest_closed(&self, gaps: &[Fault], run: &Report, scope: &Scope) -> Protocol {
        let mut closed = gaps.to_vec();
        for gap in gaps {
            let fewer: Vec<Fault> = closed.iter().copied().filter(|other| other != gap).collect();
            let system = System::new(with_closed(&self.sweep.protocol, &fewer), scope.clone());
            if run.violated().all(|row| replays(row, &system)) {
                closed = fewer;
            }
        }
        with_closed(&self.sweep.protocol, &closed)
    }

    /// Files each violation under `removes`, `adds` or `keeps`. Returns the violations of the new
    /// side that the change does not add. `closed` has the faults that are closed on both sides.
    fn note_violations<'r>(&mut self, old: &Side, new: &'r Side, closed: &[Fault]) -> Vec<&'r Row> {
        // A property that holds only because the search reached too little is not removed.
        let is_vacuous = !new.run.unreached.is_empty();
        for row in old.run.violated().filter(|row| new.holds(row.id) && !is_vacuous) {
            self.change.removes.push(self.finding(row, &old.system));
        }

        let kafka = old.system.under(Protocol::kafka());
        let mut kept = Vec::new();
        for row in new.run.violated() {
            // Whether the same steps violate the property under the unchanged rules, with no gap
            // closed.
            let is_of_kafka = replays(row, &kafka);
            let is_added = if old.violates(row.id) {
                // The old side violates the same property.
                false
            } else if self.overrides_any(closed) && is_of_kafka {
                // The change has the same gap in a rule of its own, where it cannot be closed.
                false
            } else {
                // If the old search was bounded, it may have ended just before the same violation.
                // Then the violation is new only if its steps need no fault of Kafka.
                old.run.complete() || (!is_stall(row) && culprits(row, &new.system).is_empty())
            };
            if is_added {
                self.change.adds.push(self.finding(row, &new.system));
                continue;
            }

            // Report a kept violation only if something shows that Kafka has it too.
            let finding = self.finding(row, if is_of_kafka { &kafka } else { &new.system });
            let is_known_stall = is_stall(row) && hits(&old.run, row.id);
            if is_known_stall || is_of_kafka || !finding.gaps.is_empty() {
                self.change.keeps.push(finding);
            }
            kept.push(row);
        }
        kept
    }

    /// Compares the losses outside the guarantee, once no violation is left to explain them.
    fn note_loss(&mut self, old: &Side, new: &mut Side) {
        // A side that breaks the guarantee also loses a record, so its loss would add nothing.
        let has_violation = |side: &Side| hits(&side.run, CommittedSurvives.id());
        if self.sweep.only.is_some() || has_violation(old) || has_violation(new) {
            return;
        }

        let is_only_in = |row: &Row, other: &Report| {
            let is_loss = row.result == Outcome::Witnessed && Property::by_id(row.id).is_some();
            is_loss && other.exhausted() && other.unreached.is_empty() && !hits(other, row.id)
        };
        let run = self.runs.len();
        let finding = |row: &Row| Finding { property: row.id, run, gaps: Vec::new() };

        let removed = old.run.properties.iter().find(|row| is_only_in(row, &new.run));
        self.change.removes.extend(removed.map(finding));
        if let Some(row) = new.run.properties.iter_mut().find(|row| is_only_in(row, &old.run)) {
            row.expected = Some(Outcome::NotFound);
            self.change.adds.push(finding(row));
        }
    }

    fn finding(&self, row: &Row, system: &System) -> Finding {
        let name = |fault: Fault| gap(fault).unwrap_or(fault.info().name);
        let mut gaps: Vec<_> = culprits(row, system).into_iter().map(name).collect();
        gaps.sort_unstable();
        gaps.dedup();
        Finding { property: row.id, run: self.runs.len(), gaps }
    }

    /// Whether the change replaces a rule of one of these faults.
    fn overrides_any(&self, faults: &[Fault]) -> bool {
        let changed = self.sweep.protocol.changed_rules();
        rules_of(faults).any(|rule| changed.contains(&rule))
    }

    /// Chooses few faults to close, because a new violation may need the change and a gap together.
    fn next_to_close(&self, kept: &[&Row], old: &Side, new: &Side, closed: &[Fault]) -> Vec<Fault> {
        let open = || harmful_faults().filter(|fault| !closed.contains(fault));
        let invariants = || kept.iter().filter(|row| !is_stall(row));

        // A counterexample that needs the change may be new, so close the gap of its rival,
        // which is the old side's counterexample for the same property.
        let of_rivals: Vec<Fault> = invariants()
            .filter(|row| !replays(row, &old.system))
            .filter_map(|row| old.run.violated().find(|rival| rival.id == row.id))
            .flat_map(|rival| culprits(rival, &old.system))
            .collect();
        let of_kept: Vec<Fault> = invariants().flat_map(|row| culprits(row, &new.system)).collect();

        // A fault whose rule the change replaces can be closed on one side only.
        let shared = || open().filter(|fault| !self.overrides_any(&[*fault]));
        // A stall cannot be replayed to find its gap. So take every fault that is known to violate
        // a progress property, which is what `Goal::Lose` stands for.
        let stalls = |fault: &Fault| matches!(fault.info().caught.hit(), Some((Goal::Lose(_), _)));
        let has_stall = kept.iter().any(|row| is_stall(row));

        // The first choice that has any fault is taken.
        let choices: [Vec<Fault>; 4] = [
            open().filter(|fault| of_rivals.contains(fault)).collect(),
            shared().filter(|fault| of_kept.contains(fault)).collect(),
            shared().filter(|fault| has_stall && stalls(fault)).collect(),
            shared().filter(|_| !kept.is_empty()).collect(),
        ];
        choices.into_iter().find(|faults| !faults.is_empty()).unwrap_or_default()
    }
}

impl Side {
    fn search(job: &Job, limits: &Limits, search: &mut Search<'_>) -> Result<Self, ResumeError> {
        let run = vacuity::review(job, search(job, limits)?, limits);
        Ok(Self { system: System::new(job.protocol.clone(), job.scope()), run })
    }

    /// Unchanged rules are not searched for `seen-survives`. Their consumers read only what is
    /// committed, so `committed-survives` stands for it.
    fn violates(&self, property: &str) -> bool {
        let is_searched = self.run.properties.iter().any(|row| row.id == property);
        let stands_in = property == Property::SeenSurvives.id() && !is_searched;
        hits(&self.run, if stands_in { CommittedSurvives.id() } else { property })
    }

    fn holds(&self, property: &str) -> bool {
        self.run.properties.iter().any(|row| row.id == property && row.result == Outcome::Holds)
    }
}

/// The faults of Kafka by which some search violates a property.
fn harmful_faults() -> impl Iterator<Item = Fault> {
    Protocol::kafka().faults.into_iter().filter(|fault| fault.info().caught.hit().is_some())
}

/// The [`harmful_faults`] without which a counterexample does not replay.
fn culprits(row: &Row, system: &System) -> Vec<Fault> {
    let Some((property, path)) = Property::by_id(row.id).zip(row.path.as_ref()) else {
        return Vec::new();
    };
    let needed = Blame::of_violation(system, path, property).needed();
    harmful_faults().filter(|fault| needed.iter().any(|name| name == fault.info().name)).collect()
}

fn is_stall(row: &Row) -> bool {
    row.kind == Kind::Progress
}

fn rules_of(faults: &[Fault]) -> impl Iterator<Item = &'static str> {
    faults.iter().flat_map(|fault| fault.info().lines).map(|(rule, _)| *rule)
}

/// Closes faults with one-line rules, so that a command can repeat the search. The user's change
/// stays in force.
fn with_closed(protocol: &Protocol, closed: &[Fault]) -> Protocol {
    let changed = protocol.changed_rules();
    let mut protocol = protocol.clone();
    // The rule `IMPLIED` needs no line, because the line of `reached_log_start` sets it too.
    for rule in rules_of(closed).filter(|rule| !changed.contains(rule) && *rule != IMPLIED) {
        let correct = Form::of(rule).expect("each fault of Kafka has a line").correct;
        let line = Line::parse(&format!("{rule}: {correct}")).expect("a test parses each");
        // The line is refused if it would also replace a rule of the user's.
        protocol = line.add_to(protocol.clone()).unwrap_or(protocol);
    }
    protocol
}
