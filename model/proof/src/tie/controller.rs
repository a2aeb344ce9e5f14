//! Maps a step of the controller in the model to steps of the specification.

use klog_protocol::controller::reassignment::relied_on;
use klog_protocol::rules::recovery::last_known_elr;
use klog_protocol::rules::{ControllerFacts, NEW_LEADER_ELECTED};
use klog_search::system::state::StateExt as _;
use klog_terms::bounds::Unclean;
use klog_terms::known::ActionKind;
use klog_terms::{Action, Envelope, Image, Message};

use super::Edge;
use super::twin::{Followed, Stop, Twin, min_isr};

impl Twin<'_> {
    pub(super) fn follow_controller(&mut self, edge: &Edge<'_, '_>) -> Followed {
        self.follow_decision(edge)?;
        self.forget_starts(&edge.outcome.row.controller().image)
    }

    fn follow_decision(&mut self, edge: &Edge<'_, '_>) -> Followed {
        let (old, new) = (&edge.before.controller().image, &edge.outcome.row.controller().image);
        let is_recorded = new.partition_epoch != old.partition_epoch;
        let is_new_epoch = new.leader_epoch != old.leader_epoch;
        self.reach_past(new)?;
        match edge.action {
            Action::AskOldController { .. } => {
                let known = edge.before.controller().old.as_ref().expect("it is asked");
                self.choose_proposal(edge, known);
                take!(self, ask_deposed, w = known.partition_epoch)
            }
            Action::DeliverAlterPartition { .. } => {
                self.choose_proposal(edge, old);
                self.choose_record(old, new);
                match is_accepted(edge) {
                    true if is_new_epoch => take!(self, accept_and_remove),
                    true => take!(self, accept),
                    false if is_recorded => take!(self, refuse),
                    false => take!(self, refuse_without_record),
                }
            }
            Action::BeginEpoch { .. } => self.record_start(new),
            Action::ReportRecords { broker } => {
                self.report_records(broker, edge.before.broker(broker))?;
                take!(self, note_records)
            }
            Action::Object { .. } => Err(Stop::Differs("the proof allows no objection".into())),
            _ if !is_recorded => self.change_sessions(old, new),
            Action::ElectByLogs if old.history.is_some() => {
                self.choose_record(old, new);
                self.elect_valid_log(edge, new.leader.expect("a leader is elected"))
            }
            Action::ElectByLogs => self.elect_by_logs(edge, old, new),
            Action::ForceElection { .. } => {
                self.choose_record(old, new);
                choose!(self, known = self.set(&[]));
                take!(self, elect_uncleanly)
            }
            _ if self.is_unclean(old, new) => {
                self.choose_record(old, new);
                take!(self, elect_uncleanly)
            }
            _ => {
                self.choose_record(old, new);
                // A new leader that was not in the old ISR was elected from the ELR. So the target
                // is what remains of the old ISR, and the leader counts as eligible.
                if let Some(m) = new.leader.filter(|it| !old.isr.contains(it)) {
                    let eligible = self.by_node(|n| n == m || new.elr.contains(&n));
                    let mut target = old.isr.clone();
                    target.retain(|n| new.is_active(*n) && new.is_replica(*n));
                    choose!(self, target = self.set(&target), count = target.len() as i32);
                    choose!(self, eligible = eligible);
                }
                match ActionKind::of(edge.action) {
                    ActionKind::ChangeMinIsr => take!(self, change_min_isr),
                    ActionKind::CompleteReassignment => {
                        take!(self, complete_reassignment, n_kept = relied_on(&self.actor, old)[0])
                    }
                    _ if is_new_epoch => take!(self, elect),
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
        }
    }

    fn is_unclean(&self, old: &Image, new: &Image) -> bool {
        self.system.bounds.unclean == Unclean::Allowed
            && new.leader.is_some_and(|it| !old.isr.contains(&it) && !old.elr.contains(&it))
    }

    fn change_sessions(&mut self, old: &Image, new: &Image) -> Followed {
        for n in self.nodes().filter(|n| old.registered(*n).state != new.registered(*n).state) {
            take!(self, change_session, n = n, state = new.registered(n).state as i32)?;
        }
        Ok(())
    }

    fn choose_record(&mut self, old: &Image, new: &Image) {
        let known =
            self.nodes().filter(|n| get!(self, last_known_elr(old.partition_epoch, *n)) == 1);
        let known: Vec<_> = last_known_elr(known, old, new).collect();
        choose!(self, v = new.partition_epoch, e = new.leader_epoch, minimum = min_isr(new));
        choose!(self, m = new.leader.unwrap_or(1), has_leader = new.leader.is_some());
        choose!(self, target = self.set(&new.isr), count = new.isr.len() as i32);
        choose!(self, eligible = self.set(&new.elr), known = self.set(&known));
        choose!(self, assigned = self.by_node(|n| new.is_replica(n)));
        choose!(self, states = self.sessions(&new.brokers));
        choose!(self, asked_to_flush = self.set(&relied_on(&self.actor, new)));
    }

    fn choose_proposal(&mut self, edge: &Edge<'_, '_>, image: &Image) {
        let Envelope { from, message, .. } = edge.delivered();
        let Message::AlterPartition { broker_epoch, leader_epoch, partition_epoch, isr } =
            &**message
        else {
            unreachable!("the controller gets nothing else")
        };
        let (rules, of) = (&self.actor.rules, |n| image.registered(n));
        let at = ControllerFacts::of(image);
        let is_member = isr.iter().any(|it| it.0 == *from);
        let all_active = isr.iter().all(|it| rules.member_is_active(of(it.0).state, at));
        let all_live = isr.iter().all(|it| rules.member_epoch_is_current(it.1, of(it.0).epoch, at));
        choose!(self, p = self.proposal(*leader_epoch, *partition_epoch, isr));
        choose!(self, sender_lives = of(*from).epoch == *broker_epoch, all_active = all_active);
        choose!(self, sender_leads = image.leader == Some(*from), all_live = all_live);
        choose!(self, sender_is_member = is_member && isr.iter().all(|it| image.is_replica(it.0)));
    }

    /// Takes the step `elect_by_logs`, trying each replica as the base.
    fn elect_by_logs(&mut self, edge: &Edge<'_, '_>, old: &Image, new: &Image) -> Followed {
        let leader = edge.before.broker(new.leader.expect("a leader is elected"));
        let deleted = self.log_below(leader, leader.log_start)?;
        let mut taken = Ok(());
        for base in self.nodes() {
            self.choose_record(old, new);
            taken = take!(self, elect_by_logs, n_base = base, x_deleted = deleted);
            if taken.is_ok() {
                break;
            }
        }
        taken
    }
}

fn is_accepted(edge: &Edge<'_, '_>) -> bool {
    let mut sent = edge.outcome.sent.iter().map(|it| &*it.message);
    sent.any(|it| matches!(it, Message::AlterPartitionAnswer { error: 0 | NEW_LEADER_ELECTED, .. }))
}
