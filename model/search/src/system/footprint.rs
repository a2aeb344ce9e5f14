//! What each action reads and writes, so that the engine can memoize whole steps.
//!
//! The tests below and `check --audit` verify these footprints against a search that memoizes no
//! step.
//!
//! The engine executes a step once for each value of its footprint, and then reuses the result. So
//! a footprint must include all that the step reads:
//!
//! | field | what it includes |
//! |---|---|
//! | `actors` | the whole state of these nodes, with one bit for each |
//! | `peers` | only the `exposed` summary of these nodes |
//! | `others` | the `narrow` summary of every other node |
//! | `queues` | these queues of the network, with one bit for each |
//! | `tails` | only the newest item of these queues |
//! | `consumes` | the first items of one queue, which the step removes |
//! | `words` | the budgets of failures |
//!
//! The guards read the summary `enabling`, and the test for stale messages reads `narrow`. The
//! history variables read `wide` of every node, and also `exposed` of a node that the step changes.

use std::hash::{Hash, Hasher};

use klog_model::broker::{leaderless_epoch, report};
use klog_model::node::NodeState;
use klog_model::rules::Knowledge;
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::bounds::Budget;
use klog_trace::view::Role;
use klog_trace::{Action, BrokerView, ClientResponse, ControllerView, ProcessState};
use levelwise::fingerprint::{mix, of_value};
use levelwise::system::{Footprint, Summary};

use super::Partition;
use crate::system::budgets::Budgets;
use crate::system::network::{self, Flight};
use crate::system::state::State;

/// The largest number of brokers that footprints support. A set of queues is a `u64` with one bit
/// per sender and receiver, which allows only 8 node ids; see [`network::ends`].
pub(super) const MAX_BROKERS: Node = network::APPLIED - 1;

// A set of queues is an 8 by 8 matrix of bits, with one byte for each sender.

/// The queues of metadata records. Each counts as a queue from its broker to itself, so they form
/// the diagonal.
const RECORDS: u64 = 0x8040_2010_0804_0201;

/// The mask of the queues from one node to another.
pub(super) fn link(from: Node, to: Node) -> u64 {
    1 << (from * 8 + to)
}

/// The mask of every queue from or to a node, including its metadata queues.
fn touching(node: Node) -> u64 {
    let from_node = 0xff << (node * 8);
    let to_node = 0x0101_0101_0101_0101 << node;
    from_node | to_node
}

impl Partition {
    /// Returns `None` for an action that is never memoized. That is always sound, only slower.
    ///
    /// Each arm of the `match` gives the nodes that the action reads or writes, and then the
    /// queues. Both are bit masks.
    #[inline]
    pub(super) fn footprint_of(&self, action: Action) -> Option<Footprint> {
        let node_bit = |n: Node| 1 << n;
        let controller = node_bit(CONTROLLER);
        let controller_queues = touching(CONTROLLER);
        let mut consumes = None;
        let mut peers = 0;

        let (actors, queues) = match action {
            // If the response only makes the follower fetch again, it may be delivered within this
            // step, so the step also reads the follower's state.
            Action::DeliverFetch { from, to, .. } => {
                peers = node_bit(from);
                (node_bit(to), link(from, to) | link(to, from))
            }
            Action::DeliverFetchAnswer { from, to } => {
                // Under bug B08, the leader reads the records again at delivery.
                let reads_again = !self.actor.rules.sends_what_was_read();
                let leader = if reads_again { node_bit(from) } else { 0 };
                (node_bit(to) | leader, link(from, to))
            }
            Action::DeliverAlterPartitionAnswer { to } => {
                // A reduction rewrites the metadata records that this response overtakes.
                let overtaken = if self.erases_unread { link(to, to) } else { 0 };
                (node_bit(to), link(CONTROLLER, to) | overtaken)
            }
            Action::Produce { broker, .. } => {
                let client = node_bit(self.bounds.brokers + 1);
                (node_bit(broker) | client, 0)
            }
            // With the safeguards against wrong disks, the controller keeps a history of the
            // epochs. These actions then reach it too, and can make it publish metadata. Without
            // them, a deletion is a step of the leader alone, as in the next arm.
            Action::BeginEpoch { broker }
            | Action::Object { broker }
            | Action::ReportRecords { broker }
            | Action::DeleteRecords { broker, .. }
                if self.actor.keeps_history =>
            {
                (node_bit(broker) | controller, controller_queues)
            }
            Action::Verdict { broker }
            | Action::Send { broker, .. }
            | Action::TimeOut { broker }
            | Action::Checkpoint { broker }
            | Action::Flush { broker }
            | Action::DeleteRecords { broker, .. }
            | Action::LagCheck { broker }
            | Action::Tick { broker }
            | Action::Resend { broker }
            | Action::Truncate { broker } => (node_bit(broker), 0),
            Action::ApplyMetadata { broker, records } => {
                // The second mask stands for the image that the broker has applied last, which is
                // stored as a queue to the dummy node `APPLIED`.
                consumes = Some((network::records_of(broker), records.into()));
                (node_bit(broker), link(broker, network::APPLIED))
            }
            // These actions break connections. They also read the controller's partition epoch,
            // which decides whether a proposal on a broken connection is stale.
            Action::Crash { broker }
            | Action::PowerLoss { broker, .. }
            | Action::Stop { broker } => (node_bit(broker) | controller, touching(broker)),
            Action::Reset { one, other } => {
                (node_bit(one) | node_bit(other), link(one, other) | link(other, one))
            }
            Action::Restart { broker } => {
                (node_bit(broker) | controller, touching(broker) | controller_queues)
            }
            Action::DeliverAlterPartition { .. }
            | Action::AskOldController { .. }
            | Action::Fence { .. }
            | Action::FenceRunning { .. }
            | Action::Unfence { .. }
            | Action::ShutDown { .. }
            | Action::Move { .. }
            | Action::ChangeMinIsr { .. }
            | Action::Reassign { .. }
            | Action::ControllerFailover
            | Action::StepDown => (controller, controller_queues),
            Action::ClockJump | Action::ClockSetback => {
                let all_brokers = (1..=self.bounds.brokers).map(node_bit).sum();
                (all_brokers, 0)
            }
            // These actions are not memoized.
            Action::ElectByLogs
            | Action::ForceElection { .. }
            | Action::CompleteReassignment
            | Action::AlterDisk { .. }
            | Action::Object { .. }
            | Action::ReportRecords { .. }
            | Action::BeginEpoch { .. }
            | Action::Snapshot { .. }
            | Action::RollBack { .. } => return None,
        };

        // A step of the controller also reads the brokers and the tails of their metadata queues.
        // These decide whether a new metadata record is queued for a broker.
        let involves_controller = actors & controller != 0;
        let may_publish = queues & controller_queues == controller_queues;
        Some(Footprint {
            choice: pack(action),
            actors,
            peers,
            others: involves_controller,
            queues,
            tails: if may_publish { RECORDS } else { 0 },
            consumes,
            words: Budget::spent_by(action).is_some(),
        })
    }

    /// Hashes an action with the states of the nodes that it reads, and with what it delivers. The
    /// hash is valid only within one search.
    #[inline]
    pub(crate) fn distinct_step(&self, state: &State<'_>, action: Action) -> u64 {
        let read_actors = match self.footprint_of(action) {
            Some(footprint) => footprint.actors | footprint.peers,
            None => u64::MAX,
        };
        let nodes = (0..state.actors()).filter(|node| read_actors >> node & 1 != 0);
        let delivered = network::delivered_item(state, action).map(Flight::number);
        let numbers = nodes.map(|node| state.local_number(node)).chain(delivered);
        numbers.fold(mix(pack(action)), |hash, number| mix(hash ^ u64::from(number)))
    }

    /// Hashes the parts of a node's state that the engine's caches use as keys.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn summary_of(&self, node: &NodeState) -> Summary {
        match node {
            NodeState::Controller(controller) => self.summary_of_controller(controller),
            NodeState::Client(client) => {
                let enabling = (client.produced < self.bounds.plain_records()).into();
                Summary { enabling, ..Summary::default() }
            }
            NodeState::Broker(broker) => self.summary_of_broker(broker),
        }
    }

    fn summary_of_controller(&self, controller: &ControllerView) -> Summary {
        let ControllerView { image, old, last_known_elr, dispute, .. } = controller;
        let exposed = of_value(&(image, dispute), 0);

        // Each group of fields counts only while an action that reads it can be enabled, so that
        // more states share a summary.
        let candidates = (&image.isr, image.elr.len(), image.replica_count());
        let move_targets = (self.bounds.moves > 0).then_some(candidates);
        let basics = (&image.brokers, image.leader, move_targets, image.min_isr, old.is_some());
        let for_reassigning =
            (self.bounds.reassignments > 0).then_some((&image.assignment, &image.isr));
        let may_be_forced = self.elections.forced > 0 && image.leader.is_none();
        let awaits_election = image.has_no_candidate() || may_be_forced;
        let for_electing = awaits_election.then_some((exposed, last_known_elr));
        let for_completing = image.is_reassigning().then_some(exposed);
        let for_reports = image.history.map(|history| (history, image.leader_epoch));
        let enabling = (basics, for_reassigning, for_electing, for_completing, for_reports);

        Summary {
            enabling: of_value(&enabling, 0),
            wide: of_value(&image.assignment, 0),
            exposed,
            ..Summary::default()
        }
    }

    fn summary_of_broker(&self, broker: &BrokerView) -> Summary {
        let is_up = broker.life == ProcessState::Up;
        let epoch = broker.role.epoch();

        // A summary does not know whose state it is. Broker 1 stands for all, unless ids matter.
        let last_id = if self.actor.rules.reads(Knowledge::Id) { self.bounds.brokers } else { 1 };
        let budgets = Budgets::of(&self.bounds);
        let mut own_actions = Vec::new();
        for id in 1..=last_id {
            self.enabled_locally(budgets, id, broker, &mut |action| own_actions.push(pack(action)));
        }

        let is_leader = broker.leads().is_some();
        let basics = (own_actions, is_up, is_leader, epoch.is_some(), broker.broker_epoch);
        let flushes_in = broker.flushes_appends.then_some(broker.partition_epoch);
        let for_deleting = broker.checks.filter(|_| self.bounds.deletions > 0).zip(broker.leads());
        let for_reports = self.actor.keeps_history.then(|| (report(broker), for_deleting));
        let disk = (&broker.log, broker.log_start, &broker.snapshot, broker.life, epoch);
        let for_wrong_disks = (self.wrong_disks > 0).then_some(disk);
        let enabling = (basics, leaderless_epoch(broker), flushes_in, for_reports, for_wrong_disks);

        let epoch_or_zero = epoch.map_or(0, |epoch| u64::from(epoch) + 1);
        let min_isr = broker.known_min_isr(self.bounds.brokers);
        Summary {
            enabling: of_value(&enabling, 0),
            narrow: u64::from(is_up) << 16 | epoch_or_zero,
            wide: of_value(&(&broker.log, &broker.waiting), 0),
            exposed: of_value(&(without_isr(broker.clone()), min_isr), 0),
        }
    }
}

/// Hashes a node's state for the cache of property results. Omits the fields that matter only to
/// progress properties, and to witnesses that are evaluated on steps.
#[deny(clippy::wildcard_enum_match_arm)]
pub(super) fn judged(mut node: NodeState) -> u64 {
    match &mut node {
        NodeState::Controller(controller) => {
            controller.image.partition_epoch = 0;
            controller.last_known_elr.clear();
        }
        NodeState::Broker(broker) => {
            broker.partition_epoch = 0;
            broker.proposed_at = None;
            broker.waiting.clear();
            if let Role::Leader { pending, followers, known, .. } = &mut broker.role {
                known.clear();
                for follower in followers {
                    follower.broker_epoch = None;
                }
                for (_, broker_epoch) in pending.iter_mut().flat_map(|proposal| &mut proposal.isr) {
                    *broker_epoch = None;
                }
            }
        }
        NodeState::Client(_) => {}
    }
    of_value(&node, 0)
}

/// Clears a broker's view of the ISR, which affects neither the ghost state nor the handling of a
/// fetch response.
fn without_isr(mut broker: BrokerView) -> BrokerView {
    broker.partition_epoch = 0;
    broker.proposed_at = None;
    if let Role::Leader { isr, pending, followers, known, .. } = &mut broker.role {
        isr.clear();
        *pending = None;
        followers.clear();
        known.clear();
    }
    broker
}

/// Hashes the action and the produce responses, if the ghost state can depend on them.
pub(super) fn cause(action: Action, responses: &[ClientResponse]) -> u64 {
    match action {
        Action::ApplyMetadata { .. }
        | Action::DeliverFetch { .. }
        | Action::DeliverFetchAnswer { .. } => 0,
        _ => of_value(responses, pack(action)),
    }
}

#[inline]
fn pack(action: Action) -> u64 {
    let mut packed = Packed(0);
    action.hash(&mut packed);
    packed.0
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
    use std::collections::VecDeque;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use hashbrown::HashTable;
    use klog_model::Protocol;
    use klog_suite::suite;
    use klog_trace::bounds::{Bounds, Interleaving};
    use levelwise::system::System as _;
    use levelwise::{Sink, Space};

    use super::*;
    use crate::scenario;
    use crate::system::System;
    use crate::system::scope::Scope;

    /// Everything that a visit to one state emits. The test does not compare `rows`, the encoded
    /// successors, because the encoding depends on the order of interning.
    #[derive(Default)]
    struct Emitted {
        /// The goals that the visit is to look for, one bit each.
        open: u64,
        /// How often each guard has rejected a request.
        guards: [u32; 16],
        /// What was emitted, in order: a label with a fingerprint, a goal or a kind of action.
        events: Vec<(&'static str, u64)>,
        /// Each successor, with its fingerprint.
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
    fn compare(protocol: &Protocol, scope: &Scope, max_states: usize) {
        compare_in(|| System::new(protocol.clone(), scope.clone()), max_states);
        let max_states = max_states.min(50_000);
        if protocol.asymmetric_rule().is_none() {
            let reduced = || System::up_to_symmetry(protocol.clone(), scope.clone(), 0);
            compare_in(reduced, max_states);
            if protocol.is_correct() {
                compare_in(|| reduced().erasing_unread(), max_states);
            }
        }
    }

    /// Searches two copies of a system in lockstep: a `fast` one that memoizes steps, and a `slow`
    /// one that executes each. Both must emit the same in every state.
    fn compare_in(system: impl Fn() -> System, max_states: usize) {
        let fast = system();
        let slow = system().without_step_memo();
        let System { protocol, bounds, .. } = &fast;
        let fast_space = fast.space();
        let slow_space = slow.space();
        assert!(fast_space.system().has_footprints() && !slow_space.system().has_footprints());
        let mut fast_worker = fast_space.worker();
        let mut slow_worker = slow_space.worker();

        // `Bfs` keeps its states in a tree, which is slow for millions of them.
        let mut seen = HashTable::new();
        let start = fast.initial().row();
        let first = fast_space.fingerprint(&start);
        seen.insert_unique(first, first, |known| *known);
        let mut queue = VecDeque::from([(start, slow.initial().row())]);

        for number in 0..=max_states {
            let Some((fast_row, slow_row)) = queue.pop_front() else { break };

            // A step bypasses the cache if it hits a goal that is still sought. To test the cache
            // on such steps too, every third visit turns off the goals that are checked on steps.
            let open = if number % 3 == 2 { !fast_space.system().step_goals() } else { u64::MAX };
            let [mut memoized, mut plain] =
                [open; 2].map(|open| Emitted { open, ..Emitted::default() });
            fast_space.visit(&mut fast_worker, &fast_row, &mut memoized);
            slow_space.visit(&mut slow_worker, &slow_row, &mut plain);
            assert_eq!(memoized.events, plain.events, "{:?} {bounds:?}", protocol.faults);
            assert_eq!(memoized.guards, plain.guards);

            // Without the progress properties, the cache key for a state's goals omits some fields
            // of each node. Test that key too.
            let open = open & fast_space.system().summarized_goals();
            let mut summarized = Emitted { open, ..Emitted::default() };
            fast_space.visit(&mut fast_worker, &fast_row, &mut summarized);
            plain.events.retain(|(event, goal)| *event != "state goal" || open >> goal & 1 != 0);
            assert_eq!(summarized.events, plain.events, "{:?} {bounds:?}", protocol.faults);

            for ((fingerprint, row), (_, slow_row)) in memoized.rows.into_iter().zip(plain.rows) {
                assert_eq!(fast_space.fingerprint(&row), fingerprint, "the edits give that state");
                if seen.find(fingerprint, |known| *known == fingerprint).is_none() {
                    seen.insert_unique(fingerprint, fingerprint, |known| *known);
                    queue.push_back((row, slow_row));
                }
            }
        }
    }

    fn compare_the_suite(max_states: usize) {
        let runs = suite::suite();
        let next = AtomicUsize::new(0);
        let work = || {
            while let Some(run) = runs.get(next.fetch_add(1, Relaxed)) {
                let job = run.job();
                let unbounded = job.protocol.faults.iter().any(|fault| fault.info().is_unbounded);
                let scope = Scope::from(job.bounds).with_wrong_disks(job.wrong_disks);
                compare(&job.protocol, &scope, if unbounded { 10_000 } else { max_states });
            }
        };
        // Two threads share the runs.
        std::thread::scope(|scope| {
            scope.spawn(work);
            work();
        });

        // Also compare with full interleaving, under Kafka's rules and with a wrong disk.
        let bounds = scenario::by_name("one-crash").expect("a scenario").bounds;
        let bounds = Bounds { interleaving: Interleaving::Full, leader_epochs: 3, ..bounds };
        compare(&Protocol::kafka(), &bounds.clone().into(), max_states);
        compare(&Protocol::klog(), &Scope::from(bounds).with_wrong_disks(Some(1)), max_states);
    }

    #[test]
    fn memoized_steps_match_executed_ones_near_the_start_of_every_run() {
        compare_the_suite(2_000);
    }

    #[test]
    #[ignore = "slow"]
    fn memoized_steps_match_executed_ones_in_millions_of_states() {
        compare_the_suite(2_500_000);
    }
}
