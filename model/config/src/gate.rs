//! Decides whether a configuration passes `--fail-on` and `--strict`. The sentence, the JSON and
//! the exit code all follow from the one [`Verdict`].
//!
//! A gate fails on an *objection*, which is a loss or a needed change that was found. It is
//! undecided on a *doubt*, which means that too little was read or searched.

use std::collections::BTreeSet;

use klog_terminal::screen::counted;
use klog_verify::names::shown;
use serde::Serialize;

use super::advice::{ENOUGH, Need};
use super::evidence::{Danger, Evidence, left_open};
use super::failures::Failures;
use super::groups::Condition;
use super::overview::{self, Judged};
use super::{Analysis, Row};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum FailOn {
    /// A topic is not safe, and needs a change. Sets of two failures are searched in any case.
    Advice,
    /// A record can be lost within the --failures limit, even if only by a gap in Kafka.
    Loss,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Passes,
    Fails,
    /// Nothing was found, but too little was read, reached or searched to pass.
    Undecided,
}

#[derive(Debug, Serialize)]
pub struct Verdict {
    pub outcome: Outcome,
    pub sentence: String,
}

pub struct Gate {
    pub fail_on: Option<FailOn>,
    pub is_strict: bool,
    /// The size of the largest sets of failures that were all tried.
    pub failures: usize,
}

impl Gate {
    pub fn new(fail_on: Option<FailOn>, is_strict: bool, failures: usize) -> Self {
        // The advice is about surviving `ENOUGH` failures, so that many are tried even if
        // `--failures` is lower.
        let fewest = if fail_on == Some(FailOn::Advice) { ENOUGH } else { 1 };
        Self { fail_on, is_strict, failures: failures.max(fewest) }
    }

    /// Returns `None` if no `--fail-on` was given, and `--strict` has no objection.
    pub fn decide(
        &self,
        groups: &[Judged],
        evidence: &Evidence,
        warnings: usize,
    ) -> Option<Verdict> {
        let open_warnings = counted(warnings, "warning");
        let unknown = (!evidence.doubts.is_empty()).then(|| left_open(&evidence.doubts));
        let against_strict = unknown
            .clone()
            .or_else(|| (warnings > 0).then(|| format!("{open_warnings} could change the answer")));
        let strict_verdict = against_strict.filter(|_| self.is_strict).map(|why| Verdict {
            outcome: Outcome::Undecided,
            sentence: format!("--strict fails: {why}."),
        });
        let Some(fail_on) = self.fail_on else { return strict_verdict };

        // What was found in any group comes before a doubt, and a doubt before `--strict`.
        if let Some(why) = groups.iter().find_map(|judged| fail_on.objection(judged)) {
            return Some(fail_on.verdict(Outcome::Fails, &(why + &fail_on.further_topics(groups))));
        }
        // The search replaces one container with each failure, and never all of them at once.
        let dangers = || evidence.hazards.iter().map(|hazard| hazard.danger);
        if let Some(danger) = dangers().find(|danger| *danger != Danger::LostLogs) {
            return Some(fail_on.verdict(Outcome::Fails, danger.finding()));
        }
        let unknown = unknown.or(dangers().next().map(|danger| danger.finding().to_owned()));
        if let Some(why) = unknown.or_else(|| groups.iter().find_map(|one| fail_on.doubt(one))) {
            return Some(fail_on.verdict(Outcome::Undecided, &why));
        }
        if strict_verdict.is_some() {
            return strict_verdict;
        }

        let tried = overview::tried(groups);
        let scope = evidence.scope();
        let why = match fail_on {
            FailOn::Advice => {
                format!("no change is needed for up to {ENOUGH} ordinary failures{scope} ({tried})")
            }
            FailOn::Loss => {
                let most = counted(self.failures, "failure");
                format!("no record is lost with up to {most}{scope} ({tried})")
            }
        };
        Some(fail_on.verdict(Outcome::Passes, &why))
    }
}

impl FailOn {
    fn flag(self) -> &'static str {
        match self {
            Self::Advice => "--fail-on advice",
            Self::Loss => "--fail-on loss",
        }
    }

    fn verdict(self, outcome: Outcome, why: &str) -> Verdict {
        let verb = if outcome == Outcome::Passes { "passes" } else { "fails" };
        Verdict { outcome, sentence: format!("{} {verb}: {why}.", self.flag()) }
    }

    /// Whether the analysis has found what fails this gate. A loss counts only within the limit of
    /// failures, because no settings survive an unlimited number.
    pub(super) fn is_found(self, analysis: &Analysis) -> bool {
        let is_within_limit = |row: &&Row| row.failures.size() <= analysis.failures;
        match self {
            Self::Advice => analysis.need() == Need::Change,
            Self::Loss => {
                analysis.rows.iter().filter(is_within_limit).any(|row| row.loss().is_some())
            }
        }
    }

    /// Returns a set of failures that a pass would vouch for, and that was not shown to be safe.
    pub(super) fn open_set(self, analysis: &Analysis) -> Option<Failures> {
        match self {
            Self::Advice => analysis.open_to_advice(),
            Self::Loss => analysis.unproven(analysis.failures, |row| &row.lost).next(),
        }
    }

    /// Says why these partitions fail.
    fn objection(self, judged: &Judged) -> Option<String> {
        let analysis = judged.analysis.as_ref().filter(|analysis| self.is_found(analysis))?;
        let topic = judged.group.example();
        if self == Self::Advice {
            return Some(format!("{topic} needs a change"));
        }

        let most = counted(analysis.failures, "failure");
        let how =
            if judged.loses_ordinarily(analysis.failures) { "" } else { ", by a gap in Kafka" };
        Some(format!("{topic} can lose a record with up to {most}{how}"))
    }

    /// Names the topics that fail besides the first, as a further clause.
    fn further_topics(self, groups: &[Judged]) -> String {
        const MOST_NAMED: usize = 5;

        let failing = groups.iter().filter(|judged| self.objection(judged).is_some());
        let mut topics = failing.flat_map(|judged| judged.group.topics.keys());
        let first = topics.next();
        let further: BTreeSet<_> = topics.filter(|topic| Some(*topic) != first).collect();

        let named: Vec<_> = further.iter().take(MOST_NAMED).map(|topic| shown(topic)).collect();
        let named = named.join(", ");
        match further.len().saturating_sub(MOST_NAMED) {
            _ if named.is_empty() => String::new(),
            0 => format!("; it also fails for {named}"),
            unnamed => format!("; it also fails for {named} and {unnamed} more"),
        }
    }

    /// Says why these partitions cannot pass, although nothing was found.
    fn doubt(self, judged: &Judged) -> Option<String> {
        let topic = judged.group.example();
        let (Condition::Online, Some(analysis)) = (judged.group.condition, &judged.analysis) else {
            return Some(format!("{topic} could not be checked as it is"));
        };
        if !judged.group.is_described() {
            return Some(
                "no file or flag describes a topic; name its files or settings".to_owned(),
            );
        }
        if !analysis.accepts_records {
            return Some(format!("{topic} acknowledges no record as it is"));
        }

        // Without such a set, every search has finished, and there is no doubt.
        let set = self.open_set(analysis)?.in_words();
        Some(format!("for {topic}, the search with {set} was cut short; raise --max-states"))
    }
}
