//! The type parameters for openraft.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::type_config::alias;
use openraft::vote::leader_id_std;

use crate::messages::Node;

openraft::declare_raft_types!(
    /// Standard Raft, with at most one leader per term.
    pub Types:
        D = Command,
        R = Vec<u8>,
        NodeId = u64,
        Node = Node,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = crate::runtime::Hosted,
);

pub type Entry = alias::EntryOf<Types>;
// The types with conversions avoid openraft's aliases. In other crates, a conversion to such an
// alias would conflict with every generic implementation of `From`.
type Term = leader_id_std::CommittedLeaderId<u64>;
pub type LogId = openraft::LogId<Term>;
pub type Vote = openraft::Vote<leader_id_std::LeaderId<u64, u64>>;
pub type Membership = openraft::Membership<u64, Node>;
pub type SnapshotMeta = openraft::SnapshotMeta<Term, Membership>;
pub type Snapshot = alias::SnapshotOf<Types, Arc<[u8]>>;

/// A membership and its log id. Entry 0 of the Raft log holds the initial membership. It is never
/// replicated: each member builds it from its initial settings.
pub type Members = openraft::StoredMembership<Term, Membership>;

/// A command's bytes.
#[derive(Clone, Debug)]
pub struct Command(pub Arc<[u8]>);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(Term::new(term), index)
}

pub fn membership(voters: BTreeSet<u64>) -> Membership {
    Membership::new_with_defaults(vec![voters], [])
}

/// Returns the approximate size of an entry in bytes.
pub fn size(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(command) => 32 + command.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 32,
    }
}
