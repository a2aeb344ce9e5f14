//! openraft's calls to the other voters.
//!
//! As openraft advises, a late call stays in flight, because dropping it would close its
//! connection. Pings find a peer that has stopped responding, and then all calls to it fail
//! together.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::select_all;
use klog_host::race;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use crate::admission::Admission;
use crate::election_backoff::{self, ElectionBackoff};
use crate::encoding::put_entry;
use crate::machine::Raft;
use crate::messages::{Appended, Failed, Node, Request, Response, STOPPED};
use crate::peer::{Peer, RETRY};
use crate::peers::Peers;
use crate::precedence::Precedence;
use crate::runtime::{Instant, sleep, spawn, timeout};
use crate::types::{Snapshot, Types, Vote};

/// The longest wait for a voter that still responds to pings, in election timeouts.
const SLOWEST: u32 = 16;

#[derive(Clone)]
pub struct Network {
    pub peers: Arc<Peers>,
    /// The Raft instance that uses this network, set once it is created.
    pub raft: Arc<OnceLock<Weak<Raft>>>,
    pub election_timeout: Duration,
    pub precedence: Arc<Precedence>,
    pub backoff: Arc<ElectionBackoff>,
    pub admission: Arc<Admission>,
}

/// openraft's client for one other member.
pub struct Link {
    network: Network,
    target: u64,
    sends_heartbeats: bool,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, node: &Node) -> Link {
        if self.peers.get(target).is_none() {
            self.peers.learn(target, node);
        }
        Link { network: self.clone(), target, sends_heartbeats: false }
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
        let permission = trigger.allow_next_revert(&self.target, true);
        match timeout(self.network.election_timeout, permission).await {
            Ok(Ok(Ok(()))) => Ok(()),
            _ => Err(failed("its log has reverted")),
        }
    }

    async fn call(&self, request: Request, bytes: &[u8]) -> Result<Response, Unreachable<Types>> {
        call(self.peer()?, request.into(), bytes, self.network.election_timeout * SLOWEST).await
    }

    /// Sends a heartbeat once in each `interval` until a copy gets a response. openraft waits for
    /// that before the next heartbeat, so a slow disk or a lost packet would make the leader seem
    /// silent.
    async fn beat(
        &self,
        request: Request,
        interval: Duration,
    ) -> Result<Response, Unreachable<Types>> {
        let request = Arc::new(request);
        let limit = self.network.election_timeout * 3;
        let mut copies = Vec::new();
        loop {
            copies.push(spawn(call(self.peer()?, request.clone(), &[], limit)));
            if let Ok((response, ..)) = timeout(interval, select_all(&mut copies)).await {
                return response.map_err(|_| failed(STOPPED))?;
            }
        }
    }

    async fn ask_for_vote(
        &self,
        request: Request,
        limit: Duration,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        if !self.network.admission.is_admitted() {
            return Err(failed("this voter has not caught up").into());
        }
        match call(self.peer()?, request.into(), &[], limit).await? {
            Response::Vote(verdict) => Ok(verdict.into()),
            _ => Err(failed(MISMATCH).into()),
        }
    }
}

/// Sends a request, and waits until the peer is lost, or at most for `limit`. Each megabyte adds a
/// second, because a large request can delay the pings.
async fn call(
    peer: Arc<Peer>,
    request: Arc<Request>,
    bytes: &[u8],
    limit: Duration,
) -> Result<Response, Unreachable<Types>> {
    let answered = async {
        let (response, _) =
            peer.call(&request, bytes).await.map_err(|error| Unreachable::new(&error))?;
        Ok(response)
    };
    let given_up = async {
        timeout(limit, peer.lost.notified()).await.ok();
        sleep(Duration::from_micros(bytes.len() as u64)).await;
        Err(failed(LATE))
    };
    race(answered, given_up).await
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

        let peer = self.peer()?;
        let term = append.vote.leader_id.term;
        let previous = append.prev_log_id.map(Into::into);
        let request = Request::Append {
            vote: append.vote.into(),
            previous,
            committed: append.leader_commit.map(Into::into),
            // This is klog's addition to Raft. A follower that lacks this entry learns that its
            // disk has gone back.
            acknowledged: peer.acknowledged(term),
        };
        let response = if self.sends_heartbeats {
            self.beat(request, option.hard_ttl()).await
        } else {
            self.call(request, &entries).await
        };

        match (response?, append.prev_log_id) {
            (Response::Append(Appended::Success), _) => {
                peer.acknowledge(term, append.last_log_id().map(Into::into));
                Ok(Ok(append.last_log_id()))
            }
            (Response::Append(Appended::Conflict), Some(log_id)) => {
                // A conflict means that the follower lacks the entry `previous`. If it has
                // acknowledged that entry in this term, it has lost it since. openraft does not
                // expect that, and needs permission to send the entries again.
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
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let sent = Instant::now();
        let election_timeout = self.network.election_timeout;
        let request = Request::PreVote(request.into());
        let mut response = self.ask_for_vote(request, election_timeout * 3).await?;

        // A late grant says nothing about the present, and could interrupt a slow election.
        let is_late = sent.elapsed() >= election_timeout;

        // This voter also ignores a grant while it lets a candidate with a lower id go first, and
        // during the backoff after its own last vote.
        let may_stand = !self.network.precedence.is_given() && self.network.backoff.may_stand();
        if is_late || !may_stand {
            response.vote_granted = false;
        }
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        // Extend the timeout, because the voter's flush can take longer. A late vote is still
        // useful, because it stays valid for its whole term.
        let limit = self.network.election_timeout.max(election_backoff::LONGEST);
        self.ask_for_vote(Request::Vote(request.into()), limit).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let peer = self.peer()?;
        let last = snapshot.meta.last_log_id.map(Into::into);
        let request = Request::Snapshot(vote.into(), (&snapshot.meta).into());
        let call = self.call(request, &snapshot.snapshot);

        let sent = async {
            match call.await? {
                Response::Snapshot { vote: theirs } => {
                    let response = SnapshotResponse::new(theirs.into());
                    let acknowledged = if response.vote == vote { last } else { None };
                    peer.acknowledge(vote.leader_id.term, acknowledged);
                    Ok(response)
                }
                _ => Err(failed(MISMATCH).into()),
            }
        };
        let cancelled = async { Err(cancel.await.into()) };
        race(cancelled, sent).await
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
