//! Other orders of events, where the first one leads nowhere.
//!
//! Only the last few hundred events are tried in other orders, and no more than [`MOST`] states are
//! looked at. Two orders that lead to the same place and the same state of the model are one.

use std::collections::{BTreeSet, VecDeque};

use klog_trace::action::Node;

use super::accept::{Judge, Place, Tried};
use super::join::Run;

/// States that are looked at before it is given up.
pub const MOST: usize = 20_000;

/// Events between two places to come back to, and how many of these are kept.
const EVERY: usize = 64;
const KEPT: usize = 5;

/// Where a run was a while ago.
#[derive(Debug, Default)]
pub(super) struct Marks(VecDeque<(Place, Vec<u32>)>);

/// What a search found.
pub(super) enum Found {
    /// An order that leads further: the walk stands there.
    Further(Place),
    /// There is none.
    Nothing,
    /// There may be one.
    GivenUp,
}

impl Marks {
    /// Remembers a place now and then.
    pub fn pass(&mut self, judge: &Judge<'_>, place: &Place) {
        if self.0.is_empty() || place.taken().is_multiple_of(EVERY) {
            if self.0.len() == KEPT {
                self.0.pop_front();
            }
            self.0.push_back((place.clone(), judge.walk.row()));
        }
    }

    /// Looks for an order that leads further than to so many events. Adds to `looked` the states
    /// that it looked at.
    pub fn search(
        &self,
        judge: &mut Judge<'_>,
        run: &Run,
        stuck_at: usize,
        looked: &mut usize,
    ) -> Found {
        // The newest mark first: most of what matters has just happened.
        for (place, row) in self.0.iter().rev() {
            let mut known = BTreeSet::from([(place.clone(), row.clone())]);
            let mut open = vec![(place.clone(), row.clone())];
            let mut tried = 0;
            while let Some((place, row)) = open.pop() {
                if place.taken() > stuck_at {
                    judge.walk.go_to(&row);
                    *looked += tried;
                    return Found::Further(place);
                }
                if tried == MOST {
                    *looked += tried;
                    return Found::GivenUp;
                }
                tried += 1;
                for process in 0..run.logs.len() as Node {
                    judge.walk.go_to(&row);
                    let mut next = place.clone();
                    let taken = judge.try_event(run, &mut next, process, &mut |_, _, _| {});
                    if matches!(taken, Tried::Taken) {
                        let state = (next, judge.walk.row());
                        if known.insert(state.clone()) {
                            open.push(state);
                        }
                    }
                }
            }
            *looked += tried;
        }
        Found::Nothing
    }
}
