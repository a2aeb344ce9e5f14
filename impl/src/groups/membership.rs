//! One group's members, in Kafka's classic protocol.
//!
//! ```text
//! Empty --join--> PreparingRebalance --all have joined--> CompletingRebalance --sync--> Stable
//!   ^-- nobody is left --'    ^------------- a member comes, goes or changes --------------'
//! ```
//!
//! The coordinator only collects subscriptions; the group's leader computes the assignment. A group
//! is stored when it becomes stable or empty, and the next coordinator resumes from that state.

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
    invited: BTreeMap<String, i64>,
    /// A new group waits until this time for more members (KIP-134).
    not_before: i64,
    /// The time when the current rebalance phase stops waiting for members.
    deadline: i64,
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

    /// Handles JoinGroup. Returns `None` if the reply is deferred.
    pub(super) fn join(
        &mut self,
        request: RequestId,
        join: Join,
        new_id: String,
        config: Config,
        step: &mut Step,
    ) -> Result<Option<Reply>, ErrorCode> {
        let is_new = join.member_id.is_empty();
        let before = self.predecessor(&join)?;
        self.check_fit(&join, before.as_ref())?;
        let Join { member_id, protocol_type, mut member, takes_invitation, can_skip } = join;
        if is_new && takes_invitation && member.instance.is_none() {
            self.invited.insert(new_id.clone(), step.now_ms + i64::from(member.session_ms));
            return Ok(Some(Reply::Invited(new_id)));
        }
        let id = if is_new { new_id } else { member_id };
        let (old_leader, leads) = (self.leader.clone(), before.is_some() && before == self.leader);
        let gone =
            if is_new { ErrorCode::FencedInstanceId } else { ErrorCode::RebalanceInProgress };
        let old = before.and_then(|before| self.remove(&before, gone, step));
        let is_same = old.as_ref().map(|old| old.protocols == member.protocols);
        let topics = |it| self.topics_of(it);
        let has_same_topics = old.as_ref().and_then(topics) == topics(&member);
        member.owes_sync = !is_new && old.as_ref().is_some_and(|it| it.owes_sync);
        (member.assignment, member.heard_at) = (old.unwrap_or_default().assignment, step.now_ms);
        self.invited.remove(&id);
        self.members.insert(id.clone(), member);
        self.protocol_type = protocol_type;
        if leads {
            self.leader = Some(id.clone());
        }
        match (self.state, is_new, is_same) {
            // A static member is back, and gets its assignment again.
            (State::Stable, true, Some(_))
                if has_same_topics && self.elect_protocol() == self.protocol =>
            {
                self.must_store = true;
                let mut joined = Joined { skips_assignment: leads && can_skip, ..self.joined(&id) };
                if leads && !can_skip {
                    (joined.leader, joined.members) = (old_leader.unwrap_or_default(), Vec::new());
                }
                return Ok(Some(Reply::Joined(joined)));
            }
            // A member that rejoins with unchanged metadata has missed the JoinGroup response, so
            // resend it. The exception is the leader of a stable group, which rejoins to request a
            // rebalance.
            (State::CompletingRebalance | State::Stable, false, Some(true))
                if self.state == State::CompletingRebalance || !leads =>
            {
                return Ok(Some(Reply::Joined(self.joined(&id))));
            }
            _ => {}
        }
        let is_founding = self.state == State::Empty || step.now_ms < self.not_before;
        self.rebalance(step);
        if is_founding && is_same.is_none() {
            self.not_before = self.deadline.min(step.now_ms + config.initial_delay_ms);
        }
        self.members.entry(id).and_modify(|it| it.waiting = Some(request));
        Ok(None)
    }

    /// Returns the member that this join replaces: the same member, or an earlier one with the same
    /// instance id.
    fn predecessor(&self, join: &Join) -> Result<Option<String>, ErrorCode> {
        let (id, instance) = (&join.member_id, join.member.instance.as_ref());
        if id.is_empty() {
            Ok(instance.and_then(|instance| self.id_of(instance)).cloned())
        } else if self.invited.contains_key(id) && instance.is_none() {
            Ok(None)
        } else {
            self.check_member(id, instance).map(|()| Some(id.clone()))
        }
    }

    fn check_fit(&self, join: &Join, before: Option<&String>) -> Result<(), ErrorCode> {
        let others = || self.members.iter().filter(|it| Some(it.0) != before).map(|it| it.1);
        let is_common = |name: &String| others().all(|other| other.subscription(name).is_some());
        if join.protocol_type.is_empty()
            || others().next().is_some() && join.protocol_type != self.protocol_type
            || !join.member.protocols.iter().any(|it| is_common(&it.0))
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let invited = if join.member_id.is_empty() { self.invited.len() } else { 0 };
        let bytes: usize = others().chain([&join.member]).map(Member::bytes).sum();
        let is_full = others().count().max(invited) >= MAX_MEMBERS || bytes > MAX_BYTES;
        if is_full { Err(ErrorCode::GroupMaxSizeReached) } else { Ok(()) }
    }

    /// Starts a rebalance, unless one is being prepared. Members find out at their next heartbeat.
    fn rebalance(&mut self, step: &mut Step) {
        if self.state != State::PreparingRebalance {
            self.reply_to_waiting(step, |_, _| Err(ErrorCode::RebalanceInProgress));
            self.enter(State::PreparingRebalance, step.now_ms);
        }
    }

    fn enter(&mut self, state: State, now_ms: i64) {
        let longest = self.members.values().map(|it| it.rebalance_ms).max().unwrap_or(0);
        (self.state, self.deadline) = (state, now_ms + i64::from(longest));
    }

    // ---- 2. The next generation ----

    /// Ends `PreparingRebalance` once all members have joined or the deadline has passed. A static
    /// member that is late stays until its session expires.
    pub(super) fn proceed(&mut self, step: &mut Step) {
        if self.state != State::PreparingRebalance || step.now_ms < self.not_before {
            return;
        }
        let is_late = step.now_ms >= self.deadline;
        self.members.retain(|_, it| !is_late || it.waiting.is_some() || it.instance.is_some());
        let present = || self.members.iter().filter(|it| it.1.waiting.is_some()).map(|it| it.0);
        let are_all = present().count() == self.members.len() && self.invited.is_empty();
        let leader = present().find(|id| Some(*id) == self.leader.as_ref()).or(present().next());
        if !(self.members.is_empty() || leader.is_some() && (are_all || is_late)) {
            return;
        }
        (self.leader, self.protocol) = (leader.cloned(), self.elect_protocol());
        self.generation = self.generation.wrapping_add(1).max(1);
        if self.members.is_empty() {
            (self.state, self.must_store) = (State::Empty, true);
        } else {
            self.members.values_mut().for_each(|it| it.owes_sync = it.waiting.is_some());
            self.enter(State::CompletingRebalance, step.now_ms);
            self.reply_to_waiting(step, |group, id| Ok(Reply::Joined(group.joined(id))));
        }
    }

    /// Selects the protocol. Each member votes for its first choice among those that all support.
    fn elect_protocol(&self) -> Option<String> {
        let mut supporters = BTreeMap::<&String, usize>::new();
        for (name, _) in self.members.values().flat_map(|it| &it.protocols) {
            *supporters.entry(name).or_default() += 1;
        }
        let mut votes = BTreeMap::<&String, usize>::new();
        for member in self.members.values() {
            let mut names = member.protocols.iter().map(|it| &it.0);
            *votes.entry(names.find(|it| supporters[it] == self.members.len())?).or_default() += 1;
        }
        votes.into_iter().max_by_key(|it| it.1).map(|it| it.0.clone())
    }

    fn joined(&self, id: &str) -> Joined {
        let members = self.members.iter().filter(|_| self.leader.as_deref() == Some(id));
        let member = |(id, it): (&String, &Member)| {
            (id.clone(), it.instance.clone(), self.subscription_of(it).to_vec())
        };
        Joined {
            member_id: id.to_owned(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            leader: self.leader.clone().unwrap_or_default(),
            skips_assignment: false,
            members: members.map(member).collect(),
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
        self.heartbeat(&sync.caller, step.now_ms)?;
        if sync.protocol_type.is_some_and(|it| it != self.protocol_type)
            || sync.protocol.is_some() && sync.protocol != self.protocol
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let id = sync.caller.member_id;
        self.members.get_mut(&id).into_iter().for_each(|it| it.owes_sync = false);
        if self.state == State::Stable {
            return Ok(Some(self.assigned(&id)));
        }
        let earlier = self.members.get_mut(&id).and_then(|it| it.waiting.replace(request));
        step.replies.extend(earlier.map(|it| (it, Err(ErrorCode::RebalanceInProgress))));
        if self.leader == Some(id) {
            for (id, member) in &mut self.members {
                member.assignment = sync.assignments.remove(id).unwrap_or_default();
            }
            (self.state, self.must_store) = (State::Stable, true);
            self.reply_to_waiting(step, |group, id| Ok(group.assigned(id)));
        }
        Ok(None)
    }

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
        let waiting = self.members.iter().filter_map(|(id, it)| Some((it.waiting?, id)));
        step.replies.extend(waiting.map(|(request, id)| (request, reply(self, id))));
        for member in self.members.values_mut().filter(|it| it.waiting.is_some()) {
            (member.waiting, member.heard_at) = (None, step.now_ms);
        }
    }

    // ---- 4. Heartbeats and commits ----

    pub(super) fn heartbeat(&mut self, caller: &Caller, now_ms: i64) -> Result<(), ErrorCode> {
        self.hear(caller, now_ms)?;
        self.refuse_in(State::PreparingRebalance)
    }

    /// Checks whether `caller` may commit offsets. Members may commit in `PreparingRebalance`,
    /// before they give up their partitions. A non-member may commit only while the group is empty.
    pub(super) fn admit_commit(&mut self, caller: &Caller, now_ms: i64) -> Result<(), ErrorCode> {
        if caller.generation < 0 && self.state == State::Empty {
            return Ok(());
        }
        self.hear(caller, now_ms)?;
        self.refuse_in(State::CompletingRebalance)
    }

    fn refuse_in(&self, state: State) -> Result<(), ErrorCode> {
        if self.state == state { Err(ErrorCode::RebalanceInProgress) } else { Ok(()) }
    }

    /// Renews the caller's session, or fences the caller if it is not a member of this generation.
    fn hear(&mut self, caller: &Caller, now_ms: i64) -> Result<(), ErrorCode> {
        self.check_member(&caller.member_id, caller.instance.as_ref())?;
        if caller.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        self.members.get_mut(&caller.member_id).into_iter().for_each(|it| it.heard_at = now_ms);
        Ok(())
    }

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

    fn id_of(&self, instance: &String) -> Option<&String> {
        self.members.iter().find(|it| it.1.instance.as_ref() == Some(instance)).map(|it| it.0)
    }

    // ---- 5. Leaving and expiry ----

    /// Handles LeaveGroup. An operator may identify a static member by its instance id alone.
    pub(super) fn leave(&mut self, caller: &Caller, step: &mut Step) -> Result<(), ErrorCode> {
        if self.invited.remove(&caller.member_id).is_some() {
            return Ok(());
        }
        let instance = caller.instance.as_ref();
        let named = instance.filter(|_| caller.member_id.is_empty()).and_then(|it| self.id_of(it));
        let id = named.unwrap_or(&caller.member_id).clone();
        self.check_member(&id, instance)?;
        self.remove(&id, ErrorCode::UnknownMemberId, step);
        self.rebalance(step);
        Ok(())
    }

    /// Removes the members whose session has expired or that have not synced in time.
    pub(super) fn expire(&mut self, step: &mut Step) {
        let (now_ms, count) = (step.now_ms, self.members.len());
        let state = Some(self.state).filter(|_| now_ms >= self.deadline);
        self.invited.retain(|_, until| now_ms < *until);
        self.members.retain(|_, it| {
            let is_late = state == Some(State::CompletingRebalance)
                || state == Some(State::Stable) && it.owes_sync;
            it.waiting.is_some() || !is_late && now_ms - it.heard_at <= it.session_ms.into()
        });
        if self.members.len() < count {
            self.rebalance(step);
        }
    }

    fn remove(&mut self, id: &str, error: ErrorCode, step: &mut Step) -> Option<Member> {
        let member = self.members.remove(id)?;
        step.replies.extend(member.waiting.map(|request| (request, Err(error))));
        Some(member)
    }

    pub(super) fn is_deserted(&self) -> bool {
        self.state == State::Empty && self.invited.is_empty()
    }

    // ---- Subscriptions ----

    /// Returns the subscribed topics, or `None` unless every member uses the consumer protocol.
    pub(super) fn topics(&self) -> Option<BTreeSet<&[u8]>> {
        let each: Option<Vec<_>> = self.members.values().map(|it| self.topics_of(it)).collect();
        Some(each?.into_iter().flatten().collect())
    }

    /// Parses a member's subscribed topics. In every version of the format, they directly follow
    /// the version number.
    fn topics_of<'a>(&self, member: &'a Member) -> Option<BTreeSet<&'a [u8]>> {
        let (_, subscription) = member.protocols.first().filter(|_| self.is_of_consumers())?;
        let (count, mut rest) = subscription.get(2..)?.split_first_chunk()?;
        let topic = |_| {
            let length = u16::from_be_bytes(rest.split_off(..2)?.try_into().ok()?);
            rest.split_off(..length.into())
        };
        (0..u32::from_be_bytes(*count)).map(topic).collect()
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
        std::mem::take(&mut self.must_store).then_some(())?;
        self.stored_at_ms = wall_ms;
        let members = self.members.iter().map(|(id, it)| MemberValue {
            member_id: id,
            group_instance_id: it.instance.as_deref(),
            client_id: &it.client_id,
            client_host: &it.host,
            rebalance_timeout: it.rebalance_ms,
            session_timeout: it.session_ms,
            subscription: self.subscription_of(it),
            assignment: &it.assignment,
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

    pub(super) fn restore(value: &GroupValue<'_>, now_ms: i64) -> Self {
        let protocol = value.protocol.unwrap_or_default();
        let member = |it: &MemberValue<'_>| Member {
            instance: it.group_instance_id.map(str::to_owned),
            client_id: it.client_id.to_owned(),
            host: it.client_host.to_owned(),
            session_ms: it.session_timeout,
            rebalance_ms: it.rebalance_timeout,
            protocols: vec![(protocol.to_owned(), it.subscription.to_vec())],
            assignment: it.assignment.to_vec(),
            heard_at: now_ms,
            waiting: None,
            owes_sync: false,
        };
        Self {
            state: if value.members.is_empty() { State::Empty } else { State::Stable },
            generation: value.generation,
            protocol_type: value.protocol_type.to_owned(),
            protocol: value.protocol.map(str::to_owned),
            leader: value.leader.map(str::to_owned),
            members: value.members.iter().map(|it| (it.member_id.to_owned(), member(it))).collect(),
            stored_at_ms: value.current_state_timestamp,
            ..Self::default()
        }
    }
}

impl Member {
    fn subscription(&self, protocol: &str) -> Option<&[u8]> {
        self.protocols.iter().find(|it| it.0 == protocol).map(|it| &it.1[..])
    }

    fn bytes(&self) -> usize {
        let names = self.client_id.len() + self.instance.as_ref().map_or(0, String::len);
        names + self.protocols.iter().map(|it| it.0.len() + it.1.len()).sum::<usize>()
    }
}
