//! `conform replay --exec` with the traces that `conform search` has recorded.

use std::fs;
use std::path::{Path, PathBuf};

use klog_blackbox::{Finding, Replayed, Subject, Trace, replay, told};
use klog_search::text::counted;
use klog_terminal::ci::{Case, CaseResult};
use klog_terminal::screen::{table_width, wrap};
use serde_json::json;

use crate::cli::results::{Format, Results};
use crate::cli::shared::DIFFERS;
use crate::cli::verdict::Verdict;

pub fn is_searched(path: &Path) -> bool {
    fs::read(path).is_ok_and(|bytes| Trace::is_in(&bytes))
}

pub fn run(command: &str, paths: &[PathBuf], format: Format) -> Result<u8, String> {
    let subject = Subject::exec(command, true);
    let mut text = String::new();
    let mut cases = Vec::new();
    let mut replays = Vec::new();

    for path in paths {
        let name = path.display().to_string();
        let replayed = replay_file(&subject, path).map_err(|error| format!("{name}: {error}"))?;
        let (said, result) = match &replayed.finding {
            Some(trace) if matches!(trace.header.finding, Finding::Undecided { .. }) => {
                let said = format!("{name} is UNDECIDED.\n{}", told(trace, table_width()));
                (said.clone(), CaseResult::Inconclusive(said))
            }
            Some(trace) => {
                let said = format!("{name} FAILS.\n{}", told(trace, table_width()));
                let headline = klog_show::searched::headline(trace);
                (said.clone(), CaseResult::Failed(headline, said))
            }
            None => {
                (wrap("", &format!("{name} passes. {}", extent(&replayed))), CaseResult::Passed)
            }
        };

        text += &said;
        replays.push(json!({"trace": name, "replayed": replayed}));
        cases.push(Case { name, result });
    }

    let has = |is_such: fn(&CaseResult) -> bool| cases.iter().any(|case| is_such(&case.result));
    let has_failed = has(|result| matches!(result, CaseResult::Failed(..)));
    let is_undecided = has(|result| matches!(result, CaseResult::Inconclusive(_)));
    let verdict = Verdict::of(has_failed.then_some(DIFFERS))
        .incomplete_if(is_undecided, "it could not be decided whether the replica stalls");
    let document = json!({"schema": "klog-conform-searched/1", "replays": replays});
    let results = Results { title: "conform replay", text, document, cases, seconds: 0.0 };
    Ok(results.print(format, &verdict))
}

fn replay_file(subject: &Subject, path: &Path) -> Result<Replayed, String> {
    let bytes = fs::read(path).map_err(|error| format!("{error}; name a trace"))?;
    if !Trace::is_in(&bytes) {
        return Err("this is not from `conform search`, as others are; replay it apart".into());
    }
    replay(subject, &Trace::from_bytes(&bytes)?)
}

fn extent(&Replayed { steps, taken, walks, .. }: &Replayed) -> String {
    let all = counted(steps as u64, "steps");
    let took = if taken == steps { format!("all {all}") } else { format!("{taken} of the {all}") };
    let near = match walks {
        0 => String::new(),
        _ => format!(" Its steps differ from the trace's, so {walks} walks went near them too."),
    };
    let advice =
        if taken < steps { " It may have got around a bug, so search it too." } else { "" };
    format!(
        "The replica took {took}, and then acknowledged a new record.{near} Nothing was wrong.\
         {advice}"
    )
}
