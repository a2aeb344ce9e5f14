//! Explores *orderly* runs, in which the cluster becomes idle after each failure and after the
//! produce.
//!
//! A failed broker returns only when the partition has no leader. As an exception, if the failures
//! include a zone failure, any failed broker may return before the record is produced.
//!
//! There are few orderly runs, so exploring them finds losses that are too deep for a search of all
//! interleavings. They contain hardly any races, so they cannot show that a configuration is safe.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use klog_trace::Action;

use super::failures::{FAILURES, Failure, Failures};
use super::settings::Settings;
pub use super::stage::Producers;
use super::stage::{Event, Outline, Stage};
use super::trial::Trial;

/// The orderly runs of one protocol and topic, for the rows and for the advice.
pub(super) struct Orderly<'a> {
    plain: Graph<'a>,
    /// The runs that begin with the leader alone in the ISR, although its followers have fetched
    /// the record. That start counts as one lag failure.
    after_late_lag: Graph<'a>,
}

/// The idle states of the cluster found so far, with equivalent ones stored once. They are reused
/// for all sets of failures.
struct Graph<'a> {
    settings: Settings,
    starts: Vec<Stage<'a>>,
    stages: Vec<Known<'a>>,
    /// For each outline, the index in `stages` of the stage that stands for it.
    numbers: BTreeMap<Outline, usize>,
}

/// A stage, with what has been computed about it.
struct Known<'a> {
    stage: Stage<'a>,
    producers: Producers,
    has_lost: bool,
    successors: BTreeMap<Event, Vec<usize>>,
}

/// For each kind in [`FAILURES`], how many failures may still happen.
type Remaining = [u8; FAILURES.len()];

/// A stage that the search has yet to expand.
struct Visit {
    /// The stage's index in [`Graph::stages`].
    number: usize,
    remaining: Remaining,
    /// The events that have led to the stage.
    events: Vec<Event>,
}

/// A run that loses the record.
struct LosingRun {
    is_acknowledged: bool,
    events: Vec<Event>,
}

/// The result for one set of failures, over the runs in which the cluster becomes idle after each
/// failure.
pub(super) struct Seen {
    /// Steps that lose a record that consumers could read, preferably an acknowledged one. The
    /// setup steps in [`Trial::starts`] are not included.
    pub loss: Option<Vec<Action>>,
    pub producers: Producers,
}

impl<'a> Orderly<'a> {
    /// Prepares to explore runs with the trial's protocol and settings. `trial` must be built with
    /// [`Failures::plenty`], because its model is reused for every set of failures.
    pub fn new(trial: &'a Trial) -> Self {
        let starts = Stage::starts(trial);
        let late = starts.iter().filter_map(Stage::after_late_lag).collect();
        Self {
            plain: Graph::new(trial.settings, starts),
            after_late_lag: Graph::new(trial.settings, late),
        }
    }

    pub fn explore(&mut self, set: &Failures) -> Seen {
        let seen = self.plain.explore(set);
        if seen.loss.is_some() || set.count(Failure::Lag) == 0 {
            return seen;
        }

        // No loss was found, and the set has a lag. Spend that lag on the other kind of start, in
        // which the followers leave the ISR only after they have fetched the record.
        let loss = self.after_late_lag.explore(&set.without(Failure::Lag)).loss;
        Seen { loss, ..seen }
    }
}

impl<'a> Graph<'a> {
    fn new(settings: Settings, starts: Vec<Stage<'a>>) -> Self {
        Self { settings, starts, stages: Vec::new(), numbers: BTreeMap::new() }
    }

    /// Searches the orderly runs with these failures, in breadth-first order.
    fn explore(&mut self, set: &Failures) -> Seen {
        // With ephemeral storage, this turns each shutdown into a lost disk.
        let set = &set.as_modelled(self.settings);
        let remaining = FAILURES.map(|(kind, ..)| set.count(kind));
        let mut queue = VecDeque::new();
        for start in self.starts.clone() {
            queue.push_back(Visit { number: self.number(start), remaining, events: Vec::new() });
        }

        let mut visited = BTreeSet::new();
        let mut losing = Vec::new();
        let mut producers = Producers::GoOn;
        while let Some(Visit { number, remaining, events }) = queue.pop_front() {
            let known @ Known { stage, .. } = &self.stages[number];
            // Keep the worst outcome for producers, which is the greatest. Judge it with at most
            // one lagging follower per lag failure. If all followers lag, nearly any setting blocks
            // producers.
            if stage.lagging() <= set.count(Failure::Lag) {
                producers = producers.max(known.producers);
            }

            if known.has_lost {
                losing.push(LosingRun { is_acknowledged: stage.run.acknowledged, events });
                continue;
            }
            // The run has only one record. If the leader refused it, nothing can be lost.
            if stage.run.is_refused && !stage.has_appended() {
                continue;
            }

            for (event, remaining) in next_events(stage, set, remaining) {
                for &number in self.successors(number, event) {
                    if visited.insert((number, remaining)) {
                        let events = [&events[..], &[event]].concat();
                        queue.push_back(Visit { number, remaining, events });
                    }
                }
            }
        }

        // Prefer the loss of an acknowledged record. The sort is stable, so short runs stay first.
        losing.sort_by_key(|run| !run.is_acknowledged);
        let loss = losing.iter().find_map(|run| self.losing_steps(&run.events));
        Seen { loss, producers }
    }

    /// Returns the index of the equivalent known stage. Adds the stage if there is none.
    fn number(&mut self, stage: Stage<'a>) -> usize {
        *self.numbers.entry(stage.outline()).or_insert_with(|| {
            let producers = stage.producers();
            let has_lost = stage.has_lost();
            self.stages.push(Known { stage, producers, has_lost, successors: BTreeMap::new() });
            self.stages.len() - 1
        })
    }

    fn successors(&mut self, number: usize, event: Event) -> &[usize] {
        if !self.stages[number].successors.contains_key(&event) {
            let stages = self.stages[number].stage.after(event);
            let numbers = stages.into_iter().map(|stage| self.number(stage)).collect();
            self.stages[number].successors.insert(event, numbers);
        }
        &self.stages[number].successors[&event]
    }

    /// Expands `events` into model steps that lose the record. Replays from the start, because a
    /// cached state may have been reached by different events.
    fn losing_steps(&self, events: &[Event]) -> Option<Vec<Action>> {
        let mut stages = self.starts.clone();
        for &event in events {
            let mut outlines = BTreeSet::new();
            let successors = stages.iter().flat_map(|stage| stage.after(event));
            stages = successors.filter(|stage| outlines.insert(stage.outline())).collect();
        }

        let losing = stages.into_iter().filter(Stage::has_lost).map(|stage| stage.run);
        let best = losing.min_by_key(|run| (!run.acknowledged, run.path.len()))?;
        Some(best.path)
    }
}

/// Returns the events to try in a stage, each with the failures that remain after it.
fn next_events(stage: &Stage<'_>, set: &Failures, remaining: Remaining) -> Vec<(Event, Remaining)> {
    let mut events = vec![(Event::Produce, remaining)];

    let may_return = !stage.has_leader() || (set.has_zone() && !stage.has_appended());
    if may_return {
        events.push((Event::Return, remaining));
    }

    for (index, &(kind, ..)) in FAILURES.iter().enumerate() {
        if remaining[index] > 0 {
            let mut fewer = remaining;
            fewer[index] -= 1;
            events.push((Event::Fail(kind), fewer));
        }
    }
    events
}
