//! Whether the model allows what the logs of a run tell.
//!
//! Each event becomes a step of the model as soon as all that it needs has happened. What a process
//! does hangs on its own state and on what it takes in, so for most events any such order will do.
//! The end of a life is the exception: what it takes from others depends on whether they were still
//! there. It waits until nobody else can go on, and if that leads nowhere, [`super::search`] tries
//! other orders.

mod step;

use std::collections::VecDeque;

use klog_model::system::{Shown, System, Walk};
use klog_trace::Action;
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::trace::Bounds;

use super::join::{Run, ends_a_life};
use super::refusal::{Refusal, Why};
use super::search::{self, Found, Marks};

/// Events told before a refusal.
const TOLD: usize = 12;

/// What came of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The model allows all of it. So many orders had to be tried beyond the first.
    Allowed {
        /// Events.
        events: usize,
        /// States looked at to find another order of some events.
        searched: usize,
    },
    /// It does not.
    Refused(Box<Refusal>),
    /// A line is no event.
    Unreadable(String),
}

/// The states of the model as JSON text, by node and number.
#[derive(Debug)]
struct Texts(Vec<Vec<Option<Box<str>>>>);

impl Texts {
    /// What a node shows where the step tried last leads.
    fn of(&mut self, walk: &Walk<'_>, node: Node) -> &str {
        let (known, number) = (&mut self.0[usize::from(node)], walk.next_number(node) as usize);
        if known.len() <= number {
            known.resize(number + 1, None);
        }
        known[number].get_or_insert_with(|| {
            let text = match node {
                CONTROLLER => serde_json::to_string(walk.next_controller()),
                _ => serde_json::to_string(walk.next_broker(node)),
            };
            text.expect("a state is plain data").into()
        })
    }
}

/// Who is shown the steps that a run takes.
pub type Seen<'s, 'a> = dyn FnMut(&Walk<'a>, Action, &Shown<'a>) + 's;

/// How a run came where it is.
#[derive(Debug, Default)]
struct Way {
    place: Place,
    /// The events taken last.
    before: VecDeque<(Node, usize)>,
    marks: Marks,
}

impl Way {
    fn pass(&mut self, judge: &Judge<'_>, event: (Node, usize)) {
        if self.before.len() == TOLD {
            self.before.pop_front();
        }
        self.before.push_back(event);
        self.marks.pass(judge, &self.place);
    }
}

/// Follows runs of one system, one after the other.
pub struct Judge<'a> {
    pub(super) walk: Walk<'a>,
    start: Vec<u32>,
    bounds: &'a Bounds,
    texts: Texts,
}

/// How far a run was followed, beside the state of the model.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The next event of each process.
    pub next: Vec<u32>,
    /// By sender and receiver.
    lines: Vec<Line>,
    /// Produces that were taken.
    produces: u32,
}

/// What became of what one process sent to another: each is a number of events of the sender.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Line {
    /// Requests of earlier events are on a connection that broke.
    broken: u32,
    /// Answers of earlier events were lost when it did.
    reset: u32,
    /// All of earlier events was for a life of the receiver that is over.
    gone: u32,
}

/// What became of an event.
pub(super) enum Tried {
    /// It is a step of the model, and was taken.
    Taken,
    /// It cannot be taken now; perhaps later.
    Later(Why, Option<Action>),
    /// It never can.
    Never(Why, Option<Action>),
    /// Its line is no event.
    Unreadable(String),
}

impl Place {
    fn start(run: &Run) -> Self {
        let nodes = run.logs.len();
        let lines = vec![Line::default(); nodes * nodes];
        Self { next: vec![0; nodes], lines, produces: 0 }
    }

    fn line(&mut self, from: Node, to: Node) -> &mut Line {
        let nodes = self.next.len();
        &mut self.lines[usize::from(from) * nodes + usize::from(to)]
    }

    /// How many events were taken.
    pub fn taken(&self) -> usize {
        self.next.iter().map(|next| *next as usize).sum()
    }
}

impl<'a> Judge<'a> {
    /// Of runs within the bounds of this system.
    pub fn new(system: &'a System) -> Self {
        let walk = Walk::new(system);
        let nodes = usize::from(system.bounds.brokers) + 1;
        let texts = Texts((0..nodes).map(|_| Vec::new()).collect());
        Self { start: walk.row(), walk, bounds: &system.bounds, texts }
    }

    /// What bounds the runs.
    pub fn bounds(&self) -> &'a Bounds {
        self.bounds
    }

    /// How many states of nodes it remembers.
    pub fn remembers(&self) -> usize {
        self.texts.0.iter().map(Vec::len).sum()
    }

    /// Follows a run to its end, or to the first event that the model does not allow.
    ///
    /// `seen` is shown each step before it is taken, but for those in another order than the first.
    pub fn follow(&mut self, run: &Run, seen: &mut Seen<'_, 'a>) -> Verdict {
        if let Err(refusal) = run.check() {
            return Verdict::Refused(Box::new(refusal));
        }
        self.walk.go_to(&self.start);
        let mut way = Way { place: Place::start(run), ..Way::default() };
        match self.begin(run, &mut way.place) {
            Ok(()) => {}
            Err((node, Tried::Never(why, _) | Tried::Later(why, _))) => {
                return Verdict::Refused(Box::new(Refusal::new(node, 0, why)));
            }
            Err((_, Tried::Unreadable(what))) => return Verdict::Unreadable(what),
            Err((_, Tried::Taken)) => unreachable!("a comparison takes nothing"),
        }
        way.marks.pass(self, &way.place);
        let mut searched = 0;
        loop {
            match self.go_on(run, &mut way, seen) {
                Ok(()) if way.place.taken() == run.events() => {
                    return Verdict::Allowed { events: way.place.taken(), searched };
                }
                Ok(()) => {}
                Err(verdict) => return verdict,
            }
            let here = self.walk.row();
            let (mut refusal, action) = self.stuck(run, &mut way.place);
            // Who only waits would do so in any order.
            let found = match refusal.why {
                Why::Waits(_) => Found::Nothing,
                _ => way.marks.search(self, run, way.place.taken(), &mut searched),
            };
            match found {
                Found::Further(further) => {
                    way.place = further;
                    continue;
                }
                Found::Nothing => {}
                Found::GivenUp => refusal.why = Why::GivenUp(search::MOST),
            }
            self.walk.go_to(&here);
            return self.refuse(refusal, action, &way);
        }
    }

    /// Takes events until nobody can go on.
    fn go_on(&mut self, run: &Run, way: &mut Way, seen: &mut Seen<'_, 'a>) -> Result<(), Verdict> {
        while self.take_some(run, way, false, seen)? || self.take_some(run, way, true, seen)? {}
        Ok(())
    }

    /// Lets each process go on as far as it can, but for the ends of lives; or one of these.
    /// Whether anything was taken.
    fn take_some(
        &mut self,
        run: &Run,
        way: &mut Way,
        deaths: bool,
        seen: &mut Seen<'_, 'a>,
    ) -> Result<bool, Verdict> {
        let mut moved = false;
        for process in 0..run.logs.len() as Node {
            while let Some(did) = way.place.head(run, process)
                && ends_a_life(did.took) == deaths
            {
                let event = way.place.next[usize::from(process)] as usize;
                match self.try_event(run, &mut way.place, process, seen) {
                    Tried::Taken if deaths => return Ok(true),
                    Tried::Taken => moved = true,
                    Tried::Later(..) => break,
                    Tried::Never(why, action) => {
                        let refusal = Refusal::new(process, event, why);
                        return Err(self.refuse(refusal, action, way));
                    }
                    Tried::Unreadable(what) => return Err(Verdict::Unreadable(what)),
                }
                way.pass(self, (process, event));
            }
        }
        Ok(moved)
    }

    /// What is to be said of an event that is refused here.
    fn refuse(&self, refusal: Refusal, action: Option<Action>, way: &Way) -> Verdict {
        let (before, enabled) = (way.before.iter().copied().collect(), self.walk.enabled());
        let allowed = way.place.taken();
        Verdict::Refused(Box::new(Refusal { action, before, enabled, allowed, ..refusal }))
    }

    /// Nobody can go on. The event told is one that the model does not allow rather than one that
    /// waits for it.
    fn stuck(&mut self, run: &Run, place: &mut Place) -> (Refusal, Option<Action>) {
        let mut found: Option<(Refusal, Option<Action>)> = None;
        for process in 0..run.logs.len() as Node {
            if place.head(run, process).is_none() {
                continue;
            }
            let event = place.next[usize::from(process)] as usize;
            let tried = self.try_event(run, place, process, &mut |_, _, _| {});
            let (Tried::Later(why, action) | Tried::Never(why, action)) = tried else { continue };
            let only_waits = |found: &(Refusal, _)| matches!(found.0.why, Why::Waits(_));
            if found.as_ref().is_none_or(|found| only_waits(found) && !matches!(why, Why::Waits(_)))
            {
                found = Some((Refusal::new(process, event, why), action));
            }
        }
        found.expect("somebody has not come to the end")
    }
}
