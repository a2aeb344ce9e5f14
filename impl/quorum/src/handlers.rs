//! Responds to the requests of members.
//!
//! Raft's requests go to openraft, and the others to the module that handles them. Before that,
//! `admission.rs` rejects what this member may not do yet.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use openraft::LogIdOptionExt as _;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest};

use crate::encoding::{Reader, invalid};
use crate::messages::{Answer, Appended, Request, Response};
use crate::new_history::Cause;
use crate::types::{Entry, LogId, Snapshot, SnapshotMeta};
use crate::voter::{Voter, unknown};
use crate::{election, members, new_history};

/// Responds to a request from the member `from`, which may be this one. `bytes` is the request's
/// payload.
pub async fn answer(voter: &Arc<Voter>, from: u64, request: &Request, bytes: &[u8]) -> Answer {
    let raft = &voter.raft;
    let admission = &voter.network.admission;
    if let &Request::Append { vote, acknowledged, .. } = request {
        let position = admission.log.position();
        // The leader names the last entry that this member has acknowledged to it. If the member
        // lacks that entry, its disk has gone back, and `doubt_folder` keeps it out of Raft until
        // it has caught up. A leader of an older term proves nothing, because its successor may
        // have truncated the entry. Applied entries count as present, because a newly installed
        // snapshot can be ahead of the log.
        let last = position.last.max(voter.machine.applied().map(Into::into));
        if vote.choice.term >= position.term && last < acknowledged {
            admission.doubt_folder().map_err(unknown)?;
        }
    }
    admission.check(request)?;

    let response = match request {
        &Request::Append { vote, previous, committed, .. } => {
            voter.has_followed.store(true, Relaxed);
            let prev_log_id = previous.map(Into::into);
            let append = AppendEntriesRequest {
                vote: vote.into(),
                prev_log_id,
                entries: decode_entries(prev_log_id, Reader(bytes)).map_err(unknown)?,
                leader_commit: committed.map(Into::into),
            };
            let appended = match raft.append_entries(append).await.map_err(unknown)? {
                Ok(_) => Appended::Success,
                Err(AppendError::Conflict { .. }) => Appended::Conflict,
                Err(AppendError::HigherVote(higher)) => Appended::HigherVote(higher.into()),
            };
            Response::Append(appended)
        }
        &Request::PreVote(candidacy) => {
            // Members also use a pre-vote to ask what this one holds, so the payload has its
            // status. Read that before `pre_vote` reads the log position. In the other order, the
            // response could combine the status "caught up" with an outdated position.
            let report = voter.report().to_bytes();
            let response = election::pre_vote(voter, from, candidacy.into()).await?;
            return Ok((Response::Vote(response.into()), report));
        }
        &Request::Vote(candidacy) => Response::Vote(election::vote(voter, candidacy).await?.into()),
        Request::Snapshot(vote, head) => {
            let mut meta = SnapshotMeta::try_from(head.clone()).map_err(unknown)?;

            // The initial membership is never replicated. If the snapshot has no later one, this
            // member uses its own.
            meta.last_membership = voter.machine.or_initial(Some(meta.last_membership));
            let snapshot = Snapshot { meta, snapshot: bytes.into() };

            let installed = raft.install_full_snapshot((*vote).into(), snapshot).await;
            let own_vote = installed.map_err(unknown)?.vote;
            if own_vote == (*vote).into() {
                // The snapshot was accepted. Respond only once the log's file shows that too.
                admission.log.reach(head.last).await.map_err(unknown)?;
            }
            Response::Snapshot { vote: own_vote.into() }
        }
        &Request::Transfer { from_leader, to_node_id, last_log_id } => {
            let last = last_log_id.map(Into::into);
            let request = TransferLeaderRequest::new(from_leader.into(), to_node_id, last);
            let outcome = raft.handle_transfer_leader(request).await.map_err(unknown)?;
            Response::Transfer(outcome.map_err(Into::into))
        }
        // The remaining requests are klog's own. This one asks the leader to commit a command.
        Request::Propose => return voter.append(bytes).await,
        // This is a broker's sign of life to the leader, and not Raft's heartbeat.
        Request::Heartbeat => {
            voter.accept_heartbeat(from)?;
            Response::Done
        }
        Request::Ping => return Ok((Response::Done, voter.status().to_bytes())),
        // These two arms begin a new history, after most voters were lost or restored. The first is
        // the request for it, and the second has the coordinating voter's steps.
        &Request::Recover { accepts_loss, is_automatic, is_forwarded } => {
            let cause =
                if is_automatic { Cause::Restore } else { Cause::Operator { accepts_loss } };
            Response::Recovered(new_history::recover(voter, cause, is_forwarded).await)
        }
        Request::Halt | Request::Fork(_) | Request::Begin(..) => {
            return Box::pin(new_history::take_step(voter, request, bytes)).await;
        }
        Request::Describe => Response::Described(members::describe(voter)?),
        Request::Change(id, change) => {
            // A member that joins sends how many entries were committed when its id was added, if
            // it knows.
            let since = Reader(bytes).number().ok();
            Box::pin(members::change(voter, *id, change, since)).await?
        }
    };
    Ok((response, Vec::new()))
}

/// Decodes the entries of an AppendEntries request, which must follow `previous` without a gap.
fn decode_entries(mut previous: Option<LogId>, mut bytes: Reader) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    while !bytes.0.is_empty() {
        let entry = bytes.entry()?;
        if entry.log_id.index != previous.next_index() || Some(entry.log_id) < previous {
            return Err(invalid("the entries are out of order"));
        }
        previous = Some(entry.log_id);
        entries.push(entry);
    }
    Ok(entries)
}
