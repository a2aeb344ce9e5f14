//! A reduction for `one-copy-suffices` only. A state is *decided* if the property cannot fail in
//! any later state, and the search does not expand it.
//!
//! If crashes and power losses are the only failures, a leader is replaced only after it dies. So
//! after the last failure, a running broker that the controller has elected stays the only leader
//! forever. Once no response of an earlier leader is in flight, this leader's log only grows, and
//! every record is committed from that log. If the log has the surviving records at that point, it
//! always will. The test below checks this on every transition within small bounds.
//!
//! `one-copy-suffices` says that a committed record is not lost while some broker still has a copy
//! of it. Those are the *surviving* records.

use klog_model::rules::{RuleInfo, Rules};
use klog_trace::bounds::Budget;
use klog_trace::{Action, Message};
use levelwise::system::System as _;
use levelwise::{Goal, MemoStats, Sink, Space};

use crate::system::budgets::Budgets;
use crate::system::network;
use crate::system::state::{State, StateExt as _};
use crate::system::{Partition, System};

const FAILURES: [Budget; 2] = [Budget::Crashes, Budget::PowerLosses];

/// A system's state space, in which a state has no successor once `one-copy-suffices` can no longer
/// fail.
pub(super) struct Undecided<'a>(&'a levelwise::system::Actors<Partition>);

impl<'a> Undecided<'a> {
    /// Returns the reduced state space, if the reduction applies. It requires symmetry reduction,
    /// and no failures other than crashes and power losses. No rule may be replaced, except for the
    /// rules of leader recovery.
    pub fn of(system: &'a System) -> Option<Self> {
        let mut other_budgets = Budget::ALL.into_iter().filter(|budget| !FAILURES.contains(budget));
        let applies = system.space().system().up_to_symmetry
            && !system.rule_set().has_safeguards()
            && other_budgets.all(|budget| system.bounds.budget(budget) == 0)
            && replaces_only_recovery(system);
        applies.then_some(Self(system.space()))
    }

    /// Returns the state if it is decided. Most states are not, and show it without being decoded.
    fn decided(&self, row: &[u32]) -> Option<State<'a>> {
        let system = self.0.system();
        // In a row, the budgets follow the nodes and the ghost state.
        let budget_words = &row[system.actors() + 1..][..system.words()];
        if may_fail(Budgets::in_state(budget_words)) {
            return None;
        }
        Some(self.0.state(row)).filter(is_decided)
    }
}

fn replaces_only_recovery(system: &System) -> bool {
    let protocol = system.protocol.without_former_rules();
    let mut replaced = protocol.replaced_rules().into_iter();
    replaced.all(|rule| Rules::info(rule).is_some_and(RuleInfo::is_of_recovery))
}

fn may_fail(budgets: Budgets) -> bool {
    FAILURES.iter().any(|kind| budgets.has(*kind))
}

fn is_decided(state: &State<'_>) -> bool {
    let image = &state.controller().image;
    let Some(leader) = image.leader.filter(|n| state.is_reachable(*n)) else { return false };
    let leader_has = |record| state.ghost().has_copy(state.broker(leader), record);
    let is_from_earlier_leader = |message: &Message| match *message {
        Message::FetchAnswer { of_epoch, error: 0, .. } => of_epoch < image.leader_epoch,
        _ => false,
    };
    !may_fail(state.budgets())
        && state.ghost().surviving().all(leader_has)
        && !network::messages(state).any(|flight| is_from_earlier_leader(&flight.envelope.message))
}

impl Space for Undecided<'_> {
    type Action = Action;
    type Worker = levelwise::system::Worker<Partition>;

    fn visit(&self, worker: &mut Self::Worker, row: &[u32], sink: &mut impl Sink<Action>) {
        let Some(state) = self.decided(row) else { return self.0.visit(worker, row, sink) };

        // A decided state has no successors, but still counts towards the tallies.
        let tallies = Partition::tallies(state.ghost());
        for tally in 0..Partition::TALLIES {
            if tallies >> tally & 1 == 1 {
                sink.hit(tally);
            }
        }
    }

    fn announce(&self, worker: &mut Self::Worker, row: &[u32]) {
        self.0.announce(worker, row);
    }

    fn worker(&self) -> Self::Worker {
        self.0.worker()
    }

    fn seed(&self) -> u64 {
        self.0.seed()
    }

    fn kinds(&self) -> Vec<String> {
        self.0.kinds()
    }

    fn guards(&self) -> Vec<String> {
        self.0.guards()
    }

    fn goals(&self) -> Vec<Goal> {
        self.0.goals()
    }

    fn initial(&self, worker: &mut Self::Worker, sink: &mut impl Sink<Action>) {
        self.0.initial(worker, sink);
    }

    fn bytes(&self) -> u64 {
        self.0.bytes()
    }

    fn is_repeatable(&self) -> bool {
        self.0.is_repeatable()
    }

    fn memo(&self, worker: &Self::Worker) -> MemoStats {
        self.0.memo(worker)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow::Continue;

    use klog_model::Protocol;
    use klog_trace::acks::given_up;
    use klog_trace::bounds::Bounds;

    use super::*;
    use crate::bfs::Bfs;
    use crate::scenario::by_name;

    /// Kafka's recovery rules are included because they violate `one-copy-suffices`. Without a
    /// reachable violation, the test could not notice that `is_decided` hides one.
    #[test]
    #[ignore = "slow"]
    fn a_decided_state_has_the_property_and_only_decided_successors() {
        let two = by_name("outage-of-two").expect("a scenario").bounds;
        let three = Bounds { brokers: 3, min_isr: 2, records: 1, ..two.clone() };
        for (protocol, bounds) in [
            (Protocol::former_klog(), two.clone()),
            (Protocol::plain(), two),
            (Protocol::plain(), three),
        ] {
            let system = System::up_to_symmetry(protocol, bounds, 0);
            let mut decided = 0;
            let keyed = |row: Vec<u32>| (system.space().fingerprint(&row), row);
            Bfs::default().explore::<_, ()>(keyed(system.initial().row()), |row, visit| {
                let state = system.state(&row);

                // A decided state must have the property. `given_up` finds a record that violates
                // it.
                let was_decided = is_decided(&state);
                assert!(
                    !was_decided || given_up(&system.view(&state)).is_none(),
                    "{:?}",
                    visit.path()
                );
                if was_decided {
                    decided += 1;
                }

                // Every successor of a decided state must be decided too.
                let mut actions = Vec::new();
                system.enabled(&state, &mut actions);
                for action in actions {
                    let next = system.successor(&state, action);
                    assert!(!was_decided || is_decided(&next), "{:?}", visit.path_with(action));
                    let (key, row) = keyed(next.row());
                    if let Some(discovered) = visit.discover(action, key) {
                        visit.enqueue(discovered, row);
                    }
                }
                Continue(())
            });
            // The test would show little if few states were decided.
            assert!(decided > 10_000, "{decided}");
        }
    }
}
