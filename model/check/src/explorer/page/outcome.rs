//! Says how things stand: what is lost and why, what is at risk, or that the story ends well.

use klog_model::PLAIN;
use klog_show::account::with_code;
use klog_show::lanes::without_copy;
use klog_show::scene::Scene;
use klog_show::text::capitalized;
use klog_show::workbench;
use klog_trace::property::violations;
use maud::{Markup, html};

use super::compare_button;
use crate::account::blame::Blame;
use crate::account::{of_incidents, violation};
use crate::explorer::query::PageState;

pub fn outcome(page: &PageState, scene: &Scene) -> Markup {
    let main = account(page, scene).or_else(|| alarm(scene)).or_else(|| good_ending(page, scene));
    let gap = page.followed_story().and_then(|story| story.gap.as_ref());
    let is_at_an_end = page.at == 0 || page.at == page.path.len();

    html! {
        @if let Some(main) = main { (main) }
        @if let Some(gap) = gap.filter(|_| is_at_an_end) {
            p.evidence { (with_code(&gap.evidence())) }
        }
    }
}

/// The account of a loss, divergence or stall.
fn account(page: &PageState, scene: &Scene) -> Option<Markup> {
    // Each incident comes with the number of its step, and the worst is first.
    let incidents = page.incidents(scene);
    let last = incidents.iter().map(|(step, _)| *step).max()?;

    // Free play goes on after a loss, and finding its cause again in each step would be slow. So it
    // explains only the worst incident, and cuts the path after the last one.
    let path = if page.is_free_play() { &page.path[..last] } else { page.here() };
    let incidents = if page.is_free_play() { &incidents[..1] } else { &incidents[..] };

    let blame = |incident| page.navigator.blame(path, incident);
    // Says what the brokers that are down would do with a lost record when they return.
    let on_return = |incident| {
        if page.is_free_play() { None } else { page.navigator.on_return(path, incident) }
    };
    let account = of_incidents((&scene.view, &scene.history), incidents, &blame, &on_return)?;

    // Offer a comparison with a protocol that avoids the worst incident: the story's choice or, if
    // a fault is to blame, `plain-isr`, which has the correct rules.
    let (_, worst) = incidents[0];
    let other = match blame(worst) {
        _ if page.with.is_some() || page.is_free_play() => None,
        _ if page.followed_story().is_some() => Some(page.compare_with.as_str()),
        Blame::Rules(_) => Some(PLAIN),
        _ => None,
    };
    Some(account.html(&html! { @if let Some(other) = other { p { (compare_button(other)) } } }))
}

/// A record without a copy, or else the first violated invariant.
fn alarm(Scene { view, .. }: &Scene) -> Option<Markup> {
    if let Some(alarm) = without_copy(view) {
        return Some(html! { p.violated { strong { "✗ " (capitalized(&alarm)) "." } } });
    }

    let (property, reason) = violations(view).next()?;
    let (stake, what) = violation::meaning(reason, view);
    let stake = capitalized(&stake.to_lowercase());
    Some(html! { p.violated title=(property) { strong { "✗ " (stake) ":" } " " (what) "." } })
}

/// Shown after the last step of a story or a trace, also under other rules.
fn good_ending(page: &PageState, scene: &Scene) -> Option<Markup> {
    let story = page.story.as_ref().filter(|story| story.path == page.here());
    let is_end_of_replay = page.was.is_some() && page.at == page.path.len() && page.at > 0;
    let moral = page.followed_story().and_then(|story| story.moral.as_deref());

    let has_ended = story.is_some() || is_end_of_replay && !page.is_free_play();
    has_ended.then(|| workbench::good_ending(&scene.history, moral))
}
