//! One group's members, in Kafka's classic protocol.
//!
//! ```text
//! Empty --join--> PreparingRebalance --all have joined--> CompletingRebalance --sync--> Stable
//!   ^-- nobody is left --'    ^------------- a member comes, goes or changes --------------'
//! ```
//!
//! The coordinator only collects subscriptions; the group's leader computes the assignment. A group
//! is stored when it becomes stable or empty, and the next coordinator resumes from that state.
//!
//! A *static* member has a `group.instance.id` that survives restarts, and a *dynamic* member has
//! none. A *protocol* is an assignor.

use std::collections::{BTreeMap, BTreeSet};

use super::{Config, Outcome, Reply, Step};
use crate::replica::io::RequestId;
use crate::types::ErrorCode;
use crate::wire::offsets_log::{GroupValue, MemberValue};

/// The limit on a group's members, and separately on its pending member ids.
const MAX_MEMBERS: usize = 1000;

/// The limit on the total metadata of a group's members, since one record holds all of it.
const MAX_BYTES: usize = 8 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum State {
    #[default]
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Group {
    pub state: State,
    pub generation: i32,
    pub protocol_type: String,
    pub protocol: Option<String>,
    pub leader: Option<String>,
    pub members: BTreeMap<String, Member>,
    /// The wall-clock time when the group was last stored.
    pub stored_at_ms: i64,
    /// The pending member ids, which were issued but not yet used, each with its expiry time.
    pending_ids: BTreeMap<String, i64>,
    /// A new group waits until this time for more members (KIP-134).
    initial_delay_ends_at: i64,
    /// The time when the current rebalance phase stops waiting for members.
    deadline: i64,
    /// Whether the group's record is due to be written.
    must_store: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Member {
    /// `group.instance.id`, which makes the member static (KIP-345).
    pub instance: Option<String>,
    pub client_id: String,
    pub host: String,
    pub session_ms: i32,
    pub rebalance_ms: i32,
    /// The member's assignors in order of preference, each with its subscription.
    pub protocols: Vec<(String, Vec<u8>)>,
    pub assignment: Vec<u8>,
    /// When the member's session was last renewed.
    pub heard_at: i64,
    /// The pending JoinGroup in `PreparingRebalance`, or SyncGroup in `CompletingRebalance`.
    pub waiting: Option<RequestId>,
    /// Whether the member has joined this generation and not yet sent SyncGroup.
    pub owes_sync: bool,
}

/// The member that a request says it comes from.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    pub member_id: String,
    pub instance: Option<String>,
    pub generation: i32,
}

#[derive(Clone, Debug)]
pub struct Join {
    pub member_id: String,
    pub protocol_type: String,
    pub member: Member,
    /// Whether the request's version supports MEMBER_ID_REQUIRED.
    pub takes_invitation: bool,
    /// Whether the request's version supports `skip_assignment`.
    pub can_skip: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Joined {
    pub member_id: String,
    pub generation: i32,
    pub protocol_type: String,
    pub protocol: String,
    pub leader: String,
    pub skips_assignment: bool,
    /// Each member's id, instance id and subscription. Only the leader receives them.
    pub members: Vec<(String, Option<String>, Vec<u8>)>,
}

#[derive(Clone, Debug)]
pub struct Sync {
    pub caller: Caller,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub assignments: BTreeMap<String, Vec<u8>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Assigned {
    pub protocol_type: String,
    pub protocol: String,
    pub assignment: Vec<u8>,
}

impl Group {
    // ---- 1. Join ----

    /// Handles JoinGroup. Returns `None` if the reply is deferred. A member without an id gets
    /// `new_id`.
    ///
    /// A valid join ends in one of four ways, which are tried in this order:
    /// 1. A new dynamic member is told its id, and must join again.
    /// 2. A restarted static member takes its former place, without a rebalance.
    /// 3. A member that has missed its response gets it again.
    /// 4. The member waits for a rebalance.
    pub(super) fn join(
        &mut self,
        request: RequestId,
        join: Join,
        new_id: String,
        config: Config,
        step: &mut Step,
    ) -> Result<Option<Reply>, ErrorCode> {
        // A client sends no member id on its first join. Neither does a static member after a
        // restart, although the group still knows it by its instance id.
        let sent_no_id = join.member_id.is_empty();
        let old_id = self.predecessor(&join)?;
        self.check_fit(&join, old_id.as_ref())?;

        // A new dynamic member first gets only its id, and must join again with it (KIP-394).
        let Join { member_id, protocol_type, mut member, takes_invitation, can_skip } = join;
        if sent_no_id && takes_invitation && member.instance.is_none() {
            self.pending_ids.insert(new_id.clone(), step.now_ms + i64::from(member.session_ms));
            return Ok(Some(Reply::Invited(new_id)));
        }

        // Remove the member that this one replaces, and fail its pending request. If this join has
        // no id, that request came from an earlier process of the static member, which is fenced.
        let old_leader = self.leader.clone();
        let was_leader = old_id.is_some() && old_id == self.leader;
        let error_for_old =
            if sent_no_id { ErrorCode::FencedInstanceId } else { ErrorCode::RebalanceInProgress };
        let old = old_id.and_then(|old_id| self.remove(&old_id, error_for_old, step));
        let was_member = old.is_some();
        let has_same_protocols = old.as_ref().is_some_and(|old| old.protocols == member.protocols);
        let old_topics = old.as_ref().and_then(|old| self.topics_of(old));
        let has_same_topics = old_topics == self.topics_of(&member);

        // Insert the member. It inherits the assignment and the leadership of the one it replaces.
        let old = old.unwrap_or_default();
        member.owes_sync = !sent_no_id && old.owes_sync;
        member.assignment = old.assignment;
        member.heard_at = step.now_ms;

        let id = if sent_no_id { new_id } else { member_id };
        self.pending_ids.remove(&id);
        self.members.insert(id.clone(), member);
        self.protocol_type = protocol_type;
        if was_leader {
            self.leader = Some(id.clone());
        }

        // A restarted static member gets its assignment again, if nothing calls for a new one.
        let is_static_restart = sent_no_id && was_member;
        if is_static_restart
            && self.state == State::Stable
            && has_same_topics
            && self.elect_protocol() == self.protocol
        {
            // The stored group still has the member's former id.
            self.must_store = true;
            let mut joined = self.joined(&id);
            if was_leader && can_skip {
                joined.skips_assignment = true;
            } else if was_leader {
                // The client sees its former id as the leader, so it computes no assignment.
                joined.leader = old_leader.unwrap_or_default();
                joined.members = Vec::new();
            }
            return Ok(Some(Reply::Joined(joined)));
        }

        // A member that rejoins with unchanged metadata has missed the JoinGroup response, so
        // resend it. The exception is the leader of a stable group, which rejoins to request a
        // rebalance.
        let may_resend = match self.state {
            State::CompletingRebalance => true,
            State::Stable => !was_leader,
            State::Empty | State::PreparingRebalance => false,
        };
        if !sent_no_id && has_same_protocols && may_resend {
            return Ok(Some(Reply::Joined(self.joined(&id))));
        }

        // While a group is forming, each additional member extends the wait for more (KIP-134).
        let is_forming = self.state == State::Empty || step.now_ms < self.initial_delay_ends_at;
        self.rebalance(step);
        if is_forming && !was_member {
            self.initial_delay_ends_at = self.deadline.min(step.now_ms + config.initial_delay_ms);
        }
        self.members.entry(id).and_modify(|member| member.waiting = Some(request));
        Ok(None)
    }

    /// Returns the member that this join replaces: the same member, or an earlier one with the same
    /// instance id.
    fn predecessor(&self, join: &Join) -> Result<Option<String>, ErrorCode> {
        let id = &join.member_id;
        let instance = join.member.instance.as_ref();
        if id.is_empty() {
            Ok(instance.and_then(|instance| self.id_of(instance)).cloned())
        } else if self.pending_ids.contains_key(id) && instance.is_none() {
            Ok(None)
        } else {
            self.check_member(id, instance)?;
            Ok(Some(id.clone()))
        }
    }

    /// Checks that a joining member shares a protocol with the others, and that the group has room
    /// for it. `old_id` is the member that it replaces, which does not count.
    fn check_fit(&self, join: &Join, old_id: Option<&String>) -> Result<(), ErrorCode> {
        let others =
            self.members.iter().filter(|(id, _)| Some(*id) != old_id).map(|(_, member)| member);
        let other_count = others.clone().count();

        let has_fitting_type = !join.protocol_type.is_empty()
            && (other_count == 0 || join.protocol_type == self.protocol_type);
        let is_common = |name: &str| others.clone().all(|other| other.subscription(name).is_some());
        if !has_fitting_type || !join.member.protocols.iter().any(|(name, _)| is_common(name)) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }

        // Only a join without an id can add a pending id.
        let pending_count = if join.member_id.is_empty() { self.pending_ids.len() } else { 0 };
        let bytes = others.map(Member::bytes).sum::<usize>() + join.member.bytes();
        let is_full =
            other_count >= MAX_MEMBERS || pending_count >= MAX_MEMBERS || bytes > MAX_BYTES;
        if is_full { Err(ErrorCode::GroupMaxSizeReached) } else { Ok(()) }
    }

    /// Starts a rebalance, unless one is being prepared. Members find out at their next heartbeat.
    fn rebalance(&mut self, step: &mut Step) {
        if self.state != State::PreparingRebalance {
            self.reply_to_waiting(step, |_, _| Err(ErrorCode::RebalanceInProgress));
            self.enter(State::PreparingRebalance, step.now_ms);
        }
    }

    /// Begins a phase of a rebalance, which may last for the members' longest rebalance timeout.
    fn enter(&mut self, state: State, now_ms: i64) {
        let longest_ms = self.members.values().map(|member| member.rebalance_ms).max().unwrap_or(0);
        self.state = state;
        self.deadline = now_ms + i64::from(longest_ms);
    }

    // ---- 2. The next generation ----

    /// Ends `PreparingRebalance` once all members have joined or the deadline has passed. A static
    /// member that is late stays until its session expires.
    pub(super) fn proceed(&mut self, step: &mut Step) {
        if self.state != State::PreparingRebalance || step.now_ms < self.initial_delay_ends_at {
            return;
        }

        // In this state, a member is waiting exactly if it has joined again.
        let is_late = step.now_ms >= self.deadline;
        if is_late {
            self.members.retain(|_, member| member.is_waiting() || member.instance.is_some());
        }

        let have_all_joined =
            self.members.values().all(Member::is_waiting) && self.pending_ids.is_empty();
        let leader = self.next_leader();
        let is_ready = leader.is_some() && (have_all_joined || is_late);
        // A group without members does not wait, and becomes empty below.
        if !is_ready && !self.members.is_empty() {
            return;
        }

        self.leader = leader.cloned();
        self.protocol = self.elect_protocol();
        // The generation stays positive when it wraps, since a negative one means a non-member.
        self.generation = self.generation.wrapping_add(1).max(1);
        if self.members.is_empty() {
            self.state = State::Empty;
            self.must_store = true;
        } else {
            for member in self.members.values_mut() {
                member.owes_sync = member.is_waiting();
            }
            self.enter(State::CompletingRebalance, step.now_ms);
            self.reply_to_waiting(step, |group, id| Ok(Reply::Joined(group.joined(id))));
        }
    }

    /// Returns the current leader if it has joined again, and otherwise the first member that has.
    fn next_leader(&self) -> Option<&String> {
        let has_joined = |id: &&String| self.members.get(*id).is_some_and(Member::is_waiting);
        let current = self.leader.as_ref().filter(has_joined);
        current.or_else(|| self.members.keys().find(has_joined))
    }

    /// Selects the protocol. Each member votes for its first choice among those that all support.
    fn elect_protocol(&self) -> Option<String> {
        let mut supporters = BTreeMap::<&String, usize>::new();
        for (name, _) in self.members.values().flat_map(|member| &member.protocols) {
            *supporters.entry(name).or_default() += 1;
        }

        let mut votes = BTreeMap::<&String, usize>::new();
        for member in self.members.values() {
            let mut names = member.protocols.iter().map(|(name, _)| name);
            let choice = names.find(|name| supporters[name] == self.members.len())?;
            *votes.entry(choice).or_default() += 1;
        }

        let (winner, _) = votes.into_iter().max_by_key(|(_, count)| *count)?;
        Some(winner.clone())
    }

    /// Returns the JoinGroup response for the member `id`.
    fn joined(&self, id: &str) -> Joined {
        let mut members = Vec::new();
        if self.leader.as_deref() == Some(id) {
            members.extend(self.members.iter().map(|(id, member)| {
                (id.clone(), member.instance.clone(), self.subscription_of(member).to_vec())
            }));
        }

        Joined {
            member_id: id.to_owned(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            leader: self.leader.clone().unwrap_or_default(),
            skips_assignment: false,
            members,
        }
    }

    // ---- 3. Sync ----

    /// Handles SyncGroup. Returns `None` if the reply is deferred.
    pub(super) fn sync(
        &mut self,
        request: RequestId,
        mut sync: Sync,
        step: &mut Step,
    ) -> Result<Option<Reply>, ErrorCode> {
        // This fails unless the caller is a member of this generation, and no newer rebalance has
        // begun.
        self.heartbeat(&sync.caller, step.now_ms)?;
        let has_other_type = sync.protocol_type.is_some_and(|name| name != self.protocol_type);
        let has_other_protocol = sync.protocol.is_some() && sync.protocol != self.protocol;
        if has_other_type || has_other_protocol {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }

        let id = sync.caller.member_id;
        let member = self.members.get_mut(&id).expect("the heartbeat has found it");
        member.owes_sync = false;
        if self.state == State::Stable {
            return Ok(Some(self.assigned(&id)));
        }

        // Every member waits for the leader's SyncGroup, which brings the assignments.
        if let Some(earlier) = member.waiting.replace(request) {
            step.replies.push((earlier, Err(ErrorCode::RebalanceInProgress)));
        }
        if self.leader == Some(id) {
            for (id, member) in &mut self.members {
                member.assignment = sync.assignments.remove(id).unwrap_or_default();
            }
            self.state = State::Stable;
            self.must_store = true;
            self.reply_to_waiting(step, |group, id| Ok(group.assigned(id)));
        }
        Ok(None)
    }

    /// Returns the SyncGroup response for the member `id`.
    fn assigned(&self, id: &str) -> Reply {
        Reply::Assigned(Assigned {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            assignment: self.members[id].assignment.clone(),
        })
    }

    /// Replies to all waiting members, and restarts their session timeouts. The time spent waiting
    /// does not count against a session.
    fn reply_to_waiting(&mut self, step: &mut Step, reply: impl Fn(&Self, &str) -> Outcome) {
        for (id, member) in &self.members {
            if let Some(request) = member.waiting {
                step.replies.push((request, reply(self, id)));
            }
        }
        for member in self.members.values_mut().filter(|member| member.is_waiting()) {
            member.waiting = None;
            member.heard_at = step.now_ms;
        }
    }

    // ---- 4. Heartbeats and commits ----

    pub(super) fn heartbeat(&mut self, caller: &Caller, now_ms: i64) -> Result<(), ErrorCode> {
        self.renew_session(caller, now_ms)?;
        self.refuse_in(State::PreparingRebalance)
    }

    /// Checks whether `caller` may commit offsets. Members may commit in `PreparingRebalance`,
    /// before they give up their partitions. A non-member may commit only while the group is empty.
    pub(super) fn admit_commit(&mut self, caller: &Caller, now_ms: i64) -> Result<(), ErrorCode> {
        // A client that is not a member sends a negative generation.
        if caller.generation < 0 && self.state == State::Empty {
            return Ok(());
        }
        self.renew_session(caller, now_ms)?;
        self.refuse_in(State::CompletingRebalance)
    }

    fn refuse_in(&self, state: State) -> Result<(), ErrorCode> {
        if self.state == state { Err(ErrorCode::RebalanceInProgress) } else { Ok(()) }
    }

    /// Renews the caller's session, or fences the caller if it is not a member of this generation.
    fn renew_session(&mut self, caller: &Caller, now_ms: i64) -> Result<(), ErrorCode> {
        self.check_member(&caller.member_id, caller.instance.as_ref())?;
        if caller.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        if let Some(member) = self.members.get_mut(&caller.member_id) {
            member.heard_at = now_ms;
        }
        Ok(())
    }

    /// Checks that `id` is a member, and that it holds the instance id, if the request has one.
    fn check_member(&self, id: &String, instance: Option<&String>) -> Result<(), ErrorCode> {
        match (self.members.get(id), instance) {
            (Some(member), _) if instance.is_none() || member.instance.as_ref() == instance => {
                Ok(())
            }
            (_, Some(instance)) if self.id_of(instance).is_some() => {
                Err(ErrorCode::FencedInstanceId)
            }
            _ => Err(ErrorCode::UnknownMemberId),
        }
    }

    /// Returns the id of the static member with this instance id.
    fn id_of(&self, instance: &String) -> Option<&String> {
        let mut members = self.members.iter();
        let (id, _) = members.find(|(_, member)| member.instance.as_ref() == Some(instance))?;
        Some(id)
    }

    // ---- 5. Leaving and expiry ----

    /// Handles LeaveGroup. An operator may identify a static member by its instance id alone.
    pub(super) fn leave(&mut self, caller: &Caller, step: &mut Step) -> Result<(), ErrorCode> {
        if self.pending_ids.remove(&caller.member_id).is_some() {
            return Ok(());
        }

        let instance = caller.instance.as_ref();
        let by_instance = match instance {
            Some(instance) if caller.member_id.is_empty() => self.id_of(instance),
            _ => None,
        };
        let id = by_instance.unwrap_or(&caller.member_id).clone();
        self.check_member(&id, instance)?;

        self.remove(&id, ErrorCode::UnknownMemberId, step);
        self.rebalance(step);
        Ok(())
    }

    /// Removes the members whose session has expired or that have not synced in time.
    pub(super) fn expire(&mut self, step: &mut Step) {
        let now_ms = step.now_ms;
        self.pending_ids.retain(|_, expires_at| now_ms < *expires_at);

        let count_before = self.members.len();
        self.members.retain(|_, member| {
            // A member whose request is deferred sends no heartbeats, so its silence does not
            // count.
            if member.is_waiting() {
                return true;
            }
            let lacks_sync = match self.state {
                State::CompletingRebalance => true,
                State::Stable => member.owes_sync,
                State::Empty | State::PreparingRebalance => false,
            };
            let is_late = lacks_sync && now_ms >= self.deadline;
            !is_late && now_ms - member.heard_at <= member.session_ms.into()
        });
        if self.members.len() < count_before {
            self.rebalance(step);
        }
    }

    /// Removes a member, and fails its pending request with `error`.
    fn remove(&mut self, id: &str, error: ErrorCode, step: &mut Step) -> Option<Member> {
        let member = self.members.remove(id)?;
        if let Some(request) = member.waiting {
            step.replies.push((request, Err(error)));
        }
        Some(member)
    }

    /// Whether the group has no members, and expects none to join with a pending id.
    pub(super) fn is_deserted(&self) -> bool {
        self.state == State::Empty && self.pending_ids.is_empty()
    }

    // ---- Subscriptions ----

    /// Returns the subscribed topics, or `None` unless every member uses the consumer protocol.
    pub(super) fn topics(&self) -> Option<BTreeSet<&[u8]>> {
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(self.topics_of(member)?);
        }
        Some(topics)
    }

    /// Parses a member's subscribed topics. In every version of the format, they directly follow
    /// the version number.
    fn topics_of<'a>(&self, member: &'a Member) -> Option<BTreeSet<&'a [u8]>> {
        if !self.is_of_consumers() {
            return None;
        }
        let (_, subscription) = member.protocols.first()?;

        // The version has 2 bytes, the number of topics 4, and the length of each name 2.
        let (count, mut rest) = subscription.get(2..)?.split_first_chunk()?;
        let mut topics = BTreeSet::new();
        for _ in 0..u32::from_be_bytes(*count) {
            let length = u16::from_be_bytes(rest.split_off(..2)?.try_into().ok()?);
            topics.insert(rest.split_off(..length.into())?);
        }
        Some(topics)
    }

    pub(super) fn is_of_consumers(&self) -> bool {
        self.protocol_type == "consumer"
    }

    // ---- Persistence ----

    /// Returns the member's subscription for the group's selected protocol.
    pub fn subscription_of<'a>(&self, member: &'a Member) -> &'a [u8] {
        self.protocol.as_ref().and_then(|name| member.subscription(name)).unwrap_or_default()
    }

    /// Returns the record to store, if one is due because the group became stable or empty, or a
    /// static member was replaced.
    pub(super) fn take_record(&mut self, wall_ms: i64) -> Option<GroupValue<'_>> {
        if !self.must_store {
            return None;
        }
        self.must_store = false;
        self.stored_at_ms = wall_ms;

        let members = self.members.iter().map(|(id, member)| MemberValue {
            member_id: id,
            group_instance_id: member.instance.as_deref(),
            client_id: &member.client_id,
            client_host: &member.host,
            rebalance_timeout: member.rebalance_ms,
            session_timeout: member.session_ms,
            subscription: self.subscription_of(member),
            assignment: &member.assignment,
        });
        Some(GroupValue {
            protocol_type: &self.protocol_type,
            generation: self.generation,
            protocol: self.protocol.as_deref(),
            leader: self.leader.as_deref(),
            current_state_timestamp: wall_ms,
            members: members.collect(),
        })
    }

    /// Restores a group from its record. Every member starts a new session.
    pub(super) fn restore(value: &GroupValue<'_>, now_ms: i64) -> Self {
        let protocol = value.protocol.unwrap_or_default();
        let members = value.members.iter().map(|stored| {
            let member = Member {
                instance: stored.group_instance_id.map(str::to_owned),
                client_id: stored.client_id.to_owned(),
                host: stored.client_host.to_owned(),
                session_ms: stored.session_timeout,
                rebalance_ms: stored.rebalance_timeout,
                protocols: vec![(protocol.to_owned(), stored.subscription.to_vec())],
                assignment: stored.assignment.to_vec(),
                heard_at: now_ms,
                waiting: None,
                owes_sync: false,
            };
            (stored.member_id.to_owned(), member)
        });

        Self {
            state: if value.members.is_empty() { State::Empty } else { State::Stable },
            generation: value.generation,
            protocol_type: value.protocol_type.to_owned(),
            protocol: value.protocol.map(str::to_owned),
            leader: value.leader.map(str::to_owned),
            members: members.collect(),
            stored_at_ms: value.current_state_timestamp,
            ..Self::default()
        }
    }
}

impl Member {
    fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    fn subscription(&self, protocol: &str) -> Option<&[u8]> {
        let (_, subscription) = self.protocols.iter().find(|(name, _)| name == protocol)?;
        Some(subscription)
    }

    /// Returns the size that counts towards [`MAX_BYTES`].
    fn bytes(&self) -> usize {
        let ids = self.client_id.len() + self.instance.as_ref().map_or(0, String::len);
        let protocols =
            self.protocols.iter().map(|(name, subscription)| name.len() + subscription.len());
        ids + protocols.sum::<usize>()
    }
}
