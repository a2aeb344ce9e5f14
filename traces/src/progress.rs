//! Progress properties: the partition can recover, and delayed produces can complete.
//!
//! These are checked on the whole state graph, not on single states. Each has goal states
//! ([`Progress::is_done`]) and a set of actions. A reachability property requires that those
//! actions can reach a goal from every state. A liveness property requires that every run that is
//! fair to those actions visits a goal.
//!
//! The partition is *settled* if every replica is up, in the ISR and equal to the leader.

use std::sync::LazyLock;

use crate::ActionKind;
use crate::action::{Class, Node};
use crate::ghost::Exemption;
use crate::property::first_missing;
use crate::view::{FollowerState, ProcessState, Role, Session, World};

/// A reachability or liveness property. The discriminant indexes [`PROGRESS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "each is described in `PROGRESS`")]
pub enum Progress {
    CanSettle,
    Served,
    NoFairLivelock,
}

/// Every progress property with its id and description.
pub const PROGRESS: &[(Progress, &str, &str)] = &[
    (
        Progress::CanSettle,
        "can-settle",
        "from every state, restarts and other recovery steps can bring every replica into the \
         ISR, with equal logs, everything committed, no delayed produce, no reassignment in \
         progress and no log on another broker",
    ),
    (
        Progress::Served,
        "served",
        "if leader, controller, ISR and any follower about to join it are up and agree, and min \
         ISR is met, deliveries and the shrink task can complete every delayed acks=all produce",
    ),
    (
        Progress::NoFairLivelock,
        "no-fair-livelock",
        "every run settles under weak fairness for restarts, deliveries and the other recovery \
         steps",
    ),
];

/// What a progress property requires of its goal states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// A goal state is reachable from every state (`AG EF goal`).
    Possible,
    /// Every fair run visits goal states infinitely often (`[]<>goal`). Fairness is weak fairness
    /// for each kind of action. Stuttering steps do not count.
    Fair,
}

fn kinds_of(classes: &[Class]) -> Vec<&'static str> {
    let kinds = ActionKind::ALL.iter().filter(|kind| classes.contains(&kind.class()));
    kinds.map(|kind| kind.name()).collect()
}

static DELIVERIES: LazyLock<Vec<&str>> = LazyLock::new(|| kinds_of(&[Class::Delivery]));

static RECOVERY: LazyLock<Vec<&str>> =
    LazyLock::new(|| kinds_of(&[Class::Delivery, Class::Recovery]));

impl Progress {
    /// The id used on the command line and in files.
    pub const fn id(self) -> &'static str {
        PROGRESS[self as usize].1
    }

    /// Describes the property in one sentence.
    pub const fn sentence(self) -> &'static str {
        PROGRESS[self as usize].2
    }

    /// The inverse of [`Progress::id`].
    pub fn by_id(id: &str) -> Option<Self> {
        PROGRESS.iter().map(|(progress, ..)| *progress).find(|progress| progress.id() == id)
    }

    /// Returns whether this is a reachability or a liveness property.
    pub fn requirement(self) -> Requirement {
        match self {
            Self::CanSettle | Self::Served => Requirement::Possible,
            Self::NoFairLivelock => Requirement::Fair,
        }
    }

    /// The kinds of action that may be used to reach a goal state.
    pub fn action_kinds(self) -> &'static [&'static str] {
        match self {
            Self::CanSettle | Self::NoFairLivelock => &RECOVERY,
            Self::Served => &DELIVERIES,
        }
    }

    /// Whether this is a goal state. A state in which no progress is required also counts.
    pub fn is_done<W: World>(self, world: &W) -> bool {
        match self {
            Self::CanSettle | Self::NoFairLivelock => !must_settle(world) || is_settled(world),
            Self::Served => match agreed_leader(world) {
                Some(leader) => world.broker(leader).waiting.is_empty(),
                None => true,
            },
        }
    }
}

/// Whether the partition must be able to return to a full ISR with equal logs.
///
/// A protocol that does not always recover is exempt once the state is outside the guarantee, for
/// example after an unclean election. It is also exempt if every member of the ISR and ELR has
/// stopped uncleanly. After a wrong disk, only a partition whose logs must decide is exempt. So is
/// one that may wait for an operator: it has lost every record (rule W3), or has lost a committed
/// one while its logs may be outdated (rule EP5), or an operator has chosen before (rule EP6).
fn must_settle<W: World>(world: &W) -> bool {
    let image = &world.controller().image;

    // If a disk has lost records unnoticed, the logs may not determine a leader. So the partition
    // must settle only while the ISR or the ELR has a member.
    if world.ghost().disks.is_any_wrong() {
        return !image.has_no_candidate();
    }

    // Rule W3: once the partition has had records, only an operator may elect an empty log.
    let had_records = image.history.is_some_and(|history| history.had_records);
    if had_records
        && image.has_no_candidate()
        && world.nodes().all(|node| has_no_valid_record(world, node))
    {
        return false;
    }

    // Rules EP5, EP6: only an operator may elect a log that is older than the epoch starts that the
    // controller remembers, or than the last forced election (`choice`). The first takes a
    // controller that has forgotten a start, and a power loss that took a record's last copy.
    let has_forgotten = image.history.is_some_and(|history| history.horizon.oldest > 0);
    let may_be_outdated = has_forgotten && world.ghost().has_exempted(Exemption::LastCopyLostPower);
    if image.has_no_candidate() && (may_be_outdated || world.ghost().choice.is_some()) {
        return false;
    }

    // A controller that compares logs can always elect a leader. Any other needs a member of the
    // ISR or the ELR that is running or was shut down cleanly.
    let mut members = image.isr.iter().chain(&image.elr);
    world.always_recovers()
        || (!world.ghost().outside_claim() && members.any(|member| world.is_intact(*member)))
}

/// Whether a broker has no replica, an empty log, or a log that a later leader has wholly lacked.
fn has_no_valid_record<W: World>(world: &W, broker: Node) -> bool {
    let image = &world.controller().image;
    let fresh_start = image.epoch_starts.first().filter(|start| start.offset == 0);
    let last = world.log(broker).last().filter(|_| image.is_replica(broker));
    last.is_none_or(|record| fresh_start.is_some_and(|start| record.epoch < start.epoch))
}

/// Whether every replica is running, in the ISR and fully caught up, and nothing is pending.
pub fn is_settled<W: World>(world: &W) -> bool {
    let image = &world.controller().image;
    let Some(leader) = image.leader else { return false };
    let leader_view = world.broker(leader);
    let end = leader_view.log.len() as u8;
    world.leads_now(leader)
        && image.isr.len() == usize::from(image.replica_count())
        && !image.is_reassigning()
        && world.nodes().all(|node| {
            let view = world.broker(node);
            // Log start offsets may differ: a former leader may have deleted records without its
            // followers learning of it.
            let has_leaders_log = view.log.len() == leader_view.log.len()
                && view.first_difference(leader_view, end).is_none();
            let caught_up = if image.is_replica(node) {
                has_leaders_log && view.hw == end
            } else {
                view.log.is_empty()
            };
            view.life == ProcessState::Up && caught_up && view.waiting.is_empty()
        })
}

/// Whether every replica is running, in the ISR and fully caught up, nothing is pending, and the
/// leader has every committed record.
pub fn is_recovered<W: World>(world: &W) -> bool {
    let leader = world.controller().image.leader;
    is_settled(world) && leader.is_some_and(|leader| first_missing(world, leader).is_none())
}

/// Returns the leader if it should be able to commit. The ISR must have at least min ISR members,
/// and the leader must know the current partition epoch and min ISR. Every ISR member, and every
/// follower that is about to join, must be running, active and in the current leader epoch. It
/// must also have read the metadata that allows the leader's log start (rule W2).
fn agreed_leader<W: World>(world: &W) -> Option<Node> {
    let image = &world.controller().image;
    let leader = image.leader?;
    let view = world.broker(leader);

    let knows_leader = |node: Node| match world.broker(node).role {
        Role::Leader { epoch, .. } => node == leader && epoch == image.leader_epoch,
        Role::Follower { epoch, leader: followed, .. } => {
            // A follower that has not learned of a deletion objects to the leader's log start.
            let deletable = world.broker(node).checks.and_then(|checks| checks.deletable);
            let knows_deletion = deletable.is_none_or(|below| view.log_start <= below);
            followed == Some(leader) && epoch == image.leader_epoch && knows_deletion
        }
        Role::None => false,
    };
    let serves = |node: Node| {
        let registered = image.registered(node);
        let same_incarnation = world.broker(node).broker_epoch == registered.epoch;
        world.is_up(node)
            && same_incarnation
            && registered.state == Session::Active
            && knows_leader(node)
    };

    let has_current_metadata = view.partition_epoch == image.partition_epoch
        && view.known_min_isr(world.brokers()) == Some(world.min_isr());
    let has_min_isr = image.isr.len() >= usize::from(world.min_isr());

    // The high watermark also waits for eligible followers outside the ISR that were caught up
    // recently (rule H2), so these followers must be able to fetch too. The leader must also know
    // their current registrations, or it could wait for one that is fenced by now.
    let Role::Leader { followers, known, .. } = &view.role else { return None };
    let is_joining =
        |follower: &&FollowerState| follower.heard.is_some_and(|heard| heard.caught_up);
    let joiners_serve = followers.iter().filter(is_joining).all(|follower| {
        let registered = image.registered(follower.broker);
        let is_known = known[usize::from(follower.broker) - 1] == registered;
        is_known && (!follower.is_eligible(registered) || serves(follower.broker))
    });

    let isr_serves = image.isr.iter().all(|node| serves(*node));
    (has_current_metadata && has_min_isr && isr_serves && joiners_serve).then_some(leader)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_indexed_by_discriminant() {
        for (index, (progress, id, _)) in PROGRESS.iter().enumerate() {
            assert_eq!((*progress as usize, Progress::by_id(id)), (index, Some(*progress)));
        }
        assert_eq!(Progress::by_id("logs-match"), None);
    }
}
