//! What the real replicas tell the controller, even after they have died.
//!
//! A replica reports its log when there is no leader. It also reports an objection, its log end
//! once it is elected, and its first committed records. The real controller takes these three as a
//! `CheckInput`. A report is not queued in the network, but is read from the replica when a step
//! delivers it.

use klog::controller::{CheckInput, LogReport, RecoveryInput};
use klog::node::ControllerOutput;
use klog::types::Epoch;
use klog_trace::action::Node as Id;
use klog_trace::bounds::Interleaving;
use klog_trace::checks::Report;

use super::observe::{epoch, grounds, offset};
use super::{AdapterError, Cluster, Storage};

#[derive(Clone, Debug, Hash)]
pub(super) enum SentReport {
    Check(CheckInput),
    Log(LogReport),
    /// Nothing, from a broker that has no replica in this epoch. The model's broker reports an
    /// empty log, which its controller ignores.
    Unassigned(Epoch),
}

impl SentReport {
    /// The report in the trace format.
    pub fn view(&self) -> Result<Box<Report>, AdapterError> {
        Ok(Box::new(match *self {
            Self::Check(CheckInput::Object(objection)) => Report::Objection {
                epoch: epoch(objection.leader_epoch)?,
                grounds: grounds(objection.grounds)?,
            },
            Self::Check(CheckInput::BeginEpoch { leader_epoch, log }) => Report::LogEnd {
                epoch: epoch(leader_epoch)?,
                last_epoch: log.last_epoch.map(epoch).transpose()?,
                leo: offset(log.leo)?,
                hw: offset(log.hw)?,
            },
            Self::Check(CheckInput::HasRecords { leader_epoch }) => {
                Report::Records { epoch: epoch(leader_epoch)? }
            }
            Self::Log(LogReport {
                leader_epoch,
                leo,
                ref epochs,
                committed: Some((_, hw)),
                ..
            }) => {
                // The real report has each epoch with its first offset, and a trace has the epoch
                // of each record. The epochs ascend, so each overwrites the tail of the one before.
                // The offsets below the log start stay `None`.
                let mut log = vec![None; offset(leo)?.into()];
                for &(record_epoch, start) in epochs {
                    log[offset(start)?.into()..].fill(Some(epoch(record_epoch)?));
                }
                Report::Log { epoch: epoch(leader_epoch)?, log, hw: offset(hw)? }
            }
            Self::Unassigned(leader_epoch) => {
                Report::Log { epoch: epoch(leader_epoch)?, log: vec![], hw: 0 }
            }
            _ => return Err(AdapterError::hidden(format!("it reports {self:?}"))),
        }))
    }
}

impl<D: Storage> Cluster<D> {
    /// The report that is on its way from this broker.
    fn report(&self, id: Id) -> Option<SentReport> {
        let Ok(node) = self.running(id) else {
            return self.brokers[usize::from(id) - 1].late_report.clone();
        };
        let replica = node.replica();

        // A replica reports nothing before its first metadata, and its log only while it has no
        // leader.
        let partition = replica.registration()?;

        if let Some(log) = LogReport::of(replica) {
            return Some(SentReport::Log(log));
        }
        if !partition.replicas.contains(&replica.id()) {
            return Some(SentReport::Unassigned(partition.leader_epoch));
        }
        CheckInput::of(replica).map(SentReport::Check)
    }

    /// Lets the report of a broker that is about to die arrive later.
    pub(super) fn delay_report(&mut self, id: Id) {
        if self.rule_set.has_epoch_starts() && self.interleaving == Interleaving::Full {
            self.broker(id).late_report = self.report(id);
        }
    }

    /// Sends the controller what a replica has to tell it: an objection, its first records, or
    /// the end of its log.
    pub(super) fn deliver_report(&mut self, id: Id) -> Result<(), AdapterError> {
        let is_news = match self.report(id) {
            Some(SentReport::Check(input)) => self.tell_controller(input),
            _ => false,
        };
        if !is_news {
            return Err(AdapterError::not_enabled(format!(
                "the controller has no news from b{id}"
            )));
        }
        Ok(())
    }

    /// Passes an input to the controller, and returns whether that changes it. The metadata is then
    /// published even if only the notices change, which each broker gets beside the image.
    pub(super) fn tell_controller(&mut self, input: CheckInput) -> bool {
        let before = self.controller.controller().clone();
        self.controller.check(input, &mut self.controller_out);
        let after = self.controller.controller();
        let has_changed = *after != before;
        if has_changed && self.controller_out.is_empty() {
            self.controller_out.push(ControllerOutput::Metadata(after.image()));
        }
        has_changed
    }

    /// Sends every replica's log report to the controller. The model reports and elects in
    /// one step, so the reports are dropped unless a leader is elected.
    pub(super) fn elect_by_logs(&mut self) -> Result<(), AdapterError> {
        if self.controller.controller().partition().leader.is_some() {
            return Err(AdapterError::not_enabled("the partition has a leader"));
        }
        let mut controller = self.controller.clone();
        for id in 1..=self.brokers() {
            if let Some(SentReport::Log(report)) = self.report(id) {
                controller.recover(RecoveryInput::Report(report), &mut self.controller_out);
            }
        }
        if controller.controller().partition().leader.is_some() {
            self.controller = controller;
        }
        Ok(())
    }

    /// Sends the controller this broker's log report, and then an operator's order to elect.
    pub(super) fn force_election(&mut self, id: Id) -> Result<(), AdapterError> {
        let not_enabled = AdapterError::not_enabled;
        let left = self.forced_elections.checked_sub(1);
        let left = left.ok_or_else(|| not_enabled("no forced election is left"))?;
        let Some(SentReport::Log(report)) = self.report(id) else {
            return Err(not_enabled("the broker has no log to report"));
        };

        // Work on a copy, so that an action that is not enabled leaves the controller unchanged.
        let mut controller = self.controller.clone();
        let mut out = Vec::new();
        controller.recover(RecoveryInput::Report(report), &mut out);
        if controller.controller().partition().leader.is_some() {
            return Err(not_enabled("the partition needs no operator"));
        }
        controller.recover(RecoveryInput::ElectAnyway, &mut out);
        if controller.controller().partition().leader.is_none() {
            return Err(not_enabled("the broker's report does not count"));
        }

        self.controller = controller;
        self.forced_elections = left;
        self.controller_out.extend(out);
        Ok(())
    }
}
