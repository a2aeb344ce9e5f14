//! Tests of groups on a fake clock. A failover restores the coordinator from its records.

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
    let (min_session_ms, max_session_ms) = (6000, 60_000);
    let config = Config {
        initial_delay_ms,
        min_session_ms,
        max_session_ms,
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
        protocols: protocols.iter().map(|&it| (it.into(), format!("for {it}").into())).collect(),
        ..Member::default()
    };
    let (member_id, protocol_type) = (id.into(), "consumer".into());
    Join { member_id, protocol_type, member, takes_invitation: false, can_skip: false }
}

fn caller(joined: &Joined) -> Caller {
    Caller { member_id: joined.member_id.clone(), instance: None, generation: joined.generation }
}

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
        let mut replies = self.step.replies.iter().filter(|it| it.0 == request);
        let reply = replies.next().map(|it| it.1.clone());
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
        let assignments = joined.members.iter().map(|it| (it.0.clone(), it.0.clone().into()));
        let (caller, assignments) = (caller(joined), assignments.collect());
        self.send(Call::Sync(Sync { caller, protocol_type: None, protocol: None, assignments }))
    }

    fn assigned(&self, request: RequestId) -> Option<String> {
        let Reply::Assigned(it) = self.reply(request)?.unwrap() else { panic!() };
        Some(String::from_utf8(it.assignment).unwrap())
    }

    fn beat(&mut self, joined: &Joined) -> Option<ErrorCode> {
        self.ask(Call::Heartbeat(caller(joined))).err()
    }

    fn commit(&mut self, caller: Caller, offset: i64) -> Option<ErrorCode> {
        let (metadata, topic_id, at_wall_ms) = ("é".into(), TopicId([7; 16]), self.step.wall_ms);
        let committed = Committed { offset, leader_epoch: 3, metadata, topic_id, at_wall_ms };
        self.ask(Call::Commit(caller, vec![(("t".into(), 0), committed)])).err()
    }

    fn committed(&mut self) -> Option<i64> {
        let Ok(Reply::Offsets(offsets)) = self.ask(Call::Fetch(None)) else { panic!() };
        offsets.values().next().map(|it| it.offset)
    }

    fn wait(&mut self, ms: impl Into<i64> + Copy) {
        self.step.now_ms += ms.into();
        self.step.wall_ms += ms.into();
        self.groups.tick(|topic| Some(topic) == self.deleted, &mut self.step);
    }

    fn fail_over(&mut self) {
        let latest: BTreeMap<_, _> = self.step.records.iter().cloned().collect();
        let entries = latest.iter().filter_map(|(key, it)| Some((key, it.as_ref()?)));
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
        let both = [first, second].map(|it| self.joined(it));
        let (waits, assigns) = (self.sync(&both[1]), self.sync(&both[0]));
        assert_eq!(
            [assigns, waits].map(|it| self.assigned(it)),
            both.clone().map(|it| Some(it.member_id))
        );
        both
    }
}

#[test]
fn a_new_member_makes_the_others_join_again() {
    let mut it = world(0);
    let [a, b] = it.pair([None; 2]);
    assert_eq!(
        (a.generation, &a.leader, a.members.len(), b.members.len()),
        (2, &a.member_id, 2, 0)
    );
    let third = it.join("");
    assert_eq!((it.beat(&a), it.commit(caller(&a), 5)), (Some(RebalanceInProgress), None));
    let again = it.join(&a.member_id);
    assert_eq!((it.reply(third), it.reply(again)), (None, None));
    it.join(&b.member_id);
    let next = it.joined(again);
    assert_eq!((next.generation, next.members.len()), (3, 3));
    assert_eq!(it.commit(caller(&b), 6), Some(IllegalGeneration));
    assert_eq!(it.commit(caller(&next), 7), Some(RebalanceInProgress));
    assert_eq!(it.commit(outsider(), 8), Some(UnknownMemberId));
    assert_eq!(it.committed(), Some(5));
}

#[test]
fn a_follower_that_joins_again_unchanged_causes_no_rebalance_and_the_leader_does() {
    let mut it = world(0);
    let [a, b] = it.pair([None; 2]);
    let again = it.join(&b.member_id);
    assert_eq!((it.joined(again), it.beat(&a)), (b.clone(), None));
    it.join(&a.member_id);
    assert_eq!(it.beat(&b), Some(RebalanceInProgress));
}

#[test]
fn the_silent_are_dropped_from_each_phase() {
    let mut it = world(0);
    let [a, b] = it.pair([None; 2]);
    it.wait(SESSION);
    assert_eq!(it.beat(&a), None);
    it.wait(1);
    assert_eq!((it.beat(&a), it.beat(&b)), (Some(RebalanceInProgress), Some(UnknownMemberId)));

    // Member `a` sends heartbeats but never rejoins. The waiting newcomer needs no heartbeats.
    let newcomer = it.join("");
    for _ in 0..REBALANCE / SESSION {
        assert_eq!((it.reply(newcomer), it.beat(&a)), (None, Some(RebalanceInProgress)));
        it.wait(SESSION);
    }
    let c = it.joined(newcomer);
    assert_eq!((c.members.len(), it.beat(&a)), (1, Some(UnknownMemberId)));

    // The new leader sends heartbeats but never an assignment.
    for _ in 0..REBALANCE / SESSION {
        assert_eq!(it.beat(&c), None);
        it.wait(SESSION);
    }
    assert_eq!(it.beat(&c), Some(UnknownMemberId));
}

#[test]
fn a_new_group_waits_for_more_members_and_for_the_invited() {
    let mut it = world(3000);
    let first = it.join("");
    it.wait(2000);
    it.join("");
    it.wait(2999);
    assert_eq!(it.reply(first), None);
    let invited = Join { takes_invitation: true, ..join("", None, &["range"]) };
    let Ok(Reply::Invited(id)) = it.ask(Call::Join(invited)) else { panic!() };
    it.wait(1);
    assert_eq!(it.reply(first), None);
    it.join(&id);
    assert_eq!(it.joined(first).members.len(), 3);
}

#[test]
fn the_protocol_is_the_favourite_of_most_among_those_that_all_have() {
    let mut it = world(1);
    let all = [&["sticky", "x", "y"][..], &["y", "x"], &["x", "y"]];
    let [first, ..] = all.map(|protocols| it.send(Call::Join(join("", None, protocols))));
    assert_eq!(it.ask(Call::Join(join("", None, &["sticky"]))), Err(InconsistentGroupProtocol));
    let connector = Join { protocol_type: "connect".into(), ..join("", None, &["x"]) };
    assert_eq!(it.ask(Call::Join(connector)), Err(InconsistentGroupProtocol));
    let mut hasty = join("", None, &["x"]);
    hasty.member.session_ms = 5999;
    assert_eq!(it.ask(Call::Join(hasty)), Err(InvalidSessionTimeout));
    it.wait(1);
    let joined = it.joined(first);
    assert_eq!((&*joined.protocol, &*joined.members[1].2), ("x", &b"for x"[..]));
}

#[test]
fn a_static_member_that_is_back_gets_its_assignment_and_fences_its_predecessor() {
    for can_skip in [false, true] {
        let mut it = world(0);
        let [a, b] = it.pair([Some("a"), Some("b")]);
        let back = it.send(Call::Join(Join { can_skip, ..join("", Some("a"), &["range"]) }));
        let new = it.joined(back);
        assert_eq!((new.leader == new.member_id, new.skips_assignment), (can_skip, can_skip));
        it.fail_over();
        let synced = it.sync(&new);
        assert_eq!((it.assigned(synced), it.beat(&b)), (Some(a.member_id.clone()), None));
        let zombie = Caller { instance: Some("a".into()), ..caller(&a) };
        assert_eq!(it.commit(zombie, 1), Some(FencedInstanceId));
        let by_instance = Caller { instance: Some("a".into()), ..outsider() };
        let left = it.ask(Call::Leave(vec![by_instance.clone(), by_instance]));
        assert_eq!(left, Ok(Reply::Left(vec![ErrorCode::None, UnknownMemberId])));
        assert_eq!(it.beat(&b), Some(RebalanceInProgress));
    }
}

#[test]
fn the_next_coordinator_has_the_members_and_the_offsets() {
    let mut it = world(0);
    let [a, b] = it.pair([None; 2]);
    it.commit(caller(&a), 5);
    it.wait(SESSION);
    let before = it.ask(Call::Fetch(None));
    it.fail_over();
    it.wait(SESSION);
    assert_eq!((it.beat(&a), it.ask(Call::Fetch(None))), (None, before));
    assert_eq!(it.ask(Call::Delete), Err(NonEmptyGroup));
    it.ask(Call::Leave(vec![caller(&a), caller(&b)])).unwrap();
    it.fail_over();
    assert_eq!((it.beat(&a), it.committed()), (Some(UnknownMemberId), Some(5)));
    assert_eq!(it.ask(Call::Delete), Ok(Reply::Done));
    it.fail_over();
    assert_eq!((it.committed(), it.ask(Call::Delete)), (None, Err(GroupIdNotFound)));
}

#[test]
fn offsets_expire_a_week_after_the_last_member_or_with_their_topic() {
    let mut it = world(0);
    let [a, _] = it.pair([None; 2]);
    it.commit(caller(&a), 5);
    it.wait(2 * WEEK);
    it.fail_over();
    it.wait(WEEK);
    assert_eq!(it.committed(), Some(5));
    it.wait(SWEEP_MS);
    it.fail_over();
    assert_eq!((it.committed(), it.ask(Call::List)), (None, Ok(Reply::Listed(Vec::new()))));

    it.commit(outsider(), 6);
    it.deleted = Some(TopicId([7; 16]));
    it.wait(SWEEP_MS);
    assert_eq!(it.committed(), None);
}

#[test]
fn a_follower_that_never_syncs_is_removed() {
    let mut world = world(1);
    let asked = [(); 2].map(|()| world.join(""));
    world.wait(1);
    let [leader, follower] = asked.map(|it| world.joined(it));
    world.sync(&leader);
    for _ in 0..REBALANCE / SESSION {
        assert_eq!([world.beat(&leader), world.beat(&follower)], [None; 2]);
        world.wait(SESSION);
    }
    assert_eq!(world.beat(&follower), Some(UnknownMemberId));
    assert_eq!(world.beat(&leader), Some(RebalanceInProgress));
}

impl World {
    /// Starts a static member that subscribes to one topic, with some assignor data.
    fn subscribe(&mut self, topic: u8, data: u8) -> Joined {
        let mut join = join("", Some("one"), &["range"]);
        join.member.protocols[0].1 = vec![0, 3, 0, 0, 0, 1, 0, 1, topic, data];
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
    assert_eq!(starts.map(|it| world.subscribe(it.0, it.1).generation), [1, 1, 2]);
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
            assert_eq!((world.beat(&member), world.committed()), (None, Some(5)));
            world.wait(SESSION);
        }
        assert_eq!(world.committed(), left);
    }
}
