//! What a page is saved as: one HTML file, a trace, or a sequence diagram. Each has the whole path.

use klog_show::export::html::{picture, report};
use klog_show::sequence::titled;
use klog_trace::Trace;
use klog_verify::annotation::{Finding, Replay};
use klog_verify::paths::comparison::{Comparison, Difference};

use super::sides::sides;
use crate::query::PageState;

pub fn trace(page: &PageState) -> Trace {
    let confirmed = page.violated.as_ref().and_then(|_| page.conclusion().confirmed.as_deref());
    page.navigator.record(&page.path, confirmed)
}

pub fn sequence(page: &PageState) -> String {
    let title: Vec<String> = [finding(page).title].into_iter().chain(page.notice()).collect();
    titled(&page.navigator.narration(&page.path, usize::MAX), &title.join(". "))
}

pub fn html(page: &PageState) -> String {
    let navigator = page.navigator.as_ref();
    let trace = trace(page);
    let link = format!("Run `check explore`, and open `http://127.0.0.1:3000{}`.", page.address());

    let replay = Replay { navigator, path: &page.path, focus: Some(page.focus) };
    let mut annotated = replay.annotate(&trace, finding(page), vec![("Go on", link)]);
    annotated.opens_at = page.at;
    annotated.notice = page.notice();

    if let Some(other) = page.with.as_deref() {
        let both = [navigator, other];
        let whole = Difference::of(both, &page.path);
        let after = |step: usize| {
            let path = &page.path[..step];
            let difference =
                if step < whole.last_step() { Difference::of(both, path) } else { whole.clone() };
            let comparison = Comparison::with(difference, both, path);
            sides(page, other, &comparison, step, &picture(&annotated, step))
        };
        annotated.compared = (0..=page.path.len()).map(after).collect();
    }
    report(&[annotated])
}

fn finding(page: &PageState) -> Finding {
    Finding::from_conclusion(page.conclusion().clone(), &page.rules, page.path.len())
}
