//! A replica in any language, on the other side of a pipe. docs/search.schema.json is generated
//! from [`Line`], doc comments included.

mod process;
mod remote;
mod texts;

use std::collections::BTreeMap;
use std::sync::Arc;

use klog_launch::pipe::shortened;
use klog_show::predicate::suggestions;
use klog_trace::action::Node;
use klog_trace::searched::{Ack, Wants};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::program::{Halt, Input, KeyOrder, Letter, Program, Proposal, Subject, broken};
use crate::reach::MOST_TIMERS;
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
    input: Input<&'a RawValue>,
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
    /// The record at each offset of its log. An entry that is no record is 0 or null.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schemars(with = "Vec<Option<u8>>")]
    log: Option<Vec<Option<u8>>>,
    /// The epoch of each entry of the log, if an entry keeps its epoch for life.
    epochs: Option<Vec<u64>>,
    /// How many of those entries it holds to be committed.
    hw: u64,
    /// The epoch in which it believes that it leads.
    leads: Option<u64>,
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
    const FIELDS: [&str; 7] = [
        "keeps_state",
        "skips",
        "controller",
        "timers",
        "power_losses",
        "reordering",
        "duplicates",
    ];

    /// An unknown wish would give a pass in a kinder world than the user has asked for.
    fn validate(&self) -> Result<(), String> {
        if self.protocol != VERSION {
            let problem = format!("speaks protocol {}, and the search {VERSION}", self.protocol);
            return Err(broken(&problem));
        }
        if self.wants.timers.len() > MOST_TIMERS {
            return Err(broken(&format!("has more than {MOST_TIMERS} timers")));
        }

        let Some(name) = self.unknown.keys().next() else { return Ok(()) };
        let remedy = match &suggestions(name, &Self::FIELDS.map(String::from))[..] {
            [meant, ..] => format!("write `{meant}`"),
            [] => format!("the fields are {}", Self::FIELDS.join(", ")),
        };
        Err(broken(&format!("greets with the unknown field `{}`; {remedy}", shortened(name))))
    }
}
