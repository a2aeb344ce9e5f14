//! The moments at which a broker could have died, and what a recovery makes of each.

use klog::disk::{DataFate, EntryFate, MemDisk, Survives, Unflushed};
use klog::node::{Node, take_clean_shutdown};
use klog::replica::Config;
use klog::types::BrokerEpoch;
use klog_trace::BrokerView;
use klog_trace::action::Node as Id;

use super::journal::Journal;
use super::{Cluster, Fault, Process, config, observe};

/// How a broker ends, and what that leaves of what was not flushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The process dies: everything written stays.
    Process,
    /// The machine loses power: of each file's unflushed bytes so much stays, and the names of
    /// files are the old or the new ones.
    Power(Kept, EntryFate),
}

/// How much of the bytes that were not flushed a power loss leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    /// The files as they were flushed last: no cut happened either.
    Flushed,
    /// Every cut, and no byte.
    Nothing,
    /// The first half.
    Half,
    /// All but the last byte.
    NotTheLast,
    /// The first half, and zeros in the place of the rest.
    HalfAndZeros,
}

impl End {
    /// Each of them.
    pub const ALL: [Self; 11] = {
        use EntryFate::{AsFlushed, Changed};
        use Kept::{Flushed, Half, HalfAndZeros, NotTheLast, Nothing};
        [
            Self::Process,
            Self::Power(Flushed, AsFlushed),
            Self::Power(Flushed, Changed),
            Self::Power(Nothing, AsFlushed),
            Self::Power(Nothing, Changed),
            Self::Power(Half, AsFlushed),
            Self::Power(Half, Changed),
            Self::Power(NotTheLast, AsFlushed),
            Self::Power(NotTheLast, Changed),
            Self::Power(HalfAndZeros, AsFlushed),
            Self::Power(HalfAndZeros, Changed),
        ]
    };

    /// The disk as the next process finds it.
    pub fn of(self, disk: &MemDisk) -> MemDisk {
        let mut left = disk.clone();
        let Self::Power(kept, entry) = self else { return left };
        let fate = |file: &Unflushed<'_>| match kept {
            Kept::Flushed => DataFate::AsFlushed,
            Kept::Nothing => DataFate::Written(0),
            Kept::Half => DataFate::Written(file.written / 2),
            Kept::NotTheLast => DataFate::Written(file.written.saturating_sub(1)),
            Kept::HalfAndZeros => DataFate::ZeroFilled(file.written / 2),
        };
        left.power_loss(|file| Survives { data: fate(file), entry });
        left
    }
}

/// What a new process finds on a disk.
#[derive(Debug)]
pub struct Recovered {
    /// What its log, epochs and checkpoints are.
    pub view: BrokerView,
    /// Whether the disk says that the life before ended in order.
    pub clean: bool,
    /// How the disk stood while it was mended: the process could have died then, too.
    pub moments: Vec<MemDisk>,
}

/// Recovers what is on this disk (D3 to D5).
pub fn recover(disk: MemDisk, id: Id) -> Result<Recovered, Fault> {
    let mut disk = Journal::over(disk);
    let clean = take_clean_shutdown(&mut disk)?.is_some();
    let (node, _) = Node::open(disk, config(id, Config::new(BrokerEpoch(1))))?;
    let view = observe::broker_view(&node, None, None)?;
    Ok(Recovered { view, clean, moments: node.into_disk().take_moments() })
}

impl Cluster<Journal> {
    /// How the disk of this broker stood at every moment since this was asked last.
    pub fn moments(&mut self, id: Id) -> Vec<MemDisk> {
        match &mut self.broker(id).process {
            Some(Process::Up(node)) => node.disk_mut().take_moments(),
            Some(Process::Down(disk, _)) => disk.take_moments(),
            None => Vec::new(),
        }
    }

    /// How many records of its log this broker knows to be flushed; none if it does not run.
    pub fn flushed(&self, id: Id) -> Option<u64> {
        match &self.brokers[usize::from(id) - 1].process {
            Some(Process::Up(node)) => Some(node.log().flushed().0),
            _ => None,
        }
    }
}
