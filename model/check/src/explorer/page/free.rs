//! The controls of free play: three buttons for each broker, and the choice of truncation rule.

use klog_protocol::Protocol;
use klog_show::scene::Scene;
use klog_terms::action::Node;
use klog_terms::{Action, World as _};
use maud::{Markup, html};

use crate::explorer::free::{PLENTY, RECORDS, SCENARIO, automatic, exposed_follower};
use crate::explorer::link::StepCode;
use crate::explorer::models::protocol_spec;
use crate::explorer::navigator::Successor;
use crate::explorer::query::{PageState, percent_encode};
use crate::question::{with_epochs, without_epochs};

/// Returns the address of a new game under these rules.
pub fn address(protocol: &Protocol) -> String {
    format!("/?of={SCENARIO}&rules={}", percent_encode(&protocol_spec(protocol)))
}

pub fn controls(page: &PageState, scene: &Scene, next: &[Successor]) -> Markup {
    html! {
        div.free {
            @for node in scene.view.nodes() { (buttons(page, scene, next, node)) }
            (hint(page, scene, next))
        }
    }
}

fn hint(page: &PageState, scene: &Scene, next: &[Successor]) -> Markup {
    let is_live = page.at == page.path.len();
    let is_idle = is_live && automatic(scene, next, &page.paused).is_none();
    let exposed = exposed_follower(scene, &page.paused).filter(|_| is_live);
    html! {
        p.hint data-idle[is_idle] {
            @if let Some((follower, leader)) = exposed.zip(scene.view.controller.image.leader) {
                b data-waits {
                    "Time stands still: b" (follower) " has truncated an acknowledged record. "
                    "Kill the leader b" (leader) ", or press play and b" (follower)
                    " fetches it again. "
                }
            } @else if !scene.history.has_grave_harm() {
                span {
                    "To lose a record without epochs, wait for an acknowledgement. "
                    b { "Kill b1, and then b2. " }
                }
            }
            small {
                "Start again " a href=(address(&with_epochs())) { "with epochs" }
                " or " a href=(address(&without_epochs())) { "without epochs" } ". "
                @if is_idle {
                    b { "Nothing more happens by itself. " }
                    "A fetch waits for a new record. A game has " (RECORDS) " records, and up to "
                    (PLENTY) " failures of each kind."
                }
            }
        }
    }
}

fn buttons(page: &PageState, scene: &Scene, next: &[Successor], broker: Node) -> Markup {
    let view = &scene.view;
    let enabled = || next.iter().map(|next| next.step.action);
    let only =
        |wanted: Action| enabled().find(|action| *action == wanted).map(|action| vec![action]);
    // A broker may register again only once its old session has ended, and sessions end in the
    // order in which their brokers died.
    let earlier = scene.history.down.iter().take_while(|dead| **dead != broker);
    let earlier = earlier.filter_map(|&broker| only(Action::Fence { broker })).flatten();
    let restart = Action::Restart { broker };
    let restart = only(restart).or_else(|| {
        Some(earlier.chain(only(Action::Fence { broker })?).chain([restart]).collect())
    });
    let is_cut =
        |action: &Action| matches!(action, Action::PowerLoss { broker: own, .. } if *own == broker);
    let power_loss = enabled().filter(is_cut).min().map(|action| vec![action]);
    let first = if view.is_up(broker) {
        ("Kill", only(Action::Crash { broker }))
    } else {
        ("Restart", restart)
    };
    let is_paused = page.paused.contains(&broker);
    let pause = if is_paused { "Resume" } else { "Pause" };
    html! {
        div {
            b { "b" (broker) }
            @for (label, actions) in [first, ("Cut power", power_loss)] {
                @let codes = actions.into_iter().flatten().map(StepCode::of).collect::<Vec<_>>();
                button name="take" value=(StepCode::encode(&codes)) disabled[codes.is_empty()]
                    aria-label={ (label) " b" (broker) } { (label) }
            }
            button.paused[is_paused] name="pause" value=(broker) disabled[!view.is_up(broker)]
                aria-label={ (pause) " b" (broker) } { (pause) }
        }
    }
}
