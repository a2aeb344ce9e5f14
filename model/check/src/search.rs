//! What can follow a state of a side: nearest first, so that the first way found is a shortest one.

use std::cell::RefCell;
use std::fmt;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klog_model::bfs::Bfs;
use klog_trace::progress::is_mended;
use klog_trace::{Connection, Envelope, Message, Told};

use crate::code::Code;
use crate::side::Side;
use crate::told::holders;

/// What came of a search for a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// These steps lead there.
    Way(Vec<Code>),
    /// There is none: every state that can follow was looked at, as many as this.
    Nowhere(usize),
    /// There is none among the nearest, as many as this.
    NotNear(usize),
}

/// A step that a search came across.
pub(crate) struct Edge<'a, T> {
    /// The number of the state that it is taken in, in the order in which they were found.
    pub from: usize,
    /// A shortest path that ends with this step.
    pub path: &'a dyn Fn() -> Vec<Code>,
    /// The number of the state that it leads to.
    pub to: usize,
    /// That state, if it was not known before.
    pub new: Option<(&'a T, &'a Told)>,
}

/// How a search goes on after a step.
pub(crate) enum Go {
    /// As it would.
    On,
    /// But not with what can follow the new state.
    NotBehind,
    /// Not at all.
    Home,
}

thread_local! {
    /// Whether nobody waits for the searches of this thread any more.
    static IN_VAIN: RefCell<Arc<AtomicBool>> = RefCell::default();
}

/// Does this, whose searches end early once `in_vain` is set. What they find then is nothing.
pub(crate) fn until<T>(in_vain: Arc<AtomicBool>, work: impl FnOnce() -> T) -> T {
    let before = IN_VAIN.replace(in_vain);
    let done = work();
    IN_VAIN.set(before);
    done
}

/// Tells each step that can follow a state, the nearest first. States that are known by their
/// fingerprints are not gone on from; those that are found become known.
pub(crate) fn spread<S: Side>(
    side: &S,
    (state, told): (&S::State, &Told),
    known: &mut Bfs<u64, Code>,
    mut tell: impl FnMut(&Edge<'_, S::State>) -> Go,
) {
    let in_vain = IN_VAIN.with_borrow(Arc::clone);
    known.explore((side.fingerprint(state), (state.clone(), told.clone())), |(state, told), at| {
        if in_vain.load(Ordering::Relaxed) {
            return Break(());
        }
        for action in side.enabled(&state) {
            let Ok((next, step)) = side.take(&state, action, 1) else { continue };
            let (code, key) = (Code::of(action), side.fingerprint(&next));
            let told = at.discover(code, key).map(|_| told.after(&step));
            let to = at.found().number_of(&key).expect("it was just discovered");
            let new = told.as_ref().map(|told| (&next, told));
            let go = tell(&Edge { from: at.number, path: &|| at.path_with(code), to, new });
            match (go, told) {
                (Go::On, Some(told)) => at.enqueue(to, (next, told)),
                (Go::On | Go::NotBehind, _) => {}
                (Go::Home, _) => return Break(()),
            }
        }
        Continue(())
    });
}

/// Searches for states of one kind. A state that was looked at in vain is not looked at again.
pub(crate) struct Search<'a, S: Side> {
    side: &'a S,
    most: usize,
    is_it: &'a dyn Fn(&Told) -> bool,
    is_vain: &'a dyn Fn(&S::State, &Told) -> bool,
    known: Bfs<u64, Code>,
}

impl<'a, S: Side> Search<'a, S> {
    /// A search of this side that looks at so many states and no more.
    pub fn new(side: &'a S, most: usize, is_it: &'a dyn Fn(&Told) -> bool) -> Self {
        Self { side, most, is_it, is_vain: &|_, _| false, known: Bfs::default() }
    }

    /// Nor does it look at what follows a state of this kind, from which none can be reached.
    pub fn but_for(self, is_vain: &'a dyn Fn(&S::State, &Told) -> bool) -> Self {
        Self { is_vain, ..self }
    }

    /// The shortest way to such a state from this one. The numbers of states count those of
    /// earlier calls too.
    pub fn from(&mut self, state: &S::State, told: &Told) -> Found {
        if (self.is_it)(told) {
            return Found::Way(Vec::new());
        }
        if (self.is_vain)(state, told) {
            return Found::Nowhere(self.known.states() + 1);
        }
        let mut found = None;
        spread(self.side, (state, told), &mut self.known, |edge| {
            let Some((state, told)) = edge.new else { return Go::On };
            if (self.is_it)(told) {
                found = Some(Found::Way((edge.path)()));
            } else if edge.to + 1 >= self.most {
                found = Some(Found::NotNear(edge.to + 1));
            } else if (self.is_vain)(state, told) {
                return Go::NotBehind;
            } else {
                return Go::On;
            }
            Go::Home
        });
        found.unwrap_or(Found::Nowhere(self.known.states()))
    }
}

/// How long what a way did could be mended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mendable {
    /// After so many steps it still could.
    Until {
        /// The last state of the way of which that is true: after so many steps.
        at: usize,
        /// A shortest way on from there to a state in which all is well again.
        on: Vec<Code>,
        /// How many states were looked at behind the next step, none of which is such a one. What
        /// follows once a committed record is nowhere any more was left out: it cannot be one.
        vain: usize,
    },
    /// Not even from the start, within these bounds.
    Never,
    /// Not known: more can follow the state after `at` steps than was looked at.
    Unknown {
        /// After so many steps.
        at: usize,
        /// That many states were looked at.
        looked: usize,
    },
}

impl Mendable {
    /// The last state from which all can be well again: after so many steps.
    pub fn at(&self) -> Option<usize> {
        if let Self::Until { at, .. } = self { Some(*at) } else { None }
    }
}

impl fmt::Display for Mendable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let well = "every broker in sync, with every committed record";
        match self {
            Self::Until { at, on, vain: 0 } => {
                let more = on.len();
                write!(f, "after step {at} these bounds allow {more} steps that lead to {well}")
            }
            Self::Until { at, on, vain } => write!(
                f,
                "step {} is the point of no return: before it, {} more steps could lead to {well}; \
                 after it, nothing can within these bounds ({vain} states looked at, none of them \
                 behind the loss of a record's last copy)",
                at + 1,
                on.len()
            ),
            Self::Never => write!(f, "within these bounds not even the start can lead to {well}"),
            Self::Unknown { at, looked } => write!(
                f,
                "the point of no return is not known: more can follow step {at} than the {looked} \
                 states that were looked at"
            ),
        }
    }
}

/// Goes a way back from its end, until all can be well again ([`klog_trace::progress::is_mended`]).
/// Whatever can follow a step can follow the one before it, so there is one such place.
pub(crate) fn mendable<'a, S: Side + 'a>(
    side: &S,
    most: usize,
    back: impl Iterator<Item = (usize, &'a S::State, &'a Told)>,
) -> Mendable {
    let is_vain = |state: &S::State, told: &Told| is_gone(told, &side.in_flight(state));
    let mut search = Search::new(side, most, &is_mended).but_for(&is_vain);
    let mut vain = 0;
    for (at, state, told) in back {
        match search.from(state, told) {
            Found::Way(on) => return Mendable::Until { at, on, vain },
            Found::Nowhere(looked) => vain = looked,
            Found::NotNear(looked) => return Mendable::Unknown { at, looked },
        }
    }
    Mendable::Never
}

/// Whether a committed record is in no log and no message any more. Nobody can bring it back.
fn is_gone(told: &Told, in_flight: &[(Connection, Envelope)]) -> bool {
    let ghost = &told.ghost;
    let sent = |value| {
        in_flight.iter().any(|(_, envelope)| match &*envelope.message {
            Message::FetchAnswer { records, .. } => records.iter().any(|it| it.value == value),
            _ => false,
        })
    };
    let is_gone = |(offset, value): (usize, &Option<u8>)| {
        let Some(value) = *value else { return false };
        let is_held = holders(told, offset, value).next().is_some();
        offset >= ghost.deleted.into() && !is_held && !sent(value)
    };
    ghost.committed.iter().enumerate().any(is_gone)
}

#[cfg(test)]
#[path = "search_tests.rs"]
mod tests;
