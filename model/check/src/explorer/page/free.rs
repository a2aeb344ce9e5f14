//! The controls of free play: three buttons for each broker, and the choice of truncation rule.

use klog_model::open::protocol::Protocol;
use klog_trace::open::action::Node;
use klog_trace::open::{Action, ClusterView, World as _};
use maud::{Markup, html};

use crate::explorer::free::{PLENTY, RECORDS, SCENARIO, automatic};
use crate::explorer::link::StepCode;
use crate::explorer::models::protocol_spec;
use crate::explorer::navigator::Successor;
use crate::explorer::query::{PageState, percent_encode};
use crate::question::{with_epochs, without_epochs};

/// Returns the address of a new game under these rules.
pub fn address(protocol: &Protocol) -> String {
    format!("/?of={SCENARIO}&rules={}", percent_encode(&protocol_spec(protocol)))
}

pub fn controls(page: &PageState, view: &ClusterView, next: &[Successor]) -> Markup {
    html! { div.free { @for node in view.nodes() { (buttons(page, view, next, node)) } } }
}

pub fn hint(page: &PageState, view: &ClusterView, next: &[Successor]) -> Markup {
    let is_idle = page.at == page.path.len() && automatic(view, next, &page.paused).is_none();
    html! {
        p.hint data-idle[is_idle] {
            @if is_idle {
                b { "Nothing more happens by itself. " }
                "A game has " (RECORDS) " records, and up to " (PLENTY) " failures of each kind. "
            }
            "Start again " a href=(address(&with_epochs())) { "with epochs" }
            " or " a href=(address(&without_epochs())) { "without epochs" }
            ". To lose a record without them, wait for an acknowledgement. Kill b3 and then b2, "
            "and wait until each is fenced. Restart b2, and at once pause b1."
        }
    }
}

fn buttons(page: &PageState, view: &ClusterView, next: &[Successor], broker: Node) -> Markup {
    let enabled = || next.iter().map(|next| next.step.action);
    let only =
        |wanted: Action| enabled().find(|action| *action == wanted).map(|action| vec![action]);
    let (fence, restart) = (Action::Fence { broker }, Action::Restart { broker });
    // A broker may register again only once its old session has ended.
    let restart = only(restart).or_else(|| only(fence).map(|_| vec![fence, restart]));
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
