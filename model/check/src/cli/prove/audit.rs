//! The other modes of `check prove`: `--list`, `--tie`, `--audit` and `--fixes`.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use klog_proof::obligation::Obligation;
use klog_proof::spec::Spec;
use klog_proof::tie::{self, Tie};
use klog_protocol::FORMER_RULES;
use klog_protocol::Protocol;
use klog_protocol::rules::Rules;
use klog_search::Limits;
use klog_search::scenario::{Scenario, Suite, scenarios};
use klog_search::system::System;
use klog_studies::report::{Report, Row};
use klog_studies::text::{counted, thousands};

use super::obstacles;
use crate::cli::counterexample::counterexample;
use crate::cli::exit::{self, CommandResult, UsageError};
use crate::cli::progress::Counter;
use crate::names;
use crate::parallel::parallel_map;
use crate::prove::fixes::{GAPS, kafka_without_gaps};
use crate::prove::{Prover, UNTIED_STEP, changes, models_of_every_step, spec_of};
use crate::screen::wrap;
use crate::sweep::size;

pub fn list(spec: &Spec) -> String {
    let row = |name: &str, sentence| wrap(&format!("  {name:27}"), sentence);
    let steps: String = spec.possible_steps().map(|step| row(step.name, &step.sentence)).collect();
    let clauses: String = spec.clauses.iter().map(|it| row(it.name, &it.sentence)).collect();
    let unread: Vec<_> = Rules::names().filter(|it| !spec.rules.contains(it)).collect();
    let (read, unread) = (spec.rules.len(), unread.join(", "));
    let rules =
        format!("The proof covers {read} rules. It does not cover recovery faults, or {unread}.");
    format!("Steps:\n{steps}\nInvariant:\n{clauses}\n{}", wrap("", &rules))
}

pub fn tie(spec: &Spec, protocol: &Protocol, named: &[String], threads: usize) -> CommandResult {
    let mut all = named.iter().map(|it| names::scenario(it)).collect::<Result<Vec<_>, _>>()?;
    if let Some(Scenario { name, .. }) = all.iter().find(|one| one.scope().wrong_disks.is_some()) {
        return Err(format!("the proof has no wrong disks; name another scenario than {name}"));
    }
    all.sort_by_key(|it| it.name);
    all.dedup_by_key(|it| it.name);
    if all.is_empty() {
        all.extend(scenarios().into_iter().filter(|it| it.suite == Suite::Ci));
    }
    let total = match tie_all(spec, protocol, &all, threads) {
        Ok(total) => total,
        Err(text) => return Ok((exit::UNEXPECTED, text)),
    };
    let head = format!(
        "TIED in {}: {} edges of the model are steps of the proved system, and the invariant \
         holds in their {} states. {} of the {} kinds of step are taken.",
        counted(all.len() as u64, "scenarios"),
        thousands(total.edges),
        thousands(total.states),
        total.taken.len(),
        spec.possible_steps().count(),
    );
    let left_out: u64 = total.left_out.values().sum();
    let mut text = wrap("", &head);
    if left_out > 0 {
        let why = "edges are left out, at or after a step that breaks an assumption:";
        text += &wrap("", &format!("{} {why}", thousands(left_out)));
    }
    for (name, sentence) in &spec.assumptions {
        let row = |edges: &u64| wrap(&format!("{:>11}  ", thousands(*edges)), sentence);
        text.extend(total.left_out.get(name).map(row));
    }
    let steps = spec.possible_steps().map(|step| step.name);
    let untaken: Vec<_> = steps.filter(|name| !total.taken.contains(name)).collect();
    if !untaken.is_empty() {
        text += &wrap("Not taken: ", &untaken.join(", "));
    }
    Ok((exit::OK, text))
}

fn tie_all(
    spec: &Spec,
    protocol: &Protocol,
    all: &[Scenario],
    threads: usize,
) -> Result<Tie, String> {
    let mut order: Vec<usize> = (0..all.len()).collect();
    order.sort_by_key(|at| Reverse(size(all[*at].name, "klog")));
    let ties = counted_map("scenarios", threads, &order, |at| {
        let system = System::new(protocol.clone(), all[at].bounds.clone());
        tie::tie(spec, &system).map_err(|it| {
            let head =
                format!("NOT TIED in {}: {}, at the last of these steps:", all[at].name, it.why);
            let steps =
                it.path.iter().zip(1..).map(|(it, at)| wrap(&format!("{at:4}  "), &it.to_string()));
            wrap("", &head) + &steps.collect::<String>()
        })
    });
    ties.into_iter().try_fold(Tie::default(), |total, it| Ok(total.and(it?)))
}

fn counted_map<T: Send>(
    what: &'static str,
    threads: usize,
    order: &[usize],
    work: impl Fn(usize) -> T + Sync,
) -> Vec<T> {
    let (counter, done) = (Counter::new(what), AtomicUsize::new(0));
    counter.show(0, order.len());
    parallel_map(threads, what, order, |at| {
        Some(work(at)).inspect(|_| counter.show(done.fetch_add(1, Relaxed) + 1, order.len()))
    })
}

pub fn audit(spec: &Spec, prover: &Prover) -> CommandResult {
    let small = models_of_every_step();
    let order: Vec<usize> = (0..small.len()).collect();
    let ties = counted_map("scenarios", prover.threads, &order, |at| tie::tie(spec, &small[at].1));
    let total = ties.into_iter().try_fold(Tie::default(), |total, tie| Some(total.and(tie.ok()?)));
    let taken = total.unwrap_or_default().taken;
    let order: Vec<usize> = (0..spec.clauses.len()).collect();
    let idle = counted_map("clauses", prover.threads, &order, |at| {
        let name = spec.clauses[at].name;
        Ok(spec.needs(name, &prover.solver)?.is_none().then_some(name))
    });
    let idle: Result<Vec<_>, UsageError> = idle.into_iter().filter_map(Result::transpose).collect();
    let (idle, steps) = (idle?, spec.possible_steps().count());
    let is_each_taken =
        spec.possible_steps().all(|step| taken.contains(step.name) || step.name == UNTIED_STEP);
    let rows = [
        (spec.is_consistent(&prover.solver)?, "The axioms have a model.".to_owned()),
        (
            spec.obligations().iter().all(Obligation::is_decidable),
            "Every obligation is decidable.".into(),
        ),
        (
            is_each_taken,
            format!(
                "Each of the {steps} steps is taken in a reachable state, except {UNTIED_STEP}, \
                 which needs a wrong disk."
            ),
        ),
        (
            idle.is_empty(),
            format!("Without any one of the {} clauses, an obligation is false.", order.len()),
        ),
    ];
    let row = |it: &(bool, String)| wrap(if it.0 { "yes  " } else { "NO   " }, &it.1);
    let idle =
        idle.iter().map(|it| wrap("     ", &format!("No obligation was found to need {it}.")));
    let code = if rows.iter().all(|it| it.0) { exit::OK } else { exit::UNEXPECTED };
    Ok((code, rows.iter().map(row).chain(idle).collect()))
}

pub fn fixes(prover: &Prover) -> CommandResult {
    let changes = changes(&kafka_without_gaps().keeping(|fault| !FORMER_RULES.contains(fault)));
    let obstacles = obstacles(&spec_of(&changes)?, &changes, prover)?;
    if !obstacles.is_empty() {
        return Ok((exit::NOT_PROVED, format!("The fixes are NOT PROVED.\n{obstacles}")));
    }
    let limits = Limits { threads: prover.threads, ..Limits::default() };
    let (mut code, mut text, mut traces) = (exit::OK, String::new(), String::new());
    for gap in &GAPS {
        let (before, after) = (gap.search(false, &limits), gap.search(true, &limits));
        let verdict = match (violation(&before), violation(&after)) {
            (None, _) => Err("UNKNOWN: the gap was not reproduced".to_owned()),
            (_, Some((run, row))) => {
                traces.extend(["\nWith the fix of ", gap.name, ":\n", &counterexample(run, row)]);
                Ok(format!("refuted: {} in {}", row.id, run.scenario))
            }
            _ if gap.is_for_the_proof() => Ok("proved".to_owned()),
            _ if after.iter().all(Report::exhausted) => {
                let names: Vec<_> = after.iter().map(|it| &it.scenario[..]).collect();
                Ok(format!("exhausted in {}", names.join(", ")))
            }
            _ => Err("UNKNOWN: the search did not finish".to_owned()),
        };
        code = if verdict.is_ok() { code } else { exit::UNEXPECTED };
        text += &wrap(&format!("{}  {:43}", gap.name, gap.fix), &verdict.unwrap_or_else(|it| it));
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
