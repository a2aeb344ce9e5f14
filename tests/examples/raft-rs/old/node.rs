//! The interface of raft-rs 0.7 on its versions up to 0.4.

use std::mem::take;
use std::ops::{Deref, DerefMut};

use raft::eraftpb::{ConfState, Entry, HardState, Message, Snapshot};
use raft::{Config, ReadState, Ready};

use crate::Disk;

pub fn conf_state(voters: Vec<u64>, learners: Vec<u64>) -> ConfState {
    let mut members = ConfState::new();
    (members.nodes, members.learners) = (voters, learners);
    members
}

pub fn entry(index: u64, term: u64) -> Entry {
    let mut entry = Entry::new();
    (entry.index, entry.term) = (index, term);
    entry
}

pub struct RawNode {
    node: raft::RawNode<Disk>,
    /// The last committed entry that a `Ready` has had.
    handed_out: u64,
}

impl RawNode {
    pub fn new(config: &Config, disk: Disk) -> Self {
        let hard = disk.hard.clone();
        let mut node = raft::RawNode::new(config, disk, vec![]).unwrap();
        if hard.term > 0 {
            node.raft.load_state(&hard); // With an empty log, `new` takes it for the first start.
        }
        Self { node, handed_out: config.applied }
    }

    pub fn store(&self) -> &Disk {
        self.node.get_store()
    }

    pub fn has_ready(&self) -> bool {
        self.node.has_ready_since(Some(self.handed_out))
    }

    pub fn ready(&mut self) -> NewReady {
        let ready = self.node.ready_since(self.handed_out);
        self.handed_out = self.node.raft.raft_log.committed;
        NewReady(ready)
    }

    pub fn advance_append_async(&mut self, ready: NewReady) {
        self.node.advance_append(ready.0);
    }

    pub fn advance_apply_to(&mut self, index: u64) {
        self.node.advance_apply(index);
    }

    pub fn on_persist_ready(&mut self, _: u64) {}
}

impl Deref for RawNode {
    type Target = raft::RawNode<Disk>;

    fn deref(&self) -> &Self::Target {
        &self.node
    }
}

impl DerefMut for RawNode {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.node
    }
}

pub struct NewReady(Ready);

impl NewReady {
    pub fn number(&self) -> u64 {
        0
    }

    /// Every message waits for the disk.
    pub fn take_messages(&mut self) -> Vec<Message> {
        vec![]
    }

    pub fn take_persisted_messages(&mut self) -> Vec<Message> {
        take(&mut self.0.messages)
    }

    pub fn snapshot(&self) -> &Snapshot {
        &self.0.snapshot
    }

    pub fn entries(&self) -> &[Entry] {
        &self.0.entries
    }

    pub fn take_entries(&mut self) -> Vec<Entry> {
        self.0.entries.clone()
    }

    pub fn hs(&self) -> Option<&HardState> {
        self.0.hs.as_ref()
    }

    pub fn must_sync(&self) -> bool {
        self.0.must_sync
    }

    pub fn take_committed_entries(&mut self) -> Vec<Entry> {
        self.0.committed_entries.take().unwrap_or_default()
    }

    pub fn take_read_states(&mut self) -> Vec<ReadState> {
        self.0.read_states.clone()
    }
}
