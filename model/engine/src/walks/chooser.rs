//! Chooses the next step of a walk.
//!
//! Uniform choices would crash brokers before anything is committed, and deliver every message
//! soon. So a walk has a few kinds of failure, and otherwise runs promptly, except for some
//! channels that it *holds* back.
//!
//! A *channel* is one kind of action between certain nodes, such as the fetches from one broker to
//! another. An enabled action is a failure, a write, held, or else *prompt*. The odds of each are
//! the [`Mood`], which is drawn again now and then. An action *stutters* if it changes nothing.

use smallvec::SmallVec;

use super::random::Random;

/// Where a walk stands, and what its actions mean.
pub trait Position {
    /// A step.
    type Action: Copy + PartialEq;
    /// A kind of failure.
    type Failure: Copy + PartialEq;

    /// Lists the enabled actions that are no failure, or are one of this kind. Those of one channel
    /// come one after the other, and the most likely comes last.
    fn enabled(&self, kind: Option<Self::Failure>, each: &mut dyn FnMut(Self::Action));

    /// The kind of failure that an action is, if it is one.
    fn failure(action: Self::Action) -> Option<Self::Failure>;

    /// How soon a walk takes an action that is no failure.
    fn pace(action: Self::Action) -> Pace;

    /// Returns the action that stands for all that read the same queue.
    fn channel(action: Self::Action) -> Self::Action;
}

/// How soon a walk takes an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// It starts something new, and happens now and then.
    Write,
    /// It is prompt, unless its channel is held back.
    Delivery,
    /// It ends something that a failure has left behind, and is most dangerous when it comes late.
    Leftover,
    /// It is seldom held back.
    Other,
}

/// The channels that a walk holds back.
pub type Held<A> = SmallVec<A, 8>;

/// A held channel is released once in this many steps, or when nothing else can happen.
const RELEASE: usize = 14;

/// Chooses among actions `A`, of which some are failures of the kinds `F`.
pub struct Chooser<A, F> {
    /// The source of every choice.
    pub random: Random,
    /// The kinds that the bounds allow. One that is listed twice is twice as likely.
    pub allowed: Vec<F>,
    /// The kind of failure that is likely to follow the last step.
    pub burst: Option<F>,
    /// The channels that are held back.
    pub held: Held<A>,
    /// The actions that have stuttered since their nodes last changed. They are not chosen.
    pub idle: Vec<A>,
    mood: Mood<F>,
    choices: Choices<A>,
}

/// What a stretch of steps is like. Each number says once in how many steps something happens.
struct Mood<F> {
    /// The kinds of failure that can happen.
    kinds: SmallVec<F, 4>,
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
struct Choices<A> {
    prompt: Vec<A>,
    held: Vec<A>,
    writes: Vec<A>,
    failures: Vec<A>,
}

impl<F: Copy> Mood<F> {
    fn draw(allowed: &[F], random: &mut Random) -> Self {
        Self {
            kinds: (0..=random.below(4)).filter_map(|_| random.pick_any(allowed)).collect(),
            fails: random.pick(&[5, 10, 20]),
            writes: random.pick(&[3, 6, 12]),
            holds: random.pick(&[3, 4, 9]),
            has_bursts: random.one_in(4),
            is_patient: random.one_in(2),
        }
    }
}

impl<A: Copy + PartialEq, F: Copy + PartialEq> Chooser<A, F> {
    /// Starts in a random mood.
    pub fn new(allowed: Vec<F>, mut random: Random) -> Self {
        let mood = Mood::draw(&allowed, &mut random);
        let choices = Choices { prompt: vec![], held: vec![], writes: vec![], failures: vec![] };
        Self { random, allowed, burst: None, held: Held::new(), idle: Vec::new(), mood, choices }
    }

    /// Draws a new mood. Also call this after the position has changed without the chooser.
    pub fn change_mood(&mut self) {
        self.mood = Mood::draw(&self.allowed, &mut self.random);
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

    /// Whether failures of one kind tend to come together in the current mood.
    pub fn has_bursts(&self) -> bool {
        self.mood.has_bursts
    }

    /// Picks the next action. By chance that is a failure, a write or a held action, and otherwise
    /// a prompt one.
    pub fn choose<P>(&mut self, position: &P) -> Option<A>
    where
        P: Position<Action = A, Failure = F>,
    {
        // Draw the kind of failure, if any, that this step may have. A kind that the last step has
        // suggested is taken two times out of three.
        let kind = match self.burst.take() {
            Some(kind) if !self.random.one_in(3) => Some(kind),
            _ if self.random.one_in(self.mood.fails) => self.random.pick_any(&self.mood.kinds),
            _ => None,
        };
        self.list(position, kind);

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
            && let Some(released) = self.release::<P>()
        {
            return Some(released);
        }
        // If every enabled action is held or stutters, force a failure, a write or a release.
        self.prompt::<P>().or_else(|| self.stir(position))
    }

    /// Picks an action that is not held. It may hold some of those that it comes across.
    fn prompt<P: Position<Action = A>>(&mut self) -> Option<A> {
        while !self.choices.prompt.is_empty() {
            let index = self.random.below(self.choices.prompt.len());
            let action = self.choices.prompt.swap_remove(index);

            let holds_back = match P::pace(action) {
                Pace::Leftover => !self.random.one_in(4),
                Pace::Delivery => self.random.one_in(self.mood.holds),
                Pace::Write | Pace::Other => self.random.one_in(3 * self.mood.holds),
            };
            if !holds_back {
                return Some(action);
            }
            self.held.push(P::channel(action));
            self.choices.held.push(action);
        }
        None
    }

    /// Picks a held action, and stops holding its channel.
    fn release<P: Position<Action = A>>(&mut self) -> Option<A> {
        let action = self.random.pick_any(&self.choices.held)?;
        self.held.retain(|held| *held != P::channel(action));
        Some(action)
    }

    /// Makes something happen in a cluster that is at rest.
    fn stir<P>(&mut self, position: &P) -> Option<A>
    where
        P: Position<Action = A, Failure = F>,
    {
        let fails_first = self.mood.is_patient && !self.random.one_in(4);
        let first = if fails_first { 0 } else { self.random.below(3) };

        // Try a failure, a write and a release in turn, beginning with `first`.
        (first..first + 3).find_map(|turn| match turn % 3 {
            0 => (0..3).find_map(|_| self.failure(position)),
            1 => self.random.pick_any(&self.choices.writes),
            _ => self.release::<P>(),
        })
    }

    fn failure<P>(&mut self, position: &P) -> Option<A>
    where
        P: Position<Action = A, Failure = F>,
    {
        let kind = self.random.pick_any(&self.mood.kinds)?;
        self.list(position, Some(kind));
        self.random.pick_any(&self.choices.failures)
    }

    /// Fills `choices` with the enabled actions that are no failure, or are one of this kind.
    fn list<P>(&mut self, position: &P, kind: Option<F>)
    where
        P: Position<Action = A, Failure = F>,
    {
        let Choices { prompt, held, writes, failures } = &mut self.choices;
        for list in [&mut *prompt, held, writes, failures] {
            list.clear();
        }

        position.enabled(kind, &mut |action| {
            let list = match action {
                _ if self.idle.contains(&action) => return,
                _ if kind.is_some() && P::failure(action) == kind => &mut *failures,
                _ if P::pace(action) == Pace::Write => &mut *writes,
                _ if self.held.contains(&P::channel(action)) => &mut *held,
                _ => &mut *prompt,
            };

            // A channel is one choice. Each of its actions mostly replaces the one before it.
            match list.last_mut().filter(|last| P::channel(**last) == P::channel(action)) {
                Some(_) if self.random.one_in(3) => {}
                Some(earlier) => *earlier = action,
                None => list.push(action),
            }
        });
    }
}
