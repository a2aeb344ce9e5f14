# Up to 0.4, raft-rs has no joint configurations, requested snapshots, slow disk or `slog`.
# node.rs gives the rest its newer names.
/^slog = /d
s/^(raft = ).*(".[0-9.]+").*/\1\2/
s/^protobuf = .*/protobuf = "~2.0"/

s/^mod pipe;/&\nmod old;/
s/^use raft::\{State.*/use {old::*, old::RawNode, raft::{StateRole::Leader, eraftpb::*, *}};/
s/^struct Disk/pub &/
s/node: RawNode<Disk>/node: RawNode/
s/Config::new\(id\)/Config { id, ..Config::default() }/
/let logger/d
s/, &logger\).unwrap\(\)/)/
s/set_conf_state\((\(voters.*\)).into\(\)/set_conf_state(conf_state\1/
s/RaftState::new\((.*\(\)), (.*)\)\)$/RaftState { hard_state: \1, conf_state: \2 })/
s/, config.batch_append\) = \(2, .*/,) = (2,);/
s/node.snap\(\)/node.get_snap()/
s/((self.node.)?raft.prs\(\)).conf\(\).to_conf_state\(\)/conf_state(\1.nodes(), \1.learner_nodes())/
s/members.voters\b/members.nodes/g
/"outgoing"/d
/"request-snapshot"/d
s/raft.raft_log.persisted, (.*), raft.pending_request_snapshot/\1/
s/ && applied <= raft.raft_log.persisted//
s/raft.prs\(\).votes\(\)/\&raft.votes/
s/(Message|ConfChange)(V2)?::parse_from_bytes/protobuf::parse_from_bytes::<\1>/
s/ConfChangeV2/ConfChange/
s/change.changes.push.*/(change.change_type, change.node_id) = (change_type, peer);/
/change.transition/d
s/(self.node.raft.become_follower\()raft.term/let term = raft.term; \1term/
s/(apply_conf_change\(&change\)).unwrap\(\)/\1/
s/ready.snapshot\(\).is_empty\(\)/is_empty_snap(ready.snapshot())/
s/vec!\[Entry \{ index, term, .*/vec![entry(index, term)];/

/_: GetEntriesContext/d
s/impl Into<Option<u64>>/u64/
s/, at_least: u64, _: u64//
s/at_least.max\(1\)/1/
