//! Starts elections without waiting for the timeout: at startup, when the leader dies or shuts
//! down, and when the leader is unreachable.
//!
//! This module decides only when a voter becomes a candidate. Raft decides who wins, and openraft's
//! election timer remains as the fallback.
//!
//! To *stand* is to become a candidate. Voters stand in the order of their ids, one `TURN` of 15 ms
//! apart, which avoids split votes. A voter that *refuses* connections is known to have no running
//! process. In openraft a vote is *committed* once its candidate has won, so a committed vote names
//! the leader. A follower grants no vote during the *lease* that each heartbeat of its leader
//! renews.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};

use crate::messages::{Candidacy, Failed};
use crate::precedence::TURN;
use crate::runtime::{Instant, sleep, spawn, timeout};
use crate::types::{Types, Vote};
use crate::voter::{Voter, unknown};

/// How long a voter that shuts down waits for its successor.
const HAND_OVER: Duration = Duration::from_millis(500);
/// A leader resigns after this many election timeouts without requests from a majority.
const UNREACHED: u32 = 3;

/// Tries to get elected at startup, and whenever the leader refuses connections. It also tries if
/// the candidate that this voter voted for refuses connections.
pub async fn stand_early(voter: Arc<Voter>) -> Result<(), Fatal<Types>> {
    let starting = voter.clone();
    spawn(async move { campaign(&starting, || true).await });

    loop {
        voter.network.peers.refusal.notified().await;

        // Some peer has just refused a connection. That matters only if it is the one that this
        // voter follows or has voted for. The lease must end first, or this voter would reject the
        // other candidates.
        let vote = contact(&voter).await?.vote;
        let is_gone = || voter.is_refused(vote.leader_id.voted_for);
        if is_gone() {
            end_lease(&voter, vote).await?;
            campaign(&voter, is_gone).await?;
        }
    }
}

/// Stands for election until there is a leader, but only while `is_due` returns true. After each
/// attempt it waits for a winner, twice as long as the time before. It leaves the rest to
/// openraft's timer once that wait would exceed half an election timeout.
async fn campaign(voter: &Voter, is_due: impl Fn() -> bool) -> Result<(), Fatal<Types>> {
    let mut patience = 10 * TURN;
    let mut last_contact = contact(voter).await?;
    loop {
        stand(voter, last_contact, &is_due).await?;

        let deadline = Instant::now() + patience;
        loop {
            last_contact = contact(voter).await?;
            let has_leader = last_contact.vote.committed;
            if has_leader || patience > voter.network.election_timeout / 2 {
                return Ok(());
            }
            if Instant::now() >= deadline {
                break;
            }
            sleep(TURN / 3).await;
        }
        patience *= 2;
    }
}

/// The current vote and the time of its last update. It changes when a leader makes contact, and
/// when this voter becomes a candidate or votes.
#[derive(Clone, Copy, PartialEq)]
struct Contact {
    vote: Vote,
    updated: Option<Instant>,
}

async fn contact(voter: &Voter) -> Result<Contact, Fatal<Types>> {
    let raft = &voter.raft;
    raft.with_raft_state(|state| Contact {
        vote: *state.vote_ref(),
        updated: state.vote_last_modified(),
    })
    .await
}

/// Lets the voters with lower ids go first, and then requests pre-votes. Stops when `is_due`
/// returns false, a leader makes contact, or this voter votes (see [`Contact`]). Pre-votes cannot
/// depose a healthy leader.
async fn stand(
    voter: &Voter,
    last_contact: Contact,
    is_due: impl Fn() -> bool,
) -> Result<(), Fatal<Types>> {
    let voters_ahead =
        voter.voters().range(..voter.id).filter(|&&id| !voter.is_refused(id)).count();
    // Even the first voter waits briefly, so that the others also notice that the leader is gone.
    sleep(TURN / 5 + TURN * voters_ahead as u32).await;

    // Each round of pre-votes cancels the previous one, so the pause between rounds must grow until
    // a response can arrive in time.
    let mut pause = TURN * voter.voters().len() as u32;
    while is_due() && contact(voter).await? == last_contact {
        // A voter that may have forgotten votes or entries must catch up first. The only voter
        // needs no pre-vote, so nothing else would keep it from being elected.
        if !voter.network.admission.is_admitted() {
            sleep(TURN).await;
            continue;
        }
        let with_pre_vote = true;
        voter.raft.trigger().elect(with_pre_vote).await?;
        sleep(pause).await;
        pause = (pause * 2).min(voter.network.election_timeout);
    }
    Ok(())
}

/// Ends the leader's lease, during which a follower grants no vote. openraft ends a lease early
/// only for a leadership transfer. This function therefore simulates a transfer from the leader to
/// itself. No heartbeat of that term renews the lease, so the leader must be known to be gone.
async fn end_lease(voter: &Voter, leader: Vote) -> Result<(), Fatal<Types>> {
    let transfer = TransferLeaderRequest::new(leader, leader.leader_id.voted_for, None);
    voter.raft.handle_transfer_leader(transfer).await.map(drop)
}

/// Responds to a request for a vote. The successor of this voter's leader overrides its lease.
pub async fn vote(voter: &Voter, candidacy: Candidacy) -> Result<VoteResponse<Types>, Failed> {
    let mut request = VoteRequest::from(candidacy);
    if candidacy.is_transfer {
        let own_vote = contact(voter).await.map_err(unknown)?.vote;
        let is_next_term = own_vote.leader_id.term + 1 == candidacy.vote.choice.term;
        request.leadership_transfer_from = is_next_term.then_some(own_vote);
    }
    voter.raft.vote(request).await.map_err(unknown)
}

/// Responds to a pre-vote.
pub async fn pre_vote(
    voter: &Voter,
    from: u64,
    request: VoteRequest<Types>,
) -> Result<VoteResponse<Types>, Failed> {
    let vote = contact(voter).await.map_err(unknown)?.vote;
    let term = request.vote.leader_id.term;
    // If this voter's own leader asks for a pre-vote in a later term, it has restarted and leads no
    // more. Its lease would only delay the election.
    if vote.committed && vote.leader_id.voted_for == from && vote.leader_id.term < term {
        end_lease(voter, vote).await.map_err(unknown)?;
    }

    let mut response = voter.raft.pre_vote(request).await.map_err(unknown)?;
    // A voter that has just voted lets that election finish before it supports another.
    if !voter.network.backoff.may_grant() {
        response.vote_granted = false;
    }
    // If both stand at once, the one with the lower id goes first.
    if response.vote_granted && from < voter.id {
        voter.network.precedence.give(term);
    }
    Ok(response)
}

/// Transfers leadership if this leader can connect to a majority that cannot connect back.
///
/// Replication still works in that case, so no follower starts an election. However, the followers'
/// heartbeats and proposals never arrive. The leader detects the problem by the missing pings,
/// which each voter sends once per election timeout.
pub async fn resign_if_unreachable(voter: Arc<Voter>) {
    let period = voter.network.election_timeout;
    // The number of periods in a row in which no majority has called.
    let mut unreached = 0;
    loop {
        sleep(period).await;

        // Count the other voters that this one reaches. They have responded to its replication
        // requests in this period, so the count is 0 unless this voter leads.
        let mut peers = voter.network.peers.all();
        let voters = voter.voters();
        peers.retain(|id, _| voters.contains(id));
        let is_majority = |count: usize| count * 2 > voters.len();
        let has_answered =
            |id: u64| voter.progress(id).answered.is_some_and(|time| time.elapsed() < period);
        let follower_count = peers.keys().filter(|&&id| has_answered(id)).count();

        // The callers are the voters that have sent this one a request in this period. The leader
        // is unreached if two things hold. Its followers are a majority without it, so they can
        // elect another. And the callers are no majority, even with the leader itself. With three
        // voters, both followers respond to replication, but neither gets a request through.
        let mut callers = peers;
        callers.retain(|_, peer| peer.has_called.swap(false, Relaxed));
        let is_unreached = is_majority(follower_count) && !is_majority(callers.len() + 1);
        unreached = if is_unreached { unreached + 1 } else { 0 };

        // No caller may be the successor. It is on this voter's side of the broken link, and would
        // hand the lead back.
        if unreached >= UNREACHED {
            hand_over_among(&voter, |id| has_answered(id) && !callers.contains_key(&id)).await;
        }
    }
}

/// If this voter is the leader, transfers leadership to the most up-to-date follower, and waits in
/// order to vote for that follower.
pub async fn hand_over(voter: &Voter) {
    hand_over_among(voter, |id| !voter.is_refused(id)).await;
}

/// Like [`hand_over`], but only to a follower that `may_succeed` accepts.
pub async fn hand_over_among(voter: &Voter, may_succeed: impl Fn(u64) -> bool) {
    let metrics = voter.metrics.borrow_watched().clone();
    // Only a leader has these: each follower's last entry, and when it last responded.
    let (Some(matched), Some(answered)) = (metrics.replication, metrics.heartbeat) else {
        return;
    };
    let followers = voter.voters().into_iter().filter(|&id| id != voter.id && may_succeed(id));
    let Some(successor) = followers.max_by_key(|id| (matched.get(id), answered.get(id))) else {
        return;
    };

    let transfer = async {
        voter.raft.trigger().transfer_leader(successor).await?;
        while voter.leader().is_none_or(|id| id == voter.id) && !voter.is_refused(successor) {
            sleep(Duration::from_millis(1)).await;
        }
        Ok::<_, Fatal<Types>>(())
    };
    let _ = timeout(HAND_OVER, transfer).await;
}
