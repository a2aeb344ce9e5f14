//! Decides whether a check passes. Its text, JSON, JUnit and exit code follow from that.

use std::collections::BTreeSet;

use klog_sim::reach::Reach;
use klog_terminal::exit::INTERRUPTED;
use klog_terminal::screen::wrap;
use serde::Serialize;

use super::shared::{
    Format, INCOMPLETE, USAGE, VACUOUS, exit_after_output, print_document, print_text,
};

/// A check starts with [`Self::of`] its failures, and then states what it must have reached. Of
/// several variants that apply, the first wins.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Verdict {
    /// With this exit code.
    Failed(u8),
    /// What was wrong with the command or with the user's program.
    Error(String),
    /// The user has ended the check.
    Interrupted,
    /// Why a part of the check has no result.
    Incomplete(String),
    /// What the check never reached, and the remedy.
    Vacuous(String),
    Passed,
}

#[derive(Serialize)]
struct Document<'a, T> {
    #[serde(flatten)]
    results: &'a T,
    verdict: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    exit: u8,
}

impl Verdict {
    /// Takes the exit code of each failure that was found. The highest wins.
    pub fn of(failures: impl IntoIterator<Item = u8>) -> Self {
        failures.into_iter().max().map_or(Self::Passed, Self::Failed)
    }

    /// Notes that a part of the check has no result, if so. That outranks a vacuous verdict, but
    /// not a failure.
    pub fn incomplete_if(self, condition: bool, why: &str) -> Self {
        match self {
            Self::Passed | Self::Vacuous(_) if condition => Self::Incomplete(why.to_owned()),
            verdict => verdict,
        }
    }

    /// Withholds a pass if the check never reached its subject. Any other verdict stays, so the
    /// first reason that applies is the one reported.
    pub fn vacuous_if(self, condition: bool, why: &str) -> Self {
        match self {
            Self::Passed if condition => Self::Vacuous(why.to_owned()),
            verdict => verdict,
        }
    }

    /// Requires that runs have acknowledged a record, and had each requested kind of failure.
    pub fn reaching(self, reach: &Reach, requested: &BTreeSet<&str>, remedy: &str) -> Self {
        // These are the requested kinds that no run has tried.
        let missed = reach.missed(requested).join(", ");
        let no_record = format!("no record was acknowledged while failures could happen; {remedy}");
        let no_failure = format!("these requested failures never happened: {missed}; {remedy}");
        self.vacuous_if(!reach.has_acknowledged, &no_record)
            .vacuous_if(!missed.is_empty(), &no_failure)
    }

    pub fn exit(&self) -> u8 {
        match self {
            Self::Failed(code) => *code,
            Self::Error(_) => USAGE,
            Self::Interrupted => INTERRUPTED,
            Self::Incomplete(_) => INCOMPLETE,
            Self::Vacuous(_) => VACUOUS,
            Self::Passed => 0,
        }
    }

    pub fn word(&self) -> &'static str {
        match self {
            Self::Failed(_) => "FAILED",
            Self::Error(_) => "ERROR",
            Self::Interrupted => "INTERRUPTED",
            Self::Incomplete(_) => "INCOMPLETE",
            Self::Vacuous(_) => "VACUOUS",
            Self::Passed => "Passed",
        }
    }

    /// Why a check does not pass, although nothing in it has failed.
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Error(why) | Self::Incomplete(why) | Self::Vacuous(why) => Some(why),
            Self::Interrupted => Some("the user has ended it"),
            Self::Failed(_) | Self::Passed => None,
        }
    }

    /// The line with the [reason](Self::reason), or nothing.
    pub fn warning(&self) -> String {
        match self.reason() {
            Some(why) => wrap("", &format!("{}: {why}.", self.word())),
            None => String::new(),
        }
    }

    /// Prints the text or the results together with this verdict, and returns the exit code.
    pub fn report(&self, format: Format, text: &str, results: &impl Serialize) -> u8 {
        let printed = match format {
            Format::Human => print_text(&(self.warning() + text)),
            Format::Json => print_document(&Document {
                results,
                verdict: self.word().to_lowercase(),
                reason: self.reason(),
                exit: self.exit(),
            }),
        };
        exit_after_output(printed, self.exit())
    }
}
