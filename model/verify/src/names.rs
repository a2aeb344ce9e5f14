//! Resolves the names that users type in `check`, `conform`, suite files and the Explorer.
//!
//! Each function accepts any spelling that [`spelled`] accepts. An error is a one-line message for
//! the user.
//!
//! A protocol is typed as *parts* joined by `+`: a version first, and then the faults and lines to
//! add. `full-klog` is the version that keeps the safeguards when a fault or a line is added.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use klog_lang::{any_of, suggestions};
use klog_model::fault::Fault;
use klog_model::rules::Rules;
use klog_model::{FORMER_RULES, FULL_KLOG, KAFKA, KLOG, PLAIN, Protocol, releases};
use klog_search::scenario::{self, Scenario};
use klog_trace::action::Node;
use klog_trace::bounds::Bounds;
use klog_trace::usage::spelled;
use klog_trace::{Acks, MetadataVersion, Trace};

use crate::cases::{Coverage, cases};
use crate::protocol_file::{ProtocolFile, Rule, SHIPPED};
use crate::rule::{Line, replaces};
use crate::{in_force, invariants};

/// The scenario that custom bounds start from.
pub const CUSTOM: &str = "custom";

/// The most names that an error lists in full, and the most that it suggests.
const MAX_LISTED: usize = 12;
const MAX_NEAREST: usize = 3;

/// Finds `typed` among the `known` names. The error message tells the user to run `check list` with
/// `list` as its argument.
pub fn pick<'a>(
    what: &str,
    typed: &str,
    known: impl IntoIterator<Item = &'a str>,
    list: &str,
) -> Result<&'a str, String> {
    let known: Vec<&str> = known.into_iter().collect();
    spelled(typed, known.iter().copied()).ok_or_else(|| {
        let name = shown(typed);
        let hint = hint(typed, &known);
        format!("unknown {what} `{name}`: {hint} (see `check list {list}`)")
    })
}

/// Suggests the names that resemble or contain `typed`. If there are none, lists all names, or
/// the nearest of many.
pub fn hint(typed: &str, known: &[&str]) -> String {
    let names: Vec<String> = known.iter().map(ToString::to_string).collect();
    let mut near = suggestions(typed, &names);
    if near.is_empty() && typed.len() > 2 {
        let part = typed.to_lowercase().replace([' ', '_'], "-");
        near.extend(names.into_iter().filter(|name| name.replace('_', "-").contains(&part)));
    }
    if near.is_empty() && known.len() <= MAX_LISTED {
        return format!("expected one of {}", known.join(", "));
    }

    let is_far = near.is_empty();
    if is_far {
        near.extend(known.iter().map(ToString::to_string));
    }

    // The names that share the most words with `typed` come first. The edit distance breaks ties.
    let typed = shown(typed).to_lowercase();
    let unlikeness = |name: &String| {
        let shared = typed
            .split(['-', '_', ' '])
            .filter(|word| name.split('-').any(|part_of_name| part_of_name == *word));
        (Reverse(shared.count()), strsim::damerau_levenshtein(&typed, name))
    };
    near.sort_by_cached_key(unlikeness);
    near.truncate(MAX_NEAREST);

    if is_far {
        return format!("the nearest names are {}", near.join(", "));
    }
    format!("did you mean {}?", any_of(&near))
}

/// Shortens a user's text and replaces its control characters, so that a message can quote it.
pub fn shown(typed: &str) -> String {
    typed.chars().take(60).map(|c| if c.is_control() { '?' } else { c }).collect()
}

/// Finds a rule by its name or its alias, and returns the rule's name.
pub fn rule(typed: &str) -> Result<&'static str, String> {
    rule_or_alias(typed).map(plain_rule)
}

/// Maps the alias of a rule to its name. Any other name is returned unchanged.
pub fn plain_rule(name: &str) -> &str {
    Rules::info(name).map_or(name, |rule| rule.name)
}

/// Resolves `typed` to the name or the alias of a rule. The error suggests similar rules,
/// and says what each decides.
pub fn rule_or_alias(typed: &str) -> Result<&'static str, String> {
    let aliases = Rules::TABLE.iter().map(|rule| rule.alias);
    spelled(typed, Rules::names().chain(aliases)).ok_or_else(|| unknown_rule(typed))
}

fn unknown_rule(typed: &str) -> String {
    let names: Vec<String> = Rules::names().map(str::to_owned).collect();
    let mut near = suggestions(typed, &names);

    // Match only the first seven characters, so that "truncation" also finds "truncates".
    let stem: String = typed.trim().to_lowercase().chars().take(7).collect();
    if near.is_empty() && stem.len() > 2 {
        let is_about = |name: &String| name.contains(&stem) || decides(name).contains(&stem);
        near.extend(names.into_iter().filter(is_about));
    }

    let describe = |name: &String| format!("`{name}` ({})", decides(name));
    let candidates: Vec<String> = near.iter().take(MAX_NEAREST).map(describe).collect();
    let question = if candidates.is_empty() {
        String::new()
    } else {
        format!(" did you mean {}?", candidates.join(", or "))
    };
    format!("unknown rule `{}`:{question} `check list rules` describes them all", shown(typed))
}

/// Returns what a rule decides, taken from the first phrase of its documentation.
pub fn decides(rule: &str) -> &'static str {
    let doc = Rules::info(rule).map_or("", |rule| rule.doc);
    // The documentation may begin with the rule's ids, as in "Rules L3, V1: ".
    let text = match doc.split_once(": ") {
        Some((_ids, text)) => text,
        None => doc,
    };
    text.split(['.', ';', ':', ',']).next().unwrap_or_default()
}

/// Finds a fault by its name, or by the id of a bug report, KIP, gap or bug: `KAFKA-6361`,
/// `KIP-279`, `X1`, `B03`.
pub fn fault(typed: &str) -> Result<Fault, String> {
    let name_of = |fault: &Fault| fault.info().name;
    let of_report = reported(typed).iter().map(name_of).collect();
    let name = match single_match("fault", typed, of_report)? {
        Some(name) => name,
        None => pick("fault", typed, Fault::ALL.iter().map(name_of), "faults")?,
    };
    Ok(Fault::by_name(name).expect("a known name"))
}

/// Returns the source and description of the [`Fault`] with this exact name.
pub fn described(fault: &str) -> Option<(&'static str, &'static str)> {
    let info = Fault::by_name(fault)?.info();
    Some((info.report, info.sentence))
}

/// Finds a scenario by its name, or by the bug report id of a fault that the scenario detects.
pub fn scenario(typed: &str) -> Result<Scenario, String> {
    if spelled(typed, [CUSTOM]).is_some() {
        let bounds = Bounds { records: 2, acks: vec![Acks::All], ..Bounds::NOTHING };
        return Ok(Scenario::new(CUSTOM, "only the failures that you specify", bounds));
    }

    let catching = |fault: &Fault| fault.info().caught.scenario();
    let scenarios = [scenario::scenarios(), scenario::with_wrong_disks()].concat();
    let of_report = reported(typed).iter().map(catching).collect();
    let name = match single_match("scenario", typed, of_report)? {
        Some(name) => name,
        None => pick("scenario", typed, scenarios.iter().map(|known| known.name), "scenarios")?,
    };
    Ok(scenario::by_name(name).expect("a known name"))
}

/// Whether `source` mentions `typed` as the id of a bug report, KIP, gap or bug.
fn cites(source: &str, typed: &str) -> bool {
    let is_code = |word: &&str| {
        word.starts_with(['K', 'X', 'B']) && word.ends_with(|c: char| c.is_ascii_digit())
    };
    let codes = source.split([' ', ',', '(', ')']).filter(is_code);
    // A source marked "derived" cites a rule of the protocol, such as rule K1. Skip it, so that the
    // rule's number is not mistaken for a bug's id.
    !source.starts_with("derived") && spelled(typed, codes).is_some()
}

/// Returns the faults that cite this bug report. If none does, returns the faults that
/// `check list cases` gives for the report.
fn reported(typed: &str) -> Vec<Fault> {
    let mut faults = Fault::ALL.to_vec();
    faults.retain(|fault| cites(fault.info().report, typed));
    if faults.is_empty() {
        let citing = cases().filter(|case| cites(case.report, typed) || cites(case.code, typed));
        faults.extend(citing.filter_map(|case| match case.how {
            Coverage::Fault(fault) => Some(fault),
            _ => None,
        }));
    }
    faults
}

/// Picks the single match for the bug report id `report`, given all matches in `names`. Returns
/// `None` if the id is unknown. Fails if a known id has no match or several.
fn single_match<'a>(
    what: &str,
    report: &str,
    mut names: Vec<&'a str>,
) -> Result<Option<&'a str>, String> {
    names.sort_unstable();
    names.dedup();
    let name = shown(report);
    match (&names[..], cases().find(|case| cites(case.report, report))) {
        ([], None) => Ok(None),
        ([], Some(case)) => {
            Err(format!("`{name}` has no {what}; see {} in `check list cases`", case.code))
        }
        ([one], _) => Ok(Some(one)),
        _ => Err(format!("`{name}` has several {what}s; choose one of {}", names.join(", "))),
    }
}

/// Parses a protocol version with any added faults and rules, such as
/// `kafka-3.9+truncate-to-hw+(joins: leo + 1 >= hw)`. It never reads a file, because the text may
/// come from a link or a trace.
pub fn protocol(typed: &str) -> Result<Protocol, String> {
    let parts = parts(typed);
    with_parts(version(parts[0])?, &parts[1..])
}

/// Like [`protocol`], but the version may be a protocol file, whose path starts at `folder`. Two
/// faults of one rule are refused, whereas in a stored trace the later one applies.
pub fn protocol_or_file(typed: &str, folder: Option<&Path>) -> Result<Protocol, String> {
    let parts = parts_in(typed, folder);
    let version = match file_in(parts[0], folder) {
        Some(file) => version_in_file(&file)?,
        None => version(parts[0])?,
    };

    let protocol = with_parts(version, &parts[1..])?;
    in_force::require_every_fault(&protocol)?;
    for part in &parts[1..] {
        in_force::require_in_force(&protocol, part)?;
    }
    Ok(protocol)
}

/// Returns the invariants of the file in [`protocol_or_file`], if it names one.
pub fn invariants_of_file(typed: &str, folder: Option<&Path>) -> Result<Vec<String>, String> {
    let Some(file) = file_in(parts_in(typed, folder)[0], folder) else { return Ok(Vec::new()) };
    Ok(ProtocolFile::parse(&ProtocolFile::read(&file)?)?.invariants)
}

/// Returns the faults and rules that follow the version or the file in [`protocol_or_file`].
pub fn typed_changes<'a>(typed: &'a str, folder: Option<&Path>) -> Vec<&'a str> {
    parts_in(typed, folder).split_off(1)
}

/// A file's name may contain a `+`, so the text is not split if all of it names a file.
fn parts_in<'a>(typed: &'a str, folder: Option<&Path>) -> Vec<&'a str> {
    let is_file = file_in(typed, folder).is_some_and(|file| file.is_file());
    if is_file { vec![typed] } else { parts(typed) }
}

fn file_in(typed: &str, folder: Option<&Path>) -> Option<PathBuf> {
    folder.filter(|_| ProtocolFile::is_path(typed)).map(|folder| folder.join(typed))
}

fn version_in_file(path: &Path) -> Result<Protocol, String> {
    let text = ProtocolFile::read(path)?;
    let described = ProtocolFile::parse(&text).and_then(|file| described_by(&file, &text));
    described.map_err(|error| format!("{}: {error}", path.display()))
}

/// Refuses a change to `full-klog`, for a `tool` that knows only changes to `plain-isr`.
pub fn require_plain_change(protocol: &Protocol, tool: &str) -> Result<(), String> {
    if protocol.rule_set().has_safeguards() && !protocol.is_correct() {
        if let Some(rule) = protocol.changed_safeguard() {
            return Err(format!(
                "{tool} takes no change to the safeguard `{rule}`; use `check run`"
            ));
        }
        return Err(format!(
            "{tool} takes no change to {FULL_KLOG}; use --protocol {PLAIN}, or `check run`"
        ));
    }
    Ok(())
}

/// Formats a protocol as links and commands spell it: `NAME+FAULT+own:(RULE)`; see
/// [`protocol`].
pub fn protocol_spec(protocol: &Protocol) -> String {
    let added = protocol.added();
    // `klog+FAULT` would be read back without the safeguards.
    let is_full = protocol.name == KLOG && !added.is_empty();
    let base = if is_full { FULL_KLOG } else { &protocol.name };
    [vec![base.to_owned()], added].concat().join("+")
}

/// Formats the protocol that a trace was recorded under, as `protocol_spec` does.
pub fn trace_protocol_spec(trace: &Trace) -> Result<String, String> {
    let header = &trace.header;
    let version = recorded_version(trace)?;
    // The rules of a trace imply some faults, which its header does not list. Among them
    // are the `FORMER_RULES`, which Kafka has, and klog below metadata version 3.
    let is_former =
        version.rule_set().metadata.min(header.rule_set().metadata) < MetadataVersion::V3;
    let former_rules = FORMER_RULES.iter().filter(|_| is_former);
    // Versions 3 and 4 each lack a rule about epoch starts.
    let of_version = if is_former { Vec::new() } else { Protocol::klog_for(trace).faults };
    let implied = Protocol::implied_by(trace).iter().chain(former_rules).chain(&of_version);
    let mut listed: Vec<String> = header.faults.clone();
    listed.extend(implied.map(|fault| fault.info().name.to_owned()));

    // The named protocol may have gained faults since the trace was recorded. If it has one that
    // the trace does not list, start from `plain-isr` instead, and add the listed faults.
    let lists_all_inherited = version.inherited.iter().all(|name| listed.contains(name));
    let base = if lists_all_inherited { version } else { Protocol::plain() };
    let added = listed.iter().filter(|name| !base.inherited.contains(name));

    let parts: Vec<&str> = [&base.name].into_iter().chain(added).map(String::as_str).collect();
    let protocol = protocol(&parts.join("+"))?;
    Ok(protocol_spec(&protocol.with_safeguards(trace.header.rule_set().safeguards)))
}

/// Returns the version that a trace names, as it was when the trace was recorded.
pub fn recorded_version(trace: &Trace) -> Result<Protocol, String> {
    match Protocol::former_model_of(trace) {
        Some(former) => Ok(former),
        None => protocol(trace.header.protocol_name()),
    }
}

/// Finds a release of Kafka, a version of klog or a shipped file.
fn version(typed: &str) -> Result<Protocol, String> {
    if let Some(protocol) = Protocol::by_name(rung(typed).unwrap_or(typed)) {
        return Ok(protocol);
    }

    let of_kafka = releases::all().iter().map(|release| release.name);
    let shipped = SHIPPED.iter().map(|(name, _)| *name);
    let others = [KLOG, PLAIN, FULL_KLOG].into_iter().chain(shipped);
    let Some(name) = spelled(typed, others.clone()) else {
        return Err(unknown_version(typed, &others.chain(of_kafka).collect::<Vec<_>>()));
    };

    match ProtocolFile::shipped(name) {
        Some(file) => Ok(described_by(&file, "")?.named(name)),
        None => Ok(Protocol::by_name(name).expect("a known name")),
    }
}

fn unknown_version(typed: &str, known: &[&str]) -> String {
    let names: Vec<String> = known.iter().map(ToString::to_string).collect();
    let oldest = releases::all()[0].name;
    let hint = match release_numbers(typed).as_deref() {
        Some(&[major @ (2 | 3)]) => format!("its releases differ; name one, such as {major}.1"),
        Some(_) => format!("the modelled releases are {oldest} to {KAFKA}"),
        None if suggestions(typed, &names).is_empty() => {
            format!("expected {KLOG}, {PLAIN}, or a release from {oldest} to {KAFKA}")
        }
        None => hint(typed, known),
    };
    format!("unknown protocol `{}`: {hint} (see `check list protocols`)", shown(typed))
}

/// Applies a file's changes to its base. An error names the line of `text` that has the entry.
fn described_by(file: &ProtocolFile, text: &str) -> Result<Protocol, String> {
    let locate = |entry: &str, error: String| {
        let quoted = serde_json::Value::from(entry).to_string();
        let Some(position) = text.rfind(&quoted) else { return error };
        let line = text[..position].matches('\n').count() + 1;
        format!("line {line}: {error}")
    };

    let mut described = protocol(&file.base).map_err(|error| locate(&file.base, error))?;
    for entry in &file.faults {
        let added = with_fault(described, &entry.fault);
        described = added.map_err(|error| locate(&entry.fault, error))?;
    }
    for Rule(entry) in &file.rules {
        let added = Line::parse(&entry.rule).and_then(|line| line.add_to(described));
        described = added.map_err(|error| locate(&entry.rule, error))?;
    }
    for text in &file.invariants {
        invariants::parse(text, Node::MAX).map_err(|error| locate(text, error))?;
    }
    in_force::require_every_fault(&described)?;
    Ok(described)
}

/// Adds each of the `parts`, which is a one-line rule or a fault, to a version.
fn with_parts(version: Protocol, parts: &[&str]) -> Result<Protocol, String> {
    parts.iter().try_fold(version, |protocol, part| match line_of(part) {
        Some(line) => Line::parse(line)?.add_to(protocol),
        None if part.starts_with("own:") => {
            Err(format!("unknown fault `{}`; a Rust rule works only in its program", shown(part)))
        }
        None => with_fault(protocol, part),
    })
}

/// Adds a fault. It overrides the protocol's earlier lines for the same rules.
pub fn with_fault(mut protocol: Protocol, typed: &str) -> Result<Protocol, String> {
    let fault = fault(typed)?;
    let earlier = protocol.fault_names();
    for (rule, _) in fault.info().lines {
        remove_line(&mut protocol, rule, &earlier);
    }
    Ok(protocol.with_faults(&[fault]))
}

/// Removes the protocol's line for a rule, if the line is `among` these names.
pub fn remove_line(protocol: &mut Protocol, rule: &str, among: &[String]) {
    // The names of the custom rules follow those of the faults, in the order of `protocol.own`.
    let names = protocol.fault_names().split_off(protocol.faults.len());
    let is_for_rule = |name: &String| line_of(name).is_some_and(|line| replaces(line, rule));
    let Some(index) = names.iter().position(|name| among.contains(name) && is_for_rule(name))
    else {
        return;
    };
    protocol.own.remove(index);
    protocol.inherited.retain(|name| *name != names[index]);
}

/// Splits a [`protocol`] at each `+` that is not in a rule.
pub fn parts(protocol: &str) -> Vec<&str> {
    let mut depth: i64 = 0;
    let separates = |c| {
        match c {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        c == '+' && depth == 0
    };
    protocol.split(separates).map(str::trim).collect()
}

/// Returns the one-line rule in one of the [`parts`], or `None` if the part is not a rule.
pub fn line_of(part: &str) -> Option<&str> {
    part.strip_prefix("own:").unwrap_or(part).strip_prefix('(')?.strip_suffix(')')
}

/// Returns the name of the model of this release of Kafka: `kafka-3.6` for `3.6.2`. A patch release
/// has its own name only if it changed a fault, and `3.9` means 3.9.0.
pub fn rung(typed: &str) -> Option<&'static str> {
    if spelled(typed, ["kafka"]).is_some() {
        return Some(KAFKA);
    }

    // `covering` finds the modelled release whose range has this version.
    let release = match release_numbers(typed)?.as_slice() {
        [4] => return Some(KAFKA),
        &[major, ..] if major > 4 => None,
        &[major] => {
            // A major version alone names a model only if it begins and ends with the same faults.
            let first = releases::covering(&[major, 0])?;
            let last = releases::covering(&[major, u32::MAX])?;
            (first.faults() == last.faults()).then_some(first)
        }
        numbers => releases::covering(numbers),
    };
    release.map(|release| release.name)
}

/// Returns the numbers of a release such as `kafka-3.9.1`, up to the `x` of one such as `4.x`.
fn release_numbers(typed: &str) -> Option<Vec<u32>> {
    let lower = typed.to_ascii_lowercase();
    let number = lower.strip_prefix("kafka").unwrap_or(&lower);
    let parts = number.trim_start_matches(['-', '_', ' ', 'v']).split(['.', '_']);

    let is_well_formed = parts.clone().all(|part| part == "x" || part.parse::<u32>().is_ok());
    let numbers: Vec<u32> = parts.map_while(|part| part.parse().ok()).collect();
    (is_well_formed && !numbers.is_empty()).then_some(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_is_found_in_every_spelling() {
        for dash in ["-", "_", " ", ""] {
            let typed = |name: &str| name.to_uppercase().replace(['-', '_'], dash);
            for &known in Fault::ALL {
                assert_eq!(fault(&typed(known.info().name)), Ok(known));
            }
            for Scenario { name, .. } in scenario::scenarios() {
                assert_eq!(scenario(&typed(name)).map(|found| found.name), Ok(name));
            }
            for name in releases::all().iter().map(|release| release.name).chain([KLOG, PLAIN]) {
                assert_eq!(protocol(&typed(name)).expect(name).name, name);
            }
            for (field, name) in Rules::TABLE.iter().map(|rule| (rule.alias, rule.name)) {
                assert_eq!((rule(&typed(name)), rule(&typed(field))), (Ok(name), Ok(name)));
            }
        }
    }

    #[test]
    fn an_unknown_rule_is_matched_with_what_the_rules_decide() {
        let error = rule("truncate").expect_err("no such rule");
        assert!(error.contains("`truncation_on_following` (the offset to which"), "{error}");
        assert!(rule("joinz").is_err_and(|error| error.contains("did you mean `joins` (whether")));
        assert!(rule("zzzzz").is_err_and(|error| error.len() < 80));
    }

    #[test]
    fn a_release_is_shown_under_its_own_number() {
        for (typed, meant) in [
            ("kafka-3.9", "3.9"),
            ("3.9.0", "3.9"),
            ("3.9.x", "3.9"),
            ("3.9.2", "3.9.1"),
            ("Kafka 3.6.1", "3.6"),
            ("0.10.2.2", "0.10"),
            ("0.11.0.3", "0.11.0.1"),
            ("4.0", "4.0"),
            ("4.1", "4.x"),
            ("4", "4.x"),
            ("1.x", "1.0"),
        ] {
            assert_eq!(protocol(typed).expect(typed).name, format!("kafka-{meant}"));
        }
    }

    #[test]
    fn an_unknown_release_is_told_which_are_known() {
        for (typed, hint) in [
            ("kafka-0.8", "are kafka-0.10 to kafka-4.x"),
            ("kafka-5.0", "are kafka-0.10 to kafka-4.x"),
            ("kafka-3", "name one, such as 3.1"),
            ("kafka_2.13-3.9.0", "did you mean `kafka-3.9"),
            ("", "a release from kafka-0.10"),
            ("klgo", "did you mean `klog`"),
        ] {
            let error = protocol(typed).expect_err(typed);
            assert!(error.contains(hint), "{error}");
        }
    }

    #[test]
    fn a_report_names_its_fault_and_its_scenario() {
        for typed in ["KAFKA-6361", "kip279", "b03"] {
            assert_eq!(fault(typed), Ok(Fault::EpochLookupExact));
        }
        assert_eq!(fault("KIP-101"), Ok(Fault::TruncateToHw));
        assert_eq!(scenario("KIP-101").map(|found| found.name), Ok("fast-failover"));
        assert!(fault("KAFKA-7415").is_err_and(|error| error.contains("several faults")));
        assert!(fault("KIP-10").is_err_and(|error| error.contains("nearest") && error.len() < 160));
        assert!(
            fault("truncate-to-hwm").is_err_and(|error| error.contains("mean `truncate-to-hw`?"))
        );
    }
}
