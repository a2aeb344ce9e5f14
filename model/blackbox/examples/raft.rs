//! A small Raft behind the pipe of `conform search`, with the planted bugs of its benchmark.
//!
//! `raft` is correct, `raft BUG` has that bug, and `raft list` names them. A leader writes no empty
//! entry when it is elected, and an append has at most two entries.

use std::collections::BTreeMap;
use std::error::Error;
use std::ops::RangeInclusive;

use klog_blackbox::{Ack, Input, Letter, Output, Replica, Served, Status, View, Wants, step};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{from_value, json};

const BATCH: usize = 2;

/// An entry with this bit is no record. Its other bits are the voters, with bit 0 for broker 1.
pub(crate) const VOTERS: u8 = 128;

macro_rules! bugs {
    ($($(#[$what:meta])* $bug:ident,)*) => {
        /// A planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Bug { $($(#[$what])* $bug,)* }

        /// All of them.
        pub const BUGS: &[Bug] = &[$(Bug::$bug,)*];
    };
}

bugs! {
    /// A broker votes for every candidate of a term.
    VotesTwice,
    /// A restart forgets the vote.
    VoteNotSaved,
    /// A restart falls back to the term of the last entry.
    TermNotSaved,
    /// A vote compares only the lengths of the logs.
    VoteByLength,
    /// A vote compares only the terms of the last entries.
    VoteByTerm,
    /// A candidate counts a vote from an earlier term.
    StaleVote,
    /// A candidate counts a repeated vote again. This needs four brokers.
    VoteCountedTwice,
    /// A candidate keeps the votes of its last candidacy.
    VotesKept,
    /// Half of the brokers can elect a leader. This needs four of them.
    HalfElects,
    /// A follower takes entries from the leader of an earlier term.
    StaleAppend,
    /// A follower does not compare the term of the entry before an append.
    NoPreviousTerm,
    /// A follower truncates its log at every append.
    AlwaysTruncates,
    /// A follower commits entries that the append has not covered.
    CommitsOwnTail,
    /// A follower confirms entries that the append has not covered.
    ConfirmsOwnTail,
    /// A leader commits an entry of an earlier term by counting copies: Figure 8 of the paper.
    CommitsOldTerm,
    /// A leader keeps the match indices of its last reign.
    MatchKept,
    /// A leader counts a reply from an earlier term.
    StaleReply,
    /// A restart loses a follower's last entry, unless that is known to be committed. This bug and
    /// the next were written after the search had been tuned.
    TailNotSaved,
    /// A leader takes the offset of a refusal for a match.
    RefusalMatches,
}

/// A term and a record.
pub(crate) type Entry = (u64, u8);

/// Every message has its sender's term.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub struct Message {
    pub(crate) term: u64,
    #[serde(flatten)]
    pub(crate) call: Call,
}

#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Call {
    RequestVote { last_term: u64, end: usize },
    Vote { granted: bool },
    Append { at: usize, previous_term: u64, entries: Vec<Entry>, commit: usize },
    Appended { end: usize },
    Refused { retry_at: usize },
}

#[derive(Clone, Copy, Default, PartialEq, Hash, Serialize, Deserialize)]
enum Role {
    #[default]
    Follower,
    Candidate,
    Leader,
}

/// One broker.
#[derive(Clone, Default, Hash, Serialize, Deserialize)]
pub struct Raft {
    pub(crate) me: u8,
    bug: Option<Bug>,
    /// The first voters are the brokers up to this one.
    pub(crate) brokers: u8,

    pub(crate) term: u64,
    pub(crate) voted_for: Option<u8>,
    pub(crate) log: Vec<Entry>,

    role: Role,
    pub(crate) commit: usize,
    votes: Vec<u8>,
    /// These two are indexed by the follower's id.
    next: [usize; 6],
    pub(crate) matched: [usize; 6],
}

type Out = Output<Message, u64>;

impl Replica<u64> for Raft {
    type Message = Message;

    fn take(&mut self, input: Input<Message>, out: &mut Out) {
        match input {
            Input::Start { brokers } => self.brokers = brokers.len() as u8,
            Input::Restart => self.restart(),
            Input::Timer { name } => match (&name[..], self.role) {
                ("election", Role::Follower | Role::Candidate) if self.votes(self.me) => {
                    self.stand(out);
                }
                ("heartbeat", Role::Candidate) => self.request_votes(out),
                ("heartbeat", Role::Leader) => self.replicate(out),
                _ => {}
            },
            Input::Produce { record } => {
                self.log.push((self.term, record));
                self.replicate(out);
            }
            Input::Message { from, body } => self.receive(from, body, out),
            _ => {}
        }
    }

    fn view(&self) -> View<u64> {
        View {
            log: self.log.iter().map(|&(_, it)| if it < VOTERS { it } else { 0 }).collect(),
            hw: self.commit as u64,
            leads: (self.role == Role::Leader).then_some(self.term),
        }
    }

    fn epochs(&self) -> Vec<u64> {
        self.log.iter().map(|&(term, _)| term).collect()
    }

    fn wants(&self) -> Wants {
        let timers = vec!["election".to_owned(), "heartbeat".to_owned()];
        Wants { controller: false, timers, ..Wants::default() }
    }
}

impl Raft {
    /// A broker with an empty disk.
    pub fn new(me: u8, bug: Option<Bug>) -> Self {
        Self { me, bug, ..Self::default() }
    }

    fn restart(&mut self) {
        let Self { brokers, term, voted_for, .. } = *self;
        let mut log = std::mem::take(&mut self.log);
        if self.has(Bug::TailNotSaved) && self.role == Role::Follower && self.commit < log.len() {
            log.pop();
        }
        *self = Self { brokers, term, voted_for, log, ..Self::new(self.me, self.bug) };

        if self.has(Bug::VoteNotSaved) {
            self.voted_for = None;
        }
        if self.has(Bug::TermNotSaved) {
            self.term = self.term_before(self.log.len());
        }
    }

    fn receive(&mut self, from: u8, Message { term, call }: Message, out: &mut Out) {
        if term > self.term {
            self.term = term;
            self.voted_for = None;
            self.role = Role::Follower;
        }
        let is_current = term == self.term;

        match call {
            Call::RequestVote { last_term, end } => {
                let granted = is_current && self.may_vote_for(from, last_term, end);
                if granted {
                    self.voted_for = Some(from);
                }
                self.send(from, Call::Vote { granted }, out);
            }
            Call::Vote { granted: true } if is_current || self.has(Bug::StaleVote) => {
                self.count_vote(from, out);
            }
            Call::Append { at, previous_term, entries, commit } => {
                let reply = if is_current || self.has(Bug::StaleAppend) {
                    self.append(at, previous_term, &entries, commit)
                } else {
                    Call::Refused { retry_at: at }
                };
                self.send(from, reply, out);
            }
            _ if self.role != Role::Leader => {}
            Call::Appended { end } if is_current || self.has(Bug::StaleReply) => {
                self.count_copy(from, end, out);
            }
            Call::Refused { retry_at } if is_current => {
                self.next[usize::from(from)] = retry_at.min(self.log.len());
                self.send_entries(from, out);
                if self.has(Bug::RefusalMatches) {
                    self.count_copy(from, retry_at, out);
                }
            }
            _ => {}
        }
    }

    fn stand(&mut self, out: &mut Out) {
        self.term += 1;
        self.voted_for = Some(self.me);
        if self.role != Role::Candidate || !self.has(Bug::VotesKept) {
            self.votes.clear();
        }
        self.role = Role::Candidate;
        self.request_votes(out);
    }

    fn request_votes(&self, out: &mut Out) {
        let end = self.log.len();
        for peer in self.peers() {
            self.send(peer, Call::RequestVote { last_term: self.term_before(end), end }, out);
        }
    }

    fn may_vote_for(&self, candidate: u8, last_term: u64, end: usize) -> bool {
        let own_term = self.term_before(self.log.len());
        let is_up_to_date = match self.bug {
            Some(Bug::VoteByLength) => end >= self.log.len(),
            Some(Bug::VoteByTerm) => last_term >= own_term,
            _ => (last_term, end) >= (own_term, self.log.len()),
        };
        let is_free = self.voted_for.is_none_or(|vote| vote == candidate);
        is_up_to_date && (is_free || self.has(Bug::VotesTwice))
    }

    fn count_vote(&mut self, voter: u8, out: &mut Out) {
        if self.role != Role::Candidate || !self.votes(voter) {
            return;
        }
        if !self.votes.contains(&voter) || self.has(Bug::VoteCountedTwice) {
            self.votes.push(voter);
            self.votes.sort_unstable();
        }
        let voters = self.voters().count_ones() as usize;
        if self.votes.len() < (voters - usize::from(self.has(Bug::HalfElects))) / 2 {
            return;
        }

        self.role = Role::Leader;
        self.votes.clear();
        self.next.fill(self.log.len());
        if !self.has(Bug::MatchKept) {
            self.matched.fill(0);
        }
        self.replicate(out);
    }

    fn replicate(&mut self, out: &mut Out) {
        for peer in self.peers() {
            self.send_entries(peer, out);
        }
    }

    fn send_entries(&mut self, to: u8, out: &mut Out) {
        let at = self.next[usize::from(to)];
        let end = self.log.len().min(at + BATCH);
        self.next[usize::from(to)] = end;

        let entries = self.log[at..end].to_vec();
        let previous_term = self.term_before(at);
        self.send(to, Call::Append { at, previous_term, entries, commit: self.commit }, out);
    }

    fn append(&mut self, at: usize, previous_term: u64, entries: &[Entry], commit: usize) -> Call {
        self.role = Role::Follower;
        if at > self.log.len() {
            return Call::Refused { retry_at: self.log.len() };
        }
        if self.term_before(at) != previous_term && !self.has(Bug::NoPreviousTerm) {
            return Call::Refused { retry_at: self.commit.min(at - 1) };
        }

        for (offset, entry) in (at..).zip(entries) {
            if self.log.get(offset) != Some(entry) || self.has(Bug::AlwaysTruncates) {
                self.log.truncate(offset);
                self.log.push(*entry);
            }
        }

        let end = |bug| if self.has(bug) { self.log.len() } else { at + entries.len() };
        let reply = Call::Appended { end: end(Bug::ConfirmsOwnTail) };
        self.commit = self.commit.max(commit.min(end(Bug::CommitsOwnTail)));
        reply
    }

    fn count_copy(&mut self, follower: u8, end: usize, out: &mut Out) {
        let index = usize::from(follower);
        self.matched[index] = self.matched[index].max(end);

        let is_committed = |end: &usize| {
            let copies = self.peers().filter(|peer| self.matched[usize::from(*peer)] >= *end);
            let is_own = self.term_before(*end) == self.term || self.has(Bug::CommitsOldTerm);
            is_own && copies.count() >= self.voters().count_ones() as usize / 2
        };
        if let Some(end) = (self.commit + 1..=self.log.len()).rfind(is_committed) {
            let ack = |at: usize| Ack { record: self.log[at].1, offset: at as u64 };
            out.ack.extend((self.commit..end).map(ack).filter(|ack| ack.record < VOTERS));
            self.commit = end;
        }

        if self.next[index] < self.log.len() {
            self.send_entries(follower, out);
        }
    }

    fn send(&self, to: u8, call: Call, out: &mut Out) {
        out.send.push(Letter { to, body: Message { term: self.term, call } });
    }

    /// A change of the voters takes effect as soon as it is in the log.
    pub(crate) fn voters(&self) -> u8 {
        let change = self.log.iter().rfind(|(_, record)| *record >= VOTERS);
        change.map_or((1 << self.brokers) - 1, |(_, record)| record - VOTERS)
    }

    pub(crate) fn votes(&self, broker: u8) -> bool {
        self.voters() >> (broker - 1) & 1 == 1
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = u8> + use<> {
        let others = self.voters() & !(1 << (self.me - 1));
        (1..=5).filter(move |peer| others >> (peer - 1) & 1 == 1)
    }

    pub(crate) fn term_before(&self, end: usize) -> u64 {
        self.log[..end].last().map_or(0, |&(term, _)| term)
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}

#[derive(Deserialize)]
struct Question<R, M> {
    id: u8,
    state: Option<R>,
    input: klog_blackbox::Call<M>,
    crash: Option<u8>,
}

#[derive(Serialize)]
struct Response<R, M> {
    send: Vec<Letter<M>>,
    ack: Vec<Ack<u64>>,
    served: Vec<Served>,
    set: BTreeMap<String, Option<[u32; 2]>>,
    writes: u32,
    log: Vec<u8>,
    epochs: Vec<u64>,
    hw: u64,
    leads: Option<u64>,
    #[serde(flatten)]
    status: Status,
    state: R,
}

/// Puts a replica behind the pipe.
pub fn serve<R>(new: impl Fn(u8) -> R) -> Result<(), Box<dyn Error>>
where
    R: Replica<u64, Message: Serialize + DeserializeOwned> + Serialize + DeserializeOwned,
{
    let mut greeting = json!(new(1).wants());
    greeting["protocol"] = json!(2);
    println!("{greeting}");

    for line in std::io::stdin().lines() {
        let Question { id, state, input, crash } = serde_json::from_str(&line?)?;
        let mut state = state.unwrap_or_else(|| new(id));
        let Output { send, ack, served, set, writes, .. } = step(&mut state, input, crash);

        let ends = |range: RangeInclusive<u32>| [*range.start(), *range.end()];
        let set = set.into_iter().map(|(name, time)| (name, time.map(ends))).collect();
        let (View { log, hw, leads }, epochs, status) =
            (state.view(), state.epochs(), state.status());
        let response =
            Response { send, ack, served, set, writes, log, epochs, hw, leads, status, state };
        println!("{}", serde_json::to_string(&response)?);
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let argument = std::env::args().nth(1);
    if argument.as_deref() == Some("list") {
        println!("{}", json!(BUGS));
        return Ok(());
    }
    let bug = from_value(json!(argument))?;
    serve(|me| Raft::new(me, bug))
}
