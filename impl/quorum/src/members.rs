//! Who belongs to the quorum, as its leader describes and changes it.
//!
//! A member is a voter or an observer, which is openraft's learner. An observer joins by itself.
//! Everything else is the operator's choice, and is refused if it would stop the quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use klog_host::race;
use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, LogIdOptionExt as _, Precondition};
use serde::{Deserialize, Serialize};

use crate::election;
use crate::peer::Peer;
use crate::runtime::{Instant, sleep};
use crate::types::{LogId, Members, Node};
use crate::voter::{Voter, unknown};
use crate::wire::{Failed, Response};

/// A release that applies only earlier commands cannot read a change of the members either.
const FIRST_VERSION: u32 = 2;

/// A change of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// It becomes an observer at this address, or moves there as one.
    Observe(String),
    /// An observer becomes a voter.
    Promote,
    /// A voter becomes an observer.
    Demote,
    /// An observer is sent no more entries.
    Forget,
}

/// The quorum as its leader sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Description {
    /// The id of the leader.
    pub leader: u64,
    /// Its term.
    pub term: u64,
    /// How many entries are committed.
    pub committed: u64,
    /// By id.
    pub members: BTreeMap<u64, Member>,
}

/// A voter or an observer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Member {
    /// Whether it votes.
    pub is_voter: bool,
    /// Its `host:port`.
    pub address: String,
    /// The id of its folder, or 0 if that is not known.
    pub folder: u128,
    /// How many entries it is known to have.
    pub entries: u64,
    /// The time since it has answered this leader.
    pub silence: Option<Duration>,
}

type Step = ChangeMembers<u64, Node>;

pub fn describe(voter: &Voter) -> Result<Description, Failed> {
    let term = voter.confirmed_term().ok_or_else(|| voter.follows())?;
    let (peers, voters) = (&voter.network.peers, voter.voters());
    let member = |(&id, node)| {
        let progress = voter.progress(id);
        let (folder, silence) = match peers.get(id) {
            Some(peer) => (peer.folder(), progress.answered.map(Instant::elapsed)),
            None => (voter.network.admission.memory.folder(), Some(Duration::ZERO)),
        };
        let (is_voter, address) = (voters.contains(&id), peers.address(id, node));
        (id, Member { is_voter, address, folder, entries: progress.matched, silence })
    };
    let members = voter.members().nodes().map(member).collect();
    let committed = voter.progress(voter.id).committed;
    Ok(Description { leader: voter.id, term, committed, members })
}

/// As the leader. A change may be repeated, and is then confirmed by another entry.
pub async fn change(voter: &Voter, id: u64, change: &Change) -> Result<Response, Failed> {
    voter.confirmed_term().ok_or_else(|| voter.follows())?;
    let before = voter.members();
    if is_joint(&before) {
        return Err(Failed::Undone("another change of the voters is under way".into()));
    }
    let step = match plan(voter, &before, id, change).await {
        Ok(step) => step,
        Err(why) => return Ok(Response::Changed(Err(why))),
    };
    if id == voter.id && *change == Change::Demote {
        election::hand_over(voter).await;
        return Err(voter.follows());
    }
    // For members whose settings do not name the first voters.
    let addressed = |(&id, node): (&u64, &Node)| {
        (id, Node { address: voter.network.peers.address(id, node), ..*node })
    };
    let nodes = Step::SetNodes(before.nodes().map(addressed).collect());
    Ok(Response::Changed(Ok(commit(voter, &before, Step::Batch(vec![nodes, step])).await?)))
}

async fn commit(voter: &Voter, before: &Members, step: Step) -> Result<LogId, Failed> {
    let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *before.log_id() };
    Ok(voter.raft.change_membership_if(step, true, [unchanged]).await.map_err(unknown)?.log_id)
}

fn is_joint(members: &Members) -> bool {
    members.membership().get_joint_config().len() > 1
}

/// Fails with the reason and a remedy.
async fn plan(voter: &Voter, before: &Members, id: u64, change: &Change) -> Result<Step, String> {
    if voter.machine.version() < FIRST_VERSION {
        return Err(format!(
            "the members are fixed until metadata version {FIRST_VERSION}; upgrade all voters, and \
             have them run at the same time"
        ));
    }
    let mut voters: BTreeSet<_> = before.voter_ids().collect();
    let node = before.membership().get_node(&id);
    let address = node.map(|node| voter.network.peers.address(id, node));
    match (change, address) {
        (Change::Observe(_) | Change::Forget, Some(at)) if voters.contains(&id) => {
            return Err(format!(
                "broker {id} is a voter, at {at}; to move or unregister it, first run `klog quorum \
                 remove-voter {id}`"
            ));
        }
        (Change::Observe(new), old) => return observe(voter, id, old, new).await,
        (Change::Forget, _) => return Ok(Step::RemoveNodes([id].into())),
        (_, None) => return Err(format!("broker {id} has not joined; start it first")),
        (Change::Promote, _) => voters.insert(id),
        (Change::Demote, _) => voters.remove(&id),
    };
    let ready = join_all(voters.iter().map(|&id| is_ready(voter, id))).await;
    let absent: Vec<_> = voters.iter().zip(ready).filter(|it| !it.1).map(|it| *it.0).collect();
    if voters.is_empty() {
        Err(format!("broker {id} is the last voter; add another first"))
    } else if absent.contains(&id) {
        Err(format!("broker {id} is down or has not caught up; try again when it serves"))
    } else if absent.len() * 2 >= voters.len() {
        Err(format!(
            "the voters {voters:?} would have no majority, since {absent:?} are down or behind; \
             start or remove those first"
        ))
    } else {
        Ok(Step::ReplaceAllVoters(voters))
    }
}

async fn observe(voter: &Voter, id: u64, old: Option<String>, new: &str) -> Result<Step, String> {
    let at = |address: &str| Peer::new(id, address.into(), voter.network.peers.caller.clone());
    if let Some(old) = old.filter(|old| old != new)
        && at(&old).status().await.is_some()
    {
        return Err(format!("a broker {id} runs at {old}; stop it, or take another node.id"));
    }
    let peer = at(new);
    if peer.status().await.is_none() {
        let problem = peer.problem().unwrap_or_else(|| new.into());
        return Err(format!("the leader cannot reach {problem}; check advertised.listeners"));
    }
    Ok(Step::SetNodes([(id, Node { address: new.into(), has_joined: true })].into()))
}

/// Whether a member runs, may vote, and soon has all that is committed now.
async fn is_ready(voter: &Voter, id: u64) -> bool {
    let Some(peer) = voter.network.peers.get(id) else { return id == voter.id };
    let goal = voter.progress(id).committed;
    if peer.status().await.is_none_or(|it| it.doubt.is_some()) {
        return false;
    }
    let wait = voter.raft.wait(Some(voter.network.election_timeout * 4));
    let caught_up = wait.metrics(
        |it| it.replication.as_ref().and_then(|all| *all.get(&id)?).next_index() >= goal,
        "a member to catch up",
    );
    caught_up.await.is_ok()
}

/// Keeps the peers in step with the membership. As the leader, it completes a change of the voters
/// that was given up halfway, and hands over if that has made it an observer.
pub async fn follow(voter: Arc<Voter>) {
    let (mut changes, peers) = (voter.raft.server_metrics(), &voter.network.peers);
    let mut known = None;
    loop {
        let members = changes.borrow_watched().membership_config.clone();
        if changes.borrow_watched().committed_membership_config.log_id().index() > Some(0) {
            peers.caller.is_dynamic.store(true, Relaxed);
        }
        let is_news = known.replace(*members.log_id()) != Some(*members.log_id());
        if is_news {
            members.nodes().for_each(|(&id, node)| peers.learn(id, node));
        }
        // Until then its own membership may be stale, and others know the way to the leader.
        if voter.is_in_touch()
            && voter.network.admission.is_complete()
            && members.log_id().index() > Some(0)
        {
            let is_gone = |id: &u64| members.membership().get_node(id).is_none();
            peers.all().into_keys().filter(is_gone).for_each(|id| peers.forget(id));
        }
        if !is_news && voter.confirmed_term().is_some() {
            if is_joint(&members) {
                drop(commit(&voter, &members, Step::AddVoterIds([].into())).await);
            } else if !voter.voters().contains(&voter.id) {
                election::hand_over(&voter).await;
            }
        }
        let later = async {
            sleep(voter.network.election_timeout).await;
            Ok(())
        };
        if race(changes.changed(), later).await.is_err() {
            return;
        }
    }
}
