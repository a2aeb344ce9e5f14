//! Lets a strict, unverified member catch up while some voters are silent. It needs a majority of
//! the other voters. A responder is *undoubted* unless it knows that its own folder was empty or
//! restored.
//!
//! At most one disk has silently gone back. If it is this member's, the others are right, and a
//! majority of them knows every election and commit that has happened. But a silent voter may still
//! be counting a message that this member has forgotten:
//!
//! - A candidate counts votes only until its requests time out. So the member waits that long,
//!   unless the voter refuses connections, which shows that its process has ended.
//! - A leader counts an acknowledgement for its whole term. So the majority must be in one term in
//!   which it supports no silent voter. If necessary, the member asks it to begin such a term.

use std::time::Duration;

use futures_util::future::join_all;
use openraft::raft::VoteRequest;

use crate::election_backoff;
use crate::messages::{NOBODY, Request};
use crate::position::Position;
use crate::survey::Survey;
use crate::types::Vote;
use crate::voter::Voter;

/// Returns the term and entry that this member must catch up to, or `None` if it must ask again
/// later. The member has been asking for `waited`, and has seen the `earlier` responses.
pub async fn ask(voter: &Voter, earlier: &Survey, waited: Duration) -> Option<Position> {
    // This is the timeout of a vote request. After it, no candidate counts a forgotten vote.
    let has_timed_out = waited > election_backoff::LONGEST.max(voter.network.election_timeout);
    // Returns the other voters that have responded, if they are a majority and no silent voter can
    // still be counting a vote.
    let majority_in = |survey: &Survey| {
        let mut others = survey.undoubted();
        others.retain(|&id| id != voter.id);
        let no_vote_counts = has_timed_out || survey.silent().all(|id| voter.is_refused(id));
        (no_vote_counts && survey.is_majority(&others)).then_some(others)
    };
    majority_in(earlier)?;

    // The earlier responses may be old, so only a fresh survey decides. Its responders must all
    // belong to one cluster.
    let mut survey = Survey::default();
    survey.extend(voter).await;
    survey.check_cluster(voter).ok()?;
    let responders = majority_in(&survey)?;

    // Returns the lowest term in which a responder supports no silent voter. That is its current
    // term, unless its vote there went to a voter that has not responded. For example, the
    // responders elected voter 3 in term 7, and voter 3 is silent. It may still lead, and commit an
    // entry with an acknowledgement that this member has forgotten. Once a majority is in term 8,
    // it cannot.
    let safe_term = |id| {
        let report = &survey.reports[id];
        let is_not_silent = |id| responders.contains(&id) || [voter.id, NOBODY].contains(&id);
        let term = report.position.term;
        if report.voted_for.is_some_and(is_not_silent) { term } else { term + 1 }
    };

    // The highest of those terms is safe for all. It is enough that a majority is in it. The member
    // must then catch up to the highest term and the highest last entry that any voter has
    // reported.
    let term = responders.iter().map(safe_term).max()?;
    let (in_term, behind): (Vec<_>, Vec<_>) =
        responders.iter().copied().partition(|id| survey.reports[id].position.term == term);
    if survey.is_majority(&in_term) {
        return Some(survey.highest());
    }

    // Ask the others to enter that term, for the next attempt. A vote for `NOBODY`, an id that no
    // member has, only raises the term. A voter that still hears from its leader rejects it.
    let vote = VoteRequest::new(Vote::new(term, NOBODY), survey.highest().last.map(Into::into));
    let request = Request::Vote(vote.into());
    let peers: Vec<_> = behind.into_iter().filter_map(|id| voter.network.peers.get(id)).collect();
    join_all(peers.iter().map(|peer| peer.call_briefly(&request))).await;
    None
}
