//! Puts raft-rs behind the pipe of `conform search`. Words on the command line turn features on.

#[path = "../../pipe.rs"]
mod pipe;

use pipe::emit;
use protobuf::Message as _;
use raft::{StateRole::Leader, eraftpb::ConfChangeTransition::*, prelude::*, *};
use serde_json::{Value, from_value, json};

const WORK: [(&str, &str); 3] =
    [("batches", "ready"), ("slow-disk", "flush"), ("slow-apply", "apply")];

fn on(feature: &str) -> bool {
    pipe::has(feature) || pipe::has("all")
}

#[derive(Clone, Debug)]
struct Disk {
    hard: HardState,
    /// The applied records, with their index, term and members.
    machine: Snapshot,
    /// The first entry only keeps the index and term at which the log was compacted.
    entries: Vec<Entry>,
}

impl Disk {
    fn applied(&self) -> u64 {
        self.machine.get_metadata().index
    }

    fn offset(&self, index: u64) -> usize {
        (index - self.entries[0].index) as usize
    }
}

impl Storage for Disk {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(RaftState::new(self.hard.clone(), self.machine.get_metadata().get_conf_state().clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        let mut entries = self.entries[self.offset(low)..self.offset(high)].to_vec();
        util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> Result<u64> {
        let at = index.checked_sub(self.entries[0].index).ok_or(StorageError::Compacted)?;
        Ok(self.entries.get(at as usize).ok_or(StorageError::Unavailable)?.term)
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.entries[0].index + 1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.entries.last().unwrap().index)
    }

    fn snapshot(&self, at_least: u64, _: u64) -> Result<Snapshot> {
        let snapshot = (self.applied() >= at_least.max(1)).then(|| self.machine.clone());
        Ok(snapshot.ok_or(StorageError::SnapshotTemporarilyUnavailable)?)
    }
}

struct Broker {
    node: RawNode<Disk>,
    flushed: Disk,
    /// The number of a `Ready`, the disk with its writes, and the messages that wait for them.
    unflushed: Vec<(u64, Disk, Vec<Message>)>,
    unapplied: Vec<Entry>,
    reads: Vec<ReadState>,
    attempts: u8, // It makes the context of each read unique.
}

fn boot(id: u64, disk: Disk, attempts: u8) -> Broker {
    let mut config = Config { applied: disk.applied(), ..Config::new(id) };
    (config.heartbeat_tick, config.election_tick) = (1, 2);
    (config.min_election_tick, config.max_election_tick) = (2, 3); // That leaves no randomness.
    (config.pre_vote, config.check_quorum) = (on("pre-vote"), on("check-quorum"));
    (config.max_inflight_msgs, config.batch_append) = (2, on("batches"));
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let node = RawNode::new(&config, disk.clone(), &logger).unwrap();
    Broker { node, flushed: disk, unflushed: vec![], unapplied: vec![], reads: vec![], attempts }
}

impl pipe::Broker for Broker {
    fn new(id: u64, brokers: &[u64]) -> Self {
        let most = if on("additions") || on("learners") { 3 } else { usize::MAX };
        let (voters, rest) = brokers.split_at(most.min(brokers.len() - on("learners") as usize));
        let learners = if on("learners") { rest } else { &[] }; // Otherwise they are spares.
        let mut machine = Snapshot::default();
        machine.mut_metadata().set_conf_state((voters.to_vec(), learners.to_vec()).into());
        boot(id, Disk { hard: HardState::default(), machine, entries: vec![Entry::default()] }, 0)
    }

    fn take(&mut self, input: &Value) {
        let applied = self.node.store().offset(self.node.store().applied());
        let (id, node) = (self.node.raft.id, &mut self.node);
        let number = |field: &str| input[field].as_u64().unwrap();
        match input.get("name").unwrap_or(&input["kind"]).as_str().unwrap() {
            "message" => {
                let wire: Vec<u8> = from_value(input["body"]["_wire"].clone()).unwrap();
                _ = node.step(Message::parse_from_bytes(&wire).unwrap());
            }
            "tick" => {
                for peer in Vec::from_iter(node.raft.prs().iter().map(|(peer, _)| *peer)) {
                    node.report_snapshot(peer, SnapshotStatus::Finish); // If one was being sent.
                }
                node.tick();
            }
            "produce" => _ = node.propose(vec![], vec![number("record") as u8, id as u8]),
            "read" => {
                self.attempts += u8::from(!pipe::has("same-context"));
                node.read_index(vec![number("read") as u8, id as u8, self.attempts]);
            }
            "disconnected" => node.report_unreachable(number("peer")),
            "restart" => *self = boot(id, node.store().clone(), self.attempts),
            "power-loss" => *self = boot(id, self.flushed.clone(), self.attempts),
            "flush" => self.flush(),
            "apply" => self.apply(),
            "compact" => _ = node.mut_store().entries.drain(..applied),
            "request-snapshot" => _ = node.request_snapshot(),
            name if ["start", "ready"].contains(&name) || node.raft.state != Leader => {}
            "transfer" => node.transfer_leader(number("peer")),
            change => self.change_members(change, number("peer")),
        }
        // With batches, a message waits for the next `Ready`, which thus covers several inputs.
        let waits = on("batches") && input["kind"] == "message" && self.node.snap().is_none();
        while !waits && self.work() {}
    }

    fn show(&self) -> Value {
        let (raft, disk) = (&self.node.raft, self.node.store());
        let (members, entries) = (raft.prs().conf().to_conf_state(), raft.raft_log.all_entries());
        let idle = [!self.node.has_ready(), self.unflushed.is_empty(), self.unapplied.is_empty()];
        let state = (
            (disk, on("power").then_some(&self.flushed), &self.unapplied),
            (&entries, raft.hard_state()),
            Vec::from_iter(self.unflushed.iter().map(|(_, disk, messages)| (disk, messages))),
            (raft.state, raft.leader_id, raft.lead_transferee, raft.election_elapsed.min(2)),
            (raft.raft_log.persisted, raft.pending_conf_index, raft.pending_request_snapshot),
            (Vec::from_iter(raft.prs().iter()), raft.prs().votes()),
            (&raft.msgs, &raft.read_only, &raft.read_states, &self.reads, self.attempts),
        );
        json!({
            "log_start": disk.entries[0].index,
            "log": Vec::from_iter(entries.iter().map(|entry| record(entry).unwrap_or(0))),
            "epochs": Vec::from_iter(entries.iter().map(|entry| entry.term)),
            "hw": raft.raft_log.committed,
            "leads": (raft.state == Leader).then_some(raft.term),
            "applied": {"end": disk.applied(), "state": disk.machine.get_data()},
            "voters": members.voters,
            "outgoing": members.voters_outgoing,
            "learners": members.learners,
            "pending": Vec::from_iter(WORK.iter().zip(idle).filter(|it| !it.1).map(|it| it.0.1)),
            "facts": {"term": raft.term, "role": format!("{:?}", raft.state)},
            "digest": pipe::digest(format!("{state:?}")),
        })
    }
}

impl Broker {
    fn change_members(&mut self, name: &str, peer: u64) {
        let members = self.node.raft.prs().conf().to_conf_state();
        let (votes, learns) = (members.voters.contains(&peer), members.learners.contains(&peer));
        let change_type = match name {
            _ if members.voters == [peer] => return,
            "add-voter" if !votes => ConfChangeType::AddNode,
            "add-learner" if !learns => ConfChangeType::AddLearnerNode,
            "remove" if votes || learns => ConfChangeType::RemoveNode,
            _ => return,
        };
        let mut change = ConfChangeV2::default();
        change.changes.push(ConfChangeSingle { change_type, node_id: peer, ..Default::default() });
        change.transition = if on("joint") { Implicit } else { Auto };
        _ = self.node.propose_conf_change(vec![], change);
    }

    /// Does the next thing that need not wait, and returns whether there was one.
    fn work(&mut self) -> bool {
        let (raft, applied) = (&self.node.raft, self.node.store().applied());
        if raft.raft_log.applied < applied && applied <= raft.raft_log.persisted {
            self.node.advance_apply_to(applied);
        } else if raft.state == Leader && !raft.promotable() && pipe::has("step-down") {
            // The library leaves a removed leader in office.
            self.node.raft.become_follower(raft.term, INVALID_ID);
        } else if !self.unflushed.is_empty() && !on("slow-disk") {
            self.flush();
        } else if self.node.has_ready() {
            self.handle_ready();
        } else if !self.unapplied.is_empty() && !on("slow-apply") {
            self.apply();
        } else if let Some(at) = self.reads.iter().position(|read| read.index <= applied) {
            emit("served", json!({"read": self.reads.remove(at).request_ctx[0], "end": applied}));
        } else {
            return false;
        }
        true
    }

    fn handle_ready(&mut self) {
        let mut ready = self.node.ready();
        let disk = self.node.mut_store();
        send(ready.take_messages());
        if !ready.snapshot().is_empty() {
            pipe::write();
            let SnapshotMetadata { index, term, .. } = *ready.snapshot().get_metadata();
            (disk.hard.commit, disk.hard.term) = (index, disk.hard.term.max(term));
            disk.entries = vec![Entry { index, term, ..Entry::default() }];
            disk.machine = ready.snapshot().clone();
            self.unapplied.clear();
        }
        if let Some(first) = ready.entries().first() {
            pipe::write();
            disk.entries.splice(disk.offset(first.index).., ready.take_entries());
        }
        if let Some(hard) = ready.hs() {
            pipe::write();
            disk.hard = hard.clone();
        }
        if ready.must_sync() {
            self.unflushed.push((ready.number(), disk.clone(), vec![]));
        }
        match self.unflushed.last_mut() {
            Some((.., waiting)) => waiting.extend(ready.take_persisted_messages()),
            None => send(ready.take_persisted_messages()),
        }
        self.unapplied.extend(ready.take_committed_entries());
        self.reads.extend(ready.take_read_states());
        self.node.advance_append_async(ready);
    }

    fn flush(&mut self) {
        pipe::write();
        let (number, disk, messages) = self.unflushed.remove(0);
        self.flushed = disk;
        send(messages);
        self.node.on_persist_ready(number);
    }

    fn apply(&mut self) {
        let entry = self.unapplied.remove(0);
        if entry.entry_type != EntryType::EntryNormal {
            let change = ConfChangeV2::parse_from_bytes(&entry.data).unwrap();
            let members = self.node.apply_conf_change(&change).unwrap();
            self.node.mut_store().machine.mut_metadata().set_conf_state(members);
        }
        let machine = &mut self.node.mut_store().machine;
        (machine.mut_metadata().index, machine.mut_metadata().term) = (entry.index, entry.term);
        machine.data = [machine.get_data(), record(&entry).as_slice()].concat().into();
        if record(&entry).is_some() && entry.data[1] == self.node.raft.id as u8 {
            emit("ack", json!({"record": entry.data[0], "offset": entry.index - 1}));
        }
    }
}

/// An entry's data is a record, and the broker that owes its acknowledgement.
fn record(entry: &Entry) -> Option<u8> {
    entry.data.first().copied().filter(|_| entry.entry_type == EntryType::EntryNormal)
}

fn send(messages: Vec<Message>) {
    for message in messages {
        let (text, wire) = (format!("{message:?}"), message.write_to_bytes().unwrap());
        emit("send", json!({"to": message.to, "body": {"is": text, "_wire": wire}}));
    }
}

fn main() {
    let actions = [
        ("snapshots", "compact", json!({"max": 2})),
        ("requests", "request-snapshot", json!({"max": 2})),
        ("transfers", "transfer", json!({"max": 2, "peer": true})),
        ("additions", "add-voter", json!({"max": 2, "peer": true})),
        ("demotions", "add-learner", json!({"max": 1, "peer": true})),
        ("removals", "remove", json!({"max": 2, "peer": true})),
    ];
    let actions = actions.into_iter().filter(|it| on(it.0));
    let stalls = ["acknowledges-again", "outlives-a-minority", "catches-up"];
    pipe::serve::<Broker>(json!({
        "controller": false,
        "timers": ["tick"],
        "actions": Value::from_iter(actions.map(|(_, name, limits)| (name, limits))),
        "work": Vec::from_iter(WORK.iter().filter(|it| on(it.0)).map(|it| it.1)),
        "accept": if pipe::has("may-stall") { &stalls[..] } else { &[] },
        "reads": on("reads"),
        "power_losses": on("power"),
        "writes": if on("crashes") { 4 } else { 0 },
        "reordering": on("reorder"),
        "duplicates": on("duplicates"),
    }));
}
