//! Real broker processes under faults, judged by their clients and by the model.
//!
//! | file | job |
//! |---|---|
//! | `schedule.rs` | the steps of a run, and their file |
//! | `episodes.rs` | the schedule of a seed |
//! | `run.rs` | takes the steps, heals, and reads everything back |
//! | `cluster.rs`, `process.rs` | the supervisor, and a broker as its child |
//! | `proxy.rs`, `power.rs` | the network between brokers, and what a power loss does to a log |
//! | `clients.rs`, `history.rs` | the clients, and the anomalies in what they were told |
//! | `retries.rs` | one more client: idempotent retries, deletions and offset commits |

mod clients;
mod cluster;
mod episodes;
mod history;
mod power;
mod process;
mod proxy;
mod retries;
mod run;
mod schedule;

pub use episodes::{generate, generate_only};
pub use process::{Launcher, serve};
pub use schedule::{Flow, Lane, Schedule, Step};

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::ops::AddAssign;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::Serialize;

use crate::judge::judge;
use cluster::Cluster;
use run::Run;

/// In a run's folder: its schedule.
pub const SCHEDULE_FILE: &str = "schedule.jsonl";
/// In a run's folder: the folder for `conform accept`.
pub const PROCESS_LOGS: &str = "process-logs";

/// A topic with min ISR 2 that is never flushed.
const STEADY: &str = "steady";
/// A topic with `flush.messages=1`, whose min ISR changes. A power loss takes nothing from it.
const FLUSHED: &str = "flushed";

/// How to run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Starts a broker.
    pub launcher: Launcher,
    /// How long a healed cluster may take to recover.
    pub patience: Duration,
    /// Every timer and wait is so many times as long, for brokers that are slow or share a core.
    pub slowdown: u8,
}

/// Who says that something is wrong, the most telling first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// An acknowledged record is not in a leader's log.
    Lost,
    /// Clients saw an anomaly.
    Anomaly,
    /// The model does not allow an event.
    Unexplained,
    /// A broker ended without a cause: an assertion, or an error of its own.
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

macro_rules! counts {
    ($($(#[$doc:meta])* $field:ident,)*) => {
        /// What happened in one run, or in many.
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
    /// That the model allows. A run with an unexplained event has none.
    events,
    /// As the model counts them.
    elections,
    records_sent,
    /// With acks=all.
    records_acknowledged,
    records_polled,
    /// Of those that were acknowledged.
    records_lost,
    /// SIGKILL, besides the power losses and the end of a run.
    kills,
    power_losses,
    /// From the logs, by power losses.
    records_cut,
    pauses,
    shutdowns,
    /// Brokers that ended because a write failed.
    full_disks,
    /// Brokers that ended because a flush failed.
    failed_flushes,
    /// Steps that cut, held or slowed links.
    link_faults,
    min_isr_changes,
    /// Of an idempotent producer, acknowledged at their first offset.
    retries,
    /// DeleteRecords requests to a leader.
    deletions,
    /// Acknowledged.
    offset_commits,
}

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Report {
    pub counts: Counts,
    /// The most telling first; none if the run has passed.
    pub findings: Vec<Finding>,
}

/// Runs a schedule in an empty folder, and checks what the clients were told. The folder then has
/// the schedule, the brokers' settings, data and process logs, and after a finding the clients'
/// histories. No process is left, also after an error, which is never a broker's fault.
pub fn run(schedule: &Schedule, folder: &Path, options: &Options) -> io::Result<Report> {
    let folder = &folder.canonicalize()?;
    fs::write(folder.join(SCHEDULE_FILE), schedule.to_text())?;
    let mut run = Run::new(Cluster::new(schedule, folder, options)?);
    run.go(schedule)?;
    let report = Report::of(&run);
    for partition in run.clients.partitions.iter().filter(|_| !report.findings.is_empty()) {
        let file = folder.join(format!("history-{}.txt", partition.name()));
        fs::write(file, partition.told.to_text())?;
    }
    Ok(report)
}

impl Report {
    fn of(run: &Run) -> Self {
        let mut report = Self { counts: run.cluster.counts, findings: Vec::new() };
        let (mut anomalies, mut losers) = (BTreeMap::new(), Vec::new());
        for partition in &run.clients.partitions {
            let (told, lost) = (&partition.told, partition.told.lost());
            report.counts.records_sent += told.senders.len() as u64;
            report.counts.records_acknowledged += told.history.acknowledged().count() as u64;
            report.counts.records_polled += told.history.polled().count() as u64;
            report.counts.records_lost += lost;
            losers.extend((lost > 0).then(|| format!("{lost} in {}", partition.name())));
            for (class, text) in told.anomalies(run.stall.is_none()) {
                anomalies.entry(class).or_insert(format!("{text} ({})", partition.name()));
            }
        }
        let lost = (!losers.is_empty()).then(|| losers.join(", "));
        let garbled = run.clients.garbled.first().map(|why| format!("garbled: {why}"));
        report.add(Kind::Lost, lost);
        let tally = &run.tally;
        let counts = &mut report.counts;
        [counts.retries, counts.deletions, counts.offset_commits] =
            [&tally.retries, &tally.deletions, &tally.commits].map(|it| it.load(Ordering::SeqCst));
        let retried = tally.anomaly.lock().ok().and_then(|it| it.clone());
        report.add(Kind::Anomaly, anomalies.into_values().chain(garbled).chain(retried));
        report.add(Kind::BrokerFailed, run.cluster.failures.first().cloned());
        report.add(Kind::Stalled, run.stall.clone());
        report
    }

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

    /// The model allows these outside the claim, where no run should be.
    pub(crate) fn note_losses(&mut self, lost: u64) {
        let why = format!("it counts {lost} acknowledged records as lost");
        let text = format!("no step, but the run is outside the claim, and {why}");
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
