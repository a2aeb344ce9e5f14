//! Tells the trace of a user's own replica: a sentence for each step, and what went wrong.

use std::fmt::Write as _;

use klog_trace::action::Node;
use klog_trace::searched::{Ack, Action, Cluster, Finding, Metadata, Size, Step, Trace, View};
use klog_trace::usage::counted;
use serde_json::Value;
use textwrap::{Options, WordSplitter};

use crate::table::{Replica, Row, Table};
use crate::text::{brokers, listed, values};

/// A sentence shows at most this many characters of a message.
const MESSAGE_WIDTH: usize = 160;

/// A finding, with its table and explanation, in at most `width` columns.
pub fn told(trace: &Trace, width: usize) -> String {
    let options = Options::new(width).word_splitter(WordSplitter::NoHyphenation);
    let wrap = |text: &str| textwrap::fill(text, &options) + "\n";

    let claim = if trace.header.shortest { " No shorter trace has that size." } else { "" };
    let headline = wrap(&(headline(trace) + claim));
    let table = if trace.steps.is_empty() { String::new() } else { table(trace, width) + "\n" };
    format!("{headline}\n{table}{}", wrap(&explanation(trace)))
}

/// The steps as a table of at most `width` columns.
pub fn table(trace: &Trace, width: usize) -> String {
    let rows = (1..).zip(sentences(trace)).map(|(number, sentence)| {
        let cluster = trace.after(number);
        let isr = cluster.controller.as_ref().map(|metadata| metadata.isr.clone());
        Row { number, sentence, replicas: replicas(cluster), isr }
    });
    Table { start: replicas(trace.after(0)), rows: rows.collect() }.text(width)
}

/// The role, log and high watermark of each broker.
pub fn replicas(cluster: &Cluster) -> Vec<Replica> {
    let newest = match &cluster.controller {
        Some(metadata) => Some(metadata.epoch),
        None => cluster.brokers.iter().filter_map(|view| view.leads).max(),
    };
    let replica = |view: &View| Replica {
        role: match view.leads {
            None => "follower",
            epoch if epoch == newest => "leader",
            Some(_) => "zombie",
        },
        log: log(&view.log),
        hw: view.hw.to_string(),
    };
    cluster.brokers.iter().map(replica).collect()
}

fn log(entries: &[u8]) -> String {
    let words: Vec<String> = entries.iter().copied().map(entry).collect();
    format!("[{}]", words.join(" "))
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
        sentences.push(format!("{cause}{joint}{}", listed(&effects)));
    }

    if let (Some(last), Some(ending)) = (sentences.last_mut(), ending(&trace.header.finding)) {
        *last += &ending;
    }
    sentences
}

/// What the world does. `records` counts the writes so far.
fn cause(trace: &Trace, step: &Step, records: usize) -> String {
    let message = step.message.as_ref().map_or_default(message);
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
        Action::Timer { broker, timer } => {
            let name = plain(&trace.header.wants.timers[usize::from(timer)]);
            format!("b{broker} fires its timer `{name}`")
        }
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
    }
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

    let kept = before.log.iter().zip(&after.log).take_while(|(old, new)| old == new).count();
    let mut truncated = before.log[kept..].to_vec();
    truncated.retain(|record| *record != 0);
    if !truncated.is_empty() {
        effects.push(format!("TRUNCATES {}", values(&truncated)));
    }

    if let Some(isr) = &step.proposes {
        effects.push(format!("proposes an ISR of {}", brokers(isr)));
    }
    if !step.ack.is_empty() {
        let records: Vec<u8> = step.ack.iter().map(|ack| ack.record).collect();
        effects.push(format!("ACKNOWLEDGES {}", values(&records)));
    }
    effects
}

fn ending(finding: &Finding) -> Option<String> {
    Some(match finding {
        Finding::Loss { record, .. } => format!(", so v{record} is LOST"),
        Finding::Divergence { .. } => ", so the logs DIVERGE".to_owned(),
        Finding::Death { .. } => ", and DIES".to_owned(),
        Finding::Invariant { name, .. } => format!(", so {} is VIOLATED", plain(name)),
        Finding::Stall { .. } => return None,
    })
}

/// A message on one short line of ASCII. A field that names its kind comes first.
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

/// Names a size, as in `3 brokers, 1 record and 2 failures`.
pub fn size(Size { brokers, records, failures, timers }: Size) -> String {
    let mut parts = vec![
        counted(brokers.into(), "brokers"),
        counted(records.into(), "records"),
        counted(failures.into(), "failures"),
    ];
    if timers > 0 {
        parts.push(counted(timers.into(), "timers"));
    }
    listed(&parts)
}

/// The finding in one sentence.
pub fn headline(trace: &Trace) -> String {
    let what = match &trace.header.finding {
        Finding::Loss { .. } => "An acknowledged record is LOST in".to_owned(),
        Finding::Divergence { .. } => "Two logs DIVERGE in".to_owned(),
        Finding::Death { .. } => "The replica DIES in".to_owned(),
        Finding::Invariant { name, .. } => format!("The invariant {} is VIOLATED in", plain(name)),
        // The size includes the writes of the attempt, so it would only mislead.
        Finding::Stall { after } => {
            return format!("The replica STALLS after {}.", counted(*after as u64, "steps"));
        }
    };
    let steps = counted(trace.steps.len() as u64, "steps");
    format!("{what} {steps}, with {}.", size(trace.header.size))
}

/// What has gone wrong, in a paragraph.
pub fn explanation(trace: &Trace) -> String {
    let last = trace.steps.len();
    match trace.header.finding {
        Finding::Loss { leader, record, offset } => loss(trace, leader, Ack { record, offset }),
        Finding::Divergence { one, other, offset } => {
            let at = |broker| entry(view(trace.end(), broker).log[usize::from(offset)]);
            format!(
                "At offset {offset}, b{one} has {} and b{other} has {}, and both hold that entry \
                 to be committed.",
                at(one),
                at(other)
            )
        }
        Finding::Death { broker, ref how } => {
            format!("In step {last}, b{broker} {}.", plain(how).trim_end_matches('.'))
        }
        Finding::Invariant { ref expression, .. } => {
            format!("After step {last}, this is false: {}", plain(expression))
        }
        Finding::Stall { after } => stall(trace, after),
    }
}

/// Says where the record was acknowledged, and where each copy went.
fn loss(trace: &Trace, leader: Node, ack: Ack) -> String {
    let Ack { record, offset } = ack;
    let has_it = |step: usize, broker: Node| {
        view(trace.after(step), broker).log.get(usize::from(offset)) == Some(&record)
    };
    let last = trace.steps.len();
    let acknowledged = trace.steps.iter().position(|step| step.ack.contains(&ack));
    let acknowledged = acknowledged.expect("a trace shows its finding") + 1;
    let mut text = format!("v{record} was acknowledged at offset {offset} in step {acknowledged}.");

    let epoch = view(trace.end(), leader).leads;
    let is_rival = |broker: &Node| *broker != leader && view(trace.end(), *broker).leads == epoch;
    if let Some((rival, epoch)) = (1..=trace.header.size.brokers).find(is_rival).zip(epoch) {
        let _ = write!(text, " Both b{rival} and b{leader} lead epoch {epoch}.");
    }

    let (keepers, others): (Vec<Node>, Vec<Node>) =
        (1..=trace.header.size.brokers).partition(|broker| has_it(last, *broker));
    let mut removals: Vec<(usize, Node)> = others
        .iter()
        .filter_map(|&broker| Some(((0..last).rfind(|step| has_it(*step, broker))? + 1, broker)))
        .collect();
    removals.sort_unstable();

    if removals.iter().all(|(_, broker)| *broker != leader) {
        let _ = write!(text, " The leader b{leader} never had it there.");
    }
    for (index, &(step, broker)) in removals.iter().enumerate() {
        let is_last_copy = keepers.is_empty() && index + 1 == removals.len();
        let who = if broker == leader { "The leader " } else { "" };
        let what = if is_last_copy { "the last copy" } else { "it" };
        let how = match trace.steps[step - 1].action {
            Action::Restart { .. } => format!("lost {what} in its restart"),
            Action::PowerLoss { .. } => format!("lost {what} with its power"),
            _ => format!("truncated {what}"),
        };
        let _ = write!(text, " {who}b{broker} {how} in step {step}.");
    }

    text + &match keepers[..] {
        [] if removals.is_empty() => " No broker ever had it there.".to_owned(),
        [] => String::new(),
        [keeper] => format!(" The last copy is on b{keeper}."),
        _ => format!(" The last copies are on {}.", brokers(&keepers)),
    }
}

fn stall(trace: &Trace, after: usize) -> String {
    let is_shown = after < trace.steps.len();
    let attempt = if is_shown { " The later steps are one of the attempts." } else { "" };
    format!(
        "After step {after}, nothing fails, no lag is checked and every message arrives, but \
         {}.{attempt}",
        symptom(trace)
    )
}

/// What a stalled cluster fails to do.
pub fn symptom(trace: &Trace) -> String {
    let clusters = (0..=trace.steps.len()).map(|steps| trace.after(steps));
    let highest = clusters.flat_map(|cluster| &cluster.brokers).filter_map(|view| view.leads).max();
    let has_leader = match &trace.end().controller {
        Some(metadata) => {
            let leader = trace.end().brokers.get(usize::from(metadata.leader).wrapping_sub(1));
            leader.is_some_and(|view| view.leads == Some(metadata.epoch))
        }
        None => highest.is_some() && trace.end().brokers.iter().any(|view| view.leads == highest),
    };
    match &trace.end().controller {
        _ if has_leader => "a new write to the leader gets no `ack`".to_owned(),
        Some(Metadata { leader, epoch, .. }) => {
            format!("b{leader} does not say that it `leads` epoch {epoch}")
        }
        None => "no broker says that it `leads` the highest epoch so far".to_owned(),
    }
}
