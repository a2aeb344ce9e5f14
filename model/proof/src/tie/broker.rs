//! Maps a step of a broker in the model to steps of broker.spec.

use klog_model::broker::follower::{divergence_offset, restarts_at};
use klog_model::node::Event;
use klog_model::rules::{BrokerFacts, OFFSET_OUT_OF_RANGE};
use klog_search::system::network::{image_of, unread};
use klog_search::system::state::StateExt as _;
use klog_trace::action::Node;
use klog_trace::checks::Report;
use klog_trace::view::{BrokerState, FollowerState, Proposal, Role};
use klog_trace::{Acks, Action, BrokerView, Image, Message, ProcessState};

use super::Edge;
use super::twin::{Followed, Twin, min_isr, or_none};
use crate::line::word;

/// The controller's address in the model's network.
const CONTROLLER: Node = 0;

impl Twin<'_> {
    /// Takes the steps that match what broker `n` does in this transition.
    ///
    /// It is called for every broker, and most transitions change only one. `old` and `new` are
    /// that broker's states before and after the transition.
    pub(super) fn follow_broker(&mut self, edge: &Edge<'_, '_>, n: Node) -> Followed {
        let (old, new) = edge.broker(n);
        match edge.action {
            // An idempotent producer always uses acks=all. Its retry may be acknowledged without
            // changing the broker, so this arm comes first.
            Action::Send { broker, .. } if broker == n => self.produce(edge, n, true)?,
            // The transition has left this broker as it was. States are interned, so equal ones
            // have the same address.
            _ if std::ptr::eq(old, new) => return Ok(()),
            Action::Produce { acks, .. } => self.produce(edge, n, acks == Acks::All)?,
            Action::ApplyMetadata { records, .. } => {
                let record = unread(edge.before, n).nth(usize::from(records) - 1);
                self.apply_metadata(edge, n, image_of(record.expect("it is unread")))?;
                // The metadata may also have told the broker to begin or stop flushing each append.
                if new.flushes_appends != old.flushes_appends {
                    take!(self, switch_flushing, n = n)?;
                }
            }
            Action::DeliverFetch { from, .. } => self.count_fetch(edge, n, from)?,
            Action::DeliverFetchAnswer { .. } => self.take_response(edge, n)?,
            Action::DeliverAlterPartitionAnswer { .. } | Action::Reset { .. } => {
                // A response or a broken connection may end the leader's pending ISR proposal.
                self.close_proposal(edge, n)?;
            }
            Action::DeleteRecords { to, .. } => {
                // Remember the longest deleted prefix, from which later logs are reconstructed. The
                // model's brokers forget deleted records, but the specification's keep whole logs.
                if i32::from(to) > get!(self, length(self.here.deleted)) {
                    self.here.deleted = self.log_below(old, to)?;
                }
                take!(self, delete_records, m = n, to = to, x = self.log_below(old, to)?)?;
            }
            Action::Checkpoint { .. } => self.save_hw(n, old)?,
            Action::Stop { .. } | Action::Crash { .. } | Action::PowerLoss { .. } => {
                self.stop(edge, n)?;
            }
            Action::Restart { .. } => {
                let image = &edge.outcome.row.controller().image;
                // The step asks the rules whether the broker stays in the ELR. They need the ISR's
                // size, the min ISR, and whether the disk is intact.
                choose!(self, count = image.isr.len() as i32, minimum = min_isr(image));
                choose!(self, is_intact = old.life != ProcessState::PowerLost, was_in_elr = true);
                take!(self, restart, n = n, next_life = new.broker_epoch)?;
            }
            // These actions have no step of their own at a broker.
            Action::Verdict { .. }
            | Action::LagCheck { .. }
            | Action::DeliverAlterPartition { .. }
            | Action::Fence { .. }
            | Action::Unfence { .. }
            | Action::Move { .. }
            | Action::FenceRunning { .. }
            | Action::ShutDown { .. }
            | Action::Resend { .. }
            | Action::ChangeMinIsr { .. }
            | Action::TimeOut { .. }
            | Action::Truncate { .. }
            | Action::Tick { .. }
            | Action::ClockJump
            | Action::ClockSetback
            | Action::ControllerFailover
            | Action::AskOldController { .. }
            | Action::StepDown
            | Action::Flush { .. }
            | Action::Reassign { .. }
            | Action::Send { .. }
            | Action::ElectByLogs
            | Action::ForceElection { .. }
            | Action::CompleteReassignment
            | Action::AlterDisk { .. }
            | Action::Object { .. }
            | Action::ReportRecords { .. }
            | Action::BeginEpoch { .. }
            | Action::Snapshot { .. }
            | Action::RollBack { .. } => {}
        }

        // Whatever the event was, a leader may also have proposed, advanced its HW or responded.
        self.lead(edge, n)?;
        self.complete_produces(edge, n)
    }

    /// Follows a clean stop, a crash or a power loss.
    fn stop(&mut self, edge: &Edge<'_, '_>, n: Node) -> Followed {
        let (old, new) = edge.broker(n);
        if matches!(edge.action, Action::Stop { .. }) {
            self.save_hw(n, old)?;
        }

        // A report to the controller may arrive after its sender has died.
        match new.late_report.as_deref() {
            Some(Report::Records { .. }) => self.report_records(n, old)?,
            Some(Report::Log { .. }) => {
                choose!(self, has_reported = true);
            }
            _ => {}
        }

        let loses_power = new.life == ProcessState::PowerLost;
        take!(self, crash, n = n, kept = self.log(new)?, loses_power = loses_power)
    }

    /// Chooses the step by how the broker's role and epoch have changed.
    fn apply_metadata(&mut self, edge: &Edge<'_, '_>, n: Node, image: &Image) -> Followed {
        let (old, new) = edge.broker(n);
        choose!(self, m = n, n = n, v = image.partition_epoch);
        if !image.is_replica(n) {
            return take!(self, delete_replica);
        }

        let is_new_epoch = old.role.epoch() != new.role.epoch();
        if new.leads().is_some() {
            if is_new_epoch {
                take!(self, become_leader)
            } else if old.leads().is_none() {
                // The broker was elected earlier, and the controller has now recorded its epoch's
                // start.
                take!(self, lead_from_start, kept = self.log(new)?)
            } else {
                let is_newer = image.partition_epoch > old.partition_epoch;
                // The broker already leads in this epoch. It may take over the metadata's ISR.
                take!(self, settle, is_changed = is_newer || pending(new).is_none())
            }
        } else if !is_new_epoch {
            take!(self, keep_following)
        } else if image.leader == Some(n) {
            // The broker is elected, but leads only once the controller has recorded the offset at
            // which its epoch starts. It reports its log and its HW for that.
            take!(self, await_start, x = self.log_below(old, old.hw)?)
        } else {
            choose!(self, has_leader = image.leader.is_some());
            take!(self, become_follower, kept = self.log(new)?)
        }
    }

    fn produce(&mut self, edge: &Edge<'_, '_>, m: Node, acks_all: bool) -> Followed {
        let (old, new) = edge.broker(m);
        if new.log.len() > old.log.len() {
            return take!(self, append, m = m, x = self.add_log(old, new)?, acks_all = acks_all);
        }

        // Nothing was appended. If the request now waits or is acknowledged, it is a retry of a
        // record that the log already has.
        let delayed = new.waiting.get(old.waiting.len()).map(|request| request.offset);
        let Some(offset) = delayed.or(edge.acknowledged().next()) else { return Ok(()) };
        take!(self, retry, m = m, x = self.log_below(new, offset + 1)?)
    }

    /// Completes the delayed produce requests that no longer wait in the model.
    fn complete_produces(&mut self, edge: &Edge<'_, '_>, m: Node) -> Followed {
        let (old, new) = edge.broker(m);
        for request in old.waiting.iter().filter(|request| !new.waiting.contains(request)) {
            let x = self.log_below(old, request.offset + 1)?;
            if get!(self, delayed(m, request.epoch, x)) == 1 {
                self.choose_sizes(new);
                let succeeds = edge.acknowledged().any(|offset| offset == request.offset);
                take!(
                    self,
                    complete_produce,
                    m = m,
                    e = request.epoch,
                    x = x,
                    succeeds = succeeds
                )?;
            }
        }
        Ok(())
    }

    /// Leader `m` counts the fetch of follower `n` if the step's guards allow it, or else fails it.
    fn count_fetch(&mut self, edge: &Edge<'_, '_>, m: Node, n: Node) -> Followed {
        self.choose_fetch(edge)?;
        take!(self, count_fetch).or_else(|_| take!(self, fail_fetch, m = m, n = n))
    }

    /// Follows a follower that receives a fetch response.
    fn take_response(&mut self, edge: &Edge<'_, '_>, n: Node) -> Followed {
        let (old, new) = edge.broker(n);
        let response = edge.delivered();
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
            // The offset was out of range, or the divergence has raised the log start. The follower
            // has then discarded its log, and starts over at the leader's log start.
            _ => take!(self, restart_log),
        }
    }

    /// Confirms or reverts the leader's pending ISR proposal, if the transition has ended it.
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

        // A message to the controller is a new proposal, unless the leader only resends one.
        let writes_to_controller =
            edge.outcome.sent.iter().any(|sent| sent.from == m && sent.to == CONTROLLER);
        if let Some(proposal) = pending
            && writes_to_controller
            && !matches!(edge.action, Action::Resend { .. })
        {
            // If the proposal adds a member, the step needs the LEO that the leader knew for it
            // before, and whether the broker has restarted since.
            let joiner = proposal.isr.iter().find(|(member, _)| !isr.contains(member));
            if let Some(&(joiner, life)) = joiner
                && let Some(before) = follower(old, joiner)
            {
                choose!(self, before = or_none(before.leo));
                choose!(self, is_same_life = before.broker_epoch == life);
            }
            self.choose_followers(m, new, known);
            choose!(self, p = self.proposal(*epoch, new.partition_epoch, &proposal.isr));
            take!(self, propose, is_under_way = old.proposed_at.is_some())?;
        }

        if get!(self, hw(m)) != i32::from(new.hw) {
            self.choose_followers(m, new, known);
            self.choose_sizes(new);
            let shrinks = pending.as_ref().is_some_and(|proposal| proposal.isr.len() < isr.len());
            let cause = word(self.cause_of_advance(edge, m));
            take!(self, advance_hw, to = new.hw, shrinks = shrinks, cause = cause)?;
        }
        Ok(())
    }

    /// Returns the specification's word for the event that made the leader advance its HW.
    fn cause_of_advance(&self, edge: &Edge<'_, '_>, m: Node) -> &'static str {
        let (old, new) = edge.broker(m);
        let is_same_version = new.partition_epoch == old.partition_epoch;
        match edge.action {
            Action::DeliverAlterPartitionAnswer { .. } if is_same_version => "refused",
            Action::DeliverAlterPartitionAnswer { .. } => "accepted",
            Action::ApplyMetadata { .. }
                if is_same_version && self.actor.rules.reads_whole_image() =>
            {
                "brokers"
            }
            Action::Tick { .. } => "tick",
            _ => "changed",
        }
    }

    /// Updates the broker epochs that leader `m` knows, if the model's differ.
    pub(super) fn learn_lives(&mut self, m: Node, known: &[BrokerState]) -> Followed {
        let life = |n| known[usize::from(n) - 1].epoch;
        if self.nodes().all(|n| get!(self, known_life(m, n)) == i32::from(life(n))) {
            return Ok(());
        }
        take!(self, learn_lives, m = m, lives = self.by_node(life))
    }

    /// Sets the next step's parameters to the leader's view of each broker's session, and of
    /// whether that broker is caught up.
    fn choose_followers(&mut self, m: Node, leader: &BrokerView, known: &[BrokerState]) {
        let is_caught_up = |n| {
            let heard = follower(leader, n).and_then(|state| state.heard);
            heard.is_some_and(|heard| heard.caught_up)
        };
        choose!(self, m = m, states = self.sessions(known), recent = self.by_node(is_caught_up));
    }

    /// Sets the next step's parameters to the size of a leader's maximal ISR and to its minimum.
    fn choose_sizes(&mut self, broker: &BrokerView) {
        if let Role::Leader { isr, pending, .. } = &broker.role {
            let facts = BrokerFacts::of(broker);
            let maximal = self.actor.rules.maximal_isr(isr, pending.as_ref(), facts);
            choose!(self, maximal = maximal.len() as i32);
            choose!(self, minimum = or_none(broker.known_min_isr(self.system.bounds.brokers)));
        }
    }

    fn save_hw(&mut self, n: Node, broker: &BrokerView) -> Followed {
        take!(self, save_hw, n = n, x = self.log_below(broker, broker.hw)?)
    }
}

/// Returns what a leader knows about follower `n`.
pub fn follower(leader: &BrokerView, n: Node) -> Option<&FollowerState> {
    let Role::Leader { followers, .. } = &leader.role else { return None };
    followers.iter().find(|follower| follower.broker == n)
}

/// Returns the ISR proposal whose answer a leader is waiting for.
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
        let successes = self.outcome.answers.iter().filter(|response| response.error == 0);
        successes.filter_map(|response| response.offset)
    }
}
