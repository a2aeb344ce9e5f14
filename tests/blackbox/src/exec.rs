//! A replica in any language, on the other side of a pipe. docs/search.schema.json is generated
//! from [`Line`], doc comments included.

mod texts;

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, PipeReader, Read as _};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use klog_launch::pipe::{Pipe, shell, shortened};
use klog_show::predicate::suggestions;
use klog_trace::action::Node;
use klog_trace::searched::{Ack, View, Wants};
use levelwise::fingerprint::of_value;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::program::{
    Answer, Input, Letter, MANUAL, Output, Print, Program, Proposal, Subject, Trouble, UNBORN,
    broken,
};
use texts::Texts;

const VERSION: u64 = 2;
const PATIENCE: Duration = Duration::from_secs(10);
const GREETING_PATIENCE: Duration = Duration::from_secs(120);

/// A line on the pipe of `conform search`.
#[derive(JsonSchema)]
#[schemars(untagged)]
pub enum Line<'a> {
    /// The first line that the program prints.
    Greeting(Greeting),
    /// A line that it reads.
    Question(Question<'a>),
    /// The line that it prints for each question.
    Response(Response),
}

/// What the program is, and what it asks of the world.
#[derive(Deserialize, JsonSchema)]
pub struct Greeting {
    /// The version of the pipe, which is 2.
    protocol: u64,
    /// Whether the program holds one live broker for each id, and writes out no state. `start`
    /// replaces that broker with a new one, and the search rebuilds a state by repeating inputs.
    #[serde(default)]
    keeps_state: bool,
    #[serde(flatten)]
    wants: Wants,
    #[serde(flatten)]
    #[schemars(skip)]
    unknown: BTreeMap<String, Value>,
}

/// One input to one broker.
#[derive(Serialize, JsonSchema)]
pub struct Question<'a> {
    /// The broker, counted from 1.
    id: Node,
    /// Its state from an earlier response. It is null for `start`, and with `keeps_state`.
    state: &'a RawValue,
    input: Input<&'a RawValue>,
}

/// The broker after the input, and what it does.
#[derive(Deserialize, JsonSchema)]
pub struct Response {
    /// Its whole state, as any JSON. It is left out with `keeps_state`.
    state: Option<Box<RawValue>>,
    /// With `keeps_state`: any JSON that is equal only for states that behave the same.
    digest: Option<Box<RawValue>>,
    /// Its messages. A body is any JSON.
    send: Option<Vec<Letter<Box<RawValue>>>>,
    /// Its acknowledgements.
    ack: Option<Vec<Ack>>,
    propose: Option<Proposal>,
    /// The record at each offset of its log. An entry that is no record is 0 or null.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schemars(with = "Vec<Option<u8>>")]
    log: Option<Vec<Option<u8>>>,
    /// How many of those entries it holds to be committed.
    hw: u8,
    /// The epoch in which it believes that it leads.
    leads: Option<u8>,
}

impl Subject {
    /// The program that a shell command starts. Unless `shows_stderr`, only an error or a finding
    /// quotes the last line of its standard error. It has two minutes to greet, or `patience` if
    /// that is less.
    pub fn exec(command: &str, shows_stderr: bool, patience: Option<Duration>) -> Self {
        let patience = patience.map_or(GREETING_PATIENCE, |given| given.min(GREETING_PATIENCE));
        let command = command.to_owned();
        let start = move || -> Result<Box<dyn Program>, String> {
            let (process, greeting) = Process::start(&command, shows_stderr, patience)?;
            Ok(Box::new(Remote {
                command: command.clone(),
                shows_stderr,
                process: Some(process),
                greeting,
                texts: Texts::default(),
                ways: FxHashMap::default(),
            }))
        };
        Self { start: Box::new(start) }
    }
}

struct Process {
    pipe: Pipe,
    /// The last line of its standard error arrives here when it has ended.
    last_words: Receiver<String>,
    /// With `keeps_state`, the state that each broker is in.
    live: BTreeMap<Node, Print>,
}

impl Process {
    fn start(
        command: &str,
        shows_stderr: bool,
        patience: Duration,
    ) -> Result<(Self, Greeting), String> {
        let mut command = shell(command);
        let (teller, last_words) = mpsc::channel();
        if !shows_stderr {
            let (reader, writer) = io::pipe().map_err(|error| format!("no pipe: {error}"))?;
            command.stderr(writer);
            std::thread::spawn(move || teller.send(last_line(reader)));
        }
        let pipe = Pipe::spawn(command, ("the replica", MANUAL), None)?;
        let mut process = Self { pipe, last_words, live: BTreeMap::new() };

        match process.pipe.receive::<Greeting>("its greeting", patience) {
            Ok(greeting) => greeting.validate().map(|()| (process, greeting)),
            Err(error) => Err(match process.death() {
                Some(how) => format!("the replica did not greet, but {how}; check its command"),
                None => error,
            }),
        }
    }

    /// Ends the process. Returns how it has died, if it had ended by itself.
    fn death(self) -> Option<String> {
        let ending = self.pipe.ending()?.to_owned();
        drop(self.pipe);
        Some(match self.last_words.recv_timeout(Duration::from_secs(1)) {
            Ok(words) if !words.is_empty() => format!("{ending}: {}", shortened(&words)),
            _ => ending,
        })
    }
}

/// The last line that is not indented, which is the error in most languages' stack traces.
fn last_line(stderr: PipeReader) -> String {
    let mut stderr = BufReader::new(stderr);
    let mut last = Vec::new();
    let mut line = Vec::new();
    while (&mut stderr).take(4096).read_until(b'\n', &mut line).is_ok_and(|bytes| bytes > 0) {
        if !line[0].is_ascii_whitespace() && !line.starts_with(b"note: ") {
            last.clone_from(&line);
        }
        line.clear();
    }
    String::from_utf8_lossy(&last).trim().to_owned()
}

impl Greeting {
    const FIELDS: [&str; 6] =
        ["keeps_state", "controller", "timers", "power_losses", "reordering", "duplicates"];

    /// A misspelled wish would give a pass in a kinder world than the user has asked for.
    fn validate(&self) -> Result<(), String> {
        if self.protocol != VERSION {
            let problem = format!("speaks protocol {}, and the search {VERSION}", self.protocol);
            return Err(broken(&problem));
        }
        if self.wants.timers.len() > 16 {
            return Err(broken("has more than 16 timers"));
        }

        let fields = Self::FIELDS.map(String::from);
        for name in self.unknown.keys() {
            if let [meant, ..] = &suggestions(name, &fields)[..] {
                return Err(broken(&format!("greets with `{}`; write `{meant}`", shortened(name))));
            }
        }
        Ok(())
    }
}

struct Remote {
    command: String,
    shows_stderr: bool,
    /// This is `None` from a death until the next question.
    process: Option<Process>,
    greeting: Greeting,
    /// The states and the messages.
    texts: Texts,
    /// With `keeps_state`, the last step of the shortest known way to each state.
    ways: FxHashMap<Print, Way>,
}

#[derive(Clone)]
struct Way {
    before: Print,
    input: Input<Print>,
    length: usize,
}

impl Program for Remote {
    fn wants(&self) -> Wants {
        self.greeting.wants.clone()
    }

    fn take(
        &mut self,
        broker: Node,
        state: Print,
        input: &Input<Print>,
    ) -> Result<Answer, Trouble> {
        if !self.greeting.keeps_state {
            return self.ask(broker, state, input);
        }
        self.rebuild(broker, state)?;
        let answer = self.ask(broker, state, input)?;

        let length = self.ways.get(&state).map_or(0, |way| way.length) + 1;
        if self.ways.get(&answer.state).is_none_or(|way| length < way.length) {
            self.ways.insert(answer.state, Way { before: state, input: input.clone(), length });
        }
        Ok(answer)
    }

    fn body(&self, body: Print) -> Value {
        let text = self.texts.get(body).get();
        serde_json::from_str(text).unwrap_or_else(|_| text.into())
    }
}

impl Remote {
    /// Brings a live broker into a state, by repeating the inputs that have led there.
    fn rebuild(&mut self, broker: Node, state: Print) -> Result<(), Trouble> {
        let live = self.process.as_ref().and_then(|process| process.live.get(&broker)).copied();
        let mut steps = Vec::new();
        let mut reached = state;
        while reached != UNBORN && Some(reached) != live {
            let way = self.ways[&reached].clone();
            steps.push((way.before, way.input, reached));
            reached = way.before;
        }

        for (before, input, expected) in steps.into_iter().rev() {
            match self.ask(broker, before, &input) {
                Ok(answer) if answer.state == expected => {}
                Err(Trouble::Broken(error)) => return Err(Trouble::Broken(error)),
                _ => {
                    let input = shortened(&self.question(broker, UNBORN, &input));
                    return Err(Trouble::Broken(broken(&format!(
                        "answers {input} in two ways after the same inputs or the same digest; \
                         remove its clocks and randomness, and put all state into the digest"
                    ))));
                }
            }
        }
        Ok(())
    }

    fn question(&self, id: Node, state: Print, input: &Input<Print>) -> String {
        let is_written = state != UNBORN && !self.greeting.keeps_state;
        let state = if is_written { self.texts.get(state) } else { RawValue::NULL };
        let input = input.with_body(|body| self.texts.get(*body));
        serde_json::to_string(&Question { id, state, input }).expect("a question is plain data")
    }

    fn ask(&mut self, broker: Node, state: Print, input: &Input<Print>) -> Result<Answer, Trouble> {
        let question = self.question(broker, state, input);
        let mut process = match self.process.take() {
            Some(process) => process,
            None => {
                Process::start(&self.command, self.shows_stderr, GREETING_PATIENCE)
                    .map_err(Trouble::Broken)?
                    .0
            }
        };
        let response = match process.pipe.ask(&question, PATIENCE) {
            Ok(_) if process.pipe.has_said_more() => {
                let problem = format!("printed several lines for {}", shortened(&question));
                return Err(Trouble::Broken(process.pipe.error(&problem)));
            }
            Ok(response) => response,
            Err(error) => {
                return Err(process.death().map_or(Trouble::Broken(error), Trouble::Died));
            }
        };

        let answer = self.answer(response, broker, (state, input))?;
        process.live.insert(broker, answer.state);
        self.process = Some(process);
        Ok(answer)
    }

    fn answer(
        &mut self,
        response: Response,
        broker: Node,
        question: (Print, &Input<Print>),
    ) -> Result<Answer, Trouble> {
        let Response { state, digest, send, ack, propose, log, hw, leads } = response;
        let log = log.into_iter().flatten().map(Option::unwrap_or_default).collect();
        let view = View { log, hw, leads };
        let output =
            Output { send: send.unwrap_or_default(), ack: ack.unwrap_or_default(), propose };
        let output = output.with_bodies(|body| self.texts.keep(body));

        let state = match (self.greeting.keeps_state, state, digest) {
            (false, Some(state), _) => self.texts.keep(state),
            (false, None, _) => {
                let problem = "responds without a `state`; add it, or greet with `keeps_state`";
                return Err(Trouble::Broken(broken(problem)));
            }
            (true, _, Some(digest)) => of_value(&(texts::print(&digest), &view), broker.into()),
            // Without a digest, a state is all that has happened to the broker.
            (true, _, None) => of_value(&(question, &output, &view), broker.into()),
        };
        Ok(Answer { state, output, view })
    }
}
