# raft-rs 0.1 uses protobuf 1, a proposal has no context, and the range of timeouts is fixed.
s/^protobuf = .*/protobuf = "1"/
/config.min_election_tick/d
s/^( *)node.tick\(\);/\1node.raft.set_randomized_election_timeout(2);\n&/
s/node.propose\(vec!\[\], (.*)\),$/node.propose(\1, false),/
s/propose_conf_change\(vec!\[\], /propose_conf_change(/
s/(RawNode::new\(config, disk, )vec!\[\]/\1\&[]/
s/load_state\(&hard\)/load_state(hard)/
