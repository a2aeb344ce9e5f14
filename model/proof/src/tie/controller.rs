//! Maps a step of the controller in the model to steps of controller.spec.
//!
//! A *record* here is one version of the partition's metadata, so each new partition epoch has one.

use klog_model::controller::reassignment::relied_on;
use klog_model::rules::recovery::last_known_elr;
use klog_model::rules::{ControllerFacts, NEW_LEADER_ELECTED};
use klog_search::system::state::StateExt as _;
use klog_trace::ActionKind;
use klog_trace::bounds::Unclean;
use klog_trace::{Action, Envelope, Image, Message};

use super::Edge;
use super::twin::{Followed, Stop, Twin, min_isr};

impl Twin<'_> {
    pub(super) fn follow_controller(&mut self, edge: &Edge<'_, '_>) -> Followed {
        self.follow_decision(edge)?;
        self.forget_starts(&edge.outcome.row.controller().image)
    }

    /// Takes the steps that match what the controller does in this transition, if anything.
    ///
    /// `old` and `new` are the controller's images before and after the transition. The first arm
    /// that matches decides.
    fn follow_decision(&mut self, edge: &Edge<'_, '_>) -> Followed {
        let old = &edge.before.controller().image;
        let new = &edge.outcome.row.controller().image;
        let has_new_record = new.partition_epoch != old.partition_epoch;
        let is_new_epoch = new.leader_epoch != old.leader_epoch;

        // Let the specification's quantifiers range over the new epochs.
        self.extend_bounds_past(new)?;

        match edge.action {
            // A proposal reaches a deposed controller, which judges it by its outdated image.
            Action::AskOldController { .. } => {
                let known = edge.before.controller().old.as_ref().expect("it is asked");
                self.choose_proposal(edge, known);
                take!(self, ask_deposed, w = known.partition_epoch)
            }
            Action::DeliverAlterPartition { .. } => {
                self.choose_proposal(edge, old);
                self.choose_record(old, new);
                match is_accepted(edge) {
                    // The proposal completes a reassignment that removes replicas.
                    true if is_new_epoch => take!(self, accept_and_remove),
                    true => take!(self, accept),
                    // A rejection may bump the partition epoch too.
                    false if has_new_record => take!(self, refuse),
                    false => take!(self, refuse_without_record),
                }
            }
            // The next three are a broker's reports: where its epoch starts, that the partition has
            // had records, and that it objects to what it was told.
            Action::BeginEpoch { .. } => self.record_start(new),
            Action::ReportRecords { broker } => {
                self.report_records(broker, edge.before.broker(broker))?;
                take!(self, note_records)
            }
            Action::Object { .. } => Err(Stop::Differs("the proof allows no objection".into())),
            // If the partition's record stays the same, at most the brokers' sessions have changed.
            _ if !has_new_record => self.change_sessions(old, new),
            // The image has a history if the controller records where each epoch starts.
            Action::ElectByLogs if old.history.is_some() => {
                self.choose_record(old, new);
                self.elect_valid_log(edge, new.leader.expect("a leader is elected"))
            }
            Action::ElectByLogs => self.elect_by_logs(edge, old, new),
            Action::ForceElection { .. } => {
                // An operator's forced election is an unclean one, with an empty last known ELR.
                self.choose_record(old, new);
                choose!(self, known = self.set(&[]));
                take!(self, elect_uncleanly)
            }
            _ if self.is_unclean(old, new) => {
                self.choose_record(old, new);
                take!(self, elect_uncleanly)
            }
            _ => self.follow_clean_change(edge.action, old, new),
        }
    }

    /// Follows a new partition record that comes from neither a proposal nor an unclean election.
    fn follow_clean_change(&mut self, action: Action, old: &Image, new: &Image) -> Followed {
        self.choose_record(old, new);

        // A new leader that was not in the old ISR was elected from the ELR. So the target is what
        // remains of the old ISR, and the leader counts as eligible.
        if let Some(leader) = new.leader.filter(|leader| !old.isr.contains(leader)) {
            let eligible = self.by_node(|n| n == leader || new.elr.contains(&n));
            let mut target = old.isr.clone();
            target.retain(|n| new.is_active(*n) && new.is_replica(*n));
            choose!(self, target = self.set(&target), count = target.len() as i32);
            choose!(self, eligible = eligible);
        }

        match ActionKind::of(action) {
            ActionKind::ChangeMinIsr => take!(self, change_min_isr),
            ActionKind::CompleteReassignment => {
                // The step needs one ISR member that stays, and has flushed its log. Any will do.
                take!(self, complete_reassignment, n_kept = relied_on(&self.actor, old)[0])
            }
            _ if new.leader_epoch != old.leader_epoch => take!(self, elect),
            // Any other new record within a leader epoch counts as a shrink.
            ActionKind::Produce
            | ActionKind::DeliverFetch
            | ActionKind::DeliverFetchAnswer
            | ActionKind::Verdict
            | ActionKind::ApplyMetadata
            | ActionKind::LagCheck
            | ActionKind::DeliverAlterPartition
            | ActionKind::DeliverAlterPartitionAnswer
            | ActionKind::Crash
            | ActionKind::PowerLoss
            | ActionKind::Restart
            | ActionKind::Fence
            | ActionKind::Unfence
            | ActionKind::Move
            | ActionKind::Checkpoint
            | ActionKind::FenceRunning
            | ActionKind::ShutDown
            | ActionKind::Stop
            | ActionKind::Reset
            | ActionKind::Resend
            | ActionKind::TimeOut
            | ActionKind::Truncate
            | ActionKind::Tick
            | ActionKind::ClockJump
            | ActionKind::ClockSetback
            | ActionKind::DeleteRecords
            | ActionKind::ControllerFailover
            | ActionKind::AskOldController
            | ActionKind::StepDown
            | ActionKind::Flush
            | ActionKind::Reassign
            | ActionKind::Send
            | ActionKind::ElectByLogs
            | ActionKind::ForceElection
            | ActionKind::AlterDisk
            | ActionKind::Object
            | ActionKind::ReportRecords
            | ActionKind::BeginEpoch
            | ActionKind::Snapshot
            | ActionKind::RollBack => take!(self, shrink),
        }
    }

    /// Whether unclean elections are allowed, and the new leader was outside the ISR and the ELR.
    fn is_unclean(&self, old: &Image, new: &Image) -> bool {
        self.system.bounds.unclean == Unclean::Allowed
            && new.leader.is_some_and(|m| !old.isr.contains(&m) && !old.elr.contains(&m))
    }

    fn change_sessions(&mut self, old: &Image, new: &Image) -> Followed {
        for n in self.nodes().filter(|n| old.registered(*n).state != new.registered(*n).state) {
            take!(self, change_session, n = n, state = new.registered(n).state as i32)?;
        }
        Ok(())
    }

    /// Sets the next step's parameters to the contents of the new partition record.
    fn choose_record(&mut self, old: &Image, new: &Image) {
        let known_before =
            self.nodes().filter(|n| get!(self, last_known_elr(old.partition_epoch, *n)) == 1);
        let known: Vec<_> = last_known_elr(known_before, old, new).collect();

        choose!(self, v = new.partition_epoch, e = new.leader_epoch, minimum = min_isr(new));
        choose!(self, m = new.leader.unwrap_or(1), has_leader = new.leader.is_some());
        choose!(self, target = self.set(&new.isr), count = new.isr.len() as i32);
        choose!(self, eligible = self.set(&new.elr), known = self.set(&known));
        choose!(self, assigned = self.by_node(|n| new.is_replica(n)));
        choose!(self, states = self.sessions(&new.brokers));
        choose!(self, asked_to_flush = self.set(&relied_on(&self.actor, new)));
    }

    /// Sets the next step's parameters to the delivered proposal, and to what a controller with
    /// this image knows about its sender and its members.
    fn choose_proposal(&mut self, edge: &Edge<'_, '_>, image: &Image) {
        let Envelope { from, message, .. } = edge.delivered();
        let Message::AlterPartition { broker_epoch, leader_epoch, partition_epoch, isr } =
            &**message
        else {
            unreachable!("the controller gets nothing else")
        };

        let rules = &self.actor.rules;
        let facts = ControllerFacts::of(image);
        let includes_sender = isr.iter().any(|(member, _)| member == from);
        let all_replicas = isr.iter().all(|&(member, _)| image.is_replica(member));
        let all_active = isr
            .iter()
            .all(|&(member, _)| rules.member_is_active(image.registered(member).state, facts));
        let all_live = isr.iter().all(|&(member, epoch)| {
            rules.member_epoch_is_current(epoch, image.registered(member).epoch, facts)
        });

        choose!(self, p = self.proposal(*leader_epoch, *partition_epoch, isr));
        choose!(self, sender_lives = image.registered(*from).epoch == *broker_epoch);
        choose!(self, sender_leads = image.leader == Some(*from));
        choose!(self, sender_is_member = includes_sender && all_replicas);
        choose!(self, all_active = all_active, all_live = all_live);
    }

    /// Takes the step `elect_by_logs`, trying each replica as the base.
    fn elect_by_logs(&mut self, edge: &Edge<'_, '_>, old: &Image, new: &Image) -> Followed {
        let leader = edge.before.broker(new.leader.expect("a leader is elected"));
        let deleted = self.log_below(leader, leader.log_start)?;

        let mut taken = Ok(());
        for base in self.nodes() {
            // Every attempt clears the parameters, even one that fails.
            self.choose_record(old, new);
            taken = take!(self, elect_by_logs, n_base = base, x_deleted = deleted);
            if taken.is_ok() {
                break;
            }
        }
        taken
    }
}

/// Whether the controller's answer in this transition accepts the proposal.
fn is_accepted(edge: &Edge<'_, '_>) -> bool {
    edge.outcome.sent.iter().any(|sent| {
        matches!(*sent.message, Message::AlterPartitionAnswer { error: 0 | NEW_LEADER_ELECTED, .. })
    })
}
