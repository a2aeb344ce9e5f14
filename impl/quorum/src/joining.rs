//! The tasks that join the quorum as an observer, and rejoin it after a folder was lost.
//!
//! A member in doubt (`admission.rs`) may have forgotten votes and acknowledgements that it sent.
//! Only the other voters can rely on those messages. The member therefore asks each voter for its
//! term and last entry, and takes the highest ones as its bound. A majority of responses is not
//! enough: a candidate outside that majority may still be counting a forgotten vote. The list of
//! voters to ask comes from the most up-to-date log.
//!
//! One round of responses is not enough either. A leader can commit with a forgotten
//! acknowledgement after its followers have responded, and lose its own disk before it responds. So
//! the member asks until two rounds in a row show the same folders, and uses the second.
//! `tests/empty_voter.rs` checks this rule.
//!
//! If no member has voted or has an entry, the quorum is new. Otherwise, if a majority is in doubt,
//! a committed entry may have no copy left, and a new history begins from the best surviving log
//! (`new_history.rs`). That waits for the operator if most are empty, or an observer knows more.
//!
//! An unverified member waits briefly for all voters, and then makes do with a majority. If it is
//! configured to be strict, that majority must not include itself (`majority.rs`).
//!
//! An observer need not ask every voter. It only has to catch up to the entry that made it an
//! observer, because it counts towards no majority after that entry.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::{io, mem};

use openraft::raft::VoteRequest;

use crate::lock::lock;
use crate::messages::{Change, NOBODY, Request, Response};
use crate::new_history::{self, Cause, LOST_TERMS};
use crate::peer::RETRY;
use crate::position::Position;
use crate::runtime::{Instant, sleep, timeout};
use crate::survey::{Survey, ask};
use crate::types::Vote;
use crate::voter::Voter;
use crate::{majority, observers};

/// How long voters at least wait for calls before they go on, if most have not caught up. An
/// observer that reaches them calls once in [`RETRY`], and may know that their disks went back.
const LISTENING: Duration = Duration::from_millis(250);

/// How long a lookup takes if the first two name servers are dead.
const LOOKUP: Duration = Duration::from_secs(10);

/// How many election timeouts an unverified member waits for the last voters, once a majority has
/// responded. After a power cut they are likely to follow soon, and could outvote a wrong disk.
const GRACE: u32 = 4;

/// Joins as an observer, and does so again if a new history has begun without this member.
pub async fn stay_joined(voter: Arc<Voter>) {
    let admission = &voter.network.admission;
    // A new history begins `LOST_TERMS` terms beyond the surviving logs, and ordinary elections
    // never get half that far ahead. A voter's last mark has the term that it last reported.
    let is_far_ahead = |id| {
        let own_term = admission.log.position().term;
        admission
            .memory
            .marks_of(id)
            .last()
            .is_some_and(|mark| mark.term > own_term + LOST_TERMS / 2)
    };

    loop {
        join(&voter).await;
        loop {
            sleep(voter.network.election_timeout * 4).await;
            if voter.voters().into_iter().any(is_far_ahead) {
                break;
            }
        }

        // The leader that this member followed belongs to the lost history. Forgetting it makes
        // `join` ask again.
        voter.has_followed.store(false, Relaxed);
    }
}

/// Asks to join as an observer until a leader makes contact.
async fn join(voter: &Voter) {
    let peers = &voter.network.peers;
    let period = voter.network.election_timeout;
    let request = Request::Change(voter.id, Change::Observe(peers.caller.config.address.clone()));
    // If this member's log names it, the request says since when. With that, the leader can tell
    // whether the id has been given to another broker meanwhile.
    let since = voter.members().get_node(&voter.id).map(|node| node.since.to_be_bytes());
    if since.is_some() {
        // The log names this member already, so a leader may make contact by itself.
        sleep(period * 2).await;
    }

    while !voter.is_in_touch() {
        for peer in peers.all().into_values() {
            // The leader may be a voter that this member does not know yet, so learn the peer's.
            let reported = ask(voter.id, &peer).await.and_then(|report| report.status.voters);
            for (&id, node) in reported.iter().flatten() {
                if peers.get(id).is_none() {
                    peers.learn(id, node);
                }
            }

            // The leader may have to look up this member's name first.
            let patience = period * 10 + LOOKUP;
            let payload = since.as_slice().as_flattened();
            match timeout(patience, peer.call(&request, payload)).await {
                Ok(Ok((Response::Changed(Ok(entry)), _))) => {
                    *lock(&voter.rejection) = None;
                    // The observer must catch up to the entry that has added it.
                    let bound = Position { term: entry.term, last: Some(entry) };
                    voter.network.admission.set_bound(bound);
                    return;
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
/// a copy, and after an unverified start.
pub async fn catch_up(voter: Arc<Voter>) -> io::Result<()> {
    let admission = &voter.network.admission;
    let log = &admission.log;
    loop {
        // openraft's election timer may run only while this member has caught up.
        voter.raft.runtime_config().elect(admission.is_admitted());
        if admission.is_admitted() {
            admission.doubted.notified().await;
            continue;
        }

        let bound = match admission.bound() {
            None => ask_all(&voter).await,
            known => known,
        };
        let Some(bound) = bound else { continue };
        let position = log.position();

        // A member that has reached the bound finishes without storing it. That matters in a new
        // quorum, where no voter is behind. Without a stored bound a voter grants no pre-vote until
        // it has finished catching up. A majority has therefore durably recorded that it has caught
        // up before the first vote is cast.
        if position.has_reached(bound) {
            admission.finish_catching_up().await?;
            continue;
        }

        admission.set_bound(bound);
        if position.last >= bound.last {
            // Only the term is behind. Raise it without waiting for a leader, because this voter
            // may be the only one that can be elected. It votes for `NOBODY`, an id that no member
            // has, so it cannot vote for anyone else in that term.
            let vote =
                VoteRequest::new(Vote::new(bound.term, NOBODY), position.last.map(Into::into));
            drop(voter.raft.vote(vote).await);
        }
        sleep(RETRY).await;
    }
}

/// Starts over if no running voter has the entry that this member is catching up to. Its only
/// holder may have lost it, and voters that wait for it would elect nobody.
pub async fn drop_lost_bounds(voter: Arc<Voter>) {
    let admission = &voter.network.admission;
    loop {
        sleep(voter.network.election_timeout * 4).await;
        let Some(bound) = admission.bound() else { continue };

        let mut survey = Survey::default();
        survey.extend(&voter).await;
        if !survey.is_majority(&survey.admitted()) && survey.highest().last < bound.last {
            admission.ask_again();
        }
    }
}

/// Asks the other voters for their terms and last entries, and returns the highest of each. No
/// voter can be relying on a later vote or acknowledgement from this member. Returns `None` if the
/// member has joined as an observer meanwhile, or was given a new history.
async fn ask_all(voter: &Arc<Voter>) -> Option<Position> {
    let admission = &voter.network.admission;
    let began = Instant::now();
    // A round collects responses over several attempts, until it has one from every voter. It then
    // becomes the earlier round, which the next one must confirm.
    let mut earlier = Survey::default();
    let mut round = Survey::default();
    let mut majority_since = None;
    loop {
        let has_listened = began.elapsed() >= LISTENING;
        // Asking a machine that is off takes until a timeout, which counts as waiting for it.
        let asked_at = Instant::now();

        // Ask each peer once more. Meanwhile another task may have settled the matter: joining as
        // an observer sets a bound, and a recovery admits the member.
        round.extend(voter).await;
        if admission.is_admitted() || admission.bound().is_some() {
            return None;
        }

        if let Some(silence) = round.silence(voter) {
            // Some voter has not responded, and `silence` says why. Only an unverified member can
            // do without it, and only with a majority of voters whose folders are not in doubt.
            admission.wait_for(describe_awaited_voters(voter, &silence));
            if admission.is_unverified() && round.is_majority(&round.undoubted()) {
                let waited = majority_since.get_or_insert(asked_at).elapsed();

                // A strict member needs a majority of the other voters, which `majority::ask`
                // checks. Any other gives the silent voters `GRACE` election timeouts, and then
                // takes the highest term and entry of those that have responded.
                let bound = if voter.is_strict() {
                    majority::ask(voter, &round, began.elapsed()).await
                } else if waited >= voter.network.election_timeout * GRACE {
                    Some(round.highest())
                } else {
                    None
                };
                if bound.is_some() {
                    // Another member may have revealed meanwhile that this folder was restored. A
                    // majority is then not enough, and the caller starts over.
                    return if admission.is_unverified() { bound } else { None };
                }
            }
        } else {
            // All voters have responded. The round counts if it shows the same folders as the one
            // before. If most voters have not caught up either, an observer must also have had time
            // to call (see `LISTENING`).
            if round.confirms(&earlier) && (has_listened || !round.is_majority(&round.waiting())) {
                match decide(voter, &earlier, &round).await {
                    Ok(bound) => return Some(bound),
                    Err(awaited) => admission.wait_for(awaited),
                }
            }
            earlier = mem::take(&mut round);
        }
        sleep(RETRY).await;
    }
}

/// Returns the bound that a confirmed round gives, or else says what this member waits for.
async fn decide(voter: &Arc<Voter>, earlier: &Survey, round: &Survey) -> Result<Position, String> {
    round.check_cluster(voter)?;
    if round.is_lost() {
        return Err(await_operator(voter, round).await);
    }
    // Only an observer can tell a majority in doubt what it has lost. One that has shown up by the
    // earlier round is in this one.
    if round.is_majority(&round.doubted()) && earlier.is_listening() {
        let seconds = observers::PATIENCE.as_secs();
        return Err(format!("it waits up to {seconds} s for observers that have the metadata"));
    }
    if !round.is_restored() {
        return Ok(round.highest());
    }

    let is_forwarded = false;
    let awaited =
        "most voters are restored, so it waits until the first voter begins a new history";
    if round.voters.contains_key(&voter.id)
        && let Err(why) = new_history::recover(voter, Cause::Restore, is_forwarded).await
    {
        return Err(format!("{awaited}: {why}"));
    }
    Err(format!("{awaited}; upgrade that voter if it runs an older release"))
}

/// Says which of the silent voters this member needs.
fn describe_awaited_voters(voter: &Voter, silence: &str) -> String {
    if !voter.network.admission.is_unverified() {
        return format!(
            "waiting for a majority is not enough, so it waits until all other voters have \
             responded; {silence}"
        );
    }
    format!(
        "it waits for more voters ({silence}); start them, or restart each voter that waits \
         without klog.quorum.strict"
    )
}

/// Says what the operator must do about the lost voters. Recovers if the operator has already
/// accepted the loss.
async fn await_operator(voter: &Arc<Voter>, round: &Survey) -> String {
    let accepts_loss = voter.network.admission.accepts_loss.load(Relaxed);
    let is_forwarded = false;
    if accepts_loss
        && round.voters.contains_key(&voter.id)
        && let Err(why) =
            new_history::recover(voter, Cause::Operator { accepts_loss }, is_forwarded).await
    {
        return format!("it cannot recover from the loss of most voters: {why}");
    }

    let empty = round.empty();
    let doubted = round.doubted();
    let loss = if round.is_majority(&empty) {
        format!("voters {empty:?} are empty and a majority, so metadata and records may be lost")
    } else {
        format!("voters {doubted:?} are a majority, and have older metadata than an observer")
    };
    format!("{loss}; start them on their folders. If those are gone, run `klog quorum recover`")
}
