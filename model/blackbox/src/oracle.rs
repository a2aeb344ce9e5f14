//! Puts each question to the program once, and keeps the answer. Brokers' states, inputs, outputs
//! and queues are known by their numbers from here on.

mod answer;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard};

use klog_lang::as_word;
use klog_launch::pipe::shortened;
use klog_trace::action::Node;
use klog_trace::searched::{Finding, View, Wants};
use levelwise::intern::Interner;
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value;
use smallvec::SmallVec;

use crate::history::History;
use crate::program::{Given, Halt, Input, Program, Subject, Trouble, UNBORN, Watch, broken};
use crate::world::Clock;
use answer::fault_in_wants;
pub use answer::{Broker, Deeds, LARGEST_MAX};

/// *Work* is counted in steps whose answers are known. Each input that the program takes counts as
/// this many.
pub const INPUT: u64 = 200;

/// A program that has died must be started again.
const DEATH: u64 = 300 * INPUT;

/// To see whether the program is deterministic, questions are asked twice. That gets this many
/// inputs at first, and then one in [`AUDIT_SHARE`].
const AUDITED_AT_FIRST: u64 = 100;
const AUDIT_SHARE: u64 = 32;

/// The numbers of a [`Broker`] and of its [`Deeds`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Effect {
    pub broker: u32,
    pub deeds: u32,
}

/// The oracle gives no new answers; [`Oracle::halt`] has the reason.
pub struct Halted;

pub struct Oracle {
    subject: Subject,
    pub wants: Wants,
    /// The size of the program's cluster.
    count: Node,
    pub brokers: Interner<Broker>,
    pub inputs: Interner<Given>,
    pub deeds: Interner<Deeds>,
    /// Number 0 is the empty queue.
    pub queues: Interner<SmallVec<u32, 4>>,
    /// Number 0 is the empty history.
    pub histories: Interner<History>,
    /// Number 0 has no timer set.
    pub clocks: Interner<Clock>,
    program: Box<dyn Program>,
    watch: Watch,
    work: AtomicU64,
    most_work: AtomicU64,
    is_halted: AtomicBool,
    notes: Mutex<Notes>,
}

#[derive(Default)]
struct Notes {
    known: FxHashMap<(u32, u32), Effect>,
    views: FxHashSet<Arc<View>>,
    /// The question before the last, for an audit.
    previous: Option<(u32, u32)>,
    /// How many inputs the program has taken, and how many of them were for audits.
    inputs: u64,
    audited: u64,
    halt: Option<Halt>,
}

impl Oracle {
    pub fn start(subject: &Subject, count: Node, watch: Watch) -> Result<Self, Halt> {
        let program = (subject.start)(subject.key_order, Arc::clone(&watch))?;
        let oracle = Self {
            subject: subject.clone(),
            wants: program.wants(),
            count,
            brokers: Interner::new(0),
            inputs: Interner::new(1),
            deeds: Interner::new(2),
            queues: Interner::new(3),
            histories: Interner::new(4),
            clocks: Interner::new(5),
            program,
            watch,
            work: 0.into(),
            most_work: u64::MAX.into(),
            is_halted: false.into(),
            notes: Mutex::default(),
        };
        oracle.queues.intern(SmallVec::new());
        oracle.histories.intern(History::default());
        oracle.clocks.intern(Clock::default());
        fault_in_wants(&oracle.wants).map_or(Ok(oracle), |it| Err(Halt::Broken(broken(&it))))
    }

    /// Lets other oracles use its processes.
    pub fn rest(&self) {
        self.program.rest();
    }

    /// An oracle that knows nothing yet, and that nobody stops.
    pub fn afresh(&self) -> Result<Self, Halt> {
        self.rest();
        Self::start(&self.subject, self.count, Arc::new(|_| false))
    }

    /// The number of a broker that has had no input.
    pub fn unborn(&self, id: Node) -> u32 {
        self.brokers.intern(Broker { id, state: UNBORN, ..Broker::default() })
    }

    /// The message of an input, if it has one.
    pub fn body(&self, input: u32) -> Option<Value> {
        match self.inputs.get(input).value.input()? {
            Input::Message { body, .. } => Some(self.program.body(*body)),
            _ => None,
        }
    }

    /// Every text that a fact has had, as an invariant spells it.
    pub fn texts(&self) -> BTreeSet<String> {
        let notes = self.notes();
        let facts = notes.views.iter().flat_map(|view| view.status.facts.values());
        facts.filter_map(Value::as_str).collect::<BTreeSet<_>>().into_iter().map(as_word).collect()
    }

    /// An estimate of the memory that the answers take.
    pub fn bytes(&self) -> u64 {
        const TEXT_OF_A_STATE: u64 = 400;
        self.brokers.bytes() + self.brokers.len() as u64 * TEXT_OF_A_STATE + self.queues.bytes()
    }

    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().expect("a program's panic is caught")
    }
}

/// The work, and its end.
impl Oracle {
    pub fn work(&self) -> u64 {
        self.work.load(Relaxed)
    }

    /// How many inputs the program has taken.
    pub fn inputs_taken(&self) -> u64 {
        self.notes().inputs
    }

    /// How much further work is allowed.
    pub fn allowed(&self) -> u64 {
        self.most_work.load(Relaxed).saturating_sub(self.work())
    }

    /// Allows this much further work.
    pub fn allow(&self, work: u64) {
        self.most_work.store(self.work().saturating_add(work), Relaxed);
        if self.notes().halt.take_if(|halt| *halt == Halt::Work).is_some() {
            self.is_halted.store(false, Relaxed);
        }
    }

    pub fn spend(&self, work: u64) {
        let done = self.work.fetch_add(work, Relaxed) + work;
        if (self.watch)(work) {
            self.stop(Halt::Stopped);
        } else if done > self.most_work.load(Relaxed) {
            self.stop(Halt::Work);
        }
    }

    /// Steps whose answers are known go on after a halt, so a long loop must call this.
    pub fn check(&self) -> Result<(), Halted> {
        if self.is_halted.load(Relaxed) { Err(Halted) } else { Ok(()) }
    }

    pub fn halt(&self) -> Option<Halt> {
        self.notes().halt.clone()
    }

    /// Gives a result the reason for its halt.
    pub fn explain<T>(&self, result: Result<T, Halted>) -> Result<T, Halt> {
        result.map_err(|Halted| self.halt().expect("the oracle has halted"))
    }

    /// Ends the search, because the program does not keep to the protocol.
    #[cold]
    pub fn fail(&self, problem: &str) -> Halted {
        self.stop(Halt::Broken(broken(problem)))
    }

    /// The program's first error is the one that is reported.
    fn stop(&self, halt: Halt) -> Halted {
        let mut notes = self.notes();
        if !matches!(notes.halt, Some(Halt::Broken(_) | Halt::ShuffledKeys)) {
            notes.halt = Some(halt);
        }
        self.is_halted.store(true, Relaxed);
        Halted
    }
}

/// Questions and answers.
impl Oracle {
    #[cold]
    pub fn effect(&self, broker: u32, input: u32) -> Result<Effect, Halted> {
        if let Some(effect) = self.notes().known.get(&(broker, input)) {
            return Ok(*effect);
        }
        self.check()?;
        let (effect, _) = self.ask(broker, input)?;

        // A question in between shows any state that the program does not write out.
        let audit = {
            let mut notes = self.notes();
            notes.known.insert((broker, input), effect);
            let is_due = notes.audited < AUDITED_AT_FIRST + notes.inputs / AUDIT_SHARE;
            notes.previous.replace((broker, input)).filter(|_| is_due)
        };
        if let Some((broker, input)) = audit {
            self.confirm(broker, input)?;
        }
        Ok(effect)
    }

    /// Asks a known question again, and fails if the answer differs.
    pub fn confirm(&self, broker: u32, input: u32) -> Result<(), Halted> {
        let first = self.notes().known[&(broker, input)];
        let (second, inputs) = self.ask(broker, input)?;
        self.notes().audited += inputs;

        let [one, other] = [first, second].map(|effect| &self.brokers.get(effect.broker).value);
        let is_dead = |it: &Broker| matches!(it.finding.as_deref(), Some(Finding::Death { .. }));
        if first == second || is_dead(one) && is_dead(other) {
            return Ok(());
        }

        let [said, says] = [first, second].map(|effect| {
            let Deeds { send, ack, propose, served, set, writes, .. } =
                &self.deeds.get(effect.deeds).value;
            let send: Vec<_> = send.iter().map(|&(to, input)| (to, self.body(input))).collect();
            (send, ack, propose, served, set, writes)
        });
        let has_one_state =
            one.state == other.state || self.program.are_shuffled(one.state, other.state);
        if said == says
            && has_one_state
            && (&one.view, &one.finding) == (&other.view, &other.finding)
        {
            return Err(self.stop(Halt::ShuffledKeys));
        }

        let part = if said == says { "state" } else { "output" };
        let question = self.spelled(broker, input);
        Err(self.fail(&format!(
            "answers one question in two ways: its {part} differs after {question}; remove its \
             clocks and randomness, and put all that it remembers into its state or digest"
        )))
    }

    /// Also returns how many inputs the program has taken.
    fn ask(&self, broker: u32, input: u32) -> Result<(Effect, u64), Halted> {
        let before = &self.brokers.get(broker).value;
        let given = &self.inputs.get(input).value;

        let (after, deeds, inputs) = match self.program.take(before.id, before.state, given) {
            Ok(mut answer) => {
                if given.crash.is_some() {
                    answer.view = View::clone(&before.view);
                }
                if let Some(problem) = self.fault_in(before, &answer) {
                    let question = self.spelled(broker, input);
                    return Err(self.fail(&format!("{problem}, after {question}")));
                }
                let (deeds, inputs) = (self.deeds_of(before, given, &answer), answer.inputs);
                (self.broker_of(before, given, answer), deeds, inputs)
            }
            Err(Trouble::Died(how)) => {
                self.spend(DEATH);
                let finding = Some(Finding::Death { broker: before.id, how }.into());
                (
                    Broker { finding, ..before.clone() },
                    Deeds { is_shown: true, is_change: true, ..Deeds::default() },
                    1,
                )
            }
            Err(Trouble::Halt(halt)) => return Err(self.stop(halt)),
        };

        self.notes().inputs += inputs;
        self.spend(inputs * INPUT);
        Ok((Effect { broker: self.brokers.intern(after), deeds: self.deeds.intern(deeds) }, inputs))
    }

    /// A question, for an error message.
    fn spelled(&self, broker: u32, input: u32) -> String {
        let input = self.inputs.get(input).value.with_body(|body| self.program.body(body));
        let text = serde_json::to_string(&input).expect("an input is plain data");
        format!("the input {} to b{}", shortened(&text), self.brokers.get(broker).value.id)
    }
}
