//! Free play: the cluster takes its own steps, while the user breaks brokers and links.
//!
//! A pause or a cut link is no step of the model. The steps that it prevents are just not chosen.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

use klog_show::history::{RecordHistory, Removal};
use klog_show::scene::{Scene, node_of};
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::bounds::{Bounds, Budget};
use klog_trace::{Acks, Action, ClusterView, Message, Step, World as _};
use klog_verify::paths::link::StepCode;
use klog_verify::paths::navigator::{Navigator, Position, Successor};

pub const SCENARIO: &str = "free-play";
pub const SENTENCE: &str = "the cluster runs by itself, and you break it";

/// The records of a round, and its failures of each kind. The model counts in single bytes, so a
/// game goes on with a new round before any count overflows.
pub const RECORDS: u8 = 99;
const PLENTY: u8 = 99;
const LAST_EPOCH: u8 = 200;

/// A running cluster sends a response within this many steps.
const STEPS_TO_A_RESPONSE: usize = 30;

/// The link between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    pub low: Node,
    pub high: Node,
}

impl Link {
    pub fn of(one: Node, other: Node) -> Self {
        Self { low: one.min(other), high: one.max(other) }
    }

    /// The links between brokers, and then those to the controller.
    pub fn all(brokers: Node) -> impl Iterator<Item = Self> {
        let from = move |low| (low + 1..=brokers).map(move |high| Self { low, high });
        (1..=brokers).chain([CONTROLLER]).flat_map(from)
    }

    /// As the page names it.
    pub fn name(self) -> String {
        match self.low {
            CONTROLLER => format!("b{}–controller", self.high),
            low => format!("b{low}–b{}", self.high),
        }
    }

    /// The link that a step needs.
    fn used_by(action: Action) -> Option<Self> {
        match action {
            Action::DeliverFetch { from, to, .. } | Action::DeliverFetchAnswer { from, to } => {
                Some(Self::of(from, to))
            }
            Action::DeliverAlterPartition { from: broker, .. }
            | Action::DeliverAlterPartitionAnswer { to: broker }
            | Action::ApplyMetadata { broker, .. }
            | Action::Restart { broker }
            | Action::Unfence { broker }
            | Action::Object { broker }
            | Action::ReportRecords { broker }
            | Action::BeginEpoch { broker } => Some(Self::of(CONTROLLER, broker)),
            _ => None,
        }
    }
}

/// As an address has it.
impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.low, self.high)
    }
}

/// What the user has put in the cluster's way.
#[derive(Clone, Debug, Default)]
pub struct Obstacles {
    pub paused: BTreeSet<Node>,
    pub cut: BTreeSet<Link>,
}

impl Obstacles {
    /// Says why a step cannot happen now. A paused broker can still fail.
    pub fn against(&self, action: Action) -> Option<String> {
        // An election by logs needs a report from every broker.
        let is_needed = |link: &&Link| match action {
            Action::ElectByLogs => link.low == CONTROLLER,
            _ => Link::used_by(action) == Some(**link),
        };
        if let Some(link) = self.cut.iter().find(is_needed) {
            return Some(format!("the link {} is cut", link.name()));
        }

        let node = node_of(action);
        let is_failure = matches!(action, Action::Crash { .. } | Action::PowerLoss { .. });
        (self.paused.contains(&node) && !is_failure).then(|| format!("b{node} is paused"))
    }
}

pub fn bounds() -> Bounds {
    Bounds {
        brokers: 3,
        min_isr: 2,
        records: RECORDS,
        acks: vec![Acks::All],
        crashes: PLENTY,
        power_losses: PLENTY,
        fences: PLENTY,
        lag_checks: PLENTY,
        resets: PLENTY,
        ..Bounds::NOTHING
    }
}

/// Whether a round has used up its records, one of its budgets, or nearly all its epochs.
pub fn is_spent(Position { scene, left, .. }: &Position) -> bool {
    let image = &scene.view.controller.image;
    let of_brokers = scene.view.brokers.iter().map(|broker| broker.broker_epoch);
    let mut epochs = of_brokers.chain([image.partition_epoch, image.leader_epoch]);
    let is_used_up = |budget: &Budget| bounds().budget(*budget) > 0 && !left.has(*budget);

    scene.history.producer.has_sent(RECORDS)
        || Budget::ALL.iter().any(is_used_up)
        || epochs.any(|epoch| epoch >= LAST_EPOCH)
}

/// Returns the step that the cluster takes by itself, or `None` if it is idle.
pub fn automatic(scene: &Scene, next: &[Successor], obstacles: &Obstacles) -> Option<Action> {
    // `same_as` is set if a step leads back to a recent state, as an idle fetch does. Among the
    // other steps, the least `Urgency` is the most urgent.
    let changing = next.iter().filter(|next| next.same_as.is_none()).map(|next| &next.step);
    let running = changing.filter(|step| obstacles.against(step.action).is_none());
    running
        .filter_map(|step| Some((urgency(scene, step, obstacles)?, step.action)))
        .min()
        .map(|(_, action)| action)
}

/// Returns a reset that loses a response, if one is on its way.
pub fn dropping_reset(scene: &Scene, next: &[Successor]) -> Option<Action> {
    next.iter().map(|next| next.step.action).find(|action| match *action {
        Action::Reset { one, other } => scene.has_response_between(one, other),
        _ => false,
    })
}

/// Returns the steps that drop the next response: those that the cluster takes until one is on its
/// way, and then a reset. Returns `None` if the cluster becomes idle first.
pub fn steps_to_drop(
    navigator: &dyn Navigator,
    start: &[StepCode],
    obstacles: &Obstacles,
) -> Option<Vec<StepCode>> {
    let mut path = start.to_vec();
    for _ in 0..STEPS_TO_A_RESPONSE {
        let scene = navigator.follow(&path, 0).scene;
        let next = navigator.next(&path);
        if let Some(reset) = dropping_reset(&scene, &next) {
            path.push(StepCode::of(reset));
            return Some(path.split_off(start.len()));
        }
        path.push(StepCode::of(automatic(&scene, &next, obstacles)?));
    }
    None
}

/// Returns the follower that has just truncated an acknowledged record, if it can be elected and
/// is about to fetch the record again. That moment is too short for a person, so the page waits.
pub fn exposed_follower(
    Scene { view, history, .. }: &Scene,
    obstacles: &Obstacles,
) -> Option<Node> {
    let (step, follower) = history.last?;
    let image = &view.controller.image;
    let leader =
        image.leader.filter(|leader| view.is_up(*leader) && !obstacles.paused.contains(leader))?;
    let is_candidate = image.isr.contains(&follower) || image.elr.contains(&follower);
    let is_exposed = |record: &RecordHistory| {
        record.acknowledged.is_some()
            && record.copy_on(leader).is_some_and(|copy| copy.gone.is_none())
            && record.copy_on(follower).and_then(|copy| copy.gone)
                == Some((step, Removal::Truncated))
    };
    (is_candidate && history.records().iter().any(is_exposed)).then_some(follower)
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
    /// The partition would never become idle enough for the last place.
    FenceCutOff,
    Produce,
    Replicate {
        leo: usize,
        is_response: bool,
        follower: Reverse<Node>,
    },
    DropLagging,
    FenceDead {
        order_of_death: usize,
    },
    FencePaused,
}

/// Returns `None` for a step that the cluster does not take by itself now.
fn urgency(
    Scene { view, history, .. }: &Scene,
    step: &Step,
    obstacles: &Obstacles,
) -> Option<Urgency> {
    let paused = &obstacles.paused;
    let replicate = |follower, is_response| Urgency::Replicate {
        leo: view.log(follower).len(),
        is_response,
        follower: Reverse(follower),
    };
    match step.action {
        // `Verdict` is a leader's response to the produces that wait for a commit.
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
        Action::FenceRunning { broker }
            if obstacles.cut.contains(&Link::of(CONTROLLER, broker)) =>
        {
            Some(Urgency::FenceCutOff)
        }
        Action::FenceRunning { broker } => paused.contains(&broker).then_some(Urgency::FencePaused),
        Action::LagCheck { broker } => {
            drops_only_cut_followers(view, step, broker, obstacles).then_some(Urgency::DropLagging)
        }
        // Restarts and the other failures are up to the user. What is left, such as an ISR
        // proposal, happens by itself.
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

/// Whether a lag check proposes to keep every member of the ISR that can reach the leader.
fn drops_only_cut_followers(
    view: &ClusterView,
    step: &Step,
    leader: Node,
    obstacles: &Obstacles,
) -> bool {
    let is_cut = |member: Node| obstacles.cut.contains(&Link::of(leader, member));
    step.sent.iter().any(|sent| {
        let Message::AlterPartition { isr: proposed, .. } = &*sent.message else { return false };
        let is_kept = |member: Node| proposed.iter().any(|(broker, _)| *broker == member);
        let isr = &view.controller.image.isr;
        isr.iter().any(|member| is_cut(*member))
            && isr.iter().all(|member| is_kept(*member) || is_cut(*member))
    })
}

/// Whether a fetch tells the leader nothing and finds no record. It then waits for one.
fn is_long_poll(step: &Step) -> bool {
    let [response] = &step.sent[..] else { return false };
    let Message::FetchAnswer { error: 0, diverging: None, records, .. } = &*response.message else {
        return false;
    };
    step.brokers.is_empty() && records.is_empty()
}
