//! Searches the Raft of the benchmark in this process.

#[path = "raft/features.rs"]
mod features;
#[path = "../examples/full_raft.rs"]
#[expect(dead_code, reason = "the example is a program too")]
mod full_raft;

use std::cell::RefCell;
use std::time::{Duration, Instant};

use full_raft::raft::{BUGS, Bug, Message, Raft};
use klog_blackbox::{
    Finding, Input, News, Output, Plan, Replica, Report, Subject, Trace, Verdict, View, Wants,
    replay,
};

/// How a Raft is presented to the search.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Shell {
    Plain,
    WithoutEpochs,
    /// Its epochs begin at 2^40.
    Wide,
    /// It has one timer, and counts its ticks.
    Ticking,
    /// Only broker 1 ever stands.
    OneCandidate,
    /// After a restart it votes for nobody, and its terms rise for ever.
    Stubborn,
    /// Some of its steps take a while.
    Sleepy,
}

#[derive(Clone, Hash)]
struct Shelled {
    me: u8,
    raft: Raft,
    shell: Shell,
    ticks: u8,
    has_restarted: bool,
}

impl Shelled {
    fn shown(&self, epoch: u64) -> u64 {
        if self.shell == Shell::Wide { epoch + (1 << 40) } else { epoch }
    }

    /// The timer that is due after a tick, if any.
    fn tick(&mut self) -> Option<&'static str> {
        let (name, due) = match self.raft.view().leads {
            Some(_) => ("heartbeat", 3),
            None => ("election", 15 + self.me),
        };
        self.ticks = (self.ticks + 1) % due;
        (self.ticks == 0).then_some(name)
    }
}

impl Replica<u64> for Shelled {
    type Message = Message;

    fn take(&mut self, input: Input<Message>, output: &mut Output<Message, u64>) {
        match (self.shell, &input) {
            (Shell::Ticking, Input::Timer { .. }) => {
                if let Some(name) = self.tick() {
                    self.raft.take(Input::Timer { name: name.into() }, output);
                }
                return;
            }
            (Shell::Ticking, Input::Message { .. }) => self.ticks = 0,
            (Shell::OneCandidate, Input::Timer { .. }) if self.me != 1 => return,
            (Shell::Stubborn, Input::Restart) => self.has_restarted = true,
            (Shell::Stubborn, Input::Message { .. }) if self.has_restarted => return,
            (Shell::Sleepy, Input::Restart) => std::thread::sleep(Duration::from_micros(300)),
            _ => {}
        }
        self.raft.take(input, output);
    }

    fn view(&self) -> View<u64> {
        let view = self.raft.view();
        View { leads: view.leads.map(|epoch| self.shown(epoch)), ..view }
    }

    fn epochs(&self) -> Vec<u64> {
        let epochs = self.raft.epochs().into_iter().map(|epoch| self.shown(epoch));
        epochs.filter(|_| self.shell != Shell::WithoutEpochs).collect()
    }

    fn wants(&self) -> Wants {
        match self.shell {
            Shell::Ticking => Wants { timers: vec!["tick".into()], ..self.raft.wants() },
            Shell::OneCandidate => Wants { tolerates: Some(0), ..self.raft.wants() },
            _ => self.raft.wants(),
        }
    }
}

fn subject(bug: Option<Bug>, shell: Shell) -> Subject {
    let raft = move |me| Raft::new(me, bug);
    Subject::of(move |me| Shelled { me, raft: raft(me), shell, ticks: 0, has_restarted: false })
}

fn search(plan: &Plan, bug: Option<Bug>, shell: Shell) -> Report {
    plan.search(&subject(bug, shell), &|_| {}).unwrap()
}

fn brief() -> Plan {
    Plan { effort: 0.01, ..Plan::default() }
}

#[test]
fn every_planted_bug_is_found_with_no_option_and_its_trace_passes_on_the_fix() {
    for &bug in BUGS {
        let found = search(&Plan::default(), Some(bug), Shell::Plain).finding;
        let text = found.unwrap_or_else(|| panic!("{bug:?} is missed")).to_text();
        let trace = Trace::from_bytes(text.as_bytes()).unwrap();

        let replayed = |bug| replay(&subject(bug, Shell::Plain), &trace).unwrap().finding;
        assert_eq!(replayed(Some(bug)).unwrap().header.finding, trace.header.finding);
        assert_eq!(replayed(None), None, "{bug:?}");
    }
}

#[test]
fn the_shell_causes_no_false_alarm_and_hides_no_bug() {
    for shell in [Shell::Plain, Shell::WithoutEpochs, Shell::Wide, Shell::Ticking] {
        assert_eq!(search(&brief(), None, shell).verdict, Verdict::Passed, "{shell:?}");
        let found = search(&Plan::default(), Some(Bug::CommitsOldTerm), shell);
        assert_eq!(found.verdict, Verdict::Failed, "{shell:?}");
    }
}

#[test]
fn a_trace_still_fails_if_the_timeouts_have_grown() {
    let mut trace = search(&Plan::default(), Some(Bug::VotesTwice), Shell::Plain).finding.unwrap();
    trace.header.wants.timers = vec!["tick".into()];

    let replayed = |bug| replay(&subject(bug, Shell::Ticking), &trace).unwrap().finding.is_some();
    assert_eq!([replayed(Some(Bug::VotesTwice)), replayed(None)], [true, false]);
}

#[test]
fn the_ticks_of_a_timer_share_a_row() {
    let text = search(&Plan::default(), Some(Bug::VotesTwice), Shell::Ticking).text(100);
    assert!(text.contains(" times)") && text.lines().count() < 40, "{text}");
}

#[test]
fn an_invariant_never_reads_an_epoch_that_is_cut_short() {
    let with = |text| {
        let invariants = vec![klog_blackbox::Invariant::parse(text, 5).unwrap()];
        Plan { invariants, ..brief() }.search(&subject(None, Shell::Wide), &|_| {})
    };
    assert_eq!(with("in-log: all broker: hw <= leo").unwrap().verdict, Verdict::Passed);
    assert!(with("low: all broker: leads implies epoch < 99").unwrap_err().contains("above 255"));
}

#[test]
fn neither_threads_nor_a_slow_replica_change_the_report() {
    for (bug, effort) in [(None, 0.01), (Some(Bug::VoteNotSaved), 1.0)] {
        let report = |threads, shell| {
            let mut report = search(&Plan { effort, threads, ..Plan::default() }, bug, shell);
            report.runs.iter_mut().for_each(|run| run.seconds = 0.0);
            serde_json::to_string(&report).unwrap()
        };
        let alone = report(1, Shell::Plain);
        assert_eq!(report(5, Shell::Plain), alone);
        assert_eq!(report(3, Shell::Sleepy), alone);
    }
}

#[test]
fn the_effort_sets_the_work_and_the_seed_sets_the_walks() {
    let elections = |plan: Plan| search(&plan, None, Shell::Plain).reach.unwrap().elections;
    let usual = elections(brief());
    assert!(elections(Plan { effort: 0.03, ..brief() }) > 2 * usual);
    assert_ne!(elections(Plan { seed: 1, ..brief() }), usual);
}

#[test]
fn a_deadline_is_no_pass() {
    let mut plan = Plan { effort: 1_000.0, ..Plan::default() };
    plan.limits.deadline = Some(Instant::now() + Duration::from_millis(100));
    let verdict = search(&plan, None, Shell::Plain).verdict;
    assert_eq!(verdict, Verdict::Incomplete("the time is up".into()));
}

#[test]
fn a_finding_is_announced_once() {
    let found = RefCell::new(Vec::new());
    let note =
        |news| found.borrow_mut().extend(Some(news).filter(|it| matches!(it, News::Found(_))));
    Plan::default().search(&subject(Some(Bug::VotesTwice), Shell::Plain), &note).unwrap();
    assert_eq!(found.borrow().len(), 1);
}

#[test]
fn a_search_without_a_failover_is_vacuous() {
    let report = search(&brief(), None, Shell::OneCandidate);
    assert!(report.headline().starts_with("VACUOUS: no failover"), "{}", report.text(100));
}

#[test]
fn a_stall_whose_states_never_repeat_is_undecided_and_hides_no_loss() {
    let report = search(&brief(), None, Shell::Stubborn);
    assert!(matches!(report.verdict, Verdict::Incomplete(_)), "{}", report.text(100));
    assert!(matches!(report.finding.unwrap().header.finding, Finding::Undecided { .. }));

    let report = search(&Plan::default(), Some(Bug::CommitsOldTerm), Shell::Stubborn);
    assert_eq!(report.verdict, Verdict::Failed);
}
