//! The answer in the order in which an operator needs it: what is down now, whether the topics are
//! safe, and what to change. The terminal, the JSON and the Explorer all print this one value.

use std::fmt;

use klog_show::text::capitalized;
use klog_trace::Acks;
use serde::Serialize;

use super::advice::Need;
use super::changes::Change;
use super::groups::Condition;
use super::overview::{self, Judged};
use super::settings::{Key, MAX_REPLICAS};
use super::summary::{self, NO_CHANGE_SUFFICES, Smallest};
use super::{Analysis, assumed, outage};
use crate::names::shown;
use crate::screen::listed;

#[derive(Debug)]
pub struct Answer {
    /// One sentence for each kind of outage that is happening now.
    pub outages: Vec<String>,
    pub verdict: Verdict,
    /// The reason for the verdict, which follows its word.
    pub sentence: String,
    /// What to do, the most urgent first.
    pub changes: Vec<Change>,
    /// What the changes achieve and cost, or that none is needed or enough.
    pub effect: Option<String>,
    /// Where the verdict ends: larger sets of failures, Kafka's races, and blocked producers.
    pub limits: Vec<String>,
    /// The assumed values on which the verdict depends.
    pub assumptions: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// No topic needs a change.
    Safe,
    /// A topic needs a change, so `--fail-on advice` fails.
    Unsafe,
    /// No need for a change was found, but a topic could not be checked in full or as it is.
    Undecided,
}

/// A line of the answer. If it is wrapped, the rest is indented as far as its label reaches.
#[derive(Clone, Debug)]
pub struct Line {
    pub label: String,
    pub text: String,
}

impl Verdict {
    pub fn word(self) -> &'static str {
        match self {
            Self::Safe => "SAFE",
            Self::Unsafe => "NOT SAFE",
            Self::Undecided => "UNDECIDED",
        }
    }

    fn of(judged: &Judged) -> Self {
        // `need` is `None` if the group was not searched. A group that is not `Online` was
        // searched, if at all, as it would be once repaired, so it cannot be called safe.
        match (judged.need(), judged.group.condition) {
            (Some(Need::Change), _) => Self::Unsafe,
            (Some(Need::Nothing), Condition::Online) => Self::Safe,
            _ => Self::Undecided,
        }
    }
}

impl Answer {
    /// Answers for all groups of partitions, which are sorted worst first. `gate_passes` says
    /// whether `--fail-on` has passed, in which case its assumptions matter too.
    pub fn of(groups: &[Judged], gate_passes: bool) -> Self {
        // The first group that needs a change, or else the first of all, decides the verdict.
        let worst = overview::least_safe(groups);
        let verdict = Verdict::of(worst);
        let outages: Vec<_> = groups.iter().flat_map(|judged| &judged.group.outages).collect();

        let mut changes = outage::remedies(&outages);
        if groups.iter().any(|judged| judged.group.condition == Condition::TooFewBrokers) {
            changes.push(Change::new("add brokers", "each replica needs a broker of its own"));
        }
        let advised = worst.summary.iter().flat_map(|summary| summary.changes.clone());
        // The advice is for the worst group only. Among several topics, say which one is meant.
        match worst.group.topics.keys().next() {
            Some(topic) if overview::topics(groups) > 1 => {
                changes.extend(advised.map(|change| change.for_topic(&shown(topic))));
            }
            _ => changes.extend(advised),
        }

        let effect = match verdict {
            Verdict::Unsafe => {
                let effect = worst.summary.as_ref().and_then(|summary| summary.effect.clone());
                Some(effect.unwrap_or_else(|| NO_CHANGE_SUFFICES.to_owned()))
            }
            Verdict::Safe if changes.is_empty() => Some("No change is needed.".to_owned()),
            Verdict::Safe | Verdict::Undecided => None,
        };
        // The limits qualify good news. They are left out while there is something more urgent.
        let limits = match &worst.analysis {
            Some(analysis) if verdict != Verdict::Unsafe && outages.is_empty() => limits(analysis),
            _ => Vec::new(),
        };

        Self {
            outages: outage::sentences(&outages),
            verdict,
            sentence: sentence(groups, verdict),
            changes,
            effect,
            limits,
            assumptions: assumed::deciding(groups, gate_passes),
        }
    }

    /// Returns all but the assumptions, which stand beside the warnings.
    pub fn paragraphs(&self) -> Vec<Vec<Line>> {
        let outages = self.outages.iter().map(|outage| Line::new("OUTAGE: ", outage)).collect();
        let mut verdict =
            vec![Line::new("", &format!("{}. {}", self.verdict.word(), self.sentence))];

        let numbered = (1..).zip(&self.changes);
        let numbered = numbered.map(|(number, change)| Line::new(&format!("  {number}. "), change));
        let mut changes = headed("What to do:", numbered.collect());
        // The effect follows the changes, or the verdict if there are none.
        let last = if changes.is_empty() { &mut verdict } else { &mut changes };
        last.extend(self.effect.iter().map(|effect| Line::new("", effect)));

        let limits = self.limits.iter().map(|limit| Line::new("  - ", limit)).collect();
        let mut paragraphs = vec![outages, verdict, changes, headed("Limits:", limits)];
        paragraphs.retain(|lines| !lines.is_empty());
        paragraphs
    }
}

impl Line {
    fn new(label: &str, text: &impl ToString) -> Self {
        Self { label: label.to_owned(), text: text.to_string() }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.label, self.text)
    }
}

/// Puts a heading above the lines, if there are any.
fn headed(heading: &str, mut lines: Vec<Line>) -> Vec<Line> {
    if !lines.is_empty() {
        lines.insert(0, Line::new("", &heading));
    }
    lines
}

/// Gives the reason for the verdict.
fn sentence(groups: &[Judged], verdict: Verdict) -> String {
    let worst = overview::least_safe(groups);
    let Judged { group, analysis, .. } = worst;

    let finding = match (analysis, group.condition) {
        (Some(analysis), _) if verdict == Verdict::Unsafe => danger(worst, analysis),
        (Some(analysis), _) => survival(analysis),
        (None, Condition::TooManyReplicas) => {
            format!("nothing was searched, because the model has at most {MAX_REPLICAS} replicas")
        }
        (None, _) => "nothing was searched, because no write succeeds".to_owned(),
    };
    let premise = match group.condition {
        Condition::Leaderless if verdict == Verdict::Unsafe => {
            "even with all replicas back in sync, ".to_owned()
        }
        Condition::Leaderless => {
            "without a leader, it is not known whether records are lost. With all replicas back in \
             sync, "
                .to_owned()
        }
        Condition::TooFewBrokers => {
            let replicas = group.settings.show(Key::Replicas);
            format!("there are TOO FEW BROKERS for {replicas}. With enough of them, ")
        }
        _ => String::new(),
    };

    let which_topic = match (overview::topics(groups), verdict) {
        (..2, _) => String::new(),
        (_, Verdict::Safe) => format!("even in the least safe topic, {}, ", group.example()),
        (_, _) => format!("in the least safe topic, {}, ", group.example()),
    };

    let sentence = capitalized(&format!("{which_topic}{premise}{finding}."));
    if groups.iter().any(|judged| judged.group.assumes_zones()) {
        return format!("The zones cannot be read, so two are ASSUMED. {sentence}");
    }
    sentence
}

/// Says how a topic that needs a change loses a record.
fn danger(judged: &Judged, analysis: &Analysis) -> String {
    if let Some(Smallest { count, failures }) = summary::smallest_loss(analysis)
        && judged.falls_short()
    {
        return format!("a record CAN BE LOST with {count}: {failures}");
    }

    let now = analysis.settings;
    let mut causes = Vec::new();
    if now.acks != Acks::All {
        causes.push(now.show(Key::Acks));
    }
    if now.unclean {
        causes.push("unclean elections".to_owned());
    }
    if now.ephemeral {
        causes.push("ephemeral storage".to_owned());
    }

    if causes.is_empty() {
        return "a record has fewer copies than it should, as replicas are out of sync".to_owned();
    }
    format!("with {}, a record CAN BE LOST although no disk has failed", listed(&causes))
}

/// Says what a topic survives for which no change was found to be needed.
fn survival(analysis: &Analysis) -> String {
    let known = match summary::survived(analysis) {
        Some(failures) => format!("an acknowledged record survives {failures}"),
        None => "nothing was found to change".to_owned(),
    };
    let Some(open) = analysis.open_to_advice() else { return known };
    format!("{known}, but the search with {} was cut short; raise --max-states", open.in_words())
}

fn limits(analysis: &Analysis) -> Vec<String> {
    let mut limits = Vec::new();
    if let Some(Smallest { count, failures }) = summary::smallest_loss(analysis) {
        limits.push(format!("A record can still be lost with {count}, such as {failures}."));
    }
    if let Some(races) = summary::races(analysis) {
        limits.push(format!("Kafka's known races need exact timing (docs/findings.md): {races}."));
    }
    limits.extend(summary::one_failure_blocks(&analysis.rows));
    limits
}
