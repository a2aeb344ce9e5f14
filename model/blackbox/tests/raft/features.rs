//! Each thing that a replica can ask of the search shows a planted bug, and passes without it.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use klog_blackbox::{
    Engine, Finding, Input, Invariant, Operation, Output, Plan, Replica, Report, Served, Size,
    Status, Subject, Trace, Verdict, View, Wants, replay, told,
};
use klog_trace::searched::Goal;

use crate::full_raft::Word::{self, *};
use crate::full_raft::{Full, Message};

/// The features that a bug needs, the bug, the property that it breaks, and words of its trace.
const BUGS: [(&[Word], Word, &str, &str); 15] = [
    (&[], WaitsForAll, "outlives-a-minority", "goes down for good"),
    (&[], EmptyHeartbeats, "catches-up", "committed entries do not reach b"),
    (&[Reads], ReadsAlone, "reads-are-fresh", "was acknowledged there in step"),
    (&[Reads], ReadsEarly, "reads-are-fresh", "SERVES r1"),
    (&[Reads], ConfirmsByName, "reads-are-fresh", " again"),
    (&[Reads], StopsConfirming, "serves-again", "no new read is served"),
    (&[Reads, Leases], LongLease, "reads-are-fresh", "`lease`"),
    (&[Snapshots], CompactsAll, "snapshots-are-committed", "`compact`"),
    (&[Snapshots, Reordering], DropsTail, "-survives", "TRUNCATES"),
    (&[Snapshots], OmitsRecord, "states-agree", "had the state [1]"),
    (&[Snapshots], KeepsSnapshot, "", "has a snapshot below offset"),
    (&[Members], ChangesTwice, "", "knows voters"),
    (&[Members], ChangesEarly, "", "knows voters"),
    (&[Crashes], SendsFirst, "", "CRASHES before write 1"),
    (&[Slow], RepliesEarly, "", "restarts"),
];

fn subject(words: &[Word]) -> Subject {
    let words = words.to_vec();
    Subject::of(move |me| Full::new(me, &words))
}

fn search(plan: &Plan, words: &[Word]) -> Report {
    plan.search(&subject(words), &|_| {}).unwrap()
}

fn brief() -> Plan {
    Plan { effort: 0.02, ..Plan::default() }
}

fn in_one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn each_bug_is_found_with_no_option_and_its_trace_passes_on_the_fix() {
    for (features, bug, property, words) in BUGS {
        let faulty = [features, &[bug]].concat();
        let report = search(&Plan::default(), &faulty);
        assert_eq!(report.verdict, Verdict::Failed, "{bug:?}");
        let trace = Trace::from_bytes(report.finding.unwrap().to_text().as_bytes()).unwrap();

        let text = in_one_line(&told(&trace, 1_000));
        assert!(trace.header.finding.property().ends_with(property), "{bug:?}: {text}");
        assert!(text.contains(words), "{bug:?}: {text}");

        let replayed = |words| replay(&subject(words), &trace).unwrap().finding;
        assert!(replayed(&faulty).is_some(), "{bug:?}");
        assert_eq!(replayed(features), None, "{bug:?}");
    }
}

#[test]
fn no_feature_causes_a_false_alarm() {
    for (words, reached) in [
        (&[Reads, Leases][..], "no read is stale"),
        (&[Snapshots, Reordering], "snapshots"),
        (&[Members], "in which a member caught up"),
        (&[Reads, Snapshots, Members, Crashes], "crashes within a step ("),
        (&[Reads, Snapshots, Members, Slow], "`flush` ("),
    ] {
        let report = search(&brief(), words);
        let text = in_one_line(&report.text(100));
        assert!(report.verdict == Verdict::Passed && text.contains(reached), "{words:?}: {text}");
    }
}

#[test]
fn a_leader_that_its_majority_has_left_may_be_deposed_although_they_respond() {
    let size = Some(Size { timers: 3, ..Size::of(3, 1, 8) });
    let accepted = vec!["outlives-a-minority".into()];
    let plan = Plan { size, engine: Engine::Walks, effort: 0.1, accepted, ..Plan::default() };
    let report = search(&plan, &[Pings]);
    assert!(report.finding.is_none(), "{}", report.text(100));
}

#[test]
fn ticks_in_lockstep_may_depose_a_leader_but_hide_no_stall() {
    let report = search(&brief(), &[Pings, Ticks]);
    assert!(report.verdict == Verdict::Passed, "{}", report.text(100));
    let stall = search(&brief(), &[EmptyHeartbeats, Ticks]).finding.unwrap().header.finding;
    assert_eq!(stall.property(), "catches-up");
}

#[test]
fn an_accepted_stall_is_named_and_hides_nothing_else() {
    let plan = |name: &str| Plan { accepted: vec![name.to_owned()], ..brief() };
    let text = in_one_line(&search(&plan("catches-up"), &[EmptyHeartbeats]).text(100));
    assert!(text.starts_with("No acknowledged") && !text.contains("never stalls"), "{text}");
    assert!(text.contains("catches-up (accepted)"), "{text}");

    let property = |name, words| {
        search(&plan(name), words).finding.unwrap().header.finding.property().to_owned()
    };
    assert_eq!(property("outlives-a-minority", &[EmptyHeartbeats]), "catches-up");
    assert_eq!(property("catches-up", &[EmptyHeartbeats, Reads, ReadsAlone]), "reads-are-fresh");

    let error = plan("logs-agree").search(&subject(&[]), &|_| {}).unwrap_err();
    assert!(error.contains("is no stall"), "{error}");
}

#[test]
fn an_invariant_reads_the_facts_that_a_trace_shows() {
    let with = |text| {
        let invariants = vec![Invariant::parse_with_facts(text, 5).unwrap()];
        Plan { invariants, effort: 0.005, ..Plan::default() }.search(&subject(&[]), &|_| {})
    };
    for text in [
        "agree: all broker b: b.facts.role = leader implies b.facts.term = b.epoch",
        "known: all broker: facts.role in {leader, follower}",
        "rises: all broker b: b.facts.term >= old(b.facts.term)",
    ] {
        assert_eq!(with(text).unwrap().finding, None, "{text}");
    }

    let text = with("one: count(broker: facts.role = leader) <= 1").unwrap().text(200);
    assert!(text.contains("one is VIOLATED") && text.contains("[term=1]"), "{text}");
    let misspelled = with("x: all broker: facts.role != leadr").unwrap().text(1_000);
    assert!(misspelled.contains("`leadr` (no fact had it)"), "{misspelled}");
    assert!(with("x: b1.facts.trem > 0").unwrap_err().contains("shows no fact `trem`"));
    assert!(Invariant::parse("x: b1.facts.term > 0", 3).is_err(), "the model has no facts");
}

/// stateright's checker takes every step, so it shows what the sleep sets must not change.
#[test]
fn sleep_sets_keep_every_state_with_each_feature() {
    for (words, brokers, failures, timers) in [
        (&[Reads][..], 2, 0, 2),
        (&[Reads, Leases], 2, 0, 3),
        (&[Snapshots, Slow], 2, 1, 1),
        (&[Members], 3, 0, 1),
        (&[Crashes], 3, 1, 1),
    ] {
        let size = Some(Size { timers, actions: 1, ..Size::of(brokers, 1, failures) });
        let states = |engine| {
            let report = search(&Plan { size, engine, ..Plan::default() }, words);
            (report.runs[0].result, report.runs[0].states)
        };
        let reduced = states(Engine::Levelwise);
        assert_eq!((reduced.0, reduced), ("exhausted", states(Engine::Stateright)), "{words:?}");
    }
}

/// It cannot be cloned, and the alteration changes what it asks for, shows or does. Its disk is
/// torn between the two writes of the action `sync`.
struct Altered(Full, Alteration, bool);

#[derive(Clone, Copy)]
enum Alteration {
    None,
    NoDigest,
    Wants(fn(&mut Wants)),
    Status(fn(&mut Status)),
    Output(fn(&mut Output<Message, u64>)),
}

impl Replica<u64> for Altered {
    type Message = Message;

    fn take(&mut self, input: Input<Message>, output: &mut Output<Message, u64>) {
        assert!(!self.2, "the disk is torn");
        self.0.take(input, output);
        if let Alteration::Output(alter) = self.1 {
            alter(output);
        }
    }

    fn view(&self) -> View<u64> {
        self.0.view()
    }

    fn epochs(&self) -> Vec<u64> {
        self.0.epochs()
    }

    fn wants(&self) -> Wants {
        let mut wants = self.0.wants();
        if let Alteration::Wants(alter) = self.1 {
            alter(&mut wants);
        }
        wants
    }

    fn status(&self) -> Status {
        let mut status = self.0.status();
        if let Alteration::Status(alter) = self.1 {
            alter(&mut status);
        }
        status
    }

    fn read(&mut self, read: u8, output: &mut Output<Message, u64>) {
        self.0.read(read, output);
    }

    fn act(&mut self, name: &str, peer: Option<u8>, output: &mut Output<Message, u64>) {
        if name == "sync" {
            output.write();
            self.2 = true;
            output.write();
            self.2 = false;
        } else if name != "idle" {
            self.0.act(name, peer, output);
        }
    }

    fn digest(&self) -> Option<u64> {
        let digest = BuildHasherDefault::<DefaultHasher>::new().hash_one(&self.0);
        (!matches!(self.1, Alteration::NoDigest)).then_some(digest)
    }
}

fn altered(plan: &Plan, words: &'static [Word], alteration: Alteration) -> Result<Report, String> {
    plan.search(
        &Subject::rebuilt(move |me| Altered(Full::new(me, words), alteration, false)),
        &|_| {},
    )
}

#[test]
fn a_type_that_cannot_be_cloned_has_the_same_states_and_bugs() {
    let size = Some(Size { timers: 1, reads: 1, ..Size::of(3, 1, 1) });
    let plan = Plan { size, ..Plan::default() };
    let rebuilt = altered(&plan, &[Reads, Crashes], Alteration::None).unwrap();
    assert_eq!(rebuilt.runs[0].states, search(&plan, &[Reads, Crashes]).runs[0].states);

    for alteration in [Alteration::None, Alteration::NoDigest] {
        let verdict = |plan, words| altered(&plan, words, alteration).unwrap().verdict;
        assert_eq!(verdict(Plan::default(), &[Crashes, SendsFirst]), Verdict::Failed);
        assert_eq!(verdict(brief(), &[Crashes]), Verdict::Passed);
    }
}

#[test]
fn a_broker_dies_within_an_action_that_shows_nothing() {
    let syncs = Alteration::Wants(|wants| {
        wants.actions.insert("sync".into(), Operation { max: 1, peer: false });
        wants.writes = 2;
    });
    let text = in_one_line(&altered(&brief(), &[], syncs).unwrap().text(200));
    assert!(text.contains("CRASHES before write 2") && text.contains("is torn"), "{text}");
}

#[test]
fn a_replica_need_outlive_only_what_it_tolerates() {
    let finding =
        |alter| altered(&brief(), &[WaitsForAll], Alteration::Wants(alter)).unwrap().finding;
    assert_eq!(finding(|wants| wants.tolerates = Some(0)), None);
    assert_eq!(finding(|wants| wants.accept = vec!["outlives-a-minority".into()]), None);
    let stall = finding(|wants| wants.tolerates = Some(1)).unwrap().header.finding;
    assert!(matches!(stall, Finding::Stall { .. }), "{stall:?}");
}

#[test]
fn a_change_of_voters_excuses_only_the_fair_runs_that_lose_their_majority() {
    let drops_b3 = Alteration::Status(|status| {
        status.voters = Some(if status.facts["term"] == 0 { vec![1, 2, 3] } else { vec![1, 2] });
    });
    let plan = Plan { size: Some(Size { timers: 1, ..Size::of(3, 1, 0) }), ..brief() };

    let text = altered(&plan, &[], drops_b3).unwrap().text(1_000);
    assert!(text.contains("fair runs in which a change of voters left no majority"), "{text}");
    let text = altered(&plan, &[], Alteration::None).unwrap().text(1_000);
    assert!(!text.contains("left no majority"), "{text}");

    let finding = altered(&plan, &[WaitsForAll], drops_b3).unwrap().finding.unwrap().header.finding;
    assert_eq!(finding.stall().map(|(_, goal)| goal), Some(Goal::Without(0b100)));
}

#[test]
fn the_states_that_an_accepted_stall_hides_are_counted() {
    let plan = Plan { accepted: vec!["acknowledges-again".into()], ..brief() };
    let only_v1 = Alteration::Output(|output| output.ack.retain(|ack| ack.record == 1));
    let hidden = |alteration| altered(&plan, &[], alteration).unwrap().text(1_000);
    assert!(hidden(only_v1).contains("states that did not acknowledge"), "{}", hidden(only_v1));
}

#[test]
fn a_replay_makes_its_fair_run_although_the_trace_leaves_a_broker_down() {
    let mut trace = search(&Plan::default(), &[WaitsForAll]).finding.unwrap();
    trace.header.finding = Finding::Death { broker: 1, how: String::new() };
    let silent = Alteration::Output(|output| output.ack.clear());
    let subject = Subject::rebuilt(move |me| Altered(Full::new(me, &[]), silent, false));

    let finding = replay(&subject, &trace).unwrap().finding.unwrap().header.finding;
    assert_eq!(finding.property(), "acknowledges-again");
}

#[test]
fn a_learner_must_catch_up_and_a_witness_need_not() {
    let property = |plan: &Plan, words, alter| {
        let finding = altered(plan, words, Alteration::Status(alter)).unwrap().finding;
        finding.map(|trace| trace.header.finding.property().to_owned())
    };
    let plan = Plan { size: Some(Size { timers: 2, ..Size::of(3, 1, 1) }), ..brief() };
    let witnesses = |status: &mut Status| status.witnesses = vec![1, 2, 3];
    assert_eq!(property(&plan, &[EmptyHeartbeats], witnesses), None);
    let one_witness = |status: &mut Status| status.witnesses = vec![3];
    assert_eq!(property(&plan, &[EmptyHeartbeats], one_witness).as_deref(), Some("catches-up"));

    // No leader sends anything to a broker that does not vote.
    let outsiders_learn = |status: &mut Status| {
        let voters = status.voters.clone().unwrap();
        status.learners = (1..=2).filter(|id| !voters.contains(id)).collect();
    };
    assert_eq!(property(&brief(), &[Members], outsiders_learn).as_deref(), Some("catches-up"));
}

#[test]
fn a_wish_that_is_never_used_is_vacuous() {
    let idle = |wants: &mut Wants| {
        wants.actions.insert("idle".into(), Operation { max: 1, peer: false });
    };
    for (alter, words) in [
        (idle as fn(&mut Wants), "the action `idle` never changed"),
        (|wants| wants.work.push("sync".into()), "the work `sync` never changed"),
    ] {
        let headline = altered(&brief(), &[], Alteration::Wants(alter)).unwrap().headline();
        assert!(headline.starts_with("VACUOUS") && headline.contains(words), "{headline}");
    }
}

#[test]
fn a_misuse_of_the_protocol_is_one_line() {
    use Alteration::{Output, Status, Wants};
    let compact =
        |wants: &mut klog_blackbox::Wants| wants.actions.get_mut("compact").unwrap().max = 16;
    for (words, alteration, problem) in [
        (&[Snapshots][..], Wants(compact), "a `max` from 1 to 15"),
        (&[Leases], Wants(|wants| wants.clock = false), "has not greeted with `clock`"),
        (&[], Status(|status| status.pending.push("sync".into())), "its `work` lacks"),
        (&[], Status(|status| status.log_start = 9), "below its first `log_start`"),
        (&[], Status(|status| status.voters = Some(vec![9])), "names broker 9"),
        (&[], Status(|it| _ = it.facts.insert("x".into(), 0.5.into())), "no whole number"),
        (&[], Output(|out| out.served.push(Served { read: 1, end: 0 })), "greeted with `reads`"),
        (&[Reads], Output(|out| out.served.push(Served { read: 1, end: 0 })), "no broker has got"),
        (&[Leases], Output(|out| out.set.push(("nap".into(), None))), "its `timers` lack"),
    ] {
        let error = altered(&brief(), words, alteration).unwrap_err();
        assert!(error.contains(problem) && !error.contains('\n'), "{error}");
    }
}
