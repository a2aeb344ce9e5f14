//! Puts an analysis into sentences: what the topic survives, how it loses a record, what to change,
//! and what Kafka's gaps add. Notes then say what the search has left open.

use std::collections::{BTreeMap, BTreeSet};

use klog_show::text::capitalized;
use klog_terms::Acks;
use serde::Serialize;

use super::Analysis;
use super::advice::{Advice, Need, falls_short};
use super::failures::{Failure, kinds_in};
use super::finding::{Finding, is_race};
use super::orderly::Producers;
use super::row::Row;
use super::settings::{Key, OUT_OF_SYNC, RACKS, STORAGE, Settings};
use super::versions::Pin;
use crate::account::cause::{Cause, gap, gap_title};
use crate::screen::{counted, listed};

/// Returns the settings that the user must edit in order to change a key.
type Names<'a> = &'a dyn Fn(Key) -> BTreeSet<&'static str>;

/// What the advice must know of the user's files.
pub struct Context<'a> {
    pub names: Names<'a>,
    /// The versions that withhold a fix.
    pub pins: &'a [Pin],
    /// Whether all partitions in the files have these settings.
    pub is_alone: bool,
    /// The topics that take their min ISR from the same default as this one.
    pub heirs: &'a [(String, Settings)],
}

#[derive(Debug, Serialize)]
pub struct Summary {
    pub survives: String,
    pub loses: String,
    pub change: String,
    /// `None` if the protocol has none of Kafka's gaps.
    pub gaps: Option<String>,
    pub notes: Vec<String>,
}

impl Summary {
    pub fn of(analysis: &Analysis, context: &Context<'_>) -> Self {
        let mut notes = Vec::from_iter(
            analysis.advice.as_ref().map(|advice| effect(advice, analysis.settings, context)),
        );
        let added = analysis.rules.added();
        notes.extend(
            (!added.is_empty())
                .then(|| format!("Old versions add to the release's faults: {}.", listed(&added))),
        );
        notes.extend(availability(analysis));
        notes.extend(left_open(analysis));
        Self {
            survives: survives(analysis),
            loses: loses(analysis),
            change: change(analysis, context),
            gaps: gaps(analysis),
            notes,
        }
    }

    /// Returns the answer, one sentence on a line.
    pub fn lines(&self) -> Vec<String> {
        [&self.survives, &self.loses, &self.change].into_iter().chain(&self.gaps).cloned().collect()
    }
}

fn number(count: usize) -> &'static str {
    ["no", "one", "two", "three", "four"][count]
}

/// Returns how many failures of any kinds were shown to keep the record, and how that was shown.
fn kept(analysis: &Analysis, finding: fn(&Row) -> &Finding) -> (usize, &'static str) {
    let of_size = |size| analysis.rows.iter().filter(move |row| row.failures.size() == size);
    let smallest_open = analysis.unproven(analysis.failures, finding).next();
    let count = smallest_open.map_or(analysis.failures, |set| set.size() - 1);
    let is_proved = (1..=count).flat_map(of_size).all(|row| finding(row).proved);
    (count, if is_proved { "proved" } else { "exhausted" })
}

fn survives(analysis: &Analysis) -> String {
    let (any, how) = kept(analysis, |row| &row.lost);
    let (ordinary, _) = kept(analysis, Row::without_gaps);
    let plural =
        |count: usize| format!("{} failure{}", number(count), if count == 1 { "" } else { "s" });
    let zone = if analysis.settings.largest_zone() > 1 { ", even of a zone" } else { "" };
    match (any, ordinary > any) {
        (0, false) => some_single_failures(analysis),
        (0, true) => format!(
            "Survives any {}{zone}, unless it meets a gap in Kafka (exhausted).",
            plural(ordinary)
        ),
        (_, false) => format!("Survives any {}{zone} ({how}).", plural(any)),
        (_, true) => format!(
            "Survives any {}{zone}, and any {} unless they meet a gap in Kafka (exhausted).",
            plural(any),
            number(ordinary)
        ),
    }
}

fn some_single_failures(analysis: &Analysis) -> String {
    let singles = || analysis.rows.iter().filter(|row| row.failures.size() == 1);
    if singles().all(|row| row.loss().is_none()) {
        return "A bounded search found no loss with one failure; raise --max-states.".to_owned();
    }
    match singles().filter(|row| row.lost.is_safe()).min_by_key(|row| row.failures.rarity()) {
        Some(row) => format!(
            "Survives only some single failures, such as {} (exhausted).",
            row.failures.in_words()
        ),
        None => "Was not shown to survive any failure.".to_owned(),
    }
}

fn tried(rows: &[Row]) -> String {
    kinds_in(rows.iter().map(|row| &row.failures))
}

fn loses(analysis: &Analysis) -> String {
    let losses = analysis.ordinary_losses();
    let Some(row) = losses.first() else {
        let most = counted(analysis.failures, "failure");
        return format!(
            "No ordinary loss was found with up to {most} ({}).",
            tried(&analysis.rows)
        );
    };
    let (count, words) = (counted(row.failures.size(), "failure"), row.failures.in_words());
    let because = match analysis.blame(row).and_then(|blame| blame.failure()) {
        Some(cause @ (Cause::Acks0 | Cause::Acks1 | Cause::UncleanElection)) => {
            format!(" ({})", cause.name())
        }
        _ if analysis.settings.ephemeral && row.failures.count(Failure::Shutdown) > 0 => {
            " (ephemeral storage)".to_owned()
        }
        _ => String::new(),
    };
    if falls_short(analysis.settings, &losses) {
        format!("A record CAN BE LOST with {count}: {words}{because}.")
    } else {
        format!(
            "Apart from races, the smallest loss found takes {count}, such as {words}{because}."
        )
    }
}

fn change(analysis: &Analysis, context: &Context<'_>) -> String {
    let start = match (analysis.need(), &analysis.advice) {
        (Need::Change, Some(advice)) => {
            let steps = capitalized(&steps(advice, context).join(", and "));
            return format!("{steps}; {}.", cost(analysis.settings, advice.settings, context));
        }
        (Need::Change, None) => {
            "A change is needed, but none that was tried is enough; --paths names the cause"
        }
        (Need::Unknown, _) => "A bounded search found nothing to change",
        (Need::Nothing, _) => "Change nothing",
    };
    let Some(advice) = &analysis.advice else { return format!("{start}.") };
    let upgrade = advice.upgrades.then(|| "Kafka 4.1".to_owned());
    let values = advice.changes.iter().flat_map(|change| assignments(change, context.names));
    let parts: Vec<String> = upgrade.into_iter().chain(values).collect();
    format!("{start}. Surviving that takes {}.", listed(&parts))
}

/// Returns the change as instructions.
fn steps(advice: &Advice, context: &Context<'_>) -> Vec<String> {
    let (mut values, mut steps) = (Vec::new(), Vec::new());
    for change in &advice.changes {
        match change.split_once('=') {
            Some((RACKS, zones)) => steps.push(format!("put the replicas in the zones {zones}")),
            Some((OUT_OF_SYNC, _)) => steps.push("bring every replica back in sync".to_owned()),
            Some((STORAGE, _)) => steps.push("use persistent storage".to_owned()),
            Some((name, _)) if name == Key::Elr.name() && advice.upgrades => {
                steps.push("upgrade to Kafka 4.1 with the ELR on".to_owned());
            }
            _ => values.extend(assignments(change, context.names)),
        }
    }
    let set = (!values.is_empty()).then(|| format!("set {}", listed(&values)));
    let versions: Vec<&str> = context.pins.iter().map(|pin| pin.name).collect();
    let raise = (!versions.is_empty()).then(|| format!("raise {}", listed(&versions)));
    raise.into_iter().chain(set).chain(steps).collect()
}

/// Repeats a change such as `replication.factor=3` under each name that it needs.
fn assignments(change: &str, names: Names<'_>) -> Vec<String> {
    let parsed = change.split_once('=').and_then(|(name, value)| Some((Key::of(name)?.0, value)));
    let Some((key, value)) = parsed else { return vec![change.to_owned()] };
    names(key).iter().map(|name| format!("{name}={value}")).collect()
}

/// Says what a change costs this topic, and the other topic that a higher default harms most.
fn cost(old: Settings, new: Settings, context: &Context<'_>) -> String {
    let own = own_cost(old, new, context.is_alone);
    let others =
        context.heirs.iter().filter(|(_, other)| *other != old && new.min_isr > old.min_isr);
    let harmed = others.filter_map(|(topic, other)| {
        let after =
            Settings { min_isr: new.min_isr.min(other.replicas), ..*other }.outages_to_block();
        (after < other.outages_to_block()).then_some((after, topic))
    });
    let Some((outages, topic)) = harmed.min() else { return own };
    format!("{own}. With that min ISR as the default, {} to {topic}", blocking(outages))
}

fn blocking(outages: u8) -> String {
    match outages {
        0 => "the small ISR blocks writes".to_owned(),
        1 => "1 failure blocks writes".to_owned(),
        _ => format!("{outages} failures block writes"),
    }
}

/// Says what a change costs, in availability if it costs any.
fn own_cost(old: Settings, new: Settings, is_alone: bool) -> String {
    let (before, after) = (old.outages_to_block(), new.outages_to_block());
    let blocks_zone =
        |settings: Settings| settings.largest_zone() >= settings.outages_to_block().max(2);
    if blocks_zone(new) && !blocks_zone(old) {
        "then the failure of a zone blocks writes".to_owned()
    } else if after < before {
        format!("then {}", blocking(after))
    } else if old.unclean {
        "then a partition may wait longer for a leader".to_owned()
    } else if new.flushes != old.flushes {
        "then each write waits for the disk".to_owned()
    } else if old.acks != Acks::All {
        "then each write waits for the followers".to_owned()
    } else if is_alone {
        "that costs no availability".to_owned()
    } else {
        "that costs these partitions no availability".to_owned()
    }
}

fn effect(advice: &Advice, now: Settings, context: &Context<'_>) -> String {
    let except = advice.except.as_ref().map(|set| format!(", except {}", set.in_words()));
    let cost = (!advice.is_needed).then(|| format!("; {}", cost(now, advice.settings, context)));
    format!(
        "With the advised change, a bounded search finds no ordinary loss with {} failures{}{}.",
        advice.survives,
        except.unwrap_or_default(),
        cost.unwrap_or_default()
    )
}

fn gaps(analysis: &Analysis) -> Option<String> {
    analysis.rules.faults.iter().copied().find_map(gap)?;
    let mut fewest = BTreeMap::new();
    for row in &analysis.rows {
        for cause in row.causes.iter().filter(|cause| is_race(cause)) {
            fewest.entry(*cause).or_insert(row.failures.size());
        }
    }
    let mut fewest: Vec<_> = fewest.into_iter().map(|(id, size)| (gap_title(id), size)).collect();
    fewest.sort_by_key(|(_, size)| *size);
    let start = "Kafka's gaps are narrow races (docs/findings.md)";
    let Some(((first, size), others)) = fewest.split_first() else {
        let most = counted(analysis.failures, "failure");
        return Some(format!("{start}; none was found to add a loss with {most}."));
    };
    let others: Vec<String> =
        others.iter().map(|(gap, size)| format!(", {gap} with {size}")).collect();
    Some(format!(
        "{start}: {first} loses a record with {}{}.",
        counted(*size, "failure"),
        others.concat()
    ))
}

fn availability(Analysis { settings, rows, .. }: &Analysis) -> Vec<String> {
    let (in_sync, all) = (settings.in_sync(), settings.replicas);
    let degraded = format!("The ISR has only {in_sync} of {all} replicas now");
    let blocks = |row: &&Row| row.failures.size() == 1 && row.producers != Producers::GoOn;
    let mut notes = Vec::new();
    if in_sync < settings.min_isr {
        notes.push(format!("{degraded}, so producers with acks=all are blocked."));
    } else {
        notes.extend((in_sync < all).then(|| format!("{degraded}.")));
        notes.extend(
            rows.iter().find(blocks).map(|_| "One failure can block producers.".to_owned()),
        );
    }
    let stuck = rows.iter().find(|row| row.producers == Producers::Stuck);
    notes.extend(stuck.map(|row| {
        format!(
            "After {} there may be no leader until an operator elects one.",
            row.failures.in_words()
        )
    }));
    notes
}

fn left_open(Analysis { settings, rows, failures, .. }: &Analysis) -> Vec<String> {
    let chosen = |parts: &[(bool, &str)]| {
        listed(
            &parts
                .iter()
                .filter(|(applies, _)| *applies)
                .map(|(_, text)| *text)
                .collect::<Vec<_>>(),
        )
    };
    let equivalences = chosen(&[
        (
            rows.iter().any(|row| row.failures.count(Failure::CutOff) > 0),
            "a cut-off ends a session",
        ),
        (!settings.flushes, "a lost disk counts as a power loss"),
        (settings.flushes, "a power loss is no worse than a crash"),
        (settings.ephemeral, "a shutdown loses the disk"),
        (settings.racks[0] > 0 && settings.largest_zone() == 1, "a zone is one broker"),
    ]);
    let is_open = |row: &&Row| !row.without_gaps().complete && row.without_gaps().path.is_none();
    let bounded = rows.iter().find(is_open).map(|first| {
        let count = counted(rows.iter().filter(is_open).count(), "set");
        format!("The search was bounded for {count} of {} or more failures.", first.failures.size())
    });
    let larger = format!("most sets of {} or more failures", failures + 1);
    let untried = chosen(&[
        (true, &larger),
        (settings.racks[0] == 0 && settings.replicas > 1, "whole zones (--racks)"),
        (settings.out_of_sync != 0, "replicas that catch up"),
        (true, "reassignments"),
        (true, "deletions"),
        (true, "connection resets"),
        (true, "clock faults"),
        (true, "controller failovers"),
        (true, "damaged files"),
    ]);
    let all = [
        Some(format!("Tried: {}.", tried(rows))),
        Some(format!("Here {equivalences}.")),
        bounded,
        Some(format!("Not tried: {untried}.")),
    ];
    all.into_iter().flatten().collect()
}
