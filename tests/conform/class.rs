//! The class of a step: what the protocol decided it by, and what came of it.
//!
//! Two steps of one class differ in numbers alone. What is compared are the facts that rules ask
//! for ([`Class::of`]), each reduced to what it makes a difference by: which of two epochs is the
//! newer one, not how large they are.

mod read;

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;

use klog_model::row::{Row as _, Whole};
use klog_model::system::Outcome;
use klog_trace::action::Node;
use klog_trace::view::Outcome as Fate;
use klog_trace::{Acks, Action, BrokerView, Image, Life, Role};

use read::{Read, says};

/// Facts that have one of a few values, each with its word.
macro_rules! facts {
    ($($(#[$what:meta])* $fact:ident { $($value:ident = $word:literal,)* })*) => { $(
        $(#[$what])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        enum $fact { $($value),* }

        impl $fact {
            const WORDS: &[&str] = &[$($word),*];

            fn word(self) -> &'static str {
                Self::WORDS[self as usize]
            }
        }
    )* };
}

facts! {
    /// What a broker is.
    Part {
        Leader = "leader",
        Follower = "follower",
        Leaderless = "follower of nobody",
        New = "without metadata",
        Crashed = "crashed",
        PowerLost = "without power",
        Stopped = "stopped",
    }
    /// What a leader knows of its ISR.
    Isr {
        Committed = "committed",
        Expanding = "proposed larger",
        Shrinking = "proposed smaller",
        Unknown = "of unknown outcome",
    }
    /// The last epoch in the log of who fetches, beside the newest in its leader's.
    Last {
        None = "none",
        Smaller = "older",
        Equal = "same",
        Larger = "newer",
        Unknown = "older and unknown",
    }
    /// What becomes of a log.
    Log {
        Same = "same",
        Longer = "longer",
        Cut = "cut",
        Deleted = "begins later",
    }
    /// What the controller changes.
    Change {
        Nothing = "nothing",
        Registration = "what it knows of brokers or the minimum",
        Joins = "the ISR grows",
        Leaves = "the ISR shrinks",
        SameAgain = "the same leader, another epoch",
        Elected = "a leader out of the ISR",
        ElectedFromElr = "a leader out of the ELR",
        ElectedUncleanly = "a leader out of neither",
        Orphaned = "no leader",
    }
}

/// What whoever asked was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Told {
    Nothing,
    /// An error, or 0.
    Code(i16),
    Records,
    /// Where the logs diverge.
    Diverging,
}

/// Where a fetch begins, beside the log start, the high watermark, the start of the epoch and the
/// log end of its leader.
type Place = [Ordering; 4];

const PLACES: [&str; 4] =
    ["offset to log start", "offset to HW", "offset to epoch start", "offset to log end"];
const OFFSETS: &[&str] = &["below", "at", "above"];
const EPOCHS: &[&str] = &["older", "same", "newer"];

/// A class of steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Class {
    /// The action, by its place in [`Action::KINDS`].
    kind: u8,
    /// What a producer waits for.
    acks: Option<Acks>,
    told: Told,
    /// What the acting broker was, and is.
    part: Option<[Part; 2]>,
    /// What it knew of its ISR, and knows, if it was or is a leader.
    isr: Option<[Option<Isr>; 2]>,
    /// The leader epoch of what it read, beside its own.
    epoch: Option<Ordering>,
    place: Option<Place>,
    last: Option<Last>,
    log: Log,
    /// What became of its high watermark.
    hw: Ordering,
    change: Change,
}

impl Class {
    /// The class of this step.
    pub fn of(before: &Whole<'_>, action: Action, after: &Outcome<'_>) -> Self {
        let acting = action.nodes().map(|[_, acting]| acting);
        let views = acting.map(|n| (before.broker(n), after.row.broker(n)));
        let receiver = views.map(|(old, _)| old);
        let read = Read::of(before, action);
        let own = match action {
            Action::DeliverAlterPartition { .. } | Action::AskOldController { .. } => {
                Some(before.controller().image.leader_epoch)
            }
            _ => receiver.and_then(|view| view.role.epoch()),
        };
        let epoch = read.epoch.map(|epoch| Some(epoch).cmp(&own));
        let told = told(action, &read, after);
        // Nobody but a leader looks into a fetch, nor a leader into one of another epoch. One that
        // is not served says nothing of its sender, so that the ISR does not matter to it.
        let looked = epoch == Some(Ordering::Equal);
        let leader = receiver.filter(|view| looked && view.leads().is_some());
        let is_fetch = matches!(action, Action::DeliverFetch { .. });
        let served = leader.is_some() && matches!(told, Told::Records | Told::Code(0));
        Self {
            kind: action.kind_index() as u8,
            acks: if let Action::Produce { acks, .. } = action { Some(acks) } else { None },
            told,
            part: views.map(|(old, new)| [part(old), part(new)]),
            isr: views.filter(|_| served || !is_fetch).map(|(old, new)| [isr(old), isr(new)]),
            epoch,
            place: leader.zip(read.asks).and_then(|(leader, asks)| place(leader, asks.offset?)),
            last: leader.zip(read.asks).map(|(leader, asks)| last_epoch(leader, asks.last)),
            log: views.map_or(Log::Same, |(old, new)| log(old, new)),
            hw: views.map_or(Ordering::Equal, |(old, new)| new.hw.cmp(&old.hw)),
            change: change(&before.controller().image, &after.row.controller().image),
        }
    }

    /// The kind of action.
    pub fn kind(&self) -> &'static str {
        Action::KINDS[usize::from(self.kind)]
    }

    /// What the step was decided by beside the broker that acts: each fact with its value and all
    /// that it could have.
    fn causes(&self) -> Vec<(&'static str, &'static str, &'static [&'static str])> {
        let word = |order: Ordering, words: &'static [&str]| words[(order as i8 + 1) as usize];
        let mut all = Vec::new();
        if let Some([Some(isr), _]) = self.isr {
            all.push(("ISR", isr.word(), Isr::WORDS));
        }
        if let Some(epoch) = self.epoch {
            all.push(("leader epoch", word(epoch, EPOCHS), EPOCHS));
        }
        for (name, order) in PLACES.into_iter().zip(self.place.into_iter().flatten()) {
            all.push((name, word(order, OFFSETS), OFFSETS));
        }
        if let Some(last) = self.last {
            all.push(("last epoch", last.word(), Last::WORDS));
        }
        all
    }
}

/// The class in words: what it was decided by, then what came of it.
impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind())?;
        if let Some(acks) = self.acks {
            write!(f, " acks={}", acks.word())?;
        }
        if let Some([part, _]) = self.part {
            write!(f, ", {}", part.word())?;
        }
        for (name, value, _) in self.causes() {
            write!(f, ", {name} {value}")?;
        }
        write!(f, ":")?;
        match self.told {
            Told::Nothing => write!(f, " nobody is told anything")?,
            Told::Code(code) => write!(f, " code {code}")?,
            Told::Records => write!(f, " records")?,
            Told::Diverging => write!(f, " the logs diverge")?,
        }
        match self.part {
            Some([old, new]) if old != new => write!(f, ", then {}", new.word())?,
            _ => {}
        }
        match self.isr {
            Some([old, Some(new)]) if old != Some(new) => write!(f, ", ISR then {}", new.word())?,
            _ => {}
        }
        if self.log != Log::Same {
            write!(f, ", log {}", self.log.word())?;
        }
        match self.hw {
            Ordering::Less => write!(f, ", HW falls")?,
            Ordering::Equal => {}
            Ordering::Greater => write!(f, ", HW rises")?,
        }
        if self.change != Change::Nothing {
            write!(f, ", controller: {}", self.change.word())?;
        }
        Ok(())
    }
}

/// By kind of action, each value of a fact that none of these classes was decided by, though others
/// were decided by that fact; and how many values there are in all.
pub fn never<'a>(classes: impl Iterator<Item = &'a Class>) -> (Vec<String>, usize) {
    let (mut could_be, mut are) = (BTreeSet::new(), BTreeSet::new());
    for class in classes {
        for (name, value, values) in class.causes() {
            are.insert((class.kind, name, value));
            could_be.extend(values.iter().map(|value| (class.kind, name, *value)));
        }
    }
    let told = |(kind, name, value): &(u8, &str, &str)| {
        format!("{}: {name} {value}", Action::KINDS[usize::from(*kind)])
    };
    (could_be.difference(&are).map(told).collect(), could_be.len())
}

/// What whoever asked was told: by the answer that is delivered, by the one that is sent, or, a
/// client, at once.
fn told(action: Action, read: &Read, after: &Outcome<'_>) -> Told {
    let asker = action.nodes().map(|[from, _]| from);
    let sent = || {
        let answer = after.sent.iter().find(|e| Some(e.to) == asker)?;
        Some(says(&answer.message)).filter(|told| *told != Told::Nothing)
    };
    let answered = || after.answers.first().map(|answer| Told::Code(answer.error));
    read.told.or_else(answered).or_else(sent).unwrap_or(Told::Nothing)
}

fn part(view: &BrokerView) -> Part {
    match (view.life, &view.role) {
        (Life::Crashed, _) => Part::Crashed,
        (Life::PowerLost, _) => Part::PowerLost,
        (Life::Stopped, _) => Part::Stopped,
        (Life::Up, Role::None) => Part::New,
        (Life::Up, Role::Leader { .. }) => Part::Leader,
        (Life::Up, Role::Follower { leader: None, .. }) => Part::Leaderless,
        (Life::Up, Role::Follower { .. }) => Part::Follower,
    }
}

fn isr(view: &BrokerView) -> Option<Isr> {
    let Role::Leader { isr, pending, .. } = &view.role else { return None };
    let Some(proposal) = pending else { return Some(Isr::Committed) };
    let joins = |member: &(Node, Option<u8>)| !isr.contains(&member.0);
    Some(match proposal.outcome {
        Fate::Unknown => Isr::Unknown,
        Fate::Open if proposal.isr.iter().any(joins) => Isr::Expanding,
        Fate::Open => Isr::Shrinking,
    })
}

fn place(leader: &BrokerView, offset: u8) -> Option<Place> {
    let Role::Leader { epoch_start, .. } = leader.role else { return None };
    let places = [leader.log_start, leader.hw, epoch_start, leader.log.len() as u8];
    Some(places.map(|place| offset.cmp(&place)))
}

fn last_epoch(leader: &BrokerView, last: Option<u8>) -> Last {
    let Some(last) = last else { return Last::None };
    let newest = leader.epochs.last().map(|entry| entry.epoch);
    match Some(last).cmp(&newest) {
        Ordering::Equal => Last::Equal,
        Ordering::Greater => Last::Larger,
        Ordering::Less if leader.epochs.iter().any(|entry| entry.epoch == last) => Last::Smaller,
        Ordering::Less => Last::Unknown,
    }
}

fn log(old: &BrokerView, new: &BrokerView) -> Log {
    if new.log.len() < old.log.len() || new.first_difference(old, u8::MAX).is_some() {
        Log::Cut
    } else if new.log.len() > old.log.len() {
        Log::Longer
    } else if new.log_start > old.log_start {
        Log::Deleted
    } else {
        Log::Same
    }
}

fn change(old: &Image, new: &Image) -> Change {
    if old == new {
        return Change::Nothing;
    }
    let gone = |one: &Image, other: &Image| one.isr.iter().any(|n| !other.isr.contains(n));
    match new.leader {
        None if old.leader.is_some() => Change::Orphaned,
        Some(_) if old.leader_epoch == new.leader_epoch && gone(new, old) => Change::Joins,
        _ if old.leader_epoch == new.leader_epoch && gone(old, new) => Change::Leaves,
        _ if old.leader_epoch == new.leader_epoch => Change::Registration,
        leader if leader == old.leader => Change::SameAgain,
        Some(leader) if old.isr.contains(&leader) => Change::Elected,
        Some(leader) if old.elr.contains(&leader) => Change::ElectedFromElr,
        _ => Change::ElectedUncleanly,
    }
}
