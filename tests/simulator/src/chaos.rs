//! Real broker processes under faults, judged by their clients and by the model.
//!
//! | file | job |
//! |---|---|
//! | `schedule.rs` | the steps of a run, and their file |
//! | `episodes.rs` | the schedule of a seed |
//! | `run.rs` | executes the steps, heals the cluster, and reads everything back |
//! | `cluster.rs`, `process.rs` | the supervisor, and a broker as its child |
//! | `proxy.rs`, `power.rs` | the network between brokers, and what a power loss does to a log |
//!
//! The clients and the judge of their responses are those of the simulator.

mod cluster;
mod episodes;
mod power;
mod process;

mod run;
mod schedule;

pub use episodes::{generate, generate_only};
pub use process::{Launcher, serve};
pub use schedule::{Flow, Lane, Schedule, Step};

use std::fs;
use std::io;
use std::ops::AddAssign;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;

use crate::judge::judge;
use crate::reach::Reach;
use cluster::Cluster;
use run::Run;

/// The name of the schedule file in a run's folder.
pub const SCHEDULE_FILE: &str = "schedule.jsonl";
/// The subfolder of a run that holds the process logs for `conform accept`.
pub const PROCESS_LOGS: &str = "process-logs";

/// A topic with min ISR 2 that is never flushed.
const STEADY: &str = "t0";
/// A topic with `flush.messages=1`, whose min ISR changes. It loses nothing in a power loss.
const FLUSHED: &str = "t1";

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The command that starts a broker process.
    pub launcher: Launcher,
    /// How long a healed cluster may take to recover.
    pub patience: Duration,
    /// Multiplies every timeout and wait, to allow for brokers that are slow or share a core.
    pub slowdown: u8,
}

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

/// Runs a schedule in an empty folder, and checks the responses that clients got.
///
/// Afterwards the folder holds the schedule and the brokers' settings, data and process logs. After
/// a finding it also holds the client histories. No process is left running, even after an error. A
/// misbehaving broker yields a finding, never an `Err`.
pub fn run(schedule: &Schedule, folder: &Path, options: &Options) -> io::Result<Report> {
    run_with_reach(schedule, folder, options).map(|(report, _)| report)
}

/// Like [`run()`], and also returns its *reach*: which of the planned kinds of failure really
/// happened, and whether any record was acknowledged.
pub fn run_with_reach(
    schedule: &Schedule,
    folder: &Path,
    options: &Options,
) -> io::Result<(Report, Reach)> {
    let folder = &folder.canonicalize()?;
    fs::write(folder.join(SCHEDULE_FILE), schedule.to_text())?;
    let mut run = Run::new(Cluster::new(schedule, folder, options)?);
    let report = run.go(schedule)?;

    if let Some(clients) = &run.clients
        && !report.findings.is_empty()
    {
        for (partition, history) in clients.histories() {
            fs::write(folder.join(format!("history-{partition}.txt")), history)?;
        }
    }
    Ok((report, run.reach.clone()))
}

impl Report {
    /// Adds the model's verdict on the process logs of the run in this folder.
    pub fn judge(&mut self, folder: &Path) {
        match judge(&folder.join(PROCESS_LOGS)) {
            Ok(allowed) => {
                self.counts.events = allowed.events;
                self.counts.elections = allowed.elections;
                self.note_losses(allowed.lost);
            }
            Err(error) => self.add(Kind::Unexplained, [error.to_string()]),
        }
    }

    /// Adds a finding if acknowledged records were lost. The model allows such a loss after more
    /// failures than replication tolerates, but no generated run should have that many failures.
    pub(crate) fn note_losses(&mut self, lost: u64) {
        let why = format!("{lost} acknowledged records are lost");
        let text = format!("every step is valid, but the run is outside the guarantee, and {why}");
        self.add(Kind::Unexplained, (lost > 0).then_some(text));
    }

    fn add(&mut self, kind: Kind, texts: impl IntoIterator<Item = String>) {
        self.findings.extend(texts.into_iter().map(|text| Finding { kind, text }));
        self.findings.sort_by_key(|finding| finding.kind);
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("plain data")
}
