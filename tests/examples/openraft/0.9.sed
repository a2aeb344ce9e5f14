# Rewrites the adapter for openraft 0.9, which has neither pre-vote nor a transfer of leadership.

/^openraft-rt/d
/^\[workspace\]/i\
[lints.rust]\
unexpected_cfgs = "allow"
s/"tokio-rt"/"generic-snapshot-data", "storage-v2"/

# The types.
s/ io::Result,//
s/errors::\*/error::*/
/^use openraft_rt/d
/^use futures_util/s/\{.*\}/TryFutureExt/
/^use openraft::type_config/c\
type Result<T> = std::result::Result<T, StorageError<u64>>;
/^declare_raft_types/s/AsyncRuntime = .*/SnapshotData = Vec<Entry>);/
s/EntryOf<C>/openraft::Entry<C>/
s/SnapshotOf<C, Vec<Entry>>/openraft::Snapshot<C>/
s/(SnapshotMeta|StoredMembership)Of<C>/\1<u64, ()>/
s/(Vote|LogId|LeaderId)Of(::)?<C>/\1\2<u64>/
s/(VoteRequest|VoteResponse|SnapshotResponse)<C>/\1<u64>/g
s/RPCError<C>/RPCError<u64, (), RaftError<u64>>/
s/StreamingError<C>/StreamingError<C, Fatal<u64>>/
s/Unreachable<C>/Unreachable/
s/Raft<C, Store>/Raft<C>/
/^type (Applicable|Transfer)/d
/type SnapshotData/d

# The log. A leader stays in office after a restart, so it must not forget what it has committed.
/async fn read_vote/,/^    }/d
/type LogReader/a\
async fn read_vote(&mut self) -> Result<Option<Vote<u64>>> { Ok(self.lock().log.vote) }
/log\.committed = committed/a\
self.lock().flushed.committed = committed;
s/Ok\((write\(.*)\.await\?\)/Ok(\1.await.unwrap())/
s/IOFlushed/LogFlushed/
s/io_completed/log_io_completed/
s/truncate_after\(.*\) ->/truncate(\&mut self, first: LogId<u64>) ->/
s/< last\.next_index\(\)/< first.index/

# The state machine, which loads its own snapshot after a restart.
/async fn apply</,/^    }/c\
async fn apply<I: IntoIterator<Item = Entry> + Send>(&mut self, new: I) -> Result<Vec<()>> {\
    host::work("apply").await;\
    Ok(new.into_iter().map(|entry| self.lock().applied.push(entry)).collect())\
}\
async fn begin_receiving_snapshot(&mut self) -> Result<Box<Vec<Entry>>> { Ok(Box::default()) }
/async fn install_snapshot/s/data: Vec<Entry>(.*)/data: Box<Vec<Entry>>\1 let data = *data;/
s/snapshot: applied \}/snapshot: Box::new(applied) }/
s/else \{ Vec::new\(\) \}/else { snapshot.clone().unwrap_or_default() }/

# The network.
s/RaftNetworkV2/RaftNetwork/
s/AppendResult<C>> \{/AppendEntriesResponse<u64>> {/
s/let result: StreamAppendResult<C>/let result/
s/result\.map_err\(Into::into\)/result/
s/\.map_ok\(\|it\| it\.map_err\(StreamAppendError::from\)\)//
/async fn (pre_vote|transfer_leader)/,/^    }/d
/^ *"(pre-vote|take-over|transfer)" =>/d
s/, \("transfers", "transfer", true\)//
s/\[members, others\]/[\&members[..], \&others]/

# The node. Its election timeout cannot be seeded, so only one value is left to draw.
/enable_pre_vote/d
/election_timeout_min/s/: .*/: 3 * TICK \/ 2 + id,/
/election_timeout_max/s/: .*/: 3 * TICK \/ 2 + id + 1,/
s/DeterministicRng::<TokioRuntime>::scope\(id, raft\)/raft/
s/ReadPolicy::ReadIndex//
s/borrow_watched/borrow/
