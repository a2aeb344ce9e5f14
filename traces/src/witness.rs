//! Witnesses: situations that a scenario must reach, to show that it does not pass vacuously.
//!
//! To add one, append an entry to the `witnesses!` table. Each scenario lists the witnesses that it
//! expects.

use crate::action::{Action, Node};
use crate::message::{ClientResponse, Envelope, Image, Message};
use crate::view::{BrokerView, FollowerState, ProcessState, Role, World};

// Kafka's error codes.
const NO_ERROR: i16 = 0;
const REQUEST_TIMED_OUT: i16 = 7;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const NOT_ENOUGH_REPLICAS_AFTER_APPEND: i16 = 20;
const NOT_CONTROLLER: i16 = 41;
const FENCED_LEADER_EPOCH: i16 = 74;
const UNKNOWN_LEADER_EPOCH: i16 = 75;
const NEW_LEADER_ELECTED: i16 = 108;

/// One step, with the states before and after it.
#[expect(missing_docs, reason = "the names say it")]
pub struct Transition<'a, W> {
    pub before: &'a W,
    pub action: &'a Action,
    pub after: &'a W,
    /// Messages newly sent.
    pub sent: &'a [&'a Envelope],
    /// Responses to producers.
    pub answers: &'a [ClientResponse],
}

impl<'a, W> Transition<'a, W> {
    /// Describes a step by its states, its action, and what it sent to nodes and to producers.
    pub fn new(
        [before, after]: [&'a W; 2],
        action: &'a Action,
        sent: &'a [&'a Envelope],
        answers: &'a [ClientResponse],
    ) -> Self {
        Self { before, action, after, sent, answers }
    }
}

/// Defines [`Witness`] and its table from one entry per witness.
///
/// An entry has one of two predicates. `reaches` takes the whole [`World`] after the step. `occurs`
/// takes a [`Transition`], and may read only the nodes that take part in the step. Searches memoize
/// the result of `occurs`, with those nodes as the cache key. For example:
///
/// ```text
/// Error19 {
///     id: "error-19",
///     sentence: "acks=all is rejected before the append, because the ISR is under min ISR",
///     occurs: |step| produce_response(step, NOT_ENOUGH_REPLICAS),
/// }
/// ```
///
/// This defines `Witness::Error19`, its row `(Witness::Error19, id, sentence)` in the table, and
/// its arm in [`Witness::occurs_in`]. An entry with `reaches` also gets an arm in
/// [`Witness::holds_in`], and its `occurs_in` applies the predicate to the state after the step.
macro_rules! witnesses {
    ($($name:ident {
        id: $id:literal,
        sentence: $sentence:literal,
        $(occurs: |$step:ident| $occurs:expr,)?
        $(reaches: |$world:ident| $reaches:expr,)?
    })+) => {
        /// A situation to look for in a step. The discriminant indexes [`Self::TABLE`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Witness {
            $(#[doc = $sentence] $name,)+
        }

        impl Witness {
            /// Every witness with its id and description.
            pub const TABLE: &[(Self, &str, &str)] = &[$((Self::$name, $id, $sentence)),+];

            /// Whether the situation occurs in this step.
            pub fn occurs_in<W: World>(self, step: &Transition<'_, W>) -> bool {
                match self {
                    $(Self::$name => {
                        $(fn occurs<W: World>($step: &Transition<'_, W>) -> bool {
                            $occurs
                        })?
                        $(fn occurs<W: World>(step: &Transition<'_, W>) -> bool {
                            let $world = step.after;
                            $reaches
                        })?
                        occurs(step)
                    })+
                }
            }

            /// Whether the witness depends only on the state after a step; see [`Self::holds_in`].
            #[inline]
            pub const fn is_of_state(self) -> bool {
                match self {
                    // This is `true`. The arm must mention `$world` to exist only for `reaches`.
                    $($(Self::$name => !stringify!($world).is_empty(),)?)+
                    _ => false,
                }
            }

            /// Whether the witness holds in `state`. Always false for a witness that needs a step.
            #[inline]
            pub fn holds_in<W: World>(self, state: &W) -> bool {
                match self {
                    $($(Self::$name => {
                        let $world = state;
                        $reaches
                    })?)+
                    _ => false,
                }
            }
        }
    };
}

witnesses! {
    LagOfOneRound {
        id: "lag-of-one-round",
        sentence: "a live follower holds a committed record and does not know that it is \
            committed",
        reaches: |world| {
            let committed = &world.ghost().committed;
            let is_follower = |node: &Node| world.is_up(*node) && world.leads(*node).is_none();
            world.nodes().filter(is_follower).any(|follower| {
                let mut above_hw =
                    world.log(follower).iter().enumerate().skip(world.hw(follower).into());
                above_hw.any(|(offset, record)| committed.get(offset) == Some(&Some(record.value)))
            })
        },
    }

    Truncation {
        id: "truncation",
        sentence: "a live broker truncates its log",
        occurs: |step| {
            any_live_broker(step, |old, new| {
                new.log.len() < old.log.len() || new.first_difference(old, u8::MAX).is_some()
            })
        },
    }

    Error19 {
        id: "error-19",
        sentence: "acks=all is rejected before the append, because the ISR is under min ISR",
        occurs: |step| produce_response(step, NOT_ENOUGH_REPLICAS),
    }

    IsrShrunk {
        id: "isr-shrunk",
        sentence: "the controller removes a member from the ISR",
        occurs: |step| {
            let before = image(step.before);
            let after = image(step.after);
            before.isr.iter().any(|member| !after.isr.contains(member))
        },
    }

    Diverging {
        id: "diverging-answer",
        sentence: "a fetch response carries a diverging epoch",
        occurs: |step| fetch_response(step, |_, _, diverging| diverging.is_some()),
    }

    Fenced {
        id: "fenced-epoch",
        sentence: "a request with an older leader epoch gets error 74",
        occurs: |step| fetch_response(step, |_, error, _| error == FENCED_LEADER_EPOCH),
    }

    IsrExpanded {
        id: "isr-expanded",
        sentence: "the controller adds a member to the ISR",
        occurs: |step| {
            let before = image(step.before);
            let after = image(step.after);
            after.isr.iter().any(|member| !before.isr.contains(member))
        },
    }

    Error20 {
        id: "error-20",
        sentence: "a produce below the high watermark gets error 20, because the ISR shrank before \
            it completed",
        occurs: |step| produce_response(step, NOT_ENOUGH_REPLICAS_AFTER_APPEND),
    }

    TimedOut {
        id: "error-7",
        sentence: "a delayed produce times out with error 7, its outcome unknown",
        occurs: |step| produce_response(step, REQUEST_TIMED_OUT),
    }

    UnknownEpoch {
        id: "unknown-epoch",
        sentence: "a request with a newer leader epoch than the receiver's gets error 75",
        occurs: |step| fetch_response(step, |_, error, _| error == UNKNOWN_LEADER_EPOCH),
    }

    BelowEpochStart {
        id: "below-epoch-start",
        sentence: "a follower at the high watermark may not join the ISR, because the leader's \
            epoch starts above it",
        occurs: |step| {
            let Action::DeliverFetch { from, to, .. } = *step.action else { return false };
            let leader = step.after.broker(to);
            let Role::Leader { epoch_start, isr, pending: None, .. } = &leader.role else {
                return false;
            };
            let waits = |of_offset: u8| (leader.hw..*epoch_start).contains(&of_offset);
            let fetched = step.sent.iter().any(|envelope| match *envelope.message {
                Message::FetchAnswer { of_offset, error: 0, diverging: None, .. } => {
                    waits(of_offset)
                }
                _ => false,
            });
            !isr.contains(&from) && fetched
        },
    }

    FrozenUnderMinIsr {
        id: "hw-frozen",
        sentence: "every ISR member has a record that stays uncommitted, because the ISR is under \
            min ISR",
        reaches: |world| {
            world.nodes().any(|broker| {
                let view = world.broker(broker);
                let Role::Leader { isr, .. } = &view.role else { return false };
                let min_isr = view.known_min_isr(world.brokers());
                let under = min_isr.is_some_and(|min| isr.len() < min.into());
                under && all_past_hw(view, |node| isr.contains(&node))
            })
        },
    }

    TwoRounds {
        id: "two-rounds",
        sentence: "a follower is sent a diverging epoch that it does not have, so one truncation \
            may not be enough",
        occurs: |step| {
            fetch_response(step, |to, _, diverging| {
                let epochs = &step.after.broker(to).epochs;
                diverging.is_some_and(|end| epochs.iter().all(|entry| entry.epoch != end))
            })
        },
    }

    SameReElected {
        id: "same-re-elected",
        sentence: "a leader learns that it leads a newer epoch",
        occurs: |step| {
            applies_metadata(step, |old, new| {
                // A broker that waits for the start of its epoch to be recorded does not lead yet,
                // but has been elected.
                let is_elected = new.checks.is_some_and(|checks| checks.awaits_start);
                let leads = new.leads().or(new.role.epoch().filter(|_| is_elected));
                old.leads().is_some_and(|was| leads.is_some_and(|is| is > was))
            })
        },
    }

    Coalesced {
        id: "coalesced-leadership",
        sentence: "a broker applies metadata that skips a whole leader epoch",
        occurs: |step| {
            applies_metadata(step, |old, new| {
                old.role.epoch().zip(new.role.epoch()).is_some_and(|(was, is)| is > was + 1)
            })
        },
    }

    ElrElection {
        id: "elr-election",
        sentence: "a leader is elected from the ELR",
        occurs: |step| {
            let before = image(step.before);
            let after = image(step.after);
            after.leader.is_some_and(|leader| before.elr.contains(&leader)) && before != after
        },
    }

    UncleanLeavesElr {
        id: "unclean-leaves-elr",
        sentence: "a broker that was not shut down cleanly leaves the ELR when it registers",
        occurs: |step| {
            let Action::Restart { broker } = *step.action else { return false };
            image(step.before).elr.contains(&broker) && !image(step.after).elr.contains(&broker)
        },
    }

    RecordsLost {
        id: "records-lost",
        sentence: "a broker loses records in a power loss",
        occurs: |step| {
            let Action::PowerLoss { broker, .. } = *step.action else { return false };
            step.after.log(broker).len() < step.before.log(broker).len()
        },
    }

    LastMemberStands {
        id: "last-member-stands",
        sentence: "a later leader has everything committed, and every other broker is dead",
        reaches: |world| {
            let image = image(world);
            let Some(leader) = image.leader.filter(|_| image.leader_epoch > 0) else {
                return false;
            };
            let is_leader_or_dead =
                |node: Node| node == leader || world.broker(node).life != ProcessState::Up;
            let has_committed = || world.ghost().committed.iter().any(Option::is_some);
            world.nodes().all(is_leader_or_dead) && has_committed() && world.leads_now(leader)
        },
    }

    Acknowledged {
        id: "acknowledged",
        sentence: "a delayed acks=all produce succeeds",
        occurs: |step| {
            matches!(step.action, Action::Verdict { .. }) && produce_response(step, NO_ERROR)
        },
    }

    ReadToTheEnd {
        id: "read-to-the-end",
        sentence: "consumers can read the leader's whole log, and it reports its log end as the \
            latest offset",
        reaches: |world| {
            world.nodes().any(|broker| {
                if !world.leads_now(broker) {
                    return false;
                }
                let end = world.log(broker).len();
                let reported = world.told_end(broker).map(usize::from) == Some(end);
                let read = usize::from(world.readable(broker)) == end;
                end > 0 && read && reported
            })
        },
    }

    AnsweredByAppend {
        id: "answered-by-append",
        sentence: "a produce succeeds as soon as the leader has appended the record",
        occurs: |step| {
            matches!(step.action, Action::Produce { .. }) && produce_response(step, NO_ERROR)
        },
    }

    RoundBehind {
        id: "round-behind",
        sentence: "a follower behind the log end counts as caught up again, because it has reached \
            the leader's log end as of its previous fetch (bug B40)",
        occurs: |step| {
            let Action::DeliverFetch { from, to, .. } = *step.action else { return false };
            let progress_in = |world: &W| match &world.broker(to).role {
                Role::Leader { followers, .. } => {
                    followers.iter().find(|follower| follower.broker == from).copied()
                }
                _ => None,
            };
            let (Some(before), Some(after)) = (progress_in(step.before), progress_in(step.after))
            else {
                return false;
            };

            let end = step.after.log(to).len();
            let is_behind = after.leo.is_some_and(|leo| usize::from(leo) < end);
            !was_recently_caught_up(before) && was_recently_caught_up(after) && is_behind
        },
    }

    WaitedFor {
        id: "waited-for",
        sentence: "min ISR is met and the whole maximal ISR has a record that stays uncommitted, \
            because a follower is about to join",
        occurs: |step| {
            let Action::DeliverFetch { to, .. } = *step.action else { return false };
            let view = step.after.broker(to);
            let Role::Leader { isr, pending, followers, known, .. } = &view.role else {
                return false;
            };
            let min_isr = view.known_min_isr(step.after.brokers());
            let has_min_isr = min_isr.is_some_and(|min_isr| isr.len() >= min_isr.into());

            let proposed = || pending.iter().flat_map(|proposal| &proposal.isr);
            let in_maximal_isr =
                |node: Node| isr.contains(&node) || proposed().any(|(id, _)| *id == node);
            // A follower that is about to join: it is outside the maximal ISR, eligible and was
            // caught up recently, and it lacks the record at the high watermark.
            let is_waited_for = |follower: &FollowerState| {
                let registered = || known.get(usize::from(follower.broker) - 1);
                !in_maximal_isr(follower.broker)
                    && follower.leo.is_some_and(|leo| leo <= view.hw)
                    && was_recently_caught_up(*follower)
                    && registered().is_some_and(|registered| follower.is_eligible(*registered))
            };

            let has_changed = step.before.broker(to) != view;
            has_min_isr
                && has_changed
                && all_past_hw(view, in_maximal_isr)
                && followers.iter().any(is_waited_for)
        },
    }

    BegunAnew {
        id: "begun-anew",
        sentence: "a follower whose log ends below the leader's log start truncates fully and \
            restarts there",
        occurs: |step| any_live_broker(step, |old, new| old.log.len() < usize::from(new.log_start)),
    }

    NotController {
        id: "not-controller",
        sentence: "a replaced controller responds with error 41, because it cannot commit its \
            decision",
        occurs: |step| {
            step.sent.iter().any(|envelope| {
                matches!(
                    *envelope.message,
                    Message::AlterPartitionAnswer { error: NOT_CONTROLLER, .. }
                )
            })
        },
    }

    FlushCutShort {
        id: "flush-cut-short",
        sentence: "a broker stops cleanly after its log was truncated during a flush and has grown \
            back",
        occurs: |step| {
            let Action::Stop { broker } = *step.action else { return false };
            let view = step.before.broker(broker);
            let leo = view.log.len();
            let Some(flush) = view.flushing else { return false };

            // The flush began with the log's end at `upto`, and a truncation then went down to
            // `uncut`. So its result seems to cover the whole log, and does not.
            usize::from(flush.uncut) < leo && leo <= flush.upto.into()
        },
    }

    Reassigned {
        id: "reassigned",
        sentence: "a reassignment completes in a later step than the one that began it",
        occurs: |step| {
            let completes = matches!(
                step.action,
                Action::DeliverAlterPartition { .. } | Action::CompleteReassignment
            );
            completes
                && image(step.before).is_reassigning()
                && !image(step.after).is_reassigning()
        },
    }

    Error108 {
        id: "error-108",
        sentence: "a leader's proposal completes the reassignment that removes this leader",
        occurs: |step| {
            step.sent.iter().any(|envelope| {
                matches!(
                    *envelope.message,
                    Message::AlterPartitionAnswer { error: NEW_LEADER_ELECTED, .. }
                )
            })
        },
    }

    TargetAwaited {
        id: "target-awaited",
        sentence: "every added replica is in the ISR, and the reassignment waits for one that \
            stays",
        reaches: |world| {
            let Image { assignment, isr, .. } = image(world);
            let Some(assignment) = assignment else { return false };
            !assignment.adding.is_empty()
                && assignment.adding.iter().all(|replica| isr.contains(replica))
                && assignment.target().iter().any(|replica| !isr.contains(replica))
        },
    }
}

impl Witness {
    /// The id used on the command line and in files.
    pub const fn id(self) -> &'static str {
        Self::TABLE[self as usize].1
    }

    /// The inverse of [`Witness::id`].
    pub fn by_id(id: &str) -> Option<Self> {
        Self::TABLE.iter().map(|(witness, ..)| *witness).find(|witness| witness.id() == id)
    }

    /// The situation, in one sentence.
    pub const fn sentence(self) -> &'static str {
        Self::TABLE[self as usize].2
    }
}

fn image<W: World>(world: &W) -> &Image {
    &world.controller().image
}

#[inline]
fn was_recently_caught_up(follower: FollowerState) -> bool {
    follower.heard.is_some_and(|heard| heard.caught_up)
}

/// Whether a producer gets a response with this error code.
fn produce_response<W>(step: &Transition<'_, W>, error: i16) -> bool {
    step.answers.iter().any(|response| response.error == error)
}

/// Whether a Fetch or OffsetForLeaderEpoch response was sent that satisfies `predicate(receiver,
/// error, diverging epoch)`.
fn fetch_response<W>(
    step: &Transition<'_, W>,
    predicate: impl Fn(Node, i16, Option<u8>) -> bool,
) -> bool {
    step.sent.iter().any(|envelope| match &*envelope.message {
        Message::FetchAnswer { error, diverging, .. } => {
            predicate(envelope.to, *error, diverging.map(|end| end.epoch))
        }
        Message::EpochEndAnswer { error, .. } => predicate(envelope.to, *error, None),
        _ => false,
    })
}

/// Whether the step changes a running broker, without stopping it, in a way that satisfies
/// `predicate(before, after)`.
fn any_live_broker<W: World>(
    step: &Transition<'_, W>,
    predicate: impl Fn(&BrokerView, &BrokerView) -> bool,
) -> bool {
    step.after.nodes().any(|node| {
        let old = step.before.broker(node);
        let new = step.after.broker(node);
        !std::ptr::eq(old, new)
            && step.before.is_up(node)
            && step.after.is_up(node)
            && predicate(old, new)
            && old != new
    })
}

/// Whether the step applies metadata at a broker that satisfies `predicate(before, after)`.
fn applies_metadata<W: World>(
    step: &Transition<'_, W>,
    predicate: impl Fn(&BrokerView, &BrokerView) -> bool,
) -> bool {
    match *step.action {
        Action::ApplyMetadata { broker, .. } => {
            predicate(step.before.broker(broker), step.after.broker(broker))
        }
        _ => false,
    }
}

/// Whether the broker is a leader whose HW is below its own LEO and every selected follower's LEO.
fn all_past_hw(view: &BrokerView, selected: impl Fn(Node) -> bool) -> bool {
    let Role::Leader { followers, .. } = &view.role else { return false };
    let past_hw = |leo: u8| leo > view.hw;
    let mut followers = followers.iter().filter(|follower| selected(follower.broker));
    past_hw(view.log.len() as u8) && followers.all(|follower| follower.leo.is_some_and(past_hw))
}
