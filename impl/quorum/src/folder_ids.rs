//! Folder ids, and the detection of folders that were restored from a copy.
//!
//! A folder gets a random id when it is created, and a new one when it turns out to be a copy. Each
//! member periodically reports its durable term and entry count (a [`Mark`]), which the others
//! store. A folder counts as restored if it is behind a stored mark, or if the member has run on
//! another folder in the meantime.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;
use std::{io, mem};

use klog_host::Limit;
use serde::{Deserialize, Serialize};

use crate::lock::lock;
use crate::messages::{Doubt, Mark};
use crate::position::Position;
use crate::scope;

/// What a member remembers of its own folder and of the others'. It is stored in `folder-ids`.
pub struct Memory(Mutex<State>);

#[derive(Default, Serialize, Deserialize)]
struct State {
    folder: u128,
    /// Only earlier releases use this, and a downgrade needs it.
    origin: u128,
    /// The last mark of each recent folder of each other member, oldest folder first.
    others: BTreeMap<u64, Vec<Mark>>,
    /// A second copy of the file `catching-up`, so that losing that file admits nobody.
    doubt: Option<Doubt>,
    /// This member's own latest mark, which reveals a log that has lost its end.
    own: Option<Mark>,
    /// Whether the folder has turned out to be restored, and the caller has not acted on that.
    #[serde(default)]
    was_restored: bool,
    /// When the file `origin` was created, if the file system says. No copy has the same time.
    #[serde(default)]
    created: Option<Duration>,
    /// The durable progress that is reported to the other members.
    #[serde(skip)]
    durable: Option<Mark>,
}

impl Memory {
    /// Decodes the file `folder-ids`, or starts without one.
    pub fn read(stored: Option<&[u8]>) -> io::Result<Self> {
        let state = stored.map(serde_json::from_slice).transpose()?;
        Ok(Self(Mutex::new(state.unwrap_or_default())))
    }

    /// Whether a folder at this position has reached its own latest mark, and so has not gone back.
    pub fn fits(&self, position: Position) -> bool {
        let state = lock(&self.0);
        let now = Mark { folder: state.folder, term: position.term, entries: position.entries() };
        !now.is_outdated(state.own.as_slice())
    }

    /// Takes the time at which the file `origin` was created, and returns whether it was another.
    pub fn replace_created(&self, created: Option<Duration>) -> bool {
        let earlier = mem::replace(&mut lock(&self.0).created, created);
        earlier.zip(created).is_some_and(|(earlier, created)| earlier != created)
    }

    /// Gives the folder a new random id, and records why the member must catch up.
    pub fn renew(&self, doubt: Option<Doubt>) -> io::Result<()> {
        let mut id = [0; 16];
        scope::current(|scope| scope.host.random(&mut id))?;

        let mut state = lock(&self.0);
        // With the top bit clear, the id never starts with a dash in Kafka's base64 form.
        state.folder = u128::from_be_bytes(id) >> 1;
        if doubt == Some(Doubt::Restored) {
            state.was_restored = true;
        }
        state.doubt = doubt;
        state.own = None;
        state.durable = None;
        Ok(())
    }

    pub fn doubt(&self) -> Option<Doubt> {
        lock(&self.0).doubt
    }

    pub fn end_doubt(&self) {
        lock(&self.0).doubt = None;
    }

    pub fn was_restored(&self) -> bool {
        lock(&self.0).was_restored
    }

    pub fn forget_restore(&self) {
        lock(&self.0).was_restored = false;
    }

    pub fn set_own(&self, mark: Mark) {
        lock(&self.0).own = Some(mark);
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(&*lock(&self.0)).expect("plain data")
    }

    pub fn folder(&self) -> u128 {
        lock(&self.0).folder
    }

    pub fn durable(&self) -> Option<Mark> {
        let state = lock(&self.0);
        state.durable.filter(|mark| mark.folder == state.folder)
    }

    pub fn set_durable(&self, mark: Mark) {
        lock(&self.0).durable = Some(mark);
    }

    /// Returns the term and entry count that member `id` last reported for each of its most recent
    /// folders, oldest folder first.
    pub fn marks_of(&self, id: u64) -> Vec<Mark> {
        lock(&self.0).others.get(&id).cloned().unwrap_or_default()
    }

    /// Stores the mark that member `id` has reported, unless that member has gone back.
    pub fn remember(&self, id: u64, mark: Mark) {
        let mut state = lock(&self.0);
        let known = state.others.entry(id).or_default();

        // A mark is outdated if it is behind the last one of the same folder, or is of a folder
        // that the member has since replaced. Storing it would erase the evidence of that. Any
        // other mark becomes the last in the list, and the oldest folders beyond the limit are
        // forgotten.
        if !mark.is_outdated(known) {
            known.retain(|earlier| earlier.folder != mark.folder);
            known.push(mark);
            known.drain(..Limit::FolderIds.surplus(known.len()));
        }
    }
}
