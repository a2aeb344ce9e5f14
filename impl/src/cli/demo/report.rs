//! The demo's results, and their text and JSON forms. The field names are the JSON contract.

use std::fmt::{self, Write};

use serde::Serialize;

use crate::types::{BrokerId, Epoch, Offset};

/// Everything the demo shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// One entry per round: one produce, then one fetch.
    pub rounds: Vec<Round>,
    /// The two fetches that follow a single produce.
    pub lag: Vec<FetchStep>,
    /// The leader removes a follower that lags.
    pub shrink: Shrink,
    /// The ISR at the start, after the leader removes a follower, and after the controller removes
    /// another.
    pub two_judges: Vec<Vec<i32>>,
    /// A produce with acks=all after the shrink.
    pub acks_all: AcksAll,
    /// A produce with acks=1 that follows the one with acks=all.
    pub acks_one: AcksOne,
    /// The names of a delayed produce's three outcomes: still waiting, committed, and ISR too
    /// small.
    pub verdicts: Vec<String>,
    /// Scenario 1 of KIP-101.
    pub kip101: Kip101,
    /// Example lookups of the end offsets of leader epochs.
    pub epochs: Epochs,
    /// The arguments of the run. They are left out of the JSON.
    #[serde(skip)]
    pub settings: Settings,
    /// The number of expected results that the demo checked. It is left out of the JSON.
    #[serde(skip)]
    pub checked: u32,
}

/// The arguments of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The number of rounds of one produce and one fetch that the demo runs, at least 1.
    pub rounds: u32,
    /// `min.insync.replicas`, 1 or 2.
    pub min_isr: u32,
    /// The demo's clock, in milliseconds.
    pub now_ms: i64,
}

/// A replica's offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Position {
    /// Log end offset.
    pub leo: u64,
    /// High watermark.
    pub hw: u64,
}

impl Position {
    pub(super) fn new(leo: Offset, hw: Offset) -> Self {
        Self { leo: leo.0, hw: hw.0 }
    }
}

/// The state after one produce and one fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Round {
    /// The round's number, counted from 1.
    pub round: u32,
    /// The leader after the round.
    pub leader: Position,
    /// The follower after the round.
    pub follower: Position,
    /// Records in the fetch response.
    pub records_shipped: u64,
    /// The high watermark in the fetch response.
    pub response_hw: u64,
}

/// One fetch of the scenario in which the follower's high watermark lags behind its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct FetchStep {
    /// The follower after the fetch.
    pub follower: Position,
    /// The leader's high watermark after the fetch.
    pub leader_hw: u64,
    /// Records in the response.
    pub records_shipped: u64,
}

/// The lag check that shrinks the ISR, and a check one millisecond earlier that does not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Shrink {
    /// The last check that leaves the ISR unchanged.
    pub before: ShrinkCheck,
    /// The time of the shrink.
    pub at: i64,
    /// Whether the ISR shrank.
    pub result: bool,
    /// The ISR after the shrink.
    pub isr_after: Vec<i32>,
    /// Whether the shrunk ISR is under min ISR.
    pub under_min_isr: bool,
}

/// A check of the ISR.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ShrinkCheck {
    /// Time of the check, in milliseconds.
    pub at: i64,
    /// Whether the ISR shrank.
    pub result: bool,
    /// The ISR after the check.
    pub isr: Vec<i32>,
}

/// A produce with acks=all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct AcksAll {
    /// Kafka's error code.
    pub error: i16,
    /// The leader's high watermark before the produce.
    pub hw_before: u64,
    /// The leader's high watermark after the produce.
    pub hw_after: u64,
}

/// A produce with acks=1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct AcksOne {
    /// The offset of the produced record.
    pub base_offset: u64,
    /// Kafka's error code.
    pub error: i16,
}

/// KIP-101, scenario 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Kip101 {
    /// The result if the follower truncates to its high watermark.
    pub hw_truncation: HwTruncation,
    /// The result if the follower truncates by leader epoch.
    pub epoch_truncation: EpochTruncation,
}

/// Records lost by truncating to the high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct HwTruncation {
    /// Records lost in the variant with three fetches, where the record was not yet committed.
    pub lost: u64,
    /// Records lost in the variant that KIP-101 describes. There a fourth fetch commits the record,
    /// but the follower never receives the response.
    pub committed_lost: u64,
}

/// Records lost by epoch-based truncation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct EpochTruncation {
    /// The leader's response: epoch and end offset.
    pub end_offset: (i32, u64),
    /// The total number of records lost in both variants of the scenario.
    pub lost: u64,
}

/// End offset lookups in an example epoch cache.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Epochs {
    /// Epoch and start offset of each entry.
    pub entries: Vec<(i32, u64)>,
    /// Log end offset.
    pub leo: u64,
    /// The lookups, in order.
    pub answers: Vec<EpochLookup>,
}

/// One end offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct EpochLookup {
    /// The requested epoch.
    pub epoch: i32,
    /// The epoch found and where it ends, or null.
    pub answer: Option<(i32, u64)>,
}

pub(super) fn raw_ids(isr: impl IntoIterator<Item = BrokerId>) -> Vec<i32> {
    isr.into_iter().map(|id| id.0).collect()
}

/// An epoch and an offset as plain numbers.
pub(super) fn pair((epoch, offset): (Epoch, Offset)) -> (i32, u64) {
    (epoch.0, offset.0)
}

/// The report as one line of JSON.
pub fn json(report: &Report) -> String {
    let mut text = serde_json::to_string(report).expect("a report is plain data");
    text.push('\n');
    text
}

/// The report as text.
pub fn human(report: &Report) -> String {
    let mut text = String::new();
    let sections = [intro, rounds, lag, shrink, two_judges, acks, verdicts, kip101, epochs, limits];
    for section in sections {
        section(report, &mut text).expect("writing to a string does not fail");
    }
    text
}

fn intro(report: &Report, out: &mut String) -> fmt::Result {
    let min_isr = report.settings.min_isr;
    writeln!(
        out,
        "Partition orders-0 on two brokers, 1 (leader) and 2 (follower), min ISR {min_isr}."
    )?;
    writeln!(out, "The logs are files in Kafka's format. The in-memory network carries")?;
    writeln!(out, "Kafka's own frames. LEO: offset of the next record. HW: records below it are")?;
    writeln!(out, "committed. ISR: the in-sync replicas.")
}

fn rounds(report: &Report, out: &mut String) -> fmt::Result {
    writeln!(out, "\n1. Rounds: one produce, then one fetch\n")?;
    writeln!(out, "            leader      follower   records    HW in the")?;
    writeln!(out, "  round   LEO    HW    LEO    HW   shipped     response")?;
    for row in &report.rounds {
        let Round { round, leader, follower, .. } = row;
        write!(out, "  {round:>5} {:>5} {:>5}", leader.leo, leader.hw)?;
        write!(out, "  {:>5} {:>5}", follower.leo, follower.hw)?;
        writeln!(out, "   {:>7}     {:>8}", row.records_shipped, row.response_hw)?;
    }

    writeln!(
        out,
        "\n  A fetch asks for what comes after the follower's LEO, so it tells the leader what"
    )?;
    writeln!(
        out,
        "  the follower has. The HW advances before the response is built; the record in that"
    )?;
    writeln!(out, "  response is not covered by it yet.")
}

fn lag(report: &Report, out: &mut String) -> fmt::Result {
    writeln!(out, "\n2. Lag: one produce with acks=all, then two fetches\n")?;
    for (number, fetch) in (1..).zip(&report.lag) {
        let Position { leo, hw } = fetch.follower;
        write!(out, "  after fetch {number}: follower LEO {leo}, HW {hw}; ")?;
        writeln!(out, "leader HW {}; records shipped {}", fetch.leader_hw, fetch.records_shipped)?;
    }

    writeln!(
        out,
        "\n  The first fetch ships the record, the second one commits it. Only then is the"
    )?;
    writeln!(out, "  produce acknowledged.")
}

fn shrink(report: &Report, out: &mut String) -> fmt::Result {
    let shrink = &report.shrink;
    writeln!(
        out,
        "\n3. Shrink: the follower of section 1 stops fetching; the limit is 30000 ms\n"
    )?;
    writeln!(out, "  at {}: ISR {:?}, nothing changes", shrink.before.at, shrink.before.isr)?;
    let under = if shrink.under_min_isr { "under the minimum" } else { "not under the minimum" };
    writeln!(out, "  at {}: ISR {:?}, {under}", shrink.at, shrink.isr_after)
}

fn two_judges(report: &Report, out: &mut String) -> fmt::Result {
    writeln!(
        out,
        "\n4. Two ways to leave the ISR: 3 does not fetch, 2 fetches and sends no heartbeat\n"
    )?;
    let [all, by_leader, by_controller] = report.two_judges.as_slice() else {
        return Ok(());
    };
    writeln!(out, "  at first                           ISR {all:?}")?;
    writeln!(out, "  the leader removes 3 for lagging   ISR {by_leader:?}")?;
    writeln!(out, "  the controller fences 2            ISR {by_controller:?}")
}

fn acks(report: &Report, out: &mut String) -> fmt::Result {
    let acks_all = report.acks_all;
    let acks_one = report.acks_one;
    let AcksAll { hw_before: before, hw_after: after, .. } = acks_all;
    writeln!(out, "\n5. Producing after the shrink of section 3\n")?;

    if acks_all.error == 0 {
        writeln!(
            out,
            "  acks=all: error 0; an ISR of one is enough here; HW {before}, then {after}"
        )?;
    } else {
        write!(
            out,
            "  acks=all: error {} NOT_ENOUGH_REPLICAS before the append, ",
            acks_all.error
        )?;
        writeln!(out, "nothing written; HW {after}")?;
    }

    write!(out, "  acks=1:   base offset {}, error {}", acks_one.base_offset, acks_one.error)?;
    if acks_all.error == 0 {
        writeln!(out, "; committed at once")
    } else {
        writeln!(out, "; on disk, not committed: the HW stays {after}")
    }
}

fn verdicts(report: &Report, out: &mut String) -> fmt::Result {
    let [not_yet, committed, not_enough] = report.verdicts.as_slice() else {
        return Ok(());
    };
    writeln!(out, "\n6. Three outcomes of a delayed produce with acks=all, min ISR 2\n")?;
    writeln!(out, "  HW below the required offset        {not_yet}  (live in section 2)")?;
    writeln!(out, "  HW reached, ISR large enough        {committed}  (live in section 2)")?;
    writeln!(out, "  HW reached, ISR shrunk since        {not_enough}")?;
    writeln!(
        out,
        "\n  The third was seen live too, as error 20, but only because the demo held completion"
    )?;
    writeln!(
        out,
        "  back until the ISR had shrunk. A server completes produces after each step, and the"
    )?;
    writeln!(out, "  HW does not advance under min ISR, so it never sees this case.")
}

fn kip101(report: &Report, out: &mut String) -> fmt::Result {
    // The scenario produces two records, m1 and m2. It ran with each way to truncate, and each of
    // those with m2 uncommitted and committed. `end` is where the leader says that `epoch` ends.
    let Kip101 { hw_truncation: by_hw, epoch_truncation: by_epoch } = report.kip101;
    let (epoch, end) = by_epoch.end_offset;

    writeln!(out, "\n7. KIP-101, scenario 1: the follower restarts, then the leader dies\n")?;
    writeln!(out, "  m1 is committed; m2 is on both brokers: LEO 2 and 2, HW 1 and 1.")?;
    writeln!(out, "  The follower truncates to its HW, leads epoch 1, the old leader follows it:")?;
    writeln!(out, "    records lost: {} (m2, which was not committed yet)", by_hw.lost)?;
    writeln!(
        out,
        "  The KIP's own form has one more fetch, whose response never arrives: the leader's"
    )?;
    writeln!(out, "  HW is 2, m2 is committed and acknowledged. The same truncation:")?;
    writeln!(out, "    committed records lost: {} (m2)", by_hw.committed_lost)?;
    writeln!(
        out,
        "  The right way, both forms: the leader says that epoch {epoch} ends at {end}; the"
    )?;
    writeln!(out, "  follower truncates to min(2, {end}) and keeps LEO 2:")?;
    writeln!(out, "    records lost: {}", by_epoch.lost)?;
    writeln!(
        out,
        "\n  The demo does the wrong truncation by hand, on the follower's files. No broker of"
    )?;
    writeln!(out, "  klog truncates to its HW when it starts.")
}

fn epochs(report: &Report, out: &mut String) -> fmt::Result {
    let epochs = &report.epochs;
    let entries: Vec<String> =
        epochs.entries.iter().map(|(epoch, start)| format!("({epoch},{start})")).collect();
    let entries = entries.join(" ");
    let leo = epochs.leo;

    writeln!(out, "\n8. Where an epoch ends: epochs with their starts {entries}, LEO {leo}\n")?;
    for EpochLookup { epoch, answer } in &epochs.answers {
        match answer {
            Some((found, end)) => writeln!(out, "  {epoch:>2} -> ({found},{end})")?,
            None => writeln!(out, "  {epoch:>2} -> none")?,
        }
    }

    writeln!(
        out,
        "\n  The largest epoch not above the one asked for, and its end. To a peer, a broker"
    )?;
    writeln!(out, "  reports an epoch above its latest as undefined, here 4.")
}

fn limits(report: &Report, out: &mut String) -> fmt::Result {
    writeln!(out, "\n{} claims checked. Not shown here:\n", report.checked)?;
    writeln!(out, "  - Real timers: the demo decides when each broker's timers fire.")?;
    writeln!(
        out,
        "  - KIP-101 scenario 2 (diverging logs) and the fast leader change A, B, A of KIP-279."
    )?;
    writeln!(out, "  - A replicated controller (KRaft), and eligible leader replicas (KIP-966).")?;
    writeln!(
        out,
        "  - That acks=all survives failures: both brokers are one process on one machine, with"
    )?;
    writeln!(out, "    one kernel, one page cache and one power line.")
}
