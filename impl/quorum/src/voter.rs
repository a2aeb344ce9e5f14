//! What a running voter does for its caller: reaching the leader, and counting heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Mutex;
use std::time::Duration;

use klog_host::race;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{LogIdOptionExt, RaftMetrics};

use crate::network::Network;
use crate::runtime::{Instant, sleep, timeout};
use crate::sessions::{Progress, Session, Sessions};
use crate::types::{Command, Raft, Types};
use crate::wire::{Answer, ClusterId, Failed, Request, Response};
use crate::writer::Writer;
use crate::{Heard, STOPPED, lock, port};

/// The pause before the leader is asked again.
const PAUSE: Duration = Duration::from_millis(5);
/// A heartbeat may be refused for long, so its pause grows to this.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// How many election timeouts a voter may be behind, for its heartbeats to count.
const LAG: u32 = 2;

pub struct Voter {
    pub id: u64,
    pub ids: BTreeSet<u64>,
    pub version: u32,
    pub cluster: ClusterId,
    pub writer: Writer,
    pub raft: Raft,
    pub metrics: WatchReceiverOf<Types, RaftMetrics<Types>>,
    pub network: Network,
    pub sessions: Mutex<Sessions>,
}

pub fn unknown(error: impl Display) -> Failed {
    Failed::Unknown(error.to_string())
}

impl Voter {
    pub fn leader(&self) -> Option<u64> {
        self.metrics.borrow_watched().current_leader
    }

    pub fn is_refused(&self, id: u64) -> bool {
        self.network.peers.get(&id).is_some_and(|peer| peer.is_refused())
    }

    /// The other cluster to which a majority belongs, if there is one.
    pub fn foreign_majority(&self) -> Option<String> {
        let all = || self.network.peers.values().filter_map(|peer| peer.cluster());
        let is_majority = |one: &String| all().filter(|it| it == one).count() * 2 > self.ids.len();
        all().find(|it| self.cluster.excludes(it.as_bytes()) && is_majority(it))
    }

    /// The leader's answer, or why there is none within this time.
    pub async fn ask_leader(
        &self,
        request: &Request,
        bytes: &[u8],
        time: Duration,
    ) -> Result<(Response, Vec<u8>), String> {
        let mut refusal = None;
        if let Ok(answer) = timeout(time, Box::pin(self.insist(request, bytes, &mut refusal))).await
        {
            return answer.map_err(|failed| failed.to_string());
        }
        let silence = self.silence(time);
        Err(match refusal.map(|why| why.to_string()) {
            Some(why) if !silence.contains(&why) => format!("{silence}; {why}"),
            _ => silence,
        })
    }

    /// Asks until a leader answers. A proposal is sent again only if it surely had no effect.
    /// `refusal` is why the last heartbeat has failed.
    async fn insist(
        &self,
        request: &Request,
        bytes: &[u8],
        refusal: &mut Option<Failed>,
    ) -> Answer {
        let began = Instant::now();
        loop {
            let leader = self.elected().await?;
            let replaced = async {
                self.replaced(leader).await;
                Err(unknown(format!("voter {leader} lost the lead before it answered")))
            };
            match race(self.ask(leader, request, bytes), replaced).await {
                Err(why @ Failed::Unknown(_)) if matches!(request, Request::Propose) => {
                    return Err(why);
                }
                Err(why) if matches!(request, Request::Heartbeat) => {
                    *refusal = Some(why);
                    sleep((began.elapsed() / 8).clamp(PAUSE, LONGEST_PAUSE)).await;
                }
                Err(_) => sleep(PAUSE).await,
                answer => return answer,
            }
        }
    }

    /// The leader, once there is one.
    async fn elected(&self) -> Result<u64, Failed> {
        let mut metrics = self.raft.server_metrics();
        loop {
            if let Some(leader) = metrics.borrow_watched().current_leader {
                return Ok(leader);
            }
            metrics.changed().await.map_err(|_| Failed::Undone(STOPPED.into()))?;
        }
    }

    async fn ask(&self, leader: u64, request: &Request, bytes: &[u8]) -> Answer {
        let Some(peer) = self.network.peers.get(&leader) else {
            return port::answer(self, self.id, request, bytes).await;
        };
        let _turn = match request {
            Request::Propose => Some(peer.forwarding.acquire().await),
            _ => None,
        };
        peer.call(request, bytes).await
    }

    /// Ends once another voter leads, and this leader has had the time to send its last answers.
    async fn replaced(&self, leader: u64) {
        let mut metrics = self.raft.server_metrics();
        while metrics.borrow_watched().current_leader.is_none_or(|id| id == leader) {
            if metrics.changed().await.is_err() {
                break;
            }
        }
        sleep(self.network.election_timeout / 5).await;
    }

    /// Why no leader has answered, as far as this voter can tell.
    fn silence(&self, waited: Duration) -> String {
        let state = match self.leader() {
            Some(leader) => format!("the quorum's leader, voter {leader}, has confirmed nothing"),
            None => "the quorum has elected no leader".into(),
        };
        let problems = self.network.peers.values().filter_map(|peer| peer.problem());
        let first = format!("{state} in {} ms", waited.as_millis());
        problems.fold(first, |line, problem| format!("{line}; {problem}"))
    }

    /// As the leader, appends a command and waits until it is applied.
    pub async fn append(&self, command: &[u8]) -> Answer {
        match self.raft.client_write(Command(command.into())).await {
            Ok(written) => Ok((Response::Committed(written.log_id.index), written.data)),
            // An entry that was appended and then overwritten is another error.
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Err(self.follows()),
            Err(RaftError::APIError(_)) => {
                Err(unknown(format!("voter {} lost the lead before the commit", self.id)))
            }
            Err(RaftError::Fatal(fatal)) => Err(unknown(format!("voter {}: {fatal}", self.id))),
        }
    }

    /// As the leader, notes a heartbeat if it counts.
    pub fn hear(&self, from: u64) -> Result<(), Failed> {
        let mut sessions = lock(&self.sessions);
        let term = self.confirmed_term().ok_or_else(|| self.follows())?;
        let session = sessions.of_term(term, &self.ids).get_mut(&from);
        let session = session.ok_or_else(|| unknown(format!("{from} is no voter")))?;
        if let Some(peer) = self.network.peers.get(&from) {
            let lag = self.network.election_timeout * LAG;
            session.check(&self.progress(from), lag).map_err(|why| {
                Failed::Undone(format!("the heartbeats of voter {from} do not count: {why}"))
            })?;
            peer.lives();
        }
        session.heard = Instant::now();
        Ok(())
    }

    pub fn heard(&self) -> Option<BTreeMap<u64, Heard>> {
        let heard = |(&id, session): (&u64, &Session)| {
            (id, Heard { silence: session.heard.elapsed(), is_refused: self.is_refused(id) })
        };
        let mut sessions = lock(&self.sessions);
        Some(sessions.of_term(self.confirmed_term()?, &self.ids).iter().map(heard).collect())
    }

    /// How far a follower is, if this voter leads.
    pub fn progress(&self, id: u64) -> Progress {
        let metrics = self.metrics.borrow_watched();
        let answered = metrics.heartbeat.as_ref().and_then(|all| Some(**all.get(&id)?.as_ref()?));
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&id)?);
        let committed = metrics.local_committed.next_index();
        Progress { answered, matched: matched.next_index(), committed }
    }

    /// Its term, if it leads, has applied all of the earlier terms, and a majority has answered.
    fn confirmed_term(&self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        let is_confirmed = metrics.state.is_leader()
            && metrics.last_applied?.leader_id.term == metrics.current_term
            && (self.ids.len() == 1
                || metrics.last_quorum_acked?.elapsed() < self.network.election_timeout);
        is_confirmed.then_some(metrics.current_term)
    }

    fn follows(&self) -> Failed {
        Failed::Undone(format!("voter {} does not lead", self.id))
    }
}
