//! A replica in any language, on the other side of a pipe. docs/search.schema.json is generated
//! from [`Line`], doc comments included.

mod process;
mod remote;
mod texts;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use klog_lang::suggestions;
use klog_launch::pipe::shortened;
use klog_trace::action::Node;
use klog_trace::searched::{Ack, Applied, Served, Status, View, Wants};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::program::{Call, Halt, KeyOrder, Letter, Program, Proposal, Subject, broken};
use process::Pool;
use remote::Remote;

const VERSION: u64 = 2;

/// A line on the pipe of `conform search`.
#[derive(JsonSchema)]
#[schemars(untagged)]
pub enum Line<'a> {
    /// The first line that the program prints.
    Greeting(Greeting),
    /// A line that it reads.
    Question(Question<'a>),
    /// The line that it prints for each question.
    Response(Box<Response>),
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
    /// Whether it prints no response to a question that has `skip`.
    #[serde(default)]
    skips: bool,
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
    input: Call<&'a RawValue>,
    /// The broker completes so many writes, and dies before the next. Only a program that greets
    /// with `writes` gets this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    crash: Option<u8>,
    /// The input only rebuilds a state, so take it and print nothing. Only a program that greets
    /// with `skips` gets this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    skip: bool,
}

/// The broker after the input, and what it does.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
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
    /// The reads that it answers.
    served: Option<Vec<Served>>,
    /// With `clock`: the timers that it sets, or stops with null.
    set: Option<BTreeMap<String, Option<Duration>>>,
    /// How often it has written to its disk in this step.
    writes: Option<u32>,
    /// The record at each offset of its log. An entry that is no record is 0 or null.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schemars(with = "Vec<Option<u8>>")]
    log: Option<Vec<Option<u8>>>,
    /// The epoch of each entry of the log, if an entry keeps its epoch for life.
    epochs: Option<Vec<u64>>,
    /// How many entries it holds to be committed, counted from offset 0.
    hw: u64,
    /// The epoch in which it believes that it leads.
    leads: Option<u64>,
    /// The offset at which `log` and `epochs` begin. A snapshot has the entries before that.
    log_start: Option<u64>,
    applied: Option<Applied>,
    /// Those of whom it needs a majority. Without this, all brokers vote.
    voters: Option<Vec<Node>>,
    /// The old voters of a joint configuration.
    outgoing: Option<Vec<Node>>,
    /// Those who get the log, and do not vote.
    learners: Option<Vec<Node>>,
    /// The voters that keep no records.
    witnesses: Option<Vec<Node>>,
    /// The names of the work that is waiting.
    pending: Option<Vec<String>>,
    /// The user's own whole numbers, booleans and texts.
    facts: Option<BTreeMap<String, Value>>,
}

/// A number in any unit of time, or the least and the most of a range.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "a duration must be a whole number of 32 bits, or two of them")]
enum Duration {
    Exact(u32),
    Range([u32; 2]),
}

impl From<Duration> for RangeInclusive<u32> {
    fn from(duration: Duration) -> Self {
        match duration {
            Duration::Exact(time) => time..=time,
            Duration::Range([least, most]) => least..=most,
        }
    }
}

impl Response {
    fn take_view(&mut self) -> View {
        let status = Status {
            log_start: self.log_start.unwrap_or(0),
            applied: self.applied.take(),
            voters: self.voters.take(),
            outgoing: self.outgoing.take().unwrap_or_default(),
            learners: self.learners.take().unwrap_or_default(),
            witnesses: self.witnesses.take().unwrap_or_default(),
            pending: self.pending.take().unwrap_or_default(),
            facts: self.facts.take().unwrap_or_default(),
        };
        let log = self.log.take().into_iter().flatten().map(Option::unwrap_or_default).collect();
        let epochs = self.epochs.take().unwrap_or_default();
        View { log, epochs, hw: self.hw, leads: self.leads, status }
    }
}

impl Subject {
    /// The program that a shell command starts, once for each thread. Unless `shows_stderr`, only
    /// an error or a finding quotes its standard error.
    pub fn exec(command: &str, shows_stderr: bool) -> Self {
        let pool = Arc::new(Pool::new(command, shows_stderr));
        let start = move |key_order, watch| -> Result<Box<dyn Program>, Halt> {
            Ok(Box::new(Remote::new(Arc::clone(&pool), key_order, watch)?))
        };
        Self { start: Arc::new(start), key_order: KeyOrder::Matters }
    }
}

impl Greeting {
    const FIELDS: [&str; 14] = [
        "keeps_state",
        "skips",
        "controller",
        "timers",
        "power_losses",
        "reordering",
        "duplicates",
        "tolerates",
        "accept",
        "clock",
        "reads",
        "actions",
        "work",
        "writes",
    ];

    /// An unknown wish would give a pass in a kinder world than the user has asked for.
    fn validate(&self) -> Result<(), String> {
        if self.protocol != VERSION {
            let problem = format!("speaks protocol {}, and the search {VERSION}", self.protocol);
            return Err(broken(&problem));
        }

        let Some(name) = self.unknown.keys().next() else { return Ok(()) };
        let remedy = match &suggestions(name, &Self::FIELDS.map(String::from))[..] {
            [meant, ..] => format!("write `{meant}`"),
            [] => format!("the fields are {}", Self::FIELDS.join(", ")),
        };
        Err(broken(&format!("greets with the unknown field `{}`; {remedy}", shortened(name))))
    }
}
