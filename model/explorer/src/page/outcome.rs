//! Says how things stand: how the path ends or, before that, what is lost and what is at risk.

use klog_model::{KLOG, PLAIN};
use klog_show::account::with_code;
use klog_show::ending::Ending;
use klog_show::lanes::without_copy;
use klog_show::scene::Scene;
use klog_show::text::capitalized;
use klog_trace::property::violations;
use klog_verify::account::blame::Blame;
use klog_verify::account::conclusion::Conclusion;
use klog_verify::account::{of_incidents, violation};
use maud::{Markup, html};

use super::compare_button;
use crate::query::PageState;

pub fn outcome(page: &PageState, scene: &Scene) -> Markup {
    let main = if page.has_ended() {
        Some(concluded(page, scene, page.conclusion()))
    } else if page.is_free_play() {
        worst_in_free_play(page, scene).or_else(|| alarm(scene))
    } else {
        let incidents = scene.history.incidents();
        let so_far = Conclusion::of_incidents(page.navigator.as_ref(), page.here(), &incidents);
        so_far.map(|so_far| concluded(page, scene, &so_far)).or_else(|| alarm(scene))
    };
    let gap = page.followed_story().and_then(|story| story.gap.as_ref());
    let is_at_an_end = page.at == 0 || page.at == page.path.len();

    html! {
        @if let Some(main) = main { (main) }
        @if let Some(gap) = gap.filter(|_| is_at_an_end) {
            p.evidence { (with_code(&gap.evidence())) }
        }
    }
}

fn concluded(page: &PageState, scene: &Scene, conclusion: &Conclusion) -> Markup {
    let story = page.followed_story();
    let Ending::Bad(account) = &conclusion.ending else {
        let moral =
            story.filter(|story| story.path == page.path).and_then(|it| it.moral.as_deref());
        return conclusion.ending.html(&scene.history, moral);
    };

    // Offer a comparison with a protocol that avoids this ending: the story's choice or, if a fault
    // is to blame, the correct rules.
    let other = match conclusion.blame {
        _ if page.with.is_some() => None,
        _ if story.is_some() => Some(page.compare_with.as_str()),
        Some(Blame::Rules(_)) if page.navigator.rule_set().has_safeguards() => Some(KLOG),
        Some(Blame::Rules(_)) => Some(PLAIN),
        _ => None,
    };
    account.html(&html! { @if let Some(other) = other { p { (compare_button(other)) } } })
}

/// Free play goes on after a loss, and finding its cause again in each step would be slow. So it
/// explains only the worst incident, and cuts the path after the last one.
fn worst_in_free_play(page: &PageState, Scene { view, history, .. }: &Scene) -> Option<Markup> {
    // Each incident comes with the number of its step, and the worst is first.
    let incidents = history.incidents();
    let last = incidents.iter().map(|(step, _)| *step).max()?;

    let blame = |incident| page.navigator.blame(&page.path[..last], incident);
    Some(of_incidents((view, history), &incidents[..1], &blame, &|_| None)?.html(&html! {}))
}

/// A record without a copy, or else the first violated invariant.
fn alarm(Scene { view, history, .. }: &Scene) -> Option<Markup> {
    if let Some(alarm) = without_copy(view, history) {
        return Some(html! { p.violated { strong { "✗ " (capitalized(&alarm)) "." } } });
    }

    let (property, reason) = violations(view).next()?;
    let (stake, what) = violation::meaning(reason, view);
    let stake = capitalized(&stake.to_lowercase());
    Some(html! { p.violated title=(property) { strong { "✗ " (stake) ":" } " " (what) "." } })
}
