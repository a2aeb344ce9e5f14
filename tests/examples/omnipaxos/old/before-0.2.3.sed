# Offsets were u64, an append returned the log's length, and no write was atomic.
s/^mod pipe;/&\nmod old;/
s/usize/u64/g
s/^( +append_[a-z_]+\(.*\) -> )\(\);/\1u64;/
/write_atomically|flush_batch_tick_timeout/d
s/StorageOp, //
s/log\.len\(\)/log.len() as u64/
s/hw\.saturating_sub\(start\)/& as usize/
s/self\.paxos\.take_outgoing_messages\(&mut messages\)/old::take(\&mut self.paxos, \&mut messages)/

# There was no `try_become_leader`, so old.rs answers a round of heartbeats instead.
s/u64::MAX/1/
s/it\.paxos\.try_become_leader\(\)/old::elect(it)/
