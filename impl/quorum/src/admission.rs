//! When a voter that began with an empty folder may take part.
//!
//! It cannot know whether it is new or has lost its disk, and with that its votes and the entries
//! that it has acknowledged. So it asks every other voter for its term and its last entry. Whoever
//! relies on one of its promises is among them, so it has promised no more than the highest of
//! each, and it acts as if it had promised exactly that. A majority of responses would not do: a
//! candidate outside it may still be counting a forgotten vote.
//!
//! If no voter has voted or has an entry, the quorum is new. If one has, and a majority has empty
//! folders, a committed entry may have no copy left, and they wait for the operator.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use openraft::LogIdOptionExt as _;
use openraft::raft::VoteRequest;

use crate::folder::CATCHING_UP;
use crate::lock;
use crate::log::{LogStore, Position};
use crate::peer::{Peer, RETRY};
use crate::runtime::sleep;
use crate::types::Vote;
use crate::wire::{Failed, Request, Response};
use crate::writer::Write;

/// The bytes beside a response to a pre-vote, if its sender has not caught up.
const BEGAN_EMPTY: &[u8] = b"empty";

type Peers = BTreeMap<u64, Arc<Peer>>;

/// Each voter's position, and whether it began empty and has not caught up.
type Reports = BTreeMap<u64, (Position, bool)>;

pub struct Admission(Mutex<Stage>);

enum Stage {
    /// With what it waits for.
    Asking(String),
    /// The most that it may have promised.
    Behind(Position),
    Admitted,
}

impl Admission {
    pub fn new(began_empty: bool) -> Self {
        let asking = || Stage::Asking("it waits until all other voters have responded".into());
        Self(Mutex::new(if began_empty { asking() } else { Stage::Admitted }))
    }

    /// Only then may it stand.
    pub fn is_complete(&self) -> bool {
        matches!(*lock(&self.0), Stage::Admitted)
    }

    /// What it waits for, unless it has caught up.
    pub fn awaited(&self) -> Option<String> {
        let what = match &*lock(&self.0) {
            Stage::Asking(what) => what.clone(),
            Stage::Behind(_) => "it waits for a leader to copy the metadata from".into(),
            Stage::Admitted => return None,
        };
        Some(format!("this voter began with an empty folder; {what}"))
    }

    /// What goes with a response to a pre-vote.
    pub fn remark(&self) -> Vec<u8> {
        if self.is_complete() { Vec::new() } else { BEGAN_EMPTY.to_vec() }
    }

    /// Refuses a request that could make it break a forgotten promise.
    pub fn check(&self, request: &Request) -> Result<(), Failed> {
        let most = match *lock(&self.0) {
            Stage::Asking(_) => None,
            Stage::Behind(most) => Some(most),
            Stage::Admitted => return Ok(()),
        };
        let is_safe = match request {
            Request::Append { vote, .. } | Request::Snapshot(vote, _) => {
                most.is_some_and(|most| vote.leader_id.term >= most.term)
            }
            // It is never granted; see `ask`.
            Request::PreVote(it) if it.last_log_id.is_none() => true,
            Request::PreVote(it) | Request::Vote(it) => most.is_some_and(|most| {
                it.vote.leader_id.term > most.term && it.last_log_id >= most.last
            }),
            Request::Transfer(_) => false,
            Request::Propose | Request::Heartbeat | Request::Ping => true,
        };
        is_safe.then_some(()).ok_or_else(|| Failed::Undone("it has not caught up".into()))
    }

    /// Ends when this voter has caught up, and its folder says so.
    pub async fn run(
        &self,
        id: u64,
        peers: &Peers,
        log: &LogStore,
        folder: &Path,
    ) -> io::Result<()> {
        let mut reports = Reports::from([(id, (log.position(), true))]);
        let most = loop {
            for (other, peer) in peers {
                reports.extend(ask(id, peer).await.map(|report| (*other, report)));
            }
            match most_promised(peers, &reports, folder) {
                Ok(most) => break most,
                Err(what) => *lock(&self.0) = Stage::Asking(what),
            }
            sleep(RETRY).await;
        };
        // In a new quorum it skips this stage, so a majority is admitted before the first vote.
        while log.position().term < most.term || log.position().last < most.last {
            *lock(&self.0) = Stage::Behind(most);
            sleep(RETRY).await;
        }
        log.writer.write(Write::Remove(CATCHING_UP)).await?;
        *lock(&self.0) = Stage::Admitted;
        Ok(())
    }
}

/// Every release rejects a pre-vote of a candidate without entries, and tells its position.
async fn ask(id: u64, peer: &Peer) -> Option<(Position, bool)> {
    let request = Request::PreVote(VoteRequest::new(Vote::new(0, id), None));
    let (Response::Vote(it), remark) = peer.call_briefly(&request).await? else { return None };
    Some((Position { term: it.vote.leader_id.term, last: it.last_log_id }, remark == BEGAN_EMPTY))
}

/// Fails with what it waits for.
fn most_promised(peers: &Peers, reports: &Reports, folder: &Path) -> Result<Position, String> {
    let silent = peers.iter().filter(|it| !reports.contains_key(it.0));
    let silent = silent.map(|(id, peer)| peer.problem().unwrap_or(format!("voter {id} is silent")));
    let silent = silent.collect::<Vec<_>>().join("; ");
    if !silent.is_empty() {
        return Err(format!("it waits until all other voters have responded; {silent}"));
    }
    let clusters: BTreeSet<_> = peers.values().filter_map(|peer| peer.cluster()).collect();
    if clusters.len() > 1 {
        return Err(format!("the others belong to the clusters {clusters:?}; check their folders"));
    }
    let most = reports.values().fold(Position::default(), |most, (it, _)| Position {
        term: most.term.max(it.term),
        last: most.last.max(it.last),
    });
    let is_new = most.term == 0 && most.last.next_index() <= 1;
    let empty: Vec<_> = reports.iter().filter(|it| it.1.1).map(|it| it.0).collect();
    if !is_new && empty.len() * 2 > reports.len() {
        return Err(format!(
            "voters {empty:?} are empty and a majority, so metadata and records may be lost; \
             start them on their folders. To accept that loss, restart only one of them without \
             its file {}",
            folder.join(CATCHING_UP).display()
        ));
    }
    Ok(most)
}
