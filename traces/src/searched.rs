//! The trace of a search of a user's own replica. Its first line is a [`Header`], and each further
//! line is a [`Step`]. It holds what the replica has shown, so it can be read without the program.

mod action;
mod finding;
mod view;
mod wants;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::action::Node;
use crate::usage::plain_text;
use crate::{is_default, json};
pub use action::Action;
pub use finding::{Finding, Goal};
pub use view::{Ack, Applied, Entry, Metadata, Served, Status, View};
pub use wants::{Operation, Size, Wants};

/// The version of this format. A trace of an earlier version is also one of this version.
pub const FORMAT: u8 = 2;

/// The most brokers of a cluster.
pub const MOST_BROKERS: usize = 5;

/// The first line of a trace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// The version of the format. No other kind of trace has this field.
    pub search: u8,
    /// Bounds within which the steps can be taken.
    pub size: Size,
    /// What the replica has asked for.
    pub wants: Wants,
    /// Whether metadata was never stale, and both ends saw a broken link at once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind_world: bool,
    /// What the steps lead to.
    pub finding: Finding,
    /// Whether no fewer steps lead to a finding within those bounds.
    pub shortest: bool,
    /// The number of further lines.
    pub steps: usize,
    /// The cluster before the first step.
    pub start: Cluster,
}

/// What the brokers and the controller show.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// Broker 1 comes first.
    pub brokers: Vec<View>,
    /// Null if the replica runs its own elections.
    pub controller: Option<Metadata>,
}

/// A message of the replica's own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Sent {
    /// The sender.
    pub from: Node,
    /// The receiver.
    pub to: Node,
    /// The message.
    pub body: Value,
}

/// A step, and the cluster after it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// What happens.
    pub action: Action,
    /// The message that arrives.
    #[serde(default, skip_serializing_if = "is_default")]
    pub message: Option<Value>,
    /// The metadata that arrives.
    #[serde(default, skip_serializing_if = "is_default")]
    pub metadata: Option<Metadata>,
    /// The read that arrives.
    #[serde(default, skip_serializing_if = "is_default")]
    pub read: Option<u8>,
    /// How often the timer fires, if that is more than once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ticks: Option<u16>,
    /// The messages that the step sends.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sent: Vec<Sent>,
    /// Its acknowledgements.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ack: Vec<Ack>,
    /// The reads that it answers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub served: Vec<Served>,
    /// If the broker dies within the step and starts again: how many writes it has completed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub crash: Option<u8>,
    /// The ISR that it proposes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub proposes: Option<Vec<Node>>,
    /// The cluster after the step.
    pub after: Cluster,
}

/// The steps to a finding.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Trace {
    /// The world, and the finding.
    pub header: Header,
    /// The steps, of which the first is step 1.
    pub steps: Vec<Step>,
}

impl Trace {
    /// Whether a file is a trace of this kind, and not one of the model.
    pub fn is_in(bytes: &[u8]) -> bool {
        let text = plain_text(bytes).unwrap_or_default();
        let first = text.lines().find(|line| !line.is_empty()).unwrap_or_default();
        serde_json::from_str::<Value>(first).is_ok_and(|header| header.get("search").is_some())
    }

    /// Reads a file. An error names the line.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        let text = plain_text(bytes).map_err(|line| damaged(line, "this is not text"))?;
        let mut lines = (1..).zip(text.lines()).filter(|(_, line)| !line.is_empty());

        let (number, first) = lines.next().unwrap_or((1, ""));
        let version = parse::<Value>(number, first)?["search"].clone();
        if !(1..=FORMAT).any(|known| version == known) {
            return Err(format!("line {number}: the format is {version}; use a newer release"));
        }
        let header: Header = parse(number, first)?;
        if !header.is_sound() {
            return Err(damaged(number, "the size does not fit the cluster"));
        }

        let mut steps = Vec::new();
        for (number, line) in lines {
            let step: Step = parse(number, line)?;
            if !step.fits(&header) {
                return Err(damaged(number, "the step does not fit the header"));
            }
            steps.push(step);
        }
        if steps.len() != header.steps {
            let problem = format!("{} steps should follow, not {}", header.steps, steps.len());
            return Err(damaged(number, &problem));
        }

        let trace = Self { header, steps };
        if !trace.shows_its_finding() {
            return Err(damaged(number, "the steps do not show this finding"));
        }
        Ok(trace)
    }

    /// The text of the file.
    pub fn to_text(&self) -> String {
        let header = serde_json::to_string(&self.header);
        let lines = [header].into_iter().chain(self.steps.iter().map(serde_json::to_string));
        lines.map(|line| line.expect("a trace is plain data") + "\n").collect()
    }

    /// The cluster after this many steps.
    pub fn after(&self, steps: usize) -> &Cluster {
        steps.checked_sub(1).map_or(&self.header.start, |last| &self.steps[last].after)
    }

    /// The cluster after the last step.
    pub fn end(&self) -> &Cluster {
        self.after(self.steps.len())
    }

    /// The first step after which a broker holds this offset to be committed, or has served it to a
    /// read. With it come that broker and its entry, unless only snapshots have had that.
    pub fn first_commit(&self, offset: u64) -> Option<(usize, Node, Option<Entry>)> {
        let commits = self.views().filter_map(|(step, broker, view)| {
            let own = self.steps[..step].last().filter(|it| it.action.broker() == Some(broker));
            let seen = own.into_iter().flat_map(|step| &step.served).map(|served| served.end);
            let end = seen.fold(view.hw, u64::max).min(view.end());

            // A leader may commit and compact in one step.
            let before = &self.after(step.saturating_sub(1)).brokers[usize::from(broker) - 1];
            let is_one_reign = view.leads.is_some() && view.leads == before.leads;
            let entry = view.entry(offset).or(before.entry(offset).filter(|_| is_one_reign));
            (offset < end).then_some((step, broker, entry))
        });
        commits.min_by_key(|(.., entry)| entry.is_none())
    }

    /// The first step after which a broker has applied just this many entries.
    pub fn first_applied(&self, end: u64) -> Option<(usize, Node, &Applied)> {
        self.views().find_map(|(step, broker, view)| {
            Some((step, broker, view.status.applied.as_ref().filter(|it| it.end == end)?))
        })
    }

    /// The first step after which a broker leads this epoch.
    pub fn first_lead(&self, leader: Node, epoch: u64) -> Option<usize> {
        let mut views = self.views();
        let first = views.find(|(_, broker, view)| *broker == leader && view.leads == Some(epoch));
        first.map(|(step, ..)| step)
    }

    /// What each broker shows after each step, in order.
    fn views(&self) -> impl Iterator<Item = (usize, Node, &View)> {
        (0..=self.steps.len()).flat_map(|step| {
            (1..).zip(&self.after(step).brokers).map(move |(broker, view)| (step, broker, view))
        })
    }

    fn shows_its_finding(&self) -> bool {
        let view = |broker: Node| self.end().brokers.get(usize::from(broker).wrapping_sub(1));
        let entry = |broker, offset| view(broker)?.entry(offset);
        let is_acknowledged = |ack| self.steps.iter().any(|step| step.ack.contains(&ack));

        match self.header.finding {
            Finding::Loss { leader, record, offset } => {
                let ack = Ack { record, offset };
                is_acknowledged(ack) && view(leader).is_some_and(|view| !view.has(ack))
            }
            Finding::LostCommit { broker, offset } => {
                view(broker).zip(self.first_commit(offset)).is_some_and(|(view, (.., entry))| {
                    entry.map_or(view.end() <= offset, |entry| !view.holds(offset, entry))
                })
            }
            Finding::Divergence { one, other, offset } => entry(one, offset)
                .zip(entry(other, offset))
                .is_some_and(|(one, other)| one != other),
            Finding::TwoLeaders { one, other, epoch } => {
                one != other
                    && self.first_lead(one, epoch).and(self.first_lead(other, epoch)).is_some()
            }
            Finding::Invention { broker, record } => {
                let mut acks = self.steps.iter().flat_map(|step| &step.ack);
                let is_acknowledged = acks.any(|ack| ack.record == record);
                view(broker).is_some_and(|view| is_acknowledged || view.log.contains(&record))
            }
            Finding::Repetition { record, first, second } => {
                [first, second].into_iter().all(|offset| {
                    let entry = self.first_commit(offset).and_then(|(.., entry)| entry);
                    is_acknowledged(Ack { record, offset })
                        || entry.is_some_and(|entry| entry.record == record)
                })
            }
            Finding::FallingHw { leader, to, .. } => view(leader).is_some_and(|view| view.hw == to),
            Finding::StaleRead { broker, read, .. } => {
                let mut served = self.steps.last().into_iter().flat_map(|step| &step.served);
                view(broker).is_some()
                    && served.any(|served| served.read == read)
                    && self.steps.iter().any(|step| step.read == Some(read))
            }
            Finding::EarlySnapshot { broker, offset } => {
                view(broker).is_some_and(|view| offset < view.status.log_start)
            }
            Finding::WrongState { broker, end } => {
                let now = view(broker).and_then(|view| view.status.applied.as_ref());
                now.zip(self.first_applied(end))
                    .is_some_and(|(now, (.., first))| now.end == end && now != first)
            }
            Finding::Death { broker, .. } => view(broker).is_some(),
            Finding::Invariant { .. } => true,
            Finding::Stall { after, .. } | Finding::Undecided { after, .. } => {
                after <= self.steps.len()
            }
        }
    }
}

impl Header {
    fn is_sound(&self) -> bool {
        let brokers = usize::from(self.size.brokers);
        (1..=MOST_BROKERS).contains(&brokers) && self.start.brokers.len() == brokers
    }
}

impl Step {
    fn fits(&self, header: &Header) -> bool {
        let mut named = self.action.brokers();
        named.extend(self.sent.iter().flat_map(|sent| [sent.from, sent.to]));
        let has_its_name = match self.action {
            Action::Timer { timer, .. } | Action::Ticks { timer, .. } => {
                usize::from(timer) < header.wants.timers.len()
            }
            Action::Operate { action, .. } => header.wants.action(action).is_some(),
            Action::Work { work, .. } => usize::from(work) < header.wants.work.len(),
            _ => true,
        };

        has_its_name
            && self.after.brokers.len() == header.start.brokers.len()
            && named.iter().all(|broker| (1..=header.size.brokers).contains(broker))
    }
}

fn parse<T: DeserializeOwned>(number: usize, line: &str) -> Result<T, String> {
    serde_json::from_str(line).map_err(|error| damaged(number, &json::problem(&error)))
}

fn damaged(line: usize, problem: &str) -> String {
    format!("line {line}: {problem}; record the trace again with `conform search --record`")
}
