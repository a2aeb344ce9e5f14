//! Puts noraft behind the pipe of `conform search`. Its words are `snapshots`, `members`, `clock`,
//! `crashes`, `reorder`, `slow` (actions wait, and so merge), `small` (one entry in a message),
//! `retire` (a leader may remove itself), `filter` (drops disruptive requests for votes), and
//! `all`. With `may-stall`, no stall is sought. The library leaves reads to its user.

use std::collections::BTreeSet;

use noraft::{Action::*, *};
use serde_json::{Value, json};

#[path = "../../pipe.rs"]
mod pipe;
mod wire;

fn on(word: &str) -> bool {
    pipe::has(word) || pipe::has("all")
}

#[derive(Hash)]
struct Disk {
    term: Term,
    vote: Option<NodeId>,
    log: Log,
    /// The state machine at the start of `log`: the record of each entry, or 0.
    snapshot: Vec<u64>,
    records: wire::Records,
}

struct Broker {
    node: Node,
    disk: Disk,
    /// The commit index when the actions were last executed.
    hw: u64,
    waiting: BTreeSet<LogPosition>,
}

impl pipe::Broker for Broker {
    /// The founders have the entry that `create_cluster` writes. The last broker may be a spare.
    fn new(id: u64, brokers: &[u64]) -> Self {
        let founders = &brokers[..(brokers.len() - usize::from(on("members"))).max(1)];
        let voters = founders.iter().copied().map(NodeId::new).collect();
        let first = LogEntry::ClusterConfig(ClusterConfig { voters, ..ClusterConfig::new() });
        let first = founders.contains(&id).then_some(first);
        let log = Log::new(ClusterConfig::new(), LogEntries::from_iter(LogPosition::ZERO, first));
        let disk = Disk { term: Term::ZERO, vote: None, log, snapshot: vec![], records: [].into() };
        Self { node: Node::start(NodeId::new(id)), disk, hw: 0, waiting: BTreeSet::new() }
    }

    fn take(&mut self, input: &Value) {
        match input["kind"].as_str().unwrap() {
            "start" | "restart" => {
                let Disk { term, vote, log, snapshot, .. } = &self.disk;
                self.node = Node::restart(self.node.id(), *term, *vote, log.clone());
                (self.hw, self.waiting) = (snapshot.len() as u64, BTreeSet::new());
            }
            "timer" => self.node.handle_election_timeout(),
            "message" => self.receive(NodeId::new(wire::number(&input["from"])), &input["body"]),
            "produce" => {
                let position = self.node.propose_command();
                self.disk.records.insert(position, wire::number(&input["record"]));
                self.waiting.insert(position);
            }
            "action" if input["name"] == "compact" => self.compact(),
            "action" => self.change_members(input),
            _ => {}
        }
        if !on("slow") || input["kind"] == "work" || self.node.actions().is_empty() {
            self.execute();
        }
    }

    fn show(&self) -> Value {
        let (node, term) = (&self.node, self.node.current_term());
        let positions = node.log().entries().iter_with_positions().map(|(at, _)| at);
        // The node's text ends with counters, which never affect it.
        let text = format!("{node:?}");
        let state = (text.split("metrics").next(), &self.disk, self.hw, &self.waiting);
        let mut view = json!({
            "log": self.state_after(u64::MAX)[self.disk.snapshot.len()..],
            "epochs": positions.map(|at| at.term.get()).collect::<Value>(),
            "log_start": self.disk.snapshot.len(),
            "hw": self.hw,
            "applied": {"end": self.hw, "state": self.state_after(self.hw)},
            "leads": (node.role().is_leader() && self.disk.term == term).then_some(term.get()),
            "pending": Vec::from_iter((!node.actions().is_empty()).then_some("actions")),
            "facts": {"term": term.get(), "role": format!("{:?}", node.role())},
            "digest": pipe::digest(state),
        });
        if on("members") {
            let ClusterConfig { voters, new_voters, non_voters } = node.config();
            (view["voters"], view["learners"]) = (wire::ids(voters), wire::ids(non_voters));
            if !new_voters.is_empty() {
                (view["voters"], view["outgoing"]) = (wire::ids(new_voters), wire::ids(voters));
            }
        }
        view
    }
}

impl Broker {
    fn receive(&mut self, from: NodeId, body: &Value) {
        if body["type"] == "snapshot" {
            let (last, config) = (wire::position(&body["last"]), wire::config(&body["config"]));
            return self.install(last, config, wire::numbers(&body["state"]).collect());
        }
        let message = wire::decode(from, body, &mut self.disk.records);
        if !(on("filter") && self.node.could_be_disruptive_request_vote(&message)) {
            self.node.handle_message(&message).unwrap();
        }
    }

    fn compact(&mut self) {
        let (log, index) = (self.node.log(), self.node.commit_index());
        if index > log.snapshot_position().index {
            let (last, config) = log.get_position_and_config(index).unwrap();
            self.install(last, config.clone(), self.state_after(index.get()));
        }
    }

    /// The snapshot is stored with the term, so that the log is never newer than the term.
    fn install(&mut self, last: LogPosition, config: ClusterConfig, state: Vec<u64>) {
        if self.node.handle_snapshot_installed(last, config.clone()) {
            pipe::write();
            let rest = self.disk.log.entries().since(last).unwrap_or(LogEntries::new(last));
            (self.disk.log, self.disk.snapshot) = (Log::new(config, rest), state);
            (self.disk.term, self.disk.vote) = (self.node.current_term(), self.node.voted_for());
            self.hw = self.hw.clamp(last.index.get(), self.node.log().last_position().index.get());
        }
    }

    fn change_members(&mut self, action: &Value) {
        let peer = NodeId::new(wire::number(&action["peer"]));
        let mut config = self.node.config().clone();
        match (action["name"].as_str().unwrap(), config.voters.contains(&peer)) {
            ("add", false) => config = config.to_joint_consensus(&[peer], &[]),
            ("remove", _) if peer == self.node.id() && !on("retire") => return,
            ("remove", true) => config = config.to_joint_consensus(&[], &[peer]),
            ("add-learner", false) if config.non_voters.insert(peer) => {}
            _ => return,
        }
        self.node.propose_config(config);
    }

    fn execute(&mut self) {
        while let Some(action) = self.node.actions_mut().next() {
            if matches!(action, SaveCurrentTerm | SaveVotedFor | AppendLogEntries(_)) {
                pipe::write();
            }
            match action {
                // As in the library's own tests, only a candidate's timeout is random, and shorter.
                SetElectionTimeout => match self.node.role() {
                    _ if !on("clock") => {}
                    Role::Leader => pipe::set("election", json!(5)),
                    Role::Candidate => pipe::set("election", json!([10, 19])),
                    Role::Follower => pipe::set("election", json!(20)),
                },
                SaveCurrentTerm => self.disk.term = self.node.current_term(),
                SaveVotedFor => self.disk.vote = self.node.voted_for(),
                AppendLogEntries(new) => assert!(self.disk.log.append_suffix(&new)),
                BroadcastMessage(call) => self.node.peers().for_each(|to| self.send(to, &call)),
                SendMessage(to, message) => self.send(to, &message),
                InstallSnapshot(to) => {
                    let body = wire::snapshot(&self.disk.log, &self.disk.snapshot);
                    pipe::emit("send", json!({"to": to.get(), "body": body}));
                }
            }
        }
        self.hw = self.hw.max(self.node.commit_index().get());
        let is_committed = |at: &LogPosition| self.node.get_commit_status(*at).is_committed();
        for at in self.waiting.extract_if(.., is_committed) {
            let record = self.disk.records[&at];
            pipe::emit("ack", json!({"record": record, "offset": at.index.get() - 1}));
        }
    }

    fn send(&self, to: NodeId, message: &Message) {
        let mut message = message.clone();
        if let Message::AppendEntriesCall { entries, .. } = &mut message {
            entries.truncate(if on("small") { 1 } else { entries.len() });
        }
        let body = wire::encode(&message, &self.disk.records);
        pipe::emit("send", json!({"to": to.get(), "body": body}));
    }

    fn state_after(&self, end: u64) -> Vec<u64> {
        let entries = self.node.log().entries().iter_with_positions();
        let log = entries.map(|(at, _)| self.disk.records.get(&at).unwrap_or(&0));
        self.disk.snapshot.iter().chain(log).copied().take(end as usize).collect()
    }
}

fn main() {
    let mut greeting = json!({
        "controller": false, "timers": ["election"], "clock": on("clock"),
        "reordering": on("reorder"), "duplicates": on("reorder"),
        "work": Vec::from_iter(on("slow").then_some("actions")),
        "writes": if on("crashes") { 3 } else { 0 },
    });
    if on("snapshots") {
        greeting["actions"]["compact"] = json!({"max": 3});
    }
    for change in ["add", "add-learner", "remove"].into_iter().filter(|_| on("members")) {
        greeting["actions"][change] = json!({"max": 2, "peer": true});
    }
    if pipe::has("may-stall") {
        greeting["accept"] = json!(["acknowledges-again", "outlives-a-minority", "catches-up"]);
    }
    pipe::serve::<Broker>(greeting);
}
