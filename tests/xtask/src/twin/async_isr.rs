//! A port of the TLA+ module AsyncIsr: ISR changes by request and update, under a fixed leader.
//!
//! Requests and updates are sets that never shrink, so any of them can arrive late, often or never.
//!
//! A *request* is the leader's proposal of an ISR, based on a version. An *update* is the
//! controller's announcement of a new version. A `Set` is a bit mask of replicas, and the leader is
//! replica 0.

use std::fmt;

use levelwise::{Codec, Symmetric};
use stateright::{Model, Property as Condition};

use super::pack::{Bits, Reader, Writer, width, words};
use super::{Id, OutOfRange, Permutation, Set, check_range};

/// The leader's id, which is a constant in the TLA+ module.
const LEADER: Id = 0;

/// The module with its state constraint, optionally with one guard removed.
#[derive(Clone, Copy, Debug)]
pub struct AsyncIsr {
    /// The number of replicas, leader included.
    pub replicas: Id,
    /// States with a larger offset are left out.
    pub max_offset: u8,
    /// States with a larger version are left out.
    pub max_version: u8,
    /// The guard to remove.
    pub without: Option<Guard>,
}

impl AsyncIsr {
    /// The invariants expected to hold under any bounds. The published module has only one.
    pub const HOLDS: &[Property] = &Property::ALL;

    /// Checks that the bounds fit the state representation.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check_range("--replicas", self.replicas, 1..=State::MAX_REPLICAS)?;
        check_range("--max-offset", self.max_offset, 0..=State::MAX_OFFSET)?;
        check_range("--max-version", self.max_version, 0..=State::MAX_VERSION)
    }

    /// `Init`, which has a single state.
    pub fn initial(&self) -> State {
        State::initial(self.replicas)
    }

    /// The state constraint. States outside it are neither counted nor expanded.
    pub fn admits(&self, state: &State) -> bool {
        state.offsets().iter().all(|offset| *offset <= self.max_offset)
            && state.controller.version <= self.max_version
    }

    /// The smallest end offset in the maximal ISR.
    pub fn high_watermark(&self, state: &State) -> u8 {
        let waits_for_pending = self.without != Some(Guard::MaximalIsr);
        let maximal = if waits_for_pending {
            state.leader.isr.union(state.pending)
        } else {
            state.leader.isr
        };
        let offsets = maximal.members().map(|id| state.offset(id));
        offsets.min().expect("the leader is in its ISR")
    }

    /// Every permutation of the followers.
    pub fn orders(&self) -> Vec<Permutation> {
        Permutation::all(LEADER + 1, self.replicas)
    }

    /// `Next`: reports every successor with its action. `state` must satisfy the state constraint,
    /// but its successors need not. An action always determines its successor.
    pub fn successors(&self, state: &State, each: &mut impl FnMut(Action, State)) {
        self.explore(state, each, &mut || ());
    }

    /// The only guard that can disable a step. `MaximalIsr` only changes how the high watermark is
    /// computed.
    pub const BLOCKING_GUARD: Guard = Guard::VersionCheck;

    /// Like [`Self::successors`], and calls `blocked` for each request that
    /// [`Self::BLOCKING_GUARD`] rejects.
    pub fn explore(
        &self,
        state: &State,
        each: &mut impl FnMut(Action, State),
        blocked: &mut impl FnMut(),
    ) {
        let VersionedIsr { isr, version } = state.controller;
        // The controller may remove any follower on its own.
        for id in isr.without(LEADER).members() {
            each(Action::ControllerShrinkIsr(id), state.controller_writes(isr.without(id)));
        }

        // It may also handle any request that was ever sent, if that is based on its version.
        let skips_version_check = self.without == Some(Guard::VersionCheck);
        for request in state.requests.iter() {
            if skips_version_check || request.version == version {
                let next = state.controller_writes(request.isr);
                each(Action::ControllerHandleRequest(request), next);
            } else {
                blocked();
            }
        }

        self.leader_requests(state, each);
        each(Action::LeaderWrite, state.append(LEADER));
        // The leader may apply any newer update, and skip those in between.
        for update in state.updates.iter().filter(|update| update.version > state.leader.version) {
            each(Action::LeaderHandleUpdate(update), state.leader_applies(update));
        }

        let others = Set::first(self.replicas).without(LEADER);
        let leader_end = state.offset(LEADER);
        for id in others.members().filter(|id| state.offset(*id) < leader_end) {
            each(Action::FollowerReplicate(id), state.append(id));
        }
    }

    /// Reports each request that the leader can send, to shrink the ISR or to expand it.
    fn leader_requests(self, state: &State, each: &mut impl FnMut(Action, State)) {
        let isr = state.leader.isr;
        for id in isr.without(LEADER).members() {
            each(Action::LeaderRequestShrinkIsr(id), state.leader_requests(isr.without(id)));
        }

        let hw = self.high_watermark(state);
        let outside = (0..self.replicas).filter(|id| !isr.has(*id));
        for id in outside.filter(|id| state.offset(*id) >= hw) {
            each(Action::LeaderRequestExpandIsr(id), state.leader_requests(isr.with(id)));
        }
    }

    /// How many words a state is packed into.
    pub fn words(&self) -> usize {
        let widths = Widths::of(*self);
        let versions = u32::from(self.max_version) + 1;
        words(widths.header(self.replicas) + versions * widths.of_version())
    }

    /// Packs a state into [`Self::words`] words. It may be at most one step outside the state
    /// constraint. The ISRs of controller and leader and the pending fields are omitted, because
    /// they follow from the requests and updates.
    pub fn pack(&self, state: &State, out: &mut Vec<u32>) {
        let widths = Widths::of(*self);
        let mut words = Writer::new(out);

        let mut bits = Bits::default();
        bits.put(state.controller.version.into(), widths.version);
        bits.put(state.leader.version.into(), widths.version);
        for offset in state.offsets() {
            bits.put((*offset).into(), widths.offset);
        }
        words.put(bits);

        for version in 0..=self.max_version {
            let mut bits = Bits::default();
            bits.put(state.requests.bits(version).into(), widths.isrs);
            let isr = state.updates.of(version + 1).unwrap_or(Set::EMPTY);
            bits.put(index(isr).into(), widths.isr);
            words.put(bits);
        }
        words.finish();
    }

    /// The inverse of [`Self::pack`].
    pub fn unpack(&self, words: &[u32]) -> State {
        let widths = Widths::of(*self);
        let mut words = Reader::new(words);
        let mut state = self.initial();

        let mut bits = words.take(widths.header(self.replicas));
        let controller_version = bits.take(widths.version) as u8;
        let leader_version = bits.take(widths.version) as u8;
        for offset in state.offsets_mut() {
            *offset = bits.take(widths.offset) as u8;
        }

        for version in 0..=self.max_version {
            let mut bits = words.take(widths.of_version());
            state.requests.add_bits(version, bits.take(widths.isrs) as u16);
            let isr = isr_at(bits.take(widths.isr) as u8);
            if version < controller_version {
                state.updates.push(isr);
            }
        }

        // Version 0 has no update, because it is the initial ISR.
        let initial_isr = state.controller.isr;
        let at_version = |version| VersionedIsr {
            isr: state.updates.of(version).unwrap_or(initial_isr),
            version,
        };
        state.controller = at_version(controller_version);
        state.leader = at_version(leader_version);
        state.pending = state.requests.union(leader_version);
        state.pending_version = (state.pending != Set::EMPTY).then_some(leader_version);
        state
    }
}

/// A guard that can be removed, to see what it protects against.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Guard {
    /// The high watermark also waits for the replicas that the leader has asked to add to the ISR.
    MaximalIsr,
    /// The controller accepts only a request based on its current version.
    VersionCheck,
}

impl Guard {
    /// Every guard.
    pub const ALL: [Self; 2] = [Self::MaximalIsr, Self::VersionCheck];

    /// The guard's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::MaximalIsr => "maximal-isr",
            Self::VersionCheck => "version-check",
        }
    }
}

/// The module's invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Property {
    /// Every member of the controller's ISR has all records below the high watermark.
    ValidHighWatermark,
}

impl Property {
    /// Every property.
    pub const ALL: [Self; 1] = [Self::ValidHighWatermark];

    /// The property's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::ValidHighWatermark => "valid-high-watermark",
        }
    }

    /// Evaluates the invariant in a state.
    pub fn holds(self, twin: &AsyncIsr, state: &State) -> bool {
        match self {
            Self::ValidHighWatermark => {
                let hw = twin.high_watermark(state);
                state.controller.isr.members().all(|id| state.offset(id) >= hw)
            }
        }
    }
}

/// An action with its arguments, named as in the TLA+ module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Action {
    /// The controller removes a replica from the ISR.
    ControllerShrinkIsr(Id),
    /// The controller accepts a request of the leader.
    ControllerHandleRequest(VersionedIsr),
    /// The leader requests the removal of a replica from the ISR.
    LeaderRequestShrinkIsr(Id),
    /// The leader requests the addition of a replica to the ISR.
    LeaderRequestExpandIsr(Id),
    /// The leader appends a record.
    LeaderWrite,
    /// The leader applies an update from the controller.
    LeaderHandleUpdate(VersionedIsr),
    /// A follower copies a record.
    FollowerReplicate(Id),
}

impl Action {
    /// The kinds of actions.
    pub const KINDS: &[&str] = &[
        "controller-shrinks",
        "controller-handles-request",
        "leader-requests-shrink",
        "leader-requests-expand",
        "leader-writes",
        "leader-handles-update",
        "follower-replicates",
    ];

    /// The index of the action's kind in [`Action::KINDS`].
    pub fn kind_index(self) -> usize {
        match self {
            Self::ControllerShrinkIsr(_) => 0,
            Self::ControllerHandleRequest(_) => 1,
            Self::LeaderRequestShrinkIsr(_) => 2,
            Self::LeaderRequestExpandIsr(_) => 3,
            Self::LeaderWrite => 4,
            Self::LeaderHandleUpdate(_) => 5,
            Self::FollowerReplicate(_) => 6,
        }
    }

    /// The action with its replica ids permuted.
    #[must_use]
    pub fn permute(self, permutation: &Permutation) -> Self {
        let to = |id| permutation.of(id);
        match self {
            Self::ControllerShrinkIsr(id) => Self::ControllerShrinkIsr(to(id)),
            Self::ControllerHandleRequest(request) => {
                Self::ControllerHandleRequest(request.permute(permutation))
            }
            Self::LeaderRequestShrinkIsr(id) => Self::LeaderRequestShrinkIsr(to(id)),
            Self::LeaderRequestExpandIsr(id) => Self::LeaderRequestExpandIsr(to(id)),
            Self::LeaderWrite => Self::LeaderWrite,
            Self::LeaderHandleUpdate(update) => {
                Self::LeaderHandleUpdate(update.permute(permutation))
            }
            Self::FollowerReplicate(id) => Self::FollowerReplicate(to(id)),
        }
    }
}

/// The TLA+ name and its argument: `ControllerHandleRequest({r1, r2} of version 0)`.
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ControllerShrinkIsr(id) => write!(f, "ControllerShrinkIsr(r{})", id + 1),
            Self::ControllerHandleRequest(request) => {
                write!(f, "ControllerHandleRequest({request})")
            }
            Self::LeaderRequestShrinkIsr(id) => write!(f, "LeaderRequestShrinkIsr(r{})", id + 1),
            Self::LeaderRequestExpandIsr(id) => write!(f, "LeaderRequestExpandIsr(r{})", id + 1),
            Self::LeaderWrite => f.write_str("LeaderWrite"),
            Self::LeaderHandleUpdate(update) => write!(f, "LeaderHandleUpdate({update})"),
            Self::FollowerReplicate(id) => write!(f, "FollowerReplicate(r{})", id + 1),
        }
    }
}

/// The module's variables; `Copy`, with no heap allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub struct State {
    /// The controller's ISR: always the latest update.
    pub controller: VersionedIsr,
    /// The ISR as the leader knows it: the last update that it applied, or the initial ISR.
    pub leader: VersionedIsr,
    /// The union of the ISRs that the leader has requested at its current version.
    pub pending: Set,
    /// The leader's current version, if it has sent a request based on it.
    pub pending_version: Option<u8>,
    /// Unused slots are 0.
    offsets: [u8; Self::MAX_REPLICAS as usize],
    count: Id,
    pub requests: Requests,
    pub updates: Updates,
}

impl State {
    /// The largest supported number of replicas.
    pub const MAX_REPLICAS: Id = 5;

    /// The largest supported `max_offset`.
    pub const MAX_OFFSET: u8 = 15;

    /// The largest supported `max_version`.
    pub const MAX_VERSION: u8 = 7;

    fn initial(replicas: Id) -> Self {
        let all = VersionedIsr { isr: Set::first(replicas), version: 0 };
        Self {
            controller: all,
            leader: all,
            pending: Set::EMPTY,
            pending_version: None,
            offsets: [0; Self::MAX_REPLICAS as usize],
            count: replicas,
            requests: Requests::NONE,
            updates: Updates::NONE,
        }
    }

    /// Each replica's end offset.
    pub fn offsets(&self) -> &[u8] {
        &self.offsets[..self.count.into()]
    }

    fn offsets_mut(&mut self) -> &mut [u8] {
        &mut self.offsets[..self.count.into()]
    }

    /// A replica's end offset.
    pub fn offset(&self, id: Id) -> u8 {
        self.offsets[usize::from(id)]
    }

    /// The controller commits the next version and sends the update.
    fn controller_writes(&self, isr: Set) -> Self {
        let mut next = *self;
        next.controller = VersionedIsr { isr, version: self.controller.version + 1 };
        next.updates.push(isr);
        next
    }

    fn leader_requests(&self, isr: Set) -> Self {
        let mut next = *self;
        let version = self.leader.version;
        next.requests.add_bits(version, 1 << index(isr));
        next.pending = self.pending.union(isr);
        next.pending_version = Some(version);
        next
    }

    fn leader_applies(&self, update: VersionedIsr) -> Self {
        Self { leader: update, pending: Set::EMPTY, pending_version: None, ..*self }
    }

    /// The replica's log grows by one record.
    fn append(&self, id: Id) -> Self {
        let mut next = *self;
        next.offsets[usize::from(id)] += 1;
        next
    }

    /// The state with its replica ids permuted.
    #[must_use]
    pub fn permute(&self, permutation: &Permutation) -> Self {
        let mut next = *self;
        next.controller = self.controller.permute(permutation);
        next.leader = self.leader.permute(permutation);
        next.pending = permutation.of_set(self.pending);
        for (id, offset) in (0..).zip(self.offsets()) {
            next.offsets[usize::from(permutation.of(id))] = *offset;
        }
        next.requests = Requests::NONE;
        for VersionedIsr { isr, version } in self.requests.iter() {
            next.requests.add_bits(version, 1 << index(permutation.of_set(isr)));
        }
        for isr in &mut next.updates.isrs {
            *isr = permutation.of_set(*isr);
        }
        next
    }
}

/// An ISR with its version: a request, an update, or what the controller holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VersionedIsr {
    /// The members of the ISR, which always include the leader.
    pub isr: Set,
    /// The ISR's version. In a request, this is the version that the change is based on.
    pub version: u8,
}

impl VersionedIsr {
    /// Returns the ISR with its replica ids permuted.
    #[must_use]
    pub fn permute(self, permutation: &Permutation) -> Self {
        Self { isr: permutation.of_set(self.isr), ..self }
    }
}

impl fmt::Display for VersionedIsr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of version {}", self.isr, self.version)
    }
}

/// The number of ISR versions that the state constraint can allow.
const VERSIONS: usize = State::MAX_VERSION as usize + 1;

/// Every request that the leader has sent. There is one bitmap per version, with one bit for each
/// ISR that can be requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Requests([u16; VERSIONS]);

impl Requests {
    const NONE: Self = Self([0; VERSIONS]);

    /// The requests, by ascending version.
    pub fn iter(&self) -> impl Iterator<Item = VersionedIsr> {
        (0..)
            .zip(self.0)
            .flat_map(|(version, isrs)| members(isrs).map(move |isr| VersionedIsr { isr, version }))
    }

    /// The ISRs requested at this version, one bit each.
    fn bits(&self, version: u8) -> u16 {
        self.0[usize::from(version)]
    }

    fn add_bits(&mut self, version: u8, isrs: u16) {
        self.0[usize::from(version)] |= isrs;
    }

    /// The union of the ISRs requested at this version.
    fn union(&self, version: u8) -> Set {
        members(self.bits(version)).fold(Set::EMPTY, Set::union)
    }
}

/// Returns the position of an ISR in a bit set of ISRs. The leader is in every ISR, so only the
/// followers determine the position.
fn index(isr: Set) -> u8 {
    isr.bits() >> (LEADER + 1)
}

/// The inverse of [`index`].
fn isr_at(index: u8) -> Set {
    Set::from_bits(index << (LEADER + 1)).with(LEADER)
}

/// The ISRs whose bits are set.
fn members(isrs: u16) -> impl Iterator<Item = Set> {
    let mut rest = isrs;
    std::iter::from_fn(move || {
        if rest == 0 {
            return None;
        }
        // Take the lowest set bit, and clear it.
        let index = rest.trailing_zeros() as u8;
        rest &= rest - 1;
        Some(isr_at(index))
    })
}

/// Every update that the controller has sent: one ISR per version, from version 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Updates {
    isrs: [Set; VERSIONS],
    count: u8,
}

impl Updates {
    const NONE: Self = Self { isrs: [Set::EMPTY; VERSIONS], count: 0 };

    /// The updates, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = VersionedIsr> {
        let isrs = self.isrs[..self.count.into()].iter();
        (1..).zip(isrs).map(|(version, isr)| VersionedIsr { isr: *isr, version })
    }

    /// The ISR of this version, if there is such an update.
    fn of(&self, version: u8) -> Option<Set> {
        let isrs = &self.isrs[..self.count.into()];
        isrs.get(usize::from(version.checked_sub(1)?)).copied()
    }

    /// Adds the next update. There is room for one version more than the constraint admits.
    fn push(&mut self, isr: Set) {
        self.isrs[usize::from(self.count)] = isr;
        self.count += 1;
    }
}

/// The bit width of each packed field, with room for successors just outside the constraint.
struct Widths {
    offset: u32,
    version: u32,
    /// An ISR, without a bit for the leader, which is always a member.
    isr: u32,
    /// A set of ISRs.
    isrs: u32,
}

impl Widths {
    fn of(twin: AsyncIsr) -> Self {
        let isr = u32::from(twin.replicas) - 1;
        Self {
            offset: width(twin.max_offset + 1),
            version: width(twin.max_version + 1),
            isr,
            isrs: 1 << isr,
        }
    }

    /// The number of bits for the controller's version, the leader's version and all end offsets.
    fn header(&self, replicas: Id) -> u32 {
        2 * self.version + self.offset * u32::from(replicas)
    }

    /// The number of bits stored per version: the requests based on that version, and the update
    /// that creates the next version.
    fn of_version(&self) -> u32 {
        self.isrs + self.isr
    }
}

impl Model for AsyncIsr {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<Self::State> {
        vec![self.initial()]
    }

    fn actions(&self, state: &Self::State, actions: &mut Vec<Self::Action>) {
        self.successors(state, &mut |action, _| actions.push(action));
    }

    fn next_state(&self, state: &Self::State, action: Self::Action) -> Option<Self::State> {
        let mut found = None;
        self.successors(state, &mut |taken, next| {
            if taken == action {
                found = Some(next);
            }
        });
        found
    }

    fn format_action(&self, action: &Self::Action) -> String {
        action.to_string()
    }

    fn properties(&self) -> Vec<Condition<Self>> {
        let valid = Property::ValidHighWatermark;
        vec![Condition::always(valid.name(), |twin, state| {
            Property::ValidHighWatermark.holds(twin, state)
        })]
    }

    fn within_boundary(&self, state: &Self::State) -> bool {
        self.admits(state)
    }
}

impl Codec for AsyncIsr {
    fn pack(&self, state: &Self::State, row: &mut Vec<u32>) {
        AsyncIsr::pack(self, state, row);
    }

    fn unpack(&self, row: &[u32]) -> Self::State {
        AsyncIsr::unpack(self, row)
    }

    fn kinds(&self) -> Vec<String> {
        Action::KINDS.iter().map(ToString::to_string).collect()
    }

    fn kind(&self, action: &Self::Action) -> usize {
        action.kind_index()
    }

    fn guards(&self) -> Vec<String> {
        vec![Self::BLOCKING_GUARD.name().to_owned()]
    }

    fn steps(
        &self,
        state: &Self::State,
        each: &mut impl FnMut(Self::Action, Option<Self::State>),
        blocked: &mut impl FnMut(usize),
    ) {
        self.explore(state, &mut |action, next| each(action, Some(next)), &mut || blocked(0));
    }
}

impl Symmetric for AsyncIsr {
    type Renaming = Permutation;

    fn orders(&self) -> Vec<Vec<u8>> {
        AsyncIsr::orders(self).iter().map(|permutation| permutation.ids(self.replicas)).collect()
    }

    fn renaming(&self, permutation: &[u8]) -> Permutation {
        Permutation::new(permutation)
    }

    fn rename(&self, state: &Self::State, by: &Permutation) -> Self::State {
        state.permute(by)
    }

    fn rename_action(&self, action: Self::Action, by: &Permutation) -> Self::Action {
        action.permute(by)
    }
}
