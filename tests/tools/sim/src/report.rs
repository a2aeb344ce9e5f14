//! What a run has counted and found.

use std::ops::AddAssign;

use serde::Serialize;

/// The name of the schedule file in a run's folder.
pub const SCHEDULE_FILE: &str = "schedule.jsonl";
/// The subfolder of a run that holds the process logs for `conform accept`.
pub const PROCESS_LOGS: &str = "process-logs";

/// The kinds of finding, the most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// An acknowledged record is not in a leader's log.
    Lost,
    /// Clients saw an anomaly.
    Anomaly,
    /// The model does not allow an event.
    Unexplained,
    /// A broker exited on an assertion or an error that no injected fault explains.
    BrokerFailed,
    /// The healed cluster did not recover.
    Stalled,
}

/// Something that went wrong in a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Finding {
    pub kind: Kind,
    pub text: String,
}

/// Defines the struct `Counts`, and `+=` for it. Each entry is a field with its doc comment. For
/// example, `kills,` becomes the field `pub kills: u64`, and `self.kills += other.kills`.
macro_rules! counts {
    ($($(#[$doc:meta])* $field:ident,)*) => {
        /// The event counts of one run, or their sum over many.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
        #[expect(missing_docs, reason = "the names say it")]
        pub struct Counts {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl AddAssign for Counts {
            fn add_assign(&mut self, other: Self) {
                $(self.$field += other.$field;)*
            }
        }
    };
}

counts! {
    /// Events that the model allows. This is 0 if the model rejects any event of the run.
    events,
    /// Leader elections, as the model counts them.
    elections,
    records_sent,
    /// Records acknowledged with acks=all.
    records_acknowledged,
    records_polled,
    /// Acknowledged records that were lost.
    records_lost,
    /// Brokers killed with SIGKILL, not counting power losses and the end of a run.
    kills,
    power_losses,
    /// Records that power losses removed from logs.
    records_cut,
    pauses,
    shutdowns,
    /// Brokers that exited because a write failed.
    full_disks,
    /// Brokers that exited because a flush failed.
    failed_flushes,
    /// The times that a simulated broker was stuck, and stepped aside.
    steps_aside,
    /// Steps that cut a network link, held back its traffic, or slowed it down.
    link_faults,
    min_isr_changes,
    /// Retries of an idempotent producer that were acknowledged at their original offset.
    retries,
    /// DeleteRecords requests to a leader.
    deletions,
    /// Acknowledged offset commits.
    offset_commits,
}

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Report {
    pub counts: Counts,
    /// The findings, the most serious first. A run that passed has none.
    pub findings: Vec<Finding>,
}

impl Report {
    /// Adds a finding if acknowledged records were lost. The model allows such a loss after more
    /// failures than replication tolerates, but no generated run should have that many failures.
    pub(crate) fn note_losses(&mut self, lost: u64) {
        if lost > 0 {
            let why = format!("{lost} acknowledged records are lost");
            let text =
                format!("every step is valid, but the run is outside the guarantee, and {why}");
            self.findings.push(Finding { kind: Kind::Unexplained, text });
            self.findings.sort_by_key(|finding| finding.kind);
        }
    }
}
