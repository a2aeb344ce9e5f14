//! Crashes a disk in every way, recovers it, and crashes it again during that recovery.
//!
//! Many steps of many traces leave the same disk. What a recovery finds depends on nothing else, so
//! each distinct disk is recovered once.

use std::collections::BTreeMap;
use std::rc::Rc;

use klog::storage::disk::{DataFate, EntryFate, MemDisk, Survival, TMP_SUFFIX, UnflushedFile};

use super::CrashPointCounts;
use crate::adapter::{Recovery, fingerprint, recover};

/// How a broker dies, which decides how much unflushed data survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashKind {
    /// The process crashes: everything written survives.
    Process,
    /// The machine loses power. The fields say what survives of each file's unflushed bytes and of
    /// unflushed directory entries.
    Power(SurvivingBytes, EntryFate),
}

/// How much of a file's unflushed data survives a power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SurvivingBytes {
    /// The file as last flushed; later truncations are undone too.
    Flushed,
    /// Truncations survive, appended bytes do not.
    Nothing,
    /// The first half of the unflushed bytes survives.
    Half,
    /// Every byte except the last survives.
    NotTheLast,
    /// The first half of the unflushed bytes survives, and the rest become zeros.
    HalfAndZeros,
}

impl CrashKind {
    /// A process crash and every kind of power loss.
    fn all() -> impl Iterator<Item = Self> {
        use SurvivingBytes::{Flushed, Half, HalfAndZeros, NotTheLast, Nothing};
        let power =
            [Flushed, Nothing, Half, NotTheLast, HalfAndZeros].into_iter().flat_map(|kept| {
                [EntryFate::AsFlushed, EntryFate::Changed].map(|entry| Self::Power(kept, entry))
            });
        std::iter::once(Self::Process).chain(power)
    }

    /// The disk as the next process finds it.
    fn apply(self, disk: &MemDisk) -> MemDisk {
        let mut after_crash = disk.plain_copy();
        let Self::Power(kept, entry) = self else { return after_crash };
        let data = |file: &UnflushedFile<'_>| match kept {
            // Recovery removes a temporary file unread, so one fate stands for all.
            _ if file.name.ends_with(TMP_SUFFIX) => DataFate::AsFlushed,
            SurvivingBytes::Flushed => DataFate::AsFlushed,
            SurvivingBytes::Nothing => DataFate::Written(0),
            SurvivingBytes::Half => DataFate::Written(file.written / 2),
            SurvivingBytes::NotTheLast => DataFate::Written(file.written.saturating_sub(1)),
            SurvivingBytes::HalfAndZeros => DataFate::ZeroFilled(file.written / 2),
        };
        after_crash.power_loss(|file| Survival { data: data(file), entry });
        after_crash
    }
}

/// One result of crashing a disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ending {
    /// Whether the broker crashed again during recovery.
    pub nested: bool,
    /// Whether either crash was a power loss.
    pub lost_power: bool,
    /// What the last recovery found, by its number in [`Recoveries::outcomes`].
    pub outcome: usize,
}

/// The distinct endings, each with a first crash that leads to it.
type Endings = Rc<BTreeMap<Ending, CrashKind>>;

/// A disk's fingerprint, and whether its recovery is interrupted too.
type Key = (u64, bool);

#[derive(Default)]
pub(super) struct Recoveries {
    pub counts: CrashPointCounts,
    /// Each distinct result of a recovery.
    pub outcomes: Vec<Result<Recovery, String>>,
    numbers: BTreeMap<Result<Recovery, String>, usize>,
    crashes: BTreeMap<Key, Endings>,
    starts: BTreeMap<Key, Endings>,
}

impl Recoveries {
    /// Returns all that can follow a crash at this moment.
    pub fn after_crash_at(&mut self, moment: &MemDisk) -> Endings {
        self.crash(moment, true)
    }

    fn crash(&mut self, moment: &MemDisk, is_first: bool) -> Endings {
        let key = (fingerprint(moment), is_first);
        if let Some(known) = self.crashes.get(&key) {
            return known.clone();
        }
        self.counts.moments += u64::from(is_first);

        let mut endings = BTreeMap::new();
        for crash in CrashKind::all() {
            for ending in self.recover(crash.apply(moment), is_first).keys() {
                let lost_power = ending.lost_power || crash != CrashKind::Process;
                endings.entry(Ending { lost_power, ..*ending }).or_insert(crash);
            }
        }
        self.crashes.entry(key).or_insert(Rc::new(endings)).clone()
    }

    fn recover(&mut self, mut disk: MemDisk, is_first: bool) -> Endings {
        let key = (fingerprint(&disk), is_first);
        if let Some(known) = self.starts.get(&key) {
            return known.clone();
        }
        self.counts.recoveries += 1;
        self.counts.nested += u64::from(!is_first);

        // A recovery writes too, and `moments` are the disk's states during the first one.
        if is_first {
            disk.record();
        }
        let (found, moments) = match recover(disk) {
            Ok((found, moments)) if is_first => (Ok(found), moments),
            Ok((found, _)) => (Ok(found), Vec::new()),
            Err(error) => (Err(format!("recovery fails: {error}")), Vec::new()),
        };
        let outcome = *self.numbers.entry(found).or_insert_with_key(|found| {
            self.outcomes.push(found.clone());
            self.outcomes.len() - 1
        });

        let ending = Ending { nested: !is_first, lost_power: false, outcome };
        let mut endings = BTreeMap::from([(ending, CrashKind::Process)]);
        for moment in moments {
            endings.extend(self.crash(&moment, false).iter());
        }
        self.starts.entry(key).or_insert(Rc::new(endings)).clone()
    }
}
