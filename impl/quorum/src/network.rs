//! openraft's calls to the other voters.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use klog_host::race;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use crate::admission::Admission;
use crate::encoding::put_entry;
use crate::machine::Raft;
use crate::messages::{Appended, Failed, Node, Request, Response, STOPPED};
use crate::peer::{Peer, RETRY};
use crate::peers::Peers;
use crate::precedence::Precedence;
use crate::runtime::{Instant, timeout};
use crate::truce::{self, Truce};
use crate::types::{Snapshot, Types, Vote};

/// The longest wait for a voter with a slow disk, in election timeouts.
const SLOWEST: u32 = 16;

#[derive(Clone)]
pub struct Network {
    pub peers: Arc<Peers>,
    /// The Raft instance that uses this network, set once it is created.
    pub raft: Arc<OnceLock<Weak<Raft>>>,
    pub election_timeout: Duration,
    pub precedence: Arc<Precedence>,
    pub truce: Arc<Truce>,
    pub admission: Arc<Admission>,
}

pub struct Link {
    network: Network,
    target: u64,
    /// The timeout for the next response.
    patience: Duration,
    sends_heartbeats: bool,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, node: &Node) -> Link {
        if self.peers.get(target).is_none() {
            self.peers.learn(target, node);
        }
        Link {
            network: self.clone(),
            target,
            patience: self.election_timeout,
            sends_heartbeats: false,
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Node) -> Link {
        Link { sends_heartbeats: true, ..self.new_client(target, node).await }
    }
}

impl Link {
    fn peer(&self) -> Result<Arc<Peer>, Unreachable<Types>> {
        self.network.peers.get(self.target).ok_or_else(|| failed("no such member"))
    }

    /// Lets openraft resend, once, the entries that the follower acknowledged and then lost. This
    /// is safe because the follower already knows of the loss, and obeys the rules in
    /// `admission.rs`. It knows because each AppendEntries request names the last entry that it
    /// acknowledged.
    async fn allow_reversion(&self) -> Result<(), Unreachable<Types>> {
        let raft =
            self.network.raft.get().and_then(Weak::upgrade).ok_or_else(|| failed(STOPPED))?;
        let trigger = raft.trigger();
        match timeout(self.patience, trigger.allow_next_revert(&self.target, true)).await {
            Ok(Ok(Ok(()))) => Ok(()),
            _ => Err(failed("its log has reverted")),
        }
    }

    /// Sends a request. The timeout starts at one election timeout, plus a second per megabyte. It
    /// grows after a slow or missed response, to allow for a voter whose disk is slow.
    async fn call(
        &mut self,
        request: Request,
        bytes: &[u8],
    ) -> Result<Response, Unreachable<Types>> {
        let peer = self.peer()?;
        let (began, least) = (Instant::now(), self.network.election_timeout);
        let patience = self.patience + Duration::from_micros(bytes.len() as u64);
        let answer = timeout(patience, peer.call(&request, bytes)).await;
        let needed = (began.elapsed() * 2).clamp(least, least * SLOWEST);
        self.patience = match answer {
            // A failed call says nothing about the speed of the voter's disk.
            Ok(Err(_)) => least,
            // An empty request may be fast even on a slow disk, so it must not lower the timeout.
            _ if bytes.is_empty() => self.patience.max(needed),
            _ => needed,
        };
        match answer {
            Ok(Ok((response, _))) => Ok(response),
            Ok(Err(error)) => Err(Unreachable::new(&error)),
            Err(_) => Err(failed(LATE)),
        }
    }

    async fn ask_for_vote(
        &mut self,
        request: Request,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        if !self.network.admission.is_complete() {
            return Err(failed("this voter has not caught up").into());
        }
        match self.call(request, &[]).await? {
            Response::Vote(verdict) => Ok(verdict.into()),
            _ => Err(failed(MISMATCH).into()),
        }
    }
}

const LATE: &str = "no answer in time";
const MISMATCH: &str = "an answer to another request";

fn failed(why: &str) -> Unreachable<Types> {
    Unreachable::new(&Failed::Unknown(why.into()))
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Arc<[u8]>;

    async fn append_entries(
        &mut self,
        append: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let mut entries = Vec::new();
        for entry in &append.entries {
            put_entry(&mut entries, entry);
        }
        let (peer, term) = (self.peer()?, append.vote.leader_id.term);
        let previous = append.prev_log_id.map(Into::into);
        let request = Request::Append {
            vote: append.vote.into(),
            previous,
            committed: append.leader_commit.map(Into::into),
            acknowledged: peer.acknowledged(term),
        };
        let response = if self.sends_heartbeats {
            // openraft sends one heartbeat at a time, and a follower responds only after its flush.
            // Give up when the next is due, or a slow disk would make the leader seem silent.
            timeout(option.hard_ttl(), self.call(request, &[])).await.map_err(|_| failed(LATE))?
        } else {
            self.call(request, &entries).await
        };
        match (response?, append.prev_log_id) {
            (Response::Append(Appended::Success), _) => {
                peer.acknowledge(term, append.last_log_id().map(Into::into));
                Ok(Ok(append.last_log_id()))
            }
            (Response::Append(Appended::Conflict), Some(log_id)) => {
                if previous <= peer.acknowledged(term) {
                    self.allow_reversion().await?;
                }
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            (Response::Append(Appended::HigherVote(vote)), _) => {
                Ok(Err(AppendError::HigherVote(vote.into())))
            }
            _ => Err(failed(MISMATCH).into()),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        // A late grant says nothing about the present, and could interrupt a slow election.
        let asking = self.ask_for_vote(Request::PreVote(request.into()));
        let mut response = timeout(option.hard_ttl(), asking).await.map_err(|_| failed(LATE))??;
        response.vote_granted &=
            !self.network.precedence.is_given() && self.network.truce.may_stand();
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        // Extend the timeout, because the voter's flush can take longer. A late vote is still
        // useful, because it stays valid for its whole term.
        self.patience = self.patience.max(truce::LONGEST);
        self.ask_for_vote(Request::Vote(request.into())).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let (peer, last) = (self.peer()?, snapshot.meta.last_log_id.map(Into::into));
        let request = Request::Snapshot(vote.into(), (&snapshot.meta).into());
        let call = self.call(request, &snapshot.snapshot);
        let sent = async {
            match call.await? {
                Response::Snapshot { vote: theirs } => {
                    let response = SnapshotResponse::new(theirs.into());
                    peer.acknowledge(vote.leader_id.term, last.filter(|_| response.vote == vote));
                    Ok(response)
                }
                _ => Err(failed(MISMATCH).into()),
            }
        };
        race(async { Err(cancel.await.into()) }, sent).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let request = Request::Transfer {
            from_leader: (*request.from_leader()).into(),
            to_node_id: *request.to_node_id(),
            last_log_id: request.last_log_id().map(|&last| last.into()),
        };
        match self.call(request, &[]).await? {
            Response::Transfer(response) => Ok(response.map_err(Into::into)),
            _ => Err(failed(MISMATCH).into()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY)))
    }
}
