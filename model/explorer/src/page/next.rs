//! Lists the enabled steps of a state, and the preconditions of the disabled ones.

use klog_search::system::scope::Scope;
use klog_search::text::any_failures;
use klog_show::narrator::narrate;
use klog_trace::ActionKind;
use klog_trace::bounds::Budget;
use klog_verify::paths::link::StepCode;
use klog_verify::paths::navigator::{Position, Successor};
use maud::{Markup, html};

use crate::query::PageState;

/// Renders a button for each enabled step.
pub fn enabled_steps(page: &PageState, here: &Position, next: &[Successor]) -> Markup {
    let on_path = page.path.get(page.at).copied();
    let is_on_path = |next: &Successor| on_path == Some(StepCode::of(next.step.action));

    let (mut changing, idle): (Vec<&Successor>, Vec<&Successor>) =
        next.iter().partition(|next| next.same_as != Some(page.at) || is_on_path(next));
    changing.sort_by_key(|next| !is_on_path(next));

    let button = |next: &Successor| {
        html! {
            button name="take" value=(StepCode::of(next.step.action))
                data-on-path[is_on_path(next)] {
                (narrate(&here.scene, &next.step)) (warning(next))
            }
        }
    };
    html! {
        div.next {
            h2 { "What happens next? You choose" }
            @if changing.is_empty() { p { "Nothing more can change within these bounds." } }
            ul { @for next in changing { li { (button(next)) } } }
            @if !idle.is_empty() {
                details {
                    summary { "Steps that change nothing" }
                    @for next in idle { (button(next)) }
                }
            }
            (budgets(page, here))
        }
    }
}

/// Marks a step that violates an invariant.
pub fn warning(next: &Successor) -> Markup {
    html! {
        @if !next.violates.is_empty() {
            " " span.violated title=(next.violates.join(", ")) { "✗ unsafe" }
        }
    }
}

/// Lists what the model says of each enabled step, and why the others are disabled.
pub fn details(page: &PageState, here: &Position, next: &[Successor]) -> Markup {
    html! {
        details {
            summary { "Enabled steps, in the model's terms" }
            ul {
                @for next in next {
                    li {
                        (next.step.action)
                        @for id in &next.violates { " " span.violated { "✗ " (id) } }
                        @for witness in &next.witnesses {
                            " " span.quiet title=(witness.sentence()) { "◆ " (witness.id()) }
                        }
                        @match next.same_as {
                            Some(step) if step == page.at => small { "changes nothing" },
                            Some(step) => small { "leads back to the state after step " (step) },
                            None => {},
                        }
                    }
                }
            }
        }
        (disabled_steps(&page.navigator.scope(), here, next))
    }
}

fn budgets(page: &PageState, here: &Position) -> Markup {
    let Scope { bounds, failures, .. } = page.navigator.scope();
    if let Some(total) = failures {
        return html! {
            p.quiet { "Remaining budget: " (here.left.total()) " of " (any_failures(total)) "." }
        };
    }

    let allowed = Budget::ALL.into_iter().filter(|budget| bounds.budget(*budget) > 0);
    html! {
        p.quiet {
            "Remaining budget: "
            @for (number, budget) in allowed.enumerate() {
                @if number > 0 { ", " }
                (here.left.left(budget)) " of " (bounds.budget(budget)) " " (budget.label())
            }
            "."
        }
    }
}

/// Lists each kind of action that is not enabled, with what it requires.
fn disabled_steps(scope: &Scope, here: &Position, next: &[Successor]) -> Markup {
    let is_enabled = |kind| next.iter().any(|next| ActionKind::of(next.step.action) == kind);
    let disabled = ActionKind::ALL.iter().copied().filter(|kind| !is_enabled(*kind));
    let rows = disabled.map(|kind| {
        let (name, precondition, budget) = precondition(kind);
        (name, requirement(scope, here, precondition, budget))
    });

    html! {
        details {
            summary { "Disabled steps, and what each requires" }
            dl { @for (name, why) in rows { dt { (name) } dd { (why) } } }
        }
    }
}

/// Says what a disabled action requires: more of its budget if that is spent, and otherwise its
/// precondition.
fn requirement(
    scope: &Scope,
    here: &Position,
    precondition: &str,
    budget: Option<Budget>,
) -> String {
    let Some(budget) = budget else { return precondition.to_owned() };
    let allowed = scope.bounds.budget(budget);
    if allowed == 0 {
        "a budget above zero".to_owned()
    } else if here.left.has(budget) {
        precondition.to_owned()
    } else if scope.failures.is_some() {
        "more failures than remain in the budget".to_owned()
    } else {
        format!("more {} than the {allowed} in the budget", budget.label())
    }
}

/// The label, precondition and budget of a kind of action.
#[expect(clippy::too_many_lines, reason = "a table")]
fn precondition(kind: ActionKind) -> (&'static str, &'static str, Option<Budget>) {
    match kind {
        ActionKind::Produce => (
            "produce",
            "a broker that believes it leads, and a value that no client has sent yet",
            None,
        ),
        ActionKind::DeliverFetch => ("fetch", "a fetch in flight to a running broker", None),
        ActionKind::DeliverFetchAnswer => {
            ("fetch response", "a response in flight to a running broker", None)
        }
        ActionKind::Verdict => (
            "produce response",
            "a delayed produce whose record is committed or never can be",
            None,
        ),
        ActionKind::ApplyMetadata => {
            ("metadata update", "a metadata record that a running broker has not applied", None)
        }
        ActionKind::LagCheck => (
            "lag check",
            "a leader with a follower in its ISR that it could drop",
            Some(Budget::LagChecks),
        ),
        ActionKind::DeliverAlterPartition => {
            ("ISR proposal", "a proposal in flight to the controller", None)
        }
        ActionKind::DeliverAlterPartitionAnswer => {
            ("ISR proposal response", "a response from the controller in flight", None)
        }
        ActionKind::Crash => ("crash", "a running broker", Some(Budget::Crashes)),
        ActionKind::PowerLoss => {
            ("power loss", "a broker that may still lose unflushed data", Some(Budget::PowerLosses))
        }
        ActionKind::Restart => ("restart", "a broker that is down and may register again", None),
        ActionKind::Fence => (
            "fencing a dead broker",
            "a broker that is down and whose session has not expired",
            None,
        ),
        ActionKind::Unfence => (
            "unfencing",
            "a running broker that is fenced and has caught up with the metadata",
            None,
        ),
        ActionKind::Move => {
            ("leadership move", "another active member of the ISR", Some(Budget::Moves))
        }
        ActionKind::Checkpoint => (
            "checkpoint",
            "a broker whose high watermark differs from its checkpoint",
            Some(Budget::Checkpoints),
        ),
        ActionKind::FenceRunning => {
            ("fencing a running broker", "a broker with a live session", Some(Budget::Fences))
        }
        ActionKind::ShutDown => {
            ("controlled shutdown", "a running broker that is active", Some(Budget::Shutdowns))
        }
        ActionKind::Stop => ("stop", "a broker in controlled shutdown that no longer leads", None),
        ActionKind::Reset => (
            "connection reset",
            "two running nodes with a message in flight between them",
            Some(Budget::Resets),
        ),
        ActionKind::Resend => ("ISR proposal retry", "a leader whose proposal was lost", None),
        ActionKind::ChangeMinIsr => (
            "min ISR change",
            "another valid value for min.insync.replicas",
            Some(Budget::MinIsrChanges),
        ),
        ActionKind::TimeOut => {
            ("timeout", "a delayed produce that cannot complete yet", Some(Budget::Timeouts))
        }
        ActionKind::Truncate => {
            ("truncation", "a follower that has learned where its log diverges", None)
        }
        ActionKind::Tick => ("ISR shrink task", "an exact clock, and a leader", None),
        ActionKind::ClockJump => ("clock jump", "an exact clock", Some(Budget::ClockJumps)),
        ActionKind::ClockSetback => {
            ("clock setback", "an exact clock", Some(Budget::ClockSetbacks))
        }
        ActionKind::DeleteRecords => (
            "deletion",
            "a leader with committed records that it may delete",
            Some(Budget::Deletions),
        ),
        ActionKind::ControllerFailover => (
            "controller failover",
            "no stale controller still running",
            Some(Budget::ControllerFailovers),
        ),
        ActionKind::AskOldController => (
            "ISR proposal to a stale controller",
            "a stale controller, and a proposal in flight",
            None,
        ),
        ActionKind::StepDown => ("controller step-down", "a stale controller", None),
        ActionKind::Flush => (
            "flush",
            "a running broker with records and no flush in progress",
            Some(Budget::Flushes),
        ),
        ActionKind::Reassign => {
            ("reassignment", "another set of brokers to move to", Some(Budget::Reassignments))
        }
        ActionKind::Send => {
            ("idempotent send", "a running broker that believes it leads", Some(Budget::Sends))
        }
        ActionKind::ElectByLogs => {
            ("election by logs", "an empty ISR and ELR, and a report from every replica", None)
        }
        ActionKind::CompleteReassignment => (
            "end of a reassignment",
            "a target in sync, whose replicas all know that they must flush",
            None,
        ),
        ActionKind::AlterDisk => {
            ("wrong disk", "a crashed broker, and a budget of wrong disks", None)
        }
        ActionKind::Object => ("objection", "a replica that objects, under klog", None),
        ActionKind::ReportRecords => {
            ("report of records", "a leader's first committed record, under klog", None)
        }
        ActionKind::BeginEpoch => ("start of an epoch", "an elected broker, under klog", None),
        ActionKind::Snapshot => {
            ("snapshot", "a record that may be removed, and a budget of wrong disks", None)
        }
        ActionKind::RollBack => {
            ("rollback", "a broker that is down, and a budget of wrong disks", None)
        }
        ActionKind::ForceElection => {
            ("forced election", "no leader, a reported log, and a budget of forced elections", None)
        }
    }
}

#[cfg(test)]
mod tests {
    use klog_search::scenario::scenarios;

    use super::*;
    use klog_verify::paths::model::ModelSide;
    use klog_verify::paths::navigator::{CachingNavigator, Navigator as _};

    #[test]
    fn each_precondition_names_the_budget_of_its_action() {
        let mut seen = [false; ActionKind::ALL.len()];
        for scenario in scenarios() {
            let side = ModelSide::new("klog", scenario.name, scenario.bounds).expect("rules");
            let navigator = CachingNavigator::new(side);
            let mut path = Vec::new();
            for _ in 0..30 {
                let next = navigator.next(&path);
                for action in next.iter().map(|next| next.step.action) {
                    seen[action.kind_index()] = true;
                    let (_, _, budget) = precondition(ActionKind::of(action));
                    assert_eq!(budget, Budget::spent_by(action), "{action}");
                }
                // Pick a different successor at each depth, so that the path covers many kinds of
                // action.
                let Some(chosen) = next.get(path.len() % next.len().max(1)) else { break };
                path.push(StepCode::of(chosen.step.action));
            }
        }

        // The paths have met enough kinds of action for the test to mean something.
        assert!(seen.iter().filter(|seen| **seen).count() > 20, "{seen:?}");
    }
}
