//! Puts an analysis into sentences: what the topic survives, how it loses a record, what to change,
//! and what Kafka's gaps add. Notes then say what the search has left open.

use klog_show::text::capitalized;
use klog_terminal::screen::{counted, listed};
use klog_verify::account::cause::Cause;
use serde::Serialize;

use super::advice::{Advice, Need, falls_short};
use super::changes::{self, Change, Context, in_one_clause};
use super::cost::{Shift, cost};
use super::evidence::{Evidence, Step};
use super::failures::{Failure, kinds_in};
use super::finding::Finding;
use super::orderly::Producers;
use super::row::Row;
use super::{Analysis, gaps, outage};

const BUT_FOR_RACES: &str = "apart from Kafka's known races";

#[derive(Debug, Serialize)]
pub struct Summary {
    pub survives: String,
    pub loses: String,
    pub change: String,
    /// `None` if the protocol has none of Kafka's gaps.
    pub gaps: Option<String>,
    pub notes: Vec<String>,
    /// The changes that are needed, except those that end an outage.
    #[serde(skip)]
    pub steps: Vec<Step>,
    /// What the topic survives after the needed changes.
    #[serde(skip)]
    pub effect: Option<String>,
}

impl Summary {
    pub fn of(analysis: &Analysis, context: &Context<'_>) -> Self {
        let evidence = context.evidence;
        let mut steps = Vec::new();
        let mut effect = None;
        let mut notes = Vec::new();
        match &analysis.advice {
            Some(advice) if advice.is_needed => {
                steps = changes::advised(advice, context);
                effect = Some(format!("Afterwards, {}.", tested(advice, analysis, evidence)));
            }
            Some(advice) => notes.push(further_step(advice, analysis, context)),
            None => {}
        }

        let added = analysis.rules.added();
        if !added.is_empty() {
            notes.push(format!("Old versions add to the release's faults: {}.", listed(&added)));
        }
        // The answer itself says this of a topic that needs no change.
        notes.extend(gaps::found(analysis, evidence.has_zookeeper).filter(|_| effect.is_some()));
        notes.extend(availability(analysis));
        notes.extend(left_open(analysis));

        Self {
            survives: survives(analysis, evidence),
            loses: loses(analysis),
            change: change(analysis, &steps, context),
            gaps: gaps::of_release(analysis, evidence.has_zookeeper),
            notes,
            steps,
            effect,
        }
    }
}

fn number_word(count: usize) -> &'static str {
    ["no", "one", "two", "three", "four"][count]
}

/// Returns how many failures of any kinds were shown to keep the record, according to the `finding`
/// of each row.
fn failures_survived(analysis: &Analysis, finding: fn(&Row) -> &Finding) -> usize {
    // The sets come smallest first, so every set below the first unproven one keeps the record.
    match analysis.unproven(analysis.failures, finding).next() {
        Some(smallest_open) => smallest_open.size() - 1,
        None => analysis.failures,
    }
}

/// Names the failures that were shown to keep the record, as in `any one failure`.
pub fn survived(analysis: &Analysis, evidence: &Evidence) -> Option<String> {
    let with_races = failures_survived(analysis, |row| &row.lost);
    let without_races = failures_survived(analysis, Row::without_gaps);

    let zone = if analysis.settings.largest_zone() > 1 { ", even of a zone" } else { "" };
    // If nodes fail together, some failures are not among those that were tried.
    let all = if evidence.together.is_empty() { "any " } else { "" };
    let any = |count: usize| match (count, evidence.together.is_empty()) {
        (1, true) => format!("any one failure{zone}"),
        (_, true) => format!("any {} failures{zone}", number_word(count)),
        (1, false) => "one failure of a single broker".to_owned(),
        (_, false) => format!("{} failures of single brokers", number_word(count)),
    };

    let races_matter = without_races > with_races;
    match (with_races, races_matter) {
        (0, false) => None,
        (0, true) => Some(format!("{} {BUT_FOR_RACES}", any(without_races))),
        (_, false) => Some(any(with_races)),
        (_, true) => Some(format!(
            "{}, and {all}{} {BUT_FOR_RACES}",
            any(with_races),
            number_word(without_races)
        )),
    }
}

/// Says what the topic survives, and whether the proof or the search has shown that.
fn survives(analysis: &Analysis, evidence: &Evidence) -> String {
    let Some(survived) = survived(analysis, evidence) else {
        return some_single_failures(analysis);
    };
    let with_races = failures_survived(analysis, |row| &row.lost);
    let without_races = failures_survived(analysis, Row::without_gaps);

    let mut rows =
        analysis.rows.iter().filter(|row| (1..=with_races).contains(&row.failures.size()));
    // A claim with the clause "apart from Kafka's known races" always rests on a search.
    let is_proved = without_races <= with_races && rows.all(|row| row.lost.proved);
    let how = if is_proved { "proved" } else { "exhausted" };
    format!("Survives {survived} ({how}).")
}

/// Says what a topic survives that was not shown to survive every single failure.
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

/// The smallest loss that needs no gap in Kafka.
pub struct Smallest {
    /// How many failures it takes, as in `2 failures`.
    pub count: String,
    /// Which failures those are, with the setting that is to blame if there is one.
    pub failures: String,
}

pub fn smallest_loss(analysis: &Analysis) -> Option<Smallest> {
    let row = *analysis.ordinary_losses().first()?;
    let because = match analysis.blame(row).and_then(|blame| blame.failure()) {
        Some(cause @ (Cause::Acks0 | Cause::Acks1 | Cause::UncleanElection)) => {
            format!(" ({})", cause.name())
        }
        _ if analysis.settings.ephemeral && row.failures.count(Failure::Shutdown) > 0 => {
            " (ephemeral storage)".to_owned()
        }
        _ => String::new(),
    };
    Some(Smallest {
        count: counted(row.failures.size(), "failure"),
        failures: row.failures.in_words() + &because,
    })
}

fn loses(analysis: &Analysis) -> String {
    let Some(Smallest { count, failures }) = smallest_loss(analysis) else {
        let most = counted(analysis.failures, "failure");
        return format!(
            "No ordinary loss was found with up to {most} ({}).",
            tried(&analysis.rows)
        );
    };
    if falls_short(analysis.settings, &analysis.ordinary_losses()) {
        format!("A record CAN BE LOST with {count}: {failures}.")
    } else {
        format!("Apart from races, the smallest loss found takes {count}, such as {failures}.")
    }
}

pub const NO_CHANGE_SUFFICES: &str =
    "A change is needed, but none that was tried is enough; --paths names the cause.";

fn change(analysis: &Analysis, advised: &[Step], context: &Context<'_>) -> String {
    let Context { group, evidence, .. } = context;
    let of_storage = evidence.hazards.iter().map(|hazard| &hazard.step);
    let steps: Vec<Step> = advised.iter().chain(of_storage).cloned().collect();

    let mut actions = outage::remedies(&Vec::from_iter(&group.outages));
    actions.extend(Change::merged(&steps));
    let clause = capitalized(&in_one_clause(&actions));

    let sentence = match (analysis.need(), &analysis.advice) {
        (Need::Change, Some(advice)) => format!("{clause}; {}.", own_cost(advice, context)),
        (Need::Change, None) => NO_CHANGE_SUFFICES.to_owned(),
        _ if !actions.is_empty() => format!("{clause}."),
        _ if !evidence.doubts.is_empty() => "First settle what the files leave open.".to_owned(),
        (Need::Unknown, _) => "A bounded search found nothing to change.".to_owned(),
        (Need::Nothing, _) => "Change nothing.".to_owned(),
    };
    match evidence.keeping {
        Some(keeping) => format!("{sentence} {}", keeping.change()),
        None => sentence,
    }
}

fn own_cost(advice: &Advice, Context { group, evidence, .. }: &Context<'_>) -> String {
    let shift = Shift {
        old: group.settings,
        new: advice.settings,
        upgrades: advice.upgrades,
        example: group.example(),
    };
    cost(&[shift], !evidence.is_from_files)
}

/// Says what the search has shown of the advised settings.
fn tested(advice: &Advice, analysis: &Analysis, evidence: &Evidence) -> String {
    let (count, scope) = (advice.survives, evidence.scope());
    let mut clause = format!("a bounded search finds no loss with {count} failures{scope}");
    if let Some(set) = &advice.except {
        clause = format!("{clause}, except {}", set.in_words());
    }
    if !analysis.rules.is_correct() {
        clause = format!("{clause}, {BUT_FOR_RACES}");
    }
    clause
}

/// Tells those who must survive more than a topic usually does what that takes.
fn further_step(advice: &Advice, analysis: &Analysis, context: &Context<'_>) -> String {
    let clause = in_one_clause(&Change::merged(&changes::advised(advice, context)));
    let cost = own_cost(advice, context);
    format!(
        "Only if you must survive more, {clause}; {cost}. With those settings, {}.",
        tested(advice, analysis, context.evidence)
    )
}

pub fn one_failure_blocks(rows: &[Row]) -> Option<String> {
    let blocks = |row: &Row| row.failures.size() == 1 && row.producers != Producers::GoOn;
    rows.iter().any(blocks).then(|| "One failure can block producers.".to_owned())
}

/// Returns notes on when producers are blocked.
fn availability(Analysis { settings, rows, .. }: &Analysis) -> Vec<String> {
    let in_sync = settings.in_sync();
    let degraded = format!("The ISR has only {in_sync} of {} replicas now", settings.replicas);

    let mut notes = Vec::new();
    if in_sync < settings.min_isr {
        notes.push(format!("{degraded}, so producers with acks=all are blocked."));
    } else {
        if in_sync < settings.replicas {
            notes.push(format!("{degraded}."));
        }
        notes.extend(one_failure_blocks(rows));
    }

    if let Some(row) = rows.iter().find(|row| row.producers == Producers::Stuck) {
        notes.push(format!(
            "After {} there may be no leader until an operator elects one.",
            row.failures.in_words()
        ));
    }
    notes
}

/// Lists the texts whose condition holds.
fn listed_if(parts: &[(bool, &str)]) -> String {
    let texts: Vec<_> =
        parts.iter().filter(|(applies, _)| *applies).map(|(_, text)| *text).collect();
    listed(&texts)
}

/// Returns notes on what was tried, how failures are modelled, and what was not searched.
fn left_open(Analysis { settings, rows, failures, .. }: &Analysis) -> Vec<String> {
    let mut notes = vec![format!("Tried: {}.", tried(rows))];

    let has_cut_off = rows.iter().any(|row| row.failures.count(Failure::CutOff) > 0);
    let equivalences = listed_if(&[
        (has_cut_off, "a cut-off ends a session"),
        (!settings.flushes, "a lost disk counts as a power loss"),
        (settings.flushes, "a power loss is no worse than a crash"),
        (settings.ephemeral, "a shutdown loses the disk"),
        (settings.racks[0] > 0 && settings.largest_zone() == 1, "a zone is one broker"),
    ]);
    notes.push(format!("Here {equivalences}."));

    let is_open = |row: &&Row| !row.without_gaps().complete && row.without_gaps().path.is_none();
    if let Some(first) = rows.iter().find(is_open) {
        let count = counted(rows.iter().filter(is_open).count(), "set");
        let size = first.failures.size();
        notes.push(format!("The search was bounded for {count} of {size} or more failures."));
    }

    let larger = format!("most sets of {} or more failures", failures + 1);
    let untried = listed_if(&[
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
    notes.push(format!("Not tried: {untried}."));
    notes
}
