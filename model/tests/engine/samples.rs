//! The expected counts of every sample model, checked against the naive search, stateright and the
//! engine.
//!
//! Each row of the tables below has a model's parameters, and then two arrays. The first holds the
//! distinct states, the generated states and the depth. The second holds, for each of the model's
//! three properties, the number of states on a shortest path to its violation or witness, or 0 if
//! there is none. The naive search compares whole states, so it is the reference.

use std::fmt::Debug;
use std::hash::Hash;
use std::ops::Range;

use klog_model_tests::samples::{
    Wire, beacons, dice, election, grid, jugs, mutex, parcels, relay, slide, tickets, tides,
};
use levelwise::stateright_actors::Stateright;
use levelwise::system::Actors;
use levelwise::{Hit, InternedSpace, Limits, Options, Outcome, Space};
use stateright::Model;
use stateright::actor::{Actor, ActorModel};

use crate::differences::is_fixed;
use crate::naive::{Counts, Summary, search, stateright_counts};

/// A sample model's expected results.
#[derive(Clone, Debug)]
struct Expectations {
    /// The model and its parameters.
    name: String,
    max_depth: Option<usize>,
    counts: Counts,
    /// For each property, the number of states on a shortest path to its violation or witness.
    firsts: [Option<usize>; 3],
    /// Whether stateright's hashes distinguish all states.
    collision_free: bool,
}

impl Expectations {
    /// Creates the expectations for an exhaustive search. A 0 in `firsts` means that the property
    /// has no violation or witness.
    fn new(model: &str, setup: &impl Debug, counts: [usize; 3], firsts: [usize; 3]) -> Self {
        let [unique, generated, depth] = counts;
        Self {
            name: format!("{model}: {setup:?}"),
            max_depth: None,
            counts: Counts { unique, generated, depth },
            firsts: firsts.map(|depth| Some(depth).filter(|depth| *depth > 0)),
            collision_free: true,
        }
    }

    /// Bounds the search at the expected depth.
    fn bounded(self) -> Self {
        Self { max_depth: Some(self.counts.depth), ..self }
    }

    fn collision_free(self, collision_free: bool) -> Self {
        Self { collision_free, ..self }
    }

    /// Returns the results that an exact search must have.
    fn summary<M: Model>(&self, model: &M) -> Summary {
        let properties = model.properties();
        assert_eq!(properties.len(), self.firsts.len(), "{}", self.name);
        let firsts = properties.iter().zip(self.firsts);
        let firsts = firsts.filter_map(|(property, first)| Some((property.name, first?)));
        Summary { counts: self.counts, firsts: firsts.collect() }
    }
}

/// A search under test, which is run on every sample model.
trait Subject {
    fn plain<M>(&mut self, known: &Expectations, model: M)
    where
        M: Model + Clone + Debug + Send + Sync + 'static,
        M::State: Clone + Debug + Ord + Hash + Send + Sync,
        M::Action: Clone + Debug + Ord + Hash + Send + Sync;

    fn actors<A, C, H>(&mut self, known: &Expectations, model: ActorModel<A, C, H>)
    where
        A: Actor + Clone + Debug + Send + Sync + 'static,
        A::Msg: Ord + Send + Sync,
        A::Timer: Ord + Send + Sync,
        A::State: Ord + Send + Sync,
        A::Storage: Ord + Send + Sync,
        A::Random: Send + Sync,
        C: Clone + Debug + Send + Sync + 'static,
        H: Clone + Debug + Ord + Hash + Send + Sync + 'static;
}

/// Runs every sample model that takes at most a second.
fn each_sample(subject: &mut impl Subject) {
    of_beacons(subject);
    of_tickets(subject);
    of_parcels(subject);
    of_relay(subject);
    of_dice(subject);
    of_tides(subject);
    of_election(subject);
    of_plain(subject);
}

/// Runs the sample models with more than a million states.
fn each_large_sample(subject: &mut impl Subject) {
    let setup = election::Setup::large();
    let known = Expectations::new("election", &setup, [1_317_869, 4_983_115, 27], [0, 7, 8]);
    subject.actors(&known, election::model(&setup));
    let setup = election::Setup::three(2, 1);
    let known = Expectations::new("election", &setup, [1_394_150, 3_957_646, 14], [0, 7, 8]);
    subject.actors(&known.bounded(), election::model(&setup));
}

fn of_beacons(subject: &mut impl Subject) {
    // Columns: stations, network, whether it is lossy, counts, path lengths.
    // The counts hold with and without `tagged`, which affects only stateright's hashes.
    let rows = [
        (2, Wire::Duplicating, false, [568, 2393, 12], [0, 4, 7]),
        (2, Wire::Duplicating, true, [4900, 24221, 16], [0, 4, 7]),
        // The stations are independent: 24 states each.
        (2, Wire::NonDuplicating, false, [24 * 24, 2017, 13], [0, 4, 7]),
        (3, Wire::NonDuplicating, false, [24 * 24 * 24, 72577, 19], [0, 4, 10]),
        (2, Wire::NonDuplicating, true, [1600, 7681, 13], [0, 4, 7]),
        (2, Wire::Ordered, false, [1024, 3585, 17], [0, 4, 7]),
        (2, Wire::Ordered, true, [1600, 8321, 13], [0, 4, 7]),
    ];
    for (stations, wire, lossy, counts, firsts) in rows {
        for tagged in [true, false] {
            let setup = beacons::Setup { stations, rounds: 1, patience: 1, tagged, wire, lossy };
            let known = Expectations::new("beacons", &setup, counts, firsts).collision_free(tagged);
            subject.actors(&known, beacons::model(&setup));
        }
    }
}

fn of_tickets(subject: &mut impl Subject) {
    // Columns: crashes, whether a machine stores its next number, counts, path lengths.
    let rows = [
        // Each machine has issued 0, 1 or 2 tickets, and any subset of those has arrived.
        (0, true, [(1 + 2 + 4) * (1 + 2 + 4), 113, 9], [0, 9, 1]),
        (0, false, [49, 113, 9], [0, 9, 1]),
        (1, true, [8464, 25393, 18], [0, 9, 2]),
        (1, false, [4624, 12241, 18], [7, 9, 2]),
        (2, true, [14812, 55017, 19], [0, 9, 3]),
        (2, false, [8092, 27881, 19], [7, 9, 3]),
    ];
    for (crashes, careful, counts, firsts) in rows {
        let setup = tickets::Setup { machines: 2, wanted: 2, crashes, careful };
        let known = Expectations::new("tickets", &setup, counts, firsts);
        subject.actors(&known, tickets::model(&setup));
    }
}

fn of_parcels(subject: &mut impl Subject) {
    // Columns: doors, parcels per door, network, whether it is lossy, counts, path lengths.
    let rows = [
        (2, 3, Wire::Duplicating, false, [5433, 24355, 16], [3, 5, 8]),
        (1, 3, Wire::Duplicating, true, [1752, 5357, 13], [3, 5, 5]),
        (2, 2, Wire::Duplicating, true, [7240, 28149, 17], [0, 4, 6]),
        // The doors are independent.
        (2, 3, Wire::NonDuplicating, false, [22 * 22, 1365, 13], [3, 0, 13]),
        (3, 3, Wire::NonDuplicating, false, [22 * 22 * 22, 45013, 19], [3, 0, 19]),
        (2, 3, Wire::NonDuplicating, true, [11040, 50649, 14], [3, 0, 13]),
        (2, 3, Wire::Ordered, false, [10 * 10, 241, 13], [0, 0, 13]),
        (3, 3, Wire::Ordered, false, [10 * 10 * 10, 3601, 19], [0, 0, 19]),
        (2, 3, Wire::Ordered, true, [3150, 11872, 14], [0, 0, 13]),
    ];
    for (doors, parcels, wire, lossy, counts, firsts) in rows {
        // On a lossless network, the misaddressed parcel stays in flight forever.
        let setup = parcels::Setup { doors, parcels, astray: true, wire, lossy };
        let known = Expectations::new("parcels", &setup, counts, firsts);
        subject.actors(&known, parcels::model(&setup));
    }
}

fn of_relay(subject: &mut impl Subject) {
    // Columns: runners, teams, legs, crashes, whether the network is lossy, counts, path lengths.
    let rows = [
        (3, 2, 3, 0, false, [1121, 2743, 13], [0, 3, 7]),
        (3, 2, 3, 0, true, [11056, 37501, 13], [0, 3, 7]),
        (2, 3, 2, 0, false, [3139, 6643, 13], [0, 4, 7]),
        (2, 3, 2, 0, true, [27668, 85321, 13], [0, 4, 7]),
        (2, 1, 2, 1, false, [4695, 11221, 18], [0, 2, 3]),
    ];
    for (runners, teams, legs, falls, lossy, counts, firsts) in rows {
        let setup = relay::Setup { runners, teams, legs, falls, lossy };
        let known = Expectations::new("relay", &setup, counts, firsts);
        subject.actors(&known, relay::model(&setup));
    }
}

fn of_dice(subject: &mut impl Subject) {
    // Columns: crashed players, counts, path lengths.
    let rows = [(0, [1220, 4357, 9], [0, 5, 5]), (1, [14112, 79069, 15], [0, 5, 5])];
    for (asleep, counts, firsts) in rows {
        for tagged in [true, false] {
            let setup = dice::Setup { players: 2, throws: 2, sides: 3, tagged, asleep };
            let known = Expectations::new("dice", &setup, counts, firsts).collision_free(tagged);
            subject.actors(&known, dice::model(&setup));
        }
    }
}

fn of_tides(subject: &mut impl Subject) {
    let rows = [
        (Wire::Duplicating, [195, 461, 7], [0, 6, 3]),
        (Wire::NonDuplicating, [2536, 4145, 11], [0, 6, 3]),
    ];
    for (wire, counts, firsts) in rows {
        let setup = tides::Setup { neighbours: 3, highest: 6, crowd: 12, wire };
        let known = Expectations::new("tides", &setup, counts, firsts);
        subject.actors(&known, tides::model(&setup));
    }
    let setup = tides::Setup { neighbours: 3, highest: 5, crowd: 8, wire: Wire::Ordered };
    let known = Expectations::new("tides", &setup, [1552, 4243, 19], [0, 5, 3]);
    subject.actors(&known, tides::model(&setup));
}

fn of_election(subject: &mut impl Subject) {
    // `three(terms, beats)` is a cluster of three servers, of which one may be down. They hold
    // elections for that many terms, and a leader sends that many further rounds of heartbeats.
    let three = election::Setup::three;
    let two = election::Setup { servers: 2, ..three(2, 0) };
    let calm = election::Setup { crashes: 0, ..three(2, 0) };
    let duplicating = election::Setup { wire: Wire::Duplicating, ..three(1, 0) };
    let ordered = election::Setup { wire: Wire::Ordered, ..three(1, 1) };

    // These are searched to the end.
    let whole = [
        (two, [1047, 2357, 16], [0, 0, 6]),
        (calm, [34470, 100_531, 17], [0, 7, 8]),
        (three(1, 0), [4116, 11980, 16], [0, 0, 8]),
        (three(1, 1), [66948, 226_810, 20], [0, 0, 8]),
        (duplicating, [8412, 43966, 15], [0, 0, 8]),
        (ordered, [41016, 160_516, 22], [0, 0, 10]),
    ];
    for (setup, counts, firsts) in whole {
        let known = Expectations::new("election", &setup, counts, firsts);
        subject.actors(&known, election::model(&setup));
    }

    // These are searched only to the depth in their counts.
    let lossy = election::Setup { lossy: true, ..three(1, 0) };
    // Repeated votes accumulate without bound.
    let forgetful = election::Setup { forgetful: true, ..three(1, 0) };
    let both = election::Setup { wire: Wire::Ordered, lossy: true, ..forgetful.clone() };
    let bounded = [
        (lossy, [19962, 82882, 11], [0, 0, 8]),
        (forgetful, [10857, 26665, 11], [9, 9, 8]),
        (both, [31080, 123_016, 11], [9, 9, 9]),
        (three(2, 1), [27744, 65911, 9], [0, 7, 8]),
    ];
    for (setup, counts, firsts) in bounded {
        let known = Expectations::new("election", &setup, counts, firsts).bounded();
        subject.actors(&known, election::model(&setup));
    }
}

fn of_plain(subject: &mut impl Subject) {
    // Columns: counters, their maximum, the maximum of their sum, counts, path lengths.
    // The third grid's boundary excludes the states whose sum exceeds 13.
    let grids = [
        (4, 0, u32::MAX, [1, 1, 1], [0, 1, 1]),
        (3, 9, u32::MAX, [1000, 2701, 28], [0, 10, 28]),
        (3, 9, 13, [500, 1246, 14], [0, 10, 0]),
    ];
    for (counters, top, sum, counts, firsts) in grids {
        let model = grid::Grid { counters, top, sum };
        subject.plain(&Expectations::new("grid", &model, counts, firsts), model);
    }

    // With `useless`, each of the six actions is a step even if it changes nothing.
    for (useless, counts) in [(false, [16, 59, 8]), (true, [16, 1 + 16 * 6, 8])] {
        let model = jugs::Jugs { sizes: [3, 5], wanted: 4, useless };
        subject.plain(&Expectations::new("jugs", &model, counts, [0, 3, 7]), model);
    }

    // Columns: width, height, counts, path lengths.
    let slides = [(3, 2, [360, 841, 22], [0, 4, 15]), (3, 3, [181_440, 483_841, 32], [0, 5, 31])];
    for (width, height, counts, firsts) in slides {
        let model = slide::Slide { width, height };
        subject.plain(&Expectations::new("slide", &model, counts, firsts), model);
    }

    // Columns: whether a process yields the turn, whether it checks the other's flag, counts, path
    // lengths.
    let mutexes = [
        (true, true, [20, 36, 6], [0, 0, 6]),
        (true, false, [32, 66, 9], [7, 0, 6]),
        (false, true, [30, 50, 6], [0, 5, 6]),
        (false, false, [32, 66, 7], [7, 0, 6]),
    ];
    for (polite, careful, counts, firsts) in mutexes {
        let model = mutex::Mutex { polite, careful };
        subject.plain(&Expectations::new("mutex", &model, counts, firsts), model);
    }
}

/// Checks the naive search against the recorded counts.
struct Naive;

impl Naive {
    fn check<M: Model>(known: &Expectations, model: &M)
    where
        M::State: PartialEq + Hash,
    {
        assert_eq!(search(model, known.max_depth), known.summary(model), "{}", known.name);
    }
}

impl Subject for Naive {
    fn plain<M>(&mut self, known: &Expectations, model: M)
    where
        M: Model,
        M::State: PartialEq + Hash,
    {
        Self::check(known, &model);
    }

    fn actors<A, C, H>(&mut self, known: &Expectations, model: ActorModel<A, C, H>)
    where
        A: Actor,
        A::Msg: Ord,
        A::Timer: Ord,
        H: Clone + Debug + PartialEq + Hash,
    {
        Self::check(known, &model);
    }
}

/// Runs stateright's search on the samples, and counts the states lost to hash collisions.
struct StaterightBfs {
    /// Whether this release of stateright no longer has the collisions.
    fixed: bool,
    /// How many states it has missed in all samples so far.
    missed: usize,
}

impl StaterightBfs {
    fn check<M>(&mut self, known: &Expectations, model: M)
    where
        M: Model + Send + Sync + 'static,
        M::State: Clone + PartialEq + Hash + Send + Sync,
        M::Action: Clone + PartialEq,
    {
        let counts = stateright_counts(model, known.max_depth);
        if known.collision_free || self.fixed {
            assert_eq!(counts, known.counts, "{}", known.name);
        } else {
            assert!(counts.unique < known.counts.unique, "{}", known.name);
            assert!(counts.generated < known.counts.generated, "{}", known.name);
            self.missed += known.counts.unique - counts.unique;
        }
    }
}

impl Subject for StaterightBfs {
    fn plain<M>(&mut self, known: &Expectations, model: M)
    where
        M: Model + Send + Sync + 'static,
        M::State: Clone + PartialEq + Hash + Send + Sync,
        M::Action: Clone + PartialEq,
    {
        self.check(known, model);
    }

    fn actors<A, C, H>(&mut self, known: &Expectations, model: ActorModel<A, C, H>)
    where
        A: Actor + Send + Sync + 'static,
        A::Msg: Ord + Send + Sync,
        A::Timer: Ord + Send + Sync,
        A::State: Send + Sync,
        A::Storage: Send + Sync,
        A::Random: Send + Sync,
        C: Send + Sync + 'static,
        H: Clone + Debug + PartialEq + Hash + Send + Sync + 'static,
    {
        self.check(known, model);
    }
}

#[test]
#[ignore = "slow"]
fn the_naive_search_matches_the_recorded_counts() {
    each_sample(&mut Naive);
}

#[test]
#[ignore = "slow"]
fn stateright_agrees_unless_fingerprints_collide() {
    let mut stateright = StaterightBfs { fixed: is_fixed(), missed: 0 };
    each_sample(&mut stateright);
    assert_eq!(stateright.fixed, stateright.missed == 0);
}

#[test]
#[ignore = "takes more than a minute, and 4 GB"]
fn all_agree_on_more_than_a_million_states() {
    each_large_sample(&mut Naive);
    each_large_sample(&mut StaterightBfs { fixed: is_fixed(), missed: 0 });
}

/// Checks the engine, with one thread and with three.
struct Engine {
    /// A sample is checked only if its number of states is in this range.
    sizes: Range<usize>,
    /// How many samples have been checked.
    models: usize,
}

fn summary(outcome: &Outcome) -> Summary {
    let first = |hit: Hit| hit.steps() + 1;
    let firsts = outcome.goals.iter().filter_map(|(goal, hit)| Some((&*goal.name, first((*hit)?))));
    // `Summary` needs static names, so they are leaked.
    let firsts = firsts.map(|(name, first)| (&*name.to_owned().leak(), first)).collect();
    let counts = Counts {
        unique: outcome.unique as usize,
        generated: outcome.counts.generated as usize,
        depth: outcome.depth as usize,
    };
    Summary { counts, firsts }
}

impl Engine {
    /// Searches a sample three times: with one thread, with three, and with another hash seed.
    /// `space` builds the sample's space for a seed.
    fn check<S: Space>(
        &mut self,
        known: &Expectations,
        expected: &Summary,
        space: impl Fn(u64) -> S,
    ) {
        if !self.sizes.contains(&known.counts.unique) {
            return;
        }
        self.models += 1;
        let depth = known.max_depth.map(|depth| depth as u32);
        let mut outcomes = [(1, 0), (3, 0), (1, 1)].map(|(threads, seed)| {
            let limits = Limits { depth, ..Limits::default() };
            let space = space(seed);
            let outcome =
                levelwise::search(&space, &Options { threads, limits, ..Options::default() });
            assert_eq!(&summary(&outcome), expected, "{} {threads} {seed}", known.name);
            assert_eq!(outcome.exhausted(), depth.is_none(), "{}", known.name);
            for (goal, hit) in &outcome.goals {
                let Some(hit) = *hit else { continue };
                let path = outcome.path(&space, hit).expect("a path");
                assert_eq!(path.steps.len(), hit.steps(), "{}: {}", known.name, goal.name);
            }
            outcome
        });

        // Threads change neither the coverage nor the position of any hit.
        let [one, three, _] = &mut outcomes;
        assert_eq!((&one.counts, &one.goals), (&three.counts, &three.goals), "{}", known.name);
    }
}

impl Subject for Engine {
    fn plain<M>(&mut self, known: &Expectations, model: M)
    where
        M: Model + Clone + Debug + Send + Sync + 'static,
        M::State: Clone + Debug + Ord + Hash + Send + Sync,
        M::Action: Clone + Debug + Ord + Hash + Send + Sync,
    {
        let expected = known.summary(&model);
        self.check(known, &expected, |seed| InternedSpace::new(model.clone(), seed));
    }

    fn actors<A, C, H>(&mut self, known: &Expectations, model: ActorModel<A, C, H>)
    where
        A: Actor + Clone + Debug + Send + Sync + 'static,
        A::Msg: Ord + Send + Sync,
        A::Timer: Ord + Send + Sync,
        A::State: Ord + Send + Sync,
        A::Storage: Ord + Send + Sync,
        A::Random: Send + Sync,
        C: Clone + Debug + Send + Sync + 'static,
        H: Clone + Debug + Ord + Hash + Send + Sync + 'static,
    {
        let expected = known.summary(&model);
        self.check(known, &expected, |seed| Actors::new(Stateright::new(model.clone()), seed));
    }
}

const SMALL: usize = 10_000;

#[test]
fn the_engine_counts_what_an_exact_search_counts_on_every_small_sample() {
    let mut engine = Engine { sizes: 0..SMALL, models: 0 };
    each_sample(&mut engine);
    assert!(engine.models > 40, "only {} models", engine.models);
}

#[test]
#[ignore = "slow"]
fn the_engine_counts_what_an_exact_search_counts_on_the_other_samples() {
    let mut engine = Engine { sizes: SMALL..usize::MAX, models: 0 };
    each_sample(&mut engine);
    assert!(engine.models > 0);
}
