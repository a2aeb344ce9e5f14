//! Reconstructs the path to a hit: follows predecessor links back, then replays the actions.
//!
//! The search keeps no old states, but only how each was reached. A [`Space`] always emits in the
//! same order, so a path is determined by its ordinals.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use crate::disk::DiskError;
use crate::outcome::{Hit, Outcome};
use crate::space::{Sink, Space};

/// A path through a space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Path<A> {
    /// The initial state.
    pub start: Vec<u32>,
    /// Each action with the packed state that it leads to. A no-op, or an action that leaves the
    /// bounds, repeats the previous state.
    pub steps: Vec<(A, Vec<u32>)>,
}

impl<A> Path<A> {
    /// The row of the path's last state.
    pub fn last(&self) -> &[u32] {
        self.steps.last().map_or(&self.start, |(_, row)| row)
    }

    /// Returns the actions without the states.
    pub fn into_actions(self) -> Vec<A> {
        self.steps.into_iter().map(|(action, _)| action).collect()
    }
}

/// A path cannot be replayed because the model is not deterministic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("step {step} of a path can't be replayed: the model is not deterministic")]
pub struct ReplayError {
    /// The step that failed, counted from 1, or 0 if the initial state could not be reproduced.
    pub step: usize,
}

/// Why the path to a hit cannot be reconstructed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// The model is not deterministic.
    #[error(transparent)]
    Unrepeatable(#[from] ReplayError),
    /// The predecessor links that were spilled to disk cannot be read.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl Outcome {
    /// The path to a hit.
    pub fn path<S: Space>(&self, space: &S, hit: Hit) -> Result<Path<S::Action>, PathError> {
        Ok(replay(space, &self.ordinals(hit)?)?)
    }

    /// Returns the path to a hit as *ordinals*: the index of the initial state, followed by the
    /// index of the action taken in each state.
    pub fn ordinals(&self, hit: Hit) -> Result<Vec<u16>, DiskError> {
        // Collect them backwards. If a step hits the goal, that step is the last of the path. Each
        // state's link has its predecessor's index in the level before, and the action taken there.
        let mut ordinals = Vec::from_iter(hit.ordinal);
        let mut index = hit.index;
        for level in (0..=hit.level as usize).rev() {
            let link = self.levels.get(level, index)?;
            ordinals.push(link.ordinal);
            index = link.parent;
        }
        ordinals.reverse();
        Ok(ordinals)
    }
}

/// Replays a path. `ordinals` holds the index of the initial state, followed by the index of the
/// action taken in each state.
pub fn replay<S: Space>(space: &S, ordinals: &[u16]) -> Result<Path<S::Action>, ReplayError> {
    replay_with_fingerprints(space, ordinals).map(|(path, _)| path)
}

/// A path, and the fingerprint of each of its states.
type FingerprintedPath<A> = (Path<A>, Vec<u64>);

/// Like [`replay`], but also returns fingerprints, because equal states may be packed differently.
pub(crate) fn replay_with_fingerprints<S: Space>(
    space: &S,
    ordinals: &[u16],
) -> Result<FingerprintedPath<S::Action>, ReplayError> {
    let mut worker = space.worker();
    let (start_ordinal, action_ordinals) = ordinals.split_first().ok_or(ReplayError { step: 0 })?;
    let mut picker = Picker::new(*start_ordinal);
    space.initial(&mut worker, &mut picker);
    let (fingerprint, start) = picker.start.ok_or(ReplayError { step: 0 })?;

    let mut fingerprints = vec![fingerprint];
    let mut path = Path { start, steps: Vec::with_capacity(action_ordinals.len()) };
    for (n, ordinal) in action_ordinals.iter().enumerate() {
        let mut picker = Picker::new(*ordinal);
        let visit = || space.visit(&mut worker, path.last(), &mut picker);
        if let Err(panic) = catch_unwind(AssertUnwindSafe(visit)) {
            // Ignore a panic that occurs after the wanted action has been generated. A search keeps
            // the hits that a state's actions made before its panic, so their paths must replay.
            if picker.picked.is_none() {
                resume_unwind(panic);
            }
            // The panic may have left the worker's caches and buffers half updated.
            worker = space.worker();
        }

        let (action, successor) = picker.picked.ok_or(ReplayError { step: n + 1 })?;
        let (fingerprint, row) = match successor {
            Some(successor) => successor,
            // A no-op, or an action that leaves the bounds, repeats the previous state.
            None => (fingerprints[n], path.last().to_vec()),
        };
        path.steps.push((action, row));
        fingerprints.push(fingerprint);
    }
    Ok((path, fingerprints))
}

/// A state's fingerprint and row.
type FingerprintedRow = (u64, Vec<u32>);

/// A sink that picks one initial state or one action by its position in emission order.
struct Picker<A> {
    /// How many actions remain to be skipped.
    to_skip: usize,
    start: Option<FingerprintedRow>,
    picked: Option<(A, Option<FingerprintedRow>)>,
}

impl<A> Picker<A> {
    fn new(ordinal: u16) -> Self {
        Self { to_skip: ordinal.into(), start: None, picked: None }
    }

    fn offer(&mut self, action: impl FnOnce() -> A, to: Option<(u64, &[u32])>) {
        if self.to_skip == 0 && self.picked.is_none() {
            self.picked =
                Some((action(), to.map(|(fingerprint, row)| (fingerprint, row.to_vec()))));
        }
        self.to_skip = self.to_skip.saturating_sub(1);
    }
}

impl<A> Sink<A> for Picker<A> {
    fn start(&mut self, fingerprint: u64, row: &[u32]) {
        if self.to_skip == 0 && self.start.is_none() {
            self.start = Some((fingerprint, row.to_vec()));
        }
        self.to_skip = self.to_skip.saturating_sub(1);
    }

    fn step(&mut self, _: usize, fingerprint: u64, row: &[u32], action: impl FnOnce() -> A) {
        self.offer(action, Some((fingerprint, row)));
    }

    fn stays(&mut self, _: usize, action: impl FnOnce() -> A) {
        self.offer(action, None);
    }

    fn leaves(&mut self, _: usize, action: impl FnOnce() -> A) {
        self.offer(action, None);
    }
}
