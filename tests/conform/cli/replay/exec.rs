//! `conform replay --exec`: replays traces on a replica in any language.

use std::fmt::Write as _;
use std::path::PathBuf;

use klog_check::screen::wrap;
use klog_model::open::search::text::counted;
use klog_trace::open::Trace;
use serde_json::json;

use crate::open::cli::{DIFFERS, Format, NO_REPLAY, complain, exit_after_output, print_text};
use crate::open::files;
use crate::open::own::traces::{Ending, Summary, replay_all};

pub fn run(command: &str, paths: &[PathBuf], format: Format) -> u8 {
    let traces: Result<Vec<Trace>, String> = paths.iter().map(|path| files::read(path)).collect();
    let replay = |traces: Vec<Trace>| {
        replay_all(command, &traces, |at| paths[at].display().to_string())
            .map_err(|error| format!("conform: {error}"))
    };
    let summary = match traces.and_then(replay) {
        Ok(summary) => summary,
        Err(error) => return complain(&error),
    };
    let exit = match (&summary.difference, steps(&summary)) {
        (Some(_), _) => DIFFERS,
        (None, 0) => NO_REPLAY,
        (None, _) => 0,
    };
    let text = match format {
        Format::Human => answer(&summary, paths) + &left_out(&summary),
        Format::Json => document(&summary, paths, exit),
    };
    exit_after_output(print_text(&text), exit)
}

fn steps(summary: &Summary) -> u64 {
    summary.replays.iter().map(|replay| replay.steps as u64).sum()
}

fn answer(summary: &Summary, paths: &[PathBuf]) -> String {
    let ending = |ending| summary.replays.iter().filter(|replay| replay.ending == ending).count();
    let traces = counted(paths.len() as u64, "traces");
    let Some((at, failure)) = &summary.difference else {
        let (steps, whole) = (counted(steps(summary), "steps"), ending(Ending::Agrees));
        if summary.replays.iter().all(|replay| replay.steps == 0) {
            return "Nothing was compared, because the replica took no step.\n".to_owned();
        }
        let agreement = format!("The replica agrees with the model in {steps}");
        return format!("{agreement}. Of {traces}, {whole} ran to the end.\n");
    };
    let mut text =
        format!("The replica DIFFERS from the model in {} of {traces}.\n", ending(Ending::Differs));
    text += &match &summary.suspect {
        Some(suspect) => {
            let (name, what, explained) = (suspect.name, &suspect.what, suspect.explains.len());
            let extent = format!("That explains the first difference in {explained} of them");
            wrap("", &format!("It has the known bug {name}: {what}. {extent}."))
        }
        None => "No known bug behaves the same.\n".to_owned(),
    };
    let _ = write!(text, "\n{}", failure.describe(&paths[*at].display().to_string()));
    text
}

fn left_out(summary: &Summary) -> String {
    let declined = summary.declined().into_iter().map(|(why, traces)| format!("{why}: {traces}"));
    let skipped: usize = summary.replays.iter().map(|replay| replay.skipped).sum();
    let skipped = (skipped > 0).then(|| format!("{skipped}, which only a faulty protocol enables"));
    let rows = [
        ("traces stopped at  ", declined.collect::<Vec<_>>().join(", ")),
        ("steps skipped      ", skipped.unwrap_or_default()),
        ("fields not kept    ", summary.not_kept.join(", ")),
    ];
    let rows = rows.iter().filter(|row| !row.1.is_empty());
    "\n".to_owned() + &rows.map(|(label, text)| wrap(label, text)).collect::<String>()
}

fn document(summary: &Summary, paths: &[PathBuf], exit: u8) -> String {
    let replays = paths.iter().zip(&summary.replays).map(|(path, replay)| {
        let (result, declined) = match &replay.ending {
            Ending::Agrees => ("agrees", None),
            Ending::Declined(why) => ("declined", Some(why)),
            Ending::Differs => ("differs", None),
        };
        json!({"trace": path.display().to_string(), "steps": replay.steps,
            "skipped": replay.skipped, "result": result, "declined": declined})
    });
    let difference = summary.difference.as_ref().map(|(at, failure)| {
        json!({"trace": paths[*at].display().to_string(), "failure": super::summarize(failure)})
    });
    let bug = summary.suspect.as_ref();
    let document = json!({
        "schema": "klog-conform-exec/1",
        "replays": replays.collect::<Vec<_>>(),
        "steps": steps(summary),
        "not_kept": summary.not_kept,
        "difference": difference,
        "known_bug": bug.map(|bug| json!({"name": bug.name, "explains": bug.explains.len()})),
        "exit": exit,
    });
    format!("{document}\n")
}
