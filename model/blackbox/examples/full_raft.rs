//! The Raft of `raft.rs`, with each thing that a replica can ask of the search, and bugs in each.
//!
//! `full_raft reads snapshots` is correct and has those features. A bug is named like a feature.

#[path = "raft.rs"]
#[expect(dead_code, reason = "it is a program too")]
pub mod raft;

use std::collections::BTreeSet;
use std::error::Error;

use klog_blackbox::{
    Ack, Applied, Input, Letter, Operation, Output, Replica, Served, Status, View, Wants,
};
use raft::{Call, Entry, Raft, VOTERS};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// A feature, or a bug in the feature above it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Word {
    /// A leader acknowledges a record only once every broker has it. This bug needs no feature.
    WaitsForAll,
    /// A leader sends entries only when it gets a write. Nor does this one.
    EmptyHeartbeats,

    /// A leader serves a read once a majority has confirmed that it leads.
    Reads,
    /// It asks nobody.
    ReadsAlone,
    /// It does not wait for a commit in its own term.
    ReadsEarly,
    /// A confirmation names the read, so an old one fits a retry, and confirms earlier reads too.
    ConfirmsByName,
    /// A broker that has restarted confirms nothing.
    StopsConfirming,

    /// Timers have durations, and a leader with a lease asks nobody. This needs `reads`.
    Leases,
    /// A lease is longer than the election timeout.
    LongLease,

    /// An old leader hears of no newer term, but gets a sign of life from who has voted in one.
    Pings,
    /// One timer ticks, and a follower stands after some ticks. Then a candidate pings too.
    Ticks,

    /// Messages overtake each other.
    Reordering,

    /// An operator can compact a log.
    Snapshots,
    /// A snapshot covers the whole log.
    CompactsAll,
    /// A follower that installs a snapshot drops the entries after it.
    DropsTail,
    /// A snapshot that is sent lacks its first record.
    OmitsRecord,
    /// None is ever sent.
    KeepsSnapshot,

    /// An operator can add and remove one voter at a time. Of four or five brokers, one is a spare.
    Members,
    /// A change may begin before the last one is committed.
    ChangesTwice,
    /// It may begin before the leader has committed in its own term. This needs four voters.
    ChangesEarly,

    /// A step writes before it sends.
    Crashes,
    /// It sends first.
    SendsFirst,

    /// A write completes in a later step, and messages wait for it.
    Slow,
    /// They do not wait.
    RepliesEarly,
}

/// The durations with [`Word::Leases`].
const LEASE: u32 = 4;
const ELECTION: u32 = 10;

/// What brokers send.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(missing_docs, reason = "these are Raft's")]
pub enum Message {
    Snapshot {
        term: u64,
        entries: Vec<Entry>,
    },
    Confirm {
        term: u64,
        round: u8,
    },
    Confirmed {
        term: u64,
        round: u8,
    },
    #[serde(untagged)]
    Raft(raft::Message),
}

/// A question to the followers whether the broker still leads. A lease has no read.
#[derive(Clone, Hash, Serialize, Deserialize)]
struct Round {
    number: u8,
    read: Option<(u8, u64)>,
    confirmed_by: BTreeSet<u8>,
}

#[derive(Clone, Default, PartialEq, Hash, Serialize, Deserialize)]
struct Disk {
    term: u64,
    voted_for: Option<u8>,
    log: Vec<Entry>,
    log_start: usize,
}

/// One broker. Its log stays whole, and the part below `log_start` stands for its snapshot.
#[derive(Clone, Default, Hash, Serialize, Deserialize)]
pub struct Full {
    words: BTreeSet<Word>,
    raft: Raft,
    log_start: usize,
    disk: Disk,
    /// The messages that wait for a write.
    outbox: Vec<(u8, Message)>,
    rounds: Vec<Round>,
    last_round: u8,
    has_lease: bool,
    /// Whether some leader's lease may rest on this broker.
    has_promised: bool,
    has_restarted: bool,
    /// The ticks since it has heard from a leader.
    silence: u8,
    /// The offset up to which [`Word::WaitsForAll`] has acknowledged.
    acknowledged: usize,
}

type Out = Output<Message, u64>;

impl Replica<u64> for Full {
    type Message = Message;

    fn wants(&self) -> Wants {
        let mut wants = self.raft.wants();
        let mut offer = |name: &str, max, peer| {
            wants.actions.insert(name.to_owned(), Operation { max, peer });
        };
        if self.has(Word::Snapshots) {
            offer("compact", 3, false);
        }
        if self.has(Word::Members) {
            offer("add", 2, true);
            offer("remove", 2, true);
        }
        if self.has(Word::Ticks) {
            wants.timers = vec!["tick".into()];
        }
        if self.has(Word::Leases) {
            wants.timers.extend(["lease", "promise"].map(String::from));
        }
        Wants {
            clock: self.has(Word::Leases),
            reordering: self.has(Word::Reordering),
            reads: self.has(Word::Reads),
            work: Vec::from_iter(self.has(Word::Slow).then(|| "flush".to_owned())),
            writes: self.has(Word::Crashes).into(),
            ..wants
        }
    }

    fn take(&mut self, input: Input<Message>, out: &mut Out) {
        match input {
            Input::Start { mut brokers } => {
                brokers.pop_if(|last| *last > 3 && self.has(Word::Members));
                self.run(Input::Start { brokers }, out);
                self.set("election", ELECTION, out);
            }
            Input::Restart => self.restart(out),
            Input::Produce { record } => self.run(Input::Produce { record }, out),
            Input::Timer { name } => self.fire(name, out),
            Input::Message { from, body } => self.receive(from, body, out),
            _ => {}
        }
        self.finish(out);
    }

    fn read(&mut self, read: u8, out: &mut Out) {
        let Raft { term, commit, .. } = self.raft;
        let is_ready = self.raft.term_before(commit) == term || self.has(Word::ReadsEarly);
        if !self.leads() || !is_ready {
            return;
        }
        if self.has_lease || self.has(Word::ReadsAlone) {
            out.served.push(Served { read, end: commit as u64 });
        } else {
            self.begin_round(Some((read, commit as u64)));
        }
        self.finish(out);
    }

    fn act(&mut self, name: &str, peer: Option<u8>, out: &mut Out) {
        match peer {
            Some(peer) => self.change_voters(name == "add", peer, out),
            None if self.has(Word::CompactsAll) => self.log_start = self.raft.log.len(),
            None => self.log_start = self.log_start.max(self.raft.commit),
        }
        self.finish(out);
    }

    fn work(&mut self, _: &str, out: &mut Out) {
        self.disk = self.durable();
        self.finish(out);
    }

    fn view(&self) -> View<u64> {
        let mut view = self.raft.view();
        view.log.drain(..self.log_start);
        view
    }

    fn epochs(&self) -> Vec<u64> {
        self.raft.epochs().split_off(self.log_start)
    }

    fn status(&self) -> Status {
        let View { log, hw: end, leads } = self.raft.view();
        let applied = Applied { end, state: json!(log[..self.raft.commit]) };
        let role = if leads.is_some() { "leader" } else { "follower" };
        let facts = [("term", json!(self.raft.term)), ("role", json!(role))];
        Status {
            log_start: self.log_start as u64,
            applied: self.has(Word::Snapshots).then_some(applied),
            voters: self
                .has(Word::Members)
                .then(|| (1..=5).filter(|id| self.raft.votes(*id)).collect()),
            pending: Vec::from_iter((self.disk != self.durable()).then(|| "flush".to_owned())),
            facts: facts.map(|(name, value)| (name.to_owned(), value)).into(),
            ..Status::default()
        }
    }
}

impl Full {
    /// A broker with an empty disk.
    pub fn new(me: u8, words: &[Word]) -> Self {
        Self {
            words: words.iter().copied().collect(),
            raft: Raft::new(me, None),
            ..Self::default()
        }
    }

    fn restart(&mut self, out: &mut Out) {
        let Disk { term, voted_for, log, log_start } = self.disk.clone();
        let Self { words, disk, mut raft, .. } = std::mem::take(self);
        raft.take(Input::Restart, &mut Output::default());
        (raft.term, raft.voted_for, raft.log, raft.commit) = (term, voted_for, log, log_start);
        *self = Self { words, raft, log_start, disk, ..Self::default() };

        self.has_restarted = self.has(Word::StopsConfirming);
        self.promise(out);
    }

    fn fire(&mut self, name: String, out: &mut Out) {
        match &name[..] {
            "tick" if self.leads() => self.fire("heartbeat".into(), out),
            "tick" => {
                self.silence = (self.silence + 1) % (2 + self.raft.me);
                if self.silence == 0 {
                    self.fire("election".into(), out);
                }
            }
            "promise" => self.has_promised = false,
            "lease" => {
                self.has_lease = false;
                self.rounds.retain(|round| round.read.is_some());
                if self.leads() {
                    self.begin_round(None);
                    self.set(
                        "lease",
                        if self.has(Word::LongLease) { 3 * ELECTION } else { LEASE },
                        out,
                    );
                }
            }
            "heartbeat" if self.leads() && self.has(Word::EmptyHeartbeats) => {
                let Raft { term, commit, .. } = self.raft;
                let call = Call::Append { at: 0, previous_term: 0, entries: Vec::new(), commit };
                let beat = Message::Raft(raft::Message { term, call });
                self.outbox.extend(self.raft.peers().map(|peer| (peer, beat.clone())));
            }
            _ => {
                self.set(&name, if name == "election" { ELECTION } else { LEASE }, out);
                self.run(Input::Timer { name }, out);
            }
        }
    }

    fn receive(&mut self, from: u8, message: Message, out: &mut Out) {
        match message {
            Message::Raft(raft::Message { call: Call::RequestVote { .. }, .. })
                if self.has_promised => {}
            Message::Raft(raft::Message { call: Call::Appended { end: 0 }, .. })
                if self.has(Word::EmptyHeartbeats) => {}
            Message::Raft(raft::Message { term, call: Call::Append { .. } })
                if self.has(Word::Pings) && term < self.raft.term =>
            {
                let has_left = self.raft.voted_for.is_some_and(|other| other != self.raft.me);
                if has_left || self.has(Word::Ticks) {
                    self.outbox.push((from, Message::Confirmed { term, round: 0 }));
                }
            }
            Message::Raft(body) => {
                if matches!(body.call, Call::Append { .. }) && body.term >= self.raft.term {
                    self.silence = 0;
                }
                self.run(Input::Message { from, body }, out);
            }
            Message::Snapshot { term, entries } => self.install(from, term, entries, out),
            Message::Confirm { term, round } if term == self.raft.term && !self.has_restarted => {
                self.promise(out);
                self.outbox.push((from, Message::Confirmed { term, round }));
            }
            Message::Confirmed { term, round } if term == self.raft.term => {
                self.count_confirmation(from, round, out);
            }
            _ => {}
        }
    }

    /// Gives the plain Raft an input.
    fn run(&mut self, input: Input<raft::Message>, out: &mut Out) {
        let (led, mut own) = (self.raft.view().leads, Output::default());
        self.raft.take(input, &mut own);
        self.log_start = self.log_start.min(self.raft.log.len());
        for Letter { to, body } in own.send {
            self.post(to, body);
        }

        if self.raft.view().leads != led {
            (self.rounds, self.last_round, self.has_lease) = (Vec::new(), 0, false);
            self.set("heartbeat", LEASE, out);
            self.set("lease", 1, out);
        }
        if !self.has(Word::WaitsForAll) {
            out.ack.extend(own.ack);
        } else if self.leads() {
            let copies = self.raft.peers().map(|peer| self.raft.matched[usize::from(peer)]);
            let end = copies.fold(self.raft.commit, usize::min).max(self.acknowledged);
            let ack = |at: usize| Ack { record: self.raft.log[at].1, offset: at as u64 };
            out.ack.extend((self.acknowledged..end).map(ack));
            self.acknowledged = end;
        }
    }

    /// Entries that are compacted go as a snapshot.
    fn post(&mut self, to: u8, message: raft::Message) {
        if !matches!(message.call, Call::Append { at, .. } if at < self.log_start) {
            return self.outbox.push((to, Message::Raft(message)));
        }
        let mut entries = self.raft.log[..self.log_start].to_vec();
        if self.has(Word::OmitsRecord) {
            entries[0].1 = 0;
        }
        if !self.has(Word::KeepsSnapshot) {
            self.outbox.push((to, Message::Snapshot { term: message.term, entries }));
        }
    }

    fn install(&mut self, from: u8, term: u64, entries: Vec<Entry>, out: &mut Out) {
        let end = entries.len();
        if term >= self.raft.term && end > self.raft.commit {
            self.log_start = end;
            if self.has(Word::DropsTail) {
                self.raft.log.truncate(end);
            }
        }
        let kept = self.raft.log.iter().take(self.raft.commit.min(end)).copied();
        let entries = kept.chain(entries.into_iter().skip(self.raft.commit)).collect();
        let call = Call::Append { at: 0, previous_term: 0, entries, commit: end };
        self.run(Input::Message { from, body: raft::Message { term, call } }, out);
    }

    /// A leader stays a voter, and keeps another one.
    fn change_voters(&mut self, adds: bool, peer: u8, out: &mut Out) {
        let Raft { me, term, commit, ref log, .. } = self.raft;
        let voters = self.raft.voters() ^ 1 << (peer - 1);
        let is_settled = log[commit..].iter().all(|(_, record)| *record < VOTERS);
        let has_committed = self.raft.term_before(commit) == term;
        let is_safe = (has_committed || self.has(Word::ChangesEarly))
            && (is_settled || self.has(Word::ChangesTwice));

        if self.leads()
            && is_safe
            && peer != me
            && adds != self.raft.votes(peer)
            && voters.count_ones() > 1
        {
            self.run(Input::Produce { record: VOTERS + voters }, out);
        }
    }

    fn begin_round(&mut self, read: Option<(u8, u64)>) {
        self.last_round = match read {
            Some((read, _)) if self.has(Word::ConfirmsByName) => read,
            _ => self.last_round.wrapping_add(1),
        };
        let (term, round) = (self.raft.term, self.last_round);
        self.rounds.push(Round { number: round, read, confirmed_by: BTreeSet::new() });
        self.outbox.extend(self.raft.peers().map(|peer| (peer, Message::Confirm { term, round })));
    }

    /// A majority's confirmation of a round holds for the earlier ones too.
    fn count_confirmation(&mut self, from: u8, number: u8, out: &mut Out) {
        let Some(place) = self.rounds.iter().position(|round| round.number == number) else {
            return;
        };
        self.rounds[place].confirmed_by.insert(from);
        let confirmations =
            self.raft.peers().filter(|it| self.rounds[place].confirmed_by.contains(it));
        if confirmations.count() < self.raft.voters().count_ones() as usize / 2 {
            return;
        }
        for round in self.rounds.drain(..=place) {
            out.served.extend(round.read.map(|(read, end)| Served { read, end }));
            self.has_lease |= round.read.is_none();
        }
    }

    /// It neither votes nor stands while a lease may rest on it.
    fn promise(&mut self, out: &mut Out) {
        self.has_promised = self.has(Word::Leases);
        self.set("promise", ELECTION - 1, out);
        self.set("election", ELECTION, out);
    }

    fn set(&self, timer: &str, time: u32, out: &mut Out) {
        let latest = if timer == "election" { 2 * time } else { time };
        out.set.extend(self.has(Word::Leases).then(|| (timer.to_owned(), Some(time..=latest))));
    }

    /// Ends a step with its write and its messages.
    fn finish(&mut self, out: &mut Out) {
        if self.has(Word::SendsFirst) || self.has(Word::RepliesEarly) {
            self.send(out);
        }
        if self.disk != self.durable() && !self.has(Word::Slow) {
            out.write();
            self.disk = self.durable();
        }
        if self.disk == self.durable() {
            self.send(out);
        }
    }

    fn send(&mut self, out: &mut Out) {
        out.send.extend(self.outbox.drain(..).map(|(to, body)| Letter { to, body }));
    }

    fn durable(&self) -> Disk {
        let Raft { term, voted_for, ref log, .. } = self.raft;
        Disk { term, voted_for, log: log.clone(), log_start: self.log_start }
    }

    fn leads(&self) -> bool {
        self.raft.view().leads.is_some()
    }

    fn has(&self, word: Word) -> bool {
        self.words.contains(&word)
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let words: Vec<Word> = serde_json::from_value(std::env::args().skip(1).collect())?;
    raft::serve(|me| Full::new(me, &words))
}
