//! Summarizes the results for all groups of partitions, worst first.
//!
//! A group *falls short* if at most two failures cause an ordinary loss, unless they are a
//! blackout.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_search::text::thousands;
use klog_terminal::screen::counted;
use klog_trace::Acks;

use super::advice::{Advice, Need, falls_short};
use super::answer::{Answer, Verdict};
use super::changes::{Change, Context};
use super::evidence::Evidence;
use super::failures::kinds_in;
use super::groups::{ASSUMED, Condition, Group, PROTOCOL};
use super::outage::Kind;
use super::settings::{Key, STORAGE, Settings, has_elr};
use super::summary::Summary;
use super::{Analysis, Row};

pub const HEADER: [&str; 4] = ["loses a record with", "settings", "topics", "for example"];

/// The note that is printed under the table to explain the limits of the analysis.
pub const CAVEAT: &str = "Each row shows a smallest set of ordinary failures that was found to \
    lose a record. A bounded search can miss a loss.";

/// A group of partitions with the result of its analysis.
#[derive(Debug)]
pub struct Judged {
    pub group: Group,
    /// The rules of the release, with the faults that the group adds.
    pub protocol: Protocol,
    /// The result for the group, or `None` if the group cannot be searched, for example because it
    /// has too many replicas.
    pub analysis: Option<Analysis>,
    pub summary: Option<Summary>,
}

/// Searches each group of partitions under the rules of `release`, works out what to change, and
/// sorts the groups worst first.
pub fn judge(
    groups: Vec<Group>,
    evidence: &Evidence,
    release: &Protocol,
    analyse: impl Fn(Settings, Protocol) -> Analysis,
) -> Vec<Judged> {
    let has_other_topics = count_topics(&groups) > 1;

    let mut results = Vec::new();
    for group in groups {
        let protocol = release.clone().with_faults(&group.faults);
        let analysis = group.is_searched().then(|| analyse(group.settings, protocol.clone()));
        let summary = analysis.as_ref().map(|analysis| {
            Summary::of(analysis, &Context { group: &group, evidence, has_other_topics })
        });
        results.push(Judged { group, protocol, analysis, summary });
    }

    results.sort_by_cached_key(|judged| {
        // An ordinary loss needs none of Kafka's races. The first is the likeliest.
        let likeliest_loss = match judged.ordinary_losses().first() {
            Some(row) => (row.failures.size(), row.failures.rarity()),
            None => (usize::MAX, 0),
        };
        (
            // Partitions that cannot serve come before those that are online.
            judged.group.condition,
            // Next come those that were not searched, and then those that need a change.
            judged.need(),
            // Then those that survive fewer failures than a topic should.
            !judged.falls_short(),
            // The fewer and the more common the failures of a loss, the worse.
            likeliest_loss,
            // The same, counting the losses that need a race too.
            judged.fewest_failures().unwrap_or(usize::MAX),
            // The more ways to lose a record with that few failures, the worse.
            Reverse(judged.smallest_losses().count()),
        )
    });
    results
}

/// Returns the number of topics that have a partition in any of these groups. A new topic with the
/// cluster's defaults counts as one.
pub fn topics<'a>(groups: impl IntoIterator<Item = &'a Judged>) -> usize {
    count_topics(groups.into_iter().map(|judged| &judged.group))
}

fn count_topics<'a>(groups: impl IntoIterator<Item = &'a Group>) -> usize {
    let mut names = BTreeSet::new();
    for group in groups {
        if group.topics.is_empty() {
            names.insert(None);
        }
        names.extend(group.topics.keys().map(Some));
    }
    names.len()
}

/// Lists the kinds of failure that were tried for any group.
pub fn tried(groups: &[Judged]) -> String {
    let rows =
        groups.iter().flat_map(|judged| &judged.analysis).flat_map(|analysis| &analysis.rows);
    kinds_in(rows.map(|row| &row.failures))
}

/// Returns the partitions that decide the verdict: the first that need a change, or else the worst.
pub fn least_safe(groups: &[Judged]) -> &Judged {
    groups.iter().find(|judged| judged.need() == Some(Need::Change)).unwrap_or(&groups[0])
}

/// Summarizes the results of all topics. With only one topic, describes its worst partitions.
pub fn answer(groups: &[Judged], evidence: &Evidence) -> String {
    if topics(groups) < 2 {
        return groups[0].answer(evidence);
    }

    let is_certain = evidence.doubts.is_empty() && evidence.hazards.is_empty();
    let has_loss = groups.iter().any(Judged::falls_short);
    let mut sentences =
        Vec::from_iter((is_certain || has_loss).then(|| sentence_on_losses(groups)));
    if is_certain && !has_loss && !evidence.together.is_empty() {
        sentences.push(format!("But {}.", evidence.together.join(", and ")));
    }
    // Adds a sentence with the number of topics to which something applies, if there are any.
    let mut add = |beginning: &str, applies: &dyn Fn(&Judged) -> bool| {
        let count = topics(groups.iter().filter(|judged| applies(judged)));
        if count > 0 {
            sentences.push(format!("{beginning} {}.", counted(count, "topic")));
        }
    };
    let has_condition = |condition| move |judged: &Judged| judged.group.condition == condition;

    add("A change is needed in", &|judged| judged.need() == Some(Need::Change));
    add("A search was cut short in", &|judged| judged.need() == Some(Need::Unknown));
    add("A partition has NO LEADER in", &has_condition(Condition::Leaderless));
    add("Replicas are out of sync in", &|judged| judged.group.settings.out_of_sync != 0);
    add("Every acks=all produce is REJECTED in", &Judged::rejects_writes);
    add("There are fewer brokers than replicas in", &has_condition(Condition::TooFewBrokers));
    add("There are too many replicas to search in", &has_condition(Condition::TooManyReplicas));
    sentences.join(" ")
}

/// Says how few ordinary failures lose a record in the weakest topics, or that no loss was found.
fn sentence_on_losses(groups: &[Judged]) -> String {
    let weak = || groups.iter().filter(|judged| judged.falls_short());
    let failures_to_lose =
        |judged: &Judged| judged.ordinary_losses().first().map(|row| row.failures.size());

    if let Some(fewest) = weak().filter_map(failures_to_lose).min() {
        let weakest = topics(weak().filter(|judged| failures_to_lose(judged) == Some(fewest)));
        return format!(
            "A record CAN BE LOST with {} in {} of {}.",
            counted(fewest, "failure"),
            thousands(weakest as u64),
            counted(topics(groups), "topic")
        );
    }

    let searched =
        topics(groups) - topics(groups.iter().filter(|judged| judged.analysis.is_none()));
    if searched == 0 {
        return "No topic was searched in full.".to_owned();
    }
    format!(
        "No two ordinary failures ({}) were found to lose a record in {}, short of a blackout.",
        tried(groups),
        counted(searched, "topic")
    )
}

/// Lists in one sentence the values that were assumed for at least one group.
pub fn assumptions(groups: &[Judged]) -> Option<String> {
    let mut values = Vec::new();
    for key in Key::all() {
        if let Some(judged) = groups.iter().find(|judged| judged.group.assumed.contains(&key)) {
            values.push(judged.group.settings.show(key));
        }
    }
    if groups.first().is_some_and(Judged::assumes_release) {
        values.push("the release".to_owned());
    }

    if values.is_empty() {
        return None;
    }
    Some(format!("ASSUMED where nothing is set: {}.", values.join(", ")))
}

impl Judged {
    pub fn need(&self) -> Option<Need> {
        self.analysis.as_ref().map(Analysis::need)
    }

    /// Returns the advice, if the group needs it.
    pub fn advice(&self) -> Option<&Advice> {
        self.analysis.as_ref()?.advice.as_ref().filter(|advice| advice.is_needed)
    }

    fn losses(&self) -> impl Iterator<Item = &Row> {
        let rows = self.analysis.iter().flat_map(|analysis| &analysis.rows);
        rows.filter(|row| row.loss().is_some())
    }

    fn ordinary_losses(&self) -> Vec<&Row> {
        self.analysis.as_ref().map_or_default(Analysis::ordinary_losses)
    }

    pub fn loses_ordinarily(&self, failures: usize) -> bool {
        self.ordinary_losses().first().is_some_and(|row| row.failures.size() <= failures)
    }

    pub fn falls_short(&self) -> bool {
        falls_short(self.group.settings, &self.ordinary_losses())
    }

    /// Returns the smallest number of failures that was found to lose a record.
    pub fn fewest_failures(&self) -> Option<usize> {
        self.losses().map(|row| row.failures.size()).min()
    }

    pub fn smallest_losses(&self) -> impl Iterator<Item = &Row> {
        let fewest = self.fewest_failures();
        self.losses().filter(move |row| Some(row.failures.size()) == fewest)
    }

    /// Whether the release is assumed, because neither a file nor a flag names it.
    pub fn assumes_release(&self) -> bool {
        self.group.places.get(PROTOCOL).is_none_or(|place| place.starts_with(ASSUMED))
    }

    /// Returns the answer and its notes as one paragraph.
    pub fn answer(&self, evidence: &Evidence) -> String {
        let gate_passes = false;
        let answer = Answer::of(std::slice::from_ref(self), evidence, gate_passes);
        let lines = answer.paragraphs(Change::to_string).concat();
        let mut sentences: Vec<String> =
            lines.iter().map(|line| line.to_string().trim_start().to_owned()).collect();

        if let Some(Summary { survives, notes, .. }) = &self.summary {
            if answer.verdict == Verdict::Unsafe {
                sentences.push(survives.clone());
            }
            sentences.extend(notes.iter().filter(|note| !answer.limits.contains(note)).cloned());
        }
        sentences.join(" ")
    }

    fn rejects_writes(&self) -> bool {
        self.group.outages.iter().any(|outage| !matches!(outage.kind, Kind::NoLeader(_)))
    }

    /// Returns each setting with the place where it was read.
    pub fn places(&self, evidence: &Evidence) -> Vec<[String; 2]> {
        let Group { settings, places, pins, .. } = &self.group;
        let mut shown = Key::all().map(|key| self.group.show(key)).to_vec();
        shown.extend(settings.show_placement());
        if evidence.is_from_files && !settings.ephemeral && places.contains_key(STORAGE) {
            shown.push(format!("{STORAGE}=persistent"));
        }
        shown.extend(pins.iter().map(ToString::to_string));
        shown.push(format!("{PROTOCOL}={}", self.group.release));

        let lacks_elr = !has_elr(&self.protocol) && !self.assumes_release();
        let with_place = |setting: String| {
            let place = match places.iter().find(|(name, _)| setting.starts_with(*name)) {
                Some((_, place)) => place,
                None if settings.elr && setting.starts_with(Key::Elr.name()) => {
                    "ASSUMED; a cluster upgraded from before 4.1 may have 0"
                }
                None if setting.starts_with(Key::Elr.name()) && lacks_elr => {
                    "the release has no ELR"
                }
                None => ASSUMED,
            };
            [setting, place.to_owned()]
        };
        shown.into_iter().map(with_place).collect()
    }

    /// Returns the group's table row, with the columns of [`HEADER`].
    pub fn cells(&self) -> [String; 4] {
        let Group { settings, condition, topics, unknown, .. } = &self.group;
        let verdict = match (condition, self.ordinary_losses().first()) {
            (Condition::Unread, _) => "not known".to_owned(),
            (Condition::Online, _) if !unknown.is_empty() && !self.falls_short() => {
                "not known".to_owned()
            }
            (Condition::Leaderless, _) => "NO LEADER now".to_owned(),
            (Condition::Online, _) if self.rejects_writes() => {
                "acks=all is REJECTED now".to_owned()
            }
            (Condition::RejectsProduces, _) => "acks=all is REJECTED".to_owned(),
            (Condition::TooManyReplicas, _) => "not searched".to_owned(),
            (Condition::TooFewBrokers, _) => "TOO FEW BROKERS".to_owned(),
            (Condition::Online, None) => "none found".to_owned(),
            (Condition::Online, Some(row)) => row.failures.to_string(),
        };

        let is_known = |key| !unknown.contains(&key);
        let parts = [
            (is_known(Key::Replicas), counted(settings.replicas.into(), "replica")),
            (!is_known(Key::Replicas), "? replicas".to_owned()),
            (is_known(Key::MinIsr), format!("min ISR {}", settings.min_isr)),
            (!is_known(Key::MinIsr), "min ISR ?".to_owned()),
            (settings.acks != Acks::All, settings.show(Key::Acks)),
            (settings.unclean, "unclean".to_owned()),
            (settings.flushes, "flushes".to_owned()),
            (settings.ephemeral, "ephemeral".to_owned()),
            (self.group.faults.contains(&Fault::TruncateToHw), "no leader epochs".to_owned()),
            (settings.racks[0] != 0, format!("racks {}", settings.racks_value())),
            (settings.out_of_sync != 0, format!("out of sync: {}", settings.out_of_sync_value())),
        ];
        let parts: Vec<String> =
            parts.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect();

        [verdict, parts.join(", "), thousands(topics.len().max(1) as u64), self.group.example()]
    }
}
