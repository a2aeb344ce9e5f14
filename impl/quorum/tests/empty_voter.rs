//! A model of Raft in which voters lose their disks, written from the rule in
//! docs/contributing/assumptions.md.
//!
//! Each leader appends one entry, so a log is a set of terms. A request and its response are one
//! step, but the sender keeps counting a response that the receiver has forgotten. A leader's entry
//! can arrive at any later time, even after that leader has lost its disk.
//!
//! A voter that has lost its disk is *empty*, and has a folder with a new id. It asks the others
//! for their terms and logs, in rounds. The highest ones are its *bound*. It acts as if it had
//! voted in that term and acknowledged that log, and is *admitted* once it really has the log.

use std::array;

use stateright::{Checker, HasDiscoveries, Model, Property};

// The names of the two invariants.
const ONE_LEADER: &str = "one leader per term";
const LEADER_COMPLETENESS: &str = "a leader has every committed entry";
/// The name of a state that must be reachable, so that the invariants do not hold vacuously.
const PROGRESS: &str = "every disk is replaced, and the last term commits";

/// What a voter does after it has lost its disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// It asks every other voter, until two rounds in a row show the same folders.
    TwoRounds,
    /// It asks every other voter once.
    OneRound,
    /// It takes part at once.
    Nothing,
}

/// Bit `t` is the entry of term `t`. The greater number is the more up-to-date log.
type Log = u8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Position {
    term: u8,
    log: Log,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Role {
    Follower,
    Candidate,
    Leader,
    /// An empty voter in a round.
    Asking {
        is_first_round: bool,
        /// Whether a voter has another folder than in the round before.
        has_seen_change: bool,
        /// The highest term and log among the responses of this round.
        bound: Position,
        /// How many voters of this round are empty, including this one.
        empty: u8,
    },
    /// An empty voter that acts as if it had voted in this term and acknowledged this log.
    Behind(Position),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Voter {
    role: Role,
    position: Position,
}

/// What one voter knows about another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Knowledge {
    /// The other has granted its vote, acknowledged the entry, or responded in this round.
    has_responded: bool,
    /// The folder id in its last response is still its folder's id.
    has_same_folder: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State<const N: usize> {
    voters: [Voter; N],
    /// `knows[a][b]` is what voter `a` knows about voter `b`.
    knows: [[Knowledge; N]; N],
    /// The log of each term's leader, or 0 if the term has none.
    leaders: [Log; 8],
    /// The terms whose leaders have committed their entries, and so their whole logs.
    committed: Log,
    has_two_leaders: bool,
    /// How many disks have been lost so far.
    wipes: u8,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    /// A voter becomes a candidate in its next term.
    Stand(usize),
    Vote {
        candidate: usize,
        voter: usize,
    },
    Win(usize),
    /// A voter receives the log of this term's leader.
    Append {
        term: u8,
        voter: usize,
    },
    /// A voter loses its disk.
    Wipe(usize),
    Ask {
        empty: usize,
        other: usize,
    },
    /// An empty voter that has reached its bound takes part again.
    Admit(usize),
}

/// The model, for `N` voters.
struct Quorum<const N: usize> {
    rule: Rule,
    /// The highest term.
    terms: u8,
    /// How many disks may be lost.
    wipes: u8,
}

#[derive(Clone, Copy, PartialEq)]
enum Round {
    First,
    Later,
}

/// The role of an empty voter at the start of a round. It counts itself among the empty ones.
fn asking(round: Round) -> Role {
    let is_first_round = round == Round::First;
    Role::Asking { is_first_round, has_seen_change: false, bound: Position::default(), empty: 1 }
}

impl Voter {
    fn is_empty(self) -> bool {
        matches!(self.role, Role::Asking { .. } | Role::Behind(_))
    }

    /// Returns the position that the voter must not contradict, or `None` while it does not know.
    fn promised(self) -> Option<Position> {
        match self.role {
            Role::Asking { .. } => None,
            Role::Behind(bound) => Some(bound.join(self.position)),
            _ => Some(self.position),
        }
    }
}

impl Position {
    fn join(self, other: Self) -> Self {
        Self { term: self.term.max(other.term), log: self.log.max(other.log) }
    }
}

impl<const N: usize> State<N> {
    /// Counts a voter itself, and those that have responded to it.
    fn responses(&self, voter: usize) -> usize {
        1 + self.knows[voter].iter().filter(|other| other.has_responded).count()
    }

    fn take_role(&mut self, voter: usize, role: Role) {
        self.voters[voter].role = role;
        self.knows[voter] = [Knowledge::default(); N];
    }

    fn follow(&mut self, voter: usize, term: u8) {
        self.voters[voter].position.term = term;
        if !self.voters[voter].is_empty() {
            self.take_role(voter, Role::Follower);
        }
    }

    fn win(&mut self, voter: usize) {
        self.take_role(voter, Role::Leader);
        let Position { term, log } = &mut self.voters[voter].position;
        *log |= 1 << *term;
        if self.leaders[*term as usize] != 0 {
            self.has_two_leaders = true;
        }
        self.leaders[*term as usize] = *log;
    }

    fn append(&mut self, term: u8, voter: usize) {
        let position = Position { term, log: self.leaders[term as usize] };
        self.follow(voter, term);
        self.voters[voter].position = position;

        let leader =
            self.voters.iter().position(|other| *other == Voter { role: Role::Leader, position });
        let Some(leader) = leader else { return };
        self.knows[leader][voter].has_responded = true;
        if self.responses(leader) * 2 > N {
            self.committed |= 1 << term;
            // Its one entry is committed, so it has nothing left to count.
            self.take_role(leader, Role::Follower);
        }
    }

    fn wipe(&mut self, voter: usize, rule: Rule) {
        self.wipes += 1;
        self.voters[voter].position = Position::default();
        let next_role = if rule == Rule::Nothing { Role::Follower } else { asking(Round::First) };
        self.take_role(voter, next_role);
        self.knows.iter_mut().for_each(|known| known[voter].has_same_folder = false);
    }

    /// Lets an empty voter ask one other voter. A round ends when all have responded.
    fn ask(&mut self, voter: usize, other: usize, rule: Rule) {
        let theirs = self.voters[other];
        let known = &mut self.knows[voter][other];
        let Role::Asking { is_first_round, has_seen_change, bound, empty } =
            &mut self.voters[voter].role
        else {
            unreachable!("only an empty voter asks");
        };

        if !*is_first_round && !known.has_same_folder {
            *has_seen_change = true;
        }
        *known = Knowledge { has_responded: true, has_same_folder: true };

        // With two rounds, only a later round counts, and only if no folder has changed since the
        // one before. The values of any other round are dropped.
        let round_counts = rule == Rule::OneRound || !(*is_first_round || *has_seen_change);
        if round_counts {
            *bound = bound.join(theirs.position);
            if theirs.is_empty() {
                *empty += 1;
            }
        } else {
            *bound = Position::default();
            *empty = 1;
        }
        let bound = *bound;
        let is_minority_empty = usize::from(*empty) * 2 <= N;

        // The round goes on until all have responded. If it gives no bound, another one begins.
        if self.responses(voter) < N {
            return;
        }
        if round_counts && is_minority_empty {
            return self.take_role(voter, Role::Behind(bound));
        }
        self.voters[voter].role = asking(Round::Later);
        self.knows[voter].iter_mut().for_each(|known| known.has_responded = false);
    }

    /// Sorts the voters. They are interchangeable, so this merges states that differ only in ids.
    fn sorted(self) -> Self {
        let mut order: [usize; N] = array::from_fn(|id| id);
        // A voter's key includes what the others know of it, in their current order. The second
        // pass sorts by the keys that result from the first.
        for _ in 0..2 {
            let before = order;
            order.sort_by_key(|&id| (self.voters[id], before.map(|other| self.knows[other][id])));
        }
        let voters = order.map(|id| self.voters[id]);
        let knows = order.map(|id| order.map(|other| self.knows[id][other]));
        Self { voters, knows, ..self }
    }

    fn leaders_have_the_committed(&self) -> bool {
        let mut leaders = self.leaders.iter().enumerate().filter(|(_, log)| **log != 0);
        leaders.all(|(term, log)| {
            let committed_earlier = self.committed & ((1 << term) - 1);
            committed_earlier & !log == 0
        })
    }
}

impl<const N: usize> Model for Quorum<N> {
    type State = State<N>;
    type Action = Action;

    /// Term 1 has a leader, whose entry no other voter has yet.
    fn init_states(&self) -> Vec<State<N>> {
        let mut state = State {
            voters: [Voter { role: Role::Follower, position: Position { term: 1, log: 0 } }; N],
            knows: [[Knowledge::default(); N]; N],
            leaders: [0; 8],
            committed: 0,
            has_two_leaders: false,
            wipes: 0,
        };
        state.win(0);
        vec![state.sorted()]
    }

    fn actions(&self, state: &State<N>, actions: &mut Vec<Action>) {
        for (id, voter) in state.voters.iter().enumerate() {
            // First, the steps of the voter's role.
            let unasked =
                (0..N).filter(|&other| other != id && !state.knows[id][other].has_responded);
            match voter.role {
                Role::Candidate if state.responses(id) * 2 > N => actions.push(Action::Win(id)),
                Role::Candidate => {
                    let grants = |other: &usize| {
                        let promised = state.voters[*other].promised();
                        promised.is_some_and(|promised| {
                            voter.position.term > promised.term
                                && voter.position.log >= promised.log
                        })
                    };
                    let vote = |other| Action::Vote { candidate: id, voter: other };
                    actions.extend(unasked.filter(grants).map(vote));
                }
                Role::Asking { .. } => {
                    actions.extend(unasked.map(|other| Action::Ask { empty: id, other }));
                }
                Role::Behind(bound) if voter.position.log >= bound.log => {
                    actions.push(Action::Admit(id));
                }
                Role::Behind(_) | Role::Follower | Role::Leader => {}
            }

            // In any role it may start an election, unless it is empty, or lose its disk.
            if !voter.is_empty() && voter.position.term < self.terms {
                actions.push(Action::Stand(id));
            }
            if state.wipes < self.wipes {
                actions.push(Action::Wipe(id));
            }

            // It may receive the log of any leader from its own term on, unless it is still asking.
            let Some(promised) = voter.promised() else { continue };
            let terms = (promised.term..=self.terms).filter(|&term| {
                let log = state.leaders[term as usize];
                log != 0 && log != voter.position.log
            });
            actions.extend(terms.map(|term| Action::Append { term, voter: id }));
        }
    }

    fn next_state(&self, before: &State<N>, action: Action) -> Option<State<N>> {
        let mut state = before.clone();
        match action {
            Action::Stand(id) => {
                state.voters[id].position.term += 1;
                state.take_role(id, Role::Candidate);
            }
            Action::Vote { candidate, voter } => {
                state.follow(voter, state.voters[candidate].position.term);
                state.knows[candidate][voter].has_responded = true;
            }
            Action::Win(id) => state.win(id),
            Action::Append { term, voter } => state.append(term, voter),
            Action::Wipe(id) => state.wipe(id, self.rule),
            Action::Ask { empty, other } => state.ask(empty, other, self.rule),
            Action::Admit(id) => {
                state.voters[id].position.term = state.voters[id].promised()?.term;
                state.take_role(id, Role::Follower);
            }
        }
        Some(state.sorted())
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(ONE_LEADER, |_, state| !state.has_two_leaders),
            Property::<Self>::always(LEADER_COMPLETENESS, |_, state| {
                state.leaders_have_the_committed()
            }),
            Property::<Self>::sometimes(PROGRESS, |model, state| {
                state.wipes == model.wipes
                    && state.committed >> model.terms != 0
                    && !state.voters.iter().any(|voter| voter.is_empty())
            }),
        ]
    }
}

/// Visits every state of `N` voters with up to `terms` terms and `wipes` lost disks. Checks the
/// properties, and returns the number of states.
fn exhaust<const N: usize>(terms: u8, wipes: u8) -> usize {
    let model = Quorum::<N> { rule: Rule::TwoRounds, terms, wipes };
    let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    checker.assert_properties();
    checker.unique_state_count()
}

/// Fails unless the rule violates the property within two terms.
fn refute<const N: usize>(rule: Rule, wipes: u8, property: &'static str) {
    let goal = HasDiscoveries::AnyOf([property].into());
    let checker = Quorum::<N> { rule, terms: 2, wipes }.checker().finish_when(goal);
    let steps = checker.spawn_bfs().join().assert_any_discovery(property).into_actions();
    println!("{N} voters violate \"{property}\" in {} steps: {steps:?}", steps.len());
}

#[test]
fn three_voters_survive_an_empty_voter() {
    assert_eq!(exhaust::<3>(2, 1), 1532);
}

#[test]
fn without_a_rule_one_empty_voter_breaks_both_properties() {
    for property in [ONE_LEADER, LEADER_COMPLETENESS] {
        refute::<3>(Rule::Nothing, 1, property);
    }
}

#[test]
#[ignore = "slow"]
fn three_voters_survive_three_empty_voters_in_three_terms() {
    assert_eq!(exhaust::<3>(3, 3), 453_715);
}

#[test]
#[ignore = "slow"]
fn five_voters_survive_two_empty_voters() {
    assert_eq!(exhaust::<5>(2, 2), 3_827_785);
}

#[test]
#[ignore = "slow"]
fn with_one_round_five_voters_lose_a_committed_entry() {
    refute::<5>(Rule::OneRound, 2, LEADER_COMPLETENESS);
}
