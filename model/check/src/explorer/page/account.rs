//! Shows the account of a loss, divergence or stall, with a button that compares the fix.

use klog_protocol::PLAIN;
use klog_show::scene::Scene;
use maud::{Markup, html};

use super::compare_button;
use crate::account::blame::Blame;
use crate::account::tell;
use crate::explorer::query::PageState;

/// Renders nothing if the state has no loss, divergence or stall.
pub fn account(page: &PageState, scene: &Scene) -> Markup {
    let (harms, blame) = (page.harms(scene), |harm| page.navigator.blame(page.here(), harm));
    let on_return = |harm| page.navigator.on_return(page.here(), harm);
    let Some(account) = tell((&scene.view, &scene.history), &harms, &blame, &on_return) else {
        return html! {};
    };
    let other = match blame(harms[0].1) {
        _ if page.with.is_some() => None,
        _ if page.told().is_some() => Some(page.compare_with.as_str()),
        Blame::Rules(_) => Some(PLAIN),
        _ => None,
    };
    account.html(&html! { @if let Some(other) = other { p { (compare_button(other)) } } })
}
