//! Turns the advice into a list of changes, each with its reason.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use klog_show::text::capitalized;
use klog_terminal::screen::listed;
use klog_verify::names::shown;
use serde::Serialize;

use super::advice::Advice;
use super::evidence::{Danger, Evidence, Origin, Spot, Step, Target};
use super::groups::Group;
use super::outage::{self, Kind, Outage};
use super::release::{ENABLE_ELR, WITHOUT_ELR};
use super::settings::{Key, Settings};
use super::versions::Pin;

/// No more owners or places of one change are named than this. The JSON has them all.
const MOST_NAMED: usize = 8;

/// What the advice must know of the user's files.
pub struct Context<'a> {
    pub group: &'a Group,
    pub evidence: &'a Evidence,
    pub has_other_topics: bool,
}

/// One thing to do. Both parts begin in lower case, and have no full stop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Change {
    pub action: String,
    pub reason: String,
    /// Every node, topic and place to which the action applies.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub targets: BTreeSet<Target>,
}

impl Change {
    pub fn new(action: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { action: action.into(), reason: reason.into(), targets: BTreeSet::new() }
    }

    /// Returns the change without its reason, unless that says how to do it.
    pub fn briefly(&self) -> String {
        if !self.reason.starts_with("without") {
            return self.to_string();
        }
        let how = self.reason.split_once(". ").map_or_default(|(_, how)| format!(" {how}."));
        format!("{}.{how}", capitalized(&self.action))
    }

    /// Makes one change of all steps with the same action. If two topics need different values in
    /// one place, it gets the safer.
    pub fn merged(steps: &[Step]) -> Vec<Self> {
        let mut safest = BTreeMap::<&Origin, u8>::new();
        for (origin, safety) in steps.iter().filter_map(|step| step.edit.as_ref()) {
            let known = safest.entry(origin).or_default();
            *known = *safety.max(known);
        }
        let is_needed =
            |step: &&Step| step.edit.as_ref().is_none_or(|(origin, new)| safest[origin] == *new);

        let mut changes = Vec::new();
        let mut indices = BTreeMap::new();
        for Step { action, reason, target, .. } in steps.iter().filter(is_needed) {
            let index = *indices.entry(action).or_insert_with(|| {
                changes.push(Self::new(action, reason));
                changes.len() - 1
            });
            if *target != Target::default() {
                changes[index].targets.insert(target.clone());
            }
        }
        for change in &mut changes {
            change.action += &naming(&change.targets);
        }
        changes
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}.", capitalized(&self.action), self.reason)
    }
}

/// Names the targets, as in ` a and b (compose.yaml, lines 3 and 9)`.
fn naming(targets: &BTreeSet<Target>) -> String {
    let mut owners = BTreeSet::new();
    let mut lines_by_file = BTreeMap::<&str, BTreeSet<usize>>::new();
    for Target { owner, place } in targets {
        owners.extend(Some(owner).filter(|owner| !owner.is_empty()));

        let (file, rest) = place.rsplit_once(": line ").unwrap_or((place, ""));
        let line = rest.split(',').next().and_then(|number| number.parse::<usize>().ok());
        let file = if file == "-" { "standard input" } else { file };
        if !file.is_empty() {
            lines_by_file.entry(file).or_default().extend(line);
        }
    }

    let place = |(file, lines): (&&str, &BTreeSet<usize>)| match lines.len() {
        0 => (*file).to_owned(),
        1 => format!("{file}, line {}", some_of(lines)),
        _ => format!("{file}, lines {}", some_of(lines)),
    };
    let places: Vec<String> = lines_by_file.iter().map(place).collect();

    let mut text = String::new();
    if !owners.is_empty() {
        text = format!(" {}", some_of(&owners));
    }
    if !places.is_empty() {
        text = format!("{text} ({})", places[..places.len().min(MOST_NAMED)].join("; "));
    }
    if owners.len().max(places.len()) > MOST_NAMED {
        text += ", as --format json lists in full";
    }
    text
}

fn some_of(items: impl IntoIterator<Item: ToString, IntoIter: ExactSizeIterator>) -> String {
    let items = items.into_iter();
    let omitted = items.len().saturating_sub(MOST_NAMED);
    let mut names: Vec<String> = items.take(MOST_NAMED).map(|item| item.to_string()).collect();
    if omitted > 0 {
        names.push(format!("{omitted} more"));
    }
    listed(&names)
}

/// Lists the steps that lead to the advised settings, except those that end an outage.
pub fn advised(advice: &Advice, context: &Context<'_>) -> Vec<Step> {
    let Context { group, evidence, .. } = context;
    let now = group.settings;
    let new = advice.settings;
    let mut steps = Vec::new();

    let upgrade = if new.elr == now.elr { &[][..] } else { &evidence.steps_to_elr };
    for Pin { name, stated, .. } in &group.pins {
        let target = Target::new("", &stated.place);
        if target.place.is_empty() || upgrade.iter().all(|step| step.target != target) {
            let written = stated.spot.as_ref().map_or(*name, |spot| spot.name.as_str());
            let name = if evidence.is_from_files { written } else { name };
            let reason = "its old value withholds later fixes";
            steps.push(Step::new(&format!("raise {name}"), reason, target));
        }
    }

    for key in Key::all() {
        if key != Key::Elr {
            steps.extend(edits(key, new, context));
        } else if !upgrade.is_empty() {
            steps.extend_from_slice(upgrade);
        } else if new.elr != now.elr && !group.shows_elr {
            // No file can turn the ELR on.
            let setting = format!("set {}", new.show(key));
            let action = if evidence.is_from_files { ENABLE_ELR } else { &setting };
            steps.push(Step::new(action, WITHOUT_ELR, Target::default()));
        }
    }

    let by_zone = "a zone that fails should take few copies with it";
    let zones = |settings: Settings| settings.racks.into_iter().max();
    for Spot { name, target, .. } in evidence.racks.iter().filter(|_| zones(new) > zones(now)) {
        let action = format!("run brokers in three zones, and name each zone in {name}");
        steps.push(Step::new(&action, by_zone, Target::new("", &target.place)));
    }

    let mut for_each_topic = |action: String, reason| {
        if !context.has_other_topics || group.topics.is_empty() {
            return steps.push(Step::new(&action, reason, Target::default()));
        }
        let step =
            |topic: &str| Step::new(&format!("{action} for"), reason, Target::new(topic, ""));
        steps.extend(group.topics.keys().map(|topic| step(&shown(topic))));
    };
    if new.racks != now.racks {
        let action = format!("put the replicas in the zones {}", new.racks_value());
        for_each_topic(action, by_zone);
    }

    // An ISR below the min ISR is an outage, whose remedy already says to catch up.
    let is_urgent = |outage: &Outage| matches!(outage.kind, Kind::BelowMinIsr { .. });
    if new.out_of_sync != now.out_of_sync && !group.outages.iter().any(is_urgent) {
        let reason = "a replica that is out of sync lacks the newest records";
        for_each_topic(outage::catch_up(&group.lagging), reason);
    }

    // Storage that the files describe has steps of its own.
    let is_described = evidence.hazards.iter().any(|hazard| hazard.danger == Danger::LostLogs);
    if new.ephemeral != now.ephemeral && !is_described {
        let reason = "without that, a replaced pod comes back with an empty disk";
        steps.push(Step::new("use persistent storage", reason, Target::default()));
    }
    steps
}

/// Returns a step for each value of a setting that takes effect, and is less safe than the new one.
fn edits(key: Key, new: Settings, Context { group, evidence, .. }: &Context<'_>) -> Vec<Step> {
    let inherited = evidence.inherited.iter().filter(|_| group.inherits.contains(&key));
    let is_less_safe = |origin: &&Origin| origin.key == key && origin.safety < new.safety(key);

    let step = |origin: &Origin| Step {
        edit: Some((origin.clone(), new.safety(key))),
        ..origin.spot.step(&new.value(key), &reason(origin))
    };
    inherited.chain(&group.own).filter(is_less_safe).map(step).collect()
}

/// Says what is wrong with a value.
fn reason(&Origin { key, safety, .. }: &Origin) -> String {
    let copies = if safety == 1 { "1 copy".to_owned() } else { format!("{safety} copies") };
    match key {
        Key::Replicas => format!("without that, a record has only {copies}"),
        Key::MinIsr => format!("without that, a write can succeed with only {copies}"),
        Key::Acks if safety == 0 => "without that, a producer waits for no broker".to_owned(),
        Key::Acks => "without that, a write succeeds before any follower has it".to_owned(),
        Key::Unclean => "without that, a replica that lacks records can lead".to_owned(),
        Key::Elr => WITHOUT_ELR.to_owned(),
        Key::Flush => "without that, a power loss destroys what is not yet on disk".to_owned(),
    }
}

/// Joins the actions into one clause, in which all settings share one verb.
pub fn in_one_clause(changes: &[Change]) -> String {
    // Neighbouring actions with the same verb share a clause, which is that verb and its objects.
    let mut clauses = Vec::<(&str, Vec<&str>)>::new();
    for Change { action, .. } in changes {
        let (verb, object) = action.split_once(' ').unwrap_or((action, ""));
        match clauses.last_mut() {
            Some((last, objects)) if *last == verb => objects.push(object),
            _ => clauses.push((verb, vec![object])),
        }
    }

    let clauses = clauses.iter().map(|(verb, objects)| format!("{verb} {}", listed(objects)));
    clauses.collect::<Vec<_>>().join(", and ")
}
