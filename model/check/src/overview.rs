//! The overview that `check` prints without a subcommand. It shows whether acknowledged records
//! survive with and without epoch-based truncation, and suggests further commands. `--suite ci`
//! adds a summary of the standard suite.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use klog_model::actor_model::{self, Answer};
use klog_model::fault::Fault;
use klog_model::{KLOG, PLAIN, Protocol};
use klog_search::record::{Purpose, record};
use klog_search::report::{Job, Report, run};
use klog_search::system::System;
use klog_search::text::{self, thousands};
use klog_search::{Files, Limits, scenario};
use klog_show::account::LOST;
use klog_show::narrator::Narration;
use klog_show::table::table;
use klog_terminal::colour::colourize;
use klog_terminal::screen::{table_width, wrap, write_out};
use klog_verify::account;
use klog_verify::epochs::{self, PROPERTY, SCENARIO, TRACE_WITH_EPOCHS, TRACE_WITHOUT_EPOCHS};
use klog_verify::vacuity::{self, vacuity, with_failures};
use klog_verify::verdict::{Criterion, RowStatus, Verdict};

use super::formats::{suite, title, verdict};
use super::invocation::Invocation;
use crate::sentences::sentences;

/// Answers the question, and names the command that runs the suite.
pub fn alone(limits: &Limits) -> (u8, String) {
    let verdict = question(limits);

    let programs = Invocation::current();
    let suite = format!(
        "The suite checks klog, each release of Kafka and {} known bugs, in about a minute:\n  \
         {} --suite ci\n\n",
        Fault::ALL.len(),
        programs.check
    );
    (verdict.exit(), suite + &next(&programs))
}

/// Searches one scenario with and without epoch-based truncation, and has stateright confirm both
/// results. Prints each part when it is known, and passes if all three are as expected.
pub fn question(limits: &Limits) -> Verdict {
    // A write error is reported later, when the command prints the rest.
    let print = |text| drop(write_out(&colourize(text)));

    let bounds = job(epochs::with_epochs()).bounds;
    let head = format!(
        "Does an acknowledged record survive? This tries every order of messages and failures \
         in the plain ISR protocol, \
         with {} (Kafka 4's eligible leader replicas). The leader commits a record once the \
         in-sync replicas (ISR) have it, by raising its high watermark (HW). A follower learns \
         the new HW from a later response.",
        text::within(&bounds)
    );
    print(wrap("", &head) + "\n");

    let verdicts = [without_epochs, with_epochs, in_stateright].map(|part| {
        let (verdict, text) = part(limits);
        print(text + "\n");
        verdict
    });
    verdicts.into_iter().fold(Verdict::Passed, Verdict::min)
}

fn job(protocol: Protocol) -> Job {
    Job::new(SCENARIO, protocol, scenario::by_name(SCENARIO).expect("it exists").bounds)
}

fn search(job: &Job, limits: &Limits) -> Report {
    let report = run(job, limits, &Files::default()).expect("only files can fail");
    let mut report = vacuity::review(job, report, limits);
    vacuity::require_all(&mut report);
    report
}

/// Describes a search that does not show what the story needs.
fn otherwise(rule: &str, run: &Report) -> (Verdict, String) {
    let of_search = Criterion::Expectations.verdict_of_search(run);
    let has_result = run.complete() || run.violated().next().is_some();
    let verdict = if has_result { of_search.min(Verdict::Unexpected) } else { of_search };
    (verdict, wrap("", rule) + &wrap("", &sentences(Criterion::Expectations, run).join(" ")))
}

fn without_epochs(limits: &Limits) -> (Verdict, String) {
    let rule = "WITHOUT leader epochs, a follower of a new leader truncates its log to its own HW.";
    let job = job(epochs::without_epochs()).only(Some(PROPERTY.id()));
    let run = search(&job, limits);
    let Some(path) = run.violated().find_map(|row| row.path.as_ref()) else {
        return otherwise(rule, &run);
    };

    let system = System::new(job.protocol, job.bounds);
    let purpose = Purpose { scenario: SCENARIO, property: PROPERTY.id(), verdict: "violated" };
    let steps = table(&Narration::of(&record(&system, path, &purpose)), table_width());
    let loss = format!(
        "An acknowledged record is LOST in {} steps. A crashed broker can be elected until \
         its crash is noticed, which fences it.",
        path.len()
    );

    // The table has the cause, and the next part has the fix.
    let account = account::of_path(&system, path);
    let epilogue = match account.as_ref().and_then(|account| account.row(LOST)) {
        Some(text) => wrap("", &format!("{LOST}: {text}")),
        None => String::new(),
    };
    (Verdict::Passed, format!("{}{}\n{steps}\n{epilogue}", wrap("", rule), wrap("", &loss)))
}

fn with_epochs(limits: &Limits) -> (Verdict, String) {
    let rule = "WITH leader epochs (KIP-101, the fix), each record has the number of the \
                leadership that wrote it. A follower truncates only where its epochs diverge from \
                the leader's.";
    let runs = [search(&job(epochs::with_epochs()).symmetry(true), limits)];
    if Criterion::Properties.verdict(&runs) != Verdict::Passed || runs[0].loss().is_some() {
        return otherwise(rule, &runs[0]);
    }

    let kept = format!(
        "The record SURVIVES {}, in all {} states. The search is exhausted.",
        with_failures(&runs),
        thousands(runs[0].unique)
    );
    (Verdict::Passed, wrap("", rule) + &wrap("", &kept))
}

/// Asks the same question of stateright's `ActorModel` and checker. They have no reductions, and so
/// need a smaller cluster.
fn in_stateright(limits: &Limits) -> (Verdict, String) {
    let bounds = actor_model::bounds();
    let max_states = limits.states.map_or(usize::MAX, |states| states as usize);
    // stateright's checker cannot be stopped, so a limit leaves its thread behind.
    let begin = |protocol: Protocol| {
        let (answer, answered) = mpsc::channel();
        let bounds = bounds.clone();
        thread::spawn(move || answer.send(actor_model::check(&protocol, &bounds, max_states)));
        answered
    };
    let wait = |answered: Receiver<Answer>| {
        while limits.reached().is_none() {
            match answered.recv_timeout(Duration::from_millis(50)) {
                Err(RecvTimeoutError::Timeout) => {}
                answer => return answer.expect("the model does not panic"),
            }
        }
        Answer::Bounded
    };
    let answers = [epochs::without_epochs(), epochs::with_epochs()].map(begin).map(wait);

    let (verdict, result) = confirmation(answers);
    (verdict, wrap("", &format!("stateright's ActorModel {result} ({}).", text::within(&bounds))))
}

/// Judges stateright's answers without and with epochs.
fn confirmation(answers: [Answer; 2]) -> (Verdict, &'static str) {
    match answers {
        [Answer::Lost(_), Answer::Survives(_)] => (Verdict::Passed, "confirms both"),
        [Answer::Lost(_) | Answer::Bounded, Answer::Survives(_) | Answer::Bounded] => {
            (Verdict::Incomplete, "did not finish")
        }
        _ => (Verdict::Unexpected, "DISAGREES"),
    }
}

/// Summarizes the suite in three lines, and suggests further commands. With `verbose`, also lists
/// every search.
pub fn rest(runs: &[Report], verdict: Verdict, verbose: bool) -> String {
    let mut text =
        if verbose { suite::table_with_expectations(runs) + "\n" } else { String::new() };
    let hint = if verbose { "" } else { " (--verbose lists them)" };
    let conclusion = suite::conclusion(runs, verdict);
    text += &wrap("", &format!("The suite has {} more searches{hint}. {conclusion}", runs.len()));
    // The counts of a suite that was cut short or has failed would mislead.
    if verdict == Verdict::Passed {
        text += &wrap("", &klog(runs));
        text += &wrap("", &bugs(runs));
    }
    text.extend(runs.iter().filter_map(unexpected));
    text + "\n" + &next(&Invocation::current())
}

fn is_violated(run: &Report) -> bool {
    run.violated().next().is_some()
}

fn is_of_klog(run: &Report) -> bool {
    [KLOG, PLAIN].contains(&run.protocol.as_str())
}

fn klog(runs: &[Report]) -> String {
    let passed = runs.iter().filter(|run| run.protocol == KLOG && run.faults.is_empty()).count();
    format!(
        "klog, with two more safeguards, passes {passed}, including any 2 failures with 3 brokers \
         and min ISR 2."
    )
}

fn bugs(runs: &[Report]) -> String {
    let violated = || runs.iter().filter(|run| is_violated(run));
    let planted = || violated().filter(|run| is_of_klog(run)).filter_map(|run| run.faults.first());
    let is_caught = |fault: &&Fault| planted().any(|name| name == fault.info().name);
    let caught = Fault::ALL.iter().filter(is_caught).count();

    let mut releases: Vec<_> =
        violated().filter(|run| !is_of_klog(run)).map(|run| &run.protocol).collect();
    releases.dedup();

    format!(
        "The rest catch {caught} planted bugs ({} others do no harm here), and bugs in {} releases \
         of Kafka.",
        Fault::ALL.len() - caught,
        releases.len()
    )
}

/// Describes a run that failed. Reaching a search limit does not count as failing.
fn unexpected(run: &Report) -> Option<String> {
    let failed = |row: &&_| Criterion::Expectations.status(run, row) == RowStatus::Failed;
    let rows = run.properties.iter().filter(failed);
    let mut rows: Vec<String> = rows.map(|row| format!("{} {}", row.id, verdict(row))).collect();
    rows.extend(vacuity(run));
    if Verdict::of_search(run) == Verdict::Error {
        rows.push(text::notes(run));
    }

    if rows.is_empty() {
        return None;
    }
    Some(wrap("  NOT AS EXPECTED  ", &format!("{}: {}", title(run), rows.join(". "))))
}

fn next(programs: &Invocation) -> String {
    let Invocation { check, conform, install_conform } = programs;
    let install = match install_conform {
        Some(command) => format!("  {command}\n"),
        None => String::new(),
    };
    format!(
        "Next, step through the loss in the Explorer, in your browser:\n  \
         {check} explore {TRACE_WITHOUT_EPOCHS}\n\
         Replay the steps on the real replica.rs. It must not repeat the loss, and must agree \
         with epochs:\n{install}  \
         {conform} replay {TRACE_WITHOUT_EPOCHS}\n  \
         {conform} replay {TRACE_WITH_EPOCHS}\n"
    )
}

#[cfg(test)]
mod tests {
    use klog_verify::suite::suite;

    use super::*;
    use crate::reading::read_trace;

    #[test]
    fn the_table_is_that_of_the_trace_which_the_commands_open() {
        let (verdict, screen) = without_epochs(&Limits::default());
        let trace = read_trace(TRACE_WITHOUT_EPOCHS.as_ref()).expect("it is built in");
        assert_eq!(verdict, Verdict::Passed);
        assert!(
            screen.contains(&table(&Narration::of(&trace), table_width()))
                && screen.contains("in 14 steps"),
            "{screen}"
        );
        assert!(screen.contains("after it was acknowledged"), "{screen}");
    }

    #[test]
    fn stateright_confirms_only_a_loss_without_epochs_and_none_with_them() {
        let answers = [Answer::Lost(1), Answer::Survives(1), Answer::Vacuous, Answer::Bounded];
        let pairs = answers.into_iter().flat_map(|without| answers.map(|with| [without, with]));
        let passing: Vec<_> =
            pairs.filter(|pair| confirmation(*pair).0 == Verdict::Passed).collect();
        assert_eq!(passing, [[Answer::Lost(1), Answer::Survives(1)]]);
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
