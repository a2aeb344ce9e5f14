//! Runs the model's *election by logs* on real offsets and epochs (rules Y2 to Y8). When the ISR
//! and ELR are empty, the replicas report their logs, and the controller compares them to pick a
//! leader.

use std::collections::{BTreeMap, BTreeSet};

use klog::controller::LogReport;
use klog::replica::io::{BrokerState, MetadataImage};
use klog::types::{BrokerId, Offset};
use klog_model::open::protocol::rules::recovery::{self, Holding, Standing};
use klog_trace::open::Image;

use super::window::Window;

/// The controller's state for electing a leader by comparing the replicas' logs.
#[derive(Clone, Default)]
pub struct Election {
    last_known_elr: BTreeSet<BrokerId>,
    reports: BTreeMap<BrokerId, LogReport>,
    /// Whether an unclean election has happened since the ISR was last full. If so, the election
    /// ignores an empty log, unless it belongs to the last leader or the last known ELR (rule Y6).
    /// The model lacks this exception, because it never combines unclean elections with elections
    /// that compare logs.
    has_forked: bool,
}

impl Election {
    /// Updates the last known ELR and the reports after a controller step (rules Y2, Y4).
    pub fn update(&mut self, [before, after]: [&Image; 2], is_unclean: bool, window: &mut Window) {
        let known = window.nodes(&self.last_known_elr);
        let known = recovery::last_known_elr(known, before, after).filter(|_| !is_unclean);
        self.last_known_elr = known.map(|node| window.broker(node)).collect();
        self.has_forked =
            (self.has_forked || is_unclean) && after.isr.len() < after.replica_count().into();
        self.reports.retain(|id, _| after.leader.is_none() && after.is_active(window.node(*id)));
    }

    /// Records a log report, and returns the leader that the model then elects, if any.
    pub fn report(
        &mut self,
        report: &LogReport,
        image: &MetadataImage,
    ) -> Result<Option<BrokerId>, String> {
        let (partition, registered) = (&image.partition, image.brokers.get(&report.broker));
        let counts = registered
            .is_some_and(|it| (it.epoch, it.state) == (report.broker_epoch, BrokerState::Active))
            && (partition.leader, partition.leader_epoch) == (None, report.leader_epoch)
            && partition.replicas.contains(&report.broker);
        if !counts {
            return Err(format!("this log report is not valid in {}", super::json(image)));
        }
        self.reports.insert(report.broker, report.clone());
        let mut holdings = Vec::new();
        for (node, id) in (1..).zip(&partition.replicas) {
            let standing = match () {
                () if partition.last_leader == Some(*id) => Standing::LastLeader,
                () if self.last_known_elr.contains(id) => Standing::LastKnownElr,
                () => Standing::Outside,
            };
            match self.reports.get(id) {
                Some(log)
                    if self.has_forked
                        && standing == Standing::Outside
                        && log.epochs.is_empty() => {}
                Some(log) => holdings.push(Holding::new(node, standing, self.epochs_of(log))),
                None if recovery::awaits(standing) => return Ok(None),
                None => {}
            }
        }
        let elected = recovery::elects(&holdings).filter(|_| partition.elr.is_empty());
        Ok(elected.map(|node| partition.replicas[usize::from(node) - 1]))
    }

    /// Converts a reported log to a log of the model, given as the epoch of each record. The
    /// offsets are split into ranges at every epoch start and LEO of any reported log. Each range
    /// becomes one record.
    fn epochs_of(&self, log: &LogReport) -> Vec<Option<i32>> {
        let bounds =
            self.reports.values().flat_map(|it| it.epochs.iter().map(|it| it.1).chain([it.leo]));
        let starts: BTreeSet<Offset> = bounds.chain([Offset(0)]).collect();
        let epoch = |start: &Offset| Some(log.epochs.iter().rfind(|it| it.1 <= *start)?.0.0);
        starts.range(..log.leo).map(epoch).collect()
    }

    /// Whether an operator may elect this broker (rule Y8). The model treats that election as
    /// unclean, so any broker that has reported its log may lead.
    pub fn may_be_forced(&self, leader: BrokerId) -> bool {
        self.reports.contains_key(&leader)
    }
}
