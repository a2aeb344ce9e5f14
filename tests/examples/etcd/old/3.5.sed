# Follows 3.6.sed for 3.5, which has no asynchronous storage.
s/go\.etcd\.io\/raft\/v3/go.etcd.io\/etcd\/raft\/v3/
/"cmp"\|AsyncStorageWrites\|var job\|job\.Responses)$/d
s/On("async")/false/
/case name == "append"/,/b\.apply(job\.Entries)/d
/case m\.To == raft\.Local/,+1d
/range b\.appends/,/^\t}/d
s/new(b\.snapshot())/b.snapshot()/
