//! openraft's calls to the other voters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klog_host::race;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::EmptyNode;
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use crate::election::Precedence;
use crate::peer::{Peer, RETRY};
use crate::runtime::timeout;
use crate::types::{Snapshot, Types, Vote, put_entry};
use crate::wire::{Failed, Request, Response};

#[derive(Clone)]
pub struct Network {
    /// The voters but this one.
    pub peers: BTreeMap<u64, Arc<Peer>>,
    pub election_timeout: Duration,
    pub precedence: Arc<Precedence>,
}

pub struct Link {
    network: Network,
    target: u64,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Link {
        Link { network: self.clone(), target }
    }
}

impl Link {
    /// A voter has the election timeout to answer, and a second more for each megabyte.
    async fn call(&self, request: Request, bytes: &[u8]) -> Result<Response, Unreachable<Types>> {
        let peer = self.network.peers.get(&self.target).ok_or_else(|| failed("no such voter"))?;
        let patience = self.network.election_timeout + Duration::from_micros(bytes.len() as u64);
        match timeout(patience, peer.call(&request, bytes)).await {
            Ok(Ok((response, _))) => Ok(response),
            Ok(Err(error)) => Err(Unreachable::new(&error)),
            Err(_) => Err(failed("no answer in time")),
        }
    }

    async fn ask_for_vote(&self, request: Request) -> Result<VoteResponse<Types>, RPCError<Types>> {
        match self.call(request, &[]).await? {
            Response::Vote(response) => Ok(response),
            _ => Err(failed(MISMATCH).into()),
        }
    }
}

const MISMATCH: &str = "an answer to another request";

fn failed(why: &str) -> Unreachable<Types> {
    Unreachable::new(&Failed::Unknown(why.into()))
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Arc<[u8]>;

    async fn append_entries(
        &mut self,
        append: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        let mut entries = Vec::new();
        for entry in &append.entries {
            put_entry(&mut entries, entry);
        }
        let (vote, previous, committed) = (append.vote, append.prev_log_id, append.leader_commit);
        match self.call(Request::Append { vote, previous, committed }, &entries).await? {
            Response::Append(response) => Ok(response),
            _ => Err(failed(MISMATCH).into()),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let mut response = self.ask_for_vote(Request::PreVote(request)).await?;
        response.vote_granted &= !self.network.precedence.is_given();
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_for_vote(Request::Vote(request)).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let call = self.call(Request::Snapshot(vote, snapshot.meta), &snapshot.snapshot);
        let sent = async {
            match call.await? {
                Response::Snapshot(response) => Ok(response),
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
        match self.call(Request::Transfer(request), &[]).await? {
            Response::Transfer(response) => Ok(response),
            _ => Err(failed(MISMATCH).into()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY)))
    }
}
