//! `check list`: the reference tables, generated from the definitions that the checker uses.
//!
//! A *topic* here is a kind of thing to list, such as faults or scenarios.

use std::fmt::Write as _;

use clap::ValueEnum as _;
use klog_model::fault::{Detection, Fault};
use klog_model::releases::{self, Release, Span};
use klog_model::rules::{RuleInfo, Rules};
use klog_model::{ABOUT_FULL_KLOG, ABOUT_PLAIN, FULL_KLOG, KLOG, PLAIN};
use klog_search::scenario::{self, STALE_TRUNCATION, Scenario, Suite};
use klog_search::text;
use klog_terminal::exit::{self, CommandResult};
use klog_trace::progress::{PROGRESS, Progress, Requirement};
use klog_trace::property::{Checked, Kind, Property};
use klog_trace::witness::Witness;
use klog_trace::{Action, ActionKind};
use klog_verify::protocol_file::{FaultEntry, ProtocolFile, RuleEntry, SHIPPED};
use klog_verify::rule::facts::{Definition, Gives};
use klog_verify::rule::forms::{Form, ONLY_IN_RUST};
use klog_verify::{cases, names, traces};

use super::args::{List, ListFormat, Topic};
use super::comparison;

/// The topics whose entries can be named without their topic.
const NAMED: [Topic; 6] = [
    Topic::Protocols,
    Topic::Faults,
    Topic::Rules,
    Topic::Properties,
    Topic::Actions,
    Topic::Scenarios,
];

pub fn list(command: &List) -> CommandResult {
    // The first word is a topic, as in `list faults`, or else the name of an entry in any topic, as
    // in `list KIP-101`.
    let entries = match (Topic::from_str(&command.topic, true), &command.name) {
        (Ok(Topic::Cases), None) => return Ok((exit::OK, bug_reports(command.format))),
        (Ok(Topic::Rules), None) if matches!(command.format, ListFormat::Human) => {
            return Ok((exit::OK, index_of_rules()));
        }
        (Ok(topic), None) => entries(topic)?,
        (Ok(topic), Some(typed)) => vec![entry(topic, typed)?],
        (Err(_), None) => entries_named(&command.topic)?,
        (Err(_), Some(_)) => return Err(unknown("topic", &command.topic, &[])),
    };
    let text = match command.format {
        ListFormat::Human => plain_text(&entries),
        ListFormat::Markdown => markdown(&entries),
    };
    Ok((exit::OK, text))
}

fn entries(topic: Topic) -> Result<Vec<Entry>, String> {
    Ok(match topic {
        Topic::Protocols => protocols(),
        Topic::Faults => Fault::ALL.iter().copied().map(fault).collect(),
        Topic::Rules => Rules::TABLE.iter().map(rule).collect(),
        Topic::Properties => properties(),
        Topic::Actions => actions(),
        Topic::Scenarios => [scenario::scenarios(), scenario::with_wrong_disks()]
            .concat()
            .iter()
            .map(scenario)
            .collect(),
        Topic::Traces => {
            let files = traces::committed()?;
            files.iter().map(|file| Entry::new(&file.to_string_lossy(), "")).collect()
        }
        Topic::Models => models(),
        Topic::Cases => return Err("the cases are listed only together; remove the name".into()),
    })
}

/// One line for each rule, since their details take over a thousand.
fn index_of_rules() -> String {
    let entries: Vec<_> = Rules::TABLE.iter().map(|info| Entry::new(info.name, info.doc)).collect();
    plain_text(&entries)
        + "\n`check list rules NAME` adds a rule's facts, expression and example.\n"
}

/// Whether a rule's description begins with this id of docs/protocol.md, as in "Rules L3, V1:".
fn has_id(info: &RuleInfo, id: &str) -> bool {
    let ids = info.doc.trim_start().strip_prefix("Rule").and_then(|rest| rest.split_once(':'));
    let is_id = id.contains(|letter: char| letter.is_ascii_digit());
    is_id
        && ids.is_some_and(|(ids, _)| {
            ids.split([' ', ',']).any(|known| known.eq_ignore_ascii_case(id))
        })
}

fn entry(topic: Topic, typed: &str) -> Result<Entry, String> {
    // `rung` maps a version such as 3.6.2 to the release that models it.
    let release = names::rung(typed).and_then(releases::by_name);
    if let (Topic::Protocols, Some(release)) = (topic, release) {
        return Ok(release_in_full(release));
    }

    let entries = entries(topic)?;
    let name = entry_name(topic, typed, &entries)?.to_owned();
    Ok(entries.into_iter().find(|entry| entry.name == name).expect("every name is listed"))
}

/// Returns the entry with this name from each topic that has one.
fn entries_named(typed: &str) -> Result<Vec<Entry>, String> {
    let mut found = Vec::new();
    let mut known = Vec::new();
    for topic in NAMED {
        known.extend(entries(topic)?);
        found.extend(entry(topic, typed).map(|entry| entry.with("topic", &topic_name(topic))));
    }
    if found.is_empty() {
        found.extend(Rules::TABLE.iter().filter(|info| has_id(info, typed)).map(rule));
    }
    if found.is_empty() {
        return Err(unknown("topic or name", typed, &known));
    }
    Ok(found)
}

fn unknown(what: &str, typed: &str, entries: &[Entry]) -> String {
    let topics: Vec<String> = Topic::value_variants().iter().copied().map(topic_name).collect();
    let known = topics.iter().chain(entries.iter().map(|entry| &entry.name));
    let hint = names::hint(typed, &known.map(String::as_str).collect::<Vec<_>>());
    format!("unknown {what} `{}`: {hint} (see `check list --help`)", names::shown(typed))
}

fn topic_name(topic: Topic) -> String {
    topic.to_possible_value().expect("no topic is hidden").get_name().to_owned()
}

fn entry_name<'a>(topic: Topic, typed: &str, entries: &'a [Entry]) -> Result<&'a str, String> {
    match topic {
        Topic::Rules => names::rule(typed),
        Topic::Faults => Ok(names::fault(typed)?.info().name),
        _ => {
            let known = entries.iter().map(|entry| entry.name.as_str());
            names::pick("name", typed, known, &topic_name(topic))
        }
    }
}

struct Entry {
    name: String,
    description: String,
    /// Printed as labelled lines in plain text, and as further columns in Markdown.
    details: Vec<(&'static str, String)>,
}

impl Entry {
    fn new(name: &str, description: &str) -> Self {
        // A description may be a doc comment of several lines.
        let description = description.split_whitespace().collect::<Vec<_>>().join(" ");
        Self { name: name.to_owned(), description, details: Vec::new() }
    }

    /// Returns the first detail with this label, or an empty string.
    fn detail(&self, label: &str) -> &str {
        match self.details.iter().find(|(known, _)| *known == label) {
            Some((_, value)) => value,
            None => "",
        }
    }

    /// Adds a detail, unless it is empty.
    fn with(mut self, label: &'static str, value: &str) -> Self {
        if !value.is_empty() {
            self.details.push((label, value.to_owned()));
        }
        self
    }
}

/// Lists each protocol. A release has the faults in which it differs from the one before it.
fn protocols() -> Vec<Entry> {
    let difference = |faults: &[Fault], others: &[Fault]| {
        let only_here = faults.iter().filter(|fault| !others.contains(fault));
        only_here.map(|fault| fault.info().name).collect::<Vec<_>>().join(", ")
    };

    let mut entries = Vec::new();
    let mut before = Vec::new();
    for release in releases::all() {
        let faults = release.faults();
        let entry = Entry::new(release.name, release.about)
            .with("adds faults", &difference(&faults, &before))
            .with("fixes faults", &difference(&before, &faults));
        entries.push(entry);
        before = faults;
    }

    entries.push(Entry::new(KLOG, "every rule that `klog serve` runs"));
    entries.push(Entry::new(FULL_KLOG, ABOUT_FULL_KLOG));
    entries.push(Entry::new(PLAIN, ABOUT_PLAIN));
    entries.extend(SHIPPED.iter().map(|(name, _)| shipped_protocol(name)));
    entries
}

/// Lists every fault of a release. The entry of a fault has the source.
fn release_in_full(release: Release) -> Entry {
    let line = |span: &Span| format!("{} ({})", span.fault.info().name, extent(span));
    let faults: Vec<String> = release.spans().map(line).collect();

    Entry::new(release.name, release.about)
        .with("based on", PLAIN)
        .with("faults", &faults.join("\n"))
        .with("note", "`check list FAULT` shows where Kafka's source has a fault")
}

fn extent(span: &Span) -> String {
    match span.fixed {
        Some(fixed) => format!("from {}, fixed in {fixed}", span.since),
        None => format!("from {}, not fixed", span.since),
    }
}

/// Says which releases of Kafka had a fault, and where its source shows that.
fn releases_with(fault: Fault) -> String {
    let spans = releases::spans(fault).map(|span| format!("{}: {}", extent(span), span.source));
    let note = releases::note(fault).map(str::to_owned);
    spans.chain(note).collect::<Vec<_>>().join("\n")
}

fn shipped_protocol(name: &'static str) -> Entry {
    let file = ProtocolFile::shipped(name).expect("a shipped file");
    let mut entry = Entry::new(name, &file.about).with("based on", &file.base);
    for FaultEntry { fault, source } in &file.faults {
        entry = entry.with("fault", &format!("{fault} ({source})"));
    }
    for RuleEntry { rule, source } in file.rules.iter().map(|rule| &rule.0) {
        entry = entry.with("rule", &format!("{rule} ({source})"));
    }
    entry
}

fn fault(fault: Fault) -> Entry {
    let info = fault.info();
    let caught = match info.caught {
        Detection::By(scenario, goal, steps) => {
            let (property, ..) = goal.row();
            format!("{property} in {scenario}, {steps} steps")
        }
        Detection::With(other, scenario, goal, steps) => {
            let (property, ..) = goal.row();
            let other = other.info().name;
            format!("{property} in {scenario}, {steps} steps, together with {other}")
        }
        Detection::Never(scenarios, why) => format!("nothing in {}: {why}", scenarios.join(", ")),
    };

    Entry::new(info.name, info.sentence)
        .with("rule", info.rule)
        .with("source", info.report)
        .with("caught by", &caught)
        .with("Kafka releases", &releases_with(fault))
}

fn rule(info: &RuleInfo) -> Entry {
    let name = info.name;
    let entry = Entry::new(name, info.doc)
        .with("function", info.function)
        .with("alias", if info.alias == name { "" } else { info.alias });
    let Some(form) = Form::of(name) else { return entry.with("note", ONLY_IN_RUST) };

    let fact = |&(name, gives, meaning): &Definition| match gives {
        Gives::Word(_) => format!("{name}: {meaning}, {}", gives.describe()),
        _ => format!("{name}: {meaning}"),
    };
    let gives = format!("{}: {}", form.gives.describe(), form.meaning);
    entry
        .with("facts", &form.facts().map(fact).collect::<Vec<_>>().join("\n"))
        .with("further facts", &form.further_facts().map(fact).collect::<Vec<_>>().join("\n"))
        .with("gives", gives.trim_end_matches(": "))
        .with("correct", &format!("--rule '{name}: {}'", form.correct))
        .with("example", &format!("--rule '{name}: {}'", form.example))
}

/// Lists the invariants, the progress properties, the witnesses, and then the other properties.
fn properties() -> Vec<Entry> {
    let entry = |id, description, kind: Kind| Entry::new(id, description).with("kind", kind.name());
    let property = |property: Property| {
        // `within_claim_only` says that a property leaves out the records outside the guarantee.
        let scope = "for each record, unless an uncleanly elected leader lacks it, or min ISR \
                     brokers have lost it in power losses";
        entry(property.id(), property.sentence(), property.kind())
            .with("guaranteed", if property.within_claim_only() { scope } else { "" })
            .with("note", note(property))
    };

    let progress = PROGRESS.iter().map(|&(progress, id, description)| {
        let scope = "while no record is outside the guarantee, and a member of the ISR or ELR is \
                     running, or was shut down cleanly, in its registered broker epoch; under \
                     klog always, unless two replicas can be outside an ISR that commits";
        let settles = matches!(progress, Progress::CanSettle | Progress::NoFairLivelock);
        let actions = match progress.requirement() {
            Requirement::Possible => "reachable by",
            Requirement::Fair => "weakly fair to",
        };
        entry(id, description, Kind::Progress)
            .with("guaranteed", if settles { scope } else { "" })
            .with(actions, &progress.action_kinds().join(", "))
    });

    let witnesses =
        Witness::TABLE.iter().map(|&(_, id, description)| entry(id, description, Kind::Witness));
    let others = Property::ALL.iter().copied().filter(|property| !property.is_invariant());
    let invariants = Property::invariants().map(property);
    invariants.chain(progress).chain(witnesses).chain(others.map(property)).collect()
}

/// Returns the caveats that a property's one-sentence description leaves out.
fn note(property: Property) -> &'static str {
    match property {
        Property::CommittedSurvives => {
            "a record that a leader deleted is not required in a log that starts after it"
        }
        Property::AcknowledgedHonestly => "the min ISR is the one that the leader knew",
        Property::EndOffsetKept => "so the end offset that consumers see never decreases (KIP-207)",
        Property::ForcedChoiceStands => "checked only with --forced-elections",
        _ if matches!(property.checked(), Checked::OnRequest) => "checked only with --property",
        _ => "",
    }
}

/// Lists the kinds of action. Their descriptions are the doc comments of [`Action`], taken from its
/// JSON schema.
fn actions() -> Vec<Entry> {
    let schema = schemars::schema_for!(Action).to_value();
    let variants = schema["oneOf"].as_array().expect("an enum");
    let entry = |kind: &str| {
        let variant =
            variants.iter().find(|variant| variant["properties"]["kind"]["const"] == kind);
        let description = variant.and_then(|variant| variant["description"].as_str());
        Entry::new(kind, description.unwrap_or_default())
    };
    ActionKind::NAMES.iter().copied().map(entry).collect()
}

fn scenario(scenario: &Scenario) -> Entry {
    let suite = match scenario.suite {
        Suite::Ci => "the standard suite".to_owned(),
        Suite::Deep => "the deep suite".to_owned(),
        Suite::DeepTo(depth) => format!("the deep suite, to depth {depth} and up to symmetry"),
        Suite::None if scenario.name == STALE_TRUNCATION => {
            "no suite; the standard one expects plain-isr to violate no-stale-truncation".to_owned()
        }
        Suite::None => "no suite".to_owned(),
    };
    Entry::new(scenario.name, scenario.sentence)
        .with("bounds", &text::scope(&scenario.scope()))
        .with("klog checked in", &suite)
}

fn models() -> Vec<Entry> {
    let others = comparison::MODELS.iter().map(|model| {
        Entry::new(model.repository, model.source)
            .with("has", model.has)
            .with("lacks", model.lacks)
            .with("figures", model.figures)
    });
    others.chain([Entry::new("kaen-log", comparison::ONLY_HERE)]).collect()
}

fn bug_reports(format: ListFormat) -> String {
    match format {
        ListFormat::Human => {
            let legend = cases::LEGEND.lines().map(|line| format!("    {line}\n"));
            cases::cases().map(|case| case.line() + "\n").chain(legend).collect()
        }
        ListFormat::Markdown => cases::markdown(),
    }
}

/// Formats each entry as one line, with its details indented below.
fn plain_text(entries: &[Entry]) -> String {
    let width = entries.iter().map(|entry| entry.name.len()).max().unwrap_or(0);
    let mut text = String::new();
    for Entry { name, description, details } in entries {
        let _ = writeln!(text, "{}", format!("{name:<width$}  {description}").trim_end());
        for (label, value) in details {
            // Further lines of the value are aligned with its first.
            let indent = " ".repeat("    ".len() + label.len() + ": ".len());
            let value = value.replace('\n', &format!("\n{indent}"));
            let _ = writeln!(text, "    {label}: {value}");
        }
    }
    text
}

/// Formats the entries as a table, with a column for each label that any entry has.
fn markdown(entries: &[Entry]) -> String {
    let mut labels = Vec::new();
    for (label, _) in entries.iter().flat_map(|entry| &entry.details) {
        if !labels.contains(label) {
            labels.push(*label);
        }
    }

    let mut text = markdown_row(["name", "description"], &labels);
    text += &markdown_row(["---"; 2], &vec!["---"; labels.len()]);
    for entry in entries {
        let details: Vec<&str> = labels.iter().map(|label| entry.detail(label)).collect();
        text += &markdown_row([&format!("`{}`", entry.name), &entry.description], &details);
    }
    text
}

fn markdown_row(first: [&str; 2], rest: &[&str]) -> String {
    let escape = |cell: &&str| cell.replace('|', "\\|").replace('\n', "<br>");
    let cells: Vec<String> = first.iter().chain(rest).map(escape).collect();
    format!("| {} |\n", cells.join(" | "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_topic_prints_in_every_format() {
        for &topic in Topic::value_variants() {
            for &format in ListFormat::value_variants() {
                let command = List { topic: topic_name(topic), name: None, format };
                let (code, text) = list(&command).expect("a list");
                assert!(code == exit::OK && text.lines().count() > 2, "{topic:?}: {text}");
            }
        }
    }

    #[test]
    fn a_name_is_found_without_its_topic() {
        let named = |typed| entries_named(typed).map(|entries| plain_text(&entries));
        for (typed, start, topic) in [
            ("joins", "joins ", "rules"),
            ("KIP-101", "truncate-to-hw ", "faults"),
            ("Two crashes", "two-crashes ", "scenarios"),
        ] {
            let text = named(typed).expect(typed);
            assert!(text.starts_with(start) && text.ends_with(&format!("topic: {topic}\n")));
        }
        assert!(named("joinz").unwrap_err().contains("did you mean `joins`"));
        assert!(named("rule").unwrap_err().contains("did you mean `rules`"));
    }

    #[test]
    fn an_id_of_the_protocol_finds_its_rules() {
        let names = |id| entries_named(id).unwrap().into_iter().map(|entry| entry.name);
        assert!(names("e1").eq(["leo_for_expansion", "joins", "reached_log_start"]));
        assert!(entries_named("gap").is_err());
    }

    #[test]
    fn every_action_has_a_description() {
        for action in actions() {
            assert_ne!(action.description, "", "{}", action.name);
        }
    }

    #[test]
    fn details_are_indented_lines_or_columns() {
        let entries =
            [Entry::new("a", "x\n y").with("rule", ""), Entry::new("bb", "").with("rule", "p|q")];
        assert_eq!(plain_text(&entries), "a   x y\nbb\n    rule: p|q\n");
        let table = "| name | description | rule |\n| --- | --- | --- |\n\
                     | `a` | x y |  |\n| `bb` |  | p\\|q |\n";
        assert_eq!(markdown(&entries), table);
    }
}
