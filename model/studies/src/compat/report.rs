//! Jobs and reports as the releases up to 0.2 had them.
//!
//! Their types are *closed*: they have exactly the released fields. `to_open` converts one to its
//! *open* counterpart in `today`, which does the work, and `released` converts back. The macro
//! `closed!` defines both: it converts a field that is marked `as open`, and gives the fields after
//! `else`, which only the open type has, those values.
//!
//! A *job* is a search to run, and its *report* has one *row* for each property or witness. A
//! *fault* is a known change that breaks one of the protocol's rules. A named version, such as
//! `kafka-0.10`, stands for a list of faults.

use std::time::Instant;

use klog_terms::compat::{Action, Released, released};
use levelwise::ResumeError;
use schemars::JsonSchema;
use serde::Serialize;

use super::protocol::Protocol;
use super::search::{Files, Limits, ModelPanic, Statistics};
use crate::report as today;
pub use crate::report::{Audit, Counts, Outcome, RunBounds, RunBounds as Within};
pub use klog_search::compat::job::{Expectation, Job, Subject};

klog_terms::closed! {
    #[derive(Clone, Debug, Serialize, JsonSchema)]
    pub struct Row for today::Row {
        id: &'static str,
        kind: &'static str,
        result: Outcome,
        expected: Option<Outcome>,
        expected_steps: Option<usize>,
        steps: Option<usize>,
        round_from: Option<usize>,
        trace: Option<String>,
        #[serde(skip)]
        path: Option<Vec<Action>> as open,
        #[serde(skip)]
        told: Option<Vec<String>>,
    }
}

impl Row {
    #[inline]
    pub fn is_open(&self) -> bool {
        self.to_open().is_open()
    }

    #[inline]
    pub fn as_expected(&self) -> bool {
        self.to_open().as_expected()
    }
}

klog_terms::closed! {
    #[derive(Clone, Debug, Serialize, JsonSchema)]
    pub struct Report for today::Report {
        scenario: String,
        protocol: String,
        faults: Vec<String>,
        bounds: RunBounds,
        symmetry: bool,
        verdict: &'static str,
        bounded_by: Option<&'static str>,
        generated: u64,
        unique: u64,
        depth: u64,
        seconds: f64,
        peak_rss_bytes: u64,
        properties: Vec<Row> as open,
        actions: Counts,
        refused: Counts,
        boundary_cut: Option<u64>,
        outside_claim: u64,
        collision_probability: f64,
        memo_hit_rate: Option<f64>,
        audit: Option<Audit>,
        panic: Option<ModelPanic>,
        spilled_bytes: u64,
        resumed_levels: u64,
        disk: Option<String>,
        #[serde(skip)]
        trouble: Option<String>,
        #[serde(skip)]
        levels: Option<u32>,
    } else {
        exempt: Counts::new(),
        symbolic: false,
        walks: None,
        tried: Vec::new(),
        asked: Vec::new(),
        unreached: Vec::new(),
        added: Vec::new(),
        failures: None,
        wrong_disks: None,
        elections: klog_terms::Elections::USUAL,
    }
}

impl Report {
    /// `names` has the names of the kinds of action, and then those of the guards.
    #[expect(clippy::needless_pass_by_value, reason = "the released signature")]
    #[inline]
    pub fn new(
        subject: Subject,
        figures: Statistics,
        names: (&[&'static str], &[&'static str]),
        properties: Vec<Row>,
        started: Instant,
    ) -> Self {
        // The rows are closed already, so they are added after the conversion.
        let report = today::Report::new(subject.to_open(), figures, names, Vec::new(), started);
        Self { properties, ..released(&report) }
    }

    #[inline]
    pub fn as_expected(&self) -> bool {
        self.to_open().as_expected()
    }

    #[inline]
    pub fn exhausted(&self) -> bool {
        self.to_open().exhausted()
    }

    #[inline]
    pub fn complete(&self) -> bool {
        self.to_open().complete()
    }

    #[inline]
    pub fn as_far_as_asked(&self) -> bool {
        self.to_open().as_far_as_asked()
    }

    #[inline]
    pub fn violated(&self) -> impl Iterator<Item = &Row> {
        self.properties.iter().filter(|row| row.result == Outcome::Violated)
    }

    #[inline]
    pub fn loss(&self) -> Option<&Row> {
        let id = self.to_open().loss()?.id;
        self.properties.iter().find(|row| row.id == id)
    }

    #[must_use]
    #[inline]
    pub fn audited_by(self, second: &Self) -> Self {
        released(&self.to_open().audited_by(&second.to_open()))
    }

    /// The open report, which also knows which faults were added to the named version.
    #[inline]
    fn opened(&self) -> today::Report {
        // The list of faults begins with those that the version stands for.
        let inherited = Protocol::by_name(&self.protocol).map_or(0, |version| version.faults.len());
        let added = self.faults.iter().skip(inherited).cloned().collect();
        today::Report { added, ..self.to_open() }
    }
}

#[inline]
pub fn run(job: &Job, limits: &Limits, files: &Files) -> Result<Report, ResumeError> {
    Ok(report(job, &today::run(&job.to_open(), limits, files)?))
}

#[inline]
pub fn run_twice(job: &Job, limits: &Limits, files: &Files) -> Result<Report, ResumeError> {
    Ok(report(job, &today::run_twice(&job.to_open(), limits, files)?))
}

/// Converts today's report, and names its protocol and faults as the closed job does.
#[inline]
fn report(job: &Job, open: &today::Report) -> Report {
    let mut report: Report = released(open);
    report.protocol.clone_from(&job.protocol.name);
    report.faults = job.protocol.fault_names();
    // Today an election by logs is a kind of action of its own. The release counted it under the
    // kind of `Action::RECOVER`.
    if let Some(elections) = report.actions.remove(Action::RECOVER.to_open().kind()) {
        *report.actions.entry(Action::RECOVER.kind()).or_default() += elections;
    }
    report
}

pub mod text {
    use super::Report;
    use crate::text as today;
    pub use crate::text::{align, counted, path, thousands, within};

    #[inline]
    pub fn protocol(report: &Report) -> String {
        today::protocol(&report.opened())
    }

    #[inline]
    pub fn verdict(report: &Report) -> String {
        today::verdict(&report.opened())
    }

    #[inline]
    pub fn findings(report: &Report) -> String {
        today::findings(&report.opened())
    }

    #[inline]
    pub fn status(report: &Report) -> &'static str {
        today::status(&report.opened())
    }

    #[inline]
    pub fn brief(report: &Report) -> String {
        today::brief(&report.opened())
    }

    #[inline]
    pub fn report(report: &Report) -> String {
        today::report(&report.opened())
    }

    #[inline]
    pub fn details(report: &Report) -> String {
        today::details(&report.opened())
    }

    #[inline]
    pub fn extent(report: &Report) -> String {
        today::extent(&report.opened())
    }

    #[inline]
    pub fn notes(report: &Report) -> String {
        today::notes(&report.opened())
    }

    #[inline]
    pub fn bounds_text(report: &Report) -> String {
        today::bounds_text(&report.opened())
    }

    /// Formats reports as a table with one line for each.
    #[deprecated(note = "lay out `findings`, `verdict` and `status` with `align`")]
    #[inline]
    pub fn table(reports: &[Report]) -> String {
        let header = [
            "scenario", "protocol", "result", "states", "outside", "depth", "seconds", "search", "",
        ];
        let mut rows = vec![header.map(String::from)];
        rows.extend(reports.iter().map(|report| {
            [
                report.scenario.clone(),
                protocol(report),
                findings(report),
                thousands(report.unique),
                thousands(report.outside_claim),
                report.depth.to_string(),
                format!("{:.1}", report.seconds),
                verdict(report),
                status(report).into(),
            ]
        }));

        // These are the four columns of numbers, from `states` to `seconds`.
        let right_aligned = [3, 4, 5, 6];
        align(&rows, &right_aligned)
    }
}
