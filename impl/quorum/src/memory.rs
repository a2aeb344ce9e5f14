//! Folder ids, and the detection of folders that were restored from a copy.
//!
//! A folder gets a random id when it is created, and a new one when it turns out to be a copy. Each
//! member periodically reports its durable term and entry count (a [`Mark`]), which the others
//! store. A folder counts as restored if it is behind a stored mark, or if its creation time has
//! changed. The same holds if the member has run on another folder in the meantime.

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;

use serde::{Deserialize, Serialize};

use crate::folder::{CATCHING_UP, Folder, IDS, RESTORED};
use crate::lock::lock;
use crate::messages::Mark;
use crate::scope;

/// The maximum number of folder ids that are remembered for each member.
const FOLDERS: usize = 8;

pub struct Memory(Mutex<State>);

#[derive(Default, Serialize, Deserialize)]
struct State {
    folder: u128,
    origin: u128,
    others: BTreeMap<u64, Vec<Mark>>,
    /// The durable progress that is reported to the other members.
    #[serde(skip)]
    durable: Option<Mark>,
}

impl Memory {
    pub fn recover(folder: &Folder) -> io::Result<Self> {
        let mut state = State::default();
        let exists = folder.recover(IDS, |body| {
            state = serde_json::from_slice(body)?;
            Ok(())
        })?;
        let origin = folder.origin()?;
        let is_copy = exists && origin != state.origin;
        if is_copy && !folder.has(CATCHING_UP)? {
            folder.replace(CATCHING_UP, RESTORED)?;
        }
        let memory = Self(Mutex::new(State { origin, ..state }));
        if is_copy || !exists {
            memory.renew()?;
            folder.replace(IDS, &memory.to_bytes())?;
        }
        Ok(memory)
    }

    /// Gives the folder a new random id.
    pub fn renew(&self) -> io::Result<()> {
        let mut id = [0; 16];
        scope::current(|scope| scope.host.random(&mut id))?;
        let mut state = lock(&self.0);
        // With the top bit clear, the id never starts with a dash in Kafka's base64 form.
        (state.folder, state.durable) = (u128::from_be_bytes(id) >> 1, None);
        Ok(())
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(&*lock(&self.0)).expect("plain data")
    }

    pub fn folder(&self) -> u128 {
        lock(&self.0).folder
    }

    pub fn durable(&self) -> Option<Mark> {
        let state = lock(&self.0);
        state.durable.filter(|it| it.folder == state.folder)
    }

    pub fn set_durable(&self, mark: Mark) {
        lock(&self.0).durable = Some(mark);
    }

    /// Returns the term and entry count that member `id` last reported for each of its most recent
    /// folders, oldest folder first.
    pub fn of(&self, id: u64) -> Vec<Mark> {
        lock(&self.0).others.get(&id).cloned().unwrap_or_default()
    }

    pub fn remember(&self, id: u64, mark: Mark) {
        let mut state = lock(&self.0);
        let known = state.others.entry(id).or_default();
        if !mark.is_outdated(known) {
            known.retain(|it| it.folder != mark.folder);
            known.push(mark);
            known.drain(..known.len().saturating_sub(FOLDERS));
        }
    }
}
