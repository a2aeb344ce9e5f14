//! A port of the TLA+ module Kip320 of hachikuji/kafka-specification. Our engine must count the
//! states that TLC counts, and find counterexamples of the same lengths.
//!
//! The module has no messages: replicas read each other's state, and the controller's requests are
//! a list by leader epoch. A replica *presumes* to lead if it believes that it does. Like TLC, the
//! port generates a step once for each true disjunct of its condition.

use levelwise::{Codec, Hit, Options, PackedSpace, ReducedSpace, Symmetric, Until, search};
use stateright::{Model, Property};

const LOG_SIZE: usize = 2;
const RECORDS: u8 = 2;

type Id = u8;
/// A set of replicas, with one bit for each.
type Set = u8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct LeaderAndIsr {
    leader: Option<Id>,
    isr: Set,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Record {
    id: u8,
    epoch: u8,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Replica {
    epoch: Option<u8>,
    known: LeaderAndIsr,
    hw: usize,
    log: Vec<Record>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    replicas: Vec<Replica>,
    next_record: u8,
    requests: Vec<LeaderAndIsr>,
    /// The latest request, with the ISR changes that the leader has made since.
    quorum: LeaderAndIsr,
}

/// A condition that can be removed, to see what it protects against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    /// A follower truncates only if the leader is in the epoch of its request.
    FencedTruncation,
    /// The high watermark moves only if the whole ISR is in the leader's epoch.
    FencedHw,
    /// A replica joins the ISR only in the leader's epoch.
    FencedExpansion,
    /// A replica joins the ISR only if it has reached the high watermark.
    ExpansionAtHw,
}

#[derive(Clone, Copy, Debug)]
struct Kip320 {
    replicas: Id,
    max_epoch: usize,
    without: Option<Guard>,
}

fn has(set: Set, id: Id) -> bool {
    set & (1 << id) != 0
}

impl State {
    fn ids(&self) -> impl Iterator<Item = Id> + use<> {
        0..self.replicas.len() as Id
    }

    fn members(&self, set: Set) -> impl Iterator<Item = Id> + use<> {
        self.ids().filter(move |id| has(set, *id))
    }

    fn replica(&self, id: Id) -> &Replica {
        &self.replicas[usize::from(id)]
    }

    fn with(&self, id: Id, change: impl FnOnce(&mut Replica)) -> Self {
        let mut next = self.clone();
        change(&mut next.replicas[usize::from(id)]);
        next
    }

    fn with_request(&self, leader: Option<Id>, isr: Set) -> Self {
        let mut next = self.clone();
        next.quorum = LeaderAndIsr { leader, isr };
        next.requests.push(next.quorum);
        next
    }

    fn with_isr(&self, leader: Id, isr: Set) -> Self {
        let mut next = self.with(leader, |replica| replica.known.isr = isr);
        next.quorum.isr = isr;
        next
    }

    fn follows(&self, id: Id, leader: Id) -> bool {
        self.replica(id).known.leader == Some(leader)
    }

    fn presumed_leaders(&self) -> impl Iterator<Item = Id> {
        self.ids().filter(|id| self.follows(*id, *id))
    }

    fn share_epoch(&self, one: Id, other: Id) -> bool {
        self.replica(one).epoch == self.replica(other).epoch
    }

    /// The controller's ISR has the records below the high watermark of each presumed leader.
    fn has_strong_isr(&self) -> bool {
        self.presumed_leaders().all(|leader| {
            let Replica { hw, log, .. } = self.replica(leader);
            let has_committed = |id| self.replica(id).log.starts_with(&log[..*hw]);
            self.members(self.quorum.isr).all(has_committed)
        })
    }
}

impl Kip320 {
    fn passes(&self, guard: Guard, holds: bool) -> bool {
        holds || self.without == Some(guard)
    }

    /// The controller elects another member of the ISR, or removes a failed broker.
    fn control(&self, state: &State, next: &mut Vec<State>) {
        if state.requests.len() > self.max_epoch {
            return;
        }
        let LeaderAndIsr { leader, isr } = state.quorum;
        for id in state.members(isr) {
            let others = isr & !(1 << id);
            if leader == Some(id) {
                next.push(state.with_request(None, if others == 0 { isr } else { others }));
            } else {
                next.push(state.with_request(Some(id), isr));
                next.push(state.with_request(leader, others));
            }
        }
    }

    /// A replica applies any newer request. As a follower, it truncates where the logs diverge.
    fn change_roles(&self, state: &State, next: &mut Vec<State>) {
        for (epoch, &request) in (0..).zip(&state.requests) {
            let Some(leader) = request.leader else { continue };
            let leaders = state.replica(leader);
            let leads = state.follows(leader, leader) && leaders.epoch == Some(epoch);

            for id in state.ids().filter(|id| state.replica(*id).epoch < Some(epoch)) {
                if id != leader && !self.passes(Guard::FencedTruncation, leads) {
                    continue;
                }
                next.push(state.with(id, |replica| {
                    let mut pairs = replica.log.iter().zip(&leaders.log);
                    let common = pairs.rposition(|(own, theirs)| own == theirs);
                    replica.log.truncate(common.map_or(0, |offset| offset + 1));
                    replica.hw = replica.hw.min(replica.log.len());
                    replica.epoch = Some(epoch);
                    replica.known = request;
                }));
            }
        }
    }

    /// A presumed leader appends, serves a fetch, or advances its high watermark.
    fn replicate(&self, state: &State, leader: Id, next: &mut Vec<State>) {
        let Replica { epoch, known, hw, log } = state.replica(leader);
        if state.next_record < RECORDS && log.len() < LOG_SIZE {
            let record = Record { id: state.next_record, epoch: epoch.expect("it leads") };
            let appended = state.with(leader, |replica| replica.log.push(record));
            next.push(State { next_record: state.next_record + 1, ..appended });
        }

        let fetches = |id: &Id| state.follows(*id, leader) && state.share_epoch(*id, leader);
        for id in state.ids().filter(fetches) {
            let Some(&record) = log.get(state.replica(id).log.len()) else { continue };
            next.push(state.with(id, |replica| {
                replica.log.push(record);
                replica.hw = replica.log.len().min(*hw);
            }));
        }

        let has_next = |id| state.follows(id, leader) && state.replica(id).log.len() > *hw;
        let is_in_epoch = state.members(known.isr).all(|id| state.share_epoch(id, leader));
        if has_next(leader)
            && state.members(known.isr).all(has_next)
            && self.passes(Guard::FencedHw, is_in_epoch)
        {
            next.push(state.with(leader, |replica| replica.hw += 1));
        }
    }

    /// The leader of the latest epoch removes a replica from the ISR, or adds one.
    fn change_isr(&self, state: &State, leader: Id, next: &mut Vec<State>) {
        let Replica { epoch, known, hw, log } = state.replica(leader);
        let is_latest = epoch.map(|epoch| usize::from(epoch) + 1) == Some(state.requests.len());
        if state.quorum.leader != Some(leader) || !is_latest {
            return;
        }
        let is_hw_in_epoch = log.get(*hw).is_none_or(|record| Some(record.epoch) == *epoch);

        for id in state.ids().filter(|id| *id != leader) {
            let (follows, is_in_epoch) = (state.follows(id, leader), state.share_epoch(id, leader));
            let end = state.replica(id).log.len();
            let changed = state.with_isr(leader, known.isr ^ (1 << id));
            if has(known.isr, id) {
                let reasons = usize::from(!(follows && is_in_epoch)) + usize::from(end < log.len());
                next.extend(std::iter::repeat_n(changed, reasons));
            } else if follows
                && is_hw_in_epoch
                && self.passes(Guard::FencedExpansion, is_in_epoch)
                && self.passes(Guard::ExpansionAtHw, end >= *hw)
            {
                next.push(changed);
            }
        }
    }
}

/// An action is given by the state that it leads to.
impl Model for Kip320 {
    type State = State;
    type Action = State;

    fn init_states(&self) -> Vec<State> {
        let replicas = vec![Replica::default(); self.replicas.into()];
        let quorum = LeaderAndIsr { leader: None, isr: (1 << self.replicas) - 1 };
        vec![State { replicas, next_record: 0, requests: Vec::new(), quorum }]
    }

    fn actions(&self, state: &State, next: &mut Vec<State>) {
        self.control(state, next);
        self.change_roles(state, next);
        for leader in state.presumed_leaders() {
            self.replicate(state, leader, next);
            self.change_isr(state, leader, next);
        }
    }

    fn next_state(&self, _: &State, next: State) -> Option<State> {
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("strong-isr", |_, state: &State| state.has_strong_isr())]
    }
}

/// Each value takes four bytes or fewer, and so one word.
impl Codec for Kip320 {
    fn pack(&self, state: &State, row: &mut Vec<u32>) {
        let plus_one = |value: Option<u8>| value.map_or(0, |value| value + 1);
        let word = |known: LeaderAndIsr, third, fourth| {
            u32::from_le_bytes([plus_one(known.leader), known.isr, third, fourth])
        };

        row.push(word(state.quorum, state.next_record, 0));
        for replica in &state.replicas {
            row.push(word(replica.known, plus_one(replica.epoch), replica.hw as u8));
            let mut log = [[0; 2]; LOG_SIZE];
            for (bytes, record) in log.iter_mut().zip(&replica.log) {
                *bytes = [record.id + 1, record.epoch];
            }
            row.push(u32::from_le_bytes(log.as_flattened().try_into().unwrap()));
        }
        row.extend(state.requests.iter().map(|request| word(*request, 0, 0)));
    }

    fn unpack(&self, row: &[u32]) -> State {
        let fields = |word: &u32| {
            let [leader, isr, third, fourth] = word.to_le_bytes();
            (LeaderAndIsr { leader: leader.checked_sub(1), isr }, third, fourth)
        };
        let record = |&[id, epoch]: &[u8; 2]| Some(Record { id: id.checked_sub(1)?, epoch });
        let replica = |[header, log]: &[u32; 2]| {
            let (known, epoch, hw) = fields(header);
            let log = log.to_le_bytes().as_chunks().0.iter().filter_map(record).collect();
            Replica { epoch: epoch.checked_sub(1), known, hw: hw.into(), log }
        };

        let (quorum, next_record, _) = fields(&row[0]);
        let (replicas, requests) = row[1..].split_at(2 * usize::from(self.replicas));
        State {
            replicas: replicas.as_chunks().0.iter().map(replica).collect(),
            next_record,
            requests: requests.iter().map(|word| fields(word).0).collect(),
            quorum,
        }
    }
}

impl Symmetric for Kip320 {
    /// The new id of each replica.
    type Renaming = Vec<Id>;

    fn orders(&self) -> Vec<Vec<Id>> {
        assert_eq!(self.replicas, 3);
        [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]].map(Vec::from).into()
    }

    fn renaming(&self, order: &[Id]) -> Vec<Id> {
        order.to_vec()
    }

    fn rename(&self, state: &State, new_ids: &Vec<Id>) -> State {
        let new_id = |id: Id| new_ids[usize::from(id)];
        let rename = |known: LeaderAndIsr| LeaderAndIsr {
            leader: known.leader.map(new_id),
            isr: state.members(known.isr).map(|id| 1 << new_id(id)).sum(),
        };

        let mut renamed = state.clone();
        for (id, replica) in state.ids().zip(&state.replicas) {
            renamed.replicas[usize::from(new_id(id))] =
                Replica { known: rename(replica.known), ..replica.clone() };
        }
        renamed.requests = state.requests.iter().copied().map(rename).collect();
        renamed.quorum = rename(state.quorum);
        renamed
    }

    fn rename_action(&self, next: State, new_ids: &Vec<Id>) -> State {
        self.rename(&next, new_ids)
    }
}

const LARGEST: Kip320 = Kip320 { replicas: 3, max_epoch: 2, without: None };

#[test]
fn the_engine_counts_the_states_that_tlc_prints() {
    for (replicas, max_epoch, unique_generated_and_depth) in [
        (2, 1, [957, 1_819, 15]),
        (2, 2, [5_973, 11_839, 18]),
        (3, 1, [39_619, 104_488, 22]),
        (3, 2, [737_794, 1_967_560, 26]),
    ] {
        let space = PackedSpace::new(Kip320 { replicas, max_epoch, without: None });
        let found = search(&space, &Options { threads: 3, ..Options::default() });
        assert!(found.exhausted() && found.hit("strong-isr").is_none());
        assert_eq!([found.unique, found.counts.generated, found.depth], unique_generated_and_depth);
    }
}

#[test]
fn under_symmetry_the_engine_counts_the_states_that_tlc_prints() {
    let found = search(&ReducedSpace::new(LARGEST, 7), &Options::default());
    assert_eq!((found.unique, found.depth), (123_311, 26));
}

#[test]
fn without_a_guard_the_counterexample_is_as_long_as_tlcs() {
    for (guard, steps) in [
        (Guard::FencedTruncation, 13),
        (Guard::FencedHw, 12),
        (Guard::FencedExpansion, 14),
        (Guard::ExpansionAtHw, 8),
    ] {
        let model = Kip320 { without: Some(guard), ..LARGEST };
        let space = ReducedSpace::new(model, 0);
        let found = search(&space, &Options { until: Until::AllHit, ..Options::default() });
        let hit = found.hit("strong-isr");
        assert_eq!(hit.map(Hit::steps), Some(steps), "{guard:?}");

        // The path must be one of the model without symmetry.
        let mut state = model.init_states().remove(0);
        for next in space.path(&found, hit.unwrap()).expect("a path") {
            assert!(model.next_states(&state).contains(&next), "{guard:?}");
            state = next;
        }
        assert!(!state.has_strong_isr(), "{guard:?}");
    }
}
