//! Puts OmniPaxos behind the pipe of `conform search`. One timer stands for its rounds of
//! heartbeats: any broker that does not lead can begin the next ballot.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::{cell::RefCell, collections::BTreeMap, error::Error, rc::Rc};

use omnipaxos::{ballot_leader_election::Ballot, messages::*, storage::*, *};
use omnipaxos_storage::memory_storage::MemoryStorage;
use serde_json::{Value, from_value, json};

#[cfg_attr(feature = "old", path = "old.rs")]
mod version;
use version::{End, Index};

type Fallible<T> = Result<T, Box<dyn Error>>;
const TICKS_TO_RESEND: u64 = 200;

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
struct Record(u8);

impl Entry for Record {
    type Snapshot = NoSnapshot;
}

/// The library's own storage, shared so that it outlives a restart.
#[derive(Clone, Default)]
struct Disk(Rc<RefCell<MemoryStorage<Record>>>);

macro_rules! forward {
    ($this:ty: $($name:ident($($arg:ident: $type:ty),*) -> $out:ty),*) => {$(
        fn $name(self: $this, $($arg: $type),*) -> Fallible<$out> {
            self.0.borrow_mut().$name($($arg),*)
        }
    )*};
}

impl Storage<Record> for Disk {
    forward! { &Self: get_decided_idx() -> Index, get_accepted_round() -> Option<Ballot>,
        get_entries(from: Index, to: Index) -> Vec<Record>, get_suffix(from: Index) -> Vec<Record>,
        get_log_len() -> Index, get_promise() -> Option<Ballot>, get_compacted_idx() -> Index,
        get_stopsign() -> Option<StopSign>, get_snapshot() -> Option<NoSnapshot>
    }
    forward! { &mut Self: append_entry(one: Record) -> End, append_entries(all: Vec<Record>) -> End,
        append_on_prefix(at: Index, all: Vec<Record>) -> End, set_promise(ballot: Ballot) -> (),
        set_decided_idx(at: Index) -> (), set_accepted_round(ballot: Ballot) -> (),
        set_stopsign(sign: Option<StopSign>) -> (), set_compacted_idx(at: Index) -> (),
        trim(at: Index) -> (), set_snapshot(snapshot: Option<NoSnapshot>) -> ()
    }
    #[cfg(not(feature = "old"))]
    forward! { &mut Self: write_atomically(all: Vec<StorageOp<Record>>) -> () }
}

struct Broker {
    paxos: OmniPaxos<Record, Disk>,
    disk: Disk,
    nodes: Vec<u64>,
    /// The library hides its memory, but starts afresh with each promise. This is all since then.
    history: DefaultHasher,
    /// Whether it has begun a ballot since it started.
    has_stood: bool,
}

impl Broker {
    fn new(pid: u64, nodes: Vec<u64>, disk: Disk) -> Fallible<Self> {
        let mut config = OmniPaxosConfig::default();
        config.cluster_config.configuration_id = 1;
        config.cluster_config.nodes.clone_from(&nodes);
        config.server_config.pid = pid;
        config.server_config.buffer_size = 16;
        config.server_config.election_tick_timeout = version::TICKS_TO_ELECT;
        config.server_config.resend_message_tick_timeout = TICKS_TO_RESEND;
        let paxos = config.build(disk.clone())?;
        Ok(Self { paxos, disk, nodes, history: DefaultHasher::new(), has_stood: false })
    }

    /// The ballot in which it leads, once it has adopted a log.
    fn own_ballot(&self, me: u64) -> Fallible<Option<Ballot>> {
        let (promise, accepted) = (self.disk.get_promise()?, self.disk.get_accepted_round()?);
        Ok(promise.filter(|it| it.pid == me && promise == accepted && self.has_stood))
    }

    fn take(&mut self, me: u64, input: &Value) -> Fallible<Value> {
        let (before, decided) = (self.disk.get_promise()?, self.paxos.get_decided_idx());
        match input["name"].as_str().or(input["kind"].as_str()).unwrap_or_default() {
            "message" => {
                let (from, msg) = from_value(json!([input["from"], input["body"]]))?;
                let message = sequence_paxos::PaxosMessage { from, to: me, msg };
                self.paxos.handle_incoming(Message::SequencePaxos(message));
            }
            "produce" => self.paxos.append(from_value(input["record"].clone())?).expect("no stop"),
            "disconnected" => self.paxos.reconnected(from_value(input["peer"].clone())?),
            "restart" => *self = Self::new(me, self.nodes.clone(), self.disk.clone())?,
            "resend" => (0..TICKS_TO_RESEND).for_each(|_| self.paxos.tick()),
            "election" if self.own_ballot(me)?.is_none() => {
                let ballot = Ballot::with(1, before.unwrap_or_default().n + 1, 0, me);
                version::elect(&mut self.paxos, ballot);
                self.has_stood = true;
            }
            _ => {}
        }

        let (promise, accepted) = (self.disk.get_promise()?, self.disk.get_accepted_round()?);
        let own = self.own_ballot(me)?;
        let leads = own.map(|ballot| u64::from(ballot.n - 1) * self.nodes.len() as u64 + me);
        let (log, hw) = (self.disk.get_suffix(0)?, self.paxos.get_decided_idx());
        let new = (0..).zip(&log).filter(|(at, _)| own.is_some() && (decided..hw).contains(at));
        let ack: Value = new.map(|(at, record)| json!({"record": record, "offset": at})).collect();
        let mut send = Vec::new();
        for message in version::outgoing(&mut self.paxos) {
            if let Message::SequencePaxos(it) = message {
                send.extend((it.to != 0).then(|| json!({"to": it.to, "body": it.msg})));
            }
        }

        let mut response = json!({"send": send, "ack": ack, "log": log, "hw": hw, "leads": leads});
        if promise != before {
            self.history = DefaultHasher::new();
        }
        if input["kind"] != "timer" || promise != before {
            (input, &response).hash(&mut self.history);
        }
        response["digest"] = json!([promise, accepted, self.history.finish()]);
        Ok(response)
    }
}

fn main() -> Fallible<()> {
    let timers = ["election", "resend"];
    let hello = json!({"protocol": 2, "keeps_state": true, "controller": false, "timers": timers});
    println!("{hello}");

    let mut live = BTreeMap::new();
    for line in std::io::stdin().lines() {
        let question: Value = serde_json::from_str(&line?)?;
        let (me, input) = (from_value(question["id"].clone())?, &question["input"]);
        if input["kind"] == "start" {
            let nodes = from_value(input["brokers"].clone())?;
            live.insert(me, Broker::new(me, nodes, Disk::default())?);
        }
        println!("{}", live.get_mut(&me).ok_or("no start")?.take(me, input)?);
    }
    Ok(())
}
