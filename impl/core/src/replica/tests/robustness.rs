//! Property tests: arbitrary input to one replica, and random histories of a whole partition.

use super::{ACKS_ALL, ACKS_LEADER, MAX_LAG_MS, Record, World};
use crate::controller::{Controller, ControllerEffect, ControllerInput, Elr, UncleanElection};
use crate::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BatchShape, BrokerImage, BrokerState,
    FetchRequest, FetchResponse, LogShape, MetadataImage, Notice, OffsetSpec, PartitionImage,
    ReplicaInput, RequestId,
};
use crate::replica::{Config, Replica, Role};
use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeMap, BTreeSet};

/// Uses a fixed seed, so that every run tests the same cases.
fn config(cases: u32) -> ProptestConfig {
    let rng_seed = RngSeed::Fixed(8);
    let failure_persistence = None;
    ProptestConfig { cases, rng_seed, failure_persistence, ..ProptestConfig::default() }
}

/// Draws random choices from a byte slice, and returns zeros once the slice is used up.
struct ByteRng<'a>(std::slice::Iter<'a, u8>);

impl ByteRng<'_> {
    fn below(&mut self, n: u8) -> u8 {
        self.0.next().copied().unwrap_or(0) % n
    }

    fn one_in(&mut self, n: u8) -> bool {
        self.below(n) == 1
    }

    fn maybe<T>(&mut self, value: T) -> Option<T> {
        (!self.one_in(4)).then_some(value)
    }

    /// Mostly a small offset, and sometimes one at the limits of `i64` and `u64`.
    fn offset(&mut self) -> Offset {
        const FAR: [u64; 4] = [i64::MAX as u64 - 1, i64::MAX as u64, 1 << 63, u64::MAX];
        if self.one_in(16) {
            return Offset(FAR[usize::from(self.below(4))]);
        }
        Offset(u64::from(self.below(6)))
    }

    fn epoch(&mut self) -> Epoch {
        Epoch(i32::from(self.below(7)) - 1)
    }

    fn broker(&mut self) -> BrokerId {
        BrokerId(i32::from(self.below(4)))
    }

    fn incarnation(&mut self) -> BrokerEpoch {
        BrokerEpoch(i64::from(self.below(3)))
    }

    /// A time. Most pairs of these are more than the lag limit apart.
    fn now(&mut self) -> i64 {
        [i64::MIN, 0, 10, 30_011, 60_100, i64::MAX][usize::from(self.below(6))]
    }

    fn brokers(&mut self) -> BTreeSet<BrokerId> {
        let mask = self.below(16);
        (0..4).filter(|bit| mask >> bit & 1 == 1).map(BrokerId).collect()
    }

    fn error(&mut self) -> ErrorCode {
        ErrorCode::from_code(i16::from(self.below(110))).unwrap_or(ErrorCode::None)
    }
}

fn some_image(rng: &mut ByteRng<'_>) -> MetadataImage {
    let states = [BrokerState::Active, BrokerState::Fenced, BrokerState::ShuttingDown];
    let mut brokers = BTreeMap::new();
    for id in rng.brokers() {
        let epoch = rng.incarnation();
        let state = states[usize::from(rng.below(3))];
        brokers.insert(id, BrokerImage { epoch, state });
    }
    if !rng.one_in(8) {
        let own = BrokerImage { epoch: BrokerEpoch(1), state: BrokerState::Active };
        brokers.insert(BrokerId(1), own);
    }
    let leader = rng.broker();
    let leader = rng.maybe(leader);
    let mut isr = rng.brokers();
    let mut replicas: Vec<BrokerId> = (0..4).map(BrokerId).collect();
    if !rng.one_in(8) {
        isr.extend(leader);
    } else if rng.one_in(2) {
        replicas.push(rng.broker());
    } else {
        replicas.truncate(usize::from(rng.below(4)));
    }
    let partition = PartitionImage {
        leader,
        leader_epoch: rng.epoch(),
        partition_epoch: PartitionEpoch(i32::from(rng.below(9)) - 1),
        replicas,
        isr,
        elr: rng.brokers(),
        last_leader: rng.one_in(4).then_some(BrokerId(1)),
        min_isr: u32::from(rng.below(4)),
    };
    MetadataImage { partition, brokers }
}

fn some_fetch(rng: &mut ByteRng<'_>, replica: &Replica) -> FetchRequest {
    let known = replica.registration().map_or(Epoch(0), |known| known.leader_epoch);
    let id = rng.broker();
    let incarnation = rng.incarnation();
    let epoch = rng.epoch();
    let last = rng.epoch();
    let far = rng.offset();
    let log_start = rng.offset();
    FetchRequest {
        replica_id: rng.maybe(id),
        broker_epoch: rng.maybe(incarnation),
        current_epoch: if rng.one_in(3) { rng.maybe(epoch) } else { Some(known) },
        offset: if rng.one_in(2) { far } else { replica.leo() },
        last_fetched_epoch: rng.maybe(last),
        log_start,
        max_bytes: 1,
    }
}

fn some_fetch_response(rng: &mut ByteRng<'_>, replica: &Replica) -> FetchResponse {
    let mut at = replica.leo();
    let mut batches = vec![];
    for _ in 0..rng.below(4) {
        let base = if rng.one_in(8) { rng.offset() } else { at };
        let next = Offset(base.0.wrapping_add(u64::from(rng.below(3))));
        let newest = replica.log().epochs.latest().unwrap_or(Epoch(0));
        let epoch = if rng.one_in(3) { rng.epoch() } else { newest };
        batches.push(BatchShape { base, next, epoch });
        at = next;
    }
    let hw = rng.offset();
    let log_start = rng.offset();
    let divergent = (rng.epoch(), rng.offset());
    let diverging = rng.one_in(3).then_some(divergent);
    let error = if rng.one_in(3) { rng.error() } else { ErrorCode::None };
    FetchResponse { error, hw: rng.maybe(hw), log_start: rng.maybe(log_start), diverging, batches }
}

fn some_alter_response(rng: &mut ByteRng<'_>, replica: &Replica) -> AlterPartitionResponse {
    if rng.one_in(4) {
        return AlterPartitionResponse::Lost;
    }
    if rng.one_in(2) {
        return AlterPartitionResponse::Refused(rng.error());
    }
    let known = replica.registration();
    let (epoch, version) = known.map_or((Epoch(0), PartitionEpoch(0)), |known| {
        (known.leader_epoch, PartitionEpoch(known.partition_epoch.0 + 1))
    });
    let mut isr = rng.brokers();
    isr.extend(rng.maybe(BrokerId(1)));
    let leader = rng.maybe(BrokerId(1));
    let leader_epoch = if rng.one_in(4) { rng.epoch() } else { epoch };
    let partition_epoch = if rng.one_in(4) { PartitionEpoch(0) } else { version };
    AlterPartitionResponse::Accepted { leader, leader_epoch, partition_epoch, isr }
}

fn some_input(rng: &mut ByteRng<'_>, replica: &Replica) -> ReplicaInput {
    let now_ms = rng.now();
    match rng.below(16) {
        0..=2 => ReplicaInput::Metadata { now_ms, image: some_image(rng), notice: Notice::NONE },
        3..=8 => some_request(rng, replica, now_ms),
        9..=12 => some_response(rng, replica, now_ms),
        13 => ReplicaInput::CompleteProduces { now_ms },
        14 => some_timer(rng, now_ms),
        _ if rng.one_in(12) => ReplicaInput::AppendFailed,
        _ if rng.one_in(2) => ReplicaInput::Flushed { upto: rng.offset() },
        _ => ReplicaInput::AdvanceLogStart { to: rng.offset() },
    }
}

fn some_timer(rng: &mut ByteRng<'_>, now_ms: i64) -> ReplicaInput {
    match rng.below(3) {
        0 => ReplicaInput::CheckLag { now_ms },
        1 => ReplicaInput::ResendProposal { now_ms },
        _ => ReplicaInput::ExpireProduces { now_ms },
    }
}

fn some_request(rng: &mut ByteRng<'_>, replica: &Replica, now_ms: i64) -> ReplicaInput {
    let request = RequestId(u64::from(rng.below(8)));
    match rng.below(7) {
        0 | 1 => {
            let acks = i16::from(rng.below(5)) - 2;
            let records = if rng.one_in(16) { u32::MAX } else { u32::from(rng.below(3)) };
            let timeout_ms = if rng.one_in(2) { i32::MAX } else { -1 };
            ReplicaInput::Produce { now_ms, request, acks, records, timeout_ms }
        }
        2 | 3 => ReplicaInput::Fetch { now_ms, request, fetch: some_fetch(rng, replica) },
        4 => ReplicaInput::Reread { request, fetch: some_fetch(rng, replica) },
        5 => {
            let wanted = [OffsetSpec::Earliest, OffsetSpec::Latest][usize::from(rng.below(2))];
            ReplicaInput::ListOffset { request, current_epoch: Some(rng.epoch()), wanted }
        }
        _ => {
            let current_epoch = Some(rng.epoch());
            ReplicaInput::EndOffset { request, current_epoch, epoch: rng.epoch() }
        }
    }
}

fn some_response(rng: &mut ByteRng<'_>, replica: &Replica, now_ms: i64) -> ReplicaInput {
    match rng.below(4) {
        0 | 1 => {
            let leader = replica.registration().and_then(|known| known.leader);
            let from = leader.filter(|_| !rng.one_in(4)).unwrap_or(BrokerId(3));
            let answer = some_fetch_response(rng, replica);
            ReplicaInput::FetchAnswer { now_ms, from, request: some_fetch(rng, replica), answer }
        }
        2 => ReplicaInput::FetchLost { from: rng.broker(), request: some_fetch(rng, replica) },
        _ => {
            let answer = some_alter_response(rng, replica);
            let made_up = AlterPartitionRequest {
                broker: BrokerId(1),
                broker_epoch: BrokerEpoch(1),
                leader_epoch: rng.epoch(),
                partition_epoch: PartitionEpoch(0),
                isr: vec![],
            };
            let proposal = replica.in_flight().cloned().unwrap_or(made_up);
            ReplicaInput::AlterPartitionAnswer { now_ms, proposal, answer }
        }
    }
}

fn some_replica(rng: &mut ByteRng<'_>) -> Replica {
    let start = u64::from(rng.below(3));
    let leo = start + u64::from(rng.below(4));
    let epochs = vec![(Epoch(i32::from(rng.below(3))), Offset(start))];
    let hw = rng.offset();
    let shape = LogShape { start: Offset(start), leo: Offset(leo), epochs };
    Replica::restore(BrokerId(1), Config::new(BrokerEpoch(1)), shape, rng.maybe(hw))
}

/// The leader epoch, if the replica leads.
fn led_epoch(replica: &Replica) -> Option<Epoch> {
    replica.leader()?;
    Some(replica.registration()?.leader_epoch)
}

/// Feeds arbitrary inputs to a replica, which asserts its own invariants. Returns the roles that
/// the replica reached.
fn feed_arbitrary(bytes: &[u8]) -> BTreeSet<&'static str> {
    let mut rng = ByteRng(bytes.iter());
    let mut replica = some_replica(&mut rng);
    // The copy takes the same inputs, and must behave in the same way.
    let mut copy = replica.clone();
    let mut coverage = BTreeSet::new();
    while rng.0.len() > 0 {
        let input = some_input(&mut rng, &replica);
        let mut effects = vec![];
        let mut again = vec![];
        let hw_before = replica.hw();
        let epoch_before = led_epoch(&replica);

        replica.handle(input.clone(), &mut effects);
        copy.handle(input, &mut again);
        assert_eq!((&replica, &effects), (&copy, &again), "same input, same step");

        // Rule H3: a leader's high watermark does not fall within its epoch.
        let still_leads = epoch_before.is_some() && epoch_before == led_epoch(&replica);
        assert!(!still_leads || hw_before <= replica.hw(), "H3");

        coverage.insert(match replica.role() {
            Role::Idle => "idle",
            Role::Follower => "follower",
            Role::Leader(leader) if !leader.waiting.is_empty() => "leader with delayed produces",
            Role::Leader(leader) if replica.in_flight().is_some() => {
                assert!(leader.isr.membership.committed().contains(&BrokerId(1)));
                "leader with a proposal"
            }
            Role::Leader(_) => "leader",
            Role::Failed => "failed",
        });
    }
    coverage
}

#[test]
#[ignore = "slow"]
fn no_input_breaks_a_replica() {
    let mut runner = proptest::test_runner::TestRunner::new(config(4_000));
    let coverage = std::cell::RefCell::new(BTreeSet::new());
    let bytes = prop::collection::vec(any::<u8>(), 0..600);
    let run = runner.run(&bytes, |bytes| {
        coverage.borrow_mut().extend(feed_arbitrary(&bytes));
        Ok(())
    });
    run.unwrap_or_else(|failure| panic!("{failure}"));

    // The inputs have reached each of the roles that `feed_arbitrary` tells apart.
    assert_eq!(coverage.borrow().len(), 6, "{:?}", coverage.borrow());
}

/// A history of a whole partition, with the records committed in it.
struct History {
    world: World,
    brokers: i32,
    /// Whether a broker may still lose power. That happens at most once in a history.
    may_lose_power: bool,
    /// Brokers whose log got shorter and that have not been in the ISR since.
    lost: BTreeSet<i32>,
    /// Which image each broker has applied.
    applied: BTreeMap<i32, usize>,
    /// Records that were acknowledged with acks=all or readable below a leader's watermark.
    committed: BTreeMap<u64, Record>,
    /// Whether committed records must still survive: false after an election that may lose some.
    must_be_durable: bool,
    coverage: Coverage,
}

/// Counts the notable events of a history.
#[derive(Clone, Copy, Debug, Default)]
struct Coverage {
    committed: usize,
    elections: usize,
    unclean_elections: usize,
    rejected_registrations: usize,
    /// Clean shutdowns after which the broker stayed in the ELR.
    stayed_in_elr: usize,
}

/// How a process exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    /// A clean shutdown.
    Clean,
    /// The process is killed, and its writes survive.
    Killed,
    /// The power fails, and some writes are lost.
    PowerLost,
}

impl History {
    fn new(Setting { brokers, min_isr, elr, unclean }: Setting) -> Self {
        let controller =
            Controller::at_version_1((1..=brokers).map(BrokerId).collect(), min_isr, elr);
        let world = World::with_controller(controller.with_unclean_election(unclean));
        let applied = (1..=brokers).map(|id| (id, 0)).collect();
        // Durability is guaranteed only while fewer than min ISR brokers lose records to a power
        // loss.
        let may_lose_power = min_isr > 1 && elr == Elr::On;
        let lost = BTreeSet::new();
        let committed = BTreeMap::new();
        let coverage = Coverage::default();
        Self {
            world,
            brokers,
            may_lose_power,
            lost,
            applied,
            committed,
            must_be_durable: true,
            coverage,
        }
    }

    /// Takes one random step at a random broker. The width of a range is the weight of its step,
    /// and a step that is not possible does nothing.
    fn act(&mut self, rng: &mut ByteRng<'_>) {
        let id = 1 + i32::from(rng.below(self.brokers as u8));
        let broker = BrokerId(id);
        match rng.below(24) {
            0..=2 if self.world.node(id).replica.leader().is_some() => {
                let acks = if rng.one_in(3) { ACKS_LEADER } else { ACKS_ALL };
                self.world.produce(id, acks);
            }
            3..=7 if self.world.node(id).fetch.is_some() => drop(self.world.deliver_fetch(id).read),
            8..=12 if self.world.node(id).reply.is_some() => drop(self.world.deliver_reply(id)),
            13 if !self.world.proposals.is_empty() => self.world.deliver_proposal(),
            14 if !self.world.decisions.is_empty() => self.deliver_decision(!rng.one_in(4)),
            15 | 16 => {
                // The broker applies its latest image again, or any later one.
                let from = self.applied[&id];
                let nth = from + usize::from(rng.below((self.world.images.len() - from) as u8));
                self.world.apply_image(id, nth);
                self.applied.insert(id, nth);
            }
            17 => self.world.move_leader(id),
            18 => drop(self.control(ControllerInput::SessionExpired { broker })),
            19 => self.unfence(broker),
            20 => {
                // Two of these units exceed the lag limit.
                self.world.now += i64::from(rng.below(4)) * (MAX_LAG_MS / 2 + 1);
                let timer = some_timer(rng, self.world.now);
                self.world.step(id, timer);
            }
            21 => self.world.complete(id),
            22 if rng.one_in(3) => {
                let ends = [Exit::Clean, Exit::Killed];
                self.restart(id, ends[usize::from(rng.below(2))]);
            }
            23 if self.may_lose_power && rng.one_in(3) => {
                self.may_lose_power = false;
                let kept = rng.below(4);
                let node = self.world.nodes.get_mut(&id).unwrap();
                node.records.truncate(usize::from(kept));
                self.restart(id, Exit::PowerLost);
                self.lost.insert(id);
            }
            _ => {}
        }
    }

    fn deliver_decision(&mut self, arrives: bool) {
        let (proposal, answer) = self.world.decisions.remove(0);
        let answer = if arrives { answer } else { AlterPartitionResponse::Lost };
        self.world.respond_to_proposal(proposal.broker.0, proposal, answer);
    }

    fn unfence(&mut self, broker: BrokerId) {
        let epoch = self.world.controller.brokers()[&broker].epoch;
        self.control(ControllerInput::Unfence { broker, epoch });
    }

    /// Steps the controller, and notes whether an unclean election may have lost committed records.
    /// Electing the last known leader loses none, unless that broker has itself lost data.
    fn control(&mut self, input: ControllerInput) -> Vec<ControllerEffect> {
        let before = self.world.controller.partition().clone();
        let effects = self.world.control(input);
        let after = self.world.controller.partition();
        if let Some(leader) = after.leader
            && !before.isr.contains(&leader)
            && !before.elr.contains(&leader)
        {
            self.coverage.unclean_elections += 1;
            self.must_be_durable &=
                before.last_leader == Some(leader) && !self.lost.contains(&leader.0);
        }
        self.lost.retain(|&id| !after.isr.contains(&BrokerId(id)));
        effects
    }

    /// Restarts a broker. Its first registration may come before the old session has expired.
    fn restart(&mut self, id: i32, end: Exit) {
        let broker = BrokerId(id);
        let epoch = self.world.node(id).replica.config().broker_epoch;
        if end == Exit::Clean {
            self.control(ControllerInput::ShutDown { broker, epoch });
        }
        let clean_shutdown = (end == Exit::Clean).then_some(epoch);
        let register = ControllerInput::Register { broker, clean_shutdown };
        let mut effects = self.control(register.clone());
        if matches!(effects[..], [ControllerEffect::RegistrationRefused { .. }]) {
            self.coverage.rejected_registrations += 1;
            self.control(ControllerInput::SessionExpired { broker });
            effects = self.control(register);
        }
        assert!(matches!(effects[0], ControllerEffect::Registered { .. }), "{effects:?}");
        let keeps = self.world.controller.partition().elr.contains(&broker);
        assert!(end == Exit::Clean || !keeps, "eligible after an unclean shutdown (BR2)");
        self.coverage.stayed_in_elr += usize::from(keeps);
        self.world.restart(id);
    }

    /// Collects the committed records and checks that none is lost or changed.
    fn check(&mut self) {
        if !self.must_be_durable {
            return;
        }

        // Whatever is below a leader's high watermark is committed.
        for node in self.world.nodes.values() {
            if node.replica.leader().is_none() {
                continue;
            }
            let committed = node.records.iter().take(node.replica.hw().0 as usize);
            for (offset, record) in (0..).zip(committed) {
                let committed = self.committed.entry(offset).or_insert(*record);
                assert_eq!(committed, record, "two records at {offset}");
            }
        }

        // The current leader has every committed record, and no replica has another record below
        // its high watermark.
        let newest = self.world.controller.partition();
        for node in self.world.nodes.values() {
            let known = node.replica.registration().map(|known| known.leader_epoch);
            if node.replica.leader().is_some() && known == Some(newest.leader_epoch) {
                for (&offset, record) in &self.committed {
                    assert_eq!(node.records.get(offset as usize), Some(record), "lost at {offset}");
                }
            }
            let below = node.records.iter().take(node.replica.hw().0 as usize);
            for (offset, record) in (0..).zip(below) {
                assert_eq!(self.committed.get(&offset), Some(record), "not committed at {offset}");
            }
        }
    }

    /// Unfences all brokers and delivers everything. All must end up in the ISR with the same,
    /// fully committed log and no delayed produce.
    fn converge(&mut self) {
        for _ in 0..60 {
            for id in 1..=self.brokers {
                self.unfence(BrokerId(id));
                self.world.apply_metadata(id);
            }
            assert_ne!(self.world.controller.partition().leader, None, "one of them can lead");
            for id in 1..=self.brokers {
                if self.world.node(id).reply.is_some() {
                    self.world.deliver_reply(id);
                }
                if self.world.node(id).fetch.is_some() {
                    self.world.deliver_fetch(id);
                }
                self.world.tick(id);
                self.world.complete(id);
            }
            while !self.world.proposals.is_empty() {
                self.world.deliver_proposal();
            }
            while !self.world.decisions.is_empty() {
                self.deliver_decision(true);
            }
            self.check();
            if self.has_converged() {
                return;
            }
        }
        panic!("not settled: {:#?}", self.world.nodes);
    }

    fn has_converged(&self) -> bool {
        let leo = self.world.node(1).replica.leo();
        let records = &self.world.node(1).records;
        self.world.controller.partition().isr.len() == self.brokers as usize
            && self.world.nodes.values().all(|node| {
                let idle = node.replica.leader().is_none_or(|l| l.waiting.is_empty());
                let same = node.replica.leo() == leo && node.records == *records;
                idle && same && node.replica.hw() == leo
            })
    }
}

/// The cluster configuration of a history.
#[derive(Clone, Copy)]
struct Setting {
    brokers: i32,
    min_isr: u32,
    elr: Elr,
    unclean: UncleanElection,
}

/// Runs random histories, each of which must keep its committed records and converge. Returns the
/// sums of their notable events.
fn run_histories(setting: Setting) -> Coverage {
    const CASES: u32 = 400;
    let mut runner = proptest::test_runner::TestRunner::new(config(CASES));
    let totals = std::cell::RefCell::new(Coverage::default());
    let run = runner.run(&prop::collection::vec(any::<u8>(), 0..900), |bytes| {
        let mut rng = ByteRng(bytes.iter());
        let mut history = History::new(setting);
        while rng.0.len() > 0 {
            history.act(&mut rng);
            history.check();
        }
        history.converge();
        let mut totals = totals.borrow_mut();
        totals.committed += history.committed.len();
        totals.elections += history.world.controller.partition().leader_epoch.0 as usize;
        totals.unclean_elections += history.coverage.unclean_elections;
        totals.rejected_registrations += history.coverage.rejected_registrations;
        totals.stayed_in_elr += history.coverage.stayed_in_elr;
        Ok(())
    });
    run.unwrap_or_else(|failure| panic!("{failure}"));

    // The histories must not pass vacuously.
    let coverage = *totals.borrow();
    let must_be_durable = setting.unclean == UncleanElection::Forbidden;
    assert!(coverage.committed > CASES as usize || !must_be_durable, "{coverage:?}");
    assert!(coverage.elections > CASES as usize, "{coverage:?}");
    assert!(coverage.rejected_registrations > 50, "{coverage:?}");
    coverage
}

const ELR_ON: Setting =
    Setting { brokers: 3, min_isr: 2, elr: Elr::On, unclean: UncleanElection::Forbidden };

#[test]
fn histories_of_three_brokers_keep_committed_records_and_converge() {
    let coverage = run_histories(ELR_ON);
    assert!(coverage.stayed_in_elr > 10 && coverage.unclean_elections > 10, "{coverage:?}");
}

#[test]
fn histories_of_two_brokers_keep_committed_records_and_converge() {
    let coverage = run_histories(Setting { brokers: 2, min_isr: 1, ..ELR_ON });
    assert!(coverage.stayed_in_elr > 10 && coverage.unclean_elections > 10, "{coverage:?}");
}

#[test]
fn histories_without_an_elr_keep_committed_records_and_converge() {
    let coverage = run_histories(Setting { min_isr: 1, elr: Elr::Off, ..ELR_ON });
    assert_eq!((coverage.stayed_in_elr, coverage.unclean_elections), (0, 0), "{coverage:?}");
}

#[test]
fn histories_with_unclean_elections_converge() {
    for elr in [Elr::On, Elr::Off] {
        let unclean = UncleanElection::Allowed;
        let coverage = run_histories(Setting { elr, unclean, ..ELR_ON });
        assert!(coverage.unclean_elections > 50, "{coverage:?}");
    }
}
