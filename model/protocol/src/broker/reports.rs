//! What a broker tells the controller. It repeats a report until the metadata shows its effect.

use klog_terms::BrokerView;
use klog_terms::action::Node;
use klog_terms::checks::Report;

use super::{awaits_start, leaderless_epoch, leo};
use crate::node::LogReport;

/// Returns the report that is on its way from this broker, if there is one.
#[doc(hidden)]
pub fn report(broker: &BrokerView) -> Option<Report> {
    let Some(epoch) = broker.role.epoch() else { return broker.late_report.as_deref().cloned() };
    let hw = broker.hw;
    let epochs = || broker.records().map(|(_, record)| record.epoch);
    if let Some(grounds) = broker.objection {
        return Some(Report::Objection { epoch, grounds });
    }
    if awaits_start(broker) {
        return Some(Report::LogEnd { epoch, last_epoch: epochs().last(), leo: leo(broker), hw });
    }
    if leaderless_epoch(broker).is_some() {
        let mut log = vec![None; broker.log_start.into()];
        log.extend(epochs().map(Some));
        return Some(Report::Log { epoch, log, hw });
    }
    let is_news = hw > 0 && !broker.checks?.had_records;
    (is_news && broker.leads().is_some()).then_some(Report::Records { epoch })
}

/// Describes the log for an election, once the broker knows that there is no leader (rule Y4).
pub fn log_report(me: Node, broker: &BrokerView) -> Option<LogReport> {
    let Report::Log { epoch, log, hw } = report(broker)? else { return None };
    let epochs = log.into_iter().map(|epoch| epoch.map(i32::from)).collect();
    Some(LogReport { replica: me, leader_epoch: epoch, epochs, hw })
}
