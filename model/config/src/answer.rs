//! The answer in the order in which an operator needs it: what is down now, whether the topics are
//! safe, and what to change. The terminal, the JSON and the Explorer all print this one value.

use std::fmt;

use klog_show::text::capitalized;
use klog_terminal::screen::listed;
use klog_trace::Acks;
use serde::Serialize;

use super::advice::Need;
use super::changes::Change;
use super::cost::{Shift, cautions, cost};
use super::evidence::{Doubt, Evidence, Keeping, Step, Target, left_open};
use super::groups::Condition;
use super::overview::{self, Judged};
use super::settings::{Key, MAX_REPLICAS, Settings};
use super::summary::{self, NO_CHANGE_SUFFICES, Smallest};
use super::{Analysis, assumed, gaps, outage};

/// No more doubts are listed than this. The JSON has them all.
const MOST_DOUBTS: usize = 5;

#[derive(Debug)]
pub struct Answer<'a> {
    /// One sentence for each kind of outage that is happening now.
    pub outages: Vec<String>,
    pub verdict: Verdict,
    /// The reason for the verdict, which follows its word.
    pub sentence: String,
    /// What to do, the most urgent first.
    pub changes: Vec<Change>,
    /// What is not known. While there is any, the verdict is not SAFE.
    pub doubts: &'a [Doubt],
    /// What the changes achieve and cost, or that none is needed or enough.
    pub effect: Option<String>,
    /// What the changes need besides in a cluster that has run.
    pub cautions: Vec<String>,
    /// Where the verdict ends: larger sets of failures, nodes that fail together, Kafka's races,
    /// and blocked producers.
    pub limits: Vec<String>,
    /// The assumed values and the conditions on which the verdict depends.
    pub assumptions: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// No topic needs a change.
    Safe,
    /// A topic or its storage needs a change, so `--fail-on advice` fails.
    Unsafe,
    /// No need for a change was found, but a fact is not known, or a topic could not be checked in
    /// full or as it is.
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

    fn of(judged: &Judged, evidence: &Evidence) -> Self {
        // `need` is `None` if the group was not searched. A group that is not `Online` was
        // searched, if at all, as it would be once repaired, so it cannot be called safe.
        match (judged.need(), judged.group.condition) {
            (Some(Need::Change), _) => Self::Unsafe,
            _ if !evidence.hazards.is_empty() => Self::Unsafe,
            (Some(Need::Nothing), Condition::Online) if evidence.doubts.is_empty() => Self::Safe,
            _ => Self::Undecided,
        }
    }
}

impl<'a> Answer<'a> {
    /// Answers for all groups of partitions, which are sorted worst first. `gate_passes` says
    /// whether `--fail-on` has passed, in which case its assumptions matter too.
    pub fn of(groups: &[Judged], evidence: &'a Evidence, gate_passes: bool) -> Self {
        // The first group that needs a change, or else the first of all, decides the verdict.
        let worst = overview::least_safe(groups);
        let verdict = Verdict::of(worst, evidence);
        let outages: Vec<_> = groups.iter().flat_map(|judged| &judged.group.outages).collect();

        // Storage comes first, because any other edit replaces a container. Replicas come before
        // the min ISR, which could otherwise block writes.
        let summaries = groups.iter().filter_map(|judged| judged.summary.as_ref());
        let mut advised: Vec<_> = summaries.flat_map(|summary| &summary.steps).collect();
        advised
            .sort_by_key(|step| (step.edit.is_none(), step.edit.as_ref().map(|(old, _)| old.key)));
        let mut steps: Vec<_> = evidence.hazards.iter().map(|hazard| hazard.step.clone()).collect();
        steps.extend(more_brokers(groups, evidence));
        steps.extend(advised.into_iter().cloned());

        let mut changes = outage::remedies(&outages);
        changes.extend(evidence.keeping.map(Keeping::change));
        changes.extend(Change::merged(&steps));

        let is_certain = evidence.doubts.is_empty();
        let is_beyond_advice = |judged: &Judged| {
            let has_advice = judged.summary.as_ref().is_some_and(|said| said.effect.is_some());
            judged.need() == Some(Need::Change) && !has_advice
        };
        let effect = match verdict {
            _ if groups.iter().any(is_beyond_advice) => Some(NO_CHANGE_SUFFICES.to_owned()),
            Verdict::Unsafe => effect_of_changes(groups, evidence),
            Verdict::Safe if changes.is_empty() => Some("No change is needed.".to_owned()),
            _ => None,
        };
        let is_good_news = verdict != Verdict::Unsafe && is_certain && outages.is_empty();
        let has_elr = worst.group.settings.elr && !worst.protocol.is_correct();

        Self {
            outages: outage::sentences(&outages),
            verdict,
            sentence: sentence(groups, evidence, verdict),
            changes,
            doubts: &evidence.doubts,
            effect,
            cautions: if evidence.is_from_files {
                cautions(&steps, evidence, has_elr)
            } else {
                Vec::new()
            },
            limits: limits(worst, evidence, verdict, is_good_news),
            assumptions: assumed::deciding(groups, evidence, verdict, gate_passes),
        }
    }

    /// Returns all but the assumptions, which stand beside the warnings.
    /// `show` puts a change into words.
    pub fn paragraphs(&self, show: fn(&Change) -> String) -> Vec<Vec<Line>> {
        let outages = self.outages.iter().map(|outage| Line::new("OUTAGE: ", outage)).collect();
        let mut verdict =
            vec![Line::new("", &format!("{}. {}", self.verdict.word(), self.sentence))];

        let numbered = (1..).zip(self.changes.iter().map(show));
        let numbered =
            numbered.map(|(number, change)| Line::new(&format!("  {number}. "), &change));
        let mut changes = headed("What to do:", numbered.chain(self.doubt_lines()).collect());
        // The effect follows the changes, or the verdict if there are none.
        let last = if changes.is_empty() { &mut verdict } else { &mut changes };
        last.extend(self.effect.iter().map(|effect| Line::new("", effect)));

        let items = |texts: &[String]| texts.iter().map(|text| Line::new("  - ", text)).collect();
        let cautions = headed("If the cluster has run before:", items(&self.cautions));
        let limits = headed("Limits:", items(&self.limits));
        let mut paragraphs = vec![outages, verdict, changes, cautions, limits];
        paragraphs.retain(|lines| !lines.is_empty());
        paragraphs
    }

    /// Continues the numbered changes with the remedy of each doubt, and its cause below it.
    fn doubt_lines(&self) -> Vec<Line> {
        let mut lines = Vec::new();
        for (number, doubt) in (self.changes.len() + 1..).zip(self.doubts).take(MOST_DOUBTS) {
            let label = format!("  {number}. ");
            // A command begins a line, so that it can be copied in one piece.
            lines.push(Line::new(&label, &doubt.instruction().replace(" with `", " with\n`")));
            lines.push(Line::new(&" ".repeat(label.len()), &format!("({})", doubt.cause)));
        }
        if self.doubts.len() > MOST_DOUBTS {
            let more = self.doubts.len() - MOST_DOUBTS;
            lines.push(Line::new("  ", &format!("and {more} more (--format json)")));
        }
        lines
    }
}

/// Returns the step that gives each replica a broker, also after the advice has been followed.
fn more_brokers(groups: &[Judged], evidence: &Evidence) -> Option<Step> {
    let (brokers, place) = evidence.brokers.as_ref()?;
    let needed = |judged @ Judged { group, .. }: &Judged| {
        let present = (group.condition == Condition::TooFewBrokers).then_some(group.settings);
        judged
            .advice()
            .map(|advice| advice.settings)
            .or(present)
            .map(|settings| usize::from(settings.replicas))
    };

    let needed = groups.iter().filter_map(needed).max().filter(|needed| needed > brokers)?;
    let action = format!("raise the number of brokers from {brokers} to {needed}");
    let reason = "each replica needs its own. Add no voter to a static quorum";
    Some(Step::new(&action, reason, Target::new("", place)))
}

/// Returns what all changes together make of each group's settings.
fn shifts(groups: &[Judged]) -> Vec<Shift> {
    let inheriting = groups.iter().filter(|judged| judged.group.inherits_min_isr);
    let raised = inheriting.filter_map(|judged| {
        Some(judged.advice()?.settings.min_isr).filter(|new| *new > judged.group.settings.min_isr)
    });
    let default = raised.max().unwrap_or(0);

    let shift = |judged @ Judged { group, .. }: &Judged| {
        let mut new = judged.advice().map_or(group.settings, |advice| advice.settings);
        if group.inherits_min_isr {
            new.min_isr = new.min_isr.max(default.min(new.replicas));
        }
        let upgrades = judged.advice().is_some_and(|advice| advice.upgrades);
        Shift { old: group.settings, new, upgrades, example: group.example() }
    };
    groups.iter().filter(|judged| judged.analysis.is_some()).map(shift).collect()
}

/// Says what the changes achieve, if nothing is in doubt, and what they cost together.
fn effect_of_changes(groups: &[Judged], evidence: &Evidence) -> Option<String> {
    let achieved = overview::least_safe(groups).summary.as_ref()?.effect.clone()?;
    let mut sentences = Vec::from_iter(evidence.doubts.is_empty().then_some(achieved));

    // Bringing replicas back in sync costs nothing.
    let shifts = shifts(groups);
    if shifts.iter().any(|Shift { old, new, .. }| *new != Settings { out_of_sync: 0, ..*old }) {
        sentences.push(format!("{}.", capitalized(&cost(&shifts, !evidence.is_from_files))));
    }
    (!sentences.is_empty()).then(|| sentences.join(" "))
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
fn sentence(groups: &[Judged], evidence: &Evidence, verdict: Verdict) -> String {
    let worst = overview::least_safe(groups);
    let Judged { group, analysis, .. } = worst;
    if worst.need() != Some(Need::Change) {
        if let Some(hazard) = evidence.hazards.first() {
            return format!("{}.", capitalized(hazard.danger.finding()));
        }
        if !evidence.doubts.is_empty() {
            return format!("{}.", capitalized(&left_open(&evidence.doubts)));
        }
    }

    let finding = match analysis {
        Some(analysis) if verdict == Verdict::Unsafe => danger(worst, analysis),
        Some(analysis) => survival(analysis, evidence),
        None => {
            format!("nothing was searched, because the model has at most {MAX_REPLICAS} replicas")
        }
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

    capitalized(&format!("{which_topic}{premise}{finding}."))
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
fn survival(analysis: &Analysis, evidence: &Evidence) -> String {
    let mut known = match summary::survived(analysis, evidence) {
        Some(failures) => format!("an acknowledged record survives {failures}"),
        None => "nothing was found to change".to_owned(),
    };
    if !evidence.together.is_empty() {
        known = format!("{known}, but {}", evidence.together.join(", and "));
    }
    let Some(open) = analysis.open_to_advice() else { return known };
    format!("{known}. The search with {} was cut short; raise --max-states", open.in_words())
}

/// Says where the verdict ends. What only qualifies good news is left out of any other.
fn limits(
    worst: &Judged,
    evidence: &Evidence,
    verdict: Verdict,
    is_good_news: bool,
) -> Vec<String> {
    let Some(analysis) = &worst.analysis else { return Vec::new() };
    let races = gaps::of_release(analysis, evidence.has_zookeeper);
    let mut limits = Vec::new();
    if !is_good_news {
        if verdict == Verdict::Unsafe || !evidence.doubts.is_empty() {
            limits.extend(evidence.together.iter().map(|clause| capitalized(clause) + "."));
        }
        limits.extend(races);
        return limits;
    }

    if let Some(Smallest { count, failures }) = summary::smallest_loss(analysis) {
        limits.push(format!("A record can still be lost with {count}, such as {failures}."));
    }
    if !evidence.is_from_files && analysis.settings.racks[0] == 0 {
        limits.push("A failure hits one broker. Give brokers that fail together one rack.".into());
    }
    let found = gaps::found(analysis, evidence.has_zookeeper);
    limits.extend(races.map(|races| found.iter().fold(races, |all, found| all + " " + found)));
    limits.extend(summary::one_failure_blocks(&analysis.rows));
    limits
}
