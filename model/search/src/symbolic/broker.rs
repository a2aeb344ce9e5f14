//! The parts that hold one broker each.

use klog_protocol::broker::{log_report, report};
use klog_protocol::node::{Event, LogReport};
use klog_terms::action::Node;
use klog_terms::bounds::Budget;
use klog_terms::checks::Report;
use klog_terms::view::{BrokerState, FollowerState, Role, Session};
use klog_terms::{Action, BrokerView, Message, ProcessState};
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

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AtBroker {
    // ---- Guards ----
    Start,
    /// Finds the actions that need a budget.
    Fail {
        budgets: Budgets,
        may_go_wrong: bool,
    },
    /// See [`AtController::Take`].
    Check {
        condition: Condition,
        action: Action,
        checked: usize,
    },
    ReportRecords {
        epoch: u8,
    },
    /// Adds the broker's report for this leader epoch to those of the brokers before it.
    ReportLog(u8, Vec<LogReport>),
    /// Reports its log for a forced election.
    ReportToOperator,

    // ---- Reactions ----
    /// An event from this node.
    React(Action, Node, Event),
    Deliver(Item),
    /// `is_alone` says that the follower may get one response at once: the new one, or else the
    /// `earlier` one.
    Serve {
        fetch: Item,
        is_alone: bool,
        earlier: Option<Item>,
    },
    /// A response is on its way to this follower.
    Expect {
        response: Item,
        is_alone: bool,
        is_queued: bool,
    },
    /// A response to this follower is lost, but may still be a witness.
    Miss(Item),
    ReadAgain(Item),
    /// See [`AtQueue::PushUnlessKnown`].
    WantRecord(Item),

    // ---- Reductions ----
    /// Has the stale messages between this broker and all others dropped.
    Announce,
    /// Does that for one other broker.
    Meet(Node, Local),
    TellKnown,
    Rename(Renaming),
    Project(View),
}

impl Parts<'_> {
    pub fn at_broker(&mut self, n: Node, value: Local, op: AtBroker) -> Vec<Next> {
        let broker = self.broker(n, value);
        let then = |op: Op| (value, vec![op]);
        let next = match op {
            AtBroker::Start => return self.own_steps(n, value),
            AtBroker::Fail { budgets, may_go_wrong } => {
                let mut actions = Vec::new();
                self.partition.enabled_locally(budgets, n, broker, &mut |one| actions.push(one));
                actions.retain(|action| Budget::spent_by(*action).is_some());
                if may_go_wrong {
                    self.partition.enabled_disk(n, broker, &mut |one| actions.push(one));
                }
                return actions.into_iter().map(take).map(then).collect();
            }
            AtBroker::Check { condition, action, checked } => {
                let op = Op::Controller(AtController::Take { action, checked: checked + 1 });
                condition.holds(broker).then(|| then(op))
            }
            AtBroker::ReportRecords { epoch } => report(broker)
                .filter(|report| *report == Report::Records { epoch })
                .map(|report| then(Op::Controller(AtController::Report(n, report)))),
            AtBroker::ReportToOperator => log_report(n, broker)
                .map(|report| then(Op::Controller(AtController::ForceElection(report)))),
            AtBroker::ReportLog(epoch, mut reports) => {
                reports.extend(log_report(n, broker).filter(|log| log.leader_epoch == epoch));
                Some(then(if n < self.partition.bounds.brokers {
                    Op::Broker(n + 1, AtBroker::ReportLog(epoch, reports))
                } else {
                    Op::Controller(AtController::ElectByLogs(reports))
                }))
            }
            AtBroker::React(Action::Produce { .. }, ..) if broker.leads().is_none() => None,
            AtBroker::React(action, from, event) => Some(self.tell(n, value, action, from, event)),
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
            AtBroker::ReadAgain(item) => {
                let response = self.message(item);
                let again = response.reread(|_| broker);
                let item = again.map_or(item, |again| self.space.intern_message(again.into()));
                Some(then(Op::Broker(response.envelope.to, AtBroker::Deliver(item))))
            }
            AtBroker::WantRecord(item) => {
                let QueueItem::Record(_, image) = self.item(item) else { unreachable!() };
                let push = Op::Queue(Line::Records(n), AtQueue::Push(item));
                let is_known = broker.role.epoch() == Some(image.leader_epoch);
                Some(if is_known { (value, Vec::new()) } else { then(push) })
            }
            AtBroker::Announce => Some((value, self.announce(n, broker))),
            AtBroker::Meet(other, outline) => {
                let mut ends = [(other, outline), (n, self.outline(n, broker))];
                ends.sort_unstable();
                let lines = Line::between(other, n).into_iter();
                Some((value, lines.map(|line| Op::Queue(line, AtQueue::DropStale(ends))).collect()))
            }
            AtBroker::TellKnown => Some((value, self.tell_known(n, broker).into_iter().collect())),
            AtBroker::Rename(by) => {
                Some((self.number(n, by.node(n, self.local(n, value))), Vec::new()))
            }
            AtBroker::Project(view) => {
                Some((self.number_broker(n, view.of_broker(self.partition, broker)), Vec::new()))
            }
        };
        next.into_iter().collect()
    }

    /// The steps that need no budget. The controller asks for the reports that it mostly ignores.
    fn own_steps(&mut self, n: Node, value: Local) -> Vec<Next> {
        let (broker, mut steps) = (self.broker(n, value), Vec::new());
        self.partition.enabled_locally(Budgets::NONE, n, broker, &mut |action| {
            steps.push(self.tell(n, value, action, n, event_of(action).1));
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

    fn tell(&mut self, n: Node, old: Local, action: Action, from: Node, event: Event) -> Next {
        self.broker_reacts(n, old, action, Stimulus::Event(&LocalEvent::new(from, event)))
    }

    fn deliver(&mut self, n: Node, old: Local, item: Item) -> Next {
        let (item, read) = (self.item(item), Action::ApplyMetadata { broker: n, records: 1 });
        self.broker_reacts(n, old, item.message().map_or(read, delivery), Stimulus::Message(item))
    }

    /// Delivers a fetch, and sends its response by way of the follower's part.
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
            let message = &*self.message(response).envelope.message;
            let diverges = matches!(message, Message::FetchAnswer { diverging: Some(_), .. });
            diverges.then(|| at_follower(AtBroker::Miss(response)))
        };
        let earlier = earlier.map(|response| expect(response, true));
        (new, sent.into_iter().filter_map(redirect).chain(earlier).collect())
    }

    /// Delivers a response at once if it only makes the follower fetch again. Otherwise queues it.
    fn expect(
        &mut self,
        n: Node,
        value: Local,
        response: Item,
        is_alone: bool,
        is_queued: bool,
    ) -> Vec<Op> {
        let (item, mut ops) = (self.item(response), Vec::new());
        if !is_queued {
            self.sight_response(n, value, response);
        }
        let reaction = is_alone.then(|| self.react(n, value, Stimulus::Message(item)));
        for effect in reaction.filter(|(new, _)| *new == value).unwrap_or_default().1 {
            let Effect::Send(fetch) = effect else { unreachable!("a follower only fetches") };
            ops.push(self.push(fetch));
        }
        let state = self.state_with(&[(n, value)]);
        let stays = ops.is_empty() && !self.partition.is_stale(&state, self.message(response));
        match (is_queued, stays) {
            (false, true) => ops.push(Op::Queue(Line::of(item), AtQueue::Push(response))),
            (true, false) => ops.push(Op::Queue(Line::of(item), AtQueue::Remove(response))),
            _ => {}
        }
        ops
    }

    fn broker_reacts(
        &mut self,
        n: Node,
        old: Local,
        action: Action,
        stimulus: Stimulus<'_, Partition>,
    ) -> Next {
        let (mut new, effects) = self.react(n, old, stimulus);
        let (before, after) = (self.broker(n, old), self.broker(n, new));
        let (mut ops, mut change, mut registration) = (Vec::new(), Change::by(action), None);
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
        if self.partition.up_to_symmetry && new != old {
            new = self.number(n, Renaming::default().node(n, self.local(n, new)));
        }
        let copied = |broker: &BrokerView| (is_up(broker), broker.snapshot.is_some());
        let (is_up, has_snapshot) = copied(after);
        if copied(before) != copied(after) {
            ops.push(Op::Controller(AtController::Copy { broker: n, is_up, has_snapshot }));
        }
        let affects_ghost = self.sight(action, (n, [old, new]), &effects, &change.answers);
        if affects_ghost || registration.is_some() || !change.answers.is_empty() {
            change.nodes.push((n, self.as_observed(n, before, after)));
            ops.push(match registration {
                Some(event) => Op::Controller(AtController::Register(n, event, change)),
                None => Op::History(AtHistory::Observe(change)),
            });
        }
        if let Some(leader) = self.partition.accepted(action, [before, after]) {
            ops.push(Op::Queue(Line::Records(n), AtQueue::DropOvertaken(leader)));
        }
        if !is_up || before.role.epoch() != after.role.epoch() {
            ops.extend(self.announce(n, after));
        }
        if self.partition.up_to_symmetry && known_epochs(before) != known_epochs(after) {
            ops.extend(self.tell_known(n, after));
        }
        (new, ops)
    }

    fn announce(&mut self, n: Node, broker: &BrokerView) -> Vec<Op> {
        let outline = self.outline(n, broker);
        let others = self.brokers().filter(|other| *other != n);
        others.map(|other| Op::Broker(other, AtBroker::Meet(n, outline))).collect()
    }

    /// What [`Partition::is_stale`] reads of a broker.
    fn outline(&mut self, n: Node, broker: &BrokerView) -> Local {
        let mut outline = BrokerView::new(0);
        if !is_up(broker) {
            outline.life = ProcessState::Crashed;
        }
        outline.role = broker.role.epoch().map_or(Role::None, leader_in);
        self.number_broker(n, outline)
    }

    fn tell_known(&mut self, n: Node, broker: &BrokerView) -> Option<Op> {
        let mut leader = BrokerView::new(0);
        leader.role = leader_in(0);
        if let Role::Leader { known, .. } = &mut leader.role {
            *known = known_epochs(broker)?;
        }
        Some(Op::Queue(Line::FetchesTo(n), AtQueue::DropIgnored(self.number_broker(n, leader))))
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

/// A broker learns of newer epochs, and within one, of its followers' progress.
pub fn rank(broker: &BrokerView) -> u32 {
    let known = |number: Option<u8>| number.map_or(0, |number| u32::from(number) + 1);
    let of_follower = |follower: &FollowerState| {
        let heard = follower.heard.map(|heard| u32::from(heard.caught_up) + known(heard.previous));
        known(follower.leo) + heard.unwrap_or(0)
    };
    let mut progress = u32::from(broker.hw) + broker.log.len() as u32;
    progress += 16 * u32::from(broker.proposed_at.is_none());
    if let Role::Leader { followers, pending, .. } = &broker.role {
        progress += 32 * u32::from(pending.is_some());
        progress += followers.iter().map(of_follower).sum::<u32>();
    }
    known(broker.role.epoch()) << 16 | u32::from(broker.partition_epoch) << 8 | progress
}
