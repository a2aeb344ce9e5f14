//! Names the kind of a failure as `--episode` does.
//!
//! The names serve to report which kinds were planned, and which really happened.

use super::network::{CutEffect, Lane};
use super::plan::{Death, Links, Tamper, What};

impl What {
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Die { how: Death::Kill, at_call: None } => "kill",
            Self::Die { how: Death::Kill, .. } => "crash-at-write",
            Self::Die { how: Death::PowerLoss, .. } => "power-loss",
            Self::Die { how: Death::PowerLossWithHoles, .. } => "holes",
            Self::ShutDown => "shutdown",
            Self::ReplaceDisk => "replaced-disk",
            Self::FillDisk { .. } => "full-disk",
            Self::FailFlush { drops_pages: false, .. } => "failed-flush",
            Self::FailFlush { .. } => "dropped-pages",
            Self::Tamper { how, .. } => how.kind(),
            Self::ChangeVoters => "voter-change",
            Self::LoseMajority => "lost-majority",
            Self::MoveVoters => "moved-voters",
            Self::SlowFlushes { .. } => "slow-flush",
            Self::Hang(_) => "hung-disk",
            Self::Pause => "pause",
            Self::StallThreads { .. } => "slow-threads",
            Self::StepClock { .. } => "clock-step",
            Self::EndSession => "ended-session",
            Self::Lead => "leader-move",
            Self::Cut(Links { effect: CutEffect::Delay(_), .. }) => "delay",
            Self::Cut(Links { effect: CutEffect::Loss(_), .. }) => "packet-loss",
            Self::Cut(_) => "cut",
        }
    }

    /// The further kinds of this failure if it hits all brokers at once.
    pub fn total_kinds(&self) -> &'static [&'static str] {
        match self {
            Self::Die { how: Death::Kill, at_call: None } | Self::ShutDown => &["outage"],
            Self::Die { at_call: None, .. } => &["outage", "blackout"],
            Self::Cut(Links { effect: CutEffect::Loss(_), .. }) => &["lossy-network"],
            Self::Hang(_) => &["hung-disks-everywhere"],
            _ => &[],
        }
    }
}

impl Tamper {
    pub fn kind(self) -> &'static str {
        match self {
            Self::FlipBit { .. } => "flipped-bit",
            Self::RemoveFile { .. } => "missing-file",
            Self::RemoveLog { .. } => "missing-log",
            Self::LoseFolder { .. } => "dead-folder",
            Self::Unmount { .. } => "unmounted-folder",
            Self::Restore { .. } => "restored-backup",
            Self::RollBack { .. } => "silent-rollback",
            Self::FakeFlushes { .. } => "false-flush",
        }
    }
}

impl Links {
    /// The kind of a cut of these links that outlasts the other failures.
    pub fn lasting_kind(&self) -> &'static str {
        if self.lanes == [Lane::Brokers] { "lasting-cut-of-followers" } else { "lasting-cut" }
    }
}
