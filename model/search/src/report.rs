//! One run and its report: every property and witness of a scenario under a protocol.
//!
//! Each goal is one [`Row`] of the report. A property of the kind `Witness` is a loss that the
//! configuration may allow, so finding it is no violation.

mod cutoff;
pub mod walks;

use std::time::Instant;

use klog_trace::Action;
use klog_trace::ActionKind;
use klog_trace::Elections;
use klog_trace::acks::weak_acks;
use klog_trace::bounds::Bounds;
use klog_trace::property::{Kind, Property};
use levelwise::{Bound, ResumeError};
use schemars::JsonSchema;
use serde::Serialize;

pub use self::cutoff::Cutoff;
pub use crate::Counts;
use crate::job::Findings;
pub use crate::job::{Expectation, Job, Method, Subject};
use crate::memory::peak_rss_bytes;
use crate::system::Partition;
use crate::system::scope::Scope;
use crate::walks::Searches;
use crate::{Files, Goal, Limits, ModelPanic, SearchResult, Statistics, job};

/// The result for one property or witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// A property without a counterexample in an exhausted state space.
    Holds,
    /// A property with a counterexample.
    Violated,
    /// A witness with a path.
    Witnessed,
    /// No path was found. If the search was exhaustive, a witness with this result is unreachable.
    /// A bounded search proves nothing. Nor does a progress check in which steps leave the bounds.
    NotFound,
}

impl Outcome {
    /// The result for one goal. `settled` means that the space was exhausted and nothing depends on
    /// states beyond the bounds.
    pub fn of(kind: Kind, hit: bool, settled: bool) -> Self {
        match (kind, hit) {
            (Kind::Always | Kind::Progress, true) => Self::Violated,
            (Kind::Witness, true) => Self::Witnessed,
            (Kind::Always | Kind::Progress, false) if settled => Self::Holds,
            (_, false) => Self::NotFound,
        }
    }
}

/// One row of a report.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct Row {
    /// Property or witness id.
    pub id: &'static str,
    /// `always`, `witness` or `progress`.
    #[schemars(with = "String")]
    pub kind: Kind,
    /// The expression, if the row is an invariant that the user has stated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expression: Option<String>,
    /// What the search found.
    pub result: Outcome,
    /// The expected result, if there is one.
    pub expected: Option<Outcome>,
    /// Length of the shortest path that was expected, in transitions.
    pub expected_steps: Option<usize>,
    /// Length of the shortest path, in transitions.
    pub steps: Option<usize>,
    /// If the path ends in a cycle, the first step of that cycle.
    pub round_from: Option<usize>,
    /// The file the path was recorded to.
    pub trace: Option<String>,
    /// The path itself, where it can be recorded.
    #[serde(skip)]
    pub path: Option<Vec<Action>>,
    /// The path, one sentence per step.
    #[serde(skip)]
    pub told: Option<Vec<String>>,
}

impl Row {
    /// Whether the row is a property that was neither proven nor violated.
    pub fn is_open(&self) -> bool {
        self.kind != Kind::Witness && self.result == Outcome::NotFound
    }

    /// Whether this row is as expected. An unknown path length matches any expected length.
    pub fn as_expected(&self) -> bool {
        let has_result = self.expected.is_none_or(|expected| expected == self.result);
        let has_length = match (self.steps, self.expected_steps) {
            (Some(steps), Some(expected)) => steps == expected,
            _ => true,
        };
        has_result && has_length
    }
}

/// The report of one run. Repeating the run gives the same report, except for `seconds`,
/// `peak_rss_bytes`, `memo_hit_rate`, `spilled_bytes` and `resumed_levels`.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct Report {
    /// The scenario's name.
    pub scenario: String,
    /// The protocol's name.
    pub protocol: String,
    /// The names of the faults, then those of custom rules as `own:NAME`.
    pub faults: Vec<String>,
    /// Those of `faults` that the protocol's name does not stand for.
    #[serde(skip)]
    pub added: Vec<String>,
    /// The results apply only within these bounds.
    pub bounds: Bounds,
    /// A limit on all failures together (`--failures`). The first send of a batch is no failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures: Option<u8>,
    /// The budget of disks that go wrong unnoticed (`--wrong-disks`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wrong_disks: Option<u8>,
    /// The values of `--kept-starts` and `--forced-elections`, unless both are the default.
    #[serde(skip_serializing_if = "Elections::are_usual")]
    pub elections: Elections,
    /// Whether symmetry reduction was applied (`--symmetry`).
    pub symmetry: bool,
    /// Whether the search kept sets of states. If so, `generated`, `depth` and `actions` are lower
    /// bounds, and a witness may have no `steps`.
    pub symbolic: bool,
    /// Present if the run took random walks. Then `generated` counts their steps, `unique` is 0,
    /// and a path need not be the shortest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub walks: Option<WalkFigures>,
    /// `exhausted` or `bounded`.
    pub verdict: &'static str,
    /// What ended a bounded search.
    #[schemars(with = "Option<String>")]
    pub bounded_by: Option<Cutoff>,
    /// Generated states, the initial one included.
    pub generated: u64,
    /// Distinct states.
    pub unique: u64,
    /// The number of breadth-first levels. The initial state is level 1.
    pub depth: u64,
    /// Wall time.
    pub seconds: f64,
    /// Peak resident set size of the process so far; 0 if the system does not report it.
    pub peak_rss_bytes: u64,
    /// Every property and witness.
    pub properties: Vec<Row>,
    /// Transitions by kind of action.
    pub actions: Counts,
    /// The failures that happened in the search, named as in `actions`. `check` fills this in.
    pub tried: Vec<&'static str>,
    /// The rules that the search has asked, if the protocol has a change.
    #[serde(skip)]
    pub asked: Vec<&'static str>,
    /// What makes an exhausted search vacuous: `acknowledged` if no write succeeded, each requested
    /// failure that never happened, or `failure` if none did, and each changed rule that was never
    /// asked. Walks have `change` if they did not reach the facts for which a changed rule acts.
    /// `premise` says that one of a user's invariant was never true. `check` fills this in.
    pub unreached: Vec<&'static str>,
    /// How often each guard rejected a request or step; empty if the engine does not count this.
    pub refused: Counts,
    /// States discovered but not expanded because a limit was reached; 0 unless the search is
    /// bounded. Stateright's checker does not count them.
    pub boundary_cut: Option<u64>,
    /// States reached through more failures than the protocol claims to survive: an unclean
    /// election, or min ISR brokers losing the same committed record. The properties still apply
    /// there, but not to the records that were lost.
    pub outside_claim: u64,
    /// States after a property has left out some record, by reason; empty if the engine does not
    /// count them.
    pub exempt: Counts,
    /// Upper bound on the probability of a fingerprint collision: n² / 2⁶⁵.
    pub collision_probability: f64,
    /// The hit rate of the cache of actor reactions; none if the engine has no such cache. It
    /// varies between runs, because each thread has its own cache.
    pub memo_hit_rate: Option<f64>,
    /// The comparison with a second search under another fingerprint seed, if there was one.
    pub audit: Option<Audit>,
    /// A panic of the model, which ended the search.
    pub panic: Option<ModelPanic>,
    /// Bytes spilled to disk (measured).
    pub spilled_bytes: u64,
    /// Levels restored from a checkpoint; 0 if the search was not resumed.
    pub resumed_levels: u64,
    /// An I/O error. Either it ended the search (see `bounded_by`), or the checkpoint is out of
    /// date.
    pub disk: Option<String>,
    /// Why the workers of a distributed search did not finish.
    #[serde(skip)]
    pub trouble: Option<String>,
    /// The depth limit that the suite sets for this run, if any.
    #[serde(skip)]
    pub levels: Option<u32>,
}

impl Report {
    /// The report of a search that began at `started`; `kinds` and `guards` name its counters.
    #[expect(clippy::disallowed_methods, reason = "it measures how long a run takes")]
    pub fn new(
        subject: Subject,
        figures: Statistics,
        (kinds, guards): (&[&'static str], &[&'static str]),
        properties: Vec<Row>,
        started: Instant,
    ) -> Self {
        let Subject {
            scenario,
            protocol,
            faults,
            added,
            bounds,
            failures,
            wrong_disks,
            elections,
            ..
        } = subject;
        let counts = |names: &[&'static str], counts: &[u64]| -> Counts {
            names.iter().copied().zip(counts.iter().copied()).collect()
        };
        Self {
            scenario,
            protocol,
            faults,
            added,
            bounds,
            failures,
            wrong_disks,
            elections,
            symmetry: false,
            symbolic: false,
            walks: None,
            verdict: if figures.bound.is_some() { "bounded" } else { "exhausted" },
            bounded_by: figures.bound.map(Cutoff::from),
            generated: figures.generated,
            unique: figures.unique,
            depth: figures.depth,
            seconds: started.elapsed().as_secs_f64(),
            peak_rss_bytes: peak_rss_bytes(),
            properties,
            actions: counts(kinds, &figures.actions),
            tried: Vec::new(),
            asked: Vec::new(),
            unreached: Vec::new(),
            refused: counts(guards, &figures.refused),
            boundary_cut: figures.left,
            outside_claim: 0,
            exempt: Counts::new(),
            collision_probability: levelwise::fingerprint::collision_bound(figures.unique),
            memo_hit_rate: figures.memo.map(levelwise::MemoStats::hit_rate),
            audit: None,
            panic: figures.panic,
            spilled_bytes: figures.spilled,
            resumed_levels: figures.resumed,
            disk: figures.disk,
            trouble: figures.trouble,
            levels: None,
        }
    }

    /// What the search covered.
    pub fn scope(&self) -> Scope {
        let scope = Scope::new(self.bounds.clone(), self.failures);
        scope.with_wrong_disks(self.wrong_disks).with_elections(self.elections)
    }

    /// Whether every row that has an expected result shows that result.
    pub fn as_expected(&self) -> bool {
        self.properties.iter().all(Row::as_expected)
    }

    fn lengths(&self) -> Vec<(&'static str, Option<usize>)> {
        self.properties.iter().map(|row| (row.id, row.steps)).collect()
    }

    /// Marks an exhausted search as bounded, so that no property is said to hold.
    pub fn bound_by(&mut self, reason: Cutoff) {
        self.verdict = "bounded";
        self.bounded_by = Some(reason);
        for row in self.properties.iter_mut().filter(|row| row.result == Outcome::Holds) {
            row.result = Outcome::NotFound;
        }
    }

    /// Whether every state within the bounds was explored.
    pub fn exhausted(&self) -> bool {
        self.bounded_by.is_none()
    }

    /// Whether the space was exhausted, or the search's single goal was found.
    pub fn complete(&self) -> bool {
        self.exhausted() || self.bounded_by == Some(Cutoff::Goal)
    }

    /// Whether the run is complete, or reached its planned depth ([`Self::levels`]).
    pub fn as_far_as_asked(&self) -> bool {
        let at_level = self.bounded_by == Some(Cutoff::Depth);
        self.complete() || (at_level && self.levels.map(u64::from) == Some(self.depth))
    }

    /// The violated rows, in the order of the properties.
    pub fn violated(&self) -> impl Iterator<Item = &Row> {
        self.properties.iter().filter(|row| row.result == Outcome::Violated)
    }

    /// Returns the row that reports a lost record, including a loss caused by more failures than
    /// replication tolerates.
    pub fn loss(&self) -> Option<&Row> {
        let is_loss =
            |row: &&Row| row.result == Outcome::Witnessed && Property::by_id(row.id).is_some();
        self.properties.iter().find(is_loss)
    }

    /// Adds the comparison with a second search under another fingerprint seed.
    #[must_use]
    pub fn audited_by(self, second: &Self) -> Self {
        // Searches bounded by time or memory may stop at different points.
        let comparable = self.complete() && second.complete();
        let same = (self.unique, self.generated, self.depth, self.lengths())
            == (second.unique, second.generated, second.depth, second.lengths());
        let audit = match (comparable, same) {
            (false, _) => Audit::Cut,
            (true, true) => Audit::Same,
            (true, false) => Audit::Differs,
        };
        Self {
            audit: Some(audit),
            seconds: self.seconds + second.seconds,
            spilled_bytes: self.spilled_bytes + second.spilled_bytes,
            disk: self.disk.or_else(|| second.disk.clone()),
            ..self
        }
    }
}

/// What random walks have reached.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct WalkFigures {
    /// The value of `--seed`.
    pub seed: u64,
    /// The number of walks.
    pub walks: u64,
    /// How many of them ended with a committed record.
    pub committing: u64,
    /// In how many of them a deposed leader's response truncated a last copy, as it does under the
    /// unchanged rules without epoch starts. If the change truncates more, that is a violation.
    pub excused: u64,
    /// The number of steps in which the change acted. Null if the changed rules equal the unchanged
    /// ones.
    pub acted: Option<u64>,
    /// The searches from where the walks saw the change act.
    pub searches: Searches,
    /// The facts for which a changed rule would act, and which no walk has reached.
    pub unmet: Vec<Unmet>,
    /// The most brokers of a cluster.
    pub brokers: u8,
    /// The highest min ISR with which a cluster began.
    pub min_isr: u8,
    /// The most records that clients could produce.
    pub records: u8,
    /// The most failures that happened in one walk.
    pub failures: u8,
    /// The highest leader epoch.
    pub leader_epoch: u8,
    /// The properties that were no longer checked once the unchanged rules had violated them too.
    pub shared: Vec<&'static str>,
}

/// One way in which a changed rule would give another answer than the unchanged one.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct Unmet {
    /// The name of the rule.
    pub rule: &'static str,
    /// The smallest such facts, as in `leo = 30, hw = 0`.
    pub facts: String,
}

/// The comparison of two searches with different fingerprint seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Audit {
    /// Both searches found the same state counts, depth and path lengths.
    Same,
    /// The searches differ. The cause is a fingerprint collision, an action that wrongly declares
    /// what it reads and writes, or a nondeterministic model.
    Differs,
    /// One search was bounded, so the two cannot be compared.
    Cut,
}

/// Runs a job, and reports the shortest path to each goal that is hit.
///
/// Fails if the search cannot start, which happens only with spill or checkpoint files.
pub fn run(job: &Job, limits: &Limits, files: &Files) -> Result<Report, ResumeError> {
    run_once(job, limits, files, false)
}

/// Runs a job twice, and compares the results. The second search uses another fingerprint seed and
/// does not memoize steps.
pub fn run_twice(job: &Job, limits: &Limits, files: &Files) -> Result<Report, ResumeError> {
    let first = run(job, limits, files)?;
    Ok(first.audited_by(&run_once(job, limits, files, true)?))
}

#[expect(clippy::disallowed_methods, reason = "it measures how long a run takes")]
fn run_once(
    job: &Job,
    limits: &Limits,
    files: &Files,
    is_audit: bool,
) -> Result<Report, ResumeError> {
    let started = Instant::now();
    let Findings { goals, found, asked } = job::search(job, limits, files, is_audit)?;
    let properties = goals.into_iter().map(|goal| row(job, &found, goal)).collect();
    let counter_names = (ActionKind::NAMES, &Partition::guard_names()[..]);
    // A search for all goals ends at one only if a violation has limited its number of states.
    let ended_at_violation =
        job.only.and_then(Goal::of).is_none() && found.figures.bound == Some(Bound::Goal);

    let mut report =
        Report::new(job::subject(job), found.figures, counter_names, properties, started);
    if ended_at_violation {
        report.bounded_by = Some(Cutoff::Violation);
    }
    if found.is_symbolic {
        report.symbolic = true;
        report.collision_probability = 0.0;
    }
    let SearchResult { outside_claim, exempt, .. } = found;
    Ok(Report { outside_claim, exempt, asked, symmetry: job.symmetry, ..report })
}

fn row(job: &Job, found: &SearchResult, goal: Goal) -> Row {
    let (id, kind) = goal.row();
    let steps = found.length(goal);
    let is_settled = found.figures.bound.is_none() && !found.open.contains(&goal);
    let expected = job.expected.as_ref().and_then(|expectation| expected(expectation, goal));
    let cycle = found.rounds.iter().find(|(lost, _)| *lost == goal);

    let mut path = found.path(goal).cloned();
    if goal == Goal::Violate(Property::DataLoss)
        && let Some(path) = &mut path
    {
        weaken_acks(path, &job.bounds);
    }

    Row {
        id,
        kind,
        expression: None,
        result: Outcome::of(kind, found.has_hit(goal), is_settled),
        expected: expected.map(|(outcome, _)| outcome),
        expected_steps: expected.and_then(|(_, steps)| steps),
        steps,
        // A counterexample to progress may end in a cycle. `stem` is the number of steps before it,
        // and steps count from 1.
        round_from: cycle.map(|(_, stem)| stem + 1),
        trace: None,
        told: path.as_ref().map(|path| path.iter().map(ToString::to_string).collect()),
        path,
    }
}

/// What a row must show, and in how many steps; `None` if nothing is expected of it.
#[deny(clippy::wildcard_enum_match_arm)]
fn expected(expectation: &Expectation, goal: Goal) -> Option<(Outcome, Option<usize>)> {
    let is_listed = expectation.violated.iter().any(|(violated, _)| *violated == goal);
    match goal {
        // Nothing is expected of a loss that the configuration may allow.
        Goal::Violate(property) if property.kind() == Kind::Witness => None,
        // The run is expected to violate something else, which may entail a violation of this
        // property. So expect nothing of it, unless it is one that every search checks.
        Goal::Violate(property)
            if !property.is_invariant() && !is_listed && !expectation.violated.is_empty() =>
        {
            None
        }
        // The run stops at its only goal, so it settles no other.
        Goal::Violate(_) | Goal::Lose(_) if expectation.only.is_some_and(|only| only != goal) => {
            None
        }
        Goal::Violate(_) | Goal::Lose(_) => {
            match expectation.violated.iter().find(|(violated, _)| *violated == goal) {
                Some(&(_, steps)) => Some((Outcome::Violated, Some(steps))),
                None => Some((Outcome::Holds, None)),
            }
        }
        Goal::Witness(witness) => {
            expectation.witnesses.contains(&witness).then_some((Outcome::Witnessed, None))
        }
    }
}

/// Shows a loss with the weaker `acks` setting, if the bounds have one. The path stays valid,
/// because states do not record a produce's acks, and a shortest path completes no delayed produce.
fn weaken_acks(path: &mut [Action], bounds: &Bounds) {
    let Some(weak) = weak_acks(&bounds.acks) else { return };
    for action in path {
        if let Action::Produce { acks, .. } = action {
            *acks = weak;
        }
    }
}
