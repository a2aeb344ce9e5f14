//! A drill, and the file format of drills.
//!
//! A drill starts with [`BROKERS`] replicas in sync. b1 leads, and has acknowledged record 1.
//!
//! The *recovery* is the list of operations that brings every broker back after the last step. A
//! cause names faults, or a user's rules as `own:(RULE)`.

use std::fmt;

use klog_trace::action::Node;
use serde::{Deserialize, Serialize};

use crate::operation::{CONTROLLER, Operation, describe, recovery, remedies};
use crate::prose::AT_ONCE;

pub const BROKERS: Node = 3;
pub const MIN_ISR: u8 = 2;
/// The most steps that a file may give a drill.
pub const MOST_STEPS: usize = 20;

const HEADER: &str = r#"{"format":"klog-drills","version":2}"#;
/// Version 1 lacks `cut`, `heal`, `drop-tail`, `record` and `returns`.
const HEADER_1: &str = r#"{"format":"klog-drills","version":1}"#;

/// What an operator can see of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Situation {
    pub leader: Option<Node>,
    /// Ascending. It is empty without a leader, because systems differ in whether they keep the
    /// last member, and for a system that has no ISR.
    pub isr: Vec<Node>,
    /// The records that were acknowledged, ascending.
    pub acknowledged: Vec<u8>,
}

impl Situation {
    pub fn new(leader: Option<Node>, mut isr: Vec<Node>, acknowledged: Vec<u8>) -> Self {
        if leader.is_none() {
            isr.clear();
        }
        isr.sort_unstable();
        Self { leader, isr, acknowledged }
    }

    /// Whether a drill that expects this can go on in `actual`. An acknowledgement that comes
    /// sooner than expected is no obstacle.
    pub fn allows(&self, actual: &Self) -> bool {
        self.leader == actual.leader
            && self.isr == actual.isr
            && self.acknowledged.iter().all(|record| actual.acknowledged.contains(record))
    }
}

impl fmt::Display for Situation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(leader) = self.leader else { return write!(f, "there is no leader") };
        if self.isr.is_empty() {
            return write!(f, "b{leader} leads");
        }
        let isr: Vec<String> = self.isr.iter().map(|member| format!("b{member}")).collect();
        write!(f, "b{leader} leads with ISR {{{}}}", isr.join(", "))
    }
}

/// An operation, and what to wait for after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    #[serde(rename = "do")]
    pub operation: Operation,
    /// Whether this pause or kill follows an acknowledgement, or another such step, without a
    /// delay. It then comes before the next checkpoint.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub at_once: bool,
    /// The situations on the way to the loss.
    pub then: Vec<Situation>,
    /// The other situations that a system without the drill's faults can be in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub or: Vec<Situation>,
}

impl Step {
    /// Describes the step at this index, given the operations of its drill.
    pub fn describe(&self, operations: &[Operation], at: usize) -> String {
        let mut text = describe(operations, at);
        if self.at_once {
            text.insert_str(text.find(',').unwrap_or(text.len()), AT_ONCE);
        }
        text
    }
}

/// How a client learned of a record that is later lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Promise {
    Acknowledged,
    /// A consumer read the record, which was never acknowledged.
    Read,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Drill {
    pub name: String,
    pub loses: Promise,
    /// The record that the model loses. The loss of another one has another cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<u8>,
    /// Each entry is a set of faults and rules with which the steps lose a record.
    pub causes: Vec<Vec<String>>,
    pub steps: Vec<Step>,
    /// After a total outage, the order in which the brokers return. Any of them may then lead.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub returns: Vec<Node>,
}

impl Drill {
    pub fn operations(&self) -> Vec<Operation> {
        self.steps.iter().map(|step| step.operation).collect()
    }

    pub fn recovery(&self) -> Vec<Operation> {
        recovery(&self.operations(), &self.returns)
    }

    /// Describes each step, and then those that bring the brokers back.
    pub fn describe_steps(&self) -> Vec<String> {
        let operations = [self.operations(), self.recovery()].concat();
        let describe_at = |index: usize| match self.steps.get(index) {
            Some(step) => step.describe(&operations, index),
            None => describe(&operations, index),
        };
        (0..operations.len()).map(describe_at).collect()
    }

    pub fn has_optional_step(&self) -> bool {
        self.steps.iter().any(|step| step.operation.is_optional())
    }

    /// Whether a broker that is paused or cut off becomes the leader on the way to the loss.
    pub fn elects_silent_broker(&self) -> bool {
        let operations = self.operations();
        (1..self.steps.len()).any(|index| {
            // A step's `then` lists every situation that can follow it. The broker must lead in all
            // of them after this step, and in none before it.
            let has_led =
                |broker| self.steps[index - 1].then.iter().any(|before| before.leader == broker);
            let must_lead =
                |broker| self.steps[index].then.iter().all(|after| after.leader == broker);
            // A broker whose remedy is no start is still running, so it is paused or cut off.
            let silent = remedies(&operations[..=index])
                .into_iter()
                .filter(|remedy| !matches!(remedy, Operation::Start(_)));
            silent.map(Operation::broker).any(|broker| must_lead(broker) && !has_led(broker))
        })
    }

    pub fn moves_leadership(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.operation, Operation::Move(_)))
    }

    /// Lists the causes as a phrase.
    pub fn explanation(&self) -> String {
        if self.causes.is_empty() {
            return "no known fault".into();
        }

        let in_words = |change: &String| {
            let rule = change.strip_prefix("own:(").and_then(|rule| rule.strip_suffix(')'));
            match rule {
                Some(rule) => format!("the rule '{rule}'"),
                None => change.clone(),
            }
        };
        let phrase =
            |cause: &Vec<String>| cause.iter().map(in_words).collect::<Vec<_>>().join(" with ");
        self.causes.iter().map(phrase).collect::<Vec<_>>().join(", or ")
    }

    fn validate(&self) -> Result<(), String> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-.+".contains(c);
        if !self.name.starts_with(|c: char| c.is_ascii_alphanumeric())
            || !self.name.chars().all(is_plain)
        {
            return Err("a drill's name has only letters, digits and - . +".into());
        }
        if self.steps.len() > MOST_STEPS {
            return Err(format!("a drill has at most {MOST_STEPS} steps"));
        }
        if self.steps.iter().any(|step| step.then.is_empty()) {
            return Err("a step has no situation to wait for".into());
        }

        // Every broker that the drill mentions must exist.
        let situations = self.steps.iter().flat_map(|step| step.then.iter().chain(&step.or));
        let awaited =
            situations.flat_map(|situation| situation.leader.iter().chain(&situation.isr));
        let named = self.steps.iter().filter_map(|step| step.operation.broker());
        let peers = self.steps.iter().filter_map(|step| match step.operation {
            Operation::Cut(link) | Operation::Heal(link) => {
                link.peer.filter(|peer| *peer != CONTROLLER)
            }
            _ => None,
        });

        let mut brokers = named.chain(peers).chain(awaited.chain(&self.returns).copied());
        match brokers.find(|broker| !(1..=BROKERS).contains(broker)) {
            Some(broker) => Err(format!("there is no broker {broker}")),
            None => Ok(()),
        }
    }
}

/// Describes what has changed between two situations. The text is empty if nothing has.
pub fn change(before: &Situation, after: &Situation) -> String {
    let mut changes = Vec::new();
    if before.leader != after.leader || before.isr != after.isr {
        changes.push(after.to_string());
    }
    for record in &after.acknowledged {
        if !before.acknowledged.contains(record) {
            changes.push(format!("r{record} is acknowledged"));
        }
    }
    changes.join("; ")
}

/// Returns the text of a file: a header, and one drill on each line.
pub fn to_text(drills: &[Drill]) -> String {
    let lines = drills.iter().map(|drill| serde_json::to_string(drill).expect("plain data"));
    [HEADER.to_owned()].into_iter().chain(lines).map(|line| line + "\n").collect()
}

/// Parses a file. An error names the line.
pub fn parse(text: &str) -> Result<Vec<Drill>, String> {
    let refusal = |number: usize, what: &str| {
        format!("line {number}: {what}; write the file again with `check drill --write`")
    };
    let json = |line: &str| serde_json::from_str::<serde_json::Value>(line).ok();

    let mut lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let (number, header) = lines.next().unwrap_or((1, ""));
    if ![json(HEADER), json(HEADER_1)].contains(&json(header)) {
        return Err(refusal(number, &format!("expected {HEADER}")));
    }

    let mut drills: Vec<Drill> = Vec::new();
    for (number, line) in lines {
        let drill: Drill = serde_json::from_str(line).map_err(|error| {
            let problem = klog_trace::json::problem(&error);
            refusal(number, &format!("column {}: {problem}", error.column()))
        })?;
        drill.validate().map_err(|what| refusal(number, &what))?;
        if drills.iter().any(|earlier| earlier.name == drill.name) {
            return Err(refusal(number, &format!("a second drill is named {}", drill.name)));
        }
        drills.push(drill);
    }
    Ok(drills)
}

#[cfg(test)]
mod tests {
    use super::Operation::Kill;
    use super::*;

    #[test]
    fn a_bad_file_is_refused_with_its_line() {
        let drill = |name: &str, step: &str| {
            let then = r#"[{"leader":null,"isr":[],"acknowledged":[]}]"#;
            let steps = format!(r#"[{{"do":{step},"then":{then}}}]"#);
            format!(r#"{{"name":"{name}","loses":"read","causes":[],"steps":{steps}}}"#)
        };
        let good = drill("a", r#"{"kill":3}"#);
        assert_eq!(parse(&format!("{HEADER}\r\n\r\n{good}")).unwrap()[0].operations(), [Kill(3)]);
        for (line, what) in [
            (drill("b", r#"{"kill":4}"#), "there is no broker 4"),
            (drill("b", r#""dance""#), "unknown variant `dance`"),
            (drill("../b", r#""read""#), "only letters"),
            (good.clone(), "a second drill is named a"),
        ] {
            let error = parse(&format!("{HEADER}\n{good}\n{line}")).unwrap_err();
            assert!(error.starts_with("line 3: ") && error.contains(what), "{error}");
        }
        assert!(parse("").unwrap_err().starts_with("line 1: expected"));
    }
}
