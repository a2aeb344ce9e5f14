//! Free play: the cluster takes its own steps, while the user kills, pauses and restarts brokers.
//!
//! A pause is no step of the model. The steps of a paused broker are just not chosen.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use klog_show::history::{Fate, Removal};
use klog_show::scene::{Scene, node_of};
use klog_terms::action::Node;
use klog_terms::bounds::{Bounds, Budget};
use klog_terms::{Acks, Action, ClusterView, Message, Step, World as _};

use super::navigator::Successor;

pub const SCENARIO: &str = "free-play";
pub const SENTENCE: &str = "the cluster runs by itself, and you break it";

/// The most failures of each kind. It is as many as the command line allows.
pub const PLENTY: u8 = 20;
/// More would not fit on a phone.
pub const RECORDS: u8 = 6;

pub type Paused = BTreeSet<Node>;

pub fn bounds() -> Bounds {
    Bounds {
        brokers: 3,
        min_isr: 2,
        records: RECORDS,
        acks: vec![Acks::All],
        crashes: PLENTY,
        power_losses: PLENTY,
        fences: PLENTY,
        ..Bounds::NOTHING
    }
}

/// Returns the step that the cluster takes by itself, or `None` if it is idle.
pub fn automatic(scene: &Scene, next: &[Successor], paused: &Paused) -> Option<Action> {
    let changing = next.iter().filter(|next| next.same_as.is_none()).map(|next| &next.step);
    let running = changing.filter(|step| !paused.contains(&node_of(step.action)));
    running
        .filter_map(|step| Some((urgency(scene, step, paused)?, step.action)))
        .min()
        .map(|(_, action)| action)
}

/// Returns the follower that has just truncated an acknowledged record, if it can be elected and
/// is about to fetch the record again. That moment is too short for a person, so the page waits.
pub fn exposed_follower(Scene { view, history, .. }: &Scene, paused: &Paused) -> Option<Node> {
    let (step, follower) = history.last?;
    let image = &view.controller.image;
    let leader = image.leader.filter(|leader| view.is_up(*leader) && !paused.contains(leader))?;
    let is_candidate = image.isr.contains(&follower) || image.elr.contains(&follower);
    let is_exposed = |fate: &Fate| {
        fate.acknowledged.is_some()
            && fate.copy_on(leader).is_some_and(|copy| copy.gone.is_none())
            && fate.copy_on(follower).and_then(|copy| copy.gone) == Some((step, Removal::Truncated))
    };
    (is_candidate && history.fates().iter().any(is_exposed)).then_some(follower)
}

/// The order in which time would bring steps about: a message is fast, and a session takes long to
/// expire.
///
/// The followers fetch in rounds, and the producer has its next record ready for each round. So, as
/// on a busy partition, the follower that fetches first is always one high watermark behind.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    Local,
    Control,
    Unfence,
    Produce,
    Replicate { leo: usize, is_response: bool, follower: Reverse<Node> },
    FenceDead { order_of_death: usize },
    FencePaused,
}

/// Returns `None` for a step that the cluster does not take by itself now.
fn urgency(Scene { view, history, .. }: &Scene, step: &Step, paused: &Paused) -> Option<Urgency> {
    let replicate = |follower, is_response| Urgency::Replicate {
        leo: view.log(follower).len(),
        is_response,
        follower: Reverse(follower),
    };
    match step.action {
        Action::ApplyMetadata { .. } | Action::Verdict { .. } => Some(Urgency::Local),
        Action::DeliverFetch { from, .. } => {
            (!paused.contains(&from) && !is_long_poll(step)).then(|| replicate(from, false))
        }
        Action::DeliverFetchAnswer { from, to } => view.is_up(from).then(|| replicate(to, true)),
        Action::Unfence { broker } => (!paused.contains(&broker)).then_some(Urgency::Unfence),
        Action::Fence { broker } => {
            let order_of_death = history.down.iter().position(|dead| *dead == broker)?;
            Some(Urgency::FenceDead { order_of_death })
        }
        Action::Produce { broker, .. } => is_ready(view, broker).then_some(Urgency::Produce),
        Action::FenceRunning { broker } => paused.contains(&broker).then_some(Urgency::FencePaused),
        Action::Restart { .. } => None,
        action => Budget::spent_by(action).is_none().then_some(Urgency::Control),
    }
}

/// Whether the whole ISR has the producer's last record, and the leader would accept the next.
fn is_ready(view: &ClusterView, leader: Node) -> bool {
    let image = &view.controller.image;
    view.leads_now(leader)
        && image.isr.len() >= image.min_isr.into()
        && image.isr.iter().all(|member| view.log(*member).len() >= view.log(leader).len())
}

/// Whether a fetch tells the leader nothing and finds no record. It then waits for one.
fn is_long_poll(step: &Step) -> bool {
    let [response] = &step.sent[..] else { return false };
    let Message::FetchAnswer { error: 0, diverging: None, records, .. } = &*response.message else {
        return false;
    };
    step.brokers.is_empty() && records.is_empty()
}
