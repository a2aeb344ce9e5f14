//! What CI systems read: JUnit XML, and the workflow commands of GitHub Actions.

use maud::{Markup, PreEscaped, html};

pub struct Suite {
    pub title: String,
    pub seconds: f64,
    /// The text for people.
    pub output: String,
    pub cases: Vec<Case>,
}

pub struct Case {
    pub name: String,
    pub result: CaseResult,
}

/// The result of a test case. `Failed` and `Error` hold a one-line message and the details.
pub enum CaseResult {
    Passed,
    Skipped(String),
    Failed(String, String),
    /// The search was incomplete or vacuous, and the command fails for that reason.
    Inconclusive(String),
    Error(String, String),
}

pub fn junit(program: &str, suites: &[Suite]) -> String {
    let tests: usize = suites.iter().map(|suite| suite.cases.len()).sum();
    let failures: usize = suites.iter().map(Suite::failures).sum();
    let errors: usize = suites.iter().map(Suite::errors).sum();
    let seconds: f64 = suites.iter().map(|suite| suite.seconds).sum();
    let file = html! {
        (PreEscaped("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"))
        testsuites name=(program) tests=(tests) failures=(failures) errors=(errors)
            time=(time(seconds)) {
            @for suite in suites { "\n" (suite.markup()) }
            "\n"
        }
    };
    file.into_string() + "\n"
}

/// Formats seconds as the schema's `SUREFIRE_TIME` type.
fn time(seconds: f64) -> String {
    format!("{seconds:.3}")
}

impl Suite {
    fn count(&self, predicate: impl Fn(&CaseResult) -> bool) -> usize {
        self.cases.iter().filter(|case| predicate(&case.result)).count()
    }

    fn failures(&self) -> usize {
        self.count(CaseResult::is_failure)
    }

    fn errors(&self) -> usize {
        self.count(|result| matches!(result, CaseResult::Error(..)))
    }

    fn markup(&self) -> Markup {
        let skipped = self.count(|result| matches!(result, CaseResult::Skipped(_)));
        let title = &self.title;
        html! {
            testsuite name=(title) tests=(self.cases.len()) failures=(self.failures())
                errors=(self.errors()) skipped=(skipped) time=(time(self.seconds)) {
                @for case in &self.cases {
                    "\n"
                    testcase name=(case.name) classname=(title) { (case.result.markup()) }
                }
                "\n"
                system-out { (self.output) }
                "\n"
            }
        }
    }
}

impl CaseResult {
    pub fn is_failure(&self) -> bool {
        matches!(self, Self::Failed(..) | Self::Inconclusive(_))
    }

    fn markup(&self) -> Markup {
        html! {
            @match self {
                Self::Passed => {},
                Self::Skipped(why) => { skipped message=(why) {} },
                Self::Failed(line, path) => { failure type="violation" message=(line) { (path) } },
                Self::Inconclusive(why) => { failure type="inconclusive" message=(why) {} },
                Self::Error(line, details) => { error type="error" message=(line) { (details) } },
            }
        }
    }
}

/// Escapes the characters that are special in a workflow command.
pub fn workflow_command(kind: &str, title: &str, message: &str) -> String {
    let data = |text: &str| text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
    let property = |text: &str| data(text).replace(':', "%3A").replace(',', "%2C");
    format!("::{kind} title={}::{}\n", property(title), data(message.trim_end()))
}
