//! Counts what a search has made happen, because a pass is worth only that.

use std::ops::AddAssign;

use klog_trace::searched::Wants;
use serde::Serialize;

/// The most timers of a replica.
pub const MOST_TIMERS: usize = 16;

/// The most actions of an operator, and the most kinds of work.
pub const MOST_NAMES: usize = 8;

macro_rules! counts {
    ($($(#[$what:meta])* $count:ident,)*) => {
        /// How many steps of each kind a search has taken. A failure or a timer counts only if it
        /// has changed a broker, or made it send something.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
        pub struct Reach {
            $($(#[$what])* pub $count: u64,)*
            /// The timers, in the order of the greeting.
            pub timers: [u64; MOST_TIMERS],
            /// The operator's actions, in the order of their names.
            pub actions: [u64; MOST_NAMES],
            /// The kinds of work, in the order of the greeting.
            pub work: [u64; MOST_NAMES],
        }

        impl AddAssign for Reach {
            fn add_assign(&mut self, other: Self) {
                $(self.$count += other.$count;)*
                let sums = self.timers.iter_mut().chain(&mut self.actions).chain(&mut self.work);
                let counts = other.timers.into_iter().chain(other.actions).chain(other.work);
                for (sum, count) in sums.zip(counts) {
                    *sum += count;
                }
            }
        }
    };
}

counts! {
    /// A record is acknowledged.
    acknowledgements,
    /// A broker begins to lead an epoch.
    elections,
    /// A broker drops or replaces entries.
    truncations,
    /// The newest leader commits, and another broker has led before.
    commits_after_a_failover,
    /// A broker commits, while another one shows committed entries too.
    comparisons,
    /// The failures end, and a new write is acknowledged.
    recoveries,
    /// That happens although a minority stays down.
    recoveries_of_a_majority,
    /// The failures end, and a member that was behind gets all that is committed.
    catch_ups,
    /// A fair run is cut short, because a change of voters has left no majority running.
    runs_without_a_majority,
    /// No other goal is pursued from a state, because it may be in the stall that is accepted.
    accepted_stalls,
    /// A read is served.
    reads,
    /// A broker compacts its log, or installs a snapshot.
    snapshots,
    /// A message arrives before another of its link.
    overtakings,
    /// Restarts.
    restarts,
    /// A broker sees that a link has broken.
    broken_links,
    /// Lag checks.
    lag_checks,
    /// Power losses.
    power_losses,
    /// Messages that arrive, and stay on their link.
    duplicates,
    /// A broker dies within a step.
    crashes,
    /// A step has more writes than those at which a crash is tried.
    longer_steps,
}

impl Reach {
    /// The kind, the name and the count of each input that the user has named.
    pub(crate) fn by_name<'a>(
        &self,
        wants: &'a Wants,
    ) -> impl Iterator<Item = (&'static str, &'a String, u64)> + use<'a> {
        let of = |kind| move |(name, count)| (kind, name, count);
        let timers = wants.timers.iter().zip(self.timers).map(of("timer"));
        let actions = wants.actions.keys().zip(self.actions).map(of("action"));
        timers.chain(actions).chain(wants.work.iter().zip(self.work).map(of("work")))
    }

    /// Why a search that has reached only this is vacuous, with the remedy. `more` names the flags
    /// that make the search larger.
    pub(crate) fn gap(&self, wants: &Wants, more: &str) -> Option<String> {
        let idle = self.by_name(wants).find(|(.., count)| *count == 0);
        let unheeded = |input: &str| {
            format!(
                "{input} never changed a broker; handle it, show its effect in the state or a \
                 digest, take it out of the greeting"
            )
        };

        let gap = if self.acknowledgements == 0 {
            "no record was acknowledged; send an `ack` for each commit".into()
        } else if wants.power_losses && self.power_losses == 0 {
            unheeded("the input `power-loss`")
        } else if wants.duplicates && self.duplicates == 0 {
            unheeded("a duplicate")
        } else if let Some((kind, name, _)) = idle {
            unheeded(&format!("the {kind} `{}`", name.escape_default()))
        } else if wants.reads && self.reads == 0 {
            "no read was served; respond with `served`, take `reads` out of the greeting".into()
        } else if wants.writes > 0 && self.crashes == 0 {
            "no broker died within a step; respond with `writes`, take it out of the greeting"
                .into()
        } else if self.commits_after_a_failover == 0 {
            "no failover was completed; let a second broker lead and commit".into()
        } else if self.comparisons == 0 {
            "no two logs were compared; show `log` and `hw` on every broker".into()
        } else {
            return None;
        };
        Some(format!("{gap}, or raise {more}"))
    }
}
