//! Draws the clusters in which walks are taken if the user names no scenario and no failure.

use klog_trace::Acks;
use klog_trace::action::Node;
use klog_trace::bounds::{Bounds, Budget, Clock, Elr, Interleaving, Unclean};
use levelwise::walks::Random;

use super::chooser::weight;
use crate::failure::Failure;
use crate::system::scope::Scope;

/// After this many clusters, the list repeats.
const DRAWS: usize = 512;

/// The budgets to draw from, for each of the few kinds of failure that a cluster has.
const BUDGETS: &[u8] = &[1, 2, 2, 3, 4];

/// Gives a wrong disk to a seventh of the clusters.
pub const SOME_WRONG_DISKS: &[Option<u8>] = &[None, None, None, None, None, None, Some(1)];

/// The sizes to draw from. One that is listed twice is twice as likely.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// Pairs of brokers and min ISR.
    clusters: &'static [(Node, u8)],
    records: &'static [u8],
    failures: &'static [u8],
    /// Whether three clusters in four have only a few kinds of failure. In the others, only the
    /// total limits a kind.
    draws_budgets: bool,
}

impl Sizes {
    /// Every size, and mostly the small ones, in which a walk meets a rare order soonest.
    pub const ANY: Self = Self {
        clusters: &[
            (2, 1),
            (2, 1),
            (2, 1),
            (2, 1),
            (2, 2),
            (2, 2),
            (2, 2),
            (2, 2),
            (2, 2),
            (3, 1),
            (3, 1),
            (3, 1),
            (3, 2),
            (3, 2),
            (3, 2),
            (3, 3),
            (4, 2),
            (4, 3),
            (5, 2),
            (5, 3),
        ],
        records: &[1, 2, 2, 2, 2, 3, 3, 5],
        failures: &[6, 6, 6, 10],
        draws_budgets: true,
    };

    /// For the walks beside exhaustive searches. Those leave out every large cluster, and the small
    /// ones with more than two records or failures.
    pub const BESIDE_SEARCHES: Self = Self {
        clusters: &[
            (2, 1),
            (2, 1),
            (2, 2),
            (2, 2),
            (3, 1),
            (3, 2),
            (3, 2),
            (3, 3),
            (4, 1),
            (4, 2),
            (4, 3),
            (5, 2),
            (5, 3),
            (5, 3),
            (5, 4),
        ],
        records: &[1, 2, 2, 3, 3, 4, 6],
        failures: &[6, 6, 8, 12],
        draws_budgets: true,
    };

    /// Five brokers and many failures, for single long walks.
    pub const LONG: Self = Self {
        clusters: &[(5, 1), (5, 2), (5, 2), (5, 3), (5, 3), (5, 4)],
        records: &[3, 4, 5],
        failures: &[10, 12, 16],
        draws_budgets: false,
    };

    /// Draws clusters. `resize` applies the sizes and settings that the user has given.
    ///
    /// The clusters take turns among the `choices` for their budget of wrong disks, in which `None`
    /// stands for no such budget. If the first choice is a budget, the caller wants wrong disks in
    /// every cluster.
    pub fn draw(
        self,
        seed: u64,
        resize: &dyn Fn(Bounds) -> Bounds,
        choices: &[Option<u8>],
    ) -> Vec<Scope> {
        let mut random = Random::new(seed, u64::MAX);
        let mut of_budgets = Random::new(seed, u64::MAX - 1);
        // The seed decides at which turn the settings begin.
        let first = random.below(1 << 24);
        let mut scopes = Vec::new();

        // Sizes and settings take turns, so that a few batches are enough to have each of them.
        for turn in first..first + DRAWS {
            let drawn = self.cluster(turn, random.pick(self.records));
            let failures = random.pick(self.failures);
            let mut wrong_disks = choices[turn % choices.len()];

            let mut bounds = Scope::each_kind(&resize(drawn.clone()), failures);
            if self.draws_budgets && !of_budgets.one_in(4) {
                bounds = with_drawn_budgets(&bounds, &mut of_budgets);
            }
            // Without the ELR, klog promises nothing about power losses, and has no safeguards. So
            // such a cluster has neither power losses nor wrong disks. If every cluster is to have
            // wrong disks, it gets its ELR back instead.
            if drawn.elr == Elr::Off && choices[0].is_some() {
                bounds.elr = Elr::On;
            } else if drawn.elr == Elr::Off {
                bounds.power_losses = 0;
                wrong_disks = None;
            }
            // Apply the user's settings again, since they override these budgets too.
            let bounds = resize(bounds);
            // Spare brokers have no replica at first, so at least one broker must be no spare.
            if bounds.spares >= bounds.brokers {
                continue;
            }

            // `Scope::any` returns up to four searches. Number 0 has neither deletions nor retries,
            // 1 has deletions, 2 has retries, and 3 has both. Each is listed as often as it is to
            // be likely.
            let variants = Scope::any(failures, &bounds, &[bounds.clock]);
            let variant = random.pick(&[0, 0, 0, 1, 1, 1, 1, 1, 1, 1, 2, 3]);
            scopes.push(variants[variant % variants.len()].clone().with_wrong_disks(wrong_disks));
        }
        scopes
    }

    /// Returns the cluster of this turn. Each unusual setting recurs with a period of its own. The
    /// periods are primes that divide the length of no list, so every combination comes up.
    fn cluster(self, turn: usize, records: u8) -> Bounds {
        // Stepping through the list by 7 makes consecutive turns differ in size.
        let (brokers, min_isr) = self.clusters[turn * 7 % self.clusters.len()];
        let mut cluster =
            Bounds { brokers, min_isr, records, acks: vec![Acks::All], ..Bounds::NOTHING };
        // Is true in `times` of every `period` turns.
        let is_due = |times: usize, period: usize| turn * times % period < times;

        if is_due(2, 11) {
            cluster.unclean = Unclean::Allowed;
        }
        if is_due(1, 13) {
            cluster.elr = Elr::Off;
        }
        if is_due(2, 17) {
            cluster.clock = Clock::Exact;
        }
        if is_due(1, 19) {
            cluster.acks = vec![Acks::None, Acks::Leader, Acks::All];
        }
        if is_due(1, 23) {
            cluster.interleaving = Interleaving::Full;
        }
        if is_due(3, 29) && brokers > 2 {
            cluster.spares = 1;
        }
        cluster
    }
}

/// Leaves a cluster up to five kinds of failure. Each then happens more often, so that two or three
/// of one kind are common (swarm testing, Groce et al. 2012).
fn with_drawn_budgets(most: &Bounds, random: &mut Random) -> Bounds {
    // Whether a cluster has these two is drawn with its variant.
    let is_of_variant = |kind| matches!(kind, Budget::Sends | Budget::Deletions);
    let mut kinds = Vec::new();
    for kind in Budget::ALL {
        if !is_of_variant(kind) && most.never_spent().all(|never| never != kind) {
            kinds.extend(std::iter::repeat_n(kind, weight(Failure::Budgeted(kind))));
        }
    }

    let mut drawn = [0; Budget::ALL.len()];
    for _ in 0..2 + random.below(4) {
        let budget = random.pick(BUDGETS);
        drawn[random.pick(&kinds) as usize] += budget;
    }
    most.with_budgets(
        |kind| if is_of_variant(kind) { most.budget(kind) } else { drawn[kind as usize] },
    )
}

/// Orders clusters by how much a reader of a trace must know: brokers first, then settings.
pub fn intricacy(scope: &Scope) -> (Node, usize) {
    let bounds = &scope.bounds;
    let unusual = [
        bounds.acks.len() > 1,
        bounds.clock == Clock::Exact,
        bounds.unclean == Unclean::Allowed,
        bounds.elr == Elr::Off,
        bounds.interleaving == Interleaving::Full,
        bounds.spares > 0,
        bounds.sends > 0,
        scope.wrong_disks.is_some(),
    ];
    (bounds.brokers, unusual.into_iter().filter(|is_so| *is_so).count())
}
