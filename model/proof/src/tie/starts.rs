//! Maps the model's reports to the controller, and its use of epoch starts, to steps of the
//! specification.
//!
//! The *valid* part of a log is the prefix that the recorded starts do not contradict.

use klog_model::broker::log_report;
use klog_model::controller::starts::count;
use klog_search::system::state::{State, StateExt as _};
use klog_trace::action::Node;
use klog_trace::checks::History;
use klog_trace::{BrokerView, Image};

use super::Edge;
use super::twin::{Followed, Twin, or_none};

/// What a broker has reported for an election.
struct Reported {
    log: i32,
    hw: i32,
}

impl Twin<'_> {
    /// Records the newest epoch start of the image.
    pub(super) fn record_start(&mut self, new: &Image) -> Followed {
        let start = new.epoch_starts.last().map_or(0, |start| i32::from(start.offset));
        take!(self, record_start, x = self.below(get!(self, report_log()), start))
    }

    /// Forgets old starts, if the horizon has moved. In the model, that is a part of another step
    /// of the controller.
    pub(super) fn forget_starts(&mut self, new: &Image) -> Followed {
        let Some(History { horizon, .. }) = new.history else { return Ok(()) };
        let is_unchanged = get!(self, oldest()) == i32::from(horizon.oldest)
            && get!(self, chosen()) == or_none(horizon.chosen);
        if is_unchanged {
            return Ok(());
        }
        take!(self, forget_starts, e = horizon.oldest)
    }

    /// Sends a leader's report that the partition has had records. It carries the log's first
    /// record. A broker that has died has sent its report before.
    pub(super) fn report_records(&mut self, m: Node, broker: &BrokerView) -> Followed {
        if broker.leads().is_none() {
            return Ok(());
        }
        take!(self, report_records, m = m, x = self.log_below(broker, 1)?)
    }

    /// Elects broker `m` by comparing the valid parts of the reported logs.
    pub(super) fn elect_valid_log(&mut self, edge: &Edge<'_, '_>, m: Node) -> Followed {
        let valid_part = |n| self.below(self.reported(n).log, self.valid_end(edge.before, n));
        let valid_parts: Vec<i32> = self.nodes().map(valid_part).collect();

        // The step needs three prefixes of the winner's log: up to its valid end, its HW and its
        // log start. The specification has no offsets, so it is given each of these as a log, and
        // its guards check their lengths. `valid` is the table of every broker's valid part.
        let Reported { log, hw } = self.reported(m);
        choose!(self, x_cut = self.below(log, self.valid_end(edge.before, m)));
        choose!(self, x_shown = self.below(log, hw));
        choose!(self, x_deleted = self.below(log, get!(self, log_start(m))));
        take!(self, elect_valid_log, valid = self.machine.tables.intern(&valid_parts))
    }

    /// Returns a broker's current log and HW, or those that it reported before it died.
    fn reported(&self, n: Node) -> Reported {
        if get!(self, is_late(n)) == 1 {
            Reported { log: get!(self, late_log(n)), hw: get!(self, late_hw(n)) }
        } else {
            Reported { log: get!(self, log(n)), hw: get!(self, hw(n)) }
        }
    }

    /// Returns the part of a log below this offset.
    fn below(&self, log: i32, end: i32) -> i32 {
        self.prefixes(log).find(|prefix| get!(self, length(*prefix)) <= end).unwrap_or(0)
    }

    /// Returns the valid end of a broker's reported log, as the model computes it.
    fn valid_end(&self, state: &State<'_>, n: Node) -> i32 {
        let Some(report) = log_report(n, state.broker(n)) else { return 0 };
        count(&self.actor, &state.controller().image, &report).end.into()
    }
}
