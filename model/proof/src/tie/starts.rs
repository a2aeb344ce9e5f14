//! Maps the model's reports to the controller, and its use of epoch starts, to steps of the
//! specification.

use klog_protocol::broker::log_report;
use klog_protocol::rules::starts::Tail;
use klog_search::system::state::{State, StateExt as _};
use klog_terms::action::Node;
use klog_terms::{BrokerView, Image};

use super::Edge;
use super::twin::{Followed, Twin};

impl Twin<'_> {
    pub(super) fn record_start(&mut self, new: &Image) -> Followed {
        let start = new.epoch_starts.last().map_or(0, |start| i32::from(start.offset));
        // The model has too few epochs to forget starts, unless the log contradicts them.
        let (last, last_started) = (get!(self, report_last()), get!(self, last_started()));
        if (0..last_started).contains(&last) && get!(self, limit(last)) < start {
            choose!(self, e_forgotten = last_started);
        }
        take!(self, record_start, x = self.below(get!(self, report_log()), start))
    }

    /// Sends a leader's report. A broker that has died has sent its report before.
    pub(super) fn report_records(&mut self, m: Node, broker: &BrokerView) -> Followed {
        if broker.leads().is_none() {
            return Ok(());
        }
        take!(self, report_records, m = m, x = self.log_below(broker, 1)?)
    }

    pub(super) fn elect_valid_log(&mut self, edge: &Edge<'_, '_>, m: Node) -> Followed {
        let valid_part = |n| self.below(self.told(n).0, valid_end(edge.before, n).into());
        let valid: Vec<i32> = self.nodes().map(valid_part).collect();
        let (log, hw) = self.told(m);
        choose!(self, x_shown = self.below(log, hw));
        choose!(self, x_deleted = self.below(log, get!(self, log_start(m))));
        take!(self, elect_valid_log, valid = self.machine.tables.number(&valid))
    }

    /// Returns the log and the HW that a broker has reported for an election.
    fn told(&self, n: Node) -> (i32, i32) {
        if get!(self, is_late(n)) == 1 {
            return (get!(self, late_log(n)), get!(self, late_hw(n)));
        }
        (get!(self, log(n)), get!(self, hw(n)))
    }

    /// Returns the part of a log below this offset.
    fn below(&self, log: i32, end: i32) -> i32 {
        self.prefixes(log).find(|prefix| get!(self, length(*prefix)) <= end).unwrap_or(0)
    }
}

/// Returns the valid end of a broker's reported log, as the model computes it.
fn valid_end(state: &State<'_>, n: Node) -> u8 {
    let Some(report) = log_report(n, state.broker(n)) else { return 0 };
    let starts = state.controller().image.epoch_starts.iter();
    let starts: Vec<_> = starts.map(|start| (i32::from(start.epoch), start.offset)).collect();
    let last_epoch = report.epochs.last().copied().flatten();
    Tail { last_epoch, leo: report.epochs.len() as u8, hw: report.hw }.valid_end(&starts)
}
