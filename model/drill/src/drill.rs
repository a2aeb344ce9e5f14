//! A drill, and the file format of drills.
//!
//! A drill starts with [`BROKERS`] replicas in sync. b1 leads, and has acknowledged record 1.

use std::fmt;

use klog_terms::action::Node;
use serde::{Deserialize, Serialize};

pub const BROKERS: Node = 3;
pub const MIN_ISR: u8 = 2;
/// The most steps that a file may give a drill.
pub const MOST_STEPS: usize = 20;

const HEADER: &str = r#"{"format":"klog-drills","version":1}"#;

/// Something that an operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Operation {
    /// Sends the next record to the leader with acks=all, and never retries it.
    Write,
    /// Reads everything from the leader.
    Read,
    /// SIGSTOP. The broker keeps its session unless a [`Self::Wait`] comes before it resumes.
    Pause(Node),
    Resume(Node),
    /// SIGKILL. Some systems notice that at once, so the session may end before a [`Self::Wait`].
    Kill(Node),
    /// SIGTERM, for a controlled shutdown.
    Stop(Node),
    /// Starts a broker whose session has ended.
    Start(Node),
    /// Empties the disk of a killed broker.
    ReplaceDisk(Node),
    /// Asks the controller to elect this member of the ISR.
    Move(Node),
    /// Waits until the sessions of all paused and killed brokers have expired.
    Wait,
}

impl Operation {
    pub fn broker(self) -> Option<Node> {
        match self {
            Self::Write | Self::Read | Self::Wait => None,
            Self::Pause(broker)
            | Self::Resume(broker)
            | Self::Kill(broker)
            | Self::Stop(broker)
            | Self::Start(broker)
            | Self::ReplaceDisk(broker)
            | Self::Move(broker) => Some(broker),
        }
    }

    /// Whether the broker falls silent, and writes no further checkpoint.
    pub fn silences(self) -> bool {
        matches!(self, Self::Pause(_) | Self::Kill(_))
    }

    /// The name of this operation if it is a failure.
    pub fn failure(self) -> Option<&'static str> {
        let is_harmless = matches!(
            self,
            Self::Write | Self::Read | Self::Wait | Self::Resume(_) | Self::Start(_)
        );
        (!is_harmless).then(|| self.name())
    }

    /// The name in a file, and in the driver protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "read",
            Self::Pause(_) => "pause",
            Self::Resume(_) => "resume",
            Self::Kill(_) => "kill",
            Self::Stop(_) => "stop",
            Self::Start(_) => "start",
            Self::ReplaceDisk(_) => "replace-disk",
            Self::Move(_) => "move",
            Self::Wait => "wait",
        }
    }

    #[must_use]
    pub fn renamed(self, rename: impl Fn(Node) -> Node) -> Self {
        match self {
            Self::Write | Self::Read | Self::Wait => self,
            Self::Pause(broker) => Self::Pause(rename(broker)),
            Self::Resume(broker) => Self::Resume(rename(broker)),
            Self::Kill(broker) => Self::Kill(rename(broker)),
            Self::Stop(broker) => Self::Stop(rename(broker)),
            Self::Start(broker) => Self::Start(rename(broker)),
            Self::ReplaceDisk(broker) => Self::ReplaceDisk(rename(broker)),
            Self::Move(broker) => Self::Move(rename(broker)),
        }
    }
}

/// Returns the operations that bring every broker back after these.
pub fn recovery(operations: &[Operation]) -> Vec<Operation> {
    let last_signal = |broker| {
        let is_signal = |operation: &&Operation| {
            operation.broker() == Some(broker)
                && !matches!(operation, Operation::Move(_) | Operation::ReplaceDisk(_))
        };
        operations.iter().rfind(is_signal).copied()
    };
    let (mut resumes, mut starts) = (Vec::new(), Vec::new());
    for broker in 1..=BROKERS {
        match last_signal(broker) {
            Some(Operation::Pause(_)) => resumes.push(Operation::Resume(broker)),
            Some(Operation::Kill(_) | Operation::Stop(_)) => starts.push(Operation::Start(broker)),
            _ => {}
        }
    }
    let mut since_wait = operations.iter().rev().take_while(|done| **done != Operation::Wait);
    let has_session = since_wait.any(|done| matches!(done, Operation::Kill(_)));
    resumes.into_iter().chain(has_session.then_some(Operation::Wait)).chain(starts).collect()
}

/// What an operator can see of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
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
        isr.retain(|_| leader.is_some());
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
#[non_exhaustive]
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
            text.insert_str(text.find(',').unwrap_or(text.len()), " at once");
        }
        text
    }
}

/// How a client learned of a record that is later lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Promise {
    Acknowledged,
    /// A consumer read the record, which was never acknowledged.
    Read,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Drill {
    pub name: String,
    pub loses: Promise,
    /// Each entry is a set of faults and rules with which the steps lose a record.
    pub causes: Vec<Vec<String>>,
    pub steps: Vec<Step>,
}

impl Drill {
    pub fn operations(&self) -> Vec<Operation> {
        self.steps.iter().map(|step| step.operation).collect()
    }

    pub fn moves_leadership(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.operation, Operation::Move(_)))
    }

    /// Lists the causes as a phrase.
    pub fn explanation(&self) -> String {
        let causes = self.causes.iter().map(|cause| cause.join(" with "));
        causes.collect::<Vec<_>>().join(", or ")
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
        let situations = self.steps.iter().flat_map(|step| step.then.iter().chain(&step.or));
        let awaited =
            situations.flat_map(|situation| situation.leader.iter().chain(&situation.isr));
        let named = self.steps.iter().filter_map(|step| step.operation.broker());
        let mut brokers = named.chain(awaited.copied());
        match brokers.find(|broker| !(1..=BROKERS).contains(broker)) {
            Some(broker) => Err(format!("there is no broker {broker}")),
            None => Ok(()),
        }
    }
}

/// Describes the operation at this index, which depends on those around it.
pub fn describe(operations: &[Operation], at: usize) -> String {
    let (before, after) = operations.split_at(at);
    match after[0] {
        Operation::Write => {
            let earlier = before.iter().filter(|done| **done == Operation::Write).count();
            format!("write r{}", earlier + 2)
        }
        Operation::Read => "read".into(),
        Operation::Pause(broker) => {
            let ends = [Operation::Resume(broker), Operation::Kill(broker)];
            let mut paused = after.iter().take_while(|later| !ends.contains(later));
            if paused.any(|later| *later == Operation::Wait) {
                format!("pause b{broker}, whose session will expire")
            } else {
                format!("pause b{broker}, which keeps its session")
            }
        }
        Operation::Resume(broker) => format!("resume b{broker}"),
        Operation::Kill(broker) => format!("kill b{broker}"),
        Operation::Stop(broker) => format!("stop b{broker}"),
        Operation::Start(broker) => format!("start b{broker}"),
        Operation::ReplaceDisk(broker) => format!("replace b{broker}'s disk"),
        Operation::Move(broker) => format!("move the leadership to b{broker}"),
        Operation::Wait => "wait for sessions to expire".into(),
    }
}

/// Describes what has changed between two situations. The text is empty if nothing has.
pub fn change(before: &Situation, after: &Situation) -> String {
    let has_moved = (before.leader, &before.isr) != (after.leader, &after.isr);
    let news = after.acknowledged.iter().filter(|record| !before.acknowledged.contains(record));
    let news = news.map(|record| format!("r{record} is acknowledged"));
    has_moved.then(|| after.to_string()).into_iter().chain(news).collect::<Vec<_>>().join("; ")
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
    if json(header) != json(HEADER) {
        return Err(refusal(number, &format!("expected {HEADER}")));
    }
    let mut drills: Vec<Drill> = Vec::new();
    for (number, line) in lines {
        let drill: Drill = serde_json::from_str(line).map_err(|error| {
            refusal(number, &error.to_string().replace(" at line 1 column", " at column"))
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
    use super::Operation::{Kill, Move, Pause, ReplaceDisk, Resume, Start, Stop, Wait};
    use super::*;

    #[test]
    fn the_recovery_resumes_then_waits_then_starts() {
        assert_eq!(recovery(&[Pause(2), Resume(2), Stop(1), Start(1)]), []);
        assert_eq!(recovery(&[Kill(1), Pause(3), Move(3)]), [Resume(3), Wait, Start(1)]);
        assert_eq!(recovery(&[Pause(2), Kill(2), Wait, ReplaceDisk(2)]), [Start(2)]);
    }

    #[test]
    fn a_pause_says_whether_the_session_expires() {
        let operations = [Pause(2), Pause(3), Resume(2), Wait];
        assert_eq!(describe(&operations, 0), "pause b2, which keeps its session");
        assert_eq!(describe(&operations, 1), "pause b3, whose session will expire");
    }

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
