//! Converts between klog's messages and openraft's types.
//!
//! The messages have types of their own, so that an upgrade of openraft cannot change what members
//! send and store. Each conversion copies the same fields under other names.

use std::io;

use openraft::raft::{TransferLeaderError, VoteRequest, VoteResponse};

use crate::messages::{
    Ballot, Candidacy, Choice, EntryId, LoggedRoster, NoTransfer, Roster, SnapshotHead, Verdict,
};
use crate::types::{LogId, Members, Membership, SnapshotMeta, Types, Vote, log_id};

impl From<LogId> for EntryId {
    fn from(id: LogId) -> Self {
        Self { term: id.leader_id.term, index: id.index }
    }
}

impl From<EntryId> for LogId {
    fn from(id: EntryId) -> Self {
        log_id(id.term, id.index)
    }
}

impl From<Vote> for Ballot {
    fn from(vote: Vote) -> Self {
        let choice = Choice { term: vote.leader_id.term, voted_for: vote.leader_id.voted_for };
        Self { choice, committed: vote.committed }
    }
}

impl From<Ballot> for Vote {
    fn from(Ballot { choice, committed }: Ballot) -> Self {
        Self { committed, ..Self::new(choice.term, choice.voted_for) }
    }
}

impl From<VoteRequest<Types>> for Candidacy {
    fn from(request: VoteRequest<Types>) -> Self {
        Self {
            vote: request.vote.into(),
            last: request.last_log_id.map(Into::into),
            is_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

/// The result is no transfer, because only the receiver knows the previous leader's vote.
impl From<Candidacy> for VoteRequest<Types> {
    fn from(candidacy: Candidacy) -> Self {
        Self::new(candidacy.vote.into(), candidacy.last.map(Into::into))
    }
}

impl From<VoteResponse<Types>> for Verdict {
    fn from(response: VoteResponse<Types>) -> Self {
        Self {
            vote: response.vote.into(),
            is_granted: response.vote_granted,
            last: response.last_log_id.map(Into::into),
        }
    }
}

impl From<Verdict> for VoteResponse<Types> {
    fn from(verdict: Verdict) -> Self {
        Self::new(Vote::from(verdict.vote), verdict.last.map(Into::into), verdict.is_granted)
    }
}

impl From<TransferLeaderError<Types>> for NoTransfer {
    fn from(error: TransferLeaderError<Types>) -> Self {
        match error {
            TransferLeaderError::VoteChanged { expected, actual } => {
                Self::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => Self::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        }
    }
}

impl From<NoTransfer> for TransferLeaderError<Types> {
    fn from(reason: NoTransfer) -> Self {
        match reason {
            NoTransfer::VoteChanged { expected, actual } => {
                Self::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            NoTransfer::LogNotFlushed { expected, actual } => Self::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        }
    }
}

impl From<&Membership> for Roster {
    fn from(membership: &Membership) -> Self {
        Self {
            configs: membership.get_joint_config().clone(),
            nodes: membership.nodes().map(|(&id, node)| (id, node.clone())).collect(),
        }
    }
}

impl TryFrom<Roster> for Membership {
    type Error = io::Error;

    fn try_from(roster: Roster) -> io::Result<Self> {
        Self::new(roster.configs, roster.nodes).map_err(io::Error::other)
    }
}

impl From<&Members> for LoggedRoster {
    fn from(members: &Members) -> Self {
        Self { entry: members.log_id().map(Into::into), roster: members.membership().into() }
    }
}

impl TryFrom<LoggedRoster> for Members {
    type Error = io::Error;

    fn try_from(logged: LoggedRoster) -> io::Result<Self> {
        Ok(Self::new(logged.entry.map(Into::into), logged.roster.try_into()?))
    }
}

impl From<&SnapshotMeta> for SnapshotHead {
    fn from(meta: &SnapshotMeta) -> Self {
        Self { last: meta.last_log_id.map(Into::into), members: (&meta.last_membership).into() }
    }
}

impl TryFrom<SnapshotHead> for SnapshotMeta {
    type Error = io::Error;

    fn try_from(head: SnapshotHead) -> io::Result<Self> {
        let last_log_id = head.last.map(Into::into);
        Ok(Self { last_log_id, last_membership: head.members.try_into()? })
    }
}
