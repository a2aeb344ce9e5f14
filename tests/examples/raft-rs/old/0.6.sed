# In 0.6, the caller names the index of a requested snapshot. Its tests pass the commit index.
s/node.request_snapshot\(\)/node.request_snapshot(node.raft.raft_log.committed)/
/_: GetEntriesContext/d
s/at_least: u64, _: u64/at_least: u64/
s/^protobuf = .*/protobuf = { version = "2", features = ["bytes"] }/
