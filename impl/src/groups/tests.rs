//! Tests of groups on a fake clock. A failover restores the coordinator from its records.
//!
//! A `World` is a coordinator with one group. In the tests, `a` is the JoinGroup response of the
//! group's leader, and `b` that of its follower.

use super::membership::Member;
use super::*;
use ErrorCode::{
    FencedInstanceId, GroupIdNotFound, IllegalGeneration, InconsistentGroupProtocol,
    InvalidSessionTimeout, NonEmptyGroup, RebalanceInProgress, UnknownMemberId,
};

const SESSION: i32 = 10_000;
const REBALANCE: i32 = 60_000;
const SWEEP_MS: i64 = 600_000;
const WEEK: i64 = 7 * 24 * 3_600_000;

struct World {
    groups: Groups,
    step: Step,
    requests: u64,
    deleted: Option<TopicId>,
}

fn world(initial_delay_ms: i64) -> World {
    let config = Config {
        initial_delay_ms,
        min_session_ms: 6000,
        max_session_ms: 60_000,
        retention_ms: WEEK,
        sweep_ms: SWEEP_MS,
    };
    let groups = Groups::restore(config, "0".into(), 0, std::iter::empty());
    World { groups, step: Step::default(), requests: 0, deleted: None }
}

fn join(id: &str, instance: Option<&str>, protocols: &[&str]) -> Join {
    let member = Member {
        instance: instance.map(str::to_owned),
        client_id: "client".into(),
        session_ms: SESSION,
        rebalance_ms: REBALANCE,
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

    fn reply(&self, request: RequestId) -> Option<Outcome> {
        let mut replies = self.step.replies.iter().filter(|(to, _)| *to == request);
        let reply = replies.next().map(|(_, outcome)| outcome.clone());
        assert_eq!(replies.next(), None, "a second reply");
        reply
    }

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

    fn commit(&mut self, caller: Caller, offset: i64) -> Option<ErrorCode> {
        let committed = Committed {
            offset,
            leader_epoch: 3,
            metadata: "é".into(),
            topic_id: TopicId([7; 16]),
            at_wall_ms: self.step.wall_ms,
        };
        self.ask(Call::Commit(caller, vec![(("t".into(), 0), committed)])).err()
    }

    fn committed(&mut self) -> Option<i64> {
        let Ok(Reply::Offsets(offsets)) = self.ask(Call::Fetch(None)) else { panic!() };
        offsets.values().next().map(|committed| committed.offset)
    }

    fn wait(&mut self, ms: impl Into<i64> + Copy) {
        self.step.now_ms += ms.into();
        self.step.wall_ms += ms.into();
        self.groups.tick(|topic| Some(topic) == self.deleted, &mut self.step);
    }

    fn fail_over(&mut self) {
        let latest: BTreeMap<_, _> = self.step.records.iter().cloned().collect();
        let entries = latest.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
        let entries = entries.map(|(key, value)| Entry::decode(key, value).unwrap());
        let nonce = self.requests.to_string();
        self.groups = Groups::restore(self.groups.config, nonce, self.step.now_ms, entries);
    }

    /// Creates a stable group of a leader and a follower.
    fn pair(&mut self, instances: [Option<&str>; 2]) -> [Joined; 2] {
        let first = self.send(Call::Join(join("", instances[0], &["range"])));
        let second = self.send(Call::Join(join("", instances[1], &["range"])));
        let id = self.joined(first).member_id;
        let first = self.send(Call::Join(join(&id, instances[0], &["range"])));
        let leader = self.joined(first);
        let follower = self.joined(second);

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

    let third = world.join("");
    assert_eq!(world.heartbeat(&a), Some(RebalanceInProgress));
    assert_eq!(world.commit(caller(&a), 5), None);
    let again = world.join(&a.member_id);
    assert_eq!(world.reply(third), None);
    assert_eq!(world.reply(again), None);
    world.join(&b.member_id);
    let next = world.joined(again);
    assert_eq!(next.generation, 3);
    assert_eq!(next.members.len(), 3);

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
    world.wait(SESSION);
    assert_eq!(world.heartbeat(&a), None);
    world.wait(1);
    assert_eq!(world.heartbeat(&a), Some(RebalanceInProgress));
    assert_eq!(world.heartbeat(&b), Some(UnknownMemberId));

    // Member `a` sends heartbeats but never rejoins. The waiting newcomer needs no heartbeats.
    let newcomer = world.join("");
    for _ in 0..REBALANCE / SESSION {
        assert_eq!(world.reply(newcomer), None);
        assert_eq!(world.heartbeat(&a), Some(RebalanceInProgress));
        world.wait(SESSION);
    }
    let c = world.joined(newcomer);
    assert_eq!(c.members.len(), 1);
    assert_eq!(world.heartbeat(&a), Some(UnknownMemberId));

    // The new leader sends heartbeats but never an assignment.
    for _ in 0..REBALANCE / SESSION {
        assert_eq!(world.heartbeat(&c), None);
        world.wait(SESSION);
    }
    assert_eq!(world.heartbeat(&c), Some(UnknownMemberId));
}

#[test]
fn a_new_group_waits_for_more_members_and_for_the_invited() {
    let mut world = world(3000);
    let first = world.join("");
    world.wait(2000);
    world.join("");
    world.wait(2999);
    assert_eq!(world.reply(first), None);

    let invited = Join { takes_invitation: true, ..join("", None, &["range"]) };
    let Ok(Reply::Invited(id)) = world.ask(Call::Join(invited)) else { panic!() };
    world.wait(1);
    assert_eq!(world.reply(first), None);
    world.join(&id);
    assert_eq!(world.joined(first).members.len(), 3);
}

#[test]
fn the_protocol_is_the_favourite_of_most_among_those_that_all_have() {
    let mut world = world(1);
    let all = [&["sticky", "x", "y"][..], &["y", "x"], &["x", "y"]];
    let [first, ..] = all.map(|protocols| world.send(Call::Join(join("", None, protocols))));

    assert_eq!(world.ask(Call::Join(join("", None, &["sticky"]))), Err(InconsistentGroupProtocol));
    let connector = Join { protocol_type: "connect".into(), ..join("", None, &["x"]) };
    assert_eq!(world.ask(Call::Join(connector)), Err(InconsistentGroupProtocol));
    let mut hasty = join("", None, &["x"]);
    hasty.member.session_ms = 5999;
    assert_eq!(world.ask(Call::Join(hasty)), Err(InvalidSessionTimeout));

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
        let back = world.send(Call::Join(Join { can_skip, ..join("", Some("a"), &["range"]) }));
        let new = world.joined(back);
        assert_eq!(new.leader == new.member_id, can_skip);
        assert_eq!(new.skips_assignment, can_skip);

        world.fail_over();
        let synced = world.sync(&new);
        assert_eq!(world.assigned(synced), Some(a.member_id.clone()));
        assert_eq!(world.heartbeat(&b), None);

        let zombie = Caller { instance: Some("a".into()), ..caller(&a) };
        assert_eq!(world.commit(zombie, 1), Some(FencedInstanceId));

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
    world.wait(SESSION);

    let before = world.ask(Call::Fetch(None));
    world.fail_over();
    world.wait(SESSION);
    assert_eq!(world.heartbeat(&a), None);
    assert_eq!(world.ask(Call::Fetch(None)), before);

    assert_eq!(world.ask(Call::Delete), Err(NonEmptyGroup));
    world.ask(Call::Leave(vec![caller(&a), caller(&b)])).unwrap();
    world.fail_over();
    assert_eq!(world.heartbeat(&a), Some(UnknownMemberId));
    assert_eq!(world.committed(), Some(5));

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

    world.wait(2 * WEEK);
    world.fail_over();
    world.wait(WEEK);
    assert_eq!(world.committed(), Some(5));

    world.wait(SWEEP_MS);
    world.fail_over();
    assert_eq!(world.committed(), None);
    assert_eq!(world.ask(Call::List), Ok(Reply::Listed(Vec::new())));

    world.commit(outsider(), 6);
    world.deleted = Some(TopicId([7; 16]));
    world.wait(SWEEP_MS);
    assert_eq!(world.committed(), None);
}

#[test]
fn a_follower_that_never_syncs_is_removed() {
    let mut world = world(1);
    let asked = [(); 2].map(|()| world.join(""));
    world.wait(1);
    let [leader, follower] = asked.map(|request| world.joined(request));
    world.sync(&leader);
    for _ in 0..REBALANCE / SESSION {
        assert_eq!([world.heartbeat(&leader), world.heartbeat(&follower)], [None; 2]);
        world.wait(SESSION);
    }
    assert_eq!(world.heartbeat(&follower), Some(UnknownMemberId));
    assert_eq!(world.heartbeat(&leader), Some(RebalanceInProgress));
}

impl World {
    /// Starts a static member that subscribes to one topic, with some assignor data.
    fn subscribe(&mut self, topic: u8, data: u8) -> Joined {
        let mut join = join("", Some("one"), &["range"]);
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
    let starts = [(b't', 0), (b't', 1), (b'u', 1)];
    assert_eq!(starts.map(|(topic, data)| world.subscribe(topic, data).generation), [1, 1, 2]);
}

#[test]
fn only_the_offsets_of_a_topic_that_is_not_read_expire_or_can_be_deleted() {
    for (topic, left) in [(b't', Some(5)), (b'u', None)] {
        let mut world = world(0);
        let member = world.subscribe(topic, 0);
        world.commit(caller(&member), 5);
        world.ask(Call::DeleteOffsets(vec![("t".into(), 0)])).unwrap();
        world.fail_over();
        assert_eq!(world.committed(), left);

        world.commit(caller(&member), 5);
        world.step.wall_ms += WEEK;
        for _ in 0..SWEEP_MS / i64::from(SESSION) {
            assert_eq!(world.heartbeat(&member), None);
            assert_eq!(world.committed(), Some(5));
            world.wait(SESSION);
        }
        assert_eq!(world.committed(), left);
    }
}
