//! Explores *orderly* runs, in which the cluster becomes idle after each failure and after the
//! produce. Each such idle state is a *stage*.
//!
//! A failed broker returns only when the partition has no leader. As an exception, if the failures
//! include a zone failure, any failed broker may return before the record is produced.
//!
//! There are few orderly runs, so exploring them finds losses that are too deep for a search of all
//! interleavings. They contain hardly any races, so they cannot show that a configuration is safe.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use klog_terms::Action;

use super::failures::{FAILURES, Failure, Failures};
use super::settings::Settings;
pub use super::stage::Producers;
use super::stage::{Event, Outline, Stage};
use super::trial::Trial;

/// The orderly runs of one protocol and topic, for the rows and for the advice.
pub(super) struct Orderly<'a> {
    plain: Graph<'a>,
    /// The runs that begin with [`Stage::after_late_lag`], which counts as one lag failure.
    after_late_lag: Graph<'a>,
}

/// The idle states of the cluster found so far, with equivalent ones stored once. They are reused
/// for all sets of failures.
struct Graph<'a> {
    settings: Settings,
    starts: Vec<Stage<'a>>,
    stages: Vec<Known<'a>>,
    numbers: BTreeMap<Outline, usize>,
}

struct Known<'a> {
    stage: Stage<'a>,
    producers: Producers,
    has_lost: bool,
    successors: BTreeMap<Event, Vec<usize>>,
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
        Seen { loss: self.after_late_lag.explore(&set.without(Failure::Lag)).loss, ..seen }
    }
}

impl<'a> Graph<'a> {
    fn new(settings: Settings, starts: Vec<Stage<'a>>) -> Self {
        Self { settings, starts, stages: Vec::new(), numbers: BTreeMap::new() }
    }

    fn explore(&mut self, set: &Failures) -> Seen {
        let set = &set.as_modelled(self.settings);
        let (starts, all) = (self.starts.clone(), FAILURES.map(|row| set.count(row.0)));
        let start = |stage| (self.number(stage), all, Vec::new());
        let mut queue: VecDeque<_> = starts.into_iter().map(start).collect();
        let (mut seen, mut losing, mut producers) = (BTreeSet::new(), Vec::new(), Producers::GoOn);
        while let Some((number, left, events)) = queue.pop_front() {
            let known @ Known { stage, .. } = &self.stages[number];
            // Judge availability with at most one lagging follower per lag failure. If all
            // followers lag, nearly any setting blocks producers.
            if stage.lagging() <= set.count(Failure::Lag) {
                producers = producers.max(known.producers);
            }
            if known.has_lost {
                losing.push((!stage.run.acknowledged, events));
                continue;
            } else if stage.run.is_refused && !stage.has_appended() {
                continue;
            }
            let may_return = !stage.has_leader() || set.has_zone() && !stage.has_appended();
            let mut next = vec![(Event::Produce, left)];
            next.extend(may_return.then_some((Event::Return, left)));
            for (at, row) in FAILURES.iter().enumerate().filter(|it| left[it.0] > 0) {
                let mut left = left;
                left[at] -= 1;
                next.push((Event::Fail(row.0), left));
            }
            for (event, left) in next {
                let new =
                    self.successors(number, event).iter().filter(|it| seen.insert((**it, left)));
                queue.extend(new.map(|it| (*it, left, [&events[..], &[event]].concat())));
            }
        }
        losing.sort_by_key(|it| it.0);
        Seen { loss: losing.iter().find_map(|it| self.losing_steps(&it.1)), producers }
    }

    fn number(&mut self, stage: Stage<'a>) -> usize {
        *self.numbers.entry(stage.outline()).or_insert_with(|| {
            let (producers, has_lost) = (stage.producers(), stage.has_lost());
            self.stages.push(Known { stage, producers, has_lost, successors: BTreeMap::new() });
            self.stages.len() - 1
        })
    }

    fn successors(&mut self, number: usize, event: Event) -> &[usize] {
        if !self.stages[number].successors.contains_key(&event) {
            let stages = self.stages[number].stage.after(event);
            let numbers = stages.into_iter().map(|it| self.number(it)).collect();
            self.stages[number].successors.insert(event, numbers);
        }
        &self.stages[number].successors[&event]
    }

    /// Expands `events` into model steps that lose the record. Replays from the start, because a
    /// cached state may have been reached by different events.
    fn losing_steps(&self, events: &[Event]) -> Option<Vec<Action>> {
        let ends = events.iter().fold(self.starts.clone(), |stages, event| {
            let mut seen = BTreeSet::new();
            let next = stages.iter().flat_map(|it| it.after(*event));
            next.filter(|it| seen.insert(it.outline())).collect()
        });
        let losing = ends.into_iter().filter(Stage::has_lost).map(|it| it.run);
        losing.min_by_key(|run| (!run.acknowledged, run.path.len())).map(|run| run.path)
    }
}
