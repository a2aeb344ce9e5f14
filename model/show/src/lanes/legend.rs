//! Explains the labels of a drawing.

use klog_trace::{Envelope, Message};
use maud::{Markup, html};

use crate::scene::Scene;
use crate::text::{self, node};

/// The words and marks of a drawing, and what each means.
pub const TERMS: [(&str, &str); 20] = [
    (
        "b1, b2",
        "are brokers. Each has a replica of one partition: its log, in which a box is a record.",
    ),
    ("controller", "chooses the leader, and tells the brokers by metadata, which they apply late."),
    (
        "leads, follows, no leader, no role",
        "say what a broker believes. A stale leader has been replaced, and does not know it.",
    ),
    (
        "e0, epoch",
        "is the leader epoch, which grows with each election. A record has that of its writer.",
    ),
    ("v1, v2", "are the records, in the order in which the producer writes them."),
    ("offset", "is a record's position in the log."),
    ("amber", "marks what the last step has changed."),
    (
        "LEO",
        "is the log end offset, at which the next record goes. A leader believes what a follower's \
         last fetch has told it.",
    ),
    (
        "HW",
        "is the high watermark: the broker knows the records below it to be committed. A hatched \
         record is above it.",
    ),
    ("committed", "are the records left of the green line, or none. They must never be lost."),
    (
        "ISR",
        "are the in-sync replicas. A record is committed once all of them have it. A leader's \
         change is proposed until the controller accepts it.",
    ),
    ("min ISR", "is the smallest ISR that commits anything."),
    (
        "ELR",
        "are the eligible leader replicas (KIP-966): out of the ISR, but nothing was committed \
         without them. If there are none, the last leader counts.",
    ),
    (
        "fenced, shutting down",
        "is a broker that may not lead, because its session has ended or is ending.",
    ),
    (
        "crashed, lost power, stopped",
        "is a broker that is down. Only a power loss erases records that are not flushed.",
    ),
    ("gone, no", "mark a record that this log has had and dropped, or has never had."),
    ("lost", "marks a record that the current leader lacks, although clients rely on it."),
    ("replicas, adding, removing", "show a reassignment that is under way."),
    ("deleted", "is a record that retention or a client has removed on purpose."),
    (
        "producer",
        "writes the records. Each write is waiting, acknowledged, failed, or sent with acks=0, or \
         it got no response. Its arrow is the write or the response of this step.",
    ),
];

/// Explains the label that [`text::message`] gives a message.
pub fn explain(Envelope { from, to, message, .. }: &Envelope) -> String {
    let from = node(*from);
    let to = node(*to);
    match &**message {
        Message::Fetch { epoch, offset, last_epoch, .. } => {
            let last = last_epoch.map(|last| format!(" Its last record has epoch {last}."));
            let last = last.unwrap_or_default();
            format!(
                "{from} asks {to}, the leader of epoch {epoch}, for the records from offset \
                 {offset} on.{last}"
            )
        }
        // A follower learns where to truncate from either kind of response. This arm must precede
        // those for the other successful responses, and the last arm takes every error.
        Message::FetchAnswer { error: 0, diverging: Some(end), .. }
        | Message::EpochEndAnswer { error: 0, end: Some(end), .. } => format!(
            "In the log of {from}, epoch {} ends at offset {}. {to} truncates what diverges.",
            end.epoch, end.offset
        ),
        Message::FetchAnswer { error: 0, hw, records, .. } => {
            let values: Vec<String> =
                records.iter().map(|record| format!("v{}", record.value)).collect();
            let values = if values.is_empty() { "no record".to_owned() } else { values.join(", ") };
            format!(
                "{from} responds to a fetch of {to} with {values}, and its high watermark of {hw}."
            )
        }
        Message::EpochEnd { asked, .. } => {
            format!("{from} asks {to} where epoch {asked} ends, to find where their logs diverge.")
        }
        Message::EpochEndAnswer { error: 0, .. } => format!("{from} does not know that epoch."),
        Message::AlterPartition { .. } => format!("{from} asks the controller to change the ISR."),
        Message::AlterPartitionAnswer { error: 0, .. } => {
            format!("The controller tells {to} that it has changed the ISR.")
        }
        Message::FetchAnswer { error, .. }
        | Message::EpochEndAnswer { error, .. }
        | Message::AlterPartitionAnswer { error, .. } => {
            let why = text::error_meaning(*error);
            format!("{} rejects a request of {to}: {why}.", text::capitalized(&from))
        }
    }
}

/// Renders the explanation of each message in these scenes, and then of the other labels.
pub fn legend(scenes: &[Scene]) -> Markup {
    let mut messages = Vec::new();
    for (_, envelope) in scenes.iter().flat_map(|scene| &scene.in_flight) {
        let row = (text::message(&envelope.message), explain(envelope));
        if !messages.contains(&row) {
            messages.push(row);
        }
    }
    html! {
        ul.terms {
            @for (label, meaning) in messages { li { b { (label) } ": " (meaning) } }
            @for (term, meaning) in TERMS { li { b { (term) } " " (meaning) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lanes::svg;
    use crate::tests::committed;

    #[test]
    #[ignore = "slow"]
    fn the_legend_has_every_word_of_every_drawing() {
        let words = |text: &str| -> Vec<String> {
            let words = text.split(|c: char| !c.is_alphabetic()).filter(|word| word.len() > 1);
            words.map(str::to_lowercase).collect()
        };
        for (name, trace) in committed() {
            for scene in Scene::along(&trace) {
                let svg = svg::draw(&scene);
                let known = words(&legend(&[scene]).into_string());
                let xml = roxmltree::Document::parse(&svg).expect("well-formed XML");
                let labels = xml.descendants().filter(|node| node.has_tag_name("text"));
                for word in labels.filter_map(|label| label.text()).flat_map(words) {
                    assert!(known.contains(&word), "{name}: `{word}` is not explained");
                }
            }
        }
    }
}
