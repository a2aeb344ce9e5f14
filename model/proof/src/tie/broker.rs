//! Maps a step of a broker in the model to steps of the specification.

use klog_protocol::broker::follower::{divergence_offset, restarts_at};
use klog_protocol::node::Event;
use klog_protocol::rules::{BrokerFacts, OFFSET_OUT_OF_RANGE};
use klog_search::system::network::{image_of, unread};
use klog_search::system::state::StateExt as _;
use klog_terms::action::Node;
use klog_terms::checks::Report;
use klog_terms::known::Known;
use klog_terms::view::{BrokerState, FollowerState, Proposal, Role};
use klog_terms::{Acks, Action, BrokerView, Image, Message, ProcessState};

use super::Edge;
use super::twin::{Followed, Twin, min_isr, or_none};
use crate::line::word;

impl Twin<'_> {
    pub(super) fn follow_broker(&mut self, edge: &Edge<'_, '_>, n: Node) -> Followed {
        let (old, new) = edge.broker(n);
        match Known::of(edge.action) {
            Known::Send { broker, .. } if broker == n => self.produce(edge, n, true)?,
            _ if std::ptr::eq(old, new) => return Ok(()),
            Known::Produce { acks, .. } => self.produce(edge, n, acks == Acks::All)?,
            Known::ApplyMetadata { records, .. } => {
                let record = unread(edge.before, n).nth(usize::from(records) - 1);
                self.apply_metadata(edge, n, image_of(record.expect("it is unread")))?;
                if new.flushes_appends != old.flushes_appends {
                    take!(self, switch_flushing, n = n)?;
                }
            }
            Known::DeliverFetch { from, .. } => self.count_fetch(edge, n, from)?,
            Known::DeliverFetchAnswer { .. } => self.take_response(edge, n)?,
            Known::DeliverAlterPartitionAnswer { .. } | Known::Reset { .. } => {
                self.close_proposal(edge, n)?;
            }
            Known::DeleteRecords { to, .. } => {
                if i32::from(to) > get!(self, length(self.here.deleted)) {
                    self.here.deleted = self.log_below(old, to)?;
                }
                take!(self, delete_records, m = n, to = to, x = self.log_below(old, to)?)?;
            }
            Known::Checkpoint { .. } => self.save_hw(n, old)?,
            Known::Stop { .. } | Known::Crash { .. } | Known::PowerLoss { .. } => {
                if matches!(edge.action, Action::Stop { .. }) {
                    self.save_hw(n, old)?;
                }
                match new.late_report.as_deref() {
                    Some(Report::Records { .. }) => self.report_records(n, old)?,
                    Some(Report::Log { .. }) => {
                        choose!(self, has_reported = true);
                    }
                    _ => {}
                }
                let loses_power = new.life == ProcessState::PowerLost;
                take!(self, crash, n = n, kept = self.log(new)?, loses_power = loses_power)?;
            }
            Known::Restart { .. } => {
                let image = &edge.outcome.row.controller().image;
                choose!(self, count = image.isr.len() as i32, minimum = min_isr(image));
                choose!(self, is_intact = old.life != ProcessState::PowerLost, was_in_elr = true);
                take!(self, restart, n = n, next_life = new.broker_epoch)?;
            }
            Known::Verdict { .. }
            | Known::LagCheck { .. }
            | Known::DeliverAlterPartition { .. }
            | Known::Fence { .. }
            | Known::Unfence { .. }
            | Known::Move { .. }
            | Known::FenceRunning { .. }
            | Known::ShutDown { .. }
            | Known::Resend { .. }
            | Known::ChangeMinIsr { .. }
            | Known::TimeOut { .. }
            | Known::Truncate { .. }
            | Known::Tick { .. }
            | Known::ClockJump
            | Known::ClockSetback
            | Known::ControllerFailover
            | Known::AskOldController { .. }
            | Known::StepDown
            | Known::Flush { .. }
            | Known::Reassign { .. }
            | Known::Send { .. }
            | Known::ElectByLogs
            | Known::ForceElection { .. }
            | Known::CompleteReassignment
            | Known::AlterDisk { .. }
            | Known::Object { .. }
            | Known::ReportRecords { .. }
            | Known::BeginEpoch { .. }
            | Known::Snapshot { .. }
            | Known::RollBack { .. } => {}
        }
        self.lead(edge, n)?;
        self.complete_produces(edge, n)
    }

    fn apply_metadata(&mut self, edge: &Edge<'_, '_>, n: Node, image: &Image) -> Followed {
        let ((old, new), v) = (edge.broker(n), image.partition_epoch);
        choose!(self, m = n, n = n, v = v);
        match (new.leads().is_some(), old.role.epoch() != new.role.epoch()) {
            _ if !image.is_replica(n) => take!(self, delete_replica),
            (true, false) if old.leads().is_none() => {
                take!(self, lead_from_start, kept = self.log(new)?)
            }
            (false, true) if image.leader == Some(n) => {
                take!(self, await_start, x = self.log_below(old, old.hw)?)
            }
            (true, true) => take!(self, become_leader),
            (true, false) => {
                take!(self, settle, is_changed = v > old.partition_epoch || pending(new).is_none())
            }
            (false, true) => {
                choose!(self, has_leader = image.leader.is_some());
                take!(self, become_follower, kept = self.log(new)?)
            }
            (false, false) => take!(self, keep_following),
        }
    }

    fn produce(&mut self, edge: &Edge<'_, '_>, m: Node, acks_all: bool) -> Followed {
        let (old, new) = edge.broker(m);
        if new.log.len() > old.log.len() {
            return take!(self, append, m = m, x = self.add_log(old, new)?, acks_all = acks_all);
        }
        let delayed = new.waiting.get(old.waiting.len()).map(|it| it.offset);
        let Some(offset) = delayed.or(edge.acknowledged().next()) else { return Ok(()) };
        take!(self, retry, m = m, x = self.log_below(new, offset + 1)?)
    }

    fn complete_produces(&mut self, edge: &Edge<'_, '_>, m: Node) -> Followed {
        let (old, new) = edge.broker(m);
        for it in old.waiting.iter().filter(|it| !new.waiting.contains(it)) {
            let x = self.log_below(old, it.offset + 1)?;
            if get!(self, delayed(m, it.epoch, x)) == 1 {
                self.choose_sizes(new);
                choose!(self, succeeds = edge.acknowledged().any(|offset| offset == it.offset));
                take!(self, complete_produce, m = m, e = it.epoch, x = x)?;
            }
        }
        Ok(())
    }

    fn count_fetch(&mut self, edge: &Edge<'_, '_>, m: Node, n: Node) -> Followed {
        self.choose_fetch(edge)?;
        take!(self, count_fetch).or_else(|_| take!(self, fail_fetch, m = m, n = n))
    }

    fn take_response(&mut self, edge: &Edge<'_, '_>, n: Node) -> Followed {
        let ((old, new), response) = (edge.broker(n), edge.delivered());
        let is_usable = matches!(
            *response.message,
            Message::FetchAnswer { error: 0 | OFFSET_OUT_OF_RANGE, .. }
        );
        if !is_usable || new.objection.is_some() {
            // The follower ignores the response, which is like losing it.
            return Ok(());
        }
        choose!(self, r = self.in_flight(self.names.symbols.response, response)?);
        choose!(self, x = self.log(new)?, kept = self.log(new)?);
        match *response.message {
            Message::FetchAnswer { error: 0, diverging: None, .. } => {
                let event = Event::Peer(response.message.clone());
                let restarts = restarts_at(&self.actor, old, &event).is_some();
                take!(self, replicate, restarts = restarts, next_hw = new.hw)
            }
            Message::FetchAnswer { diverging: Some(end), .. } if new.log_start <= old.log_start => {
                let to = divergence_offset(&self.actor, old, end);
                take!(self, truncate, upto = self.up_to(n, end.epoch.into()), to = to)
            }
            _ => take!(self, restart_log),
        }
    }

    fn close_proposal(&mut self, edge: &Edge<'_, '_>, m: Node) -> Followed {
        let (old, new) = edge.broker(m);
        if pending(old).is_none() || pending(new).is_some() {
            return Ok(());
        }
        if matches!(edge.action, Action::Reset { .. }) {
            return take!(self, revert, m = m);
        }
        let response = &*edge.delivered().message;
        let Message::AlterPartitionAnswer { of_partition_epoch: w, error, .. } = *response else {
            unreachable!("the action delivers one")
        };
        choose!(self, m = m, w = w, v = new.partition_epoch);
        if error == 0 { take!(self, confirm) } else { take!(self, revert) }
    }

    /// Takes the steps that a leader may take after any event: learning broker epochs, proposing an
    /// ISR and advancing the HW.
    fn lead(&mut self, edge: &Edge<'_, '_>, m: Node) -> Followed {
        let (old, new) = edge.broker(m);
        let Role::Leader { epoch, isr, pending, known, .. } = &new.role else { return Ok(()) };
        self.learn_lives(m, known)?;
        let is_sent = edge.outcome.sent.iter().any(|it| (it.from, it.to) == (m, 0));
        if let Some(it) = pending
            && is_sent
            && !matches!(edge.action, Action::Resend { .. })
        {
            let joiner = it.isr.iter().find(|it| !isr.contains(&it.0));
            if let Some((before, life)) = joiner.and_then(|it| Some((follower(old, it.0)?, it.1))) {
                choose!(
                    self,
                    before = or_none(before.leo),
                    is_same_life = before.broker_epoch == life
                );
            }
            self.choose_followers(m, new, known);
            choose!(self, p = self.proposal(*epoch, new.partition_epoch, &it.isr));
            take!(self, propose, is_under_way = old.proposed_at.is_some())?;
        }
        if get!(self, hw(m)) != i32::from(new.hw) {
            self.choose_followers(m, new, known);
            self.choose_sizes(new);
            choose!(self, shrinks = pending.as_ref().is_some_and(|it| it.isr.len() < isr.len()));
            let cause = match (edge.action, new.partition_epoch == old.partition_epoch) {
                (Action::DeliverAlterPartitionAnswer { .. }, false) => "accepted",
                (Action::DeliverAlterPartitionAnswer { .. }, true) => "refused",
                (Action::ApplyMetadata { .. }, true) if self.actor.rules.reads_whole_image() => {
                    "brokers"
                }
                (Action::Tick { .. }, _) => "tick",
                _ => "changed",
            };
            take!(self, advance_hw, to = new.hw, cause = word(cause))?;
        }
        Ok(())
    }

    pub(super) fn learn_lives(&mut self, m: Node, known: &[BrokerState]) -> Followed {
        let life = |n| known[usize::from(n) - 1].epoch;
        if self.nodes().all(|n| get!(self, known_life(m, n)) == i32::from(life(n))) {
            return Ok(());
        }
        take!(self, learn_lives, m = m, lives = self.by_node(life))
    }

    fn choose_followers(&mut self, m: Node, leader: &BrokerView, known: &[BrokerState]) {
        let recent = |n| follower(leader, n).and_then(|it| it.heard).is_some_and(|it| it.caught_up);
        choose!(self, m = m, states = self.sessions(known), recent = self.by_node(recent));
    }

    fn choose_sizes(&mut self, broker: &BrokerView) {
        if let Role::Leader { isr, pending, .. } = &broker.role {
            let at = BrokerFacts::of(broker);
            let maximal = self.actor.rules.maximal_isr(isr, pending.as_ref(), at);
            choose!(self, maximal = maximal.len() as i32);
            choose!(self, minimum = or_none(broker.known_min_isr(self.system.bounds.brokers)));
        }
    }

    fn save_hw(&mut self, n: Node, broker: &BrokerView) -> Followed {
        take!(self, save_hw, n = n, x = self.log_below(broker, broker.hw)?)
    }
}

pub fn follower(leader: &BrokerView, n: Node) -> Option<&FollowerState> {
    let Role::Leader { followers, .. } = &leader.role else { return None };
    followers.iter().find(|it| it.broker == n)
}

pub fn pending(broker: &BrokerView) -> Option<&Proposal> {
    if let Role::Leader { pending, .. } = &broker.role { pending.as_ref() } else { None }
}

impl Edge<'_, '_> {
    /// Returns the broker's state before and after the transition.
    pub(super) fn broker(&self, n: Node) -> (&BrokerView, &BrokerView) {
        (self.before.broker(n), self.outcome.row.broker(n))
    }

    /// The offsets of the successful produce responses.
    pub(super) fn acknowledged(&self) -> impl Iterator<Item = u8> {
        self.outcome.answers.iter().filter(|it| it.error == 0).filter_map(|it| it.offset)
    }
}
