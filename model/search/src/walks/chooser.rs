//! Chooses the next step of a walk.
//!
//! Uniform choices would crash brokers before anything is committed, and deliver every message
//! soon. So a walk has a few kinds of failure, and otherwise runs promptly, except for some
//! channels that it *holds* back.
//!
//! A *channel* is one kind of action between certain nodes, such as the fetches from one broker to
//! another. An enabled action is a failure, a write, held, or else *prompt*. The odds of each are
//! the [`Mood`], which is drawn again now and then. An action *stutters* if it changes nothing.

use klog_trace::Action;
use klog_trace::action::Connection;
use klog_trace::bounds::Budget;
use smallvec::SmallVec;

use super::random::Random;
use crate::failure::Failure;
use crate::system::cursor::{Cursor, Taken};
use crate::system::scope::Scope;

/// The channels that a walk holds back, each as its [`channel`].
pub type Held = SmallVec<[Action; 8]>;

/// A held channel is released once in this many steps, or when nothing else can happen.
const RELEASE: usize = 14;

pub struct Chooser {
    random: Random,
    /// The kinds that the bounds allow. One that is listed twice is twice as likely.
    allowed: Vec<Failure>,
    mood: Mood,
    /// The kind of failure that is likely to follow the last step.
    burst: Option<Failure>,
    pub held: Held,
    /// The actions that have stuttered since their nodes last changed.
    idle: Vec<Action>,
    choices: Choices,
}

/// What a stretch of steps is like. Each number says once in how many steps something happens.
#[derive(Default)]
struct Mood {
    /// The kinds of failure that can happen.
    kinds: SmallVec<[Failure; 4]>,
    fails: usize,
    writes: usize,
    /// How seldom a delivery is held back. Other actions are held a third as often.
    holds: usize,
    /// Whether failures of one kind tend to come together, as in an outage.
    has_bursts: bool,
    /// Whether held channels stay held for as long as anything else can happen.
    is_patient: bool,
}

/// The enabled actions.
#[derive(Default)]
struct Choices {
    prompt: Vec<Action>,
    held: Vec<Action>,
    writes: Vec<Action>,
    failures: Vec<Action>,
}

impl Chooser {
    pub fn new(scope: &Scope, random: Random) -> Self {
        let kinds = Failure::allowed_in(scope).into_iter();
        let mut chooser = Self {
            random,
            allowed: kinds.flat_map(|kind| std::iter::repeat_n(kind, weight(kind))).collect(),
            mood: Mood::default(),
            burst: None,
            held: Held::new(),
            idle: Vec::new(),
            choices: Choices::default(),
        };
        chooser.change_mood();
        chooser
    }

    /// Draws a new mood. Also call this after the cursor has moved without the chooser.
    pub fn change_mood(&mut self) {
        let random = &mut self.random;
        self.mood = Mood {
            kinds: (0..=random.below(4)).filter_map(|_| random.pick_any(&self.allowed)).collect(),
            fails: random.pick(&[5, 10, 20]),
            writes: random.pick(&[3, 6, 12]),
            holds: random.pick(&[3, 4, 9]),
            has_bursts: random.one_in(4),
            is_patient: random.one_in(2),
        };
        self.burst = None;
        self.idle.clear();
    }

    /// Ends the failures, so that what they have caused can show.
    pub fn calm_down(&mut self) {
        self.mood.kinds.clear();
        self.mood.holds = 1_000;
        self.mood.is_patient = false;
        self.burst = None;
    }

    /// Takes one step that changes the state or hits a goal, unless there is none.
    pub fn step(&mut self, cursor: &mut Cursor<'_>, sought: u64) -> Option<Taken> {
        loop {
            let action = self.choose(cursor)?;
            let taken = cursor.take(action, sought);
            if !taken.has_moved && taken.hits == 0 {
                self.idle.push(action);
                continue;
            }

            // A stuttering action is worth another try only once one of its nodes has changed.
            let are_unchanged =
                |nodes: [u8; 2]| !nodes.iter().any(|&node| cursor.has_changed(node.into()));
            self.idle.retain(|action| action.nodes().is_some_and(are_unchanged));
            self.burst = self.sequel(taken);
            return Some(taken);
        }
    }

    /// Returns the kind of failure that should follow this step, if any.
    fn sequel(&mut self, taken: Taken) -> Option<Failure> {
        // A disk goes wrong only while its broker is down, which is not for long.
        let has_died = matches!(taken.action, Action::Crash { .. } | Action::PowerLoss { .. });
        if has_died && self.allowed.contains(&Failure::WrongDisk) && self.random.one_in(2) {
            return Some(Failure::WrongDisk);
        }

        // An election can be forced only while there is no leader, which is not for long either.
        let has_returned = matches!(taken.action, Action::Unfence { .. });
        if has_returned && self.allowed.contains(&Failure::ForcedElection) && self.random.one_in(2)
        {
            return Some(Failure::ForcedElection);
        }

        if self.mood.has_bursts && taken.is_failure { Failure::of(taken.action) } else { None }
    }

    /// Picks the next action. By chance that is a failure, a write or a held action, and otherwise
    /// a prompt one.
    fn choose(&mut self, cursor: &Cursor<'_>) -> Option<Action> {
        // Draw the kind of failure, if any, that this step may have. A kind that the last step has
        // suggested is taken two times out of three.
        let kind = match self.burst.take() {
            Some(kind) if !self.random.one_in(3) => Some(kind),
            _ if self.random.one_in(self.mood.fails) => self.random.pick_any(&self.mood.kinds),
            _ => None,
        };
        self.list(cursor, kind);

        if let Some(failure) = self.random.pick_any(&self.choices.failures) {
            return Some(failure);
        }
        if self.random.one_in(self.mood.writes)
            && let Some(write) = self.random.pick_any(&self.choices.writes)
        {
            return Some(write);
        }
        if !self.mood.is_patient
            && self.random.one_in(RELEASE)
            && let Some(released) = self.release()
        {
            return Some(released);
        }
        // If every enabled action is held or stutters, force a failure, a write or a release.
        self.prompt().or_else(|| self.stir(cursor))
    }

    /// Picks an action that is not held. It may hold some of those that it comes across.
    fn prompt(&mut self) -> Option<Action> {
        while !self.choices.prompt.is_empty() {
            let index = self.random.below(self.choices.prompt.len());
            let action = self.choices.prompt.swap_remove(index);

            let holds_back = match action {
                _ if is_leftover(action) => !self.random.one_in(4),
                _ if is_delivery(action) => self.random.one_in(self.mood.holds),
                _ => self.random.one_in(3 * self.mood.holds),
            };
            if !holds_back {
                return Some(action);
            }
            self.held.push(channel(action));
            self.choices.held.push(action);
        }
        None
    }

    /// Picks a held action, and stops holding its channel.
    fn release(&mut self) -> Option<Action> {
        let action = self.random.pick_any(&self.choices.held)?;
        self.held.retain(|held| *held != channel(action));
        Some(action)
    }

    /// Makes something happen in a cluster that is at rest.
    fn stir(&mut self, cursor: &Cursor<'_>) -> Option<Action> {
        let fails_first = self.mood.is_patient && !self.random.one_in(4);
        let first = if fails_first { 0 } else { self.random.below(3) };

        // Try a failure, a write and a release in turn, beginning with `first`.
        (first..first + 3).find_map(|turn| match turn % 3 {
            0 => (0..3).find_map(|_| self.failure(cursor)),
            1 => self.random.pick_any(&self.choices.writes),
            _ => self.release(),
        })
    }

    fn failure(&mut self, cursor: &Cursor<'_>) -> Option<Action> {
        let kind = self.random.pick_any(&self.mood.kinds)?;
        self.list(cursor, Some(kind));
        self.random.pick_any(&self.choices.failures)
    }

    /// Fills `choices` with the enabled actions that are no failure, or are one of this kind.
    fn list(&mut self, cursor: &Cursor<'_>, kind: Option<Failure>) {
        let Choices { prompt, held, writes, failures } = &mut self.choices;
        for list in [&mut *prompt, held, writes, failures] {
            list.clear();
        }

        cursor.enabled(kind, &mut |action| {
            let list = match action {
                _ if self.idle.contains(&action) => return,
                _ if kind.is_some() && Failure::of(action) == kind => &mut *failures,
                Action::Produce { .. } | Action::Send { .. } => &mut *writes,
                _ if self.held.contains(&channel(action)) => &mut *held,
                _ => &mut *prompt,
            };

            // A broker's metadata is one choice, which mostly applies many records.
            // Such actions come in order of size, and each mostly replaces the one before it.
            match list.last_mut().filter(|last| channel(**last) == channel(action)) {
                Some(_) if self.random.one_in(3) => {}
                Some(fewer) => *fewer = action,
                None => list.push(action),
            }
        });
    }
}

/// How likely a kind is. Most losses need a change of leader or ISR, or a destroyed copy. A
/// cluster has deletions, retries or wrong disks only if it was drawn for them.
fn weight(kind: Failure) -> usize {
    use Budget::{ClockJumps, Crashes, Deletions, Fences, LagChecks, Moves, PowerLosses, Sends};
    match kind {
        Failure::Budgeted(
            Crashes | PowerLosses | Moves | Fences | LagChecks | ClockJumps | Deletions | Sends,
        )
        | Failure::WrongDisk
        | Failure::ForcedElection => 3,
        Failure::Budgeted(_) => 1,
    }
}

fn is_delivery(action: Action) -> bool {
    matches!(
        action,
        Action::ApplyMetadata { .. }
            | Action::DeliverFetch { .. }
            | Action::DeliverFetchAnswer { .. }
            | Action::DeliverAlterPartition { .. }
            | Action::DeliverAlterPartitionAnswer { .. }
    )
}

/// Whether the action ends something that a failure has left behind. Such an action is most
/// dangerous when it comes late.
fn is_leftover(action: Action) -> bool {
    matches!(
        action,
        Action::DeliverFetch { connection: Connection::Broken, .. }
            | Action::DeliverAlterPartition { connection: Connection::Broken, .. }
            | Action::StepDown
    )
}

/// Returns the action that stands for all that read the same queue.
fn channel(action: Action) -> Action {
    match action {
        Action::ApplyMetadata { broker, .. } => Action::ApplyMetadata { broker, records: 1 },
        _ => action,
    }
}
