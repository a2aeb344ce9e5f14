//! Tests of groups on a fake clock. A failover restores the coordinator from its records.
//!
//! In the tests, `a` is the JoinGroup response of the group's leader, and `b` that of its follower.

use super::membership::Member;
use super::*;
use ErrorCode::{
    FencedInstanceId, GroupIdNotFound, IllegalGeneration, InconsistentGroupProtocol,
    InvalidSessionTimeout, NonEmptyGroup, RebalanceInProgress, UnknownMemberId,
};

/// Each member's session timeout and rebalance timeout.
const SESSION_MS: i32 = 10_000;
const REBALANCE_MS: i32 = 60_000;
/// The interval at which the coordinator looks for expired offsets.
const SWEEP_MS: i64 = 600_000;
/// The retention of offsets.
const WEEK_MS: i64 = 7 * 24 * 3_600_000;

const MIN_SESSION_MS: i32 = 6000;

/// The id of topic `t`, for whose partition 0 the tests commit offsets.
const TOPIC_ID: TopicId = TopicId([7; 16]);

/// The member id in a first JoinGroup.
const NO_ID: &str = "";

struct World {
    groups: Groups,
    /// The clocks, and every record and reply so far. It is never cleared.
    step: Step,
    /// The number of requests so far, which is also the id of the last one.
    requests: u64,
    /// The topic that counts as deleted.
    deleted: Option<TopicId>,
}

/// Creates a coordinator at which a new group waits `initial_delay_ms` for more members.
fn world(initial_delay_ms: i64) -> World {
    let config = Config {
        initial_delay_ms,
        min_session_ms: MIN_SESSION_MS,
        max_session_ms: 60_000,
        retention_ms: WEEK_MS,
        sweep_ms: SWEEP_MS,
    };
    let groups = Groups::restore(config, "0".into(), 0, std::iter::empty());
    World { groups, step: Step::default(), requests: 0, deleted: None }
}

/// Builds a JoinGroup. `instance` makes the member static, and `protocols` are its assignors in
/// order of preference.
fn join(id: &str, instance: Option<&str>, protocols: &[&str]) -> Join {
    let member = Member {
        instance: instance.map(str::to_owned),
        client_id: "client".into(),
        session_ms: SESSION_MS,
        rebalance_ms: REBALANCE_MS,
        protocols: protocols
            .iter()
            .map(|&name| (name.into(), format!("for {name}").into()))
            .collect(),
        ..Member::default()
    };
    Join {
        member_id: id.into(),
        protocol_type: "consumer".into(),
        member,
        takes_invitation: false,
        can_skip: false,
    }
}

fn caller(joined: &Joined) -> Caller {
    Caller { member_id: joined.member_id.clone(), instance: None, generation: joined.generation }
}

/// A client that commits offsets without being a member.
fn outsider() -> Caller {
    Caller { generation: -1, ..Caller::default() }
}

impl World {
    fn send(&mut self, call: Call) -> RequestId {
        self.requests += 1;
        self.groups.call(RequestId(self.requests), "g", call, &mut self.step);
        RequestId(self.requests)
    }

    /// Returns the reply to a request, or `None` while the request waits.
    fn reply(&self, request: RequestId) -> Option<Outcome> {
        let mut replies = self.step.replies.iter().filter(|(to, _)| *to == request);
        let reply = replies.next().map(|(_, outcome)| outcome.clone());
        assert_eq!(replies.next(), None, "a second reply");
        reply
    }

    /// Sends a request that must be answered at once, and returns the reply.
    fn ask(&mut self, call: Call) -> Outcome {
        let request = self.send(call);
        self.reply(request).expect("a reply at once")
    }

    fn join(&mut self, id: &str) -> RequestId {
        self.send(Call::Join(join(id, None, &["range"])))
    }

    fn joined(&self, request: RequestId) -> Joined {
        let Some(Ok(Reply::Joined(joined))) = self.reply(request) else {
            panic!("{:?}", self.step)
        };
        joined
    }

    /// Sends SyncGroup. The assignment that the leader gives each member is just that member's id.
    fn sync(&mut self, joined: &Joined) -> RequestId {
        let caller = caller(joined);
        let assignments = joined.members.iter().map(|(id, ..)| (id.clone(), id.clone().into()));
        let assignments = assignments.collect();
        self.send(Call::Sync(Sync { caller, protocol_type: None, protocol: None, assignments }))
    }

    fn assigned(&self, request: RequestId) -> Option<String> {
        let Reply::Assigned(assigned) = self.reply(request)?.unwrap() else { panic!() };
        Some(String::from_utf8(assigned.assignment).unwrap())
    }

    /// Sends a heartbeat, and returns its error, if any.
    fn heartbeat(&mut self, joined: &Joined) -> Option<ErrorCode> {
        self.ask(Call::Heartbeat(caller(joined))).err()
    }

    /// Commits an offset, and returns the error, if any.
    fn commit(&mut self, caller: Caller, offset: i64) -> Option<ErrorCode> {
        let committed = Committed {
            offset,
            leader_epoch: 3,
            metadata: "é".into(),
            topic_id: TOPIC_ID,
            at_wall_ms: self.step.wall_ms,
        };
        self.ask(Call::Commit(caller, vec![(("t".into(), 0), committed)])).err()
    }

    /// Returns the group's committed offset, if it has one.
    fn committed(&mut self) -> Option<i64> {
        let Ok(Reply::Offsets(offsets)) = self.ask(Call::Fetch(None)) else { panic!() };
        offsets.values().next().map(|committed| committed.offset)
    }

    /// Advances both clocks, and runs the coordinator's timers once.
    fn wait(&mut self, ms: impl Into<i64> + Copy) {
        self.step.now_ms += ms.into();
        self.step.wall_ms += ms.into();
        self.groups.tick(|topic| Some(topic) == self.deleted, &mut self.step);
    }

    /// Replaces the coordinator by one that has only the latest record of each key.
    fn fail_over(&mut self) {
        let latest: BTreeMap<_, _> = self.step.records.iter().cloned().collect();
        let entries = latest.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
        let entries = entries.map(|(key, value)| Entry::decode(key, value).unwrap());
        let nonce = self.requests.to_string();
        self.groups = Groups::restore(self.groups.config, nonce, self.step.now_ms, entries);
    }

    /// Creates a stable group of a leader and a follower.
    fn pair(&mut self, instances: [Option<&str>; 2]) -> [Joined; 2] {
        // The first member forms generation 1 alone, and the second starts a rebalance.
        let first = self.send(Call::Join(join(NO_ID, instances[0], &["range"])));
        let second = self.send(Call::Join(join(NO_ID, instances[1], &["range"])));

        // The first member joins again, which completes generation 2.
        let id = self.joined(first).member_id;
        let first = self.send(Call::Join(join(&id, instances[0], &["range"])));
        let leader = self.joined(first);
        let follower = self.joined(second);

        // The follower's SyncGroup waits for the leader's, which brings the assignments.
        let follower_sync = self.sync(&follower);
        let leader_sync = self.sync(&leader);
        assert_eq!(self.assigned(leader_sync).as_ref(), Some(&leader.member_id));
        assert_eq!(self.assigned(follower_sync).as_ref(), Some(&follower.member_id));
        [leader, follower]
    }
}

#[test]
fn a_new_member_makes_the_others_join_again() {
    let mut world = world(0);
    let [a, b] = world.pair([None; 2]);
    assert_eq!(a.generation, 2);
    assert_eq!(&a.leader, &a.member_id);
    assert_eq!(a.members.len(), 2);
    assert_eq!(b.members.len(), 0);

    // A third member starts a rebalance. The others learn of it from a heartbeat, and may still
    // commit.
    let third = world.join(NO_ID);
    assert_eq!(world.heartbeat(&a), Some(RebalanceInProgress));
    assert_eq!(world.commit(caller(&a), 5), None);

    // The joins are answered only once every member has sent one.
    let again = world.join(&a.member_id);
    assert_eq!(world.reply(third), None);
    assert_eq!(world.reply(again), None);
    world.join(&b.member_id);
    let next = world.joined(again);
    assert_eq!(next.generation, 3);
    assert_eq!(next.members.len(), 3);

    // Nobody may commit now: not the old generation, not the new one before it has its assignments,
    // and not an outsider.
    assert_eq!(world.commit(caller(&b), 6), Some(IllegalGeneration));
    assert_eq!(world.commit(caller(&next), 7), Some(RebalanceInProgress));
    assert_eq!(world.commit(outsider(), 8), Some(UnknownMemberId));
    assert_eq!(world.committed(), Some(5));
}

#[test]
fn a_follower_that_joins_again_unchanged_causes_no_rebalance_and_the_leader_does() {
    let mut world = world(0);
    let [a, b] = world.pair([None; 2]);
    let again = world.join(&b.member_id);
    assert_eq!(world.joined(again), b.clone());
    assert_eq!(world.heartbeat(&a), None);
    world.join(&a.member_id);
    assert_eq!(world.heartbeat(&b), Some(RebalanceInProgress));
}

#[test]
fn the_silent_are_dropped_from_each_phase() {
    let mut world = world(0);
    let [a, b] = world.pair([None; 2]);

    // The group is stable. Only `a` sends heartbeats, so the session of `b` expires.
    world.wait(SESSION_MS);
    assert_eq!(world.heartbeat(&a), None);
    world.wait(1);
    assert_eq!(world.heartbeat(&a), Some(RebalanceInProgress));
    assert_eq!(world.heartbeat(&b), Some(UnknownMemberId));

    // Member `a` sends heartbeats but never rejoins. The waiting newcomer needs no heartbeats.
    let newcomer = world.join(NO_ID);
    for _ in 0..REBALANCE_MS / SESSION_MS {
        assert_eq!(world.reply(newcomer), None);
        assert_eq!(world.heartbeat(&a), Some(RebalanceInProgress));
        world.wait(SESSION_MS);
    }
    let c = world.joined(newcomer);
    assert_eq!(c.members.len(), 1);
    assert_eq!(world.heartbeat(&a), Some(UnknownMemberId));

    // The new leader sends heartbeats but never an assignment.
    for _ in 0..REBALANCE_MS / SESSION_MS {
        assert_eq!(world.heartbeat(&c), None);
        world.wait(SESSION_MS);
    }
    assert_eq!(world.heartbeat(&c), Some(UnknownMemberId));
}

#[test]
fn a_new_group_waits_for_more_members_and_for_the_invited() {
    let initial_delay_ms = 3000;
    let mut world = world(initial_delay_ms);

    // The second member restarts the initial delay.
    let first = world.join(NO_ID);
    world.wait(2000);
    world.join(NO_ID);
    world.wait(initial_delay_ms - 1);
    assert_eq!(world.reply(first), None);

    // A third member is *invited*: it gets only its id, and must join again with it (KIP-394). The
    // group waits for that even after the delay has ended.
    let invited = Join { takes_invitation: true, ..join(NO_ID, None, &["range"]) };
    let Ok(Reply::Invited(id)) = world.ask(Call::Join(invited)) else { panic!() };
    world.wait(1);
    assert_eq!(world.reply(first), None);
    world.join(&id);
    assert_eq!(world.joined(first).members.len(), 3);
}

#[test]
fn the_protocol_is_the_favourite_of_most_among_those_that_all_have() {
    let mut world = world(1);

    // Three members join. All support `x` and `y`, and two of them prefer `x`.
    let all = [&["sticky", "x", "y"][..], &["y", "x"], &["x", "y"]];
    let [first, ..] = all.map(|protocols| world.send(Call::Join(join(NO_ID, None, protocols))));

    // A member is refused if it shares no protocol with all others, has another protocol type, or
    // has too short a session.
    assert_eq!(
        world.ask(Call::Join(join(NO_ID, None, &["sticky"]))),
        Err(InconsistentGroupProtocol)
    );
    let connector = Join { protocol_type: "connect".into(), ..join(NO_ID, None, &["x"]) };
    assert_eq!(world.ask(Call::Join(connector)), Err(InconsistentGroupProtocol));
    let mut hasty = join(NO_ID, None, &["x"]);
    hasty.member.session_ms = MIN_SESSION_MS - 1;
    assert_eq!(world.ask(Call::Join(hasty)), Err(InvalidSessionTimeout));

    // The initial delay ends. The leader gets each member's subscription for `x`, even from the
    // member that prefers `y`.
    world.wait(1);
    let joined = world.joined(first);
    let (_, _, subscription) = &joined.members[1];
    assert_eq!(joined.protocol, "x");
    assert_eq!(subscription, b"for x");
}

#[test]
fn a_static_member_that_is_back_gets_its_assignment_and_fences_its_predecessor() {
    for can_skip in [false, true] {
        let mut world = world(0);
        let [a, b] = world.pair([Some("a"), Some("b")]);

        // The leader restarts. It is told that it leads only if its JoinGroup version can also tell
        // it to skip the assignment (`can_skip`).
        let back = world.send(Call::Join(Join { can_skip, ..join(NO_ID, Some("a"), &["range"]) }));
        let new = world.joined(back);
        assert_eq!(new.leader == new.member_id, can_skip);
        assert_eq!(new.skips_assignment, can_skip);

        // Even the next coordinator gives it its predecessor's assignment, without a rebalance.
        world.fail_over();
        let synced = world.sync(&new);
        assert_eq!(world.assigned(synced), Some(a.member_id.clone()));
        assert_eq!(world.heartbeat(&b), None);

        // The former process is fenced.
        let zombie = Caller { instance: Some("a".into()), ..caller(&a) };
        assert_eq!(world.commit(zombie, 1), Some(FencedInstanceId));

        // An operator removes the member by its instance id. The second attempt finds nobody.
        let by_instance = Caller { instance: Some("a".into()), ..outsider() };
        let left = world.ask(Call::Leave(vec![by_instance.clone(), by_instance]));
        assert_eq!(left, Ok(Reply::Left(vec![ErrorCode::None, UnknownMemberId])));
        assert_eq!(world.heartbeat(&b), Some(RebalanceInProgress));
    }
}

#[test]
fn the_next_coordinator_has_the_members_and_the_offsets() {
    let mut world = world(0);
    let [a, b] = world.pair([None; 2]);
    world.commit(caller(&a), 5);
    world.wait(SESSION_MS);

    // The sessions are about to expire, but the next coordinator starts them again.
    let before = world.ask(Call::Fetch(None));
    world.fail_over();
    world.wait(SESSION_MS);
    assert_eq!(world.heartbeat(&a), None);
    assert_eq!(world.ask(Call::Fetch(None)), before);

    // That the members have left survives a failover too, and the offset stays.
    assert_eq!(world.ask(Call::Delete), Err(NonEmptyGroup));
    world.ask(Call::Leave(vec![caller(&a), caller(&b)])).unwrap();
    world.fail_over();
    assert_eq!(world.heartbeat(&a), Some(UnknownMemberId));
    assert_eq!(world.committed(), Some(5));

    // So does the deletion of the group, which takes the offset with it.
    assert_eq!(world.ask(Call::Delete), Ok(Reply::Done));
    world.fail_over();
    assert_eq!(world.committed(), None);
    assert_eq!(world.ask(Call::Delete), Err(GroupIdNotFound));
}

#[test]
fn offsets_expire_a_week_after_the_last_member_or_with_their_topic() {
    let mut world = world(0);
    let [a, _] = world.pair([None; 2]);
    world.commit(caller(&a), 5);

    // The timers first run after two weeks, and expire the members. The retention counts from then,
    // not from the commit.
    world.wait(2 * WEEK_MS);
    world.fail_over();
    world.wait(WEEK_MS);
    assert_eq!(world.committed(), Some(5));

    // The next sweep deletes the offset, and the group with it.
    world.wait(SWEEP_MS);
    world.fail_over();
    assert_eq!(world.committed(), None);
    assert_eq!(world.ask(Call::List), Ok(Reply::Listed(Vec::new())));

    // A new offset goes at the first sweep after its topic is deleted.
    world.commit(outsider(), 6);
    world.deleted = Some(TOPIC_ID);
    world.wait(SWEEP_MS);
    assert_eq!(world.committed(), None);
}

#[test]
fn a_follower_that_never_syncs_is_removed() {
    let mut world = world(1);

    // Two members join during the initial delay, and only the leader sends SyncGroup.
    let asked = [(); 2].map(|()| world.join(NO_ID));
    world.wait(1);
    let [leader, follower] = asked.map(|request| world.joined(request));
    world.sync(&leader);

    // Heartbeats keep the follower in the group only until the rebalance timeout.
    for _ in 0..REBALANCE_MS / SESSION_MS {
        assert_eq!([world.heartbeat(&leader), world.heartbeat(&follower)], [None; 2]);
        world.wait(SESSION_MS);
    }
    assert_eq!(world.heartbeat(&follower), Some(UnknownMemberId));
    assert_eq!(world.heartbeat(&leader), Some(RebalanceInProgress));
}

impl World {
    /// Starts a static member that subscribes to one topic, with some assignor data.
    fn subscribe(&mut self, topic: u8, data: u8) -> Joined {
        let mut join = join(NO_ID, Some("one"), &["range"]);
        // Version 3, a list of one topic whose name has one byte, and the assignor's data.
        let (_, subscription) = &mut join.member.protocols[0];
        *subscription = vec![0, 3, 0, 0, 0, 1, 0, 1, topic, data];
        let request = self.send(Call::Join(join));
        let joined = self.joined(request);
        self.sync(&joined);
        joined
    }
}

#[test]
fn a_static_member_causes_a_rebalance_only_with_other_topics() {
    let mut world = world(0);

    // The member starts, restarts with other assignor data, and restarts with another topic.
    let starts = [(b't', 0), (b't', 1), (b'u', 1)];
    assert_eq!(starts.map(|(topic, data)| world.subscribe(topic, data).generation), [1, 1, 2]);
}

#[test]
fn only_the_offsets_of_a_topic_that_is_not_read_expire_or_can_be_deleted() {
    // The offset is always for topic `t`. It is left only if the member subscribes to that topic.
    for (subscribed, left) in [(b't', Some(5)), (b'u', None)] {
        let mut world = world(0);
        let member = world.subscribe(subscribed, 0);

        // Try to delete it with OffsetDelete. The result survives a failover.
        world.commit(caller(&member), 5);
        world.ask(Call::DeleteOffsets(vec![("t".into(), 0)])).unwrap();
        world.fail_over();
        assert_eq!(world.committed(), left);

        // Commit it again, and make it a week old. The member stays alive until the next sweep,
        // which may expire it.
        world.commit(caller(&member), 5);
        world.step.wall_ms += WEEK_MS;
        for _ in 0..SWEEP_MS / i64::from(SESSION_MS) {
            assert_eq!(world.heartbeat(&member), None);
            assert_eq!(world.committed(), Some(5));
            world.wait(SESSION_MS);
        }
        assert_eq!(world.committed(), left);
    }
}
