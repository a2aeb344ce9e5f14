//! Recovery after replicas may have lost records: which of them stay eligible, and how the
//! controller elects a leader by comparing their logs.
//!
//! These decisions and their faults are kept apart from [`Rules`](crate::open::protocol::rules::Rules) and
//! [`Fault`](crate::open::protocol::fault::Fault), because users' code may match on those types exhaustively.

mod fault;

use klog_trace::open::action::Node;
use klog_trace::open::assignment::BrokerSet;
use klog_trace::open::bounds::{Elr, Unclean};
use klog_trace::open::view::Session;
use klog_trace::open::{BrokerView, Image};

use crate::open::protocol::node::NodeActor;
pub use fault::{RecoveryFault, RecoveryFaultInfo};

/// The decisions of a protocol about replicas that may have lost records.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Recovery {
    /// Whether a crash without a power loss counts as a clean shutdown (rule Y1).
    pub crash_is_clean: bool,
    /// Whether the controller compares logs once ISR and ELR are empty (rule Y3). Otherwise it
    /// elects the last known leader (rule O2).
    pub is_by_logs: bool,
    /// Whether the election waits for a replica's log, given its [`Standing`] (rule Y4).
    pub awaits: fn(Standing) -> bool,
    /// Chooses the leader (rules Y5 to Y7). The logs are given in the order of the assignment.
    pub elects: fn(&[Holding]) -> Option<Node>,
}

impl Recovery {
    /// The decisions of `klog`.
    pub const CORRECT: Self = Self { crash_is_clean: true, is_by_logs: true, awaits, elects };

    /// Returns whether the controller elects a leader by comparing logs (rule Y3). If so, also
    /// disables the election of the last known leader in `actor`. Comparing logs requires that the
    /// ELR is on, unclean elections are off, and no fault lets rule O2 elect an inactive broker.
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

/// Returns the replicas that have left both the ISR and the ELR since the ISR last met the min ISR
/// (rule Y2). Each of them received every committed record, but may since have lost the tail of its
/// log.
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

/// Whether a replica is the last known leader, in the last known ELR, or neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// The replica is the last known leader.
    LastLeader,
    /// The replica is another member of the last known ELR.
    LastKnownElr,
    /// Records may have been committed without the replica, so its log may diverge from them.
    Outside,
}

impl Standing {
    /// Classifies a replica by this image and the last known ELR.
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
    /// Describes a log. `epochs` has the leader epoch at each offset, or `None` below the log
    /// start.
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

    /// Whether `other` can be a prefix of this log, or equal to it.
    fn continues(&self, other: &Self) -> bool {
        let Some(appended) = self.epochs.get(other.epochs.len()..) else { return false };
        let mut both = self.epochs.iter().zip(&other.epochs).filter_map(|(a, b)| a.zip(*b));
        both.all(|(one, other)| one == other)
            && appended.iter().flatten().all(|epoch| Some(*epoch) >= other.last_epoch())
    }

    /// Whether a deletion in `other` prevents comparing the two logs. That is so if `other` has
    /// deleted its record at the last common offset, while this log still has a record there.
    fn may_diverge_from(&self, other: &Self) -> bool {
        let mut both = self.epochs.iter().zip(&other.epochs);
        matches!(both.next_back(), Some((Some(_), None)))
    }
}

/// Rule Y4: the election waits for every replica, since any may have the last copy of a record.
pub fn awaits(_: Standing) -> bool {
    true
}

/// Chooses the leader by comparing logs. Log A *continues* log B if B can be a prefix of A.
///
/// Rule Y5: the *base* is the longest log of the last known ELR that continues the last leader's
/// log. A log that diverges from the base has no committed record that the base lacks.
///
/// Rule Y6: the replica with the longest log that continues the base is elected. Deleted records
/// count towards a log's length, so that no offset is assigned twice.
///
/// Rule Y7: if two logs continue the base but diverge from each other, either may be the committed
/// one, so no leader is elected. The same applies if a longer log cannot be compared with the base,
/// because the base has deleted all its records.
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

/// Returns the longest log. The first wins a tie.
fn longest<'a>(first: &'a Holding, others: impl Iterator<Item = &'a Holding>) -> &'a Holding {
    others.fold(first, |best, it| if it.epochs.len() > best.epochs.len() { it } else { best })
}
