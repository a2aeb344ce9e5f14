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
    let rows = disabled.map(|kind| (kind.label(), requirement(scope, here, kind)));

    html! {
        details {
            summary { "Disabled steps, and what each requires" }
            dl { @for (name, why) in rows { dt { (name) } dd { (why) } } }
        }
    }
}

/// Says what a disabled action requires: more of its budget if that is spent, and otherwise its
/// precondition.
fn requirement(scope: &Scope, here: &Position, kind: ActionKind) -> String {
    let precondition = kind.precondition();
    let Some(budget) = kind.budget() else { return precondition.to_owned() };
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
