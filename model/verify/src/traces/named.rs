//! The built-in trace that a name stands for: that of a stored trace, a story, a gap or a fault.

use std::path::Path;

use klog_lang::{any_of, suggestions};
use klog_search::record::{Purpose, record};
use klog_search::system::System;
use klog_trace::property::Property;
use klog_trace::usage::spelled;
use klog_trace::{Action, Trace};

use super::{EMBEDDED, NAME_A_TRACE, parse};
use crate::names;
use crate::stories::{StoryBounds, StoryFile, stories};

/// The most names that an error suggests.
const MAX_NEAREST: usize = 3;

/// Returns the trace for a path at which there is no file. An error does not repeat the path.
pub fn trace(path: &Path) -> Result<Trace, String> {
    let typed = path.to_string_lossy();
    if let Some(bytes) = stored(&typed) {
        return parse(bytes);
    }

    // No stored trace has this name. Play the story of that name, or else find the fault whose
    // stored trace is meant.
    let fault = match story_file(&typed) {
        // A stall violates nothing in the steps of its story, so the fault's trace shows it better.
        Some(StoryFile { gap: Some(gap), cause: Some(cause), .. }) if gap.is_stall() => {
            names::fault(&cause)
        }
        Some(story) => return of_story(&story),
        None => names::fault(&typed),
    };

    match fault.map(|fault| fault.info().name) {
        Ok(fault) => match stored(fault) {
            Some(bytes) => parse(bytes),
            None => {
                Err(format!("this fault has no built-in trace; run `check run --fault {fault}`"))
            }
        },
        // The report is known, but has no fault or several.
        Err(error) if !error.starts_with("unknown") => Err(error),
        Err(_) => Err(instead_of(path)),
    }
}

/// Returns the story that a user names in place of a file, so that the Explorer can show it with
/// its captions.
pub fn story(path: &Path) -> Option<&'static str> {
    let story = story_file(path.to_str()?).filter(|_| !path.exists())?;

    // A stored trace of the same name takes precedence, and can have other steps.
    let stored = stored(path.to_str()?).and_then(|bytes| parse(bytes).ok());
    stored.is_none_or(|trace| story.has_steps(&trace.steps)).then_some(story.name)
}

fn stored(typed: &str) -> Option<&'static [u8]> {
    let (_, bytes) = EMBEDDED.iter().find(|(file, _)| spelled(typed, [stem(file)]).is_some())?;
    Some(bytes)
}

fn stem(file: &str) -> &str {
    let name = file.rsplit('/').next().unwrap_or(file);
    name.strip_suffix(".jsonl").unwrap_or(name)
}

/// Finds a story by its name, or by the report of its cause. A story goes on to the loss, whereas
/// the trace of a fault ends at the first broken invariant.
fn story_file(typed: &str) -> Option<StoryFile> {
    let reported = names::fault(typed).ok().filter(|_| stored(typed).is_none());
    let cause = reported.map(|fault| fault.info().name);

    stories().into_iter().find(|story| {
        spelled(typed, [story.name]).is_some() || cause.is_some() && story.cause.as_deref() == cause
    })
}

fn of_story(story: &StoryFile) -> Result<Trace, String> {
    let (scenario, bounds) = match &story.bounds {
        StoryBounds::Scenario(name) => (name.as_str(), names::scenario(name)?.bounds),
        StoryBounds::Bounds(bounds) => (story.name, (**bounds).clone()),
    };
    let system = System::new(names::protocol(&story.rules)?, bounds);
    let path: Vec<Action> = story.steps.iter().map(|step| step.action).collect();

    // The `claims` of a step are predicates that hold after it. If a story ends in a violation, its
    // last step has the claim `not PROPERTY`.
    let claims = story.steps.last().into_iter().flat_map(|step| &step.claims);
    let violated = claims.filter_map(|claim| claim.strip_prefix("not ")).find_map(Property::by_id);
    let purpose = Purpose {
        scenario,
        property: violated.unwrap_or(Property::CommittedSurvives).id(),
        verdict: if violated.is_some() { "violated" } else { "holds" },
    };
    Ok(record(&system, &path, &purpose))
}

/// Says what is near to a path that names nothing.
fn instead_of(path: &Path) -> String {
    let typed = path.to_string_lossy();
    let by_running = |flag: &str| {
        let run = format!("check run --{flag} {typed} --record FOLDER");
        format!("this is a {flag}, not a trace; `{run}` saves its traces")
    };
    if names::scenario(&typed).is_ok() {
        return by_running("scenario");
    }
    if names::protocol(&typed).is_ok() {
        return by_running("protocol");
    }

    // The traces of the core set have only numbers.
    let named = EMBEDDED.iter().filter(|(file, _)| !file.starts_with("traces/core/"));
    let stored = named.map(|(file, _)| stem(file));
    let mut known: Vec<String> = stored.map(str::to_owned).collect();
    known.extend(stories().iter().map(|story| story.name.to_owned()));
    known.sort();
    known.dedup();

    let mut near = suggestions(stem(&typed), &known);
    near.truncate(MAX_NEAREST);
    if near.is_empty() {
        return format!("there is no such file or built-in trace; {NAME_A_TRACE}");
    }
    format!("there is no such file; did you mean the built-in trace {}?", any_of(&near))
}
