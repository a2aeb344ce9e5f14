//! Begins a new history after most voters have lost their folders, or were restored from copies.
//!
//! Committed entries may then be missing from every log. The state machine must know that, and the
//! ids of those entries must not be used again, because an absent member may still have them.
//!
//! The member with the most up-to-date log applies that whole log to a copy of its state machine.
//! The result is a snapshot whose term and index lie far beyond any of the lost history. So every
//! member replaces its own state with that snapshot, even one that is absent and knows more.
//!
//! The running voter with the lowest id coordinates, one recovery at a time. It installs the
//! snapshot first, so a second attempt continues from the first. Any step can be interrupted: the
//! voters then keep waiting, or they catch up with the new history by the rule for an empty voter.
//!
//! The coordinator sends three requests. `Halt` keeps the voters in doubt out of the old history,
//! `Fork` fetches the snapshot, and `Begin` installs it.

use std::sync::Arc;

use openraft::EntryPayload;

use crate::messages::{
    Answer, Doubt, EntryId, Failed, Holding, LoggedRoster, NOBODY, Recovery, Request, Response,
    Roster, SnapshotHead, State,
};
use crate::position::Position;
use crate::runtime::{spawn, timeout};
use crate::survey::Survey;
use crate::types::{Snapshot, Vote};
use crate::voter::{Voter, unknown};
use crate::wire::IDLE;

/// The most terms and entries by which the lost history is assumed to exceed the surviving logs.
pub const LOST_TERMS: u64 = 1_000_000;
const LOST_ENTRIES: u64 = 1_000_000_000;

/// Why a new history is asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The operator asks, because most voters seem lost. Without `accepts_loss` nothing changes.
    Operator { accepts_loss: bool },
    /// Most voters seem restored. That needs no operator, who has chosen those copies already.
    Restore,
}

/// Finds out what survives, and recovers from it if the voters' folders bear the `cause` out.
/// `is_forwarded` says that another member has passed the request on to this one as the
/// coordinator. An error has the reason and a remedy.
pub async fn recover(
    voter: &Arc<Voter>,
    cause: Cause,
    is_forwarded: bool,
) -> Result<Recovery, String> {
    let voter = voter.clone();
    // The task goes on if the caller gives up, so that two recoveries never overlap.
    let task = spawn(async move {
        let recovery_guard = voter.recovering.lock().await;

        // Ask every voter and observer what it holds. A silent voter may still have the newest log,
        // or may go on with the old history, so all voters must respond.
        let survey = Survey::of_everyone(&voter).await;
        if let Some(silence) = survey.silence(&voter) {
            return Err(format!(
                "all voters must run; start each, on an empty folder if its disk is gone: {silence}"
            ));
        }
        survey.check_cluster(&voter)?;

        // `source` is the member with the most up-to-date log, or `None` if nothing is to be done.
        let mut recovery = describe(&voter, &survey)?;
        let source = match cause {
            Cause::Operator { accepts_loss } => recovery.source.filter(|_| accepts_loss),
            Cause::Restore => survey.newest().filter(|_| survey.is_restored()),
        };
        let Some(source) = source else { return Ok(recovery) };

        // The ids are sorted, so this is the lowest. Any other member passes the request on to it,
        // but only once, so that two members cannot pass it back and forth.
        let coordinator = *survey.voters.keys().next().ok_or("no log names a voter")?;
        if coordinator == voter.id {
            coordinate(&voter, &survey, source).await?;
            recovery.is_done = true;
            return Ok(recovery);
        }
        if is_forwarded {
            return Err("the brokers disagree on who votes; try again".into());
        }

        drop(recovery_guard);
        let is_automatic = cause == Cause::Restore;
        let request =
            Request::Recover { accepts_loss: !is_automatic, is_automatic, is_forwarded: true };
        match call(&voter, coordinator, &request, &[]).await? {
            (Response::Recovered(outcome), _) => outcome,
            _ => Err(mismatch(coordinator)),
        }
    });
    task.await.map_err(|lost| lost.to_string())?
}

/// Describes what each member holds. If most voters are lost, also names the log to continue from.
fn describe(voter: &Voter, survey: &Survey) -> Result<Recovery, String> {
    let holding = |id: u64| {
        let report = survey.reports.get(&id);
        let state = match report.map(|report| report.status.doubt) {
            None => State::Silent,
            Some(None) => State::Whole,
            Some(Some(Doubt::Empty)) => State::Empty,
            Some(Some(Doubt::Restored)) => State::Restored,
        };
        let position = report.map_or_default(|report| report.position);
        let last = position.last.filter(|last| last.index > 0);
        (id, Holding { is_voter: survey.voters.contains_key(&id), state, last })
    };
    let members = voter.network.peers.all().into_keys().chain([voter.id]).map(holding).collect();

    if !survey.is_lost() {
        return Ok(Recovery { members, source: None, is_done: false });
    }
    let source = survey.newest().ok_or(
        "no running broker has any metadata; start the observers, or restore a voter's folder \
         from a backup. To create a new cluster instead, empty all folders of all brokers",
    )?;
    Ok(Recovery { members, source: Some(source), is_done: false })
}

/// Halts the voters that are in doubt, has `source` compute the new history's first state, and
/// installs that state on this voter and then on the halted ones.
async fn coordinate(voter: &Voter, survey: &Survey, source: u64) -> Result<(), String> {
    // The voters in doubt are a majority, so the old history cannot go on without them.
    let doubted = survey.doubted();
    for &id in &doubted {
        call(voter, id, &Request::Halt, &[]).await?;
    }

    // The new history begins far beyond the highest term and the longest log that survive.
    let positions = || survey.reports.values().map(|report| report.position);
    let last = EntryId {
        term: positions().fold(Position::default(), Position::join).term + LOST_TERMS,
        index: positions().map(Position::entries).max().unwrap_or(0) + LOST_ENTRIES,
    };
    let (Response::Forked(roster), state) = call(voter, source, &Request::Fork(last), &[]).await?
    else {
        return Err(mismatch(source));
    };

    let begin = Request::Begin(last, roster);
    let others = doubted.into_iter().filter(|&id| id != voter.id);
    for id in [voter.id].into_iter().chain(others) {
        call(voter, id, &begin, &state).await?;
    }
    Ok(())
}

/// Has member `id`, which may be this one, handle a request. An error has the reason and a remedy.
async fn call(
    voter: &Voter,
    id: u64,
    request: &Request,
    bytes: &[u8],
) -> Result<(Response, Vec<u8>), String> {
    let answer = match voter.network.peers.get(id) {
        Some(peer) => timeout(IDLE / 2, peer.call(request, bytes)).await.map_err(unknown).flatten(),
        None => take_step(voter, request, bytes).await,
    };
    answer.map_err(|why| {
        format!(
            "broker {id} has not done its part ({why}); check that it runs this release, and try \
             again"
        )
    })
}

fn mismatch(id: u64) -> String {
    format!("broker {id} has responded to another request; report this bug")
}

/// Takes a step that the coordinator asks for.
pub async fn take_step(voter: &Voter, request: &Request, bytes: &[u8]) -> Answer {
    match request {
        Request::Halt => voter.network.admission.halt()?,
        Request::Fork(last) => return fork(voter, last.index),
        Request::Begin(last, roster) => begin(voter, *last, roster.clone(), bytes).await?,
        _ => return Err(Failed::Undone("that is no step of a recovery".into())),
    }
    Ok((Response::Done, Vec::new()))
}

/// Returns the members, and the state in which the new history begins at `index`. Entries that are
/// not known to be committed count too, because they may have been.
fn fork(voter: &Voter, index: u64) -> Answer {
    let entries = voter.network.admission.log.entries_after(voter.machine.applied());
    let commands = entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(command) => Some((entry.log_id.index, &*command.0)),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    });
    let state = voter.machine.fork(&commands.collect::<Vec<_>>(), index).map_err(unknown)?;

    let roster =
        Roster { configs: voter.members().get_joint_config().clone(), nodes: voter.nodes() };
    Ok((Response::Forked(roster), state))
}

/// Installs the new history. No earlier vote or acknowledgement matters in its term, so the voter
/// has then caught up.
async fn begin(voter: &Voter, last: EntryId, roster: Roster, state: &[u8]) -> Result<(), Failed> {
    let admission = &voter.network.admission;
    // The membership gets the snapshot's id, so that it overrides any of the lost history.
    let head =
        SnapshotHead { last: Some(last), members: LoggedRoster { entry: Some(last), roster } };
    let snapshot = Snapshot { meta: head.try_into().map_err(unknown)?, snapshot: state.into() };

    let vote = Vote::new_committed(last.term, NOBODY);
    let own_vote = voter.raft.install_full_snapshot(vote, snapshot).await.map_err(unknown)?.vote;
    if own_vote != vote {
        // A leader has been elected in the new history, and replicates it to this voter.
        return Ok(());
    }
    admission.log.reach(Some(last)).await.map_err(unknown)?;
    admission.finish_catching_up().await.map_err(unknown)
}
