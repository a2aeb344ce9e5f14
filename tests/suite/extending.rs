//! Tests the checking of user-defined rules and brokers, and runs the two example programs.

use std::fs;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use klog_conform::own::{
    Broker, CheckReport, ConsumerOffsets, Input, NotSupported, Output, check, new_view,
};
use klog_model::Protocol;
use klog_model::broker;
use klog_model::fault::Fault;
use klog_model::node::{Event, NodeActor, Outbox, node};
use klog_model::rules::isr::{Join, joins};
use klog_model::rules::{BrokerFacts, Rules};
use klog_search::record::{Purpose, record};
use klog_search::scenario;
use klog_search::system::System;
use klog_search::{Goal, Limits, search};
use klog_trace::action::Node;
use klog_trace::bounds::{Bounds, Clock};
use klog_trace::property::Property;
use klog_trace::{Acks, BrokerView, Message, Role};
use stateright::actor::Command;

use klog_support::{exit, run};

#[test]
fn the_example_of_a_rule_finds_its_loss() {
    let ran = run("own_rule", &[]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""));
    assert!(ran.out.contains("VIOLATED committed-survives in 8"), "{}", ran.out);
}

#[test]
fn the_real_code_diverges_from_a_rule_of_ones_own_where_its_trace_says() {
    let protocol = Protocol::klog().with_own("joins-within-one", |rules| {
        rules.joins = Arc::new(|join, _| joins(Join { hw: join.hw.saturating_sub(1), ..join }));
    });
    let one = Bounds { records: 1, acks: vec![Acks::All], ..Bounds::NOTHING };
    let bounds = Bounds { lag_checks: 1, moves: 1, ..one };
    let system = Arc::new(System::new(protocol, bounds));
    let goal = Goal::Violate(Property::CommittedSurvives);
    let found = search(&system, Some(goal), &Limits::default());
    let path = found.path(goal).expect("it loses a record");
    let (scenario, property, verdict) = ("one-laggard", "committed-survives", "violated");
    let trace = record(&system, path, &Purpose { scenario, property, verdict });

    let folder = tempfile::tempdir().expect("a temporary folder");
    fs::write(folder.path().join("own.jsonl"), trace.to_text()).expect("a file");
    let ran = run("conform", &["replay", "--verbose", folder.path().to_str().expect("UTF-8")]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{}", ran.out);
    // The trace is replayed twice: with logs in memory, and in files.
    assert_eq!(ran.out.matches("diverges as predicted").count(), 2, "{}", ran.out);
}

/// A broker of the model that stands in for a user's broker. It follows the rules it is given.
#[derive(Clone)]
struct Actor {
    me: Node,
    rules: Arc<NodeActor>,
    state: BrokerView,
}

impl Hash for Actor {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.state.hash(hasher);
    }
}

impl Broker for Actor {
    fn take(&mut self, input: Input<'_>, output: &mut Output) -> Result<(), NotSupported> {
        // Set the partition up under the correct rules. Faults apply only afterwards.
        let mut actor = NodeActor::clone(&self.rules);
        if self.state == new_view(self.me) {
            actor.rules = Rules::correct();
        }
        let mut sends = Outbox::new();
        for (from, event) in events(self.me, input, actor.clock) {
            broker::on_event(&actor, self.me, &mut self.state, from, event, &mut sends);
        }
        for send in sends {
            match send {
                Command::Send(to, Event::Peer(message)) => {
                    output.send(node(to), Message::clone(&message));
                }
                Command::Send(_, Event::Answer(answer)) => output.answer(answer),
                _ => {}
            }
        }
        Ok(())
    }

    fn view(&self) -> BrokerView {
        self.state.clone()
    }

    fn consumers(&self) -> Option<ConsumerOffsets> {
        let rules = &self.rules.rules;
        let end = self.state.log.len() as u8;
        let Role::Leader { epoch_start, .. } = self.state.role else { return None };
        let reported =
            rules.reported_end_offset(self.state.hw, epoch_start, BrokerFacts::of(&self.state));
        Some(ConsumerOffsets { readable: rules.readable(self.state.hw, end, true), end: reported })
    }
}

/// The node that stands for the controller.
const CONTROLLER: Node = 0;

/// Converts an input to the model's events, each with its sender.
fn events(me: Node, input: Input<'_>, clock: Clock) -> Vec<(Node, Event)> {
    let event = match input {
        Input::Metadata(image) => return vec![(CONTROLLER, Event::Metadata(image.clone().into()))],
        Input::Message(from, message) => return vec![(from, Event::Peer(message.clone().into()))],
        Input::Restart { broker_epoch: epoch } => {
            return vec![(me, Event::Restart), (CONTROLLER, Event::Registered { epoch })];
        }
        Input::Produce { value, acks } => Event::Produce { to: me, acks, value },
        Input::AnswerProduces => Event::Verdict,
        Input::TimeOut => Event::TimeOut,
        Input::CheckLag if clock == Clock::Exact => Event::Tick,
        Input::CheckLag => Event::LagCheck,
        Input::Resend => Event::Resend,
        Input::Disconnected { from } => Event::Disconnected { from },
        Input::DeleteRecords { to } => Event::DeleteRecords { to },
        Input::Checkpoint => Event::Checkpoint,
        Input::Flush => Event::Flush,
        Input::ClockJump => Event::ClockJump,
        Input::ClockSetback => Event::ClockSetback,
        Input::Crash => Event::Crash,
        Input::PowerLoss { keep } => Event::PowerLoss { keep },
        Input::Stop => Event::Stop,
    };
    vec![(me, event)]
}

/// Returns an actor that follows klog's rules with these faults.
fn actor(bounds: &Bounds, faults: &[Fault]) -> NodeActor {
    NodeActor::new(Protocol::klog_with(faults).rules(), bounds)
}

/// Checks brokers that follow klog's rules with these faults.
fn check_actors(bounds: &Bounds, faults: &[Fault], threads: usize) -> CheckReport {
    let actor = Arc::new(actor(bounds, faults));
    check(bounds, threads, |me| Actor { me, rules: Arc::clone(&actor), state: new_view(me) })
}

#[test]
#[ignore = "slow"]
fn a_broker_that_follows_the_rules_agrees_on_every_edge() {
    let names = ["one-crash", "lag", "last-replica", "deletion", "isr-race"];
    let more = ["exact-clock", "checkpoint", "timeout", "three-reset", "min-isr"];
    for name in names.into_iter().chain(more) {
        let bounds = scenario::by_name(name).expect("a scenario").bounds;
        let checked = check_actors(&bounds, &[], 2);
        assert!(checked.agrees() && checked.found.is_none(), "{name}: {checked}");
        assert_eq!(checked.consumers_unknown, 0, "{name}");
        assert!(checked.walked.edges > 3000, "{name}: {checked}");
    }
}

#[test]
#[ignore = "slow"]
fn a_flush_reaches_a_broker_too() {
    let one = Bounds { records: 1, acks: vec![Acks::All], ..Bounds::NOTHING };
    let bounds = Bounds { flushes: 1, shutdowns: 1, power_losses: 1, ..one };
    let checked = check_actors(&bounds, &[], 2);
    assert!(checked.agrees(), "{checked}");
}

#[test]
#[ignore = "slow"]
fn a_known_fault_is_named_with_its_loss() {
    // Each row has a fault and a scenario. If the fault violates a property there, the row also has
    // that property, and the number of steps that it takes.
    let cases = [
        (Fault::TruncateToHw, "fast-failover", Some(("candidates-complete", 7))),
        (Fault::EpochLookupExact, "fast-failover", Some(("logs-match", 9))),
        (Fault::AcknowledgeOnAppend, "fast-failover", Some(("committed-survives", 3))),
        (Fault::DivergingFetchCountsAsAck, "fast-failover", Some(("committed-survives", 8))),
        (Fault::ServeConsumerPastHw, "fast-failover", Some(("consistent-read", 4))),
        (Fault::KeepTrailingEntry, "fast-failover", None),
        (Fault::StayOutOfRange, "deletion", None),
    ];
    for (fault, scenario, loss) in cases {
        let bounds = scenario::by_name(scenario).expect("a scenario").bounds;
        let checked = check_actors(&bounds, &[fault], 2);
        let bug = checked.found.as_ref().and_then(|found| found.mistake.as_ref());
        let bug = bug.unwrap_or_else(|| panic!("{fault:?} has no name: {checked}"));
        assert_eq!((bug.name, bug.everywhere), (fault.info().name, true));
        let found = bug.loss.as_ref().map(|loss| (loss.property.id(), loss.way.len()));
        assert_eq!(found, loss, "{fault:?}");
    }
}

#[test]
#[ignore = "slow"]
fn brokers_with_two_faults_get_no_name_but_a_verdict() {
    let bounds = scenario::by_name("fast-failover").expect("a scenario").bounds;
    for (faults, violated) in [
        ([Fault::AcknowledgeOnAppend, Fault::KeepTrailingEntry], Some("committed-survives")),
        ([Fault::AnswerHwBeforeProgress, Fault::KeepTrailingEntry], None),
    ] {
        let checked = check_actors(&bounds, &faults, 2);
        let found = checked.found.as_ref().expect("they differ");
        assert!(found.mistake.is_none() && found.free_runs > 0, "{checked}");
        let property = found.violation.as_ref().map(|violation| violation.property.id());
        assert_eq!(property, violated, "{checked}");
    }
}

#[test]
fn the_result_is_the_same_for_any_number_of_threads() {
    let bounds = scenario::by_name("fast-failover").expect("a scenario").bounds;
    for faults in [&[][..], &[Fault::EpochLookupExact]] {
        let reported = [1, 3].map(|threads| check_actors(&bounds, faults, threads).to_string());
        assert_eq!(reported[0], reported[1]);
    }
}

/// A broker with state that its `BrokerView` does not show. If two consecutive fetches leave the
/// view unchanged, the broker rejects the second fetch.
#[derive(Clone, Hash)]
struct Impatient {
    correct: Actor,
    /// Whether the last input was a fetch that changed nothing.
    annoyed: bool,
}

impl Broker for Impatient {
    fn take(&mut self, input: Input<'_>, output: &mut Output) -> Result<(), NotSupported> {
        let before = self.view();
        let is_fetch = matches!(input, Input::Message(_, Message::Fetch { .. }));
        self.correct.take(input, output)?;
        let is_idle = is_fetch && self.view() == before;
        if is_idle && self.annoyed {
            return Err(NotSupported);
        }
        self.annoyed = is_idle;
        Ok(())
    }

    fn view(&self) -> BrokerView {
        self.correct.view()
    }
}

#[test]
fn an_input_unsupported_on_one_path_is_no_agreement() {
    let bounds = scenario::by_name("fast-failover").expect("a scenario").bounds;
    let rules = Arc::new(actor(&bounds, &[]));
    let new = |me| Actor { me, rules: Arc::clone(&rules), state: new_view(me) };
    let checked = check(&bounds, 1, |me| Impatient { correct: new(me), annoyed: false });
    assert!(!checked.agrees() && checked.found.is_none(), "{checked}");

    // A refused edge is not missing if the brokers took it after another path to the same state.
    let refused = checked.walked.not_supported.get("deliver-fetch").copied().unwrap_or(0);
    let missing = checked.total - checked.walked.edges;
    assert!(refused > missing, "some were taken where another way led to the same: {checked}");
}

/// A broker that rejects every input as unsupported.
#[derive(Clone, Hash)]
struct Mute(Node);

impl Broker for Mute {
    fn take(&mut self, _: Input<'_>, _: &mut Output) -> Result<(), NotSupported> {
        Err(NotSupported)
    }

    fn view(&self) -> BrokerView {
        new_view(self.0)
    }
}

#[test]
fn a_broker_that_supports_nothing_does_not_agree() {
    let bounds = scenario::by_name("fast-failover").expect("a scenario").bounds;
    let checked = check(&bounds, 1, Mute);
    assert!(!checked.agrees() && checked.walked.edges == 0, "{checked}");
    let text = checked.to_string();
    assert!(text.contains("the start: a broker rejects the initial metadata"), "{text}");
}

#[test]
#[ignore = "slow"]
fn the_naive_broker_loses_a_record_and_the_repaired_one_agrees_on_every_edge() {
    let ran = run("naive", &[]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""));
    let parts: Vec<&str> = ran.out.split("repaired: ").skip(1).collect();
    let [naive, repaired, dying] = parts[..] else { panic!("three runs: {}", ran.out) };
    for shown in [
        "difference: line 5: step 3 (b1 applies the next metadata record): b1: epochs is ",
        "  also: b1: log is [[0,1]] in the trace and [] in the code\n",
        "known bug, the same on every edge: truncate-to-hw: ",
        "so these brokers violate committed-survives in 9 steps:\n",
        "value 1 was committed at offset 0 and the current leader b2 does not have it there",
    ] {
        assert!(naive.contains(shown), "no `{shown}` in {naive}");
    }
    assert!(repaired.contains("edges 13,023/13,023: every one agrees\n"), "{repaired}");
    assert!(!dying.contains("agrees") && dying.contains("not supported: crash, "), "{dying}");
    for part in parts {
        assert!(part.contains("not compared: role.followers, "), "{part}");
    }
}
