//! The other modes of `check prove`: `--list`, `--tie`, `--audit` and `--fixes`.

use std::cmp::Reverse;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use klog_model::rules::Rules;
use klog_model::{FORMER_RULES, Protocol};
use klog_proof::obligation::Obligation;
use klog_proof::spec::Spec;
use klog_proof::tie::{self, Tie};
use klog_search::Limits;
use klog_search::report::{Report, Row};
use klog_search::scenario::{Scenario, Suite, scenarios};
use klog_search::system::System;
use klog_search::text::{counted, thousands};
use klog_terminal::exit::{self, CommandResult, UsageError};
use klog_terminal::parallel::parallel_map;
use klog_terminal::screen::wrap;
use klog_verify::names;
use klog_verify::prove::fixes::{GAPS, kafka_without_gaps};
use klog_verify::prove::{Prover, UNTIED_STEP, changes, models_of_every_step, spec_of};
use klog_verify::sweep::size;

use super::obstacles;
use crate::counterexample::counterexample;
use crate::progress::Counter;

/// Lists the proof's steps, the clauses of its invariant, and the rules that it does not cover.
pub fn list(spec: &Spec) -> String {
    let row = |name: &str, sentence| wrap(&format!("  {name:27}"), sentence);
    let steps: String = spec.possible_steps().map(|step| row(step.name, &step.sentence)).collect();
    let clauses: String =
        spec.clauses.iter().map(|clause| row(clause.name, &clause.sentence)).collect();

    let uncovered: Vec<_> = Rules::names().filter(|rule| !spec.rules.contains(rule)).collect();
    let rules = format!(
        "The proof covers {} rules. It does not cover recovery faults, or {}.",
        spec.rules.len(),
        uncovered.join(", ")
    );
    format!("Steps:\n{steps}\nInvariant:\n{clauses}\n{}", wrap("", &rules))
}

/// Checks that every transition of the model is a step of the proved system, in the `named`
/// scenarios or else in the standard ones.
pub fn tie(spec: &Spec, protocol: &Protocol, named: &[String], threads: usize) -> CommandResult {
    let chosen = choose_scenarios(named)?;
    let total = match tie_all(spec, protocol, &chosen, threads) {
        Ok(total) => total,
        Err(text) => return Ok((exit::UNEXPECTED, text)),
    };

    let head = format!(
        "TIED in {}: {} edges of the model are steps of the proved system, and the invariant \
         holds in their {} states. {} of the {} kinds of step are taken.",
        counted(chosen.len() as u64, "scenarios"),
        thousands(total.edges),
        thousands(total.states),
        total.taken.len(),
        spec.possible_steps().count(),
    );
    let mut text = wrap("", &head);

    let left_out: u64 = total.left_out.values().sum();
    if left_out > 0 {
        let why = "edges are left out, at or after a step that breaks an assumption:";
        text += &wrap("", &format!("{} {why}", thousands(left_out)));
    }
    for (name, sentence) in &spec.assumptions {
        if let Some(&edges) = total.left_out.get(name) {
            text += &wrap(&format!("{:>11}  ", thousands(edges)), sentence);
        }
    }

    let steps = spec.possible_steps().map(|step| step.name);
    let untaken: Vec<_> = steps.filter(|name| !total.taken.contains(name)).collect();
    if !untaken.is_empty() {
        text += &wrap("Not taken: ", &untaken.join(", "));
    }
    Ok((exit::OK, text))
}

fn choose_scenarios(named: &[String]) -> Result<Vec<Scenario>, UsageError> {
    if named.is_empty() {
        let standard = scenarios().into_iter().filter(|scenario| scenario.suite == Suite::Ci);
        return Ok(standard.collect());
    }

    let mut chosen = Vec::new();
    for name in named {
        chosen.push(names::scenario(name)?);
    }
    let with_wrong_disks = chosen.iter().find(|scenario| scenario.scope().wrong_disks.is_some());
    if let Some(Scenario { name, .. }) = with_wrong_disks {
        return Err(format!("the proof has no wrong disks; name another scenario than {name}"));
    }

    chosen.sort_by_key(|scenario| scenario.name);
    chosen.dedup_by_key(|scenario| scenario.name);
    Ok(chosen)
}

/// Ties each scenario and adds up the results. An error shows a path that is not tied.
fn tie_all(
    spec: &Spec,
    protocol: &Protocol,
    scenarios: &[Scenario],
    threads: usize,
) -> Result<Tie, String> {
    let mut largest_first: Vec<usize> = (0..scenarios.len()).collect();
    largest_first.sort_by_key(|&index| Reverse(size(scenarios[index].name, "klog")));

    let ties = map_with_progress("scenarios", threads, &largest_first, |index| {
        let scenario = &scenarios[index];
        let system = System::new(protocol.clone(), scenario.bounds.clone());
        tie::tie(spec, &system).map_err(|failure| {
            let head = format!(
                "NOT TIED in {}: {}, at the last of these steps:",
                scenario.name, failure.why
            );
            let mut text = wrap("", &head);
            for (number, action) in (1..).zip(&failure.path) {
                text += &wrap(&format!("{number:4}  "), &action.to_string());
            }
            text
        })
    });
    ties.into_iter().try_fold(Tie::default(), |total, tie| Ok(total.and(tie?)))
}

/// Runs `work` in parallel for each index in `order`, and shows how many of `what` are done.
fn map_with_progress<T: Send>(
    what: &'static str,
    threads: usize,
    order: &[usize],
    work: impl Fn(usize) -> T + Sync,
) -> Vec<T> {
    let counter = Counter::new(what);
    let done = AtomicUsize::new(0);
    counter.show(0, order.len());

    parallel_map(threads, what, order, |index| {
        let result = work(index);
        counter.show(done.fetch_add(1, Relaxed) + 1, order.len());
        Some(result)
    })
}

/// One statement of the audit.
struct Finding {
    holds: bool,
    sentence: String,
}

/// Checks that the proof is not vacuous, and that it needs every clause of its invariant.
pub fn audit(spec: &Spec, prover: &Prover) -> CommandResult {
    let is_each_step_taken = is_each_step_taken(spec, prover.threads);
    let unneeded = unneeded_clauses(spec, prover)?;

    let steps = spec.possible_steps().count();
    let clauses = spec.clauses.len();
    let findings = [
        Finding {
            holds: spec.is_consistent(&prover.solver)?,
            sentence: "The axioms have a model.".to_owned(),
        },
        Finding {
            holds: spec.obligations().iter().all(Obligation::is_decidable),
            sentence: "Every obligation is decidable.".to_owned(),
        },
        Finding {
            holds: is_each_step_taken,
            sentence: format!(
                "Each of the {steps} steps is taken in a reachable state, except {UNTIED_STEP}, \
                 which needs a wrong disk."
            ),
        },
        Finding {
            holds: unneeded.is_empty(),
            sentence: format!("Without any one of the {clauses} clauses, an obligation is false."),
        },
    ];

    let mut text = String::new();
    for finding in &findings {
        let label = if finding.holds { "yes  " } else { "NO   " };
        text += &wrap(label, &finding.sentence);
    }
    for clause in unneeded {
        text += &wrap("     ", &format!("No obligation was found to need {clause}."));
    }

    let all_hold = findings.iter().all(|finding| finding.holds);
    let code = if all_hold { exit::OK } else { exit::UNEXPECTED };
    Ok((code, text))
}

/// Whether the small models together take every step of the proof but [`UNTIED_STEP`]. If one of
/// them is not tied, no step counts as taken.
fn is_each_step_taken(spec: &Spec, threads: usize) -> bool {
    let models = models_of_every_step();
    let order: Vec<usize> = (0..models.len()).collect();
    let ties = map_with_progress("scenarios", threads, &order, |index| {
        let (_, system) = &models[index];
        tie::tie(spec, system)
    });

    let total = ties.into_iter().try_fold(Tie::default(), |total, tie| Some(total.and(tie.ok()?)));
    let taken = total.unwrap_or_default().taken;
    spec.possible_steps().all(|step| taken.contains(step.name) || step.name == UNTIED_STEP)
}

/// Names the clauses of the invariant that no obligation was found to need.
fn unneeded_clauses(spec: &Spec, prover: &Prover) -> Result<Vec<&'static str>, UsageError> {
    let order: Vec<usize> = (0..spec.clauses.len()).collect();
    let unneeded = map_with_progress("clauses", prover.threads, &order, |index| {
        let name = spec.clauses[index].name;
        match spec.needs(name, &prover.solver)? {
            Some(_) => Ok(None),
            None => Ok(Some(name)),
        }
    });
    unneeded.into_iter().filter_map(Result::transpose).collect()
}

/// Proves Kafka's protocol with all its gaps fixed, and searches each gap with and without its fix.
pub fn fixes(prover: &Prover) -> CommandResult {
    // One proof covers all fixes together. It takes klog's rules in place of the former ones.
    let changes = changes(&kafka_without_gaps().keeping(|fault| !FORMER_RULES.contains(fault)));
    let obstacles = obstacles(&spec_of(&changes)?, &changes, prover)?;
    if !obstacles.is_empty() {
        return Ok((exit::NOT_PROVED, format!("The fixes are NOT PROVED.\n{obstacles}")));
    }

    // Each gap must show in a search without its fix, or else the search with it says nothing.
    let limits = Limits { threads: prover.threads, ..Limits::default() };
    let mut code = exit::OK;
    let mut text = String::new();
    let mut traces = String::new();
    for gap in &GAPS {
        let unfixed = gap.search(false, &limits);
        let fixed = gap.search(true, &limits);
        // An `Err` is a verdict too, and also fails the command.
        let verdict = match (violation(&unfixed), violation(&fixed)) {
            (None, _) => Err("UNKNOWN: the gap was not reproduced".to_owned()),
            (_, Some((run, row))) => {
                traces.extend(["\nWith the fix of ", gap.name, ":\n", &counterexample(run, row)]);
                Ok(format!("refuted: {} in {}", row.id, run.scenario))
            }
            _ if gap.is_for_the_proof() => Ok("proved".to_owned()),
            _ if fixed.iter().all(Report::exhausted) => {
                let names: Vec<_> = fixed.iter().map(|run| run.scenario.as_str()).collect();
                Ok(format!("exhausted in {}", names.join(", ")))
            }
            _ => Err("UNKNOWN: the search did not finish".to_owned()),
        };

        if verdict.is_err() {
            code = exit::UNEXPECTED;
        }
        let (Ok(verdict) | Err(verdict)) = verdict;
        text += &wrap(&format!("{}  {:43}", gap.name, gap.fix), &verdict);
    }

    let method = "Each fix is applied to the rules of Kafka 4.4, with the other gaps and recovery \
        fixed as in klog. Without the fix, the search reproduces the gap. Gap X4 occurs only \
        together with gap X6, so it is checked with X6 unfixed. The proof also takes klog's flush \
        before a replica is dropped, and its handling of the HW checkpoint.";
    Ok((code, format!("{text}\n{}{traces}", wrap("", method))))
}

fn violation(runs: &[Report]) -> Option<(&Report, &Row)> {
    runs.iter().find_map(|run| Some((run, run.violated().next()?)))
}
