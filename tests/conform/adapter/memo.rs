//! What each broker did with what it was given, so that none does the same twice.
//!
//! A walk over all steps comes to the same broker with the same message by many ways: what the
//! others did in between is nothing to it. Its whole state is the key, to the byte and with the
//! numbers of its requests, so that what it did is what it would do.

use std::hash::Hash;

use dashmap::{DashMap, Entry};
use klog::disk::MemDisk;

use super::hidden::fingerprint;
use super::route::Sent;
use super::shared::Shared;
use super::{Broker, Fault, Notes};

/// The state of a broker and what it is given, by their fingerprints.
type Key = (u64, u64);

/// What came of it.
struct Did<D> {
    after: Shared<Broker<D>, Notes>,
    sent: Vec<Sent>,
}

/// What every broker did, for all clusters of a walk.
pub struct Memo<D> {
    did: DashMap<Key, Did<D>>,
    /// The fingerprint of all there is of a broker.
    state: fn(&Broker<D>) -> u64,
}

impl Default for Memo<MemDisk> {
    fn default() -> Self {
        Self { did: DashMap::new(), state: |broker| fingerprint(broker) }
    }
}

impl<D: Clone> Memo<D> {
    /// How often a broker really ran.
    pub fn executions(&self) -> u64 {
        self.did.len() as u64
    }

    /// Brings the broker to where `given` brings it, and says what it sends. It runs if it has not
    /// been given the same in the same state before; a failure is not kept.
    pub(super) fn run(
        &self,
        broker: &mut Shared<Broker<D>, Notes>,
        given: &impl Hash,
        run: impl FnOnce(&mut Broker<D>) -> Result<Vec<Sent>, Fault>,
    ) -> Result<Vec<Sent>, Fault> {
        let state = *broker.notes().state.get_or_init(|| (self.state)(broker));
        // Nobody else runs the same meanwhile: so it is counted once, on any number of threads.
        match self.did.entry((state, fingerprint(given))) {
            Entry::Occupied(known) => {
                let Did { after, sent } = known.get();
                *broker = after.clone();
                Ok(sent.clone())
            }
            Entry::Vacant(new) => {
                let sent = run(broker)?;
                new.insert(Did { after: broker.clone(), sent: sent.clone() });
                Ok(sent)
            }
        }
    }
}
