//! The fixed limits at which a broker begins to forget something, or to work in another way.
//!
//! A real cluster reaches them after months, and a test would never. So the simulator runs the same
//! code with [lower values](lowered), and counts how often each is reached. They are no settings.

use std::cell::Cell;
use std::collections::BTreeMap;

macro_rules! limits {
    ($($(#[$doc:meta])* $limit:ident $name:literal $usual:expr, $small:expr;)*) => {
        /// A fixed limit of the controller, the quorum or the log.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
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

            /// The lowest value with which a broker still works, and a short run reaches it.
            pub fn small(self) -> usize {
                match self { $(Self::$limit => $small,)* }
            }
        }
    };
}

limits! {
    /// The epoch starts that a partition keeps even if no replica needs them.
    KeptStarts "kept-starts" 32, 1;

    /// Above this number of producers, a partition forgets the least recently active half.
    Producers "producers" 10_000, 2;
    /// The bytes that are read, copied or written at a time when a log is rewritten or repaired.
    BufferBytes "buffer-bytes" 1 << 20, 128;
    /// The bytes that a segment's reader takes from the disk at a time.
    WindowBytes "window-bytes" 64 << 10, 128;
    /// A longer batch is loaded only after its checksum has confirmed its length.
    TrustedBatchBytes "trusted-batch-bytes" 8 << 20, 128;
    /// The default size of the cleaner's map of keys. A full map ends a round of compaction early.
    CleanerMapBytes "cleaner-map-bytes" 128 << 20, 256;
    /// Within a segment, the producer state is saved only after this many appended bytes.
    SummaryBytes "summary-bytes" 4 << 20, 1024;

    /// The quorum takes a snapshot after this many entries, and keeps a tenth of them for a
    /// follower that is only a little behind.
    SnapshotEntries "snapshot-entries" 2000, 20;
    /// A larger log of the quorum is replaced by a snapshot, even if it has few entries.
    QuorumLogBytes "quorum-log-bytes" 32 << 20, 8 << 10;
    /// An AppendEntries request gets no more entries once it reaches this size.
    AppendBytes "append-bytes" 1 << 20, 256;
    /// The longest entry of the quorum in which a flipped bit is repaired. Other damage is mistaken
    /// for one flipped bit with a probability of the entry's bits in 2^32: 1 in 131,072.
    RepairedBytes "repaired-bytes" 4 << 10, 32;
    /// How many proposals a member forwards at once, each on its own connection. It accepts four
    /// times as many connections from each other member.
    ForwardedProposals "forwarded-proposals" 32, 2;
    /// The connections that have not sent a `Hello`. At the limit the oldest is closed, so idle
    /// connections cannot lock a voter out.
    Strangers "strangers" 64, 2;
    /// The former addresses that are recorded for each member.
    FormerAddresses "former-addresses" 8, 1;
    /// The folder ids that are remembered for each member.
    FolderIds "folder-ids" 8, 1;
}

const COUNT: usize = Limit::ALL.len();

thread_local! {
    /// Each limit's lower value, or 0.
    static LOWERED: [Cell<usize>; COUNT] = const { [const { Cell::new(0) }; COUNT] };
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

    /// Counts that the limit has made a difference, if it has. Returns `is_reached`.
    pub fn count_if(self, is_reached: bool) -> bool {
        if is_reached {
            REACHED.with(|cells| cells[self as usize].update(|times| times + 1));
        }
        is_reached
    }

    /// Whether this amount is above the limit, which is counted.
    pub fn is_exceeded_by(self, amount: usize) -> bool {
        self.surplus(amount) > 0
    }

    /// By how much this amount is above the limit. Any surplus is counted.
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
        assert!(Limit::FolderIds.is_exceeded_by(9));
        let run = || [2, 3, 5].map(|amount| Limit::FolderIds.surplus(amount));
        let (surpluses, reached) = lowered(&[(Limit::FolderIds, 2)].into(), run);
        assert_eq!((surpluses, reached[&Limit::FolderIds]), ([0, 1, 3], 2));
        assert_eq!((Limit::FolderIds.value(), reached[&Limit::Producers]), (8, 0));
    }
}
