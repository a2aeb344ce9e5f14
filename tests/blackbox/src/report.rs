//! The result of a search or a replay, as data and as text.

use std::time::Instant;

use klog_show::searched::headline;
pub use klog_show::searched::told;
use klog_show::text::listed;
use klog_trace::searched::{Size, Trace, Wants};
use klog_trace::usage::counted;
use serde::Serialize;
use textwrap::{Options, WordSplitter};

/// Whether a search passes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing was found, and a size with acknowledgements was exhausted.
    Passed,
    /// There is a finding.
    Failed,
    /// Why nothing was acknowledged, so that nothing could be lost.
    Vacuous(String),
    /// Why the search did not come as far as it was asked to.
    Incomplete(String),
}

/// The result of a search.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The verdict.
    #[serde(skip)]
    pub verdict: Verdict,
    /// The steps to what was found.
    pub finding: Option<Trace>,
    /// What the replica has asked for.
    pub wants: Wants,
    /// See [`Plan::is_kind`](crate::Plan::is_kind).
    pub kind_world: bool,
    /// The names of the user's invariants.
    pub invariants: Vec<String>,
    /// How many distinct questions the replica has answered.
    pub questions: u64,
    /// What was searched, in order.
    pub runs: Vec<Run>,
}

/// A search of one size, or walks in it.
#[derive(Clone, Debug, Serialize)]
pub struct Run {
    /// The size.
    pub size: Size,
    /// `exhausted`, `bounded` or `walked`.
    pub result: &'static str,
    /// What has ended a search early. A finding is the `goal`.
    pub bounded_by: Option<&'static str>,
    /// The distinct states of a search.
    pub states: Option<u64>,
    /// How many steps a search has left out, because a link was full.
    pub left_out: u64,
    /// The number of walks.
    pub walks: Option<u64>,
    /// The steps of all walks.
    pub steps: Option<u64>,
    /// The wall-clock time.
    pub seconds: f64,
}

impl Run {
    pub(crate) fn new(size: Size, result: &'static str, started: Instant) -> Self {
        Self {
            size,
            result,
            bounded_by: None,
            states: None,
            left_out: 0,
            walks: None,
            steps: None,
            seconds: started.elapsed().as_secs_f64(),
        }
    }
}

/// A size as brokers, records, failures and any timers, such as `3/1/2`.
pub fn short(Size { brokers, records, failures, timers }: Size) -> String {
    let timers = if timers > 0 { format!("/{timers}") } else { String::new() };
    format!("{brokers}/{records}/{failures}{timers}")
}

impl Report {
    /// The verdict and what it rests on, in at most `width` columns.
    pub fn text(&self, width: usize) -> String {
        match &self.finding {
            Some(trace) => told(trace, width),
            None => wrap("", &self.headline(), width) + "\n" + &self.extent(width),
        }
    }

    /// The verdict in one sentence.
    pub fn headline(&self) -> String {
        let mut good_news =
            ["No acknowledged record is lost", "no logs diverge", "the replica never stalls"]
                .map(String::from)
                .to_vec();
        good_news.extend(self.invariants.iter().map(|name| format!("{name} holds")));

        match (&self.finding, &self.verdict) {
            (Some(trace), _) => headline(trace),
            (_, Verdict::Vacuous(why)) => format!("VACUOUS: {why}."),
            (_, Verdict::Incomplete(why)) => format!("INCOMPLETE: nothing was found, but {why}."),
            _ => format!("{} at the sizes below.", listed(&good_news)),
        }
    }

    /// Which sizes were exhausted, and which only walked.
    fn extent(&self, width: usize) -> String {
        let mut text = String::new();
        for (label, result) in [("exhausted    ", "exhausted"), ("bounded      ", "bounded")] {
            let runs = self.runs.iter().filter(|run| run.result == result);
            let sizes: Vec<String> = runs.map(searched).collect();
            if !sizes.is_empty() {
                text += &wrap(label, &sizes.join(", "), width);
            }
        }
        let walked = self.walked();
        if !walked.is_empty() {
            text += &wrap("only walked  ", &walked.join(", "), width);
        }

        let timers = if self.wants.timers.is_empty() { "" } else { "/timers" };
        text += &wrap("a size is    ", &format!("brokers/records/failures{timers}"), width);
        text += &wrap("failures     ", &self.failures().join(", "), width);
        text + &wrap("network      ", &self.network(), width)
    }

    fn walked(&self) -> Vec<String> {
        let mut walked: Vec<(Size, u64)> = Vec::new();
        for run in &self.runs {
            let Some(walks @ 1..) = run.walks else { continue };
            match walked.iter_mut().find(|(size, _)| *size == run.size) {
                Some((_, sum)) => *sum += walks,
                None => walked.push((run.size, walks)),
            }
        }
        walked.retain(|(size, _)| {
            !self.runs.iter().any(|run| run.size == *size && run.result == "exhausted")
        });

        let told = |(size, walks)| format!("{} ({})", short(size), counted(walks, "walks"));
        walked.into_iter().map(told).collect()
    }

    fn failures(&self) -> Vec<&'static str> {
        let mut failures = vec!["restarts", "cut links"];
        if self.wants.controller {
            failures.extend(["elections", "lag checks"]);
        }
        if self.wants.power_losses {
            failures.push("power losses");
        }
        if self.wants.duplicates {
            failures.push("duplicates");
        }
        failures
    }

    fn network(&self) -> String {
        let order = if self.wants.reordering { "any order" } else { "order" };
        let lateness = match (self.kind_world, self.wants.controller) {
            (true, _) => "in the kind world, breaks and metadata are never stale",
            (false, true) => "metadata and the news of a break may come late",
            (false, false) => "the news of a break may come late",
        };
        format!("a link delivers in {order}; {lateness}")
    }
}

fn searched(run: &Run) -> String {
    let states = counted(run.states.unwrap_or(0), "states");
    let ending = match (run.bounded_by, run.left_out) {
        (Some(bound), _) => format!(", by {bound}"),
        (None, 0) => String::new(),
        (None, _) => ", by full links".to_owned(),
    };
    format!("{} ({states}{ending})", short(run.size))
}

fn wrap(label: &str, text: &str, width: usize) -> String {
    let indent = " ".repeat(label.len());
    let options = Options::new(width).word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(text, options.initial_indent(label).subsequent_indent(&indent)) + "\n"
}
