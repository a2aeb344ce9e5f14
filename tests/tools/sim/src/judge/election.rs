//! Runs the model's election by logs on real offsets and epochs (rules Y2 to Y9, W3, W6 to W10), to
//! predict whom the real controller elects.
//!
//! The *accused* is the leader that an objection has deposed. A replica's *standing* says whether
//! it was the last leader, was in the last known ELR, or is an *outsider*. A *holding* is its
//! standing with its log.
//!
//! The model's logs have one record for each range between two *boundaries*, which are the offsets
//! that matter in the election.

use std::collections::{BTreeMap, BTreeSet};

use klog::controller::LogReport;
use klog::replica::io::{BrokerState, MetadataImage, PartitionImage};
use klog::types::{BrokerId, Epoch, Offset};
use klog_model::rules::dispute::{self, ReportedLog};
use klog_model::rules::recovery::{self, Holding, Standing};
use klog_model::rules::starts::{Starts, Tail};
use klog_trace::action::Node;
use klog_trace::checks::Horizon;
use klog_trace::{Elections, Image};

use super::history::{Dispute, History};
use super::window::Window;

/// The controller's state for electing a leader by comparing the replicas' logs.
#[derive(Clone)]
pub struct Election {
    last_known_elr: BTreeSet<BrokerId>,
    /// The replicas whose logs count as outsiders', because they are backups (rule W10).
    restored: BTreeSet<BrokerId>,
    reports: BTreeMap<BrokerId, LogReport>,
    /// Whether an unclean election has happened since the ISR was last full. If so, the election
    /// ignores an empty log, unless it belongs to the last leader or the last known ELR (rule Y6).
    /// The model lacks this exception, because it never combines unclean elections with elections
    /// that compare logs.
    pub has_forked: bool,
    pub starts: Starts<Epoch, Offset>,
    /// The replicas whose reported logs only an operator may elect (rules EP5, EP6).
    need_operator: BTreeSet<BrokerId>,
}

impl Default for Election {
    fn default() -> Self {
        let kept = Elections::USUAL.kept_starts.get().into();
        Self {
            last_known_elr: BTreeSet::new(),
            restored: BTreeSet::new(),
            reports: BTreeMap::new(),
            has_forked: false,
            starts: Starts { entries: Vec::new(), kept, horizon: None },
            need_operator: BTreeSet::new(),
        }
    }
}

impl Election {
    /// Updates the last known ELR and the reports after a controller step (rules Y2, Y4).
    pub fn update(&mut self, before: &Image, after: &Image, is_unclean: bool, window: &mut Window) {
        // The last known ELR has the replicas that left both the ISR and the ELR since the ISR last
        // had its minimum size. Each had every committed record, but may have lost its tail.
        let known = window.nodes(&self.last_known_elr);
        let known = recovery::last_known_elr(known, before, after);
        if is_unclean {
            self.last_known_elr.clear();
        } else {
            self.last_known_elr = known.map(|node| window.broker(node)).collect();
        }

        let is_isr_full = after.isr.len() >= after.replica_count().into();
        self.has_forked = (self.has_forked || is_unclean) && !is_isr_full;
        // A backup counts in full again once it is in the ISR. A report expires with an election,
        // or when its sender stops being active.
        self.restored.retain(|id| !after.isr.contains(&window.node(*id)));
        self.reports.retain(|id, _| after.leader.is_none() && after.is_active(window.node(*id)));
    }

    /// Forgets which replicas have had every committed record (rule W5).
    pub fn distrust(&mut self) {
        self.last_known_elr.clear();
    }

    /// Forgets the starts, which may stem from a wrong log (rule W5).
    pub fn distrust_starts(&mut self) {
        self.starts.entries.clear();
        self.starts.horizon = self.starts.horizon.map(|_| Horizon::default());
    }

    /// Enables rules EP4 to EP6. A full list of starts may have forgotten earlier ones.
    pub fn keep_starts(&mut self, kept: usize) {
        let mut horizon = Horizon::default();
        if self.starts.entries.len() >= self.starts.kept {
            let (oldest, _) = self.starts.entries[0];
            horizon.oldest = oldest;
        }
        self.starts.kept = kept;
        self.starts.horizon = Some(horizon);
    }

    /// Whether an unclean election has chosen a leader whose epoch has no start yet (rule EP6).
    pub fn is_choice_pending(&self, history: History) -> bool {
        let has_not_begun = history.begun.is_some_and(|(begun, _)| begun < history.unclean_epoch);
        self.starts.horizon.is_some() && has_not_begun
    }

    pub fn note_restored(&mut self, broker: BrokerId) {
        self.restored.insert(broker);
    }

    /// Records a log report, and returns the leader that the model then elects, if any.
    pub fn report(
        &mut self,
        report: &LogReport,
        image: &MetadataImage,
        history: Option<History>,
    ) -> Result<Option<BrokerId>, String> {
        let partition = &image.partition;
        let is_sender_active = image.brokers.get(&report.broker).is_some_and(|sender| {
            sender.epoch == report.broker_epoch && sender.state == BrokerState::Active
        });
        let is_current =
            partition.leader.is_none() && partition.leader_epoch == report.leader_epoch;
        if !is_sender_active || !is_current || !partition.replicas.contains(&report.broker) {
            return Err(format!("this log report is not valid in {}", super::json(image)));
        }
        let dispute = history.and_then(|history| history.dispute);
        // `committed` has the reported log start and high watermark.
        if dispute.is_some() && report.committed.is_none() {
            return Err("a report in a dispute needs a log start and a high watermark".to_owned());
        }

        self.store_report(report.clone(), history.unwrap_or_default().unclean_epoch);
        // After a false alarm the deposed leader is elected again, without waiting for the others.
        if let Some(dispute) = dispute
            && self.refutes(dispute)
        {
            return Ok(Some(dispute.accused));
        }

        // There are two election rules. The newer one applies in a dispute, and to every election
        // from metadata version 4 on, which is when `begun` is set. `None` means that nobody is
        // elected yet.
        let elected = match history {
            Some(history) if history.begun.is_some() || dispute.is_some() => {
                // An ELR member can still be elected cleanly. After an unclean election, the logs
                // are not compared until its winner's start is recorded (rule EP6).
                let must_wait = !partition.elr.is_empty() || self.is_choice_pending(history);
                if must_wait {
                    None
                } else {
                    self.winner_among_all_reports(history, &partition.replicas)
                }
            }
            _ => self.leader_by_logs(partition, history.is_some()),
        };
        let Some(node) = elected else { return Ok(None) };

        // In this file, the model's node n is the nth replica. If the partition has had records, a
        // log that ends at offset 0 has lost them, so it cannot win (rule W3).
        let leader = partition.replicas[usize::from(node) - 1];
        let had_records = history.is_some_and(|history| history.had_records);
        if had_records && self.reports[&leader].leo == Offset(0) {
            return Ok(None);
        }
        Ok(Some(leader))
    }

    /// Whether the accused leader's own process has reported the record that it is said to lack
    /// (rule W8).
    pub fn refutes(&self, dispute: Dispute) -> bool {
        let Some(log) = self.deposed_leaders_log(dispute) else { return false };
        let Some((epoch, end)) = dispute.lacks else { return false };
        let boundaries = self.boundaries([end]);
        reported_log(1, log, &boundaries).has((epoch.0, rank(&boundaries, end)))
    }

    fn deposed_leaders_log(&self, dispute: Dispute) -> Option<&LogReport> {
        self.reports.get(&dispute.accused).filter(|log| log.broker_epoch == dispute.broker_epoch)
    }

    /// Keeps the part of a reported log that counts (rules EP2, EP5, EP6).
    fn store_report(&mut self, mut log: LogReport, unclean_epoch: Epoch) {
        let (start, hw) = log.committed.unwrap_or_default();
        let last_epoch = log.epochs.last().map(|(epoch, _)| *epoch);
        // The log counts only up to the start of any later epoch. For example, it ends at 9 in
        // epoch 1, and epoch 2 started at 6. That leader lacked the offsets 6 to 8, so they are
        // left out. If that would cut committed records, the log counts in full, unless an unclean
        // election has given them up. Only an operator may elect a log that is cut in that way, or
        // is older than the starts.
        let counted = self.starts.count(Tail { last_epoch, leo: log.leo, hw }, unclean_epoch);
        log.leo = counted.end.max(start);
        log.epochs.retain(|(_, start)| *start < log.leo);

        if counted.needs_operator {
            self.need_operator.insert(log.broker);
        } else {
            self.need_operator.remove(&log.broker);
        }
        self.reports.insert(log.broker, log);
    }

    /// Runs the model's election, once every replica has reported (rules EP3, W6, W7).
    fn winner_among_all_reports(&self, history: History, replicas: &[BrokerId]) -> Option<Node> {
        let lacks = history.dispute.and_then(|dispute| dispute.lacks);
        let reused = history.begun.map(|_| history.reused);
        let lacked_end = lacks.map(|(_, end)| end);
        let boundaries =
            self.boundaries([history.deletable, lacked_end, reused].into_iter().flatten());

        // Describe the election to the model, with each offset replaced by its rank.
        let mut election = dispute::Election::default();
        if let Some(dispute) = history.dispute {
            let (accused, _) = (1..).zip(replicas).find(|(_, id)| **id == dispute.accused)?;
            election.accused = accused;
            election.epoch = self.deposed_leaders_log(dispute).map(|_| dispute.epoch.0);
        }
        election.lacks = lacks.map(|(epoch, end)| (epoch.0, rank(&boundaries, end)));
        election.reused = reused.map(|offset| rank(&boundaries, offset));
        election.deletable = history.deletable.map(|offset| rank(&boundaries, offset));
        election.first_started = self.starts.entries.first().map(|(epoch, _)| epoch.0);
        if let Some(horizon) = self.starts.horizon {
            election.horizon.oldest = horizon.oldest.0;
            election.horizon.chosen = horizon.chosen.map(|epoch| epoch.0);
        }
        election.unclean_epoch = history.unclean_epoch.0;
        election.has_forked = self.has_forked;

        let mut logs = Vec::new();
        for (node, id) in (1..).zip(replicas) {
            let log = reported_log(node, self.reports.get(id)?, &boundaries);
            logs.push(log.needing_operator(self.need_operator.contains(id)));
        }
        // The longest log wins that has the disputed record, and whose election loses nothing that
        // must be kept of another log.
        election.elects(&logs)
    }

    /// Runs the model's election by logs. Rule Y9 applies only to a safeguarded partition.
    fn leader_by_logs(&self, partition: &PartitionImage, is_safeguarded: bool) -> Option<Node> {
        let boundaries = self.boundaries([]);
        let mut holdings = Vec::new();
        for (node, id) in (1..).zip(&partition.replicas) {
            let standing = self.standing_of(*id, partition);
            let ignores_empty_log = self.has_forked && standing == Standing::Outside;
            match self.reports.get(id) {
                Some(log) if ignores_empty_log && log.epochs.is_empty() => {}
                Some(log) => {
                    holdings.push(Holding::new(node, standing, epochs_of(log, &boundaries)));
                }
                // The election waits for a missing report, since that log may have the last copy of
                // a record.
                None if recovery::awaits(standing) => return None,
                None => {}
            }
        }

        // A last leader that runs on a backup has been counted as an outsider. It also stays the
        // last leader, but with an empty log.
        let is_restored_last_leader =
            |id| partition.last_leader == Some(id) && self.restored.contains(&id);
        let mut replicas = (1..).zip(&partition.replicas);
        if let Some((node, _)) = replicas.find(|(_, id)| is_restored_last_leader(**id)) {
            holdings.push(Holding::new(node, Standing::LastLeader, vec![]));
        }

        // An ELR member can still be elected cleanly.
        if !partition.elr.is_empty() {
            return None;
        }
        // The longest log that continues the last leader's wins, unless two candidates diverge. It
        // is in doubt if another log has deleted the records that would show whether the two agree.
        let elected = recovery::elects(&holdings)?;
        let is_in_doubt = is_safeguarded && recovery::may_diverge_unseen(&holdings, elected);
        (!is_in_doubt).then_some(elected)
    }

    /// Returns how much a replica's log counts in an election by logs.
    fn standing_of(&self, replica: BrokerId, partition: &PartitionImage) -> Standing {
        if self.restored.contains(&replica) {
            Standing::Outside
        } else if partition.last_leader == Some(replica) {
            Standing::LastLeader
        } else if self.last_known_elr.contains(&replica) {
            Standing::LastKnownElr
        } else {
            Standing::Outside
        }
    }

    /// Splits the offsets into ranges, each of which becomes one record of the model. A range
    /// starts at each of `others`, and at every offset in a report.
    fn boundaries(&self, others: impl IntoIterator<Item = Offset>) -> BTreeSet<Offset> {
        let mut boundaries: BTreeSet<Offset> = others.into_iter().chain([Offset(0)]).collect();
        for log in self.reports.values() {
            boundaries.extend(log.epochs.iter().map(|(_, start)| *start));
            boundaries.insert(log.leo);
            if let Some((log_start, hw)) = log.committed {
                boundaries.extend([log_start, hw]);
            }
        }
        boundaries
    }

    /// The report of this broker. An operator may elect any broker that has sent one, since the
    /// model treats that election as unclean (rule Y8).
    pub fn report_of(&self, broker: BrokerId) -> Option<&LogReport> {
        self.reports.get(&broker)
    }
}

/// Returns the model's offset for a real one, which is the number of ranges below it.
fn rank(boundaries: &BTreeSet<Offset>, offset: Offset) -> usize {
    boundaries.range(..offset).count()
}

/// Converts a reported log to a log of the model, given as the epoch of each record.
fn epochs_of(log: &LogReport, boundaries: &BTreeSet<Offset>) -> Vec<Option<i32>> {
    let epoch_at = |offset: &Offset| {
        let (epoch, _) = log.epochs.iter().rfind(|(_, start)| start <= offset)?;
        Some(epoch.0)
    };
    boundaries.range(..log.leo).map(epoch_at).collect()
}

fn reported_log(node: Node, log: &LogReport, boundaries: &BTreeSet<Offset>) -> ReportedLog {
    let (start, hw) = log.committed.unwrap_or_default();
    let holding = Holding::new(node, Standing::Outside, epochs_of(log, boundaries));
    ReportedLog::new(holding, rank(boundaries, start), rank(boundaries, hw))
}
