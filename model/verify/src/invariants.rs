//! The invariants that a user states, and how their search joins that of the built-in properties.
//!
//! A reduction is used for them only if it leaves every field that they read as it is.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use klog_lang::Invariant;
use klog_model::Protocol;
use klog_search::invariant::{self, MAX_INVARIANTS};
use klog_search::report::{Audit, Cutoff, Job, Outcome, Report, Row};
use klog_search::system::scope::Scope;
use klog_search::system::state::StateView;
use klog_search::{Files, Limits};
use klog_trace::action::Node;
use klog_trace::bounds::Interleaving;
use klog_trace::usage::spelled;
use levelwise::ResumeError;

use crate::large_bounds::Search;
use crate::rule::reductions::may_hide_states;
use crate::{abort, vacuity};

/// The fields that neither merged steps nor symmetry reduction change.
const UNREDUCED_FIELDS: [&str; 18] = [
    "broker.epoch",
    "broker.epoch_start",
    "broker.epochs",
    "broker.hw",
    "broker.is",
    "broker.isr",
    "broker.leader",
    "broker.leads",
    "broker.life",
    "broker.log",
    "broker.log_start",
    "committed",
    "controller.assignment",
    "controller.elr",
    "controller.epoch",
    "controller.isr",
    "controller.leader",
    "controller.min_isr",
];

/// The limit of the first look for a violation, and of a search that a violation has made needless.
const FEW_STATES: u64 = 200_000;

/// An invariant in the form that a search takes.
#[derive(Debug)]
struct Stated {
    id: &'static str,
    invariant: Invariant,
    premises: Vec<Premise>,
}

/// The left side of an `implies`.
#[derive(Debug)]
struct Premise {
    /// This is false wherever the premise is true.
    denial: Invariant,
    was_true: AtomicBool,
}

impl Stated {
    fn unmet_premises(&self) -> impl Iterator<Item = &Premise> {
        self.premises.iter().filter(|premise| !premise.was_true.load(Relaxed))
    }
}

impl invariant::Invariant for Stated {
    fn id(&self) -> &'static str {
        self.id
    }

    fn expression(&self) -> String {
        self.invariant.to_string()
    }

    fn reads_previous(&self) -> bool {
        self.invariant.reads_previous()
    }

    fn reads_acknowledged(&self) -> bool {
        self.invariant.fields().contains("acknowledged")
    }

    fn holds<'b, 'a>(&self, before: Option<&StateView<'b, 'a>>, now: &StateView<'b, 'a>) -> bool {
        for premise in self.unmet_premises().filter(|premise| !premise.denial.holds(before, now)) {
            premise.was_true.store(true, Relaxed);
        }
        self.invariant.holds(before, now)
    }
}

/// The invariants of one question.
#[derive(Clone, Debug, Default)]
pub struct Invariants(Vec<Arc<Stated>>);

impl Invariants {
    /// Parses each text as `NAME: EXPRESSION`, for a cluster with this many brokers.
    pub fn parse(texts: &[String], brokers: Node) -> Result<Self, String> {
        if texts.len() > MAX_INVARIANTS {
            return Err(format!("a search takes at most {MAX_INVARIANTS} invariants; remove some"));
        }

        let mut invariants = Self::default();
        for text in texts {
            let invariant = parse(text, brokers)?;
            let name = invariant.name();
            if invariants.named(name).is_some() {
                return Err(format!("two invariants are called `{name}`; give each its own NAME:"));
            }
            // The ids of a report are static, and a command parses only a few invariants.
            let id = String::leak(name.to_owned());
            let unmet = |denial| Premise { denial, was_true: AtomicBool::new(false) };
            let premises = invariant.premise_denials().into_iter().map(unmet).collect();
            invariants.0.push(Arc::new(Stated { id, invariant, premises }));
        }
        Ok(invariants)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the id of the invariant with this name, and that invariant alone.
    pub fn named(&self, typed: &str) -> Option<(&'static str, Self)> {
        let stated = self.0.iter().find(|stated| spelled(typed, [stated.id]).is_some())?;
        Some((stated.id, Self(vec![Arc::clone(stated)])))
    }

    pub fn ids(&self) -> impl Iterator<Item = &'static str> {
        self.0.iter().map(|stated| stated.id)
    }

    /// Takes the pass from the searches of one question, if a premise was true in none of them.
    pub fn require_premises(&self, runs: &mut [Report]) {
        if !runs.iter().all(vacuity::may_pass) {
            return;
        }

        let vacuous = self.0.iter().filter(|stated| stated.unmet_premises().next().is_some());
        let ids: Vec<&str> = vacuous.map(|stated| stated.id).collect();
        for run in runs.iter_mut().filter(|_| !ids.is_empty()) {
            run.unreached.push(vacuity::PREMISE);
            for row in run.properties.iter_mut().filter(|row| ids.contains(&row.id)) {
                row.result = Outcome::NotFound;
            }
        }
    }

    /// Whether the scope has every broker that the invariants name.
    pub fn fit(&self, scope: &Scope) -> bool {
        let brokers = scope.bounds.brokers;
        self.0.iter().all(|stated| parse(&stated.invariant.to_string(), brokers).is_ok())
    }

    /// Gives the scope full interleaving, if merged steps could hide a violation.
    pub fn unmerge(&self, protocol: &Protocol, scope: &mut Scope) {
        if !self.is_empty() && (self.read_reduced_field() || may_hide_states(protocol, scope)) {
            scope.bounds.interleaving = Interleaving::Full;
        }
    }

    fn read_reduced_field(&self) -> bool {
        let mut fields = self.0.iter().flat_map(|stated| stated.invariant.fields());
        fields.any(|field| !UNREDUCED_FIELDS.contains(&field.as_str()))
    }

    /// Checks the invariants and, unless the job names one of them, runs the `built_in` search too.
    /// The job's scope must be [unmerged](Self::unmerge).
    pub fn search(
        &self,
        job: &Job,
        limits: &Limits,
        options: SearchOptions<'_>,
        built_in: &Search<'_>,
    ) -> Result<Report, ResumeError> {
        if self.is_empty() {
            return built_in(job, limits);
        }
        if job.only.is_some() {
            return self.search_alone(job, limits, options);
        }

        // Either search may be long, so neither waits for all of the other to report a violation.
        let few = Some(limits.states.map_or(FEW_STATES, |limit| limit.min(FEW_STATES)));
        let briefly = Limits { states: few, ..limits.clone() };
        let mut own = self.search_alone(job, &briefly, options)?;
        let may_end = |run: &Report| options.ends_early && run.violated().next().is_some();

        let has_more = own.bounded_by == Some(Cutoff::States) && few != limits.states;
        // If that search can never end, the run cannot pass, however far the other one goes.
        let is_unlimited =
            limits.states.is_none() && limits.depth.is_none() && limits.deadline.is_none();
        let is_endless = has_more
            && is_unlimited
            && !own.symmetry
            && abort::is_endless(&job.protocol, &job.scope());

        let is_brief = may_end(&own) || is_endless;
        let mut report = built_in(job, if is_brief { &briefly } else { limits })?;
        // Walks have found a violation, in bounds that need not allow the paths of the invariants.
        if report.walks.is_some() && report.violated().next().is_some() {
            return Ok(report);
        }
        if has_more && !may_end(&own) && !may_end(&report) {
            own = self.search_alone(job, limits, options)?;
        }

        join(&mut report, own);
        if may_end(&report) && report.bounded_by == Some(Cutoff::States) && few != limits.states {
            report.bounded_by = Some(Cutoff::Violation);
        }
        Ok(report)
    }

    fn search_alone(
        &self,
        job: &Job,
        limits: &Limits,
        options: SearchOptions<'_>,
    ) -> Result<Report, ResumeError> {
        let is_sound = job.protocol.asymmetric_rule().is_none() && !self.read_reduced_field();
        let job = job.clone().symmetry(job.symmetry && is_sound);
        let invariants: Vec<_> = self.0.iter().map(|stated| Arc::clone(stated) as _).collect();

        abort::cut_short(&job, limits, &|limits| {
            let run = |is_audit| invariant::run(&job, &invariants, limits, options.files, is_audit);
            let report = run(false)?;
            Ok(if options.audits { report.audited_by(&run(true)?) } else { report })
        })
    }
}

/// What the command line asks of a search, besides its limits.
#[derive(Clone, Copy)]
pub struct SearchOptions<'a> {
    pub files: &'a Files,
    pub audits: bool,
    /// Whether one violation is answer enough.
    pub ends_early: bool,
}

/// Parses one invariant. The error shows the place of the mistake.
pub fn parse(text: &str, brokers: Node) -> Result<Invariant, String> {
    Invariant::parse(text, brokers).map_err(|error| {
        let shown = error.to_string().replace(|c: char| c.is_control() && c != '\n', "?");
        format!("invalid invariant:\n{shown}")
    })
}

/// The invariant of a row as `NAME: EXPRESSION`, if the user has stated it.
pub fn text_of(row: &Row) -> Option<String> {
    row.expression.as_ref().map(|expression| format!("{}: {expression}", row.id))
}

/// Refers to the invariant with this name, at the start of a sentence.
pub fn yours(name: &str) -> String {
    match name {
        Invariant::UNNAMED => "Your invariant".to_owned(),
        _ => format!("Your invariant {name}"),
    }
}

/// Adds the search of the invariants to a report, which is then complete only if both were.
fn join(report: &mut Report, mut own: Report) {
    report.properties.append(&mut own.properties);
    report.asked.append(&mut own.asked);
    report.seconds += own.seconds;
    report.spilled_bytes += own.spilled_bytes;
    report.peak_rss_bytes = report.peak_rss_bytes.max(own.peak_rss_bytes);
    report.disk = report.disk.take().or(own.disk.take());

    if own.audit != Some(Audit::Same) && report.audit != Some(Audit::Differs) {
        report.audit = own.audit;
    }
    let is_worse = report.complete() || own.panic.is_some() && report.panic.is_none();
    if !own.complete() && is_worse {
        report.boundary_cut = own.boundary_cut;
        vacuity::cut_short_by(report, own);
    }
}

#[cfg(test)]
mod tests;
