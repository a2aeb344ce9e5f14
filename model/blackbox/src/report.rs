//! The result of a search or a replay, as data and as text.

use std::collections::BTreeMap;
use std::time::Instant;

use klog_show::searched::headline;
pub use klog_show::searched::told;
use klog_show::text::listed;
use klog_trace::searched::{Size, Trace, Wants};
use klog_trace::usage::{counted, thousands};
use serde::Serialize;
use textwrap::{Options, WordSplitter};

use crate::reach::Reach;

/// Whether a search passes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All the work was done, and nothing was found.
    Passed,
    /// There is a finding.
    Failed,
    /// What never happened, so that a pass would say little.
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
    /// The steps to what was found, or to a state of which it is undecided whether it is stalled.
    pub finding: Option<Trace>,
    /// What the replica has asked for.
    pub wants: Wants,
    /// See [`Plan::is_kind`](crate::Plan::is_kind).
    pub kind_world: bool,
    /// The names of the user's invariants.
    pub invariants: Vec<String>,
    /// The texts in those that no fact has had. They may be misspelled.
    pub unseen_texts: Vec<String>,
    /// The stalls that the user has accepted.
    pub accepted: Vec<String>,
    /// The size that the user has set.
    pub size: Option<Size>,
    /// What has happened, unless there is a finding.
    pub reach: Option<Reach>,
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
    /// Whether a record was acknowledged in it.
    pub has_acknowledged: bool,
    /// The number of walks.
    pub walks: Option<u64>,
    /// The steps of all walks.
    pub steps: Option<u64>,
    /// How many inputs the replica has taken, unless several threads have shared its answers.
    pub inputs: Option<u64>,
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
            has_acknowledged: false,
            walks: None,
            steps: None,
            inputs: None,
            seconds: started.elapsed().as_secs_f64(),
        }
    }
}

/// A size as brokers, records, failures and any timers, such as `3/1/2`. Reads and actions follow.
pub fn short(Size { brokers, records, failures, timers, reads, actions }: Size) -> String {
    let part = |count: u16, before, after| {
        if count > 0 { format!("{before}{count}{after}") } else { String::new() }
    };
    let rest =
        [part(timers, "/", ""), part(reads.into(), "+", "r"), part(actions.into(), "+", "a")];
    format!("{brokers}/{records}/{failures}{}", rest.concat())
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
            vec!["No acknowledged record is lost".to_owned(), "no logs diverge".to_owned()];
        good_news.extend(self.wants.reads.then(|| "no read is stale".to_owned()));
        good_news.extend(self.accepted.is_empty().then(|| "the replica never stalls".to_owned()));
        good_news.extend(self.invariants.iter().map(|name| format!("{name} holds")));

        match (&self.finding, &self.verdict) {
            (Some(trace), _) => headline(trace),
            (_, Verdict::Vacuous(why)) => format!("VACUOUS: {why}."),
            (_, Verdict::Incomplete(why)) => format!("INCOMPLETE: nothing was found, but {why}."),
            _ => format!("{} at the sizes below.", listed(&good_news)),
        }
    }

    /// What was searched, what happened in it, and what was left out.
    fn extent(&self, width: usize) -> String {
        let searched = |result| {
            // A size that is too small for an acknowledgement would only impress.
            let runs = self.runs.iter().filter(|run| run.has_acknowledged || self.size.is_some());
            runs.filter(|run| run.result == result).map(searched).collect::<Vec<_>>()
        };
        let timers = if self.wants.timers.is_empty() { "" } else { "/timers" };
        let reads = if self.wants.reads { "+reads" } else { "" };
        let actions = if self.wants.actions.is_empty() { "" } else { "+actions" };
        let has_sizes = !searched("exhausted").is_empty() || !searched("bounded").is_empty();
        let legend = has_sizes.then(|| format!("brokers/records/failures{timers}{reads}{actions}"));

        let rows = [
            ("exhausted", searched("exhausted")),
            ("bounded", searched("bounded")),
            ("a size is", Vec::from_iter(legend)),
            ("only walked", self.walked()),
            ("reached", self.reach.map_or_default(|reach| Self::events(&reach))),
            ("changed by", self.reach.map_or_default(|reach| self.causes(&reach))),
            ("network", vec![self.network()]),
            ("left out", self.left_out()),
        ];
        let rows = rows.into_iter().filter(|(_, parts)| !parts.is_empty());
        rows.map(|(label, parts)| wrap(&format!("{label:13}"), &parts.join(", "), width)).collect()
    }

    fn walked(&self) -> Vec<String> {
        let is_exhausted = self.runs.last().is_some_and(|run| run.result == "exhausted");
        let mut walked: BTreeMap<u8, u64> = BTreeMap::new();
        for run in self.runs.iter().filter(|_| self.size.is_none() || !is_exhausted) {
            if let Some(walks) = run.walks {
                *walked.entry(run.size.brokers).or_default() += walks;
            }
        }
        let told = |(brokers, walks): (u8, u64)| {
            format!("{} ({})", counted(brokers.into(), "brokers"), counted(walks, "walks"))
        };
        walked.into_iter().map(told).collect()
    }

    fn events(reach: &Reach) -> Vec<String> {
        let mut events = vec![
            counted(reach.elections, "elections"),
            counted(reach.truncations, "truncations"),
            counted(reach.commits_after_a_failover, "commits") + " after a failover",
            counted(reach.comparisons, "comparisons") + " of two logs",
            counted(reach.recoveries, "fair runs") + " that recovered",
        ];
        let others = [
            (reach.recoveries_of_a_majority, "fair runs", " with a minority down"),
            (reach.catch_ups, "fair runs", " in which a member caught up"),
            (reach.reads, "reads", ""),
            (reach.snapshots, "snapshots", ""),
            (reach.overtakings, "messages", " out of order"),
        ];
        for (count, noun, rest) in others.into_iter().filter(|(count, ..)| *count > 0) {
            events.push(counted(count, noun) + rest);
        }
        events
    }

    /// How often each kind of failure, and each named input, has changed a broker.
    fn causes(&self, reach: &Reach) -> Vec<String> {
        let failures = [
            (true, "restarts", reach.restarts),
            (true, "broken links", reach.broken_links),
            (self.wants.controller, "lag checks", reach.lag_checks),
            (self.wants.power_losses, "power losses", reach.power_losses),
            (self.wants.duplicates, "duplicates", reach.duplicates),
            (self.wants.writes > 0, "crashes within a step", reach.crashes),
        ];
        let failures = failures.into_iter().filter(|(is_tried, ..)| *is_tried);
        let failures = failures.map(|(_, name, count)| (name.to_owned(), count));
        let named = reach.by_name(&self.wants);
        let named = named.map(|(_, name, count)| (format!("`{}`", name.escape_default()), count));

        let told = |(name, count)| format!("{name} ({})", thousands(count));
        failures.chain(named).map(told).collect()
    }

    /// What was not tried, each with the way to ask for it.
    fn left_out(&self) -> Vec<String> {
        let wishes = [
            (self.wants.power_losses, "power losses", "power_losses"),
            (self.wants.reordering, "reordering", "reordering"),
            (self.wants.duplicates, "duplicates", "duplicates"),
            (self.wants.reads, "reads", "reads"),
        ];
        let wishes = wishes.into_iter().filter(|(is_tried, ..)| !is_tried);
        let mut parts: Vec<String> = wishes
            .map(|(_, name, field)| format!("{name} (greet with \"{field}\":true)"))
            .collect();

        let reach = self.reach.unwrap_or_default();
        let (writes, longer) = (self.wants.writes, reach.longer_steps);
        if writes == 0 {
            parts.push("crashes within a step (greet with \"writes\")".into());
        } else if longer > 0 {
            let steps = counted(longer, "steps");
            parts.push(format!("crashes after write {writes}, in {steps} (raise \"writes\")"));
        }
        if let Some(most) = self.wants.tolerates {
            parts.push(format!(
                "more than {} down (\"tolerates\")",
                counted(most.into(), "brokers")
            ));
        }
        if reach.runs_without_a_majority > 0 {
            let runs = counted(reach.runs_without_a_majority, "fair runs");
            parts.push(format!("{runs} in which a change of voters left no majority running"));
        }
        parts.extend(self.accepted.iter().map(|name| format!("{name} (accepted)")));
        if reach.accepted_stalls > 0 {
            let states = counted(reach.accepted_stalls, "states");
            parts.push(format!("the other goals in {states} that did not acknowledge"));
        }
        parts.extend(self.unseen_texts.iter().map(|text| format!("`{text}` (no fact had it)")));
        if self.kind_world {
            parts.push("stale news (drop --kind-world)".into());
        }
        parts.push(match self.size {
            Some(_) => "other sizes (set none)".into(),
            None => "rarer runs (raise --effort)".into(),
        });
        parts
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
