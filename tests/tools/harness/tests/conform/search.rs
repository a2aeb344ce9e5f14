//! Searches a small replica in Rust, with and without bugs.

mod command;

use klog_blackbox::{
    Ack, Engine, Finding, Goal, Input, Invariant, Letter, Output, Plan, Replica, Report, Size,
    Subject, Verdict, View, Wants, assert_safe, replay,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Bug {
    None,
    TakesAnyEpoch,
    CommitsAlone,
    ShowsAllAsCommitted,
    ConfirmsBeforeFlush,
    TakesShorterLog,
    NeverAcknowledges,
    NeverResends,
    /// After a break, the brokers exchange messages for ever, and serve no writes.
    Bickers,
    Floods,
    KeepsOneRecord,
    Acknowledges(u8),
    Invents,
    AllLead,
    WritesTwice,
    /// A leader's high watermark falls when a link breaks.
    LowersHw,
    IgnoresPowerLoss,
    IgnoresTimers,
    HidesHw,
    /// After a break, the leader sends nothing for this many ticks. That is no bug.
    BacksOff(u16),
    /// These are no bugs, but assertions about the world.
    ExpectsFreshMetadata,
    ExpectsNoCopy,
    ExpectsNoticeFirst,
    ExpectsNoOldMessage,
    ExpectsNothingFromTheDead,
}

#[derive(Clone, Debug, PartialEq, Hash)]
enum Message {
    Copy { epoch: u8, log: Vec<u8>, hw: u8, life: u8 },
    End { epoch: u8, end: u8 },
    Echo,
}

/// The leader sends its whole log to the others, and commits what the whole ISR has.
#[derive(Clone, Default, Hash)]
struct Backup {
    me: u8,
    bug: Option<Bug>,
    world: u8,
    epoch: u8,
    log: Vec<u8>,
    hw: u8,
    /// The backups of a leader, each with the end of its log.
    ends: Option<Vec<(u8, u8)>>,
    is_bickering: bool,
    knows_of_a_restart: bool,
    ticks_to_wait: u16,
    /// For the assertions: its restarts, and the last message since the last break.
    life: u8,
    last: Option<(u8, Message)>,
}

const REORDERING: u8 = 1;
const DUPLICATES: u8 = 2;
const POWER_LOSSES: u8 = 4;
const TIMERS: u8 = 8;

impl Replica for Backup {
    type Message = Message;

    fn take(&mut self, input: Input<Message>, output: &mut Output<Message>) {
        match input {
            Input::Metadata(metadata) => {
                assert!(metadata.epoch >= self.epoch || !self.has(Bug::ExpectsFreshMetadata));
                // With one failure, b1 leads epoch 1 only if it has restarted.
                self.knows_of_a_restart = (metadata.leader, metadata.epoch) == (1, 1);
                if metadata.epoch >= self.epoch {
                    let backups = metadata.isr.iter().filter(|member| **member != self.me);
                    let ends = backups.map(|backup| (*backup, 0)).collect();
                    self.epoch = metadata.epoch;
                    self.ends = (metadata.leader == self.me).then_some(ends);
                    self.copy(output);
                }
            }
            Input::Produce { record } if !self.is_bickering => {
                self.log.push(record);
                self.log.extend(self.has(Bug::Invents).then_some(99));
                self.log.extend(self.has(Bug::WritesTwice).then_some(record));
                if self.has(Bug::KeepsOneRecord) {
                    self.log.fill(record);
                }
                self.copy(output);
            }
            Input::Message { from, body } => self.receive(from, body, output),
            Input::Disconnected { peer } if self.has(Bug::Bickers) => {
                self.is_bickering = true;
                output.send.push(Letter { to: peer, body: Message::Echo });
            }
            Input::Disconnected { .. } if self.has(Bug::NeverResends) => self.is_bickering = true,
            Input::Disconnected { .. } if self.has(Bug::LowersHw) => {
                self.hw = 0;
                return self.copy(output);
            }
            Input::Disconnected { .. } if let Some(Bug::BacksOff(ticks)) = self.bug => {
                self.ticks_to_wait = ticks;
            }
            Input::PowerLoss if self.has(Bug::IgnoresPowerLoss) => {}
            Input::Timer { .. } if self.has(Bug::IgnoresTimers) => {}
            Input::Disconnected { .. } | Input::Timer { .. } => {
                self.ticks_to_wait = self.ticks_to_wait.saturating_sub(1);
                self.last = None;
                self.copy(output);
            }
            Input::PowerLoss if self.has(Bug::ConfirmsBeforeFlush) => {
                (self.log, self.hw, self.ends) = (Vec::new(), 0, None);
            }
            Input::Restart | Input::PowerLoss => {
                self.life += u8::from(self.has(Bug::ExpectsNoticeFirst));
                (self.ends, self.last) = (None, None);
            }
            _ => {}
        }
        self.commit(output);
    }

    fn view(&self) -> View {
        let hw = match self.bug {
            Some(Bug::ShowsAllAsCommitted) => self.log.len() as u8,
            Some(Bug::HidesHw) => 0,
            _ => self.hw,
        };
        let leads = self.ends.is_some() || self.has(Bug::AllLead) && !self.log.is_empty();
        View { log: self.log.clone(), hw, leads: leads.then_some(self.epoch) }
    }

    fn wants(&self) -> Wants {
        Wants {
            reordering: self.world & REORDERING != 0,
            duplicates: self.world & DUPLICATES != 0,
            power_losses: self.world & POWER_LOSSES != 0,
            timers: Vec::from_iter((self.world & TIMERS != 0).then(|| "resend".to_owned())),
            ..Wants::default()
        }
    }
}

impl Backup {
    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn copy(&self, output: &mut Output<Message>) {
        for &(to, _) in self.ends.iter().flatten().filter(|_| self.ticks_to_wait == 0) {
            let Self { epoch, hw, life, .. } = *self;
            let body = Message::Copy { epoch, log: self.log.clone(), hw, life };
            output.send.push(Letter { to, body });
        }
    }

    fn receive(&mut self, from: u8, message: Message, output: &mut Output<Message>) {
        self.assert_about(from, &message);
        match message {
            Message::Copy { epoch, log, hw, .. } => {
                let is_longer = log.len() >= self.log.len() || self.has(Bug::TakesShorterLog);
                if epoch > self.epoch
                    || epoch == self.epoch && is_longer
                    || self.has(Bug::TakesAnyEpoch)
                {
                    let body = Message::End { epoch, end: log.len() as u8 };
                    (self.epoch, self.log, self.hw, self.ends) = (epoch, log, hw, None);
                    output.send.push(Letter { to: from, body });
                }
                if self.has(Bug::Floods) {
                    output.send.insert(0, Letter { to: from, body: Message::Echo });
                }
            }
            Message::End { epoch, end } if epoch == self.epoch && !self.has(Bug::Floods) => {
                for known in self.ends.iter_mut().flatten().filter(|known| known.0 == from) {
                    known.1 = known.1.max(end);
                }
            }
            Message::End { .. } => {}
            Message::Echo => {
                let copies = if self.has(Bug::Floods) { 2 } else { 1 };
                output.send.extend(vec![Letter { to: from, body: Message::Echo }; copies]);
            }
        }
    }

    fn assert_about(&mut self, from: u8, message: &Message) {
        let Message::Copy { epoch, life, log, .. } = message else { return };
        let last = self.last.as_ref().filter(|(sender, _)| *sender == from);
        match (self.bug, last) {
            (Some(Bug::ExpectsNoCopy), Some((_, last))) => {
                assert!(last != message || log.is_empty() || *epoch > 0 || self.me != 2, "a copy");
            }
            (Some(Bug::ExpectsNoticeFirst), Some((_, Message::Copy { life: known, .. }))) => {
                assert_eq!(life, known, "a new connection, without a notice");
            }
            (Some(Bug::ExpectsNothingFromTheDead), _) => {
                assert!(*epoch > 0 || !self.knows_of_a_restart);
            }
            (Some(Bug::ExpectsNoOldMessage), _) => assert!(*epoch >= self.epoch, "an old message"),
            _ => {}
        }
        if self.has(Bug::ExpectsNoCopy) || self.has(Bug::ExpectsNoticeFirst) {
            self.last = Some((from, message.clone()));
        }
    }

    fn commit(&mut self, output: &mut Output<Message>) {
        let Some(ends) = &self.ends else { return };
        let awaited = ends.iter().filter(|_| !self.has(Bug::CommitsAlone)).map(|(_, end)| *end);
        let end = awaited.fold(self.log.len() as u8, u8::min);

        for offset in self.hw..end {
            let record = self.log[usize::from(offset)];
            let record = if let Some(Bug::Acknowledges(other)) = self.bug { other } else { record };
            if !self.has(Bug::NeverAcknowledges) {
                output.ack.push(Ack { record, offset });
            }
        }
        self.hw = self.hw.max(end);
    }
}

fn subject(bug: Bug, world: u8) -> Subject {
    Subject::of(move |me| Backup { me, bug: Some(bug), world, ..Backup::default() })
}

fn plan(brokers: u8, records: u8, failures: u8) -> Plan {
    let size = Size { timers: 1, ..Size::of(brokers, records, failures) };
    Plan { size: Some(size), threads: 1, ..Plan::default() }
}

fn search(plan: &Plan, bug: Bug, world: u8) -> Report {
    plan.search(&subject(bug, world), &|_| {}).unwrap()
}

/// The property that fails, or else the verdict.
fn outcome(plan: &Plan, bug: Bug, world: u8) -> String {
    let report = search(plan, bug, world);
    match report.finding {
        Some(trace) => trace.header.finding.property().to_owned(),
        None => format!("{:?}", report.verdict),
    }
}

#[test]
fn one_call_passes_a_correct_replica() {
    assert_safe(|me| Backup { me, ..Backup::default() }, Size::of(3, 1, 1));
}

#[test]
#[should_panic(expected = "The leader b2 never had it there. The last copy is on b1.")]
fn one_call_explains_a_loss() {
    let bug = Some(Bug::CommitsAlone);
    assert_safe(move |me| Backup { me, bug, ..Backup::default() }, Size::of(2, 1, 1));
}

#[test]
fn each_kind_of_finding_is_found() {
    for (bug, property) in [
        (Bug::CommitsAlone, "acknowledged-survives"),
        (Bug::ShowsAllAsCommitted, "committed-survives"),
        (Bug::AllLead, "one-leader-an-epoch"),
        (Bug::Invents, "only-written-records"),
        (Bug::Acknowledges(99), "only-written-records"),
        (Bug::WritesTwice, "one-offset-a-write"),
        (Bug::LowersHw, "hw-never-falls"),
        (Bug::ExpectsNoOldMessage, "keeps-running"),
        (Bug::NeverResends, "acknowledges-again"),
        (Bug::Bickers, "acknowledges-again"),
    ] {
        for engine in [Engine::Levelwise, Engine::Stateright, Engine::Walks] {
            let trace = search(&Plan { engine, ..plan(2, 2, 1) }, bug, 0).finding.unwrap();
            assert_eq!(trace.header.finding.property(), property, "{bug:?} by {engine:?}");
            assert!([&Finding::PROPERTIES[..], &Goal::PROPERTIES].concat().contains(&property));

            let text = trace.to_text();
            assert_eq!(klog_blackbox::Trace::from_bytes(text.as_bytes()).as_ref(), Ok(&trace));
            assert!(klog_blackbox::told(&trace, 100).contains("step"));
        }
    }
}

#[test]
fn a_check_without_an_acknowledgement_is_vacuous() {
    assert!(outcome(&plan(2, 0, 1), Bug::None, 0).starts_with("Vacuous"));
    assert!(outcome(&plan(2, 1, 1), Bug::NeverAcknowledges, 0).contains("gets no `ack`"));
}

#[test]
fn a_check_is_vacuous_unless_all_that_it_needs_has_happened() {
    for (plan, bug, world, words) in [
        (plan(2, 1, 0), Bug::None, 0, "no failover was completed"),
        (plan(2, 1, 1), Bug::HidesHw, 0, "no two logs were compared"),
        (plan(2, 1, 2), Bug::IgnoresPowerLoss, POWER_LOSSES, "`power-loss` never changed"),
        (plan(2, 1, 1), Bug::IgnoresTimers, TIMERS, "`resend` never changed"),
    ] {
        let verdict = outcome(&plan, bug, world);
        assert!(verdict.starts_with("Vacuous") && verdict.contains(words), "{verdict}");
    }
}

#[test]
fn a_pass_says_what_it_has_reached_and_what_it_has_left_out() {
    let text = |world| klog_support::unwrapped(&search(&plan(2, 1, 1), Bug::None, world).text(100));
    let [usual, harder] = [text(0), text(POWER_LOSSES | DUPLICATES)];

    for words in ["elections", "truncations", "commits after a failover", "restarts ("] {
        assert!(usual.contains(words), "{usual}");
    }
    for wish in ["\"power_losses\":true", "\"duplicates\":true"] {
        assert!(usual.contains(wish) && !harder.contains(wish), "{usual}\n{harder}");
    }
}

#[test]
fn a_back_off_is_no_stall() {
    let with = |ticks| search(&plan(2, 1, 1), Bug::BacksOff(ticks), TIMERS);
    for ticks in [1, 50, 1_000] {
        assert_eq!(with(ticks).verdict, Verdict::Passed, "{ticks}");
    }

    let endless = with(u16::MAX);
    assert!(matches!(endless.verdict, Verdict::Incomplete(_)));
    assert!(endless.text(100).starts_with("It could not be decided"));
}

#[test]
fn a_stall_that_no_timer_ends_is_still_a_stall() {
    let trace = search(&plan(2, 1, 1), Bug::NeverResends, TIMERS).finding.unwrap();
    assert!(matches!(trace.header.finding, Finding::Stall { .. }));
}

#[test]
fn a_limit_is_no_pass() {
    let mut by_states = plan(3, 1, 1);
    by_states.limits.states = Some(100);
    let mut by_depth = plan(3, 1, 1);
    by_depth.limits.depth = Some(9);
    let by_stateright = Plan { engine: Engine::Stateright, ..by_states.clone() };

    for plan in [by_states, by_depth, by_stateright] {
        assert!(outcome(&plan, Bug::None, 0).starts_with("Incomplete"), "{plan:?}");
    }
}

#[test]
fn a_replica_that_breaks_the_protocol_is_an_error() {
    let nothing = Bug::Acknowledges(0);
    for (bug, words) in [(Bug::Floods, "floods a link"), (nothing, "acknowledges record 0")] {
        let error = plan(2, 1, 1).search(&subject(bug, 0), &|_| {}).unwrap_err();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn each_wish_shows_a_bug_that_is_hidden_without_it() {
    for (bug, world, plan) in [
        (Bug::TakesShorterLog, REORDERING, plan(2, 1, 1)),
        (Bug::ExpectsNoCopy, DUPLICATES, plan(2, 1, 1)),
        (Bug::ConfirmsBeforeFlush, POWER_LOSSES, plan(2, 1, 2)),
    ] {
        assert_eq!(outcome(&plan, bug, 0), "Passed", "{bug:?}");
        assert_eq!(outcome(&plan, Bug::None, world), "Passed", "{bug:?}");
        assert_eq!(search(&plan, bug, world).verdict, Verdict::Failed, "{bug:?}");
    }
}

#[test]
fn a_break_is_noticed_before_the_new_connection_is_used() {
    assert_eq!(outcome(&plan(2, 1, 2), Bug::ExpectsNoticeFirst, REORDERING), "Passed");
}

#[test]
fn only_the_full_world_has_stale_metadata_and_messages_of_a_dead_process() {
    let kind = Plan { is_kind: true, ..plan(2, 1, 1) };
    for bug in [Bug::ExpectsFreshMetadata, Bug::ExpectsNothingFromTheDead] {
        assert_eq!(outcome(&kind, bug, 0), "Passed", "{bug:?}");
        assert_eq!(outcome(&plan(2, 1, 1), bug, 0), "keeps-running", "{bug:?}");
    }
}

/// stateright's checker takes every step, so it shows what the sleep sets must not change.
fn assert_engines_agree(plan: &Plan, bug: Bug, world: u8) {
    let reduced = search(&Plan { engine: Engine::Levelwise, ..plan.clone() }, bug, world);
    let whole = search(&Plan { engine: Engine::Stateright, ..plan.clone() }, bug, world);

    let figure = |report: &Report| match &report.finding {
        Some(trace) => trace.steps.len() as u64,
        None => report.runs[0].states.unwrap(),
    };
    assert_eq!(reduced.verdict, whole.verdict, "{bug:?} in {world}");
    assert_eq!(figure(&reduced), figure(&whole), "{bug:?} in {world}");
}

#[test]
fn sleep_sets_keep_every_state_of_a_small_cluster() {
    assert_engines_agree(&plan(3, 1, 0), Bug::None, REORDERING | TIMERS);
    assert_engines_agree(
        &plan(2, 1, 1),
        Bug::None,
        REORDERING | DUPLICATES | POWER_LOSSES | TIMERS,
    );
}

#[test]
#[ignore = "slow"]
fn sleep_sets_keep_every_state_and_shortest_path_in_every_world() {
    for world in 0..16 {
        assert_engines_agree(&plan(2, 2, 1), Bug::None, world);
    }
    for world in [0, REORDERING, DUPLICATES | POWER_LOSSES] {
        assert_engines_agree(&plan(3, 1, 1), Bug::None, world);
    }
    assert_engines_agree(&plan(5, 1, 0), Bug::None, 0);
    assert_engines_agree(&Plan { is_kind: true, ..plan(3, 2, 1) }, Bug::None, 0);
    assert_engines_agree(&plan(3, 1, 2), Bug::TakesAnyEpoch, 0);
}

#[test]
fn threads_do_not_change_the_counts_of_one_size() {
    let text = |threads| search(&Plan { threads, ..plan(3, 1, 1) }, Bug::None, 0).text(100);
    assert_eq!(text(1), text(3));
}

#[test]
fn threads_do_not_change_a_trace() {
    let trace = |threads| {
        let plan = Plan { threads, ..plan(2, 2, 1) };
        search(&plan, Bug::TakesShorterLog, REORDERING).finding.unwrap().to_text()
    };
    assert_eq!(trace(1), trace(3));
}

#[test]
fn a_trace_fails_on_its_bug_and_passes_on_the_fix() {
    for bug in [Bug::CommitsAlone, Bug::ExpectsNoOldMessage, Bug::NeverResends] {
        let found = search(&plan(2, 1, 1), bug, 0).finding.unwrap();
        let trace = klog_blackbox::Trace::from_bytes(found.to_text().as_bytes()).unwrap();
        assert_eq!(trace, found);

        let again = replay(&subject(bug, 0), &trace).unwrap().finding.unwrap();
        assert_eq!(again.header.finding, trace.header.finding);
        assert!(replay(&subject(Bug::None, 0), &trace).unwrap().finding.is_none(), "{bug:?}");
    }
}

#[test]
fn a_trace_still_fails_if_its_steps_no_longer_fit_the_bug() {
    let mut trace = search(&plan(2, 1, 1), Bug::CommitsAlone, 0).finding.unwrap();
    trace.steps.swap(0, 1);

    let replayed = replay(&subject(Bug::CommitsAlone, 0), &trace).unwrap();
    assert!(replayed.taken < replayed.steps && replayed.finding.is_some(), "{replayed:?}");
    assert!(replay(&subject(Bug::None, 0), &trace).unwrap().finding.is_none());
}

#[test]
fn a_loss_beyond_the_size_is_reported_if_the_search_comes_across_it() {
    assert_eq!(outcome(&plan(2, 1, 0), Bug::KeepsOneRecord, 0), "acknowledged-survives");
}

#[test]
fn an_invariant_is_not_judged_in_a_cluster_without_its_broker() {
    let invariants = vec![Invariant::parse("fourth: b4.hw <= b4.leo", 5).unwrap()];
    let plan = Plan { invariants, ..Plan::default() };
    assert_eq!(outcome(&plan, Bug::CommitsAlone, 0), "acknowledged-survives");
}

#[test]
fn an_altered_trace_is_refused() {
    let text = search(&plan(2, 1, 1), Bug::CommitsAlone, 0).finding.unwrap().to_text();
    let read = |text: &str| klog_blackbox::Trace::from_bytes(text.as_bytes());
    assert_eq!(read(&format!("\u{feff}{}", text.replace('\n', "\r\n"))), read(&text));

    for (right, wrong, problem) in [
        ("\"search\":2", "\"search\":3", "line 1: the format is 3"),
        ("\"brokers\":2", "\"brokers\":9", "line 1: the size does not fit"),
        ("\"broker\":1", "\"broker\":0", "line 2: the step does not fit"),
        ("\"steps\":4", "\"steps\":5", "line 1: 5 steps should follow"),
        ("\"leader\":2,\"record\"", "\"leader\":1,\"record\"", "do not show this finding"),
    ] {
        let error = read(&text.replacen(right, wrong, 1)).unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn invariants_are_checked_on_states_and_on_steps() {
    let with = |text: &str| {
        let plan = Plan { invariants: vec![Invariant::parse(text, 2).unwrap()], ..plan(2, 1, 1) };
        plan.search(&subject(Bug::None, 0), &|_| {})
    };
    for (text, holds) in [
        ("in-log: all broker: hw <= leo", true),
        ("everywhere: all broker: id in controller.isr implies leo >= committed.len", true),
        ("everywhere: all broker: leo >= committed.len", false),
        ("one: count(broker b: b.leads) <= 1", false),
        ("grows: controller.epoch >= old(controller.epoch)", true),
        ("grows: all broker b: b.leo >= old(b.leo)", false),
        ("at-first: old(b1.leo) = 1 or old(b1.leads)", false),
    ] {
        let finding = with(text).unwrap().finding.map(|trace| trace.header.finding);
        assert_eq!(!matches!(finding, Some(Finding::Invariant { .. })), holds, "{text}");
    }

    for unseen in ["x: all broker: life = up", "x: b1.log[0].epoch != 7", "x: committed-survives"] {
        assert!(with(unseen).unwrap_err().contains("the invariant x reads"), "{unseen}");
    }
}
