# Rewrites the adapter for standard Raft, with one leader in a term, as klog's quorum has it.

/^declare_raft_types/s/Node = \(\),/& LeaderId = impls::leader_id_std::LeaderId<u64, u64>,/
s/LogId::new\(LeaderIdOf.*/LogId::new_term_index(0, 0);/
/let epoch = /d
s/then\(\|\| epoch/then_some(epoch/
s/epoch\(([a-z_.]+)\)/\1.term/
