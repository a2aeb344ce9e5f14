//! Finds what a configuration can lose, by searching each small set of failures, smallest first.
//!
//! A *set* is a set of failures, and a *losing set* is one that can lose a record. An *ordinary*
//! loss needs none of Kafka's gaps.
//!
//! [`analyse`] does no I/O, and gives the same result for any number of threads.

#![expect(missing_docs, reason = "an inner crate")]

pub mod advice;
mod allowance;
pub mod answer;
pub mod assumed;
pub mod changes;
mod cost;
#[cfg(test)]
mod counting;
mod domains;
pub mod evidence;
pub mod failures;
pub mod finding;
mod gaps;
pub mod gate;
pub mod groups;
pub mod input;
mod internal;
mod link;
pub mod orderly;
pub mod outage;
pub mod overview;
mod proof;
pub mod quoting;
mod rejoining;
mod release;
mod row;
mod run;
mod search;
pub mod settings;
pub mod sources;
mod stage;
pub mod summary;
#[cfg(test)]
mod tests;
pub mod text;
mod trial;
mod versions;

use std::cell::LazyCell;

use klog_model::Protocol;
use klog_search::system::System;
use klog_search::{Limits, Observer};
use klog_terminal::parallel::parallel_map;
use klog_trace::Acks;
use klog_trace::property::Property;
use klog_verify::account::blame::Blame;
use serde::Serialize;

use advice::{Advice, Adviser, ENOUGH, Need, falls_short, is_prudent};
use failures::Failures;
use finding::{Finding, Path, is_race};
use gate::FailOn;
pub use link::{PREFIX, scenario, scenario_name};
use orderly::{Orderly, Producers, Seen};
pub use row::Row;
use search::{search, skips_last_failure};
use settings::{Settings, has_elr};
use stage::Stage;
use trial::Trial;

/// The allocator that `check` uses, which makes the tests' searches faster too.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The default of `--max-states`, from which the state limit of each search is derived.
pub const MAX_STATES: u64 = 2_000_000;

/// The default for the maximum number of failures in a set.
pub const DEFAULT_FAILURES: u8 = 3;

/// Returns the progress callback for a set of failures. It is called for each of [`sets_to_try`],
/// and the callback is dropped once that set is dealt with.
pub type Watch<'a> = dyn Fn(&Failures) -> Observer + Sync + 'a;

/// The configuration to analyse, and the limits of the analysis.
#[derive(Clone, Debug)]
pub struct Question {
    pub settings: Settings,
    pub protocol: Protocol,
    /// The maximum number of failures in a set. A set may be larger if its failures only destroy
    /// copies of the record, as lost disks do.
    pub failures: usize,
    /// The state limit of each search is derived from `limits.states`. `limits.threads` is the
    /// number of searches that run in parallel.
    pub limits: Limits,
    /// The gate to decide. A search on which its verdict depends gets the whole state limit.
    pub fail_on: Option<FailOn>,
    pub depth: Depth,
}

/// What the analysis must be able to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// The verdict and the needed changes. Once the topic is known not to be safe, no
    /// search of several failures can alter those, so none runs.
    Answer,
    /// Also a row for each set of failures, and the results of stricter settings.
    Table,
}

/// How much of the state limit the searches of a row get.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effort {
    /// Only orderly runs are tried.
    None,
    /// A small share, because the topic is already known not to be safe.
    Little,
    /// A share, which is small if the search is unlikely to finish.
    Share,
    Whole,
}

/// The result of [`analyse`].
#[derive(Debug, Serialize)]
pub struct Analysis {
    pub settings: Settings,
    pub protocol: String,
    #[serde(skip)]
    pub rules: Protocol,
    /// Every set of up to this many failures was tried, or has a subset that loses a record.
    pub failures: usize,
    /// Whether a record that is produced before any failure is acknowledged or, with acks=0,
    /// appended.
    pub accepts_records: bool,
    /// The results, fewest failures first. If a set of failures loses a record, a superset has a
    /// row only if its loss is worse, or does not depend on a gap in Kafka (docs/findings.md).
    pub rows: Vec<Row>,
    pub alternatives: Vec<Alternative>,
    pub advice: Option<Advice>,
}

/// The results of stricter settings for each set of failures that loses a record.
#[derive(Debug, Serialize)]
pub struct Alternative {
    pub change: String,
    /// The sets that are proved safe, or whose search was exhausted without a loss.
    pub survives: Vec<Failures>,
    /// The sets for which no loss was found, but whose search was bounded or skipped.
    pub bounded: Vec<Failures>,
    pub loses: Vec<Failures>,
    /// Whether a single failure can block producers.
    pub stands_still: bool,
}

impl Analysis {
    /// Returns the rows that lose a record without a gap in Kafka: the smallest sets first, and
    /// among them the most common. A loss in an orderly run comes before one that needs timing.
    pub fn ordinary_losses(&self) -> Vec<&Row> {
        let mut rows: Vec<&Row> = self.rows.iter().filter(|row| row.is_ordinary_loss()).collect();
        rows.sort_by_key(|row| {
            let set = &row.failures;
            (set.size(), set.is_blackout(self.settings), !row.loses_in_order, set.rarity())
        });
        rows
    }

    /// Returns the sets of up to `most` failures that no `finding` shows to keep the record, the
    /// smallest first, and among them the harshest.
    fn unproven(
        &self,
        most: usize,
        finding: fn(&Row) -> &Finding,
    ) -> impl Iterator<Item = Failures> {
        // `all` lists the mildest kinds of failure first. A set without a row counts as unproven.
        let sets = (1..=most).flat_map(|size| Failures::all(size, self.settings).into_iter().rev());
        sets.filter(move |set| {
            !self.rows.iter().any(|row| row.failures == *set && finding(row).is_safe())
        })
    }

    /// Returns the model in which this row's paths run.
    pub fn system(&self, row: &Row) -> System {
        System::new(self.rules.clone(), row.failures.bounds(self.settings))
    }

    pub fn blame(&self, row: &Row) -> Option<Blame> {
        row.loss().map(|path| path.blame(&self.system(row)))
    }
}

/// Whether a broker's setting counts although no flag stands for it.
pub fn is_setting_of_brokers(name: &str) -> bool {
    let others = ["zookeeperconnect", "autocreatetopicsenable"];
    internal::setting(name).is_some()
        || versions::setting(name).is_some()
        || others.contains(&settings::letters(name).as_str())
}

/// Returns every set of failures that an analysis may try, the smallest first.
pub fn sets_to_try(settings: Settings, failures: usize) -> Vec<Failures> {
    let always = failures.max(ENOUGH);
    let sizes = 1..=always.max(settings.replicas.into());
    let sets = sizes.flat_map(|size| Failures::all(size, settings));
    sets.filter(|set| set.size() <= always || set.only_destroys(settings)).collect()
}

/// Analyses a configuration.
pub fn analyse(question: &Question, watch: &Watch<'_>) -> Analysis {
    let &Question { settings, failures, depth, .. } = question;
    // One model with budgets to spare serves the orderly runs of every set.
    let unlimited = Trial::new(&question.protocol, settings, &Failures::plenty());
    let mut orderly = Orderly::new(&unlimited);

    // If only the answer is wanted and the topic is plainly not safe, a few rows are enough.
    let few_rows = match depth {
        Depth::Answer => question.rows_of_unsafe_topic(&mut orderly, watch),
        Depth::Table => None,
    };
    let mut analysis = Analysis {
        settings,
        protocol: release::spelling(&question.protocol),
        rules: question.protocol.clone(),
        failures,
        // The first start is the idle cluster before any failure or produce.
        accepts_records: Stage::starts(&unlimited)[0].accepts_record(),
        rows: few_rows.unwrap_or_else(|| question.all_rows(&mut orderly, watch)),
        alternatives: Vec::new(),
        advice: None,
    };
    // A search that was cut short would leave `--fail-on` undecided, so it is repeated in full.
    question.search_for_gate(&mut analysis, &mut orderly, watch);
    analysis.rows.sort_by_key(|row| (row.failures.size(), row.failures.clone()));

    // Whether the topic needs a change of settings. A short answer has advice only if it does.
    let need = analysis.need();
    if depth == Depth::Table {
        let others = question.stricter_settings();
        let order: Vec<usize> = (0..others.len()).collect();
        analysis.alternatives =
            parallel_map(question.limits.threads.max(1), "config", &order, |index| {
                Some(question.alternative(others[index], &analysis.rows))
            });
    } else if need != Need::Change {
        return analysis;
    }

    // The adviser searches many candidate settings, each with a twentieth of the limit.
    let limits =
        Limits { states: Some(question.max_states().div_ceil(20)), ..question.limits.clone() };
    let losses = analysis.ordinary_losses();
    let adviser = Adviser { now: settings, protocol: &question.protocol, limits, losses };
    Analysis { advice: adviser.advise(need, failures), ..analysis }
}

/// Returns a path that loses the record in an orderly run of the trial, if there is one.
fn orderly_loss(trial: &Trial) -> Option<Path> {
    // `covers` says that a theorem of `check prove` already rules out a loss.
    if proof::covers(trial) {
        return None;
    }

    let unlimited = Trial::new(&trial.system.protocol, trial.settings, &Failures::plenty());
    let steps = Orderly::new(&unlimited).explore(&trial.failures).loss?;
    Path::shortened(trial, &steps)
}

/// Whether the loss depends on one of the gaps in Kafka's protocol.
fn needs_race(path: &Path, trial: &Trial) -> bool {
    path.causes(&trial.system).into_iter().any(is_race)
}

impl Question {
    fn max_states(&self) -> u64 {
        self.limits.states.unwrap_or(MAX_STATES)
    }

    /// Returns a row for each set of failures that no smaller set makes pointless.
    fn all_rows(&self, orderly: &mut Orderly<'_>, watch: &Watch<'_>) -> Vec<Row> {
        let mut rows = Vec::<Row>::new();
        let candidates = sets_to_try(self.settings, self.failures);
        for same_size in candidates.chunk_by(|one, other| one.size() == other.size()) {
            let mut sets = Vec::new();
            for set in same_size {
                // The advice needs every ordinary loss of a small set, whatever the limit is.
                let is_wanted = set.size() <= self.failures
                    || set.only_destroys(self.settings)
                    || orderly.explore(set).loss.is_some();
                // A subset that already loses a record in every way, even under klog, leaves this
                // set nothing to add.
                let is_implied = |row: &Row| row.is_worst() && row.failures.is_proper_subset(set);
                if is_wanted && !rows.iter().any(is_implied) {
                    sets.push(set.clone());
                } else {
                    // Dropping the callback reports that the set is dealt with.
                    drop(watch(set));
                }
            }
            self.add_rows(&mut rows, sets, Effort::Share, orderly, watch);
        }
        rows
    }

    /// Returns the few rows that the answer needs, if the settings or the orderly runs already show
    /// that the topic is not safe.
    fn rows_of_unsafe_topic(
        &self,
        orderly: &mut Orderly<'_>,
        watch: &Watch<'_>,
    ) -> Option<Vec<Row>> {
        // A topic should survive `ENOUGH` failures. Find the smallest size at which it does not.
        let losses = (1..=ENOUGH).find_map(|size| {
            let losses = self.orderly_losses(size, orderly);
            let ordinary: Vec<&Row> = losses.iter().filter(|row| row.is_ordinary_loss()).collect();
            falls_short(self.settings, &ordinary).then_some(losses)
        });
        let losses = match losses {
            Some(losses) => losses,
            // Only a full analysis can judge prudent settings. Others, such as acks=1 or unclean
            // elections, need a change even if no loss was found.
            None if is_prudent(self.settings) => return None,
            None => Vec::new(),
        };

        // One failure may still lose a record in a race, which would be worse.
        let mut rows = Vec::new();
        let (singles, larger): (Vec<_>, Vec<_>) =
            sets_to_try(self.settings, self.failures).into_iter().partition(|set| set.size() == 1);
        self.add_rows(&mut rows, singles, Effort::Little, orderly, watch);

        rows.extend(losses.into_iter().filter(|row| row.failures.size() > 1));
        for set in &larger {
            drop(watch(set));
        }
        Some(rows)
    }

    /// Returns a row for each set of this size that loses a record in an orderly run.
    fn orderly_losses(&self, size: usize, orderly: &mut Orderly<'_>) -> Vec<Row> {
        let mut rows = Vec::new();
        for set in Failures::all(size, self.settings) {
            let in_order = orderly.explore(&set);
            if in_order.loss.is_some() {
                rows.extend(self.row(&set, &in_order, &[], Effort::None, Observer::default()));
            }
        }
        rows
    }

    /// Searches sets of one size in parallel. The harshest come first, because a milder set needs
    /// no search if they keep the record.
    fn add_rows(
        &self,
        rows: &mut Vec<Row>,
        sets: Vec<Failures>,
        effort: Effort,
        orderly: &mut Orderly<'_>,
        watch: &Watch<'_>,
    ) {
        // `harsher` replaces crashes and lost disks with power losses, which can do all that they
        // can.
        let (harshest, milder): (Vec<_>, Vec<_>) =
            sets.into_iter().partition(|set| *set == set.harsher(self.settings));
        for sets in [harshest, milder] {
            let in_order: Vec<Seen> = sets.iter().map(|set| orderly.explore(set)).collect();
            // Start with the last sets, which have the most states.
            let order: Vec<usize> = (0..sets.len()).rev().collect();
            let more = parallel_map(self.limits.threads.max(1), "config", &order, |index| {
                self.row(&sets[index], &in_order[index], rows, effort, watch(&sets[index]))
            });
            rows.extend(more);
        }
    }

    /// Returns the state limit for a set of failures, given the results of its subsets. Each extra
    /// failure multiplies the states by tens or hundreds, so a search that is unlikely to finish
    /// gets a low limit, or 0.
    fn states_for(&self, set: &Failures, in_order: &Seen, subsets: &[&Row]) -> u64 {
        // If a subset has lost a record, or its search did not finish, then this set cannot be
        // shown to be safe either.
        if subsets.iter().any(|row| !row.lost.is_safe()) {
            return 0;
        }

        // Every limit is a fraction of the whole one, so that `--max-states` scales them all.
        let max = self.max_states();
        let has_many_replicas = self.settings.replicas > 3;
        let subset_states = subsets.iter().map(|row| row.lost.states).max().unwrap_or(0);

        if set.size() <= 2 {
            // If a loss is already known, the search can only find a shorter path.
            if in_order.loss.is_some() {
                return max / 100;
            }
            let has_large_subset = subset_states > max / 400;
            let is_large_pair =
                set.size() == 2 && (has_large_subset || (set.has_zone() && has_many_replicas));
            return if is_large_pair { max / 20 } else { max / 4 };
        }

        // With a min ISR of all replicas, a search skips the states that are known to survive the
        // one failure that is left. That is why the subsets had few states, so expect this search
        // to be much larger.
        if skips_last_failure(self.settings, set) {
            return max / 400;
        }

        // Search three or more failures only if every subset was tiny, and no loss is known.
        let scale = if has_many_replicas { 5 } else { 1 };
        let are_subsets_tiny = subset_states <= max / 2000 * scale;
        if are_subsets_tiny && in_order.loss.is_none() { max / 50 * scale } else { 0 }
    }

    /// Looks for a loss with two failures that a search from the initial state would be slow to
    /// find.
    fn deep_loss(&self, trial: &Trial) -> Option<Path> {
        let Trial { settings, failures, .. } = trial;
        let is_deep = (settings.replicas > 4 || failures.has_zone()) && failures.size() == 2;
        // The race is that of followers that leave the ISR and join it again. It needs an ISR that
        // can shrink and still commit, and a fault in the protocol.
        let can_race = settings.out_of_sync == 0 && settings.min_isr < settings.replicas;
        if !is_deep || !can_race || trial.system.protocol.is_correct() {
            return None;
        }

        let divisor = if settings.replicas == 4 { 4 } else { 20 };
        let states = Some(self.max_states().div_ceil(divisor));
        // This lets the cluster become idle after the first failure, and interleaves only the rest.
        rejoining::loss(trial, &Limits { states, threads: 1, ..self.limits.clone() })
    }

    /// Searches the sets that keep the gate from passing again, with the whole state limit. Stops
    /// when the gate is decided, or when that limit is too low as well.
    fn search_for_gate(
        &self,
        analysis: &mut Analysis,
        orderly: &mut Orderly<'_>,
        watch: &Watch<'_>,
    ) {
        let Some(fail_on) = self.fail_on else { return };
        // `is_found` says that the gate already fails, and `open_set` returns a set that was not
        // shown to be safe. If the same set comes back, the whole limit was too low for it.
        let mut last = None;
        while !fail_on.is_found(analysis)
            && let Some(set) = fail_on.open_set(analysis)
            && last.as_ref() != Some(&set)
        {
            let in_order = orderly.explore(&set);
            let row = self.row(&set, &in_order, &analysis.rows, Effort::Whole, watch(&set));
            analysis.rows.retain(|earlier| earlier.failures != set);
            analysis.rows.extend(row);
            last = Some(set);
        }
    }

    /// Analyses one set of failures. `in_order` is the result of its orderly runs, and `earlier`
    /// has the rows so far. Returns `None` if the row would add nothing to the losses of its
    /// subsets.
    ///
    /// First looks for any loss. If there is one, finds out whether consumers could have read the
    /// record, whether klog's rules lose it too, and which faults or gaps the loss needs.
    ///
    /// Each search gives a [`Finding`], whose `or` supplies a path if the search found none.
    /// `Path::of` replays steps in another trial, and returns a path if they lose the record there
    /// too. `Protocol::plain()` has klog's rules.
    fn row(
        &self,
        set: &Failures,
        in_order: &Seen,
        earlier: &[Row],
        effort: Effort,
        watch: Observer,
    ) -> Option<Row> {
        let subsets: Vec<&Row> =
            earlier.iter().filter(|row| row.failures.is_proper_subset(set)).collect();
        let losing_subsets = || subsets.iter().filter(|row| row.lost.path.is_some());
        // If a subset already loses a record, a search would only find that loss again. An orderly
        // loss may add something, and a search for the gate always runs.
        if effort != Effort::Whole && in_order.loss.is_none() && losing_subsets().next().is_some() {
            return None;
        }

        let trial = Trial::new(&self.protocol, self.settings, set);
        let klog_trial = Trial::new(&Protocol::plain(), self.settings, set);
        let klog_orderly_path = LazyCell::new(|| orderly_loss(&klog_trial));
        // If a subset already loses a record that consumers could read (`vanishes`), and needs no
        // race for that, this set gets a row only if it loses a record under klog too.
        if losing_subsets().any(|row| !row.needs_race() && row.vanishes.path.is_some())
            && klog_orderly_path.is_none()
        {
            return None;
        }

        let orderly_path = in_order
            .loss
            .as_ref()
            .map(|steps| Path::shortened(&trial, steps).expect("it is a run"));
        let states = match effort {
            Effort::None => 0,
            Effort::Little => {
                self.states_for(set, in_order, &subsets).min(self.max_states().max(MAX_STATES) / 20)
            }
            Effort::Share => self.states_for(set, in_order, &subsets),
            Effort::Whole => self.max_states(),
        };
        let limits = Limits { watch, ..self.limits.clone() };
        let search = |trial: &Trial, goal| search(trial, goal, states, &limits);

        // Look for a loss, with the cheapest method that applies. For example, a topic that
        // survives a power loss needs no search for a crash.
        let mut lost = if let Some(harsher) = self.safe_harsher_row(set, earlier) {
            harsher.lost.clone()
        } else if orderly_path.is_none()
            && let Some(path) = self.deep_loss(&trial)
        {
            Finding::default().or(Some(path))
        } else {
            search(&trial, Property::DataLoss)
        };
        // If the loss found needs one of Kafka's race conditions, prefer that of an orderly run.
        if orderly_path.is_some() && lost.path.as_ref().is_some_and(|path| needs_race(path, &trial))
        {
            lost.path = None;
            lost.complete = false;
        }
        let lost = lost.or(orderly_path.clone());

        let mut row = Row {
            failures: set.clone(),
            vanishes: lost.clone(),
            lost,
            producers: in_order.producers,
            klog: None,
            causes: Vec::new(),
            without_gaps: None,
            loses_in_order: in_order.loss.is_some(),
        };
        let Some(path) = row.lost.path.clone() else { return Some(row) };

        // A record is lost. Find out whether one that consumers could read is lost too.
        if !path.loss.readable {
            row.vanishes = search(&trial, Property::ReadDataLoss).or(orderly_path.clone());
        }

        // If the same steps lose nothing under klog's rules, the loss needs a fault.
        let under_klog = Path::of(&klog_trial, path.script());
        let needs_fault = under_klog.is_none();
        row.klog = Some(if needs_fault {
            let replayed =
                orderly_path.as_ref().and_then(|path| Path::of(&klog_trial, path.script()));
            search(&klog_trial, Property::DataLoss)
                .or(replayed.or_else(|| klog_orderly_path.clone()))
        } else {
            Finding::default().or(under_klog)
        });

        // Prefer another path if no producer saw this record succeed, or if the loss needs a race.
        if !path.is_relied_on() || (needs_fault && needs_race(&path, &trial)) {
            // It takes the steps of klog's loss or of the orderly run, if the producer saw a
            // success there. If no path has such a success, `row.lost` is left without one.
            row.prefer_plain_loss(&trial, orderly_path);
        }
        if needs_fault {
            row.causes = row.lost.path.as_ref().unwrap_or(&path).causes(&trial.system);
        }

        // The loss needs a gap. Search again with the gaps closed, for a loss that needs none.
        if row.needs_race() {
            // With a zone among many replicas, this search needs more than a share of the limit.
            let is_large = effort == Effort::Share && set.has_zone() && self.settings.replicas > 3;
            let without_gaps =
                Trial::new(&advice::without_gaps(&self.protocol), self.settings, set);
            let found = if is_large {
                Finding::default()
            } else {
                search(&without_gaps, Property::DataLoss)
            };
            // If that search found steps that also lose the record with the gaps open, they replace
            // the row's path. Otherwise the row keeps the result beside its own.
            row.add_search_without_gaps(&trial, found);
        }
        Some(row)
    }

    /// Returns the row of a harsher set that keeps the record, which shows that this set does too.
    fn safe_harsher_row<'r>(&self, set: &Failures, earlier: &'r [Row]) -> Option<&'r Row> {
        let harsher = set.harsher(self.settings);
        let row = earlier.iter().find(|row| row.failures == harsher && row.lost.is_safe())?;

        // A power loss stands in for a crash only if a broker cannot tell them apart.
        if self.protocol.rules().crash_is_clean() { None } else { Some(row) }
    }

    /// Returns the alternatives to try: each setting tightened alone, then several together.
    fn stricter_settings(&self) -> Vec<Settings> {
        let now = self.settings;
        let acks = Acks::All;
        let elr = has_elr(&self.protocol);

        let may_add_replica = now.replicas < 3 && now.racks[0] == 0;
        let replicas = if may_add_replica { now.replicas + 1 } else { now.replicas };
        let raised_min_isr =
            |replicas| if now.min_isr < replicas { now.min_isr + 1 } else { now.min_isr };

        let mut stricter = vec![
            Settings { out_of_sync: 0, ..now },
            Settings { ephemeral: false, ..now },
            now.spread(),
            Settings { acks, ..now },
            Settings { unclean: false, ..now },
            Settings { elr, ..now },
            Settings { min_isr: raised_min_isr(now.replicas), ..now },
            Settings { min_isr: now.replicas, ..now },
            Settings { replicas, ..now },
            Settings { flushes: true, ..now },
            Settings {
                replicas,
                min_isr: raised_min_isr(replicas),
                acks,
                unclean: false,
                elr,
                flushes: true,
                ..now
            },
        ];

        // A min ISR above the current ISR size would block producers immediately.
        stricter.retain(|other| *other != now && other.min_isr <= other.in_sync().max(now.min_isr));
        stricter.dedup();
        stricter
    }

    /// Retries each set of failures that loses a record, with the `other` settings. First replays
    /// the known loss, then tries runs in which the cluster becomes idle after each failure, and
    /// only then searches all interleavings. All searches share one state limit.
    fn alternative(&self, other: Settings, rows: &[Row]) -> Alternative {
        let unlimited = Trial::new(&self.protocol, other, &Failures::plenty());
        let mut orderly = Orderly::new(&unlimited);

        // The cheapest sets come first, because the searches share their limit.
        let mut losing: Vec<_> = rows.iter().filter_map(|row| Some((row, row.loss()?))).collect();
        losing.sort_by_key(|(row, _)| (row.failures.size(), row.lost.states));
        let mut states_left = self.max_states() / if other.replicas > 3 { 10 } else { 20 };

        let mut survives = Vec::new();
        let mut bounded = Vec::new();
        let mut loses = Vec::new();
        for (row, path) in losing {
            let set = row.failures.clone();
            let trial = Trial::new(&self.protocol, other, &set);
            // The known steps still lose the record, or an orderly run does. `covers` says that a
            // theorem rules out a loss, so that no run is needed.
            if Path::of(&trial, path.script()).is_some()
                || (!proof::covers(&trial) && orderly.explore(&set).loss.is_some())
            {
                loses.push(set);
                continue;
            }

            // A limit of 0 skips the search, so a larger set survives only if a theorem covers it.
            let states = if set.size() < 3 { states_left } else { 0 };
            let found = search(&trial, Property::DataLoss, states, &self.limits);
            states_left = states_left.saturating_sub(found.states);
            match found.path {
                Some(_) => loses.push(set),
                None if found.complete => survives.push(set),
                None => bounded.push(set),
            }
        }
        for list in [&mut survives, &mut bounded, &mut loses] {
            list.sort_by_key(|set| (set.size(), set.clone()));
        }

        let mut singles = rows.iter().filter(|row| row.failures.size() == 1);
        let stands_still =
            singles.any(|row| orderly.explore(&row.failures).producers != Producers::GoOn);
        let change = other.changes_from(self.settings).join(" ");
        Alternative { change, survives, bounded, loses, stands_still }
    }
}
