//! The results of `conform search` and `conform replay`, in each format that `check run` has.

use clap::ValueEnum;
use klog_terminal::ci::{Case, CaseResult, Suite, junit, workflow_command};
use serde_json::{Value, json};

use super::shared::{self, complain, exit_after_output, print_text};
use super::verdict::Verdict;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Plain text.
    Human,
    /// One JSON document.
    Json,
    /// JSON Lines: one object for each test case, and one for the whole run.
    Jsonl,
    /// JUnit XML for CI systems.
    Junit,
    /// GitHub Actions workflow commands, shown as annotations.
    Github,
}

pub struct Results {
    /// The command.
    pub title: &'static str,
    pub text: String,
    /// An object, to which the verdict is added.
    pub document: Value,
    /// One of them fails, unless the verdict is a pass.
    pub cases: Vec<Case>,
    pub seconds: f64,
}

impl Results {
    /// Prints an error on standard error, and also as a report if the format is for a program.
    pub fn print_error(title: &'static str, schema: &str, format: Format, error: &str) -> u8 {
        let exit = complain(&format!("conform: {error}"));
        if format == Format::Human {
            return exit;
        }
        let result = CaseResult::Error(error.to_owned(), error.to_owned());
        let cases = vec![Case { name: "verdict".into(), result }];
        let document = json!({"schema": schema});
        Self { title, text: error.to_owned(), document, cases, seconds: 0.0 }
            .print(format, &Verdict::Error(error.to_owned()))
    }

    /// Prints the results, and returns the exit code.
    pub fn print(self, format: Format, verdict: &Verdict) -> u8 {
        let Self { title, text, mut document, mut cases, seconds } = self;
        let is_bad =
            |case: &Case| !matches!(case.result, CaseResult::Passed | CaseResult::Skipped(_));
        if *verdict != Verdict::Passed && !cases.iter().any(is_bad) {
            let why = verdict.reason().unwrap_or(verdict.word()).to_owned();
            cases.push(Case { name: "verdict".into(), result: CaseResult::Inconclusive(why) });
        }

        let printed = match format {
            Format::Human => text,
            Format::Json => return verdict.report(shared::Format::Json, "", &document),
            Format::Jsonl => {
                let lines: Vec<String> = cases.iter().map(|case| line(case).to_string()).collect();
                document["line"] = json!("run");
                let printed = print_text(&(lines.join("\n") + "\n"));
                let exit = verdict.report(shared::Format::Json, "", &document);
                return exit_after_output(printed, exit);
            }
            Format::Junit => {
                junit("conform", &[Suite { title: title.into(), seconds, output: text, cases }])
            }
            Format::Github => {
                let errors: String = cases.iter().filter_map(annotation).collect();
                let title = format!("{title} (exit {})", verdict.exit());
                errors + &workflow_command("notice", &title, &text)
            }
        };
        exit_after_output(print_text(&printed), verdict.exit())
    }
}

fn line(Case { name, result }: &Case) -> Value {
    let (result, message) = match result {
        CaseResult::Passed => ("passed", None),
        CaseResult::Skipped(why) => ("skipped", Some(why)),
        CaseResult::Inconclusive(why) => ("inconclusive", Some(why)),
        CaseResult::Failed(what, _) | CaseResult::Error(what, _) => ("failed", Some(what)),
    };
    json!({"line": "case", "name": name, "result": result, "message": message})
}

fn annotation(Case { name, result }: &Case) -> Option<String> {
    match result {
        CaseResult::Passed | CaseResult::Skipped(_) => None,
        CaseResult::Inconclusive(text)
        | CaseResult::Failed(_, text)
        | CaseResult::Error(_, text) => Some(workflow_command("error", name, text)),
    }
}
