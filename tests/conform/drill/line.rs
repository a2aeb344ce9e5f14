//! A drill as one line of steps, such as `cut follower, write!, kill leader, wait`.

use std::fmt;
use std::time::Duration;

use klog_check::names::shown;
use klog_drill::operation::{Link, Operation};
use klog_terms::action::Node;
use serde::{Serialize, Serializer};

use super::roles::Role;

const MOST_STEPS: usize = 100;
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

    pub fn harms_disk(self) -> bool {
        matches!(self, Self::ReplaceDisk | Self::DropTail)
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
    fn has(self, test: fn(Verb) -> bool) -> bool {
        matches!(self.act, Act::On { verb, .. } if test(verb))
    }
}

impl Line {
    /// An error names the step.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut line = Self::default();
        let parts = text.split([',', ';', '\n']).map(str::trim).filter(|part| !part.is_empty());
        for (number, part) in (1..).zip(parts) {
            line.add(part).map_err(|why| format!("step {number} (`{}`) {why}", shown(part)))?;
        }
        if line.steps.is_empty() {
            return Err("there is no step; try 'write, kill leader, wait'".into());
        }
        Ok(line)
    }

    fn add(&mut self, part: &str) -> Result<(), String> {
        if self.steps.len() == MOST_STEPS {
            return Err(format!("is one too many; a line has at most {MOST_STEPS} steps"));
        }
        let text = part.replace('!', " ").to_lowercase();
        let act = match text.split_whitespace().collect::<Vec<_>>()[..] {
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
        self.steps.push(Step { act, is_hurried: part.contains('!') });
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

    /// The most steps from a failure to the last return before the next wait. A session must
    /// outlast them.
    pub fn longest_silence(&self) -> usize {
        let silence = |steps: &[Step]| {
            let paused = steps
                .iter()
                .position(|step| step.has(|verb| matches!(verb, Verb::Pause | Verb::Cut)));
            let killed = steps
                .iter()
                .position(|step| step.has(|verb| verb == Verb::Kill || verb.harms_disk()));
            let back = steps.iter().rposition(|step| step.has(Verb::is_return));
            let restart = killed.zip(back).map(|(killed, back)| back.saturating_sub(killed));
            paused.map(|paused| steps.len() - paused).max(restart)
        };
        self.steps.split(|step| step.act == Act::Wait).filter_map(silence).max().unwrap_or(0)
    }
}

fn on_broker(words: &[&str]) -> Result<Act, String> {
    let Some(verb) = words.first().and_then(|word| meaning(&VERBS, word)) else {
        return Err(format!("is unknown; use write, read, wait, sleep, {}", listed(&VERBS)));
    };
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
    let (digits, unit) =
        word.strip_suffix("ms").map_or((word.trim_end_matches('s'), 1.0), |digits| (digits, 0.001));
    let number = digits.parse::<f64>().ok().map(|number| number * unit);
    let number = number.filter(|number| (0.001..=MOST_SECONDS).contains(number));
    let time = number.map(|number| Duration::from_millis((number * 1000.0).round() as u64));
    time.ok_or_else(|| format!("needs a time from 0.001s to {MOST_SECONDS}s"))
}

fn meaning<T: Copy>(table: &[(&str, T)], word: &str) -> Option<T> {
    table.iter().find(|entry| entry.0 == word).map(|entry| entry.1)
}

fn word<T: PartialEq>(table: &[(&'static str, T)], meaning: &T) -> &'static str {
    table.iter().find(|entry| entry.1 == *meaning).expect("a complete table").0
}

fn listed<T>(table: &[(&str, T)]) -> String {
    table.iter().map(|entry| entry.0).collect::<Vec<_>>().join(", ")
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
                peer.iter().try_for_each(|peer| write!(f, " from {}", word(&ROLES, peer)))?;
            }
        }
        f.write_str(if self.is_hurried { "!" } else { "" })
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let session = self.session.map(|time| format!("session {}s", time.as_secs_f32()));
        let parts = session.into_iter().chain(self.steps.iter().map(Step::to_string));
        f.write_str(&parts.collect::<Vec<_>>().join(", "))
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
            (&"write,".repeat(101), "at most 100"),
        ] {
            let error = Line::parse(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
