//! What a broker tells the controller. It repeats a report until the metadata shows its effect.
//!
//! So a report is no message in the network, but follows from the broker's state. In order of
//! precedence, a broker reports:
//!
//! 1. its objection to its leader or to its own election (rules W1 to W3);
//! 2. its log end, if it is elected and waits for the start of its epoch (rule EP1);
//! 3. its whole log, if it knows that there is no leader (rule Y4);
//! 4. that the partition has committed records, if it leads (rule W3).

use klog_trace::BrokerView;
use klog_trace::action::Node;
use klog_trace::checks::Report;

use super::{awaits_start, leaderless_epoch, leo};
use crate::node::LogReport;

/// Returns the report that is on its way from this broker, if there is one.
pub fn report(broker: &BrokerView) -> Option<Report> {
    // A broker without a role sends nothing, but a report from before its death may still arrive.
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

    let has_unreported_records = hw > 0 && !broker.checks?.had_records;
    (has_unreported_records && broker.leads().is_some()).then_some(Report::Records { epoch })
}

/// Describes the log for an election, once the broker knows that there is no leader (rule Y4).
pub fn log_report(me: Node, broker: &BrokerView) -> Option<LogReport> {
    let Report::Log { epoch, log, hw } = report(broker)? else { return None };
    let epochs = log.into_iter().map(|epoch| epoch.map(i32::from)).collect();
    Some(LogReport { replica: me, leader_epoch: epoch, epochs, hw })
}
