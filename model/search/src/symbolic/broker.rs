//! The operations of the symbolic search on one broker's state.
//!
//! To save states, a fetch response that only makes the follower fetch again is delivered within
//! the step that sends it, if it is *alone* on its connection.

use klog_model::broker::{log_report, report};
use klog_model::node::{Event, LogReport};
use klog_trace::action::Node;
use klog_trace::bounds::Budget;
use klog_trace::checks::Report;
use klog_trace::view::{BrokerState, FollowerState, Role, Session};
use klog_trace::{Action, BrokerView, Message, ProcessState};
use levelwise::system::{Effect, Stimulus};

use super::controller::{AtController, take};
use super::history::{AtHistory, Change};
use super::parts::{Item, Local, Next, Op, Parts};
use super::queue::{AtQueue, Line};
use super::views::{View, leader_in};
use crate::system::budgets::Budgets;
use crate::system::enabled::{Condition, delivery};
use crate::system::network::QueueItem;
use crate::system::step::event_of;
use crate::system::{LocalEvent, Partition, Renaming};

/// An operation on a broker's part.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AtBroker {
    // ---- Guards ----
    /// Begins each step that needs no budget.
    Start,
    /// Finds the actions that need a budget.
    Fail { budgets: Budgets, may_go_wrong: bool },
    /// Checks one of an action's conditions on brokers, and hands the action back to the
    /// controller's part if it holds. `checked` conditions are known to hold already.
    Check { condition: Condition, action: Action, checked: usize },
    /// Reports to the controller that the partition has had records, if it leads in this epoch.
    ReportRecords { epoch: u8 },
    /// Adds the broker's report for this leader epoch to those of the brokers before it.
    ReportLog(u8, Vec<LogReport>),
    /// Reports its log for a forced election.
    ReportToOperator,

    // ---- Reactions ----
    /// Reacts to an event that the given node has sent in this action.
    React(Action, Node, Event),
    /// Delivers a message or a metadata record.
    Deliver(Item),
    /// Answers a fetch. `is_alone` says that the follower may get one response at once: the new
    /// one, or else the `earlier` one.
    Serve { fetch: Item, is_alone: bool, earlier: Option<Item> },
    /// A response is on its way to this follower.
    Expect { response: Item, is_alone: bool, is_queued: bool },
    /// A response to this follower is lost, but may still be a witness.
    Miss(Item),
    /// The leader reads a response again, directly before its delivery.
    ReadAgain(Item),
    /// Queues a metadata record, unless the broker is in that record's leader epoch already.
    WantRecord(Item),

    // ---- Reductions ----
    /// Has the stale messages between this broker and all others dropped.
    DropStale,
    /// Has those between this broker and one other dropped, given what matters of that one's state.
    DropStaleWith(Node, Local),
    /// Has the fetches dropped that this leader would reject for their broker epoch.
    DropRejectedFetches,
    /// Applies symmetry reduction's renumbering of epochs.
    Rename(Renaming),
    /// Erases all that the view does not read.
    Project(View),
}

impl Parts<'_> {
    /// Applies an operation to broker `n`. Returns each value that its part can have afterwards,
    /// with the operations that then remain of the step. Returns none if a guard fails.
    pub fn at_broker(&mut self, n: Node, value: Local, op: AtBroker) -> Vec<Next> {
        let broker = self.broker(n, value);
        // The broker stays as it is, and the step goes on with `op`.
        let go_on = |op: Op| (value, vec![op]);

        let next = match op {
            AtBroker::Start => return self.steps_without_budget(n, value),
            // The budgets are in the controller's part, so `take` hands each failure there to be
            // charged.
            AtBroker::Fail { budgets, may_go_wrong } => {
                let actions = self.budgeted_actions(n, broker, budgets, may_go_wrong);
                return actions.into_iter().map(take).map(go_on).collect();
            }
            AtBroker::Check { condition, action, checked } => {
                let op = Op::Controller(AtController::Take { action, checked: checked + 1 });
                if condition.holds(broker) { Some(go_on(op)) } else { None }
            }
            // `report` and `log_report` derive from the broker's state what it is telling the
            // controller now, if anything.
            AtBroker::ReportRecords { epoch } => report(broker)
                .filter(|report| *report == Report::Records { epoch })
                .map(|report| go_on(Op::Controller(AtController::Report(n, report)))),
            AtBroker::ReportToOperator => log_report(n, broker)
                .map(|report| go_on(Op::Controller(AtController::ForceElection(report)))),
            // For an election that compares logs, the list of reports passes from broker to broker.
            // The last one hands it to the controller.
            AtBroker::ReportLog(epoch, mut reports) => {
                reports.extend(log_report(n, broker).filter(|log| log.leader_epoch == epoch));
                let op = if n < self.partition.bounds.brokers {
                    Op::Broker(n + 1, AtBroker::ReportLog(epoch, reports))
                } else {
                    Op::Controller(AtController::ElectByLogs(reports))
                };
                Some(go_on(op))
            }

            // Only a leader takes a produce, and only a running broker takes a message.
            AtBroker::React(Action::Produce { .. }, ..) if broker.leads().is_none() => None,
            AtBroker::React(action, from, event) => {
                Some(self.handle_event(n, value, action, from, event))
            }
            AtBroker::Deliver(_) | AtBroker::Serve { .. } if !is_up(broker) => None,
            AtBroker::Deliver(item) => Some(self.deliver(n, value, item)),
            AtBroker::Serve { fetch, is_alone, earlier } => {
                Some(self.serve(n, value, fetch, is_alone, earlier))
            }
            AtBroker::Expect { response, is_alone, is_queued } => {
                Some((value, self.expect(n, value, response, is_alone, is_queued)))
            }
            AtBroker::Miss(response) => {
                self.sight_response(n, value, response);
                Some((value, Vec::new()))
            }
            // Only under bug B08: this broker is the sender, and replaces the response's records
            // with what its log has at those offsets now.
            AtBroker::ReadAgain(item) => {
                let response = self.message(item);
                let item = match response.reread(|_| broker) {
                    Some(reread) => self.space.intern_message(reread.into()),
                    None => item,
                };
                Some(go_on(Op::Broker(response.envelope.to, AtBroker::Deliver(item))))
            }
            AtBroker::WantRecord(item) => {
                let QueueItem::Record(_, image) = self.item(item) else { unreachable!() };
                let push = Op::Queue(Line::Records(n), AtQueue::Push(item));
                let is_known = broker.role.epoch() == Some(image.leader_epoch);
                Some(if is_known { (value, Vec::new()) } else { go_on(push) })
            }

            AtBroker::DropStale => Some((value, self.drop_stale_messages(n, broker))),
            AtBroker::DropStaleWith(other, facts) => {
                // The second broker has now added its facts, so the queues between the two can
                // judge their messages. Sorting makes the operation the same from either side.
                let mut ends = [(other, facts), (n, self.staleness_facts(n, broker))];
                ends.sort_unstable();
                let lines = Line::between(other, n).into_iter();
                let ops = lines.map(|line| Op::Queue(line, AtQueue::DropStale(ends))).collect();
                Some((value, ops))
            }
            AtBroker::DropRejectedFetches => {
                Some((value, self.drop_rejected_fetches(n, broker).into_iter().collect()))
            }
            AtBroker::Rename(by) => {
                let renamed = by.node(n, self.local(n, value));
                Some((self.number(n, renamed), Vec::new()))
            }
            AtBroker::Project(view) => {
                let projected = view.of_broker(self.partition, broker);
                Some((self.number_broker(n, projected), Vec::new()))
            }
        };
        next.into_iter().collect()
    }

    /// The actions of a broker that spend a budget. If `may_go_wrong`, so may its disk.
    fn budgeted_actions(
        &self,
        n: Node,
        broker: &BrokerView,
        budgets: Budgets,
        may_go_wrong: bool,
    ) -> Vec<Action> {
        let mut actions = Vec::new();
        self.partition.enabled_locally(budgets, n, broker, &mut |action| actions.push(action));
        actions.retain(|action| Budget::spent_by(*action).is_some());
        if may_go_wrong {
            self.partition.enabled_disk(n, broker, &mut |action| actions.push(action));
        }
        actions
    }

    /// Takes each step of this broker that needs no budget. Reports of records and of logs are left
    /// out. The controller mostly ignores those, so its part asks for them.
    fn steps_without_budget(&mut self, n: Node, value: Local) -> Vec<Next> {
        let broker = self.broker(n, value);
        let mut steps = Vec::new();
        self.partition.enabled_locally(Budgets::NONE, n, broker, &mut |action| {
            let (_, event) = event_of(action);
            steps.push(self.handle_event(n, value, action, n, event));
        });
        steps.retain(|(new, ops)| *new != value || !ops.is_empty());

        match report(broker) {
            None | Some(Report::Records { .. } | Report::Log { .. }) => {}
            Some(report) => {
                steps.push((value, vec![Op::Controller(AtController::Report(n, report))]));
            }
        }
        steps
    }

    /// Lets broker `n` react to an event from node `from`.
    fn handle_event(
        &mut self,
        n: Node,
        old: Local,
        action: Action,
        from: Node,
        event: Event,
    ) -> Next {
        self.broker_reacts(n, old, action, Stimulus::Event(&LocalEvent::new(from, event)))
    }

    /// Lets broker `n` react to a message or a metadata record.
    fn deliver(&mut self, n: Node, old: Local, item: Item) -> Next {
        let item = self.item(item);
        let action = match item.message() {
            Some(message) => delivery(message),
            None => Action::ApplyMetadata { broker: n, records: 1 },
        };
        self.broker_reacts(n, old, action, Stimulus::Message(item))
    }

    /// Delivers a fetch, and sends its response by way of the follower's part. `is_alone` says that
    /// the follower may get one response within this step: the new one, or else `earlier`, which is
    /// queued already.
    fn serve(
        &mut self,
        n: Node,
        old: Local,
        fetch: Item,
        is_alone: bool,
        earlier: Option<Item>,
    ) -> Next {
        let (new, sent) = self.deliver(n, old, fetch);
        let at_follower = |op| Op::Broker(self.message(fetch).envelope.from, op);
        let expect =
            |response, is_queued| at_follower(AtBroker::Expect { response, is_alone, is_queued });

        let redirect = |op| {
            let Op::Queue(Line::FetchesTo(_), AtQueue::Push(response)) = op else {
                return Some(op);
            };
            if !self.is_broken(fetch) {
                return Some(expect(response, false));
            }

            // The response is lost with its connection, but a divergence may still be a witness.
            let message = &*self.message(response).envelope.message;
            let diverges = matches!(message, Message::FetchAnswer { diverging: Some(_), .. });
            diverges.then(|| at_follower(AtBroker::Miss(response)))
        };

        let earlier = earlier.map(|response| expect(response, true));
        (new, sent.into_iter().filter_map(redirect).chain(earlier).collect())
    }

    /// Delivers a response at once if it only makes the follower fetch again. Otherwise queues it.
    /// If `is_queued`, the response is in its queue already, and is removed once it is delivered or
    /// stale.
    fn expect(
        &mut self,
        n: Node,
        value: Local,
        response: Item,
        is_alone: bool,
        is_queued: bool,
    ) -> Vec<Op> {
        let item = self.item(response);
        if !is_queued {
            self.sight_response(n, value, response);
        }

        let mut ops = Vec::new();
        if is_alone {
            let (new, effects) = self.react(n, value, Stimulus::Message(item));
            if new == value {
                for effect in effects {
                    let Effect::Send(fetch) = effect else {
                        unreachable!("a follower only fetches")
                    };
                    ops.push(self.push(fetch));
                }
            }
        }

        let state = self.state_with(&[(n, value)]);
        let belongs_in_queue =
            ops.is_empty() && !self.partition.is_stale(&state, self.message(response));
        match (is_queued, belongs_in_queue) {
            (false, true) => ops.push(Op::Queue(Line::of(item), AtQueue::Push(response))),
            (true, false) => ops.push(Op::Queue(Line::of(item), AtQueue::Remove(response))),
            _ => {}
        }
        ops
    }

    /// Lets a broker react. Returns its new value, and the operations that carry the effects to
    /// other parts.
    fn broker_reacts(
        &mut self,
        n: Node,
        old: Local,
        action: Action,
        stimulus: Stimulus<'_, Partition>,
    ) -> Next {
        let (mut new, effects) = self.react(n, old, stimulus);
        let before = self.broker(n, old);
        let after = self.broker(n, new);

        // Sort the effects: messages go to their queues, and responses to clients go to the
        // history. The only other event that a broker sends is its registration.
        let mut ops = Vec::new();
        let mut change = Change::by(action);
        let mut registration = None;
        for effect in effects.iter().cloned() {
            match effect {
                Effect::Send(item) => ops.push(self.push(item)),
                Effect::Event(LocalEvent::Protocol { event: Event::Answer(answer), .. }) => {
                    change.answers.push(answer);
                }
                Effect::Event(LocalEvent::Protocol { event, .. }) => registration = Some(event),
                Effect::Event(_) => unreachable!("no actor sends it"),
            }
        }

        // The default renaming clears the values that the broker will never read again.
        if self.partition.up_to_symmetry && new != old {
            new = self.number(n, Renaming::default().node(n, self.local(n, new)));
        }

        // The controller's part has a copy of these two facts.
        let copied = |broker: &BrokerView| (is_up(broker), broker.snapshot.is_some());
        let (is_up, has_snapshot) = copied(after);
        if copied(before) != copied(after) {
            ops.push(Op::Controller(AtController::Copy { broker: n, is_up, has_snapshot }));
        }

        // `sight` notes the witnesses, and returns whether the history variables can change. If so,
        // tell the history of the step. A registration reaches the controller first, which then
        // tells the history of both changes.
        let affects_ghost = self.sight(action, n, [old, new], &effects, &change.answers);
        if affects_ghost || registration.is_some() || !change.answers.is_empty() {
            change.nodes.push((n, self.as_observed(n, before, after)));
            ops.push(match registration {
                Some(event) => Op::Controller(AtController::Register(n, event, change)),
                None => Op::History(AtHistory::Observe(change)),
            });
        }

        // The new state may have made queued items useless: metadata records that an AlterPartition
        // response has overtaken, messages of an older epoch, and fetches of an earlier
        // incarnation.
        if let Some(leader) = self.partition.accepted(action, [before, after]) {
            ops.push(Op::Queue(Line::Records(n), AtQueue::DropOvertaken(leader)));
        }
        if !is_up || before.role.epoch() != after.role.epoch() {
            ops.extend(self.drop_stale_messages(n, after));
        }
        if self.partition.up_to_symmetry && known_epochs(before) != known_epochs(after) {
            ops.extend(self.drop_rejected_fetches(n, after));
        }
        (new, ops)
    }

    /// Has the stale messages between this broker and all others dropped.
    fn drop_stale_messages(&mut self, n: Node, broker: &BrokerView) -> Vec<Op> {
        let facts = self.staleness_facts(n, broker);
        let others = self.brokers().filter(|other| *other != n);
        others.map(|other| Op::Broker(other, AtBroker::DropStaleWith(n, facts))).collect()
    }

    /// What [`Partition::is_stale`] reads of a broker.
    fn staleness_facts(&mut self, n: Node, broker: &BrokerView) -> Local {
        let mut facts = BrokerView::new(0);
        if !is_up(broker) {
            facts.life = ProcessState::Crashed;
        }
        facts.role = broker.role.epoch().map_or(Role::None, leader_in);
        self.number_broker(n, facts)
    }

    /// Has the fetches dropped that this broker would reject for their broker epoch. Returns `None`
    /// unless it leads.
    fn drop_rejected_fetches(&mut self, n: Node, broker: &BrokerView) -> Option<Op> {
        let mut leader = BrokerView::new(0);
        leader.role = leader_in(0);
        if let Role::Leader { known, .. } = &mut leader.role {
            *known = known_epochs(broker)?;
        }
        let leader = self.number_broker(n, leader);
        Some(Op::Queue(Line::FetchesTo(n), AtQueue::DropIgnored(leader)))
    }
}

fn is_up(broker: &BrokerView) -> bool {
    broker.life == ProcessState::Up
}

/// The registrations that a leader knows, without their sessions.
fn known_epochs(broker: &BrokerView) -> Option<Vec<BrokerState>> {
    let Role::Leader { known, .. } = &broker.role else { return None };
    Some(known.iter().map(|known| BrokerState { state: Session::Active, ..*known }).collect())
}

/// A number that tends to grow from step to step: a broker learns of newer epochs, and within one,
/// of its followers' progress.
pub fn rank(broker: &BrokerView) -> u32 {
    let mut progress = u32::from(broker.hw) + broker.log.len() as u32;
    if broker.proposed_at.is_none() {
        progress += 16;
    }
    if let Role::Leader { followers, pending, .. } = &broker.role {
        if pending.is_some() {
            progress += 32;
        }
        progress += followers.iter().copied().map(rank_of_follower).sum::<u32>();
    }
    rank_of(broker.role.epoch()) << 16 | u32::from(broker.partition_epoch) << 8 | progress
}

fn rank_of_follower(follower: FollowerState) -> u32 {
    let timing = match follower.heard {
        Some(heard) => u32::from(heard.caught_up) + rank_of(heard.previous),
        None => 0,
    };
    rank_of(follower.leo) + timing
}

/// Ranks an unknown number below every known one.
fn rank_of(number: Option<u8>) -> u32 {
    number.map_or(0, |number| u32::from(number) + 1)
}
