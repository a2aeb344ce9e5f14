//! What follows when replicas may have lost records: who stays eligible, and the election by logs.
//!
//! These decisions stand beside [`Rules`](crate::rules::Rules), and their faults beside
//! [`Fault`](crate::fault::Fault), because released code may match on those exhaustively.

mod fault;

use klog_trace::action::Node;
use klog_trace::assignment::BrokerSet;
use klog_trace::trace::{Elr, Unclean};
use klog_trace::view::Session;
use klog_trace::{BrokerView, Image};

use crate::node::NodeActor;
pub use fault::{RecoveryFault, RecoveryFaultInfo};

/// The decisions of a protocol about replicas that may have lost records.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Recovery {
    /// Y1: whether a broker that has only crashed registers as intact.
    pub crash_is_clean: bool,
    /// Y3: whether logs decide once ISR and ELR are empty, or else the last known leader (O2).
    pub is_by_logs: bool,
    /// Y4: whether the election waits for such a replica.
    pub awaits: fn(Standing) -> bool,
    /// Y5 to Y7: the leader, among logs in the order of the assignment.
    pub elects: fn(&[Holding]) -> Option<Node>,
}

impl Recovery {
    /// The decisions of `klog`.
    pub const CORRECT: Self = Self { crash_is_clean: true, is_by_logs: true, awaits, elects };

    /// Y3: takes the last known leader's claim out of these actors' rules, and returns whether logs
    /// decide instead. They do not where unclean elections are allowed, nor under a fault of O2.
    pub fn takes_over(&self, actor: &mut NodeActor) -> bool {
        let inactive = [Session::Fenced, Session::ShuttingDown];
        let takes_over = self.is_by_logs
            && (actor.policy.elr, actor.policy.unclean) == (Elr::On, Unclean::Forbidden)
            && !inactive.into_iter().any(actor.rules.last_leader_may);
        if takes_over {
            actor.rules.last_leader_may = |_| false;
        }
        takes_over
    }
}

/// Y2: the replicas that have left ISR and ELR since the ISR last had its minimum size. Nothing has
/// been committed without them, so each has every committed record, or a prefix of these.
pub fn last_known_elr(
    known: impl IntoIterator<Item = Node>,
    before: &Image,
    after: &Image,
) -> impl Iterator<Item = Node> {
    let is_under_min = after.isr.len() < after.min_isr.min(after.replica_count()).into();
    let all = known.into_iter().chain(before.isr.iter().chain(&before.elr).copied());
    let has_left = |n: &Node| !after.isr.contains(n) && !after.elr.contains(n);
    all.filter(move |n| is_under_min && after.is_replica(*n) && has_left(n))
}

/// What the controller remembers of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// It is the last known leader.
    LastLeader,
    /// It is another member of the last known ELR.
    LastKnownElr,
    /// Records may have been committed without it, so its log may diverge from them.
    Outside,
}

impl Standing {
    /// Of a replica in this image.
    pub(crate) fn of(replica: Node, image: &Image, last_known_elr: BrokerSet) -> Self {
        if image.last_leader == Some(replica) {
            Self::LastLeader
        } else if last_known_elr.nodes().any(|n| n == replica) {
            Self::LastKnownElr
        } else {
            Self::Outside
        }
    }
}

/// A replica's log in an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holding {
    replica: Node,
    standing: Standing,
    epochs: Vec<Option<i32>>,
}

impl Holding {
    /// `epochs` has the leader epoch of the record at each offset; none below the log start.
    pub fn new(replica: Node, standing: Standing, epochs: Vec<Option<i32>>) -> Self {
        Self { replica, standing, epochs }
    }

    pub(crate) fn of(replica: Node, standing: Standing, broker: &BrokerView) -> Self {
        let mut epochs = vec![None; broker.log_start.into()];
        epochs.extend(broker.records().map(|(_, record)| Some(i32::from(record.epoch))));
        Self::new(replica, standing, epochs)
    }

    fn last_epoch(&self) -> Option<i32> {
        self.epochs.last().copied().flatten()
    }

    /// Whether this log can be the other with more records appended, or none.
    fn continues(&self, other: &Self) -> bool {
        let Some(appended) = self.epochs.get(other.epochs.len()..) else { return false };
        let mut both = self.epochs.iter().zip(&other.epochs).filter_map(|(a, b)| a.zip(*b));
        both.all(|(one, other)| one == other)
            && appended.iter().flatten().all(|epoch| Some(*epoch) >= other.last_epoch())
    }

    /// Whether this log has a record where the other has deleted its last, so that the two cannot
    /// be compared.
    fn may_diverge_from(&self, other: &Self) -> bool {
        let mut both = self.epochs.iter().zip(&other.epochs);
        matches!(both.next_back(), Some((Some(_), None)))
    }
}

/// Y4: for every replica, since any may have the last copy of a record.
pub fn awaits(_: Standing) -> bool {
    true
}

/// Y5: the base is the longest log of the last known ELR that continues the last leader's. A log
/// that diverges from the base has no committed record that the base lacks.
///
/// Y6: the longest log that continues the base leads. One that has deleted all its records lacks
/// none below its end, so no offset is given out twice.
///
/// Y7: if two such logs diverge, either may be the committed one, and nobody leads. Nor does
/// a longer log that cannot be compared with the base, because that has deleted all its records.
pub fn elects(logs: &[Holding]) -> Option<Node> {
    let last = logs.iter().find(|it| it.standing == Standing::LastLeader)?;
    let known = logs.iter().filter(|it| it.standing == Standing::LastKnownElr);
    let base = longest(last, known.filter(|it| it.continues(last)));
    let mut others =
        logs.iter().filter(|it| it.standing == Standing::Outside && it.continues(base));
    let best = longest(base, others.clone());
    let is_covered = |it: &Holding| it.epochs.len() == base.epochs.len() || best.continues(it);
    (others.all(is_covered) && !best.may_diverge_from(base)).then_some(best.replica)
}

/// Among equals the first.
fn longest<'a>(first: &'a Holding, others: impl Iterator<Item = &'a Holding>) -> &'a Holding {
    others.fold(first, |best, it| if it.epochs.len() > best.epochs.len() { it } else { best })
}
