//! Puts each question to the program once, and keeps the answer. Brokers' states, inputs, outputs
//! and queues are known by their numbers from here on.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use klog_launch::pipe::shortened;
use klog_trace::action::Node;
use klog_trace::searched::{Ack, View, Wants};
use levelwise::fingerprint::of_value;
use levelwise::intern::Interner;
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value;
use smallvec::SmallVec;

use crate::program::{
    Answer, Input, Letter, Output, Print, Program, Proposal, Subject, Trouble, UNBORN, broken,
};

/// The most messages that a link holds.
pub const LINK_CAPACITY: usize = 32;

/// To see whether the program is deterministic, this many of the first questions are asked twice,
/// and then one in [`AUDIT_INTERVAL`].
const AUDITED_AT_FIRST: usize = 1_000;
const AUDIT_INTERVAL: usize = 32;

/// A broker in one of its states.
#[derive(Clone, PartialEq, Hash)]
pub struct Broker {
    pub id: Node,
    state: Print,
    /// Brokers share equal views, of which there are few.
    pub view: Arc<View>,
    /// How its program has died, if it has.
    pub death: Option<Arc<String>>,
}

/// An input, with its shape.
#[derive(PartialEq, Hash)]
pub struct Given {
    pub input: Input<Print>,
    /// See [`shape_of`]. Any input but a message has 0.
    pub shape: u64,
}

/// A hash of a message's text without its numbers.
pub fn shape_of(body: &Value) -> u64 {
    let mut text = body.to_string();
    text.retain(|c| !c.is_ascii_digit());
    of_value(&text, 0)
}

/// An [`Output`] whose messages are the inputs of their receivers.
#[derive(Default, PartialEq, Hash)]
pub struct Deeds {
    pub send: SmallVec<(Node, u32), 4>,
    pub ack: Vec<Ack>,
    pub propose: Option<Proposal>,
}

/// The numbers of a [`Broker`] and of its [`Deeds`].
#[derive(Clone, Copy, PartialEq)]
pub struct Effect {
    pub broker: u32,
    pub deeds: u32,
}

/// The oracle gives no new answers; [`Oracle::halt`] has the reason.
pub struct Halted;

#[derive(Clone)]
pub enum Halt {
    /// The program does not keep to the protocol.
    Error(String),
    Time,
    Questions,
}

pub struct Oracle {
    pub wants: Wants,
    /// The size of the program's cluster.
    pub count: Node,
    pub brokers: Interner<Broker>,
    pub inputs: Interner<Given>,
    pub deeds: Interner<Deeds>,
    /// Number 0 is the empty queue.
    pub queues: Interner<SmallVec<u32, 4>>,
    /// Number 0 is the empty set.
    pub acks: Interner<Vec<Ack>>,
    interview: Mutex<Interview>,
}

struct Interview {
    program: Box<dyn Program>,
    known: FxHashMap<(u32, u32), Effect>,
    /// The number of each message that has been sent, by its sender and body.
    messages: FxHashMap<(Node, Print), u32>,
    views: FxHashSet<Arc<View>>,
    /// The question before the last, for an audit.
    previous: Option<(u32, u32)>,
    deadline: Option<Instant>,
    most_questions: usize,
    halt: Option<Halt>,
}

impl Oracle {
    pub fn start(subject: &Subject, count: Node) -> Result<Self, String> {
        let program = (subject.start)()?;
        let oracle = Self {
            wants: program.wants(),
            count,
            brokers: Interner::new(0),
            inputs: Interner::new(1),
            deeds: Interner::new(2),
            queues: Interner::new(3),
            acks: Interner::new(4),
            interview: Mutex::new(Interview {
                program,
                known: FxHashMap::default(),
                messages: FxHashMap::default(),
                views: FxHashSet::default(),
                previous: None,
                deadline: None,
                most_questions: usize::MAX,
                halt: None,
            }),
        };
        oracle.queues.intern(SmallVec::new());
        oracle.acks.intern(Vec::new());
        Ok(oracle)
    }

    /// The number of a broker that has had no input.
    pub fn unborn(&self, id: Node) -> u32 {
        self.brokers.intern(Broker { id, state: UNBORN, view: Arc::default(), death: None })
    }

    /// The number of an input that is no message.
    pub fn number(&self, input: Input<Print>) -> u32 {
        self.inputs.intern(Given { input, shape: 0 })
    }

    pub fn body(&self, body: Print) -> Value {
        self.interview().program.body(body)
    }

    /// How many distinct questions have been asked.
    pub fn questions(&self) -> usize {
        self.interview().known.len()
    }

    /// Allows this many further questions, until the deadline.
    pub fn allow(&self, questions: usize, deadline: Option<Instant>) {
        let mut interview = self.interview();
        interview.most_questions = interview.known.len().saturating_add(questions);
        interview.deadline = deadline;
        interview.halt.take_if(|halt| !matches!(halt, Halt::Error(_)));
    }

    pub fn halt(&self) -> Option<Halt> {
        self.interview().halt.clone()
    }

    /// Fails if the program has broken the protocol.
    pub fn is_sound(&self) -> Result<(), String> {
        match self.halt() {
            Some(Halt::Error(error)) => Err(error),
            _ => Ok(()),
        }
    }

    /// Ends the search, because the program does not keep to the protocol.
    #[cold]
    pub fn fail(&self, problem: &str) -> Halted {
        self.interview().fail(broken(problem))
    }

    #[cold]
    pub fn effect(&self, broker: u32, input: u32) -> Result<Effect, Halted> {
        let mut interview = self.interview();
        if let Some(effect) = interview.known.get(&(broker, input)) {
            return Ok(*effect);
        }
        interview.may_ask()?;

        let effect = self.ask(&mut interview, broker, input)?;
        interview.known.insert((broker, input), effect);

        // A question in between shows any state that the program does not write out.
        let asked = interview.known.len();
        if let Some((broker, input)) = interview.previous.replace((broker, input))
            && (asked <= AUDITED_AT_FIRST || asked.is_multiple_of(AUDIT_INTERVAL))
        {
            self.ask_again(&mut interview, broker, input)?;
        }
        Ok(effect)
    }

    /// Asks a known question again, and fails if the answer differs.
    pub fn confirm(&self, broker: u32, input: u32) -> Result<(), Halted> {
        self.ask_again(&mut self.interview(), broker, input)
    }

    fn ask_again(&self, interview: &mut Interview, broker: u32, input: u32) -> Result<(), Halted> {
        let first = interview.known[&(broker, input)];
        let second = self.ask(interview, broker, input)?;
        let is_fatal = |effect: Effect| self.brokers.get(effect.broker).value.death.is_some();
        if first == second || is_fatal(first) && is_fatal(second) {
            return Ok(());
        }

        let part = if first.deeds == second.deeds { "state" } else { "output" };
        let question = self.spelled(interview, broker, input);
        Err(interview.fail(broken(&format!(
            "answers one question in two ways: its {part} differs after {question}; remove its \
             clocks and randomness, and put all that it remembers into its state or digest"
        ))))
    }

    fn ask(&self, interview: &mut Interview, broker: u32, input: u32) -> Result<Effect, Halted> {
        let before = &self.brokers.get(broker).value;
        let given = &self.inputs.get(input).value;

        let (after, deeds) = match interview.program.take(before.id, before.state, &given.input) {
            Ok(Answer { state, output, view }) => {
                if let Some(problem) = self.fault_in(&output) {
                    let question = self.spelled(interview, broker, input);
                    return Err(interview.fail(broken(&format!("{problem}, after {question}"))));
                }
                let after =
                    Broker { id: before.id, state, view: interview.share(view), death: None };
                (after, self.deeds_of(interview, before.id, output))
            }
            Err(Trouble::Died(how)) => {
                (Broker { death: Some(how.into()), ..before.clone() }, Deeds::default())
            }
            Err(Trouble::Broken(error)) => return Err(interview.fail(error)),
        };
        Ok(Effect { broker: self.brokers.intern(after), deeds: self.deeds.intern(deeds) })
    }

    fn fault_in(&self, output: &Output<Print>) -> Option<String> {
        let members = output.propose.iter().flat_map(|proposal| &proposal.isr);
        let mut named = output.send.iter().map(|letter| &letter.to).chain(members);
        if let Some(stranger) = named.find(|broker| !(1..=self.count).contains(*broker)) {
            return Some(format!("names broker {stranger}, but there are 1 to {}", self.count));
        }

        let sent_to = |to| output.send.iter().filter(|letter| letter.to == to).count();
        if (1..=self.count).any(|to| sent_to(to) > LINK_CAPACITY) {
            return Some(format!("floods a link with more than {LINK_CAPACITY} messages"));
        }
        match &output.propose {
            Some(_) if !self.wants.controller => Some("proposes, but has no controller".into()),
            Some(proposal) if proposal.isr.is_empty() => Some("proposes an empty ISR".into()),
            _ => None,
        }
    }

    fn deeds_of(&self, interview: &mut Interview, from: Node, output: Output<Print>) -> Deeds {
        let Interview { program, messages, .. } = interview;
        let mut send = SmallVec::new();

        // Only the order on each link matters.
        for receiver in 1..=self.count {
            for &Letter { to, body } in output.send.iter().filter(|letter| letter.to == receiver) {
                let number = messages.entry((from, body)).or_insert_with(|| {
                    let input = Input::Message { from, body };
                    self.inputs.intern(Given { input, shape: shape_of(&program.body(body)) })
                });
                send.push((to, *number));
            }
        }
        Deeds { send, ack: output.ack, propose: output.propose }
    }

    /// A question, for an error message.
    fn spelled(&self, interview: &Interview, broker: u32, input: u32) -> String {
        let input = &self.inputs.get(input).value.input;
        let input = input.with_body(|body| interview.program.body(*body));
        let text = serde_json::to_string(&input).expect("an input is plain data");
        format!("the input {} to b{}", shortened(&text), self.brokers.get(broker).value.id)
    }

    /// An estimate of the memory that the answers take.
    pub fn bytes(&self) -> u64 {
        const TEXT_OF_A_STATE: u64 = 400;
        self.brokers.bytes() + self.brokers.len() as u64 * TEXT_OF_A_STATE + self.queues.bytes()
    }

    fn interview(&self) -> MutexGuard<'_, Interview> {
        self.interview.lock().expect("a program's panic is caught")
    }
}

impl Interview {
    fn share(&mut self, view: View) -> Arc<View> {
        let shared = self.views.get(&view).cloned().unwrap_or_else(|| view.into());
        self.views.insert(Arc::clone(&shared));
        shared
    }

    fn may_ask(&mut self) -> Result<(), Halted> {
        if self.halt.is_none() && self.known.len() >= self.most_questions {
            self.halt = Some(Halt::Questions);
        }
        if self.halt.is_none() && self.deadline.is_some_and(|end| Instant::now() >= end) {
            self.halt = Some(Halt::Time);
        }
        if self.halt.is_some() { Err(Halted) } else { Ok(()) }
    }

    /// The first error is the one that is reported.
    fn fail(&mut self, error: String) -> Halted {
        if !matches!(self.halt, Some(Halt::Error(_))) {
            self.halt = Some(Halt::Error(error));
        }
        Halted
    }
}
