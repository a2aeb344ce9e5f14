//! The fixed limits at which a broker begins to forget something, or to work in another way.
//!
//! A real cluster reaches them after months, and a test would never. So the simulator runs the same
//! code with [lower values](lowered), and counts how often each is reached. They are no settings.

use std::cell::Cell;
use std::collections::BTreeMap;

/// Defines the enum [`Limit`], with one variant for each entry. For example:
///
/// ```text
/// Strangers { name: "strangers", usual: 64, small: 2 }
/// ```
///
/// This defines `Limit::Strangers` and adds it to [`Limit::ALL`]. Its methods [`Limit::name`],
/// [`Limit::usual`] and [`Limit::small`] return the three values.
macro_rules! limits {
    ($(
        $(#[$doc:meta])*
        $limit:ident { name: $name:literal, usual: $usual:expr, small: $small:expr }
    )*) => {
        /// A fixed limit of the controller, the quorum or the log.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Limit {
            $($(#[$doc])* $limit,)*
        }

        impl Limit {
            /// Every limit. A later version may append some.
            pub const ALL: &[Self] = &[$(Self::$limit),*];

            /// The name in the simulator's plans and reports.
            pub fn name(self) -> &'static str {
                match self { $(Self::$limit => $name,)* }
            }

            /// The value in `klog serve`.
            pub const fn usual(self) -> usize {
                match self { $(Self::$limit => $usual,)* }
            }

            /// The lowest value with which a broker still works. A short run reaches it.
            pub fn small(self) -> usize {
                match self { $(Self::$limit => $small,)* }
            }
        }
    };
}

limits! {
    /// The epoch starts that a partition keeps even if no replica needs them.
    KeptStarts { name: "kept-starts", usual: 32, small: 1 }

    /// Above this number of producers, a partition forgets the least recently active half, and
    /// refuses the batches that may be their retries.
    Producers { name: "producers", usual: 100_000, small: 2 }
    /// The bytes that are read, copied or written at a time when a log is rewritten or repaired.
    BufferBytes { name: "buffer-bytes", usual: 1 << 20, small: 128 }
    /// The bytes that a segment's reader takes from the disk at a time.
    WindowBytes { name: "window-bytes", usual: 64 << 10, small: 128 }
    /// A longer batch is loaded only after its checksum has confirmed its length.
    TrustedBatchBytes { name: "trusted-batch-bytes", usual: 8 << 20, small: 128 }
    /// The default size of the cleaner's map of keys. A full map ends a round of compaction early.
    CleanerMapBytes { name: "cleaner-map-bytes", usual: 128 << 20, small: 256 }
    /// Within a segment, the producer state is saved only after this many appended bytes.
    SummaryBytes { name: "summary-bytes", usual: 4 << 20, small: 1024 }

    /// The quorum takes a snapshot after this many entries, and keeps a tenth of them for a
    /// follower that is only a little behind.
    SnapshotEntries { name: "snapshot-entries", usual: 2000, small: 20 }
    /// A larger log of the quorum is replaced by a snapshot, even if it has few entries.
    QuorumLogBytes { name: "quorum-log-bytes", usual: 32 << 20, small: 8 << 10 }
    /// An AppendEntries request gets no more entries once it reaches this size.
    AppendBytes { name: "append-bytes", usual: 1 << 20, small: 256 }
    /// The longest entry of the quorum in which a flipped bit is repaired. Other damage is mistaken
    /// for one flipped bit with a probability of the entry's bits in 2^32: 1 in 131,072.
    RepairedBytes { name: "repaired-bytes", usual: 4 << 10, small: 32 }
    /// How many proposals a member forwards at once, each on its own connection. It accepts four
    /// times as many connections from each other member.
    ForwardedProposals { name: "forwarded-proposals", usual: 32, small: 2 }
    /// The connections that have not sent a `Hello`. At the limit the oldest is closed, so idle
    /// connections cannot lock a voter out.
    Strangers { name: "strangers", usual: 64, small: 2 }
    /// The former addresses that are recorded for each member.
    FormerAddresses { name: "former-addresses", usual: 8, small: 1 }
    /// The folder ids that are remembered for each member.
    FolderIds { name: "folder-ids", usual: 8, small: 1 }
}

const COUNT: usize = Limit::ALL.len();

thread_local! {
    /// Each limit's lowered value, at the index of its variant. 0 means that it is not lowered.
    static LOWERED: [Cell<usize>; COUNT] = const { [const { Cell::new(0) }; COUNT] };
    /// How often each limit has made a difference, at the index of its variant.
    static REACHED: [Cell<u64>; COUNT] = const { [const { Cell::new(0) }; COUNT] };
}

impl Limit {
    /// The value in force.
    pub fn value(self) -> usize {
        match LOWERED.with(|cells| cells[self as usize].get()) {
            0 => self.usual(),
            lowered => lowered,
        }
    }

    /// Counts that the limit has made a difference, if `is_reached`. Returns `is_reached`, so that
    /// the call can stand in a condition.
    pub fn count_if(self, is_reached: bool) -> bool {
        if is_reached {
            REACHED.with(|cells| cells[self as usize].update(|times| times + 1));
        }
        is_reached
    }

    /// Whether this amount is above the limit. If it is, the limit counts as reached.
    pub fn is_exceeded_by(self, amount: usize) -> bool {
        self.surplus(amount) > 0
    }

    /// By how much this amount is above the limit. If it is above, the limit counts as reached.
    pub fn surplus(self, amount: usize) -> usize {
        let surplus = amount.saturating_sub(self.value());
        self.count_if(surplus > 0);
        surplus
    }
}

/// Calls `run` with these values in force on this thread. Also returns how often each limit was
/// reached meanwhile.
pub fn lowered<T>(
    values: &BTreeMap<Limit, usize>,
    run: impl FnOnce() -> T,
) -> (T, BTreeMap<Limit, u64>) {
    /// Restores the usual values even if `run` panics.
    struct Restore;
    impl Drop for Restore {
        fn drop(&mut self) {
            LOWERED.with(|cells| cells.iter().for_each(|value| value.set(0)));
        }
    }

    let _restore = Restore;
    for (&limit, &value) in values {
        LOWERED.with(|cells| cells[limit as usize].set(value));
    }
    REACHED.with(|cells| cells.iter().for_each(|times| times.set(0)));

    let result = run();
    let reached = |limit: &Limit| (*limit, REACHED.with(|cells| cells[*limit as usize].get()));
    (result, Limit::ALL.iter().map(reached).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_lowered_and_counted_only_within_the_run() {
        // The usual value is 8. This excess precedes the run, so the run must not count it.
        assert!(Limit::FolderIds.is_exceeded_by(9));

        // With the limit lowered to 2, two of these three amounts exceed it.
        let run = || [2, 3, 5].map(|amount| Limit::FolderIds.surplus(amount));
        let (surpluses, reached) = lowered(&[(Limit::FolderIds, 2)].into(), run);
        assert_eq!((surpluses, reached[&Limit::FolderIds]), ([0, 1, 3], 2));

        // The usual value is back, and no other limit was counted.
        assert_eq!((Limit::FolderIds.value(), reached[&Limit::Producers]), (8, 0));
    }
}
