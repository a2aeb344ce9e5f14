//! openraft behind the pipe of `conform search`. Its features are `reads`, `snapshots`, `policy`
//! (automatic snapshots), `members`, `transfers`, `pre-vote`, `durable` (a state machine on disk),
//! `slow`, `crashes` and `reorder`.

mod host;
#[path = "../../pipe.rs"]
mod pipe;

use std::{collections::BTreeMap, io::Result, ops::RangeBounds, sync::Arc};

use futures_util::{Stream, TryFutureExt, TryStreamExt};
use host::{Process, TICK, has, reply};
use openraft::type_config::alias::*;
use openraft::{
    ChangeMembers::*, EntryPayload::Normal, errors::*, network::*, raft::*, storage::*, *,
};
use openraft_rt::{WatchReceiver, deterministic_rng::DeterministicRng};
use serde_json::{Value, json};

declare_raft_types!(C: D = u8, R = (), Node = (), AsyncRuntime = DeterministicRng<TokioRuntime>);
type Entry = EntryOf<C>;
type Snapshot = SnapshotOf<C, Vec<Entry>>;
type Store = Arc<parking_lot::Mutex<State>>;
type Reply<T, E = RPCError<C>> = std::result::Result<T, E>;
type Peer = u64;
type Done = IOFlushed<C>;
type Applicable = Result<EntryResponder<C>>;
type Append = AppendEntriesRequest<C>;
type Transfer = TransferLeaderRequest<C>;
type Transferred = TransferLeaderResponse<C>;

#[derive(Clone, Default)]
struct Log {
    vote: Option<VoteOf<C>>,
    purged: Option<LogIdOf<C>>,
    entries: Vec<Entry>,
    committed: Option<LogIdOf<C>>,
}

#[derive(Default)]
struct State {
    log: Log,
    flushed: Log,
    applied: Vec<Entry>,
    snapshot: Option<Vec<Entry>>,
}

/// Changes the log at once. The disk follows in the same order.
fn write(store: Store, change: impl FnOnce(&mut Log)) -> tokio::task::JoinHandle<()> {
    change(&mut store.lock().log);
    let log = store.lock().log.clone();
    tokio::spawn(async move {
        host::work("flush").await;
        store.lock().flushed = log;
    })
}

impl RaftLogReader<C> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Result<Vec<Entry>> {
        let entries = &self.lock().log.entries;
        Ok(entries.iter().filter(|entry| range.contains(&entry.log_id.index)).cloned().collect())
    }
    async fn read_vote(&mut self) -> Result<Option<VoteOf<C>>> {
        Ok(self.lock().log.vote)
    }
}

impl RaftLogStorage<C> for Store {
    type LogReader = Self;
    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }
    async fn get_log_state(&mut self) -> Result<LogState<C>> {
        let Log { purged, entries, .. } = &self.lock().log;
        Ok(LogState { last_purged_log_id: *purged, last_log_id: last(entries).or(*purged) })
    }
    async fn read_committed(&mut self) -> Result<Option<LogIdOf<C>>> {
        Ok(self.lock().log.committed)
    }
    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> Result<()> {
        self.lock().log.committed = committed; // It reaches the disk with the next write.
        Ok(())
    }
    async fn save_vote(&mut self, vote: &VoteOf<C>) -> Result<()> {
        Ok(write(self.clone(), |log| log.vote = Some(*vote)).await?)
    }
    async fn append<I: IntoIterator<Item = Entry>>(&mut self, new: I, done: Done) -> Result<()> {
        let flush = write(self.clone(), |log| log.entries.extend(new));
        tokio::spawn(flush.map_ok(|()| done.io_completed(Ok(()))));
        Ok(())
    }
    async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> Result<()> {
        let stays = |entry: &Entry| entry.log_id.index < last.next_index();
        Ok(write(self.clone(), |log| log.entries.retain(stays)).await?)
    }
    async fn purge(&mut self, last: LogIdOf<C>) -> Result<()> {
        self.lock().log.entries.retain(|entry| entry.log_id.index > last.index);
        Ok(write(self.clone(), |log| log.purged = Some(last)).await?)
    }
}

impl RaftStateMachine<C> for Store {
    type SnapshotData = Vec<Entry>;
    type SnapshotBuilder = Self;
    async fn applied_state(&mut self) -> Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        let meta = snapshot(self.lock().applied.clone()).meta;
        Ok((meta.last_log_id, meta.last_membership))
    }
    async fn apply<S: Stream<Item = Applicable> + Unpin>(&mut self, mut new: S) -> Result<()> {
        host::work("apply").await;
        while let Some((entry, responder)) = new.try_next().await? {
            self.lock().applied.push(entry);
            responder.into_iter().for_each(|responder| responder.send(()));
        }
        Ok(())
    }
    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }
    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<C>, data: Vec<Entry>) -> Result<()> {
        host::work("apply").await;
        self.lock().snapshot = Some(data.clone());
        self.lock().applied = data;
        Ok(())
    }
    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        Ok(self.lock().snapshot.clone().map(snapshot))
    }
}

impl RaftSnapshotBuilder<C> for Store {
    type SnapshotData = Vec<Entry>;
    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        host::work("snapshot").await;
        let State { applied, snapshot: stored, .. } = &mut *self.lock();
        Ok(snapshot(stored.insert(applied.clone()).clone()))
    }
}

fn last(entries: &[Entry]) -> Option<LogIdOf<C>> {
    entries.last().map(|entry| entry.log_id)
}

fn snapshot(applied: Vec<Entry>) -> Snapshot {
    let mut meta = SnapshotMeta { last_log_id: last(&applied), ..SnapshotMeta::default() };
    for Entry { log_id, payload } in &applied {
        if let EntryPayload::Membership(members) = payload {
            meta.last_membership = StoredMembership::new(Some(*log_id), members.clone());
        }
    }
    Snapshot { meta, snapshot: applied }
}

impl RaftNetworkFactory<C> for () {
    type Network = Peer;
    async fn new_client(&mut self, target: u64, _: &()) -> Peer {
        target
    }
}

impl RaftNetworkV2<C> for Peer {
    type SnapshotData = Vec<Entry>;
    async fn append_entries(&mut self, rpc: Append, _: RPCOption) -> Reply<AppendResult<C>> {
        let result: StreamAppendResult<C> = host::call(*self, "append", rpc).await.map_err(cut)?;
        Ok(result.map_err(Into::into))
    }
    async fn vote(&mut self, rpc: VoteRequest<C>, _: RPCOption) -> Reply<VoteResponse<C>> {
        Ok(host::call(*self, "vote", rpc).await.map_err(cut)?)
    }
    async fn pre_vote(&mut self, rpc: VoteRequest<C>, _: RPCOption) -> Reply<VoteResponse<C>> {
        Ok(host::call(*self, "pre-vote", rpc).await.map_err(cut)?)
    }
    async fn transfer_leader(&mut self, rpc: Transfer, _: RPCOption) -> Reply<Transferred> {
        Ok(host::call(*self, "take-over", rpc).await.map_err(cut)?)
    }
    async fn full_snapshot(
        &mut self,
        vote: VoteOf<C>,
        snapshot: Snapshot,
        _cancel: impl Future,
        _: RPCOption,
    ) -> Reply<SnapshotResponse<C>, StreamingError<C>> {
        Ok(host::call(*self, "snapshot", (vote, snapshot.snapshot)).await.map_err(cut)?)
    }
}

fn cut(error: impl std::error::Error + 'static) -> Unreachable<C> {
    Unreachable::new(&error)
}

async fn start(id: u64, store: Store) -> Raft<C, Store> {
    let State { flushed, applied, snapshot, .. } = std::mem::take(&mut *store.lock());
    let applied = if has("durable") { applied } else { Vec::new() };
    *store.lock() = State { log: flushed.clone(), flushed, applied, snapshot };
    let config = Config {
        heartbeat_interval: TICK,
        election_timeout_min: 3 * TICK / 2,
        election_timeout_max: 3 * TICK,
        max_payload_entries: 2,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(if has("policy") { 3 } else { 5000 }),
        max_in_snapshot_log_to_keep: 0,
        enable_pre_vote: Some(has("pre-vote")),
        ..Config::default()
    };
    let raft = Raft::new(id, Arc::new(config.validate().unwrap()), (), store.clone(), store);
    DeterministicRng::<TokioRuntime>::scope(id, raft).await.unwrap()
}

/// Handles a request of a peer, a client or an operator. Whoever is refused gets no response.
async fn handle(raft: Raft<C, Store>, store: Store, input: Value) {
    let number = |field| input[field].as_u64().unwrap();
    let append = |rpc| raft.append_entries(rpc).map_ok(|it| it.map_err(StreamAppendError::from));
    let install = |(vote, data)| raft.install_full_snapshot(vote, snapshot(data));
    match host::name(&input) {
        "append" => reply(&input, append).await,
        "vote" => reply(&input, |rpc| raft.vote(rpc)).await,
        "pre-vote" => reply(&input, |rpc| raft.pre_vote(rpc)).await,
        "take-over" => reply(&input, |rpc| raft.handle_transfer_leader(rpc)).await,
        "snapshot" => reply(&input, install).await,
        "produce" if let Ok(done) = raft.client_write(number("record") as u8).await => {
            pipe::emit("ack", json!({"record": input["record"], "offset": done.log_id.index}));
        }
        "read" if raft.ensure_linearizable(ReadPolicy::ReadIndex).await.is_ok() => {
            pipe::emit("served", json!({"read": input["read"], "end": store.lock().applied.len()}));
        }
        "compact" => _ = raft.trigger().snapshot().await,
        "transfer" => _ = raft.trigger().transfer_leader(number("peer")).await,
        "add" => _ = raft.change_membership(AddVoters([(number("peer"), ())].into()), false).await,
        "remove" => _ = raft.change_membership(RemoveVoters([number("peer")].into()), false).await,
        _ => {}
    }
}

struct Broker {
    id: u64,
    process: Process,
    store: Store,
    raft: Raft<C, Store>,
}

impl pipe::Broker for Broker {
    fn new(id: u64, brokers: &[u64]) -> Self {
        let (mut process, store) = (Process::new(id), Store::default());
        let mut voters = BTreeMap::from_iter(brokers.iter().map(|&voter| (voter, ())));
        voters.retain(|&voter, _| voter <= 3 || !has("members"));
        if voters.contains_key(&id) {
            // `Raft::initialize` writes such an entry too, but begins an election at once.
            let payload = EntryPayload::Membership(voters.into());
            let log_id = LogId::new(LeaderIdOf::<C> { term: 0, node_id: 0 }, 0);
            store.lock().flushed.entries.push(Entry { log_id, payload });
        }
        let raft = process.start(start(id, store.clone()));
        Self { id, process, store, raft }
    }

    fn take(&mut self, input: &Value) {
        let Self { id, process, store, raft } = self;
        if input["kind"] == "restart" {
            process.restart(*id);
            *raft = process.start(start(*id, store.clone()));
        }
        process.take(input, handle(raft.clone(), store.clone(), input.clone()));
        raft.metrics().borrow_watched().running_state.as_ref().unwrap();
    }

    fn show(&self) -> Value {
        let RaftMetrics { vote, state, membership_config, .. } =
            self.raft.metrics().borrow_watched().clone();
        let State { log, applied, snapshot, .. } = &*self.store.lock();
        let start = snapshot.as_ref().map_or(0, Vec::len) as u64;
        let entries = log.entries.iter().filter(|entry| entry.log_id.index >= start);
        let record = |entry: &Entry| if let Normal(record) = entry.payload { record } else { 0 };
        // Several leaders can share a term, and are then ordered by their ids.
        let epoch = |leader: LeaderIdOf<C>| 10 * leader.term + leader.node_id;
        let mut voters = membership_config.membership().get_joint_config().clone();
        // The members in effect are compared too, once their entry is applied and no work waits.
        let (end, pending) = (applied.len() as u64, self.process.pending());
        let members = membership_config.log_id().filter(|it| it.index < end && pending.is_empty());
        let members = members.max(*crate::snapshot(applied.clone()).meta.last_membership.log_id());
        let machine = (Vec::from_iter(applied.iter().map(record)), members);
        json!({
            "log_start": start,
            "log": Vec::from_iter(entries.clone().map(record)),
            "epochs": Vec::from_iter(entries.map(|entry| epoch(entry.log_id.leader_id))),
            "hw": log.committed.max(last(applied)).next_index(),
            "applied": {"end": end, "state": machine},
            "leads": (state.is_leader() && log.vote == Some(vote)).then(|| epoch(vote.leader_id)),
            "voters": voters.pop().unwrap_or_default(),
            "outgoing": voters.pop().unwrap_or_default(),
            "pending": pending,
            "facts": {"term": vote.leader_id.term, "role": state},
        })
    }
}

fn main() {
    let members = [("members", "add", true), ("members", "remove", true)];
    let others = [("snapshots", "compact", false), ("transfers", "transfer", true)];
    host::serve::<Broker>(&["flush", "apply", "snapshot"], &[members, others].concat());
}
