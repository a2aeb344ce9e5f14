//! Shows one state as rows (*lanes*): the committed records, then each broker's log, aligned by
//! offset.
//!
//! This file has the text form and the labels. The SVG uses the same labels, so the two agree.

pub mod legend;
pub mod svg;

use std::fmt::{self, Write as _};

use klog_trace::action::Node;
use klog_trace::property::violations;
use klog_trace::view::{FollowerState, Outcome};
use klog_trace::{BrokerView, ClusterView, Image, ProcessState, Record, Role, World as _};

use crate::history::History;
use crate::incident::Incident;
use crate::text::session;

/// Formats every node's state as plain text. The history tells which records were deleted.
pub fn lanes_text(cluster: &ClusterView, history: &History) -> String {
    text_after(cluster, history, None)
}

/// As [`lanes_text`], for a state that was reached on a path with this incident.
pub(crate) fn text_after(
    cluster: &ClusterView,
    history: &History,
    incident: Option<Incident>,
) -> String {
    let mut text = String::new();
    for (property, reason) in violations(cluster) {
        let _ = writeln!(text, "✗ {reason} ({property})");
    }
    if let Some(alarm) = without_copy(cluster, history) {
        let _ = writeln!(text, "✗ {alarm}");
    }
    if text.is_empty() {
        let _ = writeln!(text, "{}", no_violation(cluster, incident));
    }

    let committed = cluster.ghost.committed.iter().enumerate();
    let committed = committed.filter_map(|(offset, value)| Some(format!("{offset}:{}", (*value)?)));
    let _ = writeln!(text, "committed (offset:value): {}", list(committed));

    for node in cluster.nodes() {
        write_broker(&mut text, cluster, node);
    }
    for (name, lines) in controllers(cluster) {
        let _ = writeln!(text, "{name}:\n  {}", lines.join("\n  "));
    }
    text
}

/// Writes a broker's role, its log and the details of its state.
fn write_broker(text: &mut String, cluster: &ClusterView, node: Node) {
    let view = cluster.broker(node);
    let _ = writeln!(text, "b{node}: {}, {}", role(view), status(cluster, node));

    // Go on past the end of the log, where a committed record may be missing.
    let offsets = view.log.len().max(cluster.ghost.committed.len());
    for offset in 0..offsets {
        // `log` is indexed by offset, and still has an entry for each offset below the log start.
        let record = match view.log.get(offset) {
            Some(_) if offset < view.log_start.into() => "deleted".to_owned(),
            Some(Record { epoch, value }) => format!("e{epoch}:{value}"),
            None => "nothing".to_owned(),
        };
        let side = match hw(view) {
            Some(hw) if offset < hw && offset < view.log.len() => ", below HW",
            _ => "",
        };
        // An offset past the log's end gets a line only if a committed record is missing there.
        if let Some(value) = missing_value(cluster, node, offset) {
            let _ = writeln!(text, "  {offset}: {record}{side} ✗ no {value}, committed here");
        } else if offset < view.log.len() {
            let _ = writeln!(text, "  {offset}: {record}{side}");
        }
    }

    let hw = match hw(view) {
        Some(hw) => format!("HW {hw}"),
        None => "no HW while it is down".to_owned(),
    };
    let _ = writeln!(text, "  {hw}, LEO {}", view.log.len());
    for (name, members) in isr_sets(view) {
        let members = members.iter().map(ToString::to_string);
        let _ = writeln!(text, "  {name}: {}", list(members));
    }
    for note in notes(cluster, node) {
        let _ = writeln!(text, "  {note}");
    }
}

/// Says so if no log has a committed record any more. That can be steps before a leader lacks it,
/// and so before any property is violated. A record that was deleted on purpose needs no copy.
pub fn without_copy(cluster: &ClusterView, history: &History) -> Option<String> {
    let ghost = &cluster.ghost;
    let is_deleted = |offset: u8, value: u8| {
        let mut records = history.records().iter();
        let record = records.rfind(|record| (record.offset, record.value) == (offset, value));
        // Without a history, only the offset can tell.
        record.map_or(offset < ghost.deleted, |record| record.is_deleted)
    };
    let has_copy = |offset: u8, value: u8| {
        let mut stored =
            cluster.nodes().filter_map(|node| cluster.log(node).get(usize::from(offset)));
        stored.any(|record| record.value == value)
    };

    // After an unclean election, a second record can be committed at an offset.
    let first = (0..=u8::MAX).zip(&ghost.committed);
    let first = first.filter_map(|(offset, value)| Some((offset, (*value)?)));
    let (_, value) = first
        .chain(ghost.latest_values())
        .find(|&(offset, value)| !has_copy(offset, value) && !is_deleted(offset, value))?;
    Some(format!("no copy of the committed v{value} is left"))
}

/// The headline of a state that violates no property. A record can be lost even so, such as one
/// that was written with `acks=1`.
fn no_violation(cluster: &ClusterView, incident: Option<Incident>) -> String {
    match incident {
        Some(incident) => format!("✗ {incident}"),
        // The run has had more failures than the protocol is meant to survive.
        None if cluster.ghost.outside_claim() => {
            "outside the guarantee: these failures may lose a committed record".to_owned()
        }
        None => "every property holds".to_owned(),
    }
}

/// Returns the committed value that the broker lacks at this offset. A record below the broker's
/// log start does not count as missing if a leader deleted it.
pub(crate) fn missing_value(cluster: &ClusterView, node: Node, offset: usize) -> Option<u8> {
    let view = cluster.broker(node);
    let value = cluster.ghost.committed.get(offset).copied().flatten()?;
    // `ghost.deleted` is the offset below which leaders have deleted records on purpose.
    let deleted = offset < view.log_start.min(cluster.ghost.deleted).into();
    let there = view.log.get(offset).is_some_and(|record| record.value == value);
    (!deleted && !there).then_some(value)
}

/// The high watermark; a broker that is down has none.
fn hw(view: &BrokerView) -> Option<usize> {
    (view.life == ProcessState::Up).then_some(view.hw.into())
}

/// Formats the process state; a leader of an old epoch is marked stale.
fn status(cluster: &ClusterView, node: Node) -> &'static str {
    match cluster.broker(node).life {
        ProcessState::Up if cluster.leads(node).is_some() && !cluster.leads_now(node) => {
            "up, stale"
        }
        ProcessState::Up => "up",
        ProcessState::Crashed => "crashed",
        ProcessState::PowerLost => "lost power",
        ProcessState::Stopped => "stopped",
    }
}

/// Formats the broker's role and leader epoch.
fn role(view: &BrokerView) -> String {
    match view.role {
        Role::None => "no role".into(),
        Role::Leader { epoch, .. } => format!("leads e{epoch}"),
        Role::Follower { epoch, leader: None, .. } => format!("no leader e{epoch}"),
        Role::Follower { epoch, leader: Some(leader), .. } => format!("follows b{leader} e{epoch}"),
    }
}

/// A member of the ISR or the maximal ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Member {
    node: Node,
    /// Whether the broker is a member only through the pending proposal.
    pending: bool,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b{}{}", self.node, if self.pending { " pending" } else { "" })
    }
}

/// A leader's ISR and maximal ISR, each with its label.
fn isr_sets(view: &BrokerView) -> Vec<(&'static str, Vec<Member>)> {
    let Role::Leader { isr, pending, .. } = &view.role else { return Vec::new() };
    // Here `committed` means the ISR that the controller has accepted, as far as the leader knows.
    let committed = isr.iter().map(|&node| Member { node, pending: false });
    let proposed = pending.iter().flat_map(|proposal| &proposal.isr).map(|&(node, _)| node);
    let joining = proposed.filter(|node| !isr.contains(node));
    let joining = joining.map(|node| Member { node, pending: true });
    let mut maximal: Vec<Member> = committed.clone().chain(joining).collect();
    maximal.sort_unstable();
    vec![("ISR", committed.collect()), ("maximal ISR", maximal)]
}

/// Formats details of a broker's state, such as a leader's pending proposal, one per line.
fn notes(cluster: &ClusterView, node: Node) -> Vec<String> {
    let view = cluster.broker(node);
    let mut notes = Vec::new();

    // A leader shows how its high watermark follows from the LEOs that it has recorded, each of
    // those that is out of date, and its proposal.
    if let Role::Leader { pending, followers, .. } = &view.role {
        notes.push(hw_formula(view, node, followers));
        for follower in followers {
            let id = follower.broker;
            let actual_leo = cluster.log(id).len();
            match follower.leo {
                Some(leo) if usize::from(leo) == actual_leo => {}
                Some(leo) => {
                    notes.push(format!("believes LEO of b{id} is {leo}, actually {actual_leo}"));
                }
                None => {
                    notes.push(format!(
                        "no fetch from b{id} in this epoch, actually LEO {actual_leo}"
                    ));
                }
            }
        }
        if let Some(proposal) = pending {
            let isr: Vec<Node> = proposal.isr.iter().map(|&(member, _)| member).collect();
            // An open proposal awaits its response. If the outcome is unknown, an earlier attempt
            // may have been applied, and only new metadata can tell.
            let outcome = match proposal.outcome {
                Outcome::Open => "open",
                Outcome::Unknown => "outcome unknown",
            };
            notes.push(format!("proposed ISR {}, {outcome}", names(&isr)));
        }
    }
    // In some protocols, a follower first asks its leader where its last epoch ends.
    if let Role::Follower { truncating: true, .. } = view.role {
        notes.push("requests its truncation offset before it fetches".into());
    }

    // Every broker shows its leader epoch cache, as `epoch⇒start offset`, and its waiting writes.
    let epochs = view.epochs.iter().map(|start| format!("e{}⇒{}", start.epoch, start.offset));
    notes.push(format!("epochs {}, HW on disk {}", list(epochs), view.hw_checkpoint));
    if !view.waiting.is_empty() {
        let waiting = view
            .waiting
            .iter()
            .map(|produce| format!("value {} at offset {}", produce.value, produce.offset));
        let waiting = waiting.collect::<Vec<_>>().join(", ");
        notes.push(format!("delayed acks=all produces: {waiting}"));
    }
    notes
}

/// Compares the high watermark with the smallest LEO of the maximal ISR, as the leader knows it.
fn hw_formula(view: &BrokerView, node: Node, followers: &[FollowerState]) -> String {
    let (_, maximal_isr) = isr_sets(view).pop().unwrap_or_default();
    let known_leo = |id: Node| {
        let follower = followers.iter().find(|follower| follower.broker == id);
        if id == node { Some(view.log.len()) } else { Some(follower?.leo?.into()) }
    };

    let terms = maximal_isr.iter().map(|member| match known_leo(member.node) {
        Some(leo) => format!("b{} {leo}", member.node),
        None => format!("b{} ?", member.node),
    });
    let terms = terms.collect::<Vec<_>>().join(", ");
    let formula = format!("min LEO of maximal ISR = min({terms})");

    // `None` is less than any number, so one unknown LEO makes the minimum unknown.
    let least = maximal_isr.iter().map(|member| known_leo(member.node)).min().flatten();
    match least {
        Some(least) if least == usize::from(view.hw) => format!("HW = {formula} = {least}"),
        Some(least) => format!("HW {} ≠ {formula} = {least}", view.hw),
        None => format!("HW {}; {formula} = ?", view.hw),
    }
}

/// Describes the controller, and the deposed controller until it steps down.
fn controllers(cluster: &ClusterView) -> Vec<(&'static str, Vec<String>)> {
    let now = ("controller", image(&cluster.controller.image));
    let old = cluster.controller.old.iter().map(|old| ("replaced controller", image(old)));
    std::iter::once(now).chain(old).collect()
}

fn image(image: &Image) -> Vec<String> {
    let brokers = (1..)
        .zip(&image.brokers)
        .map(|(node, broker): (Node, _)| format!("b{node} {}", session(broker.state)));
    let leader = leader_of(image);
    let Image { leader_epoch, partition_epoch, .. } = image;

    let mut lines = vec![
        format!("leader {leader}, leader epoch e{leader_epoch}, partition epoch {partition_epoch}"),
        eligible(image),
        brokers.collect::<Vec<_>>().join(", "),
    ];
    if let Some(assignment) = &image.assignment {
        lines.push(format!("replicas {assignment}"));
    }
    lines
}

fn leader_of(image: &Image) -> String {
    match (image.leader, image.last_leader) {
        (Some(leader), _) => format!("b{leader}"),
        (None, Some(last)) => format!("none (last b{last})"),
        (None, None) => "none".into(),
    }
}

/// Formats the ISR, the ELR and the min ISR.
fn eligible(image: &Image) -> String {
    format!("ISR {}, ELR {}, min ISR {}", names(&image.isr), names(&image.elr), image.min_isr)
}

/// Joins with spaces; `none` if empty.
fn list(words: impl IntoIterator<Item = String>) -> String {
    let words: Vec<String> = words.into_iter().collect();
    if words.is_empty() { "none".into() } else { words.join(" ") }
}

fn names(nodes: &[Node]) -> String {
    list(nodes.iter().map(|node| format!("b{node}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scene::Scene;
    use crate::tests::{committed, read, states};

    /// Visits every scene of every checked-in trace, with its file.
    fn each_scene(mut visit: impl FnMut(&str, &Scene)) {
        for (name, trace) in committed() {
            Scene::along(&trace).for_each(|scene| visit(&name, &scene));
        }
    }

    /// The texts of a drawing, in order.
    fn labels(svg: &str) -> Vec<String> {
        let xml = roxmltree::Document::parse(svg).expect("well-formed XML");
        let texts = xml.descendants().filter(|node| node.has_tag_name("text"));
        texts.filter_map(|node| node.text().map(str::to_owned)).collect()
    }

    /// Both forms must show each broker's role, records, LEO and high watermark, in order. `any`
    /// advances the iterators `drawn` and `lines`, so each part is looked for after the previous
    /// one.
    #[test]
    #[ignore = "slow"]
    fn svg_and_text_show_every_record_hw_and_leo() {
        let mut count = 0;
        // The size in bytes of the largest SVG of a small state.
        let mut largest = 0;
        each_scene(|file, scene| {
            let cluster = &scene.view;
            let (svg, plain) = (svg::draw(scene), scene.text());
            let labels = labels(&svg);
            let mut drawn = labels.iter();
            let mut lines = plain.lines();
            for node in cluster.nodes() {
                let view = cluster.broker(node);
                let (role, runs) = (role(view), status(cluster, node));
                for part in
                    [format!("b{node}").as_str(), if cluster.is_up(node) { &role } else { runs }]
                {
                    assert!(drawn.any(|text| text == part), "{file}: {part} in {labels:?}");
                }
                let head = format!("b{node}: {role}, {runs}");
                assert!(lines.any(|line| line == head), "{file}: no lane `{head}` in\n{plain}");

                // A record is a cell with two labels in the SVG, and one line in the text.
                for (offset, record) in view.log.iter().enumerate() {
                    let Record { epoch, value } = *record;
                    let (cell, line) = if offset < view.log_start.into() {
                        (vec!["deleted".into()], "deleted".into())
                    } else {
                        (
                            vec![format!("e{epoch}"), format!("v{value}")],
                            format!("e{epoch}:{value}"),
                        )
                    };
                    for part in cell {
                        assert!(drawn.any(|text| *text == part), "{file}: {part} in {labels:?}");
                    }
                    let line = format!("  {offset}: {line}");
                    assert!(
                        lines.any(|lines| lines.starts_with(&line)),
                        "{file}: {line} in\n{plain}"
                    );
                }

                // The LEO follows, and the high watermark unless the broker is down.
                let leo = format!("LEO {}", view.log.len());
                assert!(drawn.any(|text| *text == leo), "{file}: {leo} in {labels:?}");
                let mut ends = leo;
                if let Some(hw) = hw(view) {
                    let hw = format!("HW {hw}");
                    assert!(drawn.any(|text| *text == hw), "{file}: {hw} in {labels:?}");
                    ends = format!("{hw}, {ends}");
                }
                assert!(lines.any(|line| line.ends_with(&ends)), "{file}: {ends} in\n{plain}");
            }

            // The SVG has a label for each message in flight.
            for message in scene.underway() {
                assert!(labels.contains(&message.label), "{file}: {} in {labels:?}", message.label);
            }
            if cluster.brokers.len() == 2 && cluster.brokers.iter().all(|view| view.log.len() <= 3)
            {
                largest = largest.max(svg.len());
            }
            count += 1;
        });
        assert!(count > 1000, "{count} states");
        assert!(largest < 7500, "a small state takes {largest} bytes");
    }

    #[test]
    #[ignore = "slow"]
    fn svg_and_text_mark_every_missing_committed_record_and_every_loss() {
        let (mut count, mut lost) = (0, 0);
        each_scene(|file, scene| {
            let (cluster, svg) = (&scene.view, svg::draw(scene));
            let mut missing = 0;
            for node in cluster.nodes() {
                let offsets = 0..cluster.ghost.committed.len();
                for at in offsets.filter(|at| missing_value(cluster, node, *at).is_some()) {
                    let is_marked = |how| svg.contains(&format!("data-key=\"{how}{node}.{at}\""));
                    assert!(is_marked("missing") || is_marked("lost"), "{file}: {node}, {at}");
                    missing += 1;
                }
            }
            assert_eq!(scene.text().matches(", committed here").count(), missing, "{file}");
            // Without a leader, each loss is marked at the broker that led when it happened.
            let leader = cluster.nodes().find(|node| cluster.leads_now(*node));
            let losses = scene.history.losses();
            let mut cells: Vec<_> =
                losses.map(|(loss, _)| (leader.unwrap_or(loss.leader), loss.offset)).collect();
            cells.sort_unstable();
            cells.dedup();
            assert_eq!(svg.matches("class=\"lost\"").count(), cells.len(), "{file}: {svg}");
            (count, lost) = (count + missing, lost + cells.len());
        });
        assert!(count > 100 && lost > 10, "{count} missing records, {lost} lost");
    }

    #[test]
    #[ignore = "slow"]
    fn the_text_has_every_word_of_the_svg() {
        each_scene(|file, scene| {
            let plain = scene.text();
            // The text writes an arrow as `from→to`, and `believes ISR` as `ISR`.
            let words = labels(&svg::draw(scene)).join(" ").replace("believes ISR", "ISR");
            for word in words.split([' ', ',', '{', '}', '↑', '↓']) {
                let word = word.strip_prefix('v').unwrap_or(word);
                assert!(plain.contains(word), "{file}: `{word}` is not in\n{plain}");
            }
        });
    }

    /// KIP-101, scenario 1: a follower truncates to its high watermark and then becomes leader.
    #[test]
    fn a_lost_record_is_marked_at_its_offset() {
        let trace = read("diverge/kip101-scenario-1.jsonl");
        let states = states(&trace);
        let plain = lanes_text(&states[states.len() - 1], &History::default());
        let lost = "b2: leads e1, up\n  0: nothing ✗ no 1, committed here\n  HW 0, LEO 0\n";
        assert!(plain.contains(lost), "{plain}");
        assert!(plain.starts_with("✗ value 1 was committed at offset 0 and the current leader b2"));
    }

    #[test]
    fn each_colour_is_one_of_the_palette() {
        let css = crate::palette::css();
        assert!(!svg::STYLE.contains('#'), "a colour of its own");
        for used in svg::STYLE.split("var(--klog-").skip(1) {
            let name = used.split(')').next().expect("a first part");
            assert!(css.contains(&format!("--klog-{name}:")), "no colour is called {name}");
        }
    }
}
