//! Reads topics and partitions from the output of `kafka-topics --describe`, or of
//! `klog topic describe`.
//!
//! That output has a heading for each topic, and then a line for each partition, as in
//! `Topic: orders Partition: 0 Leader: 1 Replicas: 1,2,3 Isr: 1,2 Elr: 3`. A *label* is a word with
//! its colon.

use std::collections::BTreeSet;

use crate::evidence::Fact;
use crate::outage::{Claim, Successor};
use crate::quoting::quoted;
use crate::release::UPGRADE;
use crate::sources::{Partition, Scope, Sources, Stated, Topic};

const REMEDY: &str = "use the output of kafka-topics --describe as it was printed";

const ELR_LABELS: [&str; 2] = ["Elr:", "LastKnownElr:"];

/// Whether this line of a Kafka tool's output introduces the settings of a topic or broker.
pub fn is_heading(line: &str) -> bool {
    // The words may also be in a value, or in the comment after one.
    let before_value = line.split('=').next().unwrap_or(line);
    let is_of_settings = line.starts_with("Configs for ") || before_value.contains(" configs for ");
    line.starts_with("Topic:") || is_of_settings || heading_of_klog(line).is_some()
}

/// Whether this line says that a Kafka tool has failed.
pub fn is_error(line: &str) -> bool {
    ["Error while executing ", "Exception in thread \"main\""]
        .iter()
        .any(|start| line.starts_with(start))
}

/// Returns the name and the rest of a line such as `topic orders, id X, min.insync.replicas=2`.
fn heading_of_klog(line: &str) -> Option<(&str, &str)> {
    line.strip_prefix("topic ")?.split_once(", id ")
}

/// Rewrites the lines of `klog topic describe` as Kafka's tool prints them.
pub fn as_kafka_prints(lines: &mut Vec<(usize, String)>) {
    let mut topic = None;
    lines.retain_mut(|(_, line)| {
        if let Some((name, rest)) = heading_of_klog(line.trim()) {
            topic = Some(name.to_owned());
            *line = format!("Topic: {name} Configs: {rest}");
            return true;
        }
        let Some(name) = &topic else { return true };

        // In klog's table, a dash stands for nothing.
        let ids = |cell: &str| if cell == "-" { String::new() } else { cell.to_owned() };
        *line = match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["partition", "leader", ..] => return false,
            // The two ignored columns are the leader epoch and the offline replicas.
            [number, leader, _, replicas, isr, elr, _] => {
                let leader = if leader == "-" { "none" } else { leader };
                let isr = ids(isr);
                let elr = ids(elr);
                format!(
                    "Topic: {name} Partition: {number} Leader: {leader} Replicas: {replicas} \
                     Isr: {isr} Elr: {elr}"
                )
            }
            // A row that is cut off gets the error of a partition without replicas.
            [number, ..] if number.parse::<u32>().is_ok() => {
                format!("Topic: {name} Partition: {number}")
            }
            _ => return true,
        };
        true
    });
}

/// Returns the words between a label and the next one.
pub fn field<'a>(line: &'a str, label: &str) -> Option<Vec<&'a str>> {
    // `Elr:` is also the end of `LastKnownElr:`.
    let is_whole_label = |start: &usize| label != "Elr:" || !line[..*start].ends_with("Known");
    let start = line.match_indices(label).map(|(start, _)| start).find(is_whole_label)?;

    // The labels `Adding Replicas:` and `Removing Replicas:` have two words.
    let begins_label = |word: &str| word.contains(':') || ["Adding", "Removing"].contains(&word);
    let words = line[start + label.len()..].split_whitespace();
    Some(words.take_while(|word| !begins_label(word)).collect())
}

/// Records the topic or partition from a line that begins with `Topic:`.
pub fn topic(sources: &mut Sources, line: &str, place: &str) -> Result<Scope, String> {
    let wrong = |what: String| format!("{place}: {what}; {REMEDY}");
    let first_word = line["Topic:".len()..].split_whitespace().next();
    let Some(name) = first_word.filter(|word| !word.contains([':', '='])) else {
        return Err(wrong("the topic has no name".to_owned()));
    };

    let topic = sources.topics.entry(name.to_owned()).or_default();
    if line.contains("Replicas:") || line.contains("Partition:") {
        topic.partitions.push(partition(line, place).map_err(wrong)?);

        // The tool prints `N/A` if the brokers report no ELR. An empty list shows nothing, since
        // the ELR of a healthy partition is empty too.
        if field(line, "Elr:").is_some_and(|words| words == ["N/A"]) {
            sources.imply_no_elr(place, UPGRADE);
        } else if ELR_LABELS.iter().any(|label| !brokers(line, label).is_empty()) {
            sources.show_elr(place);
        }
        if !line.contains("Isr:") {
            sources.doubt(Fact::Further, wrong("it has no `Isr:`".to_owned()));
        }
    } else if let Some(other) = topic.heading.replace(Stated::new(line, place))
        && other.exposed() != Some(line)
    {
        return Err(format!(
            "{place}: {} describes the topic {} differently; check one cluster at a time",
            other.place,
            quoted(name)
        ));
    }
    Ok(Scope::Topic(name.to_owned()))
}

/// Notes each topic whose list of partitions is cut off.
pub fn check_counts(sources: &mut Sources) {
    let partitions = sources.topics.values().flat_map(|topic| &topic.partitions);
    let files_with_partitions = partitions.map(|partition| file_of(&partition.place)).collect();

    for topic in sources.topics.values() {
        let why = missing_partitions(topic, &files_with_partitions);
        sources.doubts.extend(why.map(|why| (Fact::Further, why)));
    }
}

fn file_of(place: &str) -> &str {
    place.rsplit_once(':').map_or(place, |(file, _line)| file)
}

fn missing_partitions(topic: &Topic, files_with_partitions: &BTreeSet<&str>) -> Option<String> {
    let Stated { value: Ok(heading), place, .. } = topic.heading.as_ref()? else { return None };
    let total = first_number(heading.expose(), "PartitionCount:").ok().flatten()? as usize;

    // With `--topics-with-overrides` the tool prints headings alone, but then for every topic.
    let listed = topic.partitions.len();
    let should_list_all = listed > 0 || files_with_partitions.contains(file_of(place));
    let is_cut = should_list_all && listed < total;
    is_cut.then(|| format!("{place}: only {listed} of {total} partitions follow; {REMEDY}"))
}

/// Returns the list of numbers after a label, or `None` if the line lacks the label.
fn numbers(line: &str, label: &str) -> Result<Option<Vec<u32>>, String> {
    let Some(words) = field(line, label) else { return Ok(None) };

    let mut numbers = Vec::new();
    for item in words.iter().flat_map(|word| word.split(',')).filter(|item| !item.is_empty()) {
        let Ok(number) = item.parse() else {
            return Err(format!("`{label}` has something other than numbers"));
        };
        numbers.push(number);
    }
    Ok(Some(numbers))
}

fn first_number(line: &str, label: &str) -> Result<Option<u32>, String> {
    Ok(numbers(line, label)?.and_then(|numbers| numbers.first().copied()))
}

fn number_set(line: &str, label: &str) -> Result<Option<BTreeSet<u32>>, String> {
    Ok(numbers(line, label)?.map(BTreeSet::from_iter))
}

/// Returns the brokers after a label, or none if the line has no list there.
fn brokers(line: &str, label: &str) -> BTreeSet<u32> {
    number_set(line, label).ok().flatten().unwrap_or_default()
}

/// Returns the brokers with the best claim to lead a partition that has no leader.
fn successor(line: &str) -> Successor {
    let lists =
        [(Claim::InIsr, "Isr:"), (Claim::InElr, "Elr:"), (Claim::LastKnown, "LastKnownElr:")];
    for (claim, label) in lists {
        let brokers = brokers(line, label);
        if !brokers.is_empty() {
            return Successor { claim, brokers };
        }
    }
    Successor { claim: Claim::None, brokers: brokers(line, "Replicas:") }
}

/// Parses the line of one partition.
fn partition(line: &str, place: &str) -> Result<Partition, String> {
    let is_leaderless = matches!(field(line, "Leader:").as_deref(), Some(["none" | "None" | "-1"]));
    let leader = if is_leaderless { None } else { first_number(line, "Leader:")? };
    let mut ids = numbers(line, "Replicas:")?.unwrap_or_default();
    let isr = number_set(line, "Isr:")?;

    // A partition without a leader is checked as if all its replicas were back in sync.
    let is_in_sync = |id: u32| is_leaderless || isr.as_ref().is_none_or(|isr| isr.contains(&id));
    if leader.is_some_and(|leader| !ids.contains(&leader) || !is_in_sync(leader)) {
        return Err("the leader is missing from `Replicas:` or `Isr:`".to_owned());
    }

    // Leave out the replicas that a reassignment is adding, and observers, unless one leads.
    for label in ["Adding Replicas:", "Observers:"] {
        let uncounted = number_set(line, label)?.unwrap_or_default();
        ids.retain(|id| Some(*id) == leader || !uncounted.contains(id));
    }

    // The first replica counts as the leader, so it must be one that is in sync.
    match leader {
        Some(leader) => ids.sort_by_key(|id| *id != leader),
        None => ids.sort_by_key(|id| !is_in_sync(*id)),
    }
    if !ids.iter().any(|id| is_in_sync(*id)) {
        return Err("the partition has no replica in sync".to_owned());
    }
    let replicas = ids.into_iter().map(|id| (id, is_in_sync(id))).collect();

    let elr = if is_leaderless { None } else { number_set(line, "Elr:").ok().flatten() };
    let in_sync = isr.as_ref().map(BTreeSet::len);
    // The candidates for leadership are the members of the ISR and of the ELR.
    let candidates = isr.zip(elr).map(|(isr, elr)| isr.len() + elr.len());
    Ok(Partition {
        number: first_number(line, "Partition:")?,
        replicas,
        successor: is_leaderless.then(|| successor(line)),
        in_sync,
        candidates,
        has_elr_column: line.contains("Elr:"),
        place: place.to_owned(),
    })
}
