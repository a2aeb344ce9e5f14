//! The controls of free play: what the user can do to brokers and links, the consumer, and a hint.

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_show::history::History;
use klog_show::producer::ranges;
use klog_show::scene::Scene;
use klog_show::text::capitalized;
use klog_trace::action::Node;
use klog_trace::{Action, ClusterView, World as _};
use klog_verify::epochs::{with_epochs, without_epochs};
use klog_verify::names::protocol_spec;
use klog_verify::paths::link::StepCode;
use klog_verify::paths::navigator::{Position, Successor};
use maud::{Markup, html};

use crate::free::{Link, RECORDS, SCENARIO, automatic, dropping_reset, exposed_follower, is_spent};
use crate::query::{PageState, percent_encode};

/// Returns the address of a new game under these rules.
pub fn address(protocol: &Protocol) -> String {
    format!("/?of={SCENARIO}&rules={}", percent_encode(&protocol_spec(protocol)))
}

pub fn controls(page: &PageState, here: &Position, next: &[Successor]) -> Markup {
    let scene = &here.scene;
    html! {
        div.free {
            @for broker in scene.view.nodes() { (buttons(page, scene, next, broker)) }
            (links(page, scene, next))
            (consumer(&scene.history))
        }
    }
}

fn buttons(page: &PageState, scene: &Scene, next: &[Successor], broker: Node) -> Markup {
    let is_up = scene.view.is_up(broker);
    let enabled: Vec<Action> = next.iter().map(|next| next.step.action).collect();

    let crash = Action::Crash { broker };
    let unreachable = page.obstacles.against(Action::Restart { broker }).filter(|_| !is_up);
    let kill_or_restart = if is_up {
        ("Kill", Vec::from_iter(enabled.contains(&crash).then_some(crash)), "This round is over")
    } else if unreachable.is_some() {
        ("Restart", Vec::new(), "It cannot reach the controller")
    } else {
        ("Restart", restart(scene, &enabled, broker), "The controller does not let it register")
    };
    let is_power_loss = |action: &Action| match action {
        Action::PowerLoss { broker: victim, .. } => *victim == broker,
        _ => false,
    };
    // The least of these actions keeps the fewest records.
    let power_loss = Vec::from_iter(enabled.iter().copied().filter(is_power_loss).min());
    let cut_power = ("Cut power", power_loss, "It has no unflushed data left to lose");

    let is_paused = page.obstacles.paused.contains(&broker);
    let pause = if is_paused { "Resume" } else { "Pause" };
    html! {
        div.moves {
            b { "b" (broker) }
            @for (label, actions, why_not) in [kill_or_restart, cut_power] {
                @let codes: Vec<StepCode> = actions.into_iter().map(StepCode::of).collect();
                button name="take" value=(StepCode::encode(&codes)) disabled[codes.is_empty()]
                    title=[codes.is_empty().then_some(why_not)]
                    aria-label={ (label) " b" (broker) } { (label) }
            }
            button name="pause" value=(broker) disabled[!is_up] aria-pressed=(is_paused)
                title=[(!is_up).then_some("It is down")]
                aria-label={ (pause) " b" (broker) } { (pause) }
            @if let Some(why) = unreachable {
                small.wide { "b" (broker) " cannot register while " (why) "." }
            }
        }
    }
}

/// Returns the steps that restart a broker, or none if it cannot be restarted.
///
/// A broker may register again only once its old session has ended, and sessions end in the order
/// in which their brokers died.
fn restart(scene: &Scene, enabled: &[Action], broker: Node) -> Vec<Action> {
    let restart = Action::Restart { broker };
    if enabled.contains(&restart) {
        return vec![restart];
    }
    if !enabled.contains(&Action::Fence { broker }) {
        return Vec::new();
    }

    let earlier = scene.history.down.iter().copied().take_while(|dead| *dead != broker);
    let fences = earlier.chain([broker]).map(|broker| Action::Fence { broker });
    fences.filter(|fence| enabled.contains(fence)).chain([restart]).collect()
}

fn links(page: &PageState, scene: &Scene, next: &[Successor]) -> Markup {
    let is_idle = automatic(scene, next, &page.obstacles).is_none();
    let can_drop = !is_idle || dropping_reset(scene, next).is_some();
    let title = if can_drop {
        "Breaks the connection that carries the next response"
    } else {
        "The cluster is idle, and no response is on its way"
    };

    html! {
        div.links {
            b { "Cut a link" }
            button name="drop" value="on" disabled[!can_drop] title=(title) { "Drop a message" }
            @for link in Link::all(scene.view.brokers()) {
                @let is_cut = page.obstacles.cut.contains(&link);
                @let name = link.name();
                button name="link" value=(link) aria-pressed=(is_cut)
                    aria-label={ "Cut " (name) } { @if is_cut { "✂ " } (name) }
            }
        }
    }
}

/// The consumer reads each record as soon as a leader's high watermark passes it.
fn consumer(history: &History) -> Markup {
    let committed = history.records().iter().filter(|record| record.committed.is_some());
    let read: Vec<u8> = committed.map(|record| record.value).collect();
    let lost: Vec<u8> =
        read.iter().copied().filter(|value| history.loss_of(*value).is_some()).collect();

    html! {
        p.consumer {
            b { "The consumer" } " has read "
            @if read.is_empty() { "nothing yet" } @else { (ranges(&read)) }
            @if !lost.is_empty() { ", but would not find " s { (ranges(&lost)) } " again" }
            "."
        }
    }
}

pub fn hint(page: &PageState, here: &Position, next: &[Successor]) -> Markup {
    let scene = &here.scene;
    // The game is live unless the user has stepped back. `automatic` returns the step that the
    // cluster would take next, and `is_spent` says that the round is over.
    let is_live = page.at == page.path.len();
    let is_over = is_live && is_spent(here);
    let is_idle = is_live && !is_over && automatic(scene, next, &page.obstacles).is_none();
    let can_be_lost = is_live && !scene.history.has_grave_incident();
    // This follower has just truncated an acknowledged record, and could be elected without it.
    let exposed = exposed_follower(scene, &page.obstacles).filter(|_| can_be_lost);
    let leader = scene.view.controller.image.leader;

    html! {
        p.note.hint data-idle[is_idle] {
            @if is_over {
                b data-waits="round" {
                    "This round is over: the model counts only " (RECORDS) " records, or "
                    "failures of a kind. The next round begins with empty logs. "
                }
            } @else if let Some((follower, leader)) = exposed.zip(leader) {
                b data-waits {
                    "Time stands still: b" (follower) " has truncated an acknowledged record. "
                    "Kill the leader b" (leader) ", or press play and b" (follower)
                    " fetches it again. "
                }
            } @else if let Some((_, incident)) = scene.history.incidents().first() {
                b.harm { "✗ " (capitalized(&incident.to_string())) ". " }
            } @else {
                span { (recipe(page.navigator.protocol(), &scene.view)) " " }
            }
            @if is_idle { span { "Nothing happens until your next move. " } }
            span.quiet {
                "Start again " a href=(address(&with_epochs())) { "with epochs" }
                " or " a href=(address(&without_epochs())) { "without" } "."
            }
        }
    }
}

/// Says how to lose a record under these rules. A test follows each recipe.
fn recipe(protocol: &Protocol, view: &ClusterView) -> Markup {
    let has = |fault| protocol.faults.contains(&fault);
    let image = &view.controller.image;
    let is_as_at_start = image.leader == Some(1) && image.isr.len() == view.brokers.len();

    html! {
        @if has(Fault::TruncateToHw) && !is_as_at_start {
            "To lose a record without epochs, get all three into the ISR. "
            b { "Then kill the leader, and its successor." }
        } @else if has(Fault::TruncateToHw) {
            "To lose a record without epochs, wait for an acknowledgement. "
            b { "Kill b1, and then b2." }
        } @else if has(Fault::LastReplicaStanding) {
            "Without an ELR, one power loss can lose a record. "
            b { "Kill b2 and b3, then cut b1's power, and restart b1." }
        } @else {
            @if protocol.is_correct() { "No crash, pause or cut loses a record here. " }
            "To lose one, destroy every copy: "
            b { "cut the power of all three brokers, and restart them." }
        }
    }
}
