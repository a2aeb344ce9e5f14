//! Draws the cluster with a menu on each broker. The menu offers the enabled steps, and explains
//! why a crash, restart or power loss is disabled.

use klog_show::lanes::svg::{Drawing, Options};
use klog_show::narrator::narrate;
use klog_show::scene::node_of;
use klog_show::text;
use klog_trace::action::Node;
use klog_trace::bounds::Budget;
use klog_trace::{Action, World as _};
use klog_verify::paths::link::StepCode;
use klog_verify::paths::navigator::{Position, Successor};
use maud::{Markup, PreEscaped, html};

use super::next::warning;
use crate::free::Obstacles;
use crate::query::PageState;

/// Draws the cluster. An invisible button over each broker's row opens a popover, which needs no
/// script.
pub fn picture(page: &PageState, here: &Position, next: &[Successor]) -> Markup {
    let before = page.navigator.follow(page.here(), 1).before;
    let options = Options::of_step((page.at > 0).then_some(&before), page.navigator.bounds());
    let Drawing { svg, shape, rows } = Drawing::of(&here.scene, options);

    html! {
        div.picture style={ "--shape:" (shape) } {
            (PreEscaped(svg))
            @for (node, (top, height)) in (1..).zip(rows) {
                @let id = format!("broker-{node}");
                @let badge = badge(&page.obstacles, node);
                button.broker.paused[badge.is_some()] type="button" popovertarget=(id)
                    aria-label={
                        @if let Some(badge) = &badge { (badge) "; " }
                        "what can happen to b" (node) " now"
                    }
                    style=(format!("top:{top:.1}%;height:{height:.1}%")) {
                    @if let Some(badge) = &badge { b { (badge) } }
                }
                div.offers id=(id) popover { (menu(page, here, next, node)) }
            }
        }
    }
}

/// Says what the user has put in a broker's way in free play.
fn badge(obstacles: &Obstacles, broker: Node) -> Option<String> {
    if obstacles.paused.contains(&broker) {
        return Some("paused".to_owned());
    }
    let cut = obstacles.cut.iter().filter(|link| link.high == broker);
    let others: Vec<String> = cut.map(|link| text::node(link.low)).collect();
    if others.is_empty() {
        return None;
    }
    Some(format!("cut from {}", others.join(", ")))
}

fn menu(page: &PageState, here: &Position, next: &[Successor], node: Node) -> Markup {
    let mut steps: Vec<&Successor> =
        next.iter().filter(|successor| concerns(successor.step.action, node)).collect();
    steps.retain(|successor| page.obstacles.against(successor.step.action).is_none());
    // Crashes, power losses and restarts come first.
    steps.sort_by_key(|successor| label(successor.step.action).is_none());

    let is_offered =
        |name| steps.iter().any(|successor| label(successor.step.action) == Some(name));
    let is_up = here.scene.view.is_up(node);
    let expected = [if is_up { CRASH } else { RESTART }, POWER_LOSS];

    html! {
        b { @if steps.is_empty() { "Nothing" } @else { "What" } " can happen to b" (node) " now" }
        @for next in &steps {
            button name="take" value=(StepCode::of(next.step.action)) {
                @if let Some(label) = label(next.step.action) { b { (label) ":" } " " }
                (narrate(&here.scene, &next.step))
                (warning(next))
            }
        }
        (other_power_losses(page, next, node))
        @for name in expected.into_iter().filter(|name| !is_offered(name)) {
            small { "No " (name.to_lowercase()) ": " (obstacle(page, here, next, node, name)) "." }
        }
    }
}

/// Offers the power losses of a long log that are too many to narrate.
fn other_power_losses(page: &PageState, next: &[Successor], node: Node) -> Markup {
    let unlisted = |action: Action| match action {
        Action::PowerLoss { broker, keep } if broker == node => {
            next.iter().all(|listed| listed.step.action != action).then_some((keep, action))
        }
        _ => None,
    };
    let others: Vec<_> =
        page.navigator.enabled(page.here()).into_iter().filter_map(unlisted).collect();

    html! {
        @if !others.is_empty() {
            details.keeps {
                summary { "A power loss that keeps only this many records…" }
                @for (keep, action) in others {
                    button name="take" value=(StepCode::of(action)) { (keep) }
                }
            }
        }
    }
}

const CRASH: &str = "Crash";
const POWER_LOSS: &str = "Power loss";
const RESTART: &str = "Restart";

/// Returns a label if the action is a crash, a power loss or a restart. Users look for these steps
/// most often.
fn label(action: Action) -> Option<&'static str> {
    match action {
        Action::Crash { .. } => Some(CRASH),
        Action::PowerLoss { .. } => Some(POWER_LOSS),
        Action::Restart { .. } => Some(RESTART),
        _ => None,
    }
}

/// Whether the step happens at this broker, or is a controller action that targets this broker.
fn concerns(action: Action, node: Node) -> bool {
    match action {
        Action::Fence { broker }
        | Action::FenceRunning { broker }
        | Action::Unfence { broker }
        | Action::ShutDown { broker }
        | Action::Move { to: broker } => broker == node,
        Action::Reset { one, other } => one == node || other == node,
        _ => node_of(action) == node,
    }
}

/// Explains why the step with this label is not enabled.
fn obstacle(
    page: &PageState,
    here: &Position,
    next: &[Successor],
    node: Node,
    label: &str,
) -> String {
    let in_the_way = page.obstacles.against(Action::Restart { broker: node });
    if let Some(why) = in_the_way.filter(|_| label == RESTART) {
        return format!("it cannot register while {why}");
    }

    let can_fence =
        next.iter().any(|successor| successor.step.action == Action::Fence { broker: node });
    let budget = match label {
        RESTART if can_fence => return "the controller has to fence it first".to_owned(),
        RESTART if !next.is_empty() => return "the controller does not let it register".to_owned(),
        RESTART => return "no step is enabled within this scenario's bounds".to_owned(),
        CRASH => Budget::Crashes,
        _ => Budget::PowerLosses,
    };

    match page.navigator.bounds().budget(budget) {
        0 => "this scenario allows none, but free play does".to_owned(),
        allowed if !here.left.has(budget) => {
            format!("this scenario allows {allowed}, and that budget is spent")
        }
        _ if next.is_empty() => "no step is enabled within this scenario's bounds".to_owned(),
        _ => "it has lost power already, or has stopped cleanly".to_owned(),
    }
}
