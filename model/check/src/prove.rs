//! `check prove`: proves a protocol safe, shows a trace that loses a record, or names the proof
//! obligation that fails.

mod audit;

use std::fs;
use std::path::{Path, PathBuf};

use klog_model::Protocol;
use klog_proof::obligation::Obligation;
use klog_proof::solver::{Answer, Solver};
use klog_proof::spec::Spec;
use klog_search::report::{Report, Row};
use klog_search::text::counted;
use klog_terminal::arguments::quoted;
use klog_terminal::exit::{self, CommandResult, UsageError};
use klog_terminal::parallel::threads;
use klog_terminal::screen::wrap;
use klog_verify::names;
use klog_verify::prove::{
    Change, KLOG, PLAIN, Prover, changes, is_shipped, loss, search, spec, spec_of,
};
use klog_verify::sweep::decisive;
use klog_verify::vacuity::vacuity;
use klog_verify::verdict::Verdict;

use super::args::ShowProgress;
use super::counterexample::{self, counterexample};
use super::model_args::ProtocolArgs;
use super::progress::{Counter, StatusLine};

const EXAMPLES: &str = "\
Examples:
  check prove                                       # klog's rules
  check prove --rule 'counts_for_hw: in_maximal'    # proved (exit 0)
  check prove --fault KIP-101                       # loses, with the shortest trace (exit 12)
  check prove --rule 'response_matches_proposal: true'  # not proved; names the step (exit 19)
";

/// The limits of the theorems, which are printed next to the verdict.
const NOT_PROVED: [&str; 4] = [
    "Anything after an assumption is broken.",
    "That a record survives an unclean election, even if a deposed leader commits it afterwards.",
    "Progress. A rule that never commits loses nothing.",
    "The sequences of idempotent producers, and the end offsets that are reported to consumers.",
];

/// The further limit of the rules that `klog serve` runs.
const NOT_PROVED_OF_KLOG: &str = "Anything after an objection has deposed a leader, or after a \
    leader has failed to make a deletion that the controller allowed.";

/// The further limit of all other rules.
const NOT_PROVED_OF_PLAIN: &str = "That a record keeps its last copy after min ISR brokers have \
    lost it. These rules are based on plain-isr, in which a stale response can truncate that copy \
    (docs/recovery.md).";

const COVERED: &str = "It leaves out the rules that `check prove --list` names, and any rule that \
    reads one of the further facts of `check list rules NAME`.";

const INSTEAD: &str = "Instead of proving";
const SOLVER: &str = "Solver";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    #[command(flatten)]
    what: ProtocolArgs,
    /// Print the proof's steps and invariant, and the rules that it does not cover.
    #[arg(long, group = "task", help_heading = INSTEAD)]
    list: bool,
    /// Write each proof obligation to this folder, in SMT-LIB format.
    #[arg(long, value_name = "FOLDER", group = "task", help_heading = INSTEAD)]
    export: Option<PathBuf>,
    /// Check that every transition of the model is a step of the proved system [default: standard
    /// scenarios].
    #[arg(long, value_name = "SCENARIO", num_args = 0.., group = "task", help_heading = INSTEAD)]
    tie: Option<Vec<String>>,
    /// Check that the proof is not vacuous, and needs its whole invariant.
    #[arg(long, group = "task", conflicts_with_all = ["protocol", "faults", "rules"])]
    #[arg(help_heading = INSTEAD)]
    audit: bool,
    /// Check the proposed fixes for the gaps in Kafka's protocol.
    #[arg(long, group = "task", conflicts_with_all = ["protocol", "faults", "rules"])]
    #[arg(help_heading = INSTEAD)]
    fixes: bool,
    /// cvc5 or z3, by name or path [default: the first of these on the PATH].
    #[arg(long, value_name = "PROGRAM", help_heading = SOLVER)]
    solver: Option<PathBuf>,
    /// The solver's random seed.
    #[arg(long, value_name = "N", default_value_t = 0, help_heading = SOLVER)]
    #[arg(allow_negative_numbers = true)]
    seed: u16,
    /// The solver's time limit for one query. A solver that ignores it is killed.
    #[arg(long, value_name = "N", default_value_t = 60, help_heading = SOLVER)]
    #[arg(allow_negative_numbers = true, value_parser = clap::value_parser!(u32).range(1..=86_400))]
    max_seconds: u32,
    /// Number of threads; one per core by default.
    #[arg(long, value_name = "N", allow_negative_numbers = true, help_heading = SOLVER,
        value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: Option<u16>,
}

pub fn prove(args: &Args) -> CommandResult {
    let (_, protocol, _) = args.what.question().resolve()?;
    names::require_plain_change(&protocol, "the proof")?;
    let changes = changes(&protocol);
    let spec = if is_shipped(&protocol) { KLOG.clone() } else { spec_of(&changes)? };
    let threads = threads(args.threads);

    if args.list {
        return Ok((exit::OK, audit::list(&spec)));
    }
    let needs_every_rule = args.tie.is_some() || args.export.is_some();
    if needs_every_rule && let Some(names) = uncovered_names(&changes) {
        return Err(format!("the proof does not cover {names}; see `check prove --list`"));
    }
    if let Some(scenarios) = &args.tie {
        return audit::tie(&spec, &protocol, scenarios, threads);
    }
    if let Some(folder) = &args.export {
        return export(&spec, folder);
    }

    let counter = Counter::new("obligations");
    let progress = |done, total| counter.show(done, total);
    let prover = Prover { solver: solver(args)?, threads, progress: &progress };
    if args.audit {
        audit::audit(&spec, &prover)
    } else if args.fixes {
        audit::fixes(&prover)
    } else {
        verdict(&spec, &protocol, &changes, &prover)
    }
}

fn solver(args: &Args) -> Result<Solver, UsageError> {
    let install = "install cvc5 or z3 (`apt install cvc5`, `brew install z3`)";
    let mut solver = Solver::find(args.solver.as_deref()).ok_or_else(|| match &args.solver {
        Some(program) => format!("{} does not run as a solver; {install}", quoted(program)),
        None => format!("the proof needs a solver; {install}"),
    })?;
    solver.seed = args.seed.into();
    solver.seconds = args.max_seconds;
    Ok(solver)
}

fn export(spec: &Spec, folder: &Path) -> CommandResult {
    let obligations = spec.obligations();
    let shown = quoted(folder);
    let failed = |error| format!("cannot write into {shown}: {error}; name another folder");

    fs::create_dir_all(folder).map_err(failed)?;
    // Files from an earlier export could be mistaken for part of this proof.
    if fs::read_dir(folder).map_err(failed)?.next().is_some() {
        return Err(format!("{shown} is not empty; name a new folder"));
    }

    for obligation in &obligations {
        let file = folder.join(obligation.name() + ".smt2");
        fs::write(file, obligation.script()).map_err(failed)?;
    }

    let text = format!(
        "Wrote {} obligations into {shown}. Each holds if a solver says `unsat`, as with `z3 FILE` \
         or `cvc5 --finite-model-find FILE`.",
        obligations.len()
    );
    Ok((exit::OK, wrap("", &text)))
}

/// Names the changes that the proof does not cover, if there are any.
fn uncovered_names(changes: &[Change]) -> Option<String> {
    let uncovered = changes.iter().filter(|change| !change.is_read);
    let names: Vec<&str> = uncovered.map(|change| change.name.as_str()).collect();
    if names.is_empty() { None } else { Some(names.join(", ")) }
}

/// Runs the proof and, if any rule was changed, a bounded search. The first verdict that applies
/// is given: LOSES, VACUOUS, PROVED or NOT PROVED.
fn verdict(spec: &Spec, protocol: &Protocol, changes: &[Change], prover: &Prover) -> CommandResult {
    let obstacles = obstacles(spec, changes, prover)?;
    let is_proved = obstacles.is_empty();
    // A proof that fails does not show that a record can be lost, whereas a search can. After a
    // proof, the search still shows whether any write succeeds.
    let runs = if changes.is_empty() {
        Vec::new()
    } else {
        search(protocol, prover.threads, &StatusLine::new(ShowProgress::Auto))
            .map_err(|error| error.to_string())?
    };

    let losses = runs.iter().filter_map(|run| Some((run, loss(run)?)));
    let shortest_loss = losses.min_by_key(|(_, row)| row.path.as_ref().map(Vec::len));
    if let Some((run, row)) = shortest_loss {
        return Ok((exit::VIOLATION, describe_loss(run, row, obstacles)));
    }

    // No record is lost. The search may still have violated another property, or be vacuous.
    let violation = decisive(&runs).and_then(|run| {
        let property = run.violated().next()?.id;
        Some(format!("{property} is violated in {}; `check run` shows the trace.", run.scenario))
    });
    let vacuous = runs.iter().find_map(|run| Some((&run.scenario, vacuity(run)?)));
    if is_proved && let Some((scenario, reason)) = &vacuous {
        let text = format!(
            "VACUOUS in the scenario {scenario}: {reason}. Every obligation holds, but rules that \
             acknowledge nothing have nothing to lose."
        );
        return Ok((Verdict::Vacuous.exit(), wrap("", &text)));
    }

    let no_write = vacuous.map(|(name, _)| format!("No write succeeds in the scenario {name}."));
    let finding = violation.or(no_write);
    if is_proved {
        let warning = match finding {
            Some(finding) => wrap("Beware: ", &finding) + "\n",
            None => String::new(),
        };
        return Ok((exit::OK, warning + &proved(spec, protocol, &prover.solver)));
    }

    let head = match runs.len() {
        0 => "NOT PROVED.".to_owned(),
        count => format!(
            "NOT PROVED, and a bounded search of {count} scenarios loses no record. {}",
            finding.unwrap_or("The rules may be safe, but the proof cannot show it.".into())
        ),
    };
    Ok((exit::NOT_PROVED, format!("{}\n{obstacles}", wrap("", &head))))
}

/// Shows the trace that loses a record. `obstacles` says why the proof fails, and is empty if it
/// succeeds.
fn describe_loss(run: &Report, row: &Row, obstacles: String) -> String {
    let head = format!(
        "LOSES a committed record ({}). The shortest trace in the scenario {}:",
        row.id, run.scenario
    );
    let despite_proof = "Every obligation holds, so either this trace breaks an assumption, or the \
                         proof lacks a step. Run --tie with this scenario to find out which.";
    let explanation = if obstacles.is_empty() { wrap("", despite_proof) } else { obstacles };
    let next = counterexample::next(run, row);
    [wrap("", &head), counterexample(run, row), explanation, next].join("\n")
}

/// Explains why the proof fails for these rules. Returns an empty string if it succeeds.
fn obstacles(spec: &Spec, changes: &[Change], prover: &Prover) -> Result<String, UsageError> {
    let uncovered = uncovered_names(changes);
    // With a change that is not covered, no proof is possible. Only look for a failure among the
    // obligations that the other changes affect.
    let failure = match uncovered {
        Some(_) => prover.first_failure(&spec.obligations_beyond(&PLAIN))?,
        None => prover.prove(spec)?,
    };

    let mut text = String::new();
    if let Some((obligation, answer)) = failure {
        // With several changes, try each alone, to tell the user which one to look at.
        if changes.len() > 1 && answer == Answer::Fails {
            text = culprits(changes, prover)?;
        }
        if text.is_empty() {
            text = wrap("", &format!("The proof fails: {}.", failed(&obligation, answer)));
            text.extend(obligation.step().map(|step| wrap("  step    ", &step.sentence)));
            text += &wrap("  clause  ", &obligation.claim.sentence);
        }
    }
    if let Some(names) = uncovered {
        text += &wrap("", &format!("The proof does not cover {names}. {COVERED}"));
    }
    Ok(text)
}

/// Lists the changes that break the proof on their own. Returns an empty string if none does.
fn culprits(changes: &[Change], prover: &Prover) -> Result<String, UsageError> {
    let mut rows = String::new();
    for change in changes {
        let alone = spec(&change.lines)?;
        let obligations = alone.obligations_beyond(&PLAIN);
        if let Some((obligation, answer)) = prover.first_failure(&obligations)? {
            rows += &wrap("  - ", &format!("{}: {}", change.name, failed(&obligation, answer)));
        }
    }

    let head = if rows.is_empty() { "" } else { "Each of these alone breaks the proof:\n" };
    Ok(format!("{head}{rows}"))
}

fn failed(obligation: &Obligation<'_>, answer: Answer) -> String {
    let place = obligation.place();
    let claim = obligation.claim.name;
    match (answer, obligation.step()) {
        (Answer::Unknown, _) => format!("the solver gave up on {claim} at {place}"),
        (Answer::Hung, _) => format!("the solver hung on {claim} at {place}, and was killed"),
        (_, Some(_)) => format!("{place} breaks {claim}"),
        (_, None) => format!("{claim} does not follow"),
    }
}

/// States the theorems, what they assume and what they leave open.
fn proved(spec: &Spec, protocol: &Protocol, solver: &Solver) -> String {
    let bullet = |sentence: &str| wrap("  - ", sentence);
    let theorems: String = spec.theorems.iter().map(|theorem| bullet(&theorem.sentence)).collect();
    let assumed: String = spec.assumptions.iter().map(|(_, sentence)| bullet(sentence)).collect();
    let further_limit = if is_shipped(protocol) { NOT_PROVED_OF_KLOG } else { NOT_PROVED_OF_PLAIN };
    let open: String = NOT_PROVED.into_iter().chain([further_limit]).map(bullet).collect();

    let method = format!(
        "{} has shown all {}: {} clauses hold at the start and after each of {} kinds of step \
         (--list). That is a proof about the rules. docs/proof.md says how model and code are \
         checked against it.",
        solver.name,
        counted(spec.obligations().len() as u64, "obligations"),
        spec.clauses.len(),
        spec.possible_steps().count(),
    );
    format!(
        "PROVED for any number of brokers, records, deletions, reassignments and failures,\n\
         for the records that are committed in or after the epoch of any unclean election:\n\
         {theorems}\nAssumed:\n{assumed}\nNot proved:\n{open}\n{}",
        wrap("", &method)
    )
}
