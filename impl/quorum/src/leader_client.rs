//! Sends a request to the leader, and retries while that is safe.
//!
//! Only a proposal must not take effect twice.

use std::sync::Arc;
use std::time::Duration;

use klog_host::{Limit, race};
use openraft::async_runtime::WatchReceiver;

use crate::handlers::answer;
use crate::lock::lock;
use crate::messages::{Answer, Failed, Request, Response, STOPPED};
use crate::runtime::{Instant, sleep, timeout};
use crate::voter::{Voter, unknown};

/// The pause before the leader is asked again.
const PAUSE: Duration = Duration::from_millis(5);
/// The longest pause between retries. The pause grows, because the leader may keep rejecting a
/// member's heartbeats for a long time.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// Returns the leader's response, or the reason why none arrived within `time`.
pub async fn ask_leader(
    voter: &Arc<Voter>,
    request: &Request,
    bytes: &[u8],
    time: Duration,
) -> Result<(Response, Vec<u8>), String> {
    let mut refusal = None;
    let retrying = Box::pin(retry_until_answered(voter, request, bytes, &mut refusal));
    if let Ok(answer) = timeout(time, retrying).await {
        return answer.map_err(|failed| failed.to_string());
    }

    let silence = explain_silence(voter, time);
    match refusal.map(|why| why.to_string()) {
        Some(why) if !silence.contains(&why) => Err(format!("{silence}; {why}")),
        _ => Err(silence),
    }
}

/// Retries until a leader responds. A proposal is retried only if it certainly had no effect.
/// For other requests, `refusal` receives the latest error.
async fn retry_until_answered(
    voter: &Arc<Voter>,
    request: &Request,
    bytes: &[u8],
    refusal: &mut Option<Failed>,
) -> Answer {
    let began = Instant::now();
    let is_proposal = matches!(request, Request::Propose);
    loop {
        let leader = wait_for_leader(voter).await?;

        // A leader that is paused or cut off may never respond. So the wait also ends once another
        // voter leads, and the request's outcome is then unknown.
        let replaced = async {
            wait_until_replaced(voter, leader).await;
            Err(unknown(format!("voter {leader} lost the lead before it answered")))
        };

        match race(ask(voter, leader, request, bytes), replaced).await {
            Ok(response) => return Ok(response),
            // The command may be in the log already, and a retry could append it twice.
            Err(why @ Failed::Unknown(_)) if is_proposal => return Err(why),
            // The command was not appended, for example because that voter no longer leads.
            Err(_) if is_proposal => sleep(PAUSE).await,
            // Any other request is safe to repeat. The pause is an eighth of the time so far.
            Err(why) => {
                *refusal = Some(why);
                sleep((began.elapsed() / 8).clamp(PAUSE, LONGEST_PAUSE)).await;
            }
        }
    }
}

/// Waits until there is a leader, and returns its id.
async fn wait_for_leader(voter: &Arc<Voter>) -> Result<u64, Failed> {
    let mut metrics = voter.raft.server_metrics();
    loop {
        if let Some(leader) = metrics.borrow_watched().current_leader {
            return Ok(leader);
        }
        metrics.changed().await.map_err(|_| Failed::Undone(STOPPED.into()))?;
    }
}

/// Sends the request once. If this member is the leader, it responds itself.
async fn ask(voter: &Arc<Voter>, leader: u64, request: &Request, bytes: &[u8]) -> Answer {
    let Some(peer) = voter.network.peers.get(leader) else {
        return answer(voter, voter.id, request, bytes).await;
    };

    // Each forwarded proposal takes a connection of its own, so their number is limited.
    let _permit = match request {
        Request::Propose => {
            Limit::ForwardedProposals.count_if(peer.forwarding.available_permits() == 0);
            Some(peer.forwarding.acquire().await)
        }
        _ => None,
    };
    peer.call(request, bytes).await
}

/// Completes once another voter leads and `leader` has had time to send its last responses.
async fn wait_until_replaced(voter: &Arc<Voter>, leader: u64) {
    let mut metrics = voter.raft.server_metrics();
    while metrics.borrow_watched().current_leader.is_none_or(|id| id == leader) {
        if metrics.changed().await.is_err() {
            break;
        }
    }
    sleep(voter.network.election_timeout / 5).await;
}

/// Explains why no leader has responded, as far as this voter knows.
fn explain_silence(voter: &Arc<Voter>, waited: Duration) -> String {
    let state = match voter.leader() {
        Some(leader) => format!("the quorum's leader, voter {leader}, has confirmed nothing"),
        None => "the quorum has elected no leader".into(),
    };

    let mut parts = vec![format!("{state} in {} ms", waited.as_millis())];
    let peers = voter.voters().into_iter().filter_map(|id| voter.network.peers.get(id));
    parts.extend(peers.filter_map(|peer| peer.problem()));
    parts.extend(voter.network.admission.awaited());
    parts.extend(lock(&voter.rejection).clone());
    parts.join("; ")
}
