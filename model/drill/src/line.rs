//! A drill as one line of steps, such as `cut follower, write!, kill leader, wait`.
//!
//! A line names each broker by its *role*, such as `leader` or `other`, because real systems number
//! and elect their brokers differently. A `!` makes a step hurried. `session 10s` at the start sets
//! the session timeout.

use std::fmt;
use std::time::Duration;

use klog_trace::action::Node;
use serde::{Serialize, Serializer};

use crate::drill::{BROKERS, Drill};
use crate::operation::{Link, Operation};
use crate::roles::{Role, Roles};
use crate::{prose, timing};

pub const MOST_STEPS: usize = 100;
const MOST_SECONDS: f64 = 3600.0;

/// What a step does to a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Pause,
    Resume,
    Kill,
    Stop,
    Start,
    Cut,
    Heal,
    ReplaceDisk,
    DropTail,
    Move,
    /// Heals, resumes or starts it, as needed.
    Back,
}

const VERBS: [(&str, Verb); 11] = [
    ("pause", Verb::Pause),
    ("resume", Verb::Resume),
    ("kill", Verb::Kill),
    ("stop", Verb::Stop),
    ("start", Verb::Start),
    ("cut", Verb::Cut),
    ("heal", Verb::Heal),
    ("replace-disk", Verb::ReplaceDisk),
    ("drop-tail", Verb::DropTail),
    ("move", Verb::Move),
    ("back", Verb::Back),
];

const ROLES: [(&str, Role); 11] = [
    ("leader", Role::Leader),
    ("follower", Role::Follower),
    ("other", Role::Other),
    ("followers", Role::Followers),
    ("all", Role::All),
    ("oldest", Role::Oldest),
    ("newest", Role::Newest),
    ("b1", Role::Initial(1)),
    ("b2", Role::Initial(2)),
    ("b3", Role::Initial(3)),
    ("controller", Role::Controller),
];

impl Verb {
    pub fn of(operation: Operation) -> Option<Self> {
        meaning(&VERBS, operation.name())
    }

    pub fn is_return(self) -> bool {
        matches!(self, Self::Resume | Self::Start | Self::Heal | Self::Back)
    }

    pub fn damages_disk(self) -> bool {
        matches!(self, Self::ReplaceDisk | Self::DropTail)
    }

    pub fn kills(self) -> bool {
        self == Self::Kill || self.damages_disk()
    }

    /// Whether the broker falls silent, although nobody can tell that before its session ends.
    pub fn holds_session(self) -> bool {
        matches!(self, Self::Pause | Self::Cut)
    }

    /// The operation on this broker, unless that depends on why it is away.
    pub fn on(self, broker: Node, peer: Option<Node>) -> Option<Operation> {
        Some(match self {
            Self::Pause => Operation::Pause(broker),
            Self::Kill => Operation::Kill(broker),
            Self::Stop => Operation::Stop(broker),
            Self::Cut => Operation::Cut(Link::new(broker, peer)),
            Self::ReplaceDisk => Operation::ReplaceDisk(broker),
            Self::DropTail => Operation::DropTail(broker),
            Self::Move => Operation::Move(broker),
            Self::Resume | Self::Start | Self::Heal | Self::Back => return None,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    Write,
    Read,
    Wait,
    Sleep(Duration),
    On { verb: Verb, role: Role, peer: Option<Role> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    pub act: Act,
    /// Whether the next step follows at once.
    pub is_hurried: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Line {
    pub session: Option<Duration>,
    pub steps: Vec<Step>,
}

impl Step {
    pub fn has(self, test: fn(Verb) -> bool) -> bool {
        matches!(self.act, Act::On { verb, .. } if test(verb))
    }
}

impl Line {
    /// The line that takes a drill's steps with the same timing, and brings its brokers back.
    pub fn of(drill: &Drill, pace: Duration) -> Self {
        let mut roles = Roles::new((1..=BROKERS).collect());
        let mut line = Self::default();

        for (index, operation) in drill.operations().into_iter().chain(drill.recovery()).enumerate()
        {
            let is_hurried = drill.steps.get(index + 1).is_some_and(|next| next.at_once);
            line.steps.push(Step { act: roles.act(operation), is_hurried });
            // A role depends on what has happened. For example, after `kill leader` and an
            // election, `leader` means the successor.
            roles.note(operation);

            // Nobody looks at the cluster between two failures that come at once.
            let is_seen = !(is_hurried && operation.silences());
            let elected = drill.steps.get(index).and_then(|step| step.then[0].leader);
            if is_seen && let Some(elected) = elected {
                roles.leader = elected;
            }
        }

        // Name the session timeout only if the line's own steps would imply another. A silence is
        // the number of steps for which an absent broker must keep its session, and the timeout is
        // computed from the longest.
        let silence = drill.longest_silence();
        if silence != line.longest_silence() {
            line.session = Some(timing::session(silence, pace));
        }
        line
    }

    /// An error names the step.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut line = Self::default();
        let parts = text.split([',', ';', '\n']).map(str::trim);
        let parts = parts.filter(|part| !part.is_empty() && !prose::is_remark(part));
        for (number, part) in (1..).zip(parts) {
            line.add(part).map_err(|why| format!("step {number} (`{}`) {why}", shown(part)))?;
        }
        if line.steps.is_empty() {
            return Err("there is no step; try 'write, kill leader, wait'".into());
        }
        Ok(line)
    }

    /// Adds one typed step. An error is the rest of a sentence that begins with that step.
    fn add(&mut self, part: &str) -> Result<(), String> {
        if self.steps.len() == MOST_STEPS {
            return Err(format!("is one too many; a line has at most {MOST_STEPS} steps"));
        }
        let is_hurried = part.contains('!');
        let text = part.replace('!', " ").to_lowercase();

        // Tables write `at once` after a step, which is like a `!` on the step before it.
        let text = match (text.trim_end().strip_suffix(prose::AT_ONCE), self.steps.last_mut()) {
            (Some(step), Some(previous)) => {
                previous.is_hurried = true;
                step
            }
            (Some(_), None) => return Err("follows no step; leave `at once` out".into()),
            (None, _) => &text,
        };

        let words: Vec<&str> = text.split_whitespace().collect();
        // The wording of a table, such as `replace b1's disk`, is accepted too. A session timeout
        // is no step, and is allowed only while the line is still empty.
        let act = match prose::as_typed(&words)[..] {
            ["session", ..] if is_hurried => {
                return Err("is a setting, and takes no time; leave the ! out".into());
            }
            ["session", time] | ["session", time, "s"] if *self == Self::default() => {
                self.session = Some(seconds(time)?);
                return Ok(());
            }
            ["session", ..] => return Err("must come first, as in 'session 10s, write'".into()),
            ["write"] => Act::Write,
            ["read"] => Act::Read,
            ["wait"] => Act::Wait,
            ["sleep", time] | ["sleep", time, "s"] => Act::Sleep(seconds(time)?),
            ["sleep" | "wait", ..] => {
                return Err("is neither 'wait' nor a time, as in 'sleep 5s'".into());
            }
            [word @ ("write" | "read"), ..] => {
                return Err(format!("has too many words; `{word}` takes none"));
            }
            ref words => on_broker(words)?,
        };
        self.steps.push(Step { act, is_hurried });
        Ok(())
    }

    /// The operations that a driver needs for these steps.
    pub fn needs(&self) -> Vec<Operation> {
        let need = |step: &Step| match step.act {
            Act::On { verb, .. } => verb.on(1, None),
            _ => None,
        };
        self.steps.iter().filter_map(need).collect()
    }

    /// Whether the brokers are to return at once after the last step.
    pub fn ends_hurried(&self) -> bool {
        self.steps.last().is_some_and(|last| last.is_hurried)
    }

    /// The flag with which `conform drill` takes these steps, in lines of this width.
    pub fn as_flag(&self, width: usize) -> String {
        let flag = "  --steps ";
        format!("{flag}{}\n", self.quoted(flag.len(), width))
    }

    /// The line as a quoted argument of a shell, which begins in column `start`. Where it would
    /// pass `width`, it goes on in the same column of the next line. A shell and [`Self::parse`]
    /// both accept that.
    fn quoted(&self, start: usize, width: usize) -> String {
        let mut text = String::from("'");
        let mut column = start + 1;

        for (index, part) in self.parts().iter().enumerate() {
            if index > 0 && column + part.len() + ", ,".len() > width {
                column = start + 1;
                text = text + ",\n" + &" ".repeat(column);
            } else if index > 0 {
                column += 2;
                text += ", ";
            }
            column += part.len();
            text += part;
        }
        text + "'"
    }

    fn parts(&self) -> Vec<String> {
        let session = self.session.map(|time| format!("session {}s", time.as_secs_f32()));
        session.into_iter().chain(self.steps.iter().map(Step::to_string)).collect()
    }
}

/// Makes typed text fit into an error's one line.
fn shown(typed: &str) -> String {
    typed.chars().take(60).map(|c| if c.is_control() { '?' } else { c }).collect()
}

/// Parses a step that acts on a broker: a verb, a role, and perhaps `from` and a peer.
fn on_broker(words: &[&str]) -> Result<Act, String> {
    let Some(verb) = words.first().and_then(|word| meaning(&VERBS, word)) else {
        return Err(format!("is unknown; use write, read, wait, sleep, {}", listed(&VERBS)));
    };
    // The last role is the controller, which can only be a peer.
    let brokers = &ROLES[..ROLES.len() - 1];
    let Some(role) = words.get(1).and_then(|word| meaning(brokers, word)) else {
        return Err(format!("names no broker; use one of {}", listed(brokers)));
    };
    let peer = match (verb, &words[2..]) {
        (_, []) => None,
        (Verb::Cut | Verb::Heal, ["from", peer]) => {
            let unknown = || format!("names no peer; use one of {}", listed(&ROLES));
            Some(meaning(&ROLES, peer).ok_or_else(unknown)?)
        }
        _ => return Err("has too many words; put a comma between steps".into()),
    };
    Ok(Act::On { verb, role, peer })
}

fn seconds(word: &str) -> Result<Duration, String> {
    let (digits, unit) = match word.strip_suffix("ms") {
        Some(digits) => (digits, 0.001),
        None => (word.trim_end_matches('s'), 1.0),
    };
    match digits.parse::<f64>().map(|number| number * unit) {
        Ok(seconds) if (0.001..=MOST_SECONDS).contains(&seconds) => {
            Ok(Duration::from_millis((seconds * 1000.0).round() as u64))
        }
        _ => Err(format!("needs a time from 0.001s to {MOST_SECONDS}s")),
    }
}

fn meaning<T: Copy>(table: &[(&str, T)], word: &str) -> Option<T> {
    let &(_, meaning) = table.iter().find(|(known, _)| *known == word)?;
    Some(meaning)
}

fn word<T: PartialEq>(table: &[(&'static str, T)], meaning: &T) -> &'static str {
    let (word, _) = table.iter().find(|(_, known)| known == meaning).expect("a complete table");
    word
}

fn listed<T>(table: &[(&str, T)]) -> String {
    table.iter().map(|(word, _)| *word).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.act {
            Act::Write => write!(f, "write")?,
            Act::Read => write!(f, "read")?,
            Act::Wait => write!(f, "wait")?,
            Act::Sleep(time) => write!(f, "sleep {}s", time.as_secs_f32())?,
            Act::On { verb, role, peer } => {
                write!(f, "{} {}", word(&VERBS, verb), word(&ROLES, role))?;
                if let Some(peer) = peer {
                    write!(f, " from {}", word(&ROLES, peer))?;
                }
            }
        }
        f.write_str(if self.is_hurried { "!" } else { "" })
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.parts().join(", "))
    }
}

impl Serialize for Line {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue;
    use crate::operation::{CONTROLLER, describe};

    const PACE: Duration = Duration::from_millis(timing::PACE_MS);

    /// Takes a line on a cluster that elects as the drill's situation number `choice` says, and
    /// requires the drill's operations with the drill's haste.
    fn assert_takes(line: &Line, drill: &Drill, choice: usize) {
        let operations = [drill.operations(), drill.recovery()].concat();
        assert_eq!(line.steps.len(), operations.len(), "{}: {line}", drill.name);

        let mut roles = Roles::new(vec![1, 2, 3]);
        for (index, (step, operation)) in line.steps.iter().zip(operations).enumerate() {
            let is_hurried = drill.steps.get(index + 1).is_some_and(|next| next.at_once);
            assert_eq!(roles.operations(step.act), [operation], "{}: {line}", drill.name);
            assert_eq!(step.is_hurried, is_hurried, "{}: {line}", drill.name);

            roles.note(operation);
            let is_seen = !(is_hurried && operation.silences());
            if let Some(taken) = drill.steps.get(index).filter(|_| is_seen) {
                let situation = &taken.then[choice % taken.then.len()];
                roles.leader = situation.leader.unwrap_or(roles.leader);
            }
        }
    }

    #[test]
    fn each_stored_drill_is_typed_back_with_its_brokers_and_its_timing() {
        for drill in catalogue::stored() {
            let printed = Line::of(&drill, PACE).quoted(10, 60);
            assert!(printed.lines().skip(1).all(|row| row.len() <= 60), "{printed}");

            let line = Line::parse(printed.trim_matches('\'')).unwrap();
            for choice in 0..8 {
                assert_takes(&line, &drill, choice);
            }

            let session = line.session.unwrap_or(timing::session(line.longest_silence(), PACE));
            assert_eq!(session, timing::session(drill.longest_silence(), PACE), "{}", drill.name);
        }
    }

    #[test]
    fn the_prose_of_a_table_is_typed_back() {
        for drill in catalogue::stored() {
            assert_takes(&Line::parse(&drill.describe_steps().join("\n")).unwrap(), &drill, 0);
        }

        let links = [Link::new(2, Some(3)), Link::new(1, Some(CONTROLLER))];
        let prose = links.map(|link| describe(&[Operation::Cut(link)], 0)).join(", ");
        assert_eq!(Line::parse(&prose), Line::parse("cut b2 from b3, cut b1 from controller"));
    }

    #[test]
    fn a_session_outlasts_the_restart_after_a_last_hurried_step() {
        let silence = |text| Line::parse(text).unwrap().longest_silence();
        assert_eq!(silence("replace-disk leader!"), silence("replace-disk leader!, start leader"));
        assert_eq!(silence("replace-disk leader!"), 1);
        assert_eq!(silence("replace-disk leader"), 0);
    }

    #[test]
    fn a_line_is_printed_as_it_is_read() {
        let clean = "session 10.8s, cut leader from controller, write!, sleep 2s, back all";
        let typed =
            " Session 10.8 s;cut  leader from controller\r\nWRITE !, sleep 2000ms, back all,";
        assert_eq!(Line::parse(typed).unwrap().to_string(), clean);
        assert_eq!(Line::parse(clean), Line::parse(typed));
    }

    #[test]
    fn a_bad_line_is_refused_with_its_step() {
        for (text, part) in [
            (" , ", "there is no step"),
            ("write, dance", "step 2 (`dance`) is unknown"),
            ("!", "is unknown"),
            ("kill controller", "names no broker"),
            ("kill leader wait", "put a comma"),
            ("cut leader from b4", "names no peer"),
            ("sleep NaN", "needs a time"),
            ("write, session 3s", "must come first"),
            ("session 3s!, write", "leave the ! out"),
            ("kill b1 at once", "follows no step"),
            ("write twice", "has too many words"),
            (&"write,".repeat(101), "at most 100"),
        ] {
            let error = Line::parse(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
