//! The debugger's tools, which a button in the header opens: find, watch, map and the invariants.

use klog_lang::Watch;
use klog_show::lanes::without_copy;
use klog_show::scene::Scene;
use klog_trace::ClusterView;
use klog_trace::property::{Property, violations};
use klog_verify::account::cause::Cause;
use klog_verify::paths::link::StepCode;
use klog_verify::paths::navigator::{Position, Successor};
use maud::{Markup, html};

use super::next;
use crate::query::{FIND_EXAMPLE, MAX_STATES, PageState, WATCH_EXAMPLE};

/// The fields by which the map of reachable states is grouped if there are no watch expressions.
const DEFAULT_MAP_KEY: [&str; 2] = ["controller.leader", "controller.isr"];

const MAX_MAP_GROUPS: usize = 100;

pub fn tools(page: &PageState, here: &Position, next: &[Successor]) -> Markup {
    let file = |route: &str| page.address().replacen("/?", &format!("/{route}?"), 1);
    let has_skipped = page.navigator.follow(&page.path, 0).first_skipped.is_some();
    html! {
        div #tools popover {
            div.tool {
                input name="find" type="search" aria-label="find a state"
                    placeholder=(FIND_EXAMPLE) value=(page.search_text);
                button name="along" value="any" { "Find the nearest" }
                button name="along" value="way" { "Next on this path" }
            }
            // The open tools cover the panel, which has the same note.
            div { @if let Some(note) = &page.note { pre.reply role="status" { (note) } } }
            div.tool {
                input name="watch" type="search" aria-label="watch values"
                    placeholder=(WATCH_EXAMPLE) value=(page.watched_text());
                button name="watching" value="on" { "Watch" }
                @if !page.watched.is_empty() { button name="watching" value="off" { "Stop" } }
            }
            (watched(page, here.depth - here.recent.len(), &here.states()))
            div.tool {
                button name="go" value="failing" data-key="failing" { "First violation" }
                button name="go" value="mendable" data-key="recoverable"
                    title="The last state on this path from which the partition can fully recover" {
                    "Point of no return"
                }
                button name="go" value="shortest" { "Shortest loss" }
                button name="map" value="on" data-key="map" { "Map" }
                @if page.with.is_some() {
                    button name="compare" value="off" data-key="compare" { "Stop comparing" }
                } @else {
                    button name="compare" value=(page.compare_with) data-key="compare" {
                        "Compare with " (page.compare_with)
                    }
                }
                // A saved trace has a new fingerprint, which would hide that the file was altered.
                @if page.notice().is_some() && page.follows_whole_story() {
                    button disabled { "Save as trace: not for an altered file" }
                } @else {
                    a href=(file("trace")) download="trace.jsonl" {
                        "Save as trace" @if has_skipped { ", without the skipped steps" }
                    }
                }
                a href=(file("sequence.svg")) download="sequence.svg" { "Save as SVG diagram" }
            }
            div { @if page.show_map { (map(page)) } }
            (properties(&here.scene))
            details.twin { summary { "This state as text" } pre { (here.scene.text()) } }
            (next::details(page, here, next))
            (shortcuts())
        }
    }
}

fn shortcuts() -> Markup {
    let shortcuts = [
        ("s", "show the loss"),
        ("p, Space", "play or pause"),
        ("← →, h l, b", "step back, step forward"),
        ("Home, End", "go to the first or the last step"),
        ("↑ ↓, k j", "select an enabled step"),
        ("Enter", "take the selected step"),
        ("e", "edit the rule"),
        ("n", "go to the last state before the point of no return"),
        (".", "go to the first violation"),
        ("m", "map the reachable states"),
        ("c", "toggle the comparison"),
        ("/", "find a state"),
        ("y", "copy the link"),
        ("?", "this list"),
    ];
    html! {
        details #keys {
            summary { "Keyboard shortcuts" }
            dl { @for (key, effect) in shortcuts { dt { kbd { (key) } } dd { (effect) } } }
        }
    }
}

/// Renders the watched values after each recent step.
fn watched(page: &PageState, first: usize, states: &[ClusterView]) -> Markup {
    html! {
        @if !page.watched.is_empty() {
            div.watched tabindex="0" {
                table {
                    tr { th { "after" } @for watch in &page.watched { th { (watch) } } }
                    @for (step, view) in (first..).zip(states) {
                        tr {
                            th { (step) }
                            @for watch in &page.watched { td { (watch.value(view)) } }
                        }
                    }
                }
            }
        }
    }
}

/// Renders the reachable states as a table of groups, each with a button that goes to its nearest
/// state.
fn map(page: &PageState) -> Markup {
    let default = || DEFAULT_MAP_KEY.map(|path| Watch::parse(path).expect("a path")).to_vec();
    let grouped_by = if page.watched.is_empty() { default() } else { page.watched.clone() };
    let key =
        |view: &ClusterView| grouped_by.iter().map(|watch| watch.value(view).to_string()).collect();
    let map = page.navigator.map(page.here(), MAX_STATES, &key);
    let states: usize = map.groups.iter().map(|group| group.states).sum();
    html! {
        section.map aria-label="map" {
            h2 {
                @if map.is_bounded { "The nearest " (states) " reachable states" }
                @else { "All " (states) " reachable states, including this one" }
                ", in " (map.groups.len()) " groups"
            }
            p.quiet {
                "Grouped by the watched values. The last column lists the groups one step away."
                @if map.groups.len() > MAX_MAP_GROUPS {
                    " Only the nearest " (MAX_MAP_GROUPS) " are listed: watch fewer values."
                }
            }
            div.watched tabindex="0" {
                table {
                    tr {
                        th { "group" }
                        @for watch in &grouped_by { th { (watch) } }
                        th { "states" } th { "with a violation" } th { "leads to" }
                    }
                    @for (number, group) in (1..).zip(&map.groups).take(MAX_MAP_GROUPS) {
                        tr {
                            th { @if group.path.is_empty() { "1, here" } @else {
                                button name="take" value=(StepCode::encode(&group.path))
                                    aria-label={ "go to the nearest state of group " (number) } {
                                    (number)
                                }
                            } }
                            @for value in &group.key { td { (value) } }
                            td { (group.states) }
                            td { @if group.violating > 0 { "✗ " (group.violating) } }
                            td {
                                @for (index, to) in group.to.iter().enumerate() {
                                    @if index > 0 { ", " }
                                    (to + 1)
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Shows which properties hold in the current state, and why the others do not.
fn properties(scene: &Scene) -> Markup {
    let Scene { view, history, .. } = scene;
    let violated: Vec<_> = violations(view).collect();
    let cause = history.losses().find_map(|(loss, record)| Cause::of(loss, record, view));
    let is_outside = view.ghost.outside_claim();
    let total = Property::invariants().count();
    html! {
        details.properties {
            summary {
                @if !violated.is_empty() { (violated.len()) " of " (total) " invariants violated" }
                @else if let Some(cause) = cause {
                    "No invariant covers this loss (" (cause.name()) ")"
                }
                @else if without_copy(view, history).is_some() {
                    "No invariant is violated until a leader lacks the record"
                }
                @else if is_outside {
                    "The invariants leave out the records that are outside the guarantee"
                }
                @else { "✓ All " (total) " invariants hold here" }
            }
            dl {
                @for (id, reason) in &violated { dt.violated { "✗ " (id) } dd { (reason) } }
                @for property in Property::invariants() {
                    @let id = property.id();
                    @if violated.iter().all(|(broken, _)| *broken != id) {
                        dt { "✓ " (id) }
                        dd {
                            (property.sentence())
                            @if is_outside && property.within_claim_only() {
                                "; except for a record outside the guarantee"
                            }
                        }
                    }
                }
            }
        }
    }
}
