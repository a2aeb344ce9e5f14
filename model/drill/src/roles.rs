//! Which broker a role stands for. A broker that is away keeps the role with which it left.
//!
//! An [`Act`] names a broker by its role, as in `kill leader`. An [`Operation`] names it by number.
//! [`Roles`] translates both ways, given the operations so far. A broker is *away* while it is
//! paused, cut off or down.

use klog_trace::action::Node;

use crate::line::{Act, Verb};
use crate::operation::{CONTROLLER, Operation, remedies};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
    /// The second follower.
    Other,
    Followers,
    All,
    /// Of the brokers that are away.
    Oldest,
    Newest,
    /// b1 leads at first, and b2 and b3 follow.
    Initial(Node),
    Controller,
}

/// Whom a role means first, if both a broker that is there and one that is away can have it.
#[derive(Clone, Copy)]
enum Prefer {
    Present,
    Absent,
}

/// All brokers have the driver's numbers.
#[derive(Debug)]
pub struct Roles {
    /// b1, b2 and b3.
    pub initial: Vec<Node>,
    /// The leader, or else the last one.
    pub leader: Node,
    /// The leader that was paused or cut off, until the drill waits for its successor. It keeps the
    /// role `leader`, because drivers differ in whom they name meanwhile.
    pub incumbent: Option<Node>,
    /// The operations that have been taken so far.
    pub done: Vec<Operation>,
    /// The brokers that are paused, cut or down, the oldest first, with the roles that they had.
    away: Vec<(Node, Role)>,
}

impl Roles {
    pub fn new(initial: Vec<Node>) -> Self {
        Self { leader: initial[0], initial, incumbent: None, done: Vec::new(), away: Vec::new() }
    }

    /// Updates the roles after an operation has been taken.
    pub fn note(&mut self, operation: Operation) {
        self.done.push(operation);
        if matches!(operation, Operation::Wait | Operation::Move(_)) {
            self.incumbent = None;
        }

        let Some(broker) = operation.broker() else { return };
        if self.remedies(broker).is_empty() {
            self.away.retain(|(away, _)| *away != broker);
        } else if !self.is_away(broker) {
            self.away.push((broker, self.role_of(broker)));
        }

        if Verb::of(operation).is_some_and(Verb::holds_session) && broker == self.leader {
            self.incumbent.get_or_insert(broker);
        }
        self.incumbent = self.incumbent.filter(|held| self.is_away(*held) && !self.is_down(*held));
    }

    /// The broker that a step means by `leader`.
    pub fn meant_leader(&self) -> Node {
        self.incumbent.unwrap_or(self.leader)
    }

    /// What would bring this broker back.
    pub fn remedies(&self, broker: Node) -> Vec<Operation> {
        let mut remedies = remedies(&self.done);
        remedies.retain(|remedy| remedy.broker() == Some(broker));
        remedies.sort_by_key(|remedy| !matches!(remedy, Operation::Heal(_)));
        remedies
    }

    pub fn is_away(&self, broker: Node) -> bool {
        self.away.iter().any(|(away, _)| *away == broker)
    }

    pub fn left_as_leader(&self, broker: Node) -> bool {
        self.away.contains(&(broker, Role::Leader))
    }

    pub fn is_down(&self, broker: Node) -> bool {
        self.remedies(broker).contains(&Operation::Start(broker))
    }

    pub fn is_paused(&self, broker: Node) -> bool {
        self.remedies(broker).contains(&Operation::Resume(broker))
    }

    pub fn runs(&self, broker: Node) -> bool {
        !self.is_down(broker) && !self.is_paused(broker)
    }

    pub fn is_cut_off(&self, broker: Node) -> bool {
        self.runs(broker) && !self.is_heard(broker)
    }

    /// Whether it runs, and can reach the controller.
    pub fn is_heard(&self, broker: Node) -> bool {
        let spares_controller =
            |remedy| matches!(remedy, Operation::Heal(link) if !link.joins(broker, CONTROLLER));
        self.remedies(broker).into_iter().all(spares_controller)
    }

    /// Whether a broker's state allows this operation.
    pub fn allows(&self, operation: Operation) -> bool {
        let Some(broker) = operation.broker() else { return true };
        match operation {
            _ if operation.is_return() => self.remedies(broker).contains(&operation),
            _ if operation.damages_disk() => self.is_down(broker),
            Operation::Pause(_) | Operation::Stop(_) => self.runs(broker),
            Operation::Cut(link) => {
                link.peer != Some(broker) && !self.allows(Operation::Heal(link))
            }
            _ => !self.is_down(broker),
        }
    }

    /// The operations that a typed step stands for. There are none if it fits no broker.
    pub fn operations(&self, act: Act) -> Vec<Operation> {
        let (verb, role, peer) = match act {
            Act::Write => return vec![Operation::Write],
            Act::Read => return vec![Operation::Read],
            Act::Wait => return vec![Operation::Wait],
            Act::Sleep(_) => return Vec::new(),
            Act::On { verb, role, peer } => (verb, role, peer),
        };

        // A peer, as in `cut leader from follower`, is a role too, and is resolved the same way.
        let on_broker = |broker: Node| -> Vec<Operation> {
            let Some(peer) = peer else { return self.on(verb, broker, None) };
            let towards = |peer| self.on(verb, broker, Some(peer));
            chosen(peer, self.candidates(peer, Prefer::Present).into_iter().map(towards))
        };
        // `start leader` means the broker that left as the leader, but `kill leader` the one that
        // leads now. `chosen` takes the first candidate whose state allows the operation.
        let is_for_absent = verb.is_return() || verb.damages_disk();
        let prefer = if is_for_absent { Prefer::Absent } else { Prefer::Present };
        chosen(role, self.candidates(role, prefer).into_iter().map(on_broker))
    }

    /// The typed step that stands for this operation.
    pub fn act(&self, operation: Operation) -> Act {
        let Some((verb, broker)) = Verb::of(operation).zip(operation.broker()) else {
            let mut acts = [Act::Write, Act::Read, Act::Wait].into_iter();
            return acts.find(|act| self.operations(*act) == [operation]).expect("one of three");
        };

        let peer = match operation {
            Operation::Cut(link) | Operation::Heal(link) => link.peer,
            _ => None,
        };
        let peers = match peer {
            Some(peer) => self.names(peer).into_iter().map(Some).collect(),
            None => vec![None],
        };

        // Take the clearest wording that would be read back as this operation.
        let with_peers = |role| peers.iter().map(move |&peer| Act::On { verb, role, peer });
        let acts: Vec<Act> = self.names(broker).into_iter().flat_map(with_peers).collect();
        *acts.iter().find(|act| self.operations(**act) == [operation]).unwrap_or(&acts[0])
    }

    /// The roles that may stand for this node, the clearest first.
    fn names(&self, node: Node) -> Vec<Role> {
        let Some(index) = self.initial.iter().position(|broker| *broker == node) else {
            return vec![Role::Controller];
        };

        let mut names = Vec::new();
        if node == self.meant_leader() {
            names.push(Role::Leader);
        }
        names.push(self.role_of(node));
        if !self.is_away(node) {
            names.extend([Role::Follower, Role::Other]);
        }
        names.extend([Role::Oldest, Role::Newest, Role::Initial(index as Node + 1)]);
        names
    }

    /// The operations that a verb stands for on this broker. A running broker is killed before its
    /// disk is touched.
    fn on(&self, verb: Verb, broker: Node, peer: Option<Node>) -> Vec<Operation> {
        match verb.on(broker, peer) {
            Some(operation) if self.allows(operation) => vec![operation],
            Some(operation) if operation.damages_disk() => vec![Operation::Kill(broker), operation],
            Some(_) => Vec::new(),
            None => {
                let mut remedies = self.remedies(broker);
                remedies.retain(|remedy| verb == Verb::Back || Verb::of(*remedy) == Some(verb));
                remedies.retain(|remedy| {
                    peer.is_none() || matches!(remedy, Operation::Heal(link) if link.peer == peer)
                });
                remedies
            }
        }
    }

    /// The brokers that a role may mean, the likeliest first.
    fn candidates(&self, role: Role, prefer: Prefer) -> Vec<Node> {
        // The brokers that went away in one of these roles, the oldest first.
        let left_as = |roles: &[Role]| -> Vec<Node> {
            self.away
                .iter()
                .filter(|(_, had)| roles.contains(had))
                .map(|(broker, _)| *broker)
                .collect()
        };
        let reversed = |brokers: Vec<Node>| brokers.into_iter().rev().collect();
        let all_away = left_as(&[Role::Leader, Role::Follower, Role::Other]);
        let followers_away = left_as(&[Role::Follower, Role::Other]);

        // Three roles can mean brokers that are there, or brokers that are away, and `prefer`
        // decides which come first. Every other role has one fixed order, which is returned at
        // once.
        let (present, absent) = match role {
            Role::Leader => (vec![self.meant_leader()], reversed(left_as(&[role]))),
            // In `pause follower, resume follower`, both steps must mean the same broker. So one
            // that left in the role comes first. `other` counts from the opposite end.
            Role::Follower => return [left_as(&[role]), self.followers(), followers_away].concat(),
            Role::Other => return [left_as(&[role]), reversed(self.followers())].concat(),
            Role::Followers => (self.followers(), followers_away),
            Role::All => ([vec![self.leader], self.followers()].concat(), all_away),
            Role::Oldest => return all_away,
            Role::Newest => return reversed(all_away),
            Role::Initial(number) => return vec![self.initial[usize::from(number) - 1]],
            Role::Controller => return vec![CONTROLLER],
        };

        let (preferred, mut others) = match prefer {
            Prefer::Present => (present, absent),
            Prefer::Absent => (absent, present),
        };
        others.retain(|broker| !preferred.contains(broker));
        [preferred, others].concat()
    }

    fn followers(&self) -> Vec<Node> {
        let follows = |broker: &Node| *broker != self.leader && !self.is_away(*broker);
        self.initial.iter().copied().filter(follows).collect()
    }

    fn role_of(&self, broker: Node) -> Role {
        if let Some((_, had)) = self.away.iter().find(|(away, _)| *away == broker) {
            return *had;
        }
        if broker == self.leader {
            return Role::Leader;
        }
        let is_taken = self.away.iter().any(|(_, had)| *had == Role::Follower);
        if !is_taken && self.followers()[0] == broker { Role::Follower } else { Role::Other }
    }
}

/// Takes the operations on each candidate. A role of one broker means the first that has any.
fn chosen(role: Role, each: impl Iterator<Item = Vec<Operation>>) -> Vec<Operation> {
    let most = if matches!(role, Role::Followers | Role::All) { usize::MAX } else { 1 };
    each.filter(|operations| !operations.is_empty()).take(most).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::line::Line;
    use crate::operation::Operation::{DropTail, Kill, Pause, Start, Stop, Wait};

    fn take(roles: &mut Roles, line: &str) -> Vec<Operation> {
        let before = roles.done.len();
        for step in Line::parse(line).unwrap().steps {
            roles.operations(step.act).into_iter().for_each(|operation| roles.note(operation));
        }
        roles.done[before..].to_vec()
    }

    #[test]
    fn a_broker_returns_under_the_role_with_which_it_left() {
        let mut roles = Roles::new(vec![3, 1, 2]);
        assert_eq!(
            take(&mut roles, "stop follower, drop-tail leader"),
            [Stop(1), Kill(3), DropTail(3)]
        );
        roles.leader = 2;
        assert_eq!(take(&mut roles, "resume all, start leader, kill leader"), [Start(3), Kill(2)]);
        assert_eq!(take(&mut roles, "back all"), [Start(1), Start(2)]);
        assert_eq!(
            take(&mut roles, "pause follower, kill follower, kill follower"),
            [Pause(3), Kill(3), Kill(1)]
        );
    }

    #[test]
    fn a_silent_leader_keeps_its_role_until_the_wait() {
        for failure in ["cut leader", "pause leader"] {
            let after_an_election = |line| {
                let mut roles = Roles::new(vec![1, 2, 3]);
                take(&mut roles, failure);
                roles.leader = 2;
                take(&mut roles, line)
            };
            assert_eq!(after_an_election("kill leader"), [Kill(1)]);
            assert_eq!(after_an_election("kill follower"), [Kill(3)]);
            assert_eq!(after_an_election("wait, kill leader"), [Wait, Kill(2)]);
        }
    }
}
