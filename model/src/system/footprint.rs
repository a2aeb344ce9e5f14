//! What each action reads and writes, so that the engine can memoize whole steps.
//!
//! Beyond its footprint a step reads of other brokers only whether they run and their leader epoch
//! (reachability, stale messages, metadata that concerns them). One that updates the ghost or
//! responds to a client also reads their logs, their delayed produces, and the client. The test
//! below, and `check --audit`, compare with a search that memoizes no step.

use std::hash::{Hash, Hasher};

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::trace::Budget;
use klog_trace::{Action, ProcessState};
use levelwise::fingerprint::of_value;
use levelwise::system::{Footprint, Summary};

use super::Partition;
use crate::network;
use crate::node::NodeState;

/// Queues are grouped in an 8 by 8 matrix of sender and receiver; see [`network::ends`].
pub(super) const MAX_BROKERS: Node = network::APPLIED - 1;
const RECORDS: u64 = 0x8040_2010_0804_0201;

pub(super) fn link(from: Node, to: Node) -> u64 {
    1 << (from * 8 + to)
}

/// Every queue from or to a node, with its metadata.
fn touching(node: Node) -> u64 {
    0xff << (node * 8) | 0x0101_0101_0101_0101 << node
}

impl Partition {
    #[inline]
    pub(super) fn footprint_of(&self, action: Action) -> Footprint {
        let node = |n: Node| 1 << n;
        let (controller, publishing) = (node(CONTROLLER), touching(CONTROLLER) | RECORDS);
        let mut consumes = None;
        let (actors, queues) = match action {
            // The follower may read an idle response.
            Action::DeliverFetch { from, to, .. } => {
                (node(from) | node(to), link(from, to) | link(to, from))
            }
            Action::DeliverFetchAnswer { from, to } => {
                let reads_again = !(self.actor.rules.sends_what_was_read)();
                (node(to) | u64::from(reads_again) << from, link(from, to))
            }
            Action::DeliverAlterPartitionAnswer { to } => (node(to), link(CONTROLLER, to)),
            Action::Produce { broker, .. } => (node(broker) | node(self.bounds.brokers + 1), 0),
            Action::Verdict { broker }
            | Action::TimeOut { broker }
            | Action::Checkpoint { broker }
            | Action::Flush { broker }
            | Action::DeleteRecords { broker, .. }
            | Action::LagCheck { broker }
            | Action::Tick { broker }
            | Action::Resend { broker }
            | Action::Truncate { broker } => (node(broker), 0),
            Action::ApplyMetadata { broker, records } => {
                consumes = Some((network::records_of(broker), records.into()));
                (node(broker), link(broker, network::APPLIED))
            }
            // Whether a proposal on a broken connection is stale depends on the controller.
            Action::Crash { broker }
            | Action::PowerLoss { broker, .. }
            | Action::Stop { broker } => (node(broker) | controller, touching(broker)),
            Action::Reset { one, other } => {
                (node(one) | node(other), link(one, other) | link(other, one))
            }
            Action::Restart { broker } => {
                (node(broker) | controller, touching(broker) | publishing)
            }
            Action::DeliverAlterPartition { .. }
            | Action::AskOldController { .. }
            | Action::Fence { .. }
            | Action::FenceRunning { .. }
            | Action::Unfence { .. }
            | Action::ShutDown { .. }
            | Action::Move { .. }
            | Action::ChangeMinIsr { .. }
            | Action::ControllerFailover
            | Action::StepDown => (controller, publishing),
            Action::ClockJump | Action::ClockSetback => {
                ((1..=self.bounds.brokers).map(node).sum(), 0)
            }
        };
        let mut packed = Packed(0);
        action.hash(&mut packed);
        Footprint {
            choice: packed.0,
            actors,
            queues,
            consumes,
            words: Budget::of(action).is_some(),
        }
    }
}

pub(super) fn summary(node: &NodeState) -> Summary {
    match node {
        NodeState::Controller(_) => Summary::default(),
        NodeState::Client(client) => Summary { narrow: 0, wide: client.produced.into() },
        NodeState::Broker(broker) => Summary {
            narrow: of_value(&(broker.life == ProcessState::Up, broker.role.epoch()), 0),
            wide: of_value(&(&broker.log, &broker.waiting), 0),
        },
    }
}

/// Packs an action into a number: a byte for its variant, counted from 1, and one for each field.
struct Packed(u64);

impl Hasher for Packed {
    fn finish(&self) -> u64 {
        self.0
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |packed, byte| packed << 8 | u64::from(*byte));
    }

    #[inline]
    fn write_isize(&mut self, variant: isize) {
        self.write(&[variant as u8 + 1]);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow::{Break, Continue};

    use klog_trace::trace::{Bounds, Interleaving};
    use levelwise::system::System as _;
    use levelwise::{Sink, Space};

    use super::*;
    use crate::bfs::Bfs;
    use crate::protocol::Protocol;
    use crate::system::System;
    use crate::{scenario, suite};

    /// All that a visit emits. Rows depend on the order of interning, so they are kept apart.
    #[derive(Default)]
    struct Emitted {
        open: u64,
        guards: [u32; 16],
        events: Vec<(&'static str, u64)>,
        rows: Vec<(u64, Vec<u32>)>,
    }

    impl Sink<Action> for Emitted {
        fn open(&self) -> u64 {
            self.open
        }
        fn hit(&mut self, goal: usize) {
            self.events.push(("state goal", goal as u64));
        }
        fn start(&mut self, _: u64, _: &[u32]) {}
        fn step(&mut self, _: usize, fingerprint: u64, row: &[u32], _: impl FnOnce() -> Action) {
            self.events.push(("successor", fingerprint));
            self.rows.push((fingerprint, row.to_vec()));
        }
        fn stays(&mut self, kind: usize, _: impl FnOnce() -> Action) {
            self.events.push(("stays", kind as u64));
        }
        fn leaves(&mut self, kind: usize, _: impl FnOnce() -> Action) {
            self.events.push(("leaves", kind as u64));
        }
        fn hit_step(&mut self, goal: usize) {
            self.events.push(("step goal", goal as u64));
        }
        fn refused(&mut self, guard: usize) {
            self.guards[guard] += 1;
        }
    }

    /// Visits states with and without memoized steps, and compares all that is emitted.
    fn compare(protocol: &Protocol, bounds: &Bounds, max_states: usize) {
        let fast = System::new(protocol.clone(), bounds.clone());
        let slow = System::new(protocol.clone(), bounds.clone()).without_step_memo();
        let (one, other) = (fast.space(), slow.space());
        assert!(one.system().has_footprints() && !other.system().has_footprints());
        let mut workers = (one.worker(), other.worker());
        let start = (fast.initial().row(), slow.initial().row());
        Bfs::default().explore((one.fingerprint(&start.0), start), |rows, at| {
            // As in a search, a goal on the successor is closed once it holds.
            let targets = other.system().target_goals();
            let open = !(targets & other.system().judge(&mut (), &other.state(&rows.1), targets));
            let [mut memoized, mut plain] =
                [open; 2].map(|open| Emitted { open, ..Emitted::default() });
            one.visit(&mut workers.0, &rows.0, &mut memoized);
            other.visit(&mut workers.1, &rows.1, &mut plain);
            assert_eq!(memoized.events, plain.events, "{:?} {bounds:?}", protocol.faults);
            assert_eq!(memoized.guards, plain.guards);
            for ((fingerprint, row), (_, twin)) in memoized.rows.into_iter().zip(plain.rows) {
                assert_eq!(one.fingerprint(&row), fingerprint, "the edits give that state");
                if let Some(number) = at.discover((), fingerprint) {
                    at.enqueue(number, (row, twin));
                }
            }
            if at.number < max_states { Continue(()) } else { Break(()) }
        });
    }

    fn compare_the_suite(max_states: usize) {
        for job in suite::suite().iter().map(suite::SuiteRun::job) {
            let unbounded = job.protocol.faults.iter().any(|fault| fault.can_be_unbounded());
            compare(&job.protocol, &job.bounds, if unbounded { 10_000 } else { max_states });
        }
        let bounds = scenario::by_name("one-crash").expect("a scenario").bounds;
        let bounds = Bounds { interleaving: Interleaving::Full, leader_epochs: 3, ..bounds };
        compare(&Protocol::kafka(), &bounds, max_states);
    }

    #[test]
    fn memoized_steps_match_executed_ones_near_the_start_of_every_run() {
        compare_the_suite(20_000);
    }

    #[test]
    #[ignore = "takes minutes"]
    fn memoized_steps_match_executed_ones_in_millions_of_states() {
        compare_the_suite(2_500_000);
    }
}
