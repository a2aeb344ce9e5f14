//! The overview that `check` prints without a subcommand. It shows whether committed records
//! survive with and without epoch-based truncation, summarizes the standard suite, and suggests
//! further commands.

use klog_model::open::protocol::Protocol;
use klog_model::open::protocol::fault::{Detection, Fault};
use klog_model::open::search::record::{Purpose, record};
use klog_model::open::search::report::{Job, Report, run};
use klog_model::open::search::scenario;
use klog_model::open::search::text::{self, counted, thousands};
use klog_model::open::search::{Checks, Files, Limits};
use klog_model::open::system::System;
use klog_model::open::system::scope::Scope;
use klog_show::account::LOST;
use klog_show::table::table;
use klog_trace::open::property::Property::CommittedSurvives;
use klog_trace::open::{Action, Trace};

use super::answer::{GUARANTEE, answer, causes};
use super::formats::{suite, title, verdict};
use super::invocation::Invocation;
use super::verdict::{Criterion, RowStatus, Verdict};
use crate::account::{self, CAUSE};
use crate::question::{self, SCENARIO, TRACE_WITH_EPOCHS, TRACE_WITHOUT_EPOCHS};
use crate::screen::wrap;

/// Searches one scenario with and without epoch-based truncation, and reports whether committed
/// records survive. Takes about a second.
pub fn question(limits: &Limits) -> String {
    let bounds = scenario::by_name(SCENARIO).expect("a standard scenario").bounds;
    let search = |protocol: Protocol, only| {
        let job = Job::new(SCENARIO, protocol, bounds.clone()).only(only).asked(Checks::Safety);
        run(&job, limits, &Files::default()).expect("only files can fail")
    };
    let without = search(question::without_epochs(), Some(CommittedSurvives.id()));
    let with = search(question::with_epochs(), None);
    let loss = without.violated().next().and_then(|row| row.path.as_ref()).map(|path| {
        let property = CommittedSurvives.id();
        let purpose = Purpose { scenario: SCENARIO, property, verdict: "violated" };
        record(&System::new(question::without_epochs(), bounds.clone()), path, &purpose)
    });
    let head = "Do committed records survive? Two searches of every order of messages and \
                failures, under today's protocol (klog) with two different truncation rules.";
    let scenario = format!("Scenario `{SCENARIO}`: {}.", text::within(&bounds));
    let parts =
        [wrap("", head) + &wrap("", &scenario), without_epochs(&without, loss), with_epochs(&with)];
    parts.join("\n") + "\n"
}

fn without_epochs(run: &Report, loss: Option<Trace>) -> String {
    let rule =
        "WITHOUT leader epochs, a follower truncates its log to its own high watermark (HW).";
    let Some(trace) = loss else {
        return wrap("", &format!("{rule} {}", answer(Criterion::Expectations, run).join(" ")));
    };
    let verdict = "A committed record is LOST. The shortest trace (a fenced broker may not lead):";
    let actions: Vec<Action> = trace.steps.iter().map(|step| step.action).collect();
    let account = account::of_path(&System::new(question::without_epochs(), &trace), &actions);
    // The next paragraph has the fix, and the table shows who held the record.
    let rows =
        account.iter().flat_map(|account| [LOST, CAUSE].map(|label| (label, account.row(label))));
    let rows = rows.filter_map(|(label, text)| Some(wrap("", &format!("{label}: {}", text?))));
    format!("{rule}\n{verdict}\n\n{}\n{}", table(&trace), rows.collect::<String>())
}

fn with_epochs(run: &Report) -> String {
    let rule = "WITH leader epochs (KIP-101, the fix), each record has the number of the \
                leadership that wrote it. A follower truncates only where its epochs diverge from \
                the leader's.";
    let is_safe = run.exhausted() && run.violated().next().is_none() && run.loss().is_none();
    let verdict = if is_safe {
        format!(
            "Every committed record SURVIVES. The search is exhausted: it saw all {} states.",
            thousands(run.unique)
        )
    } else {
        answer(Criterion::Expectations, run).join(" ")
    };
    wrap("", rule) + &wrap("", &verdict)
}

/// Summarizes the suite and suggests further commands. With `verbose`, also lists every search.
pub fn rest(runs: &[Report], code: Verdict, verbose: bool) -> String {
    let mut text = if verbose { suite::table(runs, true) + "\n" } else { String::new() };
    let hint = if verbose { "" } else { " (--verbose lists them)" };
    let (count, conclusion) = (runs.len(), suite::conclusion(runs, code));
    text += &wrap("", &format!("The standard suite has {count} searches{hint}. {conclusion}"));
    let is_release = |run: &&Report| run.protocol != Protocol::klog().name;
    let (releases, of_klog): (Vec<&Report>, Vec<&Report>) = runs.iter().partition(is_release);
    let (correct, faulty): (Vec<&Report>, Vec<&Report>) =
        of_klog.into_iter().partition(|run| run.faults.is_empty());
    let so_far = |runs: &[&Report]| match runs.iter().filter(|run| !run.complete()).count() {
        0 => String::new(),
        cut => format!("So far, with {cut} of {} searches unfinished: ", runs.len()),
    };
    let (known, correct): (Vec<&Report>, Vec<&Report>) =
        correct.into_iter().partition(|run| run.scenario == scenario::STALE_TRUNCATION);
    // A search with a wrong disk does not check the guarantee that this summary states.
    let correct = correct.into_iter().filter(|run| run.wrong_disks.is_none());
    let (any, named): (Vec<&Report>, Vec<&Report>) =
        correct.partition(|run| run.failures.is_some());
    let known: String = known.into_iter().filter_map(stale_truncation).collect();
    text += &wrap("  klog    ", &format!("{} {}{known}", any_failures(&any), klog(&named)));
    text += &wrap("  Kafka   ", &(so_far(&releases) + &kafka(&releases)));
    text += &wrap("  faults  ", &(so_far(&faulty) + &faults(&faulty)));
    text.extend(runs.iter().filter_map(unexpected));
    text + "\n" + &next(&Invocation::current())
}

/// Gives the verdict on every combination of failures, for the largest number of them.
fn any_failures(runs: &[&Report]) -> String {
    let most = runs.iter().filter_map(|run| run.failures).max();
    let runs: Vec<&Report> = runs.iter().copied().filter(|run| run.failures == most).collect();
    let Some(Scope { bounds, .. }) = runs.first().and_then(|run| run.scope()) else {
        return String::new();
    };
    let verdict = if runs.iter().any(|run| run.violated().next().is_some()) {
        "VIOLATED".to_owned()
    } else if runs.iter().all(|run| run.exhausted()) {
        format!("no violation in all {} states", thousands(runs.iter().map(|run| run.unique).sum()))
    } else {
        "not finished".to_owned()
    };
    format!(
        "With {}, {} and {}: {verdict}.",
        counted(bounds.brokers.into(), "brokers"),
        counted(bounds.records.into(), "records"),
        text::any_failures(most.unwrap_or(0))
    )
}

fn klog(runs: &[&Report]) -> String {
    let is_clean = |run: &&&Report| run.exhausted() && run.violated().next().is_none();
    let passed: Vec<&&Report> = runs.iter().filter(is_clean).collect();
    let states = thousands(passed.iter().map(|run| run.unique).sum());
    let (passed, all) = (passed.len(), runs.len());
    let exhausted =
        format!("{passed} of {all} scenarios exhausted without a violation, {states} states.");
    match causes(runs.iter().copied()) {
        Some(causes) => format!(
            "{exhausted} {GUARANTEE} Losses beyond it, which scenarios provoke on purpose: \
             {causes}."
        ),
        None => exhausted,
    }
}

fn stale_truncation(run: &Report) -> Option<String> {
    let row = run.violated().next()?;
    Some(format!(" One violation is known: {} in {} steps.", row.id, row.steps?))
}

fn kafka(runs: &[&Report]) -> String {
    let mut releases: Vec<&str> = runs.iter().map(|run| run.protocol.as_str()).collect();
    releases.dedup();
    let fails = |name: &&&str| {
        runs.iter().any(|run| run.protocol == **name && run.violated().next().is_some())
    };
    let (failing, all) = (releases.iter().filter(fails).count(), releases.len());
    let (first, last) = (releases[0], releases[all - 1]);
    format!(
        "{failing} of {all} modelled releases, {first} to {last}, violate a property through \
         bugs of their own. For the narrow races that remain in 4.x, see docs/findings.md."
    )
}

fn faults(runs: &[&Report]) -> String {
    let of = |fault: &Fault| {
        let name = fault.info().name;
        runs.iter().filter(move |run| run.faults[0] == name)
    };
    let is_caught = |fault: &&Fault| of(fault).any(|run| run.violated().next().is_some());
    let is_harmless = |fault: &&Fault| {
        let holds = |run: &&Report| run.exhausted() && run.violated().next().is_none();
        matches!(fault.info().caught, Detection::Never(..)) && of(fault).all(holds)
    };
    let caught = Fault::ALL.iter().filter(is_caught).count();
    let harmless = Fault::ALL.iter().filter(is_harmless).count();
    let all = counted(Fault::ALL.len() as u64, "known bugs");
    format!(
        "{caught} of {all} are caught when put into klog, and {harmless} are harmless in their \
         scenarios."
    )
}

/// Describes a run that failed. Reaching a search limit does not count as failing.
fn unexpected(run: &Report) -> Option<String> {
    let failed = |row: &&_| Criterion::Expectations.status(run, row) == RowStatus::Failed;
    let rows = run.properties.iter().filter(failed);
    let mut rows: Vec<String> = rows.map(|row| format!("{} {}", row.id, verdict(row))).collect();
    if Verdict::of_search(run) == Verdict::Error {
        rows.push(text::notes(run));
    }
    (!rows.is_empty())
        .then(|| wrap("  NOT AS EXPECTED  ", &format!("{}: {}", title(run), rows.join(". "))))
}

fn next(programs: &Invocation) -> String {
    let Invocation { check, conform, install_conform } = programs;
    let install = install_conform.as_ref().map(|it| format!("  {it}\n")).unwrap_or_default();
    format!(
        "Next, step through the loss in the Explorer, in your browser:\n  \
         {check} explore {TRACE_WITHOUT_EPOCHS}\n\
         Replay the steps on the real replica.rs. It must not repeat the loss, and must agree \
         with epochs:\n{install}  \
         {conform} replay {TRACE_WITHOUT_EPOCHS}\n  \
         {conform} replay {TRACE_WITH_EPOCHS}\n\
         `{check} prove` proves it for any number of brokers, under stated assumptions.\n"
    )
}

#[cfg(test)]
mod tests {
    use klog_model::open::studies::suite::suite;

    use super::*;
    use crate::cli::traces::read_trace;

    #[test]
    fn the_table_is_that_of_the_trace_which_the_commands_open() {
        let screen = question(&Limits::default());
        let trace = read_trace(TRACE_WITHOUT_EPOCHS.as_ref()).expect("it is built in");
        assert!(screen.contains(&table(&trace)) && screen.contains("SURVIVES"), "{screen}");
        let truncation = screen.lines().find(|line| line.ends_with("< TRUNCATED"));
        assert!(truncation.is_some_and(|line| line.starts_with("  10  b2 ")), "{screen}");
        assert!(screen.contains("Lost: In step 10, with its last copy"), "{screen}");
    }

    #[test]
    fn only_an_unexpected_result_gets_a_row() {
        let mut job = suite()[0].job();
        let search =
            |job: &Job| run(job, &Limits::default(), &Files::default()).expect("it starts");
        assert_eq!(unexpected(&search(&job)), None);
        job.protocol = Protocol::klog();
        let row = unexpected(&search(&job)).expect("a row");
        assert!(row.contains("one-crash under klog: committed-survives holds; expected"), "{row}");
    }
}
