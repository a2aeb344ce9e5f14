//! The model's election by logs in real numbers (Y2 to Y8).

use std::collections::{BTreeMap, BTreeSet};

use klog::controller::LogReport;
use klog::replica::io::{BrokerState, MetadataImage};
use klog::types::{BrokerId, Offset};
use klog_model::recovery::{self, Holding, Standing};
use klog_trace::Image;

use super::window::Window;

/// What a controller remembers for it.
#[derive(Clone, Default)]
pub struct Election {
    last_known_elr: BTreeSet<BrokerId>,
    reports: BTreeMap<BrokerId, LogReport>,
    /// The model never has both unclean elections and those by logs, so Y6's exception is here.
    has_forked: bool,
}

impl Election {
    /// Y2, Y4, after a step of the model's controller.
    pub fn update(&mut self, [before, after]: [&Image; 2], is_unclean: bool, window: &mut Window) {
        let known = window.nodes(&self.last_known_elr);
        let known = recovery::last_known_elr(known, before, after).filter(|_| !is_unclean);
        self.last_known_elr = known.map(|node| window.broker(node)).collect();
        self.has_forked =
            (self.has_forked || is_unclean) && after.isr.len() < after.replica_count().into();
        self.reports.retain(|id, _| after.leader.is_none() && after.is_active(window.node(*id)));
    }

    /// Takes a report, and returns whom the model then elects.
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
            return Err(format!("this report does not count in {}", super::json(image)));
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

    /// One record of the model stands for each stretch in which no log ends or begins an epoch.
    fn epochs_of(&self, log: &LogReport) -> Vec<Option<i32>> {
        let bounds =
            self.reports.values().flat_map(|it| it.epochs.iter().map(|it| it.1).chain([it.leo]));
        let starts: BTreeSet<Offset> = bounds.chain([Offset(0)]).collect();
        let epoch = |start: &Offset| Some(log.epochs.iter().rfind(|it| it.1 <= *start)?.0.0);
        starts.range(..log.leo).map(epoch).collect()
    }

    /// Y8: to the model an operator's election is unclean, and any reported log may lead.
    pub fn may_be_forced(&self, leader: BrokerId) -> bool {
        self.reports.contains_key(&leader)
    }
}
