//! The trace of a search of a user's own replica. Its first line is a [`Header`], and each further
//! line is a [`Step`]. It holds what the replica has shown, so it can be read without the program.

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::action::Node;
use crate::usage::plain_text;
use crate::{is_default, json};

/// The version of this format. A trace of an earlier version is also one of this version.
pub const FORMAT: u8 = 2;

/// The most brokers of a cluster.
pub const MOST_BROKERS: usize = 5;

/// What a replica asks of the world, beyond restarts and cut links.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "each is chosen by itself")]
pub struct Wants {
    /// Whether a controller elects the leader and keeps the ISR. If not, the replica runs its own
    /// elections, and gets no metadata and no lag checks.
    pub controller: bool,
    /// The names of its timers. Each may fire on any broker at any time.
    pub timers: Vec<String>,
    /// Whether a broker can lose power, and with it whatever it has not flushed.
    pub power_losses: bool,
    /// Whether the messages of one connection can overtake each other.
    pub reordering: bool,
    /// Whether a message can arrive twice.
    pub duplicates: bool,
}

impl Default for Wants {
    fn default() -> Self {
        Self {
            controller: true,
            timers: Vec::new(),
            power_losses: false,
            reordering: false,
            duplicates: false,
        }
    }
}

/// The bounds of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Size {
    /// How many brokers there are.
    pub brokers: Node,
    /// How many records are written.
    pub records: u8,
    /// How many failures happen, of all kinds together.
    pub failures: u8,
    /// How often a timer fires and changes something.
    #[serde(default, skip_serializing_if = "is_default")]
    pub timers: u16,
}

/// The controller's word.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct Metadata {
    /// The broker that leads.
    pub leader: Node,
    /// The leader epoch, which rises with each election.
    pub epoch: u8,
    /// The in-sync replicas, ascending.
    pub isr: Vec<Node>,
    /// This rises with each change.
    pub version: u8,
}

/// What a broker shows of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct View {
    /// The record at each offset of its log. An entry that is no record is 0.
    pub log: Vec<u8>,
    /// The epoch of each entry, or nothing if the replica does not show them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub epochs: Vec<u64>,
    /// How many of those entries it holds to be committed.
    pub hw: u64,
    /// The epoch in which it believes that it leads.
    pub leads: Option<u64>,
}

/// An entry of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// Its record, or 0 if it has none.
    pub record: u8,
    /// Its epoch, if the replica shows that.
    pub epoch: Option<u64>,
}

/// An acknowledgement to the producer.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Ack {
    /// The record, counted from 1.
    pub record: u8,
    /// Its offset, counted from 0.
    pub offset: u64,
}

/// What the world does in a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Action {
    /// The broker gets the metadata that is `behind` versions older than the newest.
    Metadata { broker: Node, behind: u8 },
    /// The message at this place of a link arrives. The first place is 0.
    Deliver { from: Node, to: Node, place: u8 },
    /// The broker sees that its connection to the peer has broken.
    Notice { broker: Node, peer: Node },
    /// The producer writes the next record to the broker.
    Produce { broker: Node },
    /// A timer fires. It is given by its index in the greeting.
    Timer { broker: Node, timer: u8 },
    /// The controller accepts a proposal. Bit 0 of `isr` stands for broker 1.
    ChangeIsr { isr: u8 },
    /// The leader finds the follower too slow.
    CheckLag { leader: Node, follower: Node },
    /// The message at this place of a link arrives, and stays on the link too.
    Duplicate { from: Node, to: Node, place: u8 },
    /// The connection between two brokers breaks.
    Cut { one: Node, other: Node },
    /// The controller elects a leader, and may drop the old one from the ISR.
    Elect { leader: Node, drops_old: bool },
    /// The broker dies and starts again. If it was the controller's leader, there is an election.
    Restart { broker: Node, elects: Option<Node> },
    /// Like a restart, but the broker loses what it has not flushed, and its place in the ISR.
    PowerLoss { broker: Node, elects: Option<Node> },
}

/// What is wrong at the end of a trace.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Finding {
    /// The leader of the newest epoch lacks a record that was acknowledged at this offset.
    Loss { leader: Node, record: u8, offset: u64 },
    /// Some broker has held the entry at this offset to be committed. This one lacks it, although
    /// it leads the newest epoch, or holds that offset to be committed too.
    LostCommit { broker: Node, offset: u64 },
    /// Two logs differ at an offset below both their high watermarks.
    Divergence { one: Node, other: Node, offset: u64 },
    /// Two brokers have led one epoch.
    TwoLeaders { one: Node, other: Node, epoch: u64 },
    /// A broker holds or acknowledges a record that nobody has written.
    Invention { broker: Node, record: u8 },
    /// One write is committed or acknowledged at two offsets.
    Repetition { record: u8, first: u64, second: u64 },
    /// A leader's high watermark has fallen within its reign.
    FallingHw { leader: Node, from: u64, to: u64 },
    /// The program has died in a step of this broker.
    Death { broker: Node, how: String },
    /// One of the user's invariants is violated.
    Invariant { name: String, expression: String },
    /// No write is acknowledged after this many steps, whatever timers fire. The further steps are
    /// one attempt.
    Stall { after: usize },
    /// No attempt has got a write acknowledged after this many steps, but a longer one might.
    Undecided { after: usize },
}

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
    /// The messages that the step sends.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sent: Vec<Sent>,
    /// Its acknowledgements.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ack: Vec<Ack>,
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

impl Size {
    /// A size with enough timers for an election or a heartbeat after each write and failure.
    pub fn of(brokers: Node, records: u8, failures: u8) -> Self {
        let timers = u16::from(records) + u16::from(failures) + 2;
        Self { brokers, records, failures, timers }
    }
}

impl View {
    /// The entry at an offset.
    #[inline]
    pub fn entry(&self, offset: u64) -> Option<Entry> {
        let index = usize::try_from(offset).ok()?;
        Some(Entry { record: *self.log.get(index)?, epoch: self.epochs.get(index).copied() })
    }

    /// Whether the log has this record at its offset.
    #[inline]
    pub fn has(&self, ack: Ack) -> bool {
        self.entry(ack.offset).is_some_and(|entry| entry.record == ack.record)
    }

    /// All entries of the log.
    #[inline]
    pub fn entries(&self) -> impl Iterator<Item = Entry> {
        (0..).map_while(|offset| self.entry(offset))
    }

    /// How many entries of the log are below the high watermark.
    #[inline]
    pub fn committed(&self) -> usize {
        self.hw.min(self.log.len() as u64) as usize
    }

    /// How many of these entries the log begins with.
    #[inline]
    pub fn shared(&self, entries: impl Iterator<Item = Entry>) -> usize {
        self.entries().zip(entries).take_while(|(own, other)| own == other).count()
    }
}

impl Action {
    /// Whether the step counts as a failure.
    #[inline]
    pub fn is_failure(self) -> bool {
        matches!(
            self,
            Self::CheckLag { .. }
                | Self::Duplicate { .. }
                | Self::Cut { .. }
                | Self::Elect { .. }
                | Self::Restart { .. }
                | Self::PowerLoss { .. }
        )
    }

    /// The broker whose code runs in the step.
    #[inline]
    pub fn broker(self) -> Option<Node> {
        match self {
            Self::Metadata { broker, .. }
            | Self::Deliver { to: broker, .. }
            | Self::Notice { broker, .. }
            | Self::Produce { broker }
            | Self::Timer { broker, .. }
            | Self::CheckLag { leader: broker, .. }
            | Self::Duplicate { to: broker, .. }
            | Self::Restart { broker, .. }
            | Self::PowerLoss { broker, .. } => Some(broker),
            Self::ChangeIsr { .. } | Self::Cut { .. } | Self::Elect { .. } => None,
        }
    }

    /// Every broker that the action names.
    fn brokers(self) -> Vec<Node> {
        let others = match self {
            Self::Deliver { from: other, .. }
            | Self::Duplicate { from: other, .. }
            | Self::Notice { peer: other, .. }
            | Self::CheckLag { follower: other, .. }
            | Self::Elect { leader: other, .. } => vec![other],
            Self::Cut { one, other } => vec![one, other],
            Self::Restart { elects, .. } | Self::PowerLoss { elects, .. } => Vec::from_iter(elects),
            _ => Vec::new(),
        };
        others.into_iter().chain(self.broker()).collect()
    }
}

impl Finding {
    /// The properties that every search checks.
    pub const PROPERTIES: [&str; 9] = [
        "acknowledged-survives",
        "committed-survives",
        "logs-agree",
        "one-leader-an-epoch",
        "only-written-records",
        "one-offset-a-write",
        "hw-never-falls",
        "keeps-running",
        "acknowledges-again",
    ];

    /// The name of the property that fails.
    pub fn property(&self) -> &str {
        match self {
            Self::Loss { .. } => "acknowledged-survives",
            Self::LostCommit { .. } => "committed-survives",
            Self::Divergence { .. } => "logs-agree",
            Self::TwoLeaders { .. } => "one-leader-an-epoch",
            Self::Invention { .. } => "only-written-records",
            Self::Repetition { .. } => "one-offset-a-write",
            Self::FallingHw { .. } => "hw-never-falls",
            Self::Death { .. } => "keeps-running",
            Self::Invariant { name, .. } => name,
            Self::Stall { .. } | Self::Undecided { .. } => "acknowledges-again",
        }
    }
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

    /// The first step after which a broker holds this offset to be committed, with that broker and
    /// its entry.
    pub fn first_commit(&self, offset: u64) -> Option<(usize, Node, Entry)> {
        self.views().find_map(|(step, broker, view)| {
            Some((step, broker, view.entry(offset).filter(|_| offset < view.hw)?))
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
            Finding::LostCommit { broker, offset } => view(broker)
                .zip(self.first_commit(offset))
                .is_some_and(|(view, (.., committed))| view.entry(offset) != Some(committed)),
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
                    is_acknowledged(Ack { record, offset })
                        || self.first_commit(offset).is_some_and(|(.., at)| at.record == record)
                })
            }
            Finding::FallingHw { leader, to, .. } => view(leader).is_some_and(|view| view.hw == to),
            Finding::Death { broker, .. } => view(broker).is_some(),
            Finding::Invariant { .. } => true,
            Finding::Stall { after } | Finding::Undecided { after } => after <= self.steps.len(),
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
        let has_its_timer = match self.action {
            Action::Timer { timer, .. } => usize::from(timer) < header.wants.timers.len(),
            _ => true,
        };

        has_its_timer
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
