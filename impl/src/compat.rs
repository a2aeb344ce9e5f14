//! What exists only so that released programs keep working: former names and closed types.
//!
//! Each module here is re-exported by the module it is named after. This module uses the rest of
//! the crate, and never the other way around.
//!
//! A *closed* type is an enum that was released with a fixed list of variants. Programs match on it
//! exhaustively, so it can never grow.

pub mod wire;

use klog_core::compat::{Effect, Input};

use crate::replica::Replica;
use crate::replica::io::ReplicaEffect;
use crate::witness::Watch;

/// The modules that were released at the top of the crate, such as `klog::log`.
pub mod root {
    pub use crate::cli::{compare, demo, dump, operator};
    pub use crate::storage::{data, disk, log};
}

pub mod demo {
    /// Former name of [`EpochLookup`](crate::cli::demo::EpochLookup).
    #[deprecated(note = "renamed to `EpochLookup`")]
    pub type EpochAnswer = crate::cli::demo::EpochLookup;

    /// Former name of [`FetchStep`](crate::cli::demo::FetchStep).
    #[deprecated(note = "renamed to `FetchStep`")]
    pub type Fetched = crate::cli::demo::FetchStep;
}

pub mod disk {
    pub use crate::storage::disk::AfterFault as Then;

    /// Former name of [`FaultyDisk`](crate::storage::disk::FaultyDisk).
    #[deprecated(note = "renamed to `FaultyDisk`")]
    pub type Faulty<D> = crate::storage::disk::FaultyDisk<D>;

    /// Former name of [`Survival`](crate::storage::disk::Survival).
    #[deprecated(note = "renamed to `Survival`")]
    pub type Survives = crate::storage::disk::Survival;

    /// Former name of [`UnflushedFile`](crate::storage::disk::UnflushedFile).
    #[deprecated(note = "renamed to `UnflushedFile`")]
    pub type Unflushed<'a> = crate::storage::disk::UnflushedFile<'a>;
}

pub mod dump {
    /// Former name of [`TornTail`](crate::cli::dump::TornTail).
    #[deprecated(note = "renamed to `TornTail`")]
    pub type Torn = crate::cli::dump::TornTail;
}

pub mod log {
    /// Former name of [`TornTail`](crate::storage::log::TornTail).
    #[deprecated(note = "renamed to `TornTail`")]
    pub type Cut = crate::storage::log::TornTail;

    /// Former name of [`BatchLocation`](crate::storage::log::BatchLocation).
    #[deprecated(note = "renamed to `BatchLocation`")]
    pub type Placed = crate::storage::log::BatchLocation;

    /// Former path of items in [`crate::storage::log::checkpoint`].
    #[deprecated(note = "merged into `log::checkpoint`")]
    pub mod epochs_file {
        pub use crate::storage::log::checkpoint::{
            EPOCHS_FILE, EpochStart, read_epochs as read, write_epochs as write,
        };
    }

    /// Former path of items in [`crate::storage::log::checkpoint`].
    #[deprecated(note = "merged into `log::checkpoint`")]
    pub mod hw_file {
        pub use crate::storage::log::checkpoint::{
            HW_FILE, Offsets, RECOVERY_POINT_FILE, read_offsets as read, write_offsets as write,
        };
    }

    /// Former path of items in [`crate::storage::log::checkpoint`].
    #[deprecated(note = "merged into `log::checkpoint`")]
    pub mod shutdown_file {
        pub use crate::storage::log::checkpoint::{
            SHUTDOWN_FILE, take_clean_shutdown as take, write_clean_shutdown as write,
        };
    }
}

pub mod replica {
    /// Former path of items in [`crate::replica::log_state`].
    #[deprecated(note = "merged into `replica::log_state`")]
    pub mod epochs {
        pub use crate::replica::log_state::{CacheChange, EpochCache};
    }

    /// Former path of items in [`crate::replica::leader`].
    #[deprecated(note = "merged into `replica::leader`")]
    pub mod fetch {
        pub use crate::replica::leader::{Isolation, check_epoch, isolation_of};
    }

    /// Former path of items in [`crate::replica::leader`].
    #[deprecated(note = "merged into `replica::leader`")]
    pub mod pending {
        pub use crate::replica::leader::{IsrGate, Verdict};

        /// Former name of [`DelayedProduce`](crate::replica::leader::DelayedProduce).
        #[deprecated(note = "renamed to `DelayedProduce`")]
        pub type Waiting = crate::replica::leader::DelayedProduce;

        /// Former name of [`DelayedProduces`](crate::replica::leader::DelayedProduces).
        #[deprecated(note = "renamed to `DelayedProduces`")]
        pub type WaitingProduces = crate::replica::leader::DelayedProduces;
    }

    /// Former path of items in [`crate::replica::isr`].
    #[deprecated(note = "merged into `replica::isr`")]
    pub mod progress {
        pub use crate::replica::isr::{LeoChange, Observation, Progress};
    }

    /// Former path of items in [`crate::replica::follower`].
    #[deprecated(note = "merged into `replica::follower`")]
    pub mod truncation {
        pub use crate::replica::follower::truncation_offset;
    }

    /// Former path of items in [`crate::replica::leader`].
    #[deprecated(note = "merged into `replica::leader`")]
    pub mod watermark {
        pub use crate::replica::leader::advance_hw;
    }
}

impl Watch<'_> {
    /// [`Self::handled`] for the closed [`Input`] and [`Effect`]. It records one step of a replica
    /// in the process log, which `conform accept` checks against the model. `records` are the
    /// batches that came with the input, and `after` is the replica after the step.
    pub fn step(self, input: &Input, records: &[u8], effects: &[Effect], after: &Replica) {
        let effects: Vec<_> = effects.iter().cloned().map(ReplicaEffect::from).collect();
        self.handled(&input.clone().into(), records, &effects, after);
    }
}

pub mod node {
    use crate::node::{ControllerNode, Leadership, Node, Outgoing, Peer};
    use crate::replica::io::RequestId;
    use crate::storage::disk::Disk;
    use crate::wire::CorrelationId;

    pub use crate::node::{Direction as Way, InFlightRequest as Sent, Leadership as Standing};

    impl<D: Disk> Node<D> {
        /// Former name of [`Node::request_lost`].
        #[deprecated(note = "renamed to `request_lost`")]
        pub fn lost(&mut self, id: CorrelationId, now_ms: i64, out: &mut Vec<Outgoing>) {
            self.request_lost(id, now_ms, out);
        }

        /// Former name of [`Node::requester`].
        #[deprecated(note = "renamed to `requester`")]
        pub fn asker(&self, request: RequestId) -> Option<(Peer, CorrelationId)> {
            self.requester(request)
        }

        /// Former name of [`Node::with_disk`].
        #[deprecated(note = "renamed to `with_disk`")]
        pub fn over<E: Disk>(&self, disk: E) -> Node<E> {
            self.with_disk(disk)
        }
    }

    impl ControllerNode {
        /// Former name of [`ControllerNode::leadership`].
        #[deprecated(note = "renamed to `leadership`")]
        pub fn standing(&self) -> Leadership {
            self.leadership()
        }
    }
}
