//! Counts what a search has made happen, because a pass is worth only that.

use std::ops::AddAssign;

use klog_trace::searched::Wants;
use serde::Serialize;

/// The most timers of a replica.
pub const MOST_TIMERS: usize = 16;

macro_rules! counts {
    ($($(#[$what:meta])* $count:ident,)*) => {
        /// How many steps of each kind a search has taken. A failure or a timer counts only if it
        /// has changed a broker, or made it send something.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
        pub struct Reach {
            $($(#[$what])* pub $count: u64,)*
            /// The timers, in the order of the greeting.
            pub timers: [u64; MOST_TIMERS],
        }

        impl AddAssign for Reach {
            fn add_assign(&mut self, other: Self) {
                $(self.$count += other.$count;)*
                for (sum, count) in self.timers.iter_mut().zip(other.timers) {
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
}

impl Reach {
    /// Why a search that has reached only this is vacuous, with the remedy. `more` names the flags
    /// that make the search larger.
    pub(crate) fn gap(&self, wants: &Wants, more: &str) -> Option<String> {
        let idle_timer = wants.timers.iter().zip(self.timers).find(|(_, count)| *count == 0);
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
        } else if let Some((name, _)) = idle_timer {
            unheeded(&format!("the timer `{}`", name.escape_default()))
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
