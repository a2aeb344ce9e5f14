//! The tasks that join the quorum as an observer, and rejoin it after a folder was lost.
//!
//! A member with an empty or restored folder may have forgotten votes and acknowledgements that it
//! sent. Only the other voters can rely on those messages. The member therefore asks each voter for
//! its term and last entry, and catches up to the highest ones. A majority of responses is not
//! enough: a candidate outside that majority may still be counting a forgotten vote. The list of
//! voters to ask comes from the most up-to-date log.
//!
//! One round of responses is not enough either. A leader can commit with a forgotten
//! acknowledgement after its followers have responded, and lose its own disk before it responds.
//! So the member asks until two rounds in a row show the same folders, and uses the second.
//! `tests/empty_voter.rs` checks this rule.
//!
//! If no voter has voted or has an entry, the quorum is new. Otherwise, if a majority has empty
//! folders, a committed entry may have no copy left, and the voters wait for the operator.
//!
//! An observer need not ask every voter. It only has to catch up to the entry that made it an
//! observer, because it counts towards no majority after that entry.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::{io, mem};

use openraft::raft::VoteRequest;

use crate::folder::{CATCHING_UP, IDS};
use crate::lock::lock;
use crate::log::Position;
use crate::messages::{Change, Mark, Request, Response};
use crate::peer::RETRY;
use crate::runtime::{Instant, sleep, timeout};
use crate::survey::{Survey, ask};
use crate::types::Vote;
use crate::voter::Voter;
use crate::writer::Write;

/// The candidate id in a vote whose only purpose is to raise the term.
const NOBODY: u64 = u64::MAX;

/// Asks to join as an observer until a leader makes contact.
pub async fn join(voter: Arc<Voter>) {
    let (peers, period) = (&voter.network.peers, voter.network.election_timeout);
    let request = Request::Change(voter.id, Change::Observe(peers.caller.config.address.clone()));
    if voter.members().membership().get_node(&voter.id).is_some() {
        sleep(period * 2).await;
    }
    while !voter.is_in_touch() {
        for peer in peers.all().into_values() {
            let reported = ask(voter.id, &peer).await.and_then(|report| report.status.voters);
            let unknown = reported.iter().flatten().filter(|(id, _)| peers.get(**id).is_none());
            unknown.for_each(|(&id, node)| peers.learn(id, node));
            match timeout(period * 10, peer.call(&request, &[])).await {
                Ok(Ok((Response::Changed(Ok(entry)), _))) => {
                    *lock(&voter.rejection) = None;
                    let most = Position { term: entry.term, last: Some(entry) };
                    return voter.network.admission.bound(most);
                }
                Ok(Ok((Response::Changed(Err(why)), _))) => *lock(&voter.rejection) = Some(why),
                _ => {}
            }
        }
        sleep(period).await;
    }
    *lock(&voter.rejection) = None;
}

/// Catches up with the voters whenever this member's folder turns out to be empty, or restored from
/// a copy.
pub async fn catch_up(voter: Arc<Voter>) -> io::Result<()> {
    let (admission, log) = (&voter.network.admission, &voter.network.admission.log);
    loop {
        while admission.is_complete() {
            admission.doubted.notified().await;
        }
        let most = ask_all(&voter).await;
        // In a new quorum no voter is behind, so the voters skip this loop. They then grant no
        // pre-vote until `complete` returns. A majority has therefore durably recorded that it has
        // caught up before the first vote is cast.
        while log.position().term < most.term || log.position().last < most.last {
            admission.bound(most);
            if log.position().last >= most.last {
                // Only the term is behind. Raise it without waiting for a leader, because this
                // voter may be the only one that can be elected.
                let vote = VoteRequest::new(
                    Vote::new(most.term, NOBODY),
                    log.position().last.map(Into::into),
                );
                drop(voter.raft.vote(vote).await);
            }
            sleep(RETRY).await;
        }
        admission.complete().await?;
    }
}

/// Asks the other voters for their terms and last entries, and returns the highest of each. No
/// voter can be relying on a later vote or acknowledgement from this member.
async fn ask_all(voter: &Voter) -> Position {
    let admission = &voter.network.admission;
    let (mut earlier, mut round) = (Survey::default(), Survey::default());
    loop {
        round.extend(voter).await;
        if let Some(most) = admission.most() {
            return most;
        }
        if let Some(silence) = round.silence(voter) {
            admission.wait_for(format!(
                "waiting for a majority is not enough, so it waits until all other voters have \
                 responded; {silence}"
            ));
        } else {
            if round.confirms(&earlier) {
                match most_promised(voter, &round) {
                    Ok(most) => return most,
                    Err(what) => admission.wait_for(what),
                }
            }
            earlier = mem::take(&mut round);
        }
        sleep(RETRY).await;
    }
}

/// Returns the highest term and log entry that the voters reported. An error says what this member
/// must wait for.
fn most_promised(voter: &Voter, round: &Survey) -> Result<Position, String> {
    let (peers, voters) = (&voter.network.peers, &round.voters);
    let clusters: BTreeSet<_> = voters.keys().filter_map(|&id| peers.get(id)?.cluster()).collect();
    if clusters.len() > 1 {
        return Err(format!("the others belong to the clusters {clusters:?}; check their folders"));
    }
    let (most, empty) = (round.most(), round.empty());
    let is_new = most.term == 0 && most.entries() <= 1;
    let accepts_loss = voter.network.admission.accepts_loss.load(Relaxed);
    if !is_new && !accepts_loss && empty.len() * 2 > voters.len() {
        return Err(format!(
            "voters {empty:?} are empty and a majority, so metadata and records may be lost; \
             start them on their folders. To accept that loss, restart only one of them without \
             its file {}",
            peers.caller.config.folder.join(CATCHING_UP).display()
        ));
    }
    Ok(most)
}

/// Periodically stores the term and entry count ([`Mark`]) that each other member has reported.
/// Writes complete in order, so this member's own mark is then durable too, and may be reported.
pub async fn keep_marks(voter: Arc<Voter>) -> io::Result<()> {
    let (admission, period) = (&voter.network.admission, voter.network.election_timeout * 2);
    let mut stored = Vec::new();
    loop {
        sleep(period).await;
        let committed = voter.progress(voter.id).committed;
        let Some(mark) = admission.mark().filter(|_| voter.is_in_touch()) else { continue };
        // Report only committed entries, because the others may still be truncated.
        let mark = Mark { entries: mark.entries.min(committed), ..mark };
        admission.memory.set_own(mark);
        let (bytes, began) = (admission.memory.to_bytes(), Instant::now());
        if bytes != stored && !voter.network.peers.all().is_empty() {
            admission.log.writer.write(Write::Replace(IDS, bytes.clone())).await?;
            admission.memory.set_durable(mark);
            stored = bytes;
            // Back off on a slow disk, so that log writes are not delayed.
            sleep(began.elapsed() * 50).await;
        }
    }
}
