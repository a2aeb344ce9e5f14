//! The closed jobs and reports.

use std::time::Instant;

use klog_terms::compat::bounds::Bounds;
use klog_terms::compat::witness::Witness;
use klog_terms::compat::{Action, Released, released};
use levelwise::ResumeError;
use schemars::JsonSchema;
use serde::Serialize;

use super::protocol::Protocol;
use super::search::{
    Checks, Files, Goal, Identity, Limits, ModelPanic, Statistics, closed_pairs, open_pairs,
};
use crate::report as today;
pub use crate::report::{Audit, Counts, Outcome, RunBounds, RunBounds as Within};

klog_terms::closed! {
    #[derive(Clone, Debug)]
    pub struct Job for today::Job {
        scenario: String,
        protocol: Protocol as open,
        bounds: Bounds,
        only: Option<&'static str>,
        asked: Checks,
        symmetry: bool,
        expected: Option<Expectation> as open,
    } else {
        limits_after: Vec::new(),
        failures: None,
        wrong_disks: None,
    }
}

impl Job {
    #[inline]
    pub fn can_rename_brokers(&self) -> bool {
        self.to_open().can_rename_brokers()
    }

    #[inline]
    pub fn identity(&self) -> Identity {
        let subject = Subject {
            scenario: self.scenario.clone(),
            protocol: self.protocol.name.clone(),
            faults: self.protocol.fault_names(),
            bounds: RunBounds::Scenario(self.bounds.clone()),
        };
        Identity::new(&subject, self.only, self.symmetry)
    }

    #[inline]
    fn report(&self, open: &today::Report) -> Report {
        let mut report: Report = released(open);
        report.faults = self.protocol.fault_names();
        if let Some(elections) = report.actions.remove(Action::RECOVER.to_open().kind()) {
            *report.actions.entry(Action::RECOVER.kind()).or_default() += elections;
        }
        report
    }
}

#[derive(Clone, Debug)]
pub struct Expectation {
    pub violated: Vec<(Goal, usize)>,
    pub only: Option<Goal>,
    pub witnesses: Vec<Witness>,
}

impl Released for Expectation {
    type Open = today::Expectation;

    #[inline]
    fn to_open(&self) -> Self::Open {
        Self::Open {
            violated: open_pairs(&self.violated),
            only: self.only.to_open(),
            witnesses: self.witnesses.to_open(),
        }
    }

    #[inline]
    fn from_open(open: &Self::Open) -> Self {
        Self {
            violated: closed_pairs(&open.violated),
            only: released(&open.only),
            witnesses: released(&open.witnesses),
        }
    }
}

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
    #[derive(Clone, Debug)]
    pub struct Subject for today::Subject {
        scenario: String,
        protocol: String,
        faults: Vec<String>,
        bounds: RunBounds,
    } else {
        added: Vec::new(),
        failures: None,
        wrong_disks: None,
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
        tried: Vec::new(),
        unreached: Vec::new(),
        added: Vec::new(),
        failures: None,
        wrong_disks: None,
    }
}

impl Report {
    #[expect(clippy::needless_pass_by_value, reason = "the released signature")]
    #[inline]
    pub fn new(
        subject: Subject,
        figures: Statistics,
        names: (&[&'static str], &[&'static str]),
        properties: Vec<Row>,
        started: Instant,
    ) -> Self {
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
        let inherited = Protocol::by_name(&self.protocol).map_or(0, |version| version.faults.len());
        let added = self.faults.iter().skip(inherited).cloned().collect();
        today::Report { added, ..self.to_open() }
    }
}

#[inline]
pub fn run(job: &Job, limits: &Limits, files: &Files) -> Result<Report, ResumeError> {
    Ok(job.report(&today::run(&job.to_open(), limits, files)?))
}

#[inline]
pub fn run_twice(job: &Job, limits: &Limits, files: &Files) -> Result<Report, ResumeError> {
    Ok(job.report(&today::run_twice(&job.to_open(), limits, files)?))
}

pub mod text {
    use super::Report;
    use crate::text as today;
    pub use crate::text::{align, counted, path, thousands, within};

    macro_rules! forward {
        ($($name:ident -> $text:ty,)*) => {$(
            #[inline]
            pub fn $name(report: &Report) -> $text {
                today::$name(&report.opened())
            }
        )*};
    }

    forward! {
        protocol -> String,
        verdict -> String,
        findings -> String,
        status -> &'static str,
        brief -> String,
        report -> String,
        details -> String,
        extent -> String,
        notes -> String,
        bounds_text -> String,
    }

    #[deprecated(note = "lay out `findings`, `verdict` and `status` with `align`")]
    #[inline]
    pub fn table(reports: &[Report]) -> String {
        let header = [
            "scenario", "protocol", "result", "states", "outside", "depth", "seconds", "search", "",
        ];
        let mut rows = vec![header.map(String::from)];
        rows.extend(reports.iter().map(|r| {
            [
                r.scenario.clone(),
                protocol(r),
                findings(r),
                thousands(r.unique),
                thousands(r.outside_claim),
                r.depth.to_string(),
                format!("{:.1}", r.seconds),
                verdict(r),
                status(r).into(),
            ]
        }));
        align(&rows, &[3, 4, 5, 6])
    }
}
