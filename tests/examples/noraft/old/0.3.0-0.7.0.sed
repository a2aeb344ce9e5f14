# A node has a generation, which rises with each start and goes into its replies.
s/^struct Disk \{/& generation: u64,/
s/Disk \{ term: Term::ZERO,/& generation: 0,/
s/"start" \| "restart" => \{/& self.disk.generation += 1;/
s/Node::restart\(self.node.id\(\),/& self.disk.generation.into(),/
s/^    body\["term"\] =/if let AppendEntriesReply { generation, .. } = message {\
    body["generation"] = json!(generation.get());\
}\n&/
s/AppendEntriesReply \{ from,/& generation: number(\&body["generation"]).into(),/
