//! Tells the trace of a user's own replica, with a sentence for each step.

mod finding;

use std::collections::BTreeSet;

use klog_trace::action::Node;
use klog_trace::searched::{Action, Cluster, Entry, Metadata, Served, Status, Step, Trace, View};
use serde_json::Value;
use textwrap::{Options, WordSplitter};

use crate::table::{Replica, Row, Table};
use crate::text::{brokers, listed, values};
use finding::ending;
pub use finding::{explanation, headline, symptom};

/// A sentence shows at most this many characters of a message.
const MESSAGE_WIDTH: usize = 160;

/// A table shows only this many entries of a log.
const LONGEST_LOG: usize = 12;

/// A finding, with its table and explanation, in at most `width` columns.
pub fn told(trace: &Trace, width: usize) -> String {
    let options = Options::new(width).word_splitter(WordSplitter::NoHyphenation);
    let wrap = |text: &str| textwrap::fill(text, &options) + "\n";

    let claim = if trace.header.shortest { " No shorter trace has that size." } else { "" };
    let headline = wrap(&(headline(trace) + claim));
    let table = if trace.steps.is_empty() { String::new() } else { table(trace, width) + "\n" };
    format!("{headline}\n{table}{}", wrap(&explanation(trace)))
}

/// The steps as a table of at most `width` columns. The ticks of one timer share a row.
pub fn table(trace: &Trace, width: usize) -> String {
    let steps: Vec<(usize, String)> = (1..).zip(sentences(trace)).collect();
    let is_repeated = |(one, said): &(usize, String), (next, says): &(usize, String)| {
        matches!(trace.steps[*one].action, Action::Timer { .. })
            && said == says
            && trace.after(*one) == trace.after(*next)
    };

    let rows = steps.chunk_by(is_repeated).map(|equal| {
        let (number, mut sentence) = equal[0].clone();
        if equal.len() > 1 {
            sentence = format!("{sentence} ({} times)", equal.len());
        }
        let cluster = trace.after(number);
        let isr = cluster.controller.as_ref().map(|metadata| metadata.isr.clone());
        Row { number, sentence, replicas: replicas(cluster), isr }
    });
    Table { start: replicas(trace.after(0)), rows: rows.collect() }.text(width)
}

/// The role, log and high watermark of each broker.
pub fn replicas(cluster: &Cluster) -> Vec<Replica> {
    let newest = match &cluster.controller {
        Some(metadata) => Some(metadata.epoch.into()),
        None => cluster.brokers.iter().filter_map(|view| view.leads).max(),
    };
    let replica = |view: &View| Replica {
        role: match view.leads {
            None => "follower",
            epoch if epoch == newest => "leader",
            Some(_) => "zombie",
        },
        log: log(view),
        hw: view.hw.to_string(),
    };
    cluster.brokers.iter().map(replica).collect()
}

fn log(view: &View) -> String {
    let (start, hidden) = (view.status.log_start, view.log.len().saturating_sub(LONGEST_LOG));
    let mut cells = Vec::from_iter((start > 0).then(|| format!("<{start}")));
    cells.extend((hidden > 0).then(|| format!("({hidden} more)")));
    cells.extend(view.entries().skip(hidden).map(|(_, entry)| cell(entry)));
    format!("[{}]", cells.join(" "))
}

/// An entry without a record is known by its epoch.
fn cell(Entry { record, epoch }: Entry) -> String {
    match epoch {
        Some(epoch) if record == 0 => format!("e{epoch}"),
        _ => entry(record),
    }
}

pub(crate) fn entry(record: u8) -> String {
    if record == 0 { "-".to_owned() } else { format!("v{record}") }
}

/// One sentence for each step.
pub fn sentences(trace: &Trace) -> Vec<String> {
    let mut sentences = Vec::new();
    let mut records = 0;
    for (index, step) in trace.steps.iter().enumerate() {
        if matches!(step.action, Action::Produce { .. }) {
            records += 1;
        }
        let cause = cause(trace, step, records);
        let effects = effects(trace, index);
        let joint = if effects.is_empty() { "" } else { ", and " };
        sentences.push(format!("{cause}{joint}{}{}", listed(&effects), facts(trace, index)));
    }

    if let (Some(last), Some(ending)) = (sentences.last_mut(), ending(&trace.header.finding)) {
        *last += &ending;
    }
    sentences
}

/// What the world does. `records` counts the writes so far.
fn cause(trace: &Trace, step: &Step, records: usize) -> String {
    let message = step.message.as_ref().map_or_default(message);
    let name = name(trace, step.action);
    let election = |elects: Option<Node>| match elects {
        Some(leader) => format!(" (the controller elects b{leader})"),
        None => String::new(),
    };

    match step.action {
        Action::Metadata { broker, behind } => {
            let when = if behind > 0 { " late" } else { "" };
            let news = step.metadata.as_ref().map_or_default(metadata);
            format!("b{broker} learns{when} that {news}")
        }
        Action::Deliver { from, to, .. } => format!("b{to} gets {message} from b{from}"),
        Action::Duplicate { from, to, .. } => {
            format!("b{to} gets a copy of {message} from b{from}")
        }
        Action::Notice { broker, peer } => format!("b{broker} sees that its link to b{peer} broke"),
        Action::Produce { broker } => format!("b{broker} gets the write v{records}"),
        Action::Timer { broker, .. } | Action::Ticks { broker, .. } => {
            let times = step.ticks.map_or_default(|ticks| format!(" ({ticks} times)"));
            format!("b{broker} fires its timer `{name}`{times}")
        }
        Action::Wait => "time passes until a timer is due".to_owned(),
        Action::Read { broker, again } => {
            let again = if again > 0 { " again" } else { "" };
            format!("b{broker} gets the read r{}{again}", step.read.unwrap_or(0))
        }
        Action::Operate { broker, peer, .. } => {
            let peer = peer.map_or_default(|peer| format!(" b{peer}"));
            format!("b{broker} is told to `{name}`{peer}")
        }
        Action::Work { broker, .. } => format!("b{broker} does its pending `{name}`"),
        Action::ChangeIsr { .. } => "the controller accepts the new ISR".to_owned(),
        Action::CheckLag { leader, follower } => format!("b{leader} finds b{follower} too slow"),
        Action::Cut { one, other } => format!("the link between b{one} and b{other} breaks"),
        Action::Elect { leader, drops_old: false } => format!("the controller elects b{leader}"),
        Action::Elect { leader, drops_old: true } => {
            format!("the controller elects b{leader}, and drops the old leader from the ISR")
        }
        Action::Restart { broker, elects } => format!("b{broker} restarts{}", election(elects)),
        Action::PowerLoss { broker, elects } => {
            format!("b{broker} loses power{}", election(elects))
        }
        Action::Doom { broker, .. } => format!("b{broker} is about to crash"),
        Action::Isolate { broker } => format!("b{broker} goes down for good"),
    }
}

/// The user's name for a timer, an operator's action or a piece of work.
pub(crate) fn name(trace: &Trace, action: Action) -> String {
    let wants = &trace.header.wants;
    plain(match action {
        Action::Timer { timer, .. } | Action::Ticks { timer, .. } => {
            &wants.timers[usize::from(timer)]
        }
        Action::Operate { action, .. } => wants.action(action).unwrap_or_default(),
        Action::Work { work, .. } => &wants.work[usize::from(work)],
        _ => "",
    })
}

fn metadata(Metadata { leader, epoch, isr, .. }: &Metadata) -> String {
    let isr: Vec<String> = isr.iter().map(|broker| format!("b{broker}")).collect();
    format!("b{leader} leads e{epoch} (ISR {})", isr.join(" "))
}

/// What the broker does in the step with this index, apart from sending and appending.
fn effects(trace: &Trace, index: usize) -> Vec<String> {
    let step = &trace.steps[index];
    let Some(broker) = step.action.broker() else { return Vec::new() };
    let before = view(trace.after(index), broker);
    let after = view(&step.after, broker);
    let mut effects = Vec::new();

    if let Some(epoch) = after.leads
        && before.leads != after.leads
        && step.metadata.is_none()
    {
        effects.push(format!("leads e{epoch}"));
    }

    if let Some(kept) = step.crash {
        let receivers: BTreeSet<Node> = step.sent.iter().map(|sent| sent.to).collect();
        if !receivers.is_empty() {
            effects.push(format!("sends to {}", brokers(&Vec::from_iter(receivers))));
        }
        effects.push(format!("CRASHES before write {} of that step", u16::from(kept) + 1));
    }

    let kept = after.shared(before);
    let truncated = before.entries().filter(|(offset, _)| *offset >= kept);
    let records: Vec<u8> = truncated.map(|(_, it)| it.record).filter(|it| *it != 0).collect();
    if !records.is_empty() {
        effects.push(format!("TRUNCATES {}", values(&records)));
    } else if kept < before.end() {
        effects.push("TRUNCATES its log".to_owned());
    }

    let start = after.status.log_start;
    if start > before.status.log_start {
        let verb = if start > before.end() { "installs" } else { "has" };
        effects.push(format!("{verb} a snapshot below offset {start}"));
    }
    if members(after) != members(before) {
        effects.push(format!("knows {}", members(after)));
    }

    if let Some(isr) = &step.proposes {
        effects.push(format!("proposes an ISR of {}", brokers(isr)));
    }
    if !step.ack.is_empty() {
        let records: Vec<u8> = step.ack.iter().map(|ack| ack.record).collect();
        effects.push(format!("ACKNOWLEDGES {}", values(&records)));
    }
    for Served { read, end } in &step.served {
        effects.push(format!("SERVES r{read} with {}", entries(*end)));
    }
    effects
}

fn entries(count: u64) -> String {
    format!("{count} {}", if count == 1 { "entry" } else { "entries" })
}

fn members(view: &View) -> String {
    let Status { voters, outgoing, learners, witnesses, .. } = &view.status;
    let voters = voters.as_ref().unwrap_or(const { &Vec::new() });
    let groups = [
        ("voters", voters),
        ("outgoing", outgoing),
        ("learners", learners),
        ("witnesses", witnesses),
    ];
    let told = groups.into_iter().filter(|(_, ids)| !ids.is_empty()).map(|(name, ids)| {
        format!("{name} {}", ids.iter().map(|id| format!("b{id}")).collect::<Vec<_>>().join(" "))
    });
    let text = told.collect::<Vec<_>>().join(", ");
    if text.is_empty() { "no members".to_owned() } else { text }
}

/// The user's own facts that the step with this index changes.
fn facts(trace: &Trace, index: usize) -> String {
    let Some(broker) = trace.steps[index].action.broker() else { return String::new() };
    let [old, new] = [index, index + 1].map(|steps| &view(trace.after(steps), broker).status.facts);
    let changes = new.iter().filter(|(name, value)| old.get(*name) != Some(value));
    let told: Vec<String> =
        changes.map(|(name, value)| format!("{}={}", plain(name), message(value))).collect();
    if told.is_empty() { String::new() } else { format!(" [{}]", told.join(" ")) }
}

/// A message on one short line of ASCII. A field that names its kind comes first, and those
/// whose names begin with `_` are left out.
pub fn message(body: &Value) -> String {
    let text = plain(&unquoted(body));
    match text.get(..MESSAGE_WIDTH) {
        Some(start) if text.len() > MESSAGE_WIDTH => format!("{start}..."),
        _ => text,
    }
}

fn unquoted(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(all) => {
            format!("[{}]", all.iter().map(unquoted).collect::<Vec<_>>().join(","))
        }
        // Many serializers write a variant as an object with one field.
        Value::Object(variant) if variant.len() == 1 && variant.values().all(Value::is_object) => {
            variant.iter().map(|(name, fields)| name.clone() + &unquoted(fields)).collect()
        }
        Value::Object(fields) => {
            let mut fields = fields.clone();
            fields.retain(|name, _| !name.starts_with('_'));
            let kind = ["kind", "type"].into_iter().find_map(|name| fields.remove(name));
            let field = |(name, value)| format!("{name}={}", unquoted(value));
            let fields: Vec<String> = fields.iter().map(field).collect();
            format!("{}({})", kind.as_ref().map_or_default(unquoted), fields.join(" "))
        }
        _ => value.to_string(),
    }
}

/// Escapes whatever is not printable ASCII.
pub(crate) fn plain(text: &str) -> String {
    let shown = |c: char| match c {
        ' '..='~' => c.to_string(),
        _ => c.escape_default().to_string(),
    };
    text.chars().map(shown).collect()
}

pub(crate) fn view(cluster: &Cluster, broker: Node) -> &View {
    &cluster.brokers[usize::from(broker) - 1]
}
