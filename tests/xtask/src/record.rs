//! The catalogue of the traces in `traces/`, each with its path, protocol and scenario.
//!
//! Each path leads to a *goal*: a violated property or a witness. An entry's `row` is that goal's
//! id. The *former rules* are those that klog had before later fixes.

pub mod command;
mod scripts;

use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;

use klog_model::Protocol;
use klog_model::fault::{Detection, Fault};
use klog_search::bfs::Bfs;
use klog_search::record::{Purpose, diverges_at, record, record_corrected};
use klog_search::scenario::{self, Scenario, Suite};
use klog_search::system::scope::Scope;
use klog_search::system::{System, network};
use klog_search::{Goal, Limits, search};
use klog_trace::bounds::Bounds;
use klog_trace::progress::Progress;
use klog_trace::property::{Kind, Property};
use klog_trace::witness::Witness;
use klog_trace::{Action, Elections, RuleSet, Trace};
use klog_verify::scripts::Script;

/// A path to record. A counterexample yields two traces: one under the faulty rules, and one with
/// the same actions under the correct rules.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Entry {
    /// The trace's file name without its extension. For the corresponding trace under the correct
    /// rules, `-corrected` is appended to the name.
    pub name: String,
    pub scenario: &'static str,
    pub path: PathSource,
    pub protocol: Protocol,
    /// The property to violate, or the witness to show.
    pub row: &'static str,
    /// A script's budget of wrong disks. A search has that of its scenario.
    pub(crate) wrong_disks: Option<u8>,
    /// A script's kept starts and forced elections.
    pub(crate) elections: Elections,
}

/// A recorded trace with its file name.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct TraceFile {
    /// The file's path, relative to the folder of traces.
    pub file: String,
    pub trace: Trace,
}

/// Where a path comes from.
#[derive(Clone, Debug)]
pub enum PathSource {
    /// The shortest path that a search of the scenario finds.
    Search,
    /// The steps of a public bug report, with their own bounds.
    Script(Bounds, Vec<Action>),
}

/// A counterexample to search for.
struct Searched {
    name: &'static str,
    scenario: &'static str,
    protocol: Protocol,
    goal: Goal,
}

/// Lists the counterexamples to search for. There is one for each detected fault, a few for public
/// reports, and the one that plain `check` prints.
#[deny(clippy::wildcard_enum_match_arm)]
fn searched() -> Vec<Searched> {
    let of_fault = |fault: &Fault| {
        if !fault.shows_in_traces() {
            return None;
        }
        let info = fault.info();
        let (faults, scenario, goal) = match info.caught {
            Detection::By(scenario, goal, _) => (vec![*fault], scenario, goal),
            Detection::With(other, scenario, goal, _) => (vec![*fault, other], scenario, goal),
            Detection::Never(..) => return None,
        };
        Some(Searched { name: info.name, scenario, protocol: Protocol::klog_with(&faults), goal })
    };

    let release = |name| Protocol::by_name(name).expect("a version in the ladder");
    let exact = Protocol::klog_with(&[Fault::EpochLookupExact]);
    let former = Protocol::plain().with_former_rules();
    let mut searched: Vec<_> = Fault::ALL.iter().filter_map(of_fault).collect();
    searched.extend([
        Searched {
            name: "kip101-scenario-1",
            scenario: "one-crash",
            protocol: release("kafka-0.10"),
            goal: Goal::Violate(Property::CommittedSurvives),
        },
        Searched {
            name: "kip101-scenario-2",
            scenario: "both-lose-power",
            protocol: release("kafka-0.10"),
            goal: Goal::Violate(Property::LogsMatch),
        },
        Searched {
            name: "without-epochs",
            scenario: "two-crashes",
            protocol: Protocol::klog_with(&[Fault::TruncateToHw]),
            goal: Goal::Violate(Property::AcknowledgedSurvives),
        },
        Searched {
            name: "retry-never-committed",
            scenario: "retry-deletion",
            protocol: Protocol::klog_with(&[Fault::JoinBeforeForgetting]),
            goal: Goal::Violate(Property::AcknowledgedHonestly),
        },
        // Under rule J12 no proposal completes a reassignment that removes a replica.
        Searched {
            name: "reassign-error-108",
            scenario: "reassign",
            protocol: former,
            goal: Goal::Witness(Witness::Error108),
        },
        Searched {
            name: "kip279-a-b-a",
            scenario: "fast-failover",
            protocol: exact,
            goal: Goal::Violate(Property::LogsMatch),
        },
    ]);
    searched
}

/// The maximum number of traces per witness. They come from the first standard scenarios in which
/// the witness occurs, under `plain-isr`, so that any replica can replay them. The first is also
/// recorded under `klog`.
const TRACES_PER_WITNESS: usize = 3;

/// Lists every path that is recorded in the repository.
pub fn catalogue() -> Vec<Entry> {
    let mut entries: Vec<Entry> = searched().into_iter().map(searched_entry).collect();
    entries.extend(scripted_entries());
    entries.extend(witness_entries());
    entries
}

fn searched_entry(Searched { name, scenario, protocol, goal }: Searched) -> Entry {
    let (row, _) = goal.row();
    Entry {
        name: name.to_owned(),
        scenario,
        path: PathSource::Search,
        protocol,
        row,
        wrong_disks: None,
        elections: Elections::USUAL,
    }
}

fn scripted_entries() -> Vec<Entry> {
    let entry = |script: Script, scenario, wrong_disks, elections| {
        let (name, protocol, row, bounds, steps) = script;
        let path = PathSource::Script(bounds, steps);
        Entry { name: name.into(), scenario, path, protocol, row, wrong_disks, elections }
    };

    let mut entries = Vec::new();
    for (scenario, wrong_disks, scripts) in [
        ("script", None, klog_verify::scripts::scripts()),
        ("script", None, scripts::corners()),
        ("wrong-disk", Some(1), scripts::wrong_disks()),
        (scripts::OUTAGE, None, vec![scripts::min_isr_lowered_without_leader()]),
    ] {
        for script in scripts {
            entries.push(entry(script, scenario, wrong_disks, Elections::USUAL));
        }
    }
    // These need the safeguards, which a budget of wrong disks turns on even if it is 0.
    for (elections, script) in scripts::old_clusters() {
        entries.push(entry(script, "script", Some(0), elections));
    }
    entries
}

/// Lists up to [`TRACES_PER_WITNESS`] searches for each witness.
fn witness_entries() -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut recorded: BTreeMap<Witness, usize> = BTreeMap::new();
    let is_small = |scenario: &Scenario| scenario.suite == Suite::Ci;
    let (small, large): (Vec<_>, Vec<_>) = scenario::scenarios().into_iter().partition(is_small);

    for scenario in small.into_iter().chain(large) {
        // Large scenarios contribute only witnesses that no other scenario shows.
        let limit = if is_small(&scenario) { TRACES_PER_WITNESS } else { 1 };
        for witness in scenario.witnesses {
            let times = recorded.entry(witness).or_default();
            if *times >= limit {
                continue;
            }
            *times += 1;

            let entry = Entry {
                name: format!("{}-{}", scenario.name, witness.id()),
                scenario: scenario.name,
                path: PathSource::Search,
                protocol: Protocol::plain(),
                row: witness.id(),
                wrong_disks: None,
                elections: Elections::USUAL,
            };
            // Record the witness once under `klog` too, unless that has no safeguards in this
            // scenario, and would give the same trace.
            let is_first = *times == 1 && scenario.suite == Suite::Ci;
            if is_first && RuleSet::KLOG.within(&scenario.bounds).has_safeguards() {
                let name = format!("klog-{}", witness.id());
                entries.push(Entry { name, protocol: Protocol::klog(), ..entry.clone() });
            }
            entries.push(entry);
        }
    }
    entries
}

/// Appends steps to a progress counterexample until it diverges from the correct protocol. The
/// added steps are a shortest sequence of the actions that should make progress.
fn extend_to_divergence(system: &System, progress: Progress, path: &mut Vec<Action>) {
    if diverges_at(system, path).is_some() {
        return;
    }

    let start = path.iter().fold(system.initial(), |row, action| system.step(&row, *action).row);
    let longer = Bfs::default().explore((start.row(), start.row()), |row, visit| {
        let state = system.state(&row);
        let mut actions = Vec::new();
        system.enabled(&state, &mut actions);
        actions.retain(|action| progress.action_kinds().contains(&action.kind()));

        for action in actions {
            let longer = [path.as_slice(), &visit.path_with(action)].concat();
            // Check before deduplicating: the divergence may be that the state does not change.
            if diverges_at(system, &longer).is_some() {
                return Break(longer);
            }
            let next = system.step(&state, action).row.row();
            if let Some(number) = visit.discover(action, next.clone()) {
                visit.enqueue(number, next);
            }
        }
        Continue(())
    });
    if let Some(longer) = longer {
        *path = longer;
    }
}

/// Counts the records wherever a script has a broker apply all its metadata.
fn spelled_out(system: &System, script: &[Action]) -> Vec<Action> {
    let mut path = script.to_vec();
    let mut state = system.initial();
    for action in &mut path {
        if let Action::ApplyMetadata { broker, records: records @ scripts::ALL_RECORDS } = action {
            *records = network::unread(&state, *broker).count() as u8;
        }
        state = system.step(&state, *action).row;
    }
    path
}

fn shortest_path(system: &Arc<System>, row: &str) -> Option<Vec<Action>> {
    let goal = Goal::of(row)?;
    let mut path = search(system, Some(goal), &Limits::default()).path(goal)?.clone();
    if let Goal::Lose(progress) = goal {
        extend_to_divergence(system, progress, &mut path);
    }
    Some(path)
}

impl Entry {
    /// Finds the path and records its traces. Returns `None` if there is no such path.
    pub fn record(&self) -> Option<Vec<TraceFile>> {
        let (scope, path) = match &self.path {
            PathSource::Script(bounds, script) => {
                let scope = Scope::from(bounds.clone()).with_wrong_disks(self.wrong_disks);
                let scope = scope.with_elections(self.elections);
                let path = spelled_out(&System::new(self.protocol.clone(), scope.clone()), script);
                (scope, path)
            }
            PathSource::Search => {
                let scope = scenario::by_name(self.scenario)?.scope();
                let system = Arc::new(System::new(self.protocol.clone(), scope.clone()));
                (scope, shortest_path(&system, self.row)?)
            }
        };

        let system = System::new(self.protocol.clone(), scope);
        let purpose = |verdict| Purpose { scenario: self.scenario, property: self.row, verdict };
        let in_folder = |folder, suffix, trace| TraceFile {
            file: format!("{folder}/{}{suffix}.jsonl", self.name),
            trace,
        };

        // The real code must match a correct protocol's trace, and diverge from a faulty one's.
        let folder = if self.protocol.is_correct() { "conform" } else { "diverge" };
        let (_, kind) = Goal::of(self.row)?.row();
        let files = match kind {
            Kind::Witness => {
                let witnessed = record(&system, &path, &purpose("witnessed"));
                vec![in_folder(folder, "", witnessed)]
            }
            // A violation gives a second trace: the same actions under the correct rules, without
            // those that are not enabled there. The real code must match that one.
            Kind::Always | Kind::Progress => {
                let violated = record(&system, &path, &purpose("violated"));
                let corrected = record_corrected(&system, &path, &purpose("holds"));
                vec![in_folder(folder, "", violated), in_folder("conform", "-corrected", corrected)]
            }
        };
        Some(files)
    }
}
