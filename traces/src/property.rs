//! The properties of single states: the invariants, and the losses that a search can look for.
//!
//! To add one, append an entry to the `properties!` table, and a test at the end of this file.
//! Searches, replays, the Explorer and `check list properties` all read that table.
//!
//! A committed record is a pair of its offset and its value. `ghost/guarantee.rs` says which of
//! them must survive.

use std::fmt;

use crate::acks::{given_up, weak_acks};
use crate::action::{Acks, Node};
use crate::bounds::{Bounds, Elr, Unclean};
use crate::checks::Grounds;
use crate::ghost::Exemption;
use crate::view::{BrokerView, Record, Role, World};

/// When a search for all properties includes this one. A search can always ask for it alone.
#[derive(Clone, Copy, Debug)]
pub enum Checked {
    /// In every search, and in every step of a replay.
    Everywhere,
    /// In a search whose bounds meet this condition.
    If(fn(&Bounds) -> bool),
    /// Never.
    OnRequest,
}

/// Defines [`Property`] and [`Reason`] from one entry per property, such as:
///
/// ```text
/// NoGaps {
///     id: "no-gaps",
///     sentence: "no leader appends an idempotent producer's batch without the one before it",
///     within_claim_only: false,
///     check: |world| { world.ghost().sequences.has_gap.then_some(Reason::Gap) },
///     reasons: { Gap => "a leader appended a batch whose predecessor it lacks", },
/// }
/// ```
///
/// This defines `Property::NoGaps` and `Reason::Gap`, which is displayed as its message. Each other
/// part becomes the arm for `NoGaps` in the method of [`Property`] that has the part's name.
///
/// `check` takes a [`World`] and returns `Some(reason)` on a violation. `reasons` declares the
/// variants of [`Reason`] that it returns, each with a message that formats all of its fields. The
/// default for `kind` is `Always`, and for `checked` it is `Everywhere`. The macro selects these as
/// `[given, default][0]`, where the first element is there only if the entry gives it.
macro_rules! properties {
    ($($name:ident {
        id: $id:literal,
        sentence: $sentence:literal,
        $(kind: $kind:ident,)?
        $(checked: $checked:expr,)?
        within_claim_only: $within_claim_only:literal,
        check: |$world:ident| $check:block,
        reasons: { $($reason:ident $({ $($field:ident: $type:ty),+ })? => $message:literal,)* },
    })+) => {
        /// A condition that is checked on single states.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Property {
            $(#[doc = $sentence] $name,)+
        }

        impl Property {
            /// Every property, in the order of the table.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// The id used on the command line and in files.
            pub const fn id(self) -> &'static str {
                [$($id),+][self as usize]
            }

            /// Describes the property in one sentence.
            pub const fn sentence(self) -> &'static str {
                [$($sentence),+][self as usize]
            }

            /// Whether a state that fails [`Self::check`] is a violation, or only a witness. A lost
            /// record is a witness if the configuration may allow the loss.
            #[inline]
            pub fn kind(self) -> Kind {
                match self {
                    $(Self::$name => [$(Kind::$kind,)? Kind::Always][0],)+
                }
            }

            /// When a search for all properties includes this one.
            #[inline]
            pub fn checked(self) -> Checked {
                match self {
                    $(Self::$name => [$($checked,)? Checked::Everywhere][0],)+
                }
            }

            /// Whether the property leaves out the records that are
            /// [excused](crate::Ghost::excused).
            #[inline]
            pub fn within_claim_only(self) -> bool {
                match self {
                    $(Self::$name => $within_claim_only,)+
                }
            }

            /// Checks a state: `None` if the property holds, otherwise why it is violated.
            pub fn check<W: World>(self, world: &W) -> Option<Reason> {
                match self {
                    $(Self::$name => {
                        fn check<W: World>($world: &W) -> Option<Reason> $check
                        check(world)
                    })+
                }
            }
        }

        /// Why a property is violated.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[expect(missing_docs, reason = "each variant's message explains its fields")]
        pub enum Reason {
            $($(#[doc = $message] $reason $({ $($field: $type),+ })?,)*)+
        }

        impl fmt::Display for Reason {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match *self {
                    $($(Self::$reason $({ $($field),+ })? => write!(f, $message),)*)+
                }
            }
        }
    };
}

properties! {
    CommittedSurvives {
        id: "committed-survives",
        sentence: "every record acknowledged with acks=all or readable below a leader's high \
            watermark is at its offset in the log of every current leader",
        within_claim_only: true,
        check: |world| {
            world.current_leaders().find_map(|leader| {
                let committed = world.ghost().latest_values();
                let (offset, value) = first_missing_of(world, leader, committed)?;
                Some(Reason::Missing { leader, offset, value })
            })
        },
        reasons: {
            Missing { leader: Node, offset: u8, value: u8 } =>
                "value {value} was committed at offset {offset} and the current leader b{leader} \
                 does not have it there",
        },
    }

    LogsMatch {
        id: "logs-match",
        sentence: "two logs agree below the smaller of their two high watermarks",
        within_claim_only: true,
        check: |world| {
            world.nodes().find_map(|one| {
                (one + 1..=world.brokers()).find_map(|other| {
                    let upto = world.hw(one).min(world.hw(other));
                    let offset = first_difference(world, [one, other], upto)?;
                    Some(Reason::Differ { one, other, offset })
                })
            })
        },
        reasons: {
            Differ { one: Node, other: Node, offset: u8 } =>
                "b{one} and b{other} hold different records at offset {offset}, below both high \
                 watermarks",
        },
    }

    ConsistentRead {
        id: "consistent-read",
        sentence: "no offset ever shows two different records to consumers",
        within_claim_only: true,
        check: |world| {
            world.ghost().read_differs.then_some(Reason::ReadDiffers)
        },
        reasons: {
            ReadDiffers => "an offset showed two different values to readers",
        },
    }

    LeaderHwMonotone {
        id: "leader-hw-monotone",
        sentence: "within one leader epoch the leader's high watermark never decreases",
        within_claim_only: false,
        check: |world| {
            world.ghost().leader_hw_fell.then_some(Reason::HwFell)
        },
        reasons: {
            HwFell => "a leader's high watermark decreased within its leader epoch",
        },
    }

    HwInLog {
        id: "hw-in-log",
        sentence: "the high watermark lies between log start and log end on every broker",
        within_claim_only: false,
        check: |world| {
            world.nodes().find_map(|broker| {
                let view = world.broker(broker);
                let hw = world.hw(broker);
                let start = view.log_start;
                let leo = view.log.len() as u8;

                if world.is_up(broker) && hw < start {
                    Some(Reason::HwBelowStart { broker, hw, start })
                } else if hw > leo {
                    Some(Reason::HwBeyondLog { broker, hw, leo })
                } else {
                    None
                }
            })
        },
        reasons: {
            HwBeyondLog { broker: Node, hw: u8, leo: u8 } =>
                "b{broker} has high watermark {hw} and log end {leo}",
            HwBelowStart { broker: Node, hw: u8, start: u8 } =>
                "b{broker} has high watermark {hw} and log start {start}",
        },
    }

    EpochsOrdered {
        id: "epochs-ordered",
        sentence: "epochs in a log never decrease; leader-epoch cache entries increase in epoch \
            and start offset and agree with the log",
        within_claim_only: false,
        check: |world| {
            world.nodes().find_map(|broker| {
                let view = world.broker(broker);
                let BrokerView { log, epochs: cache, .. } = view;
                let in_order = log.is_sorted_by_key(|record| record.epoch)
                    && cache.is_sorted_by(|a, b| a.epoch < b.epoch && a.offset < b.offset)
                    // The last epoch may start at the log end, because it may have no records yet.
                    && cache.last().is_none_or(|last| usize::from(last.offset) <= log.len());
                // The entry that covers an offset is the last one that starts at or before it.
                let agree = view.records().all(|(offset, record)| {
                    let entry = cache.iter().rfind(|entry| usize::from(entry.offset) <= offset);
                    entry.is_some_and(|entry| entry.epoch == record.epoch)
                });
                (!in_order || !agree).then_some(Reason::EpochsDisorder { broker })
            })
        },
        reasons: {
            EpochsDisorder { broker: Node } =>
                "b{broker}'s log and leader-epoch cache are out of order",
        },
    }

    CandidatesComplete {
        id: "candidates-complete",
        sentence: "every member of ISR and ELR whose registered incarnation is running or was shut \
            down cleanly has every committed record",
        within_claim_only: true,
        check: |world| {
            let image = &world.controller().image;
            let members = image.isr.iter().chain(&image.elr).copied();
            members.filter(|member| world.is_intact(*member)).find_map(|member| {
                let committed = world.ghost().latest_values();
                let (offset, value) = first_missing_of(world, member, committed)?;
                Some(Reason::Incomplete { member, offset, value })
            })
        },
        reasons: {
            Incomplete { member: Node, offset: u8, value: u8 } =>
                "value {value} was committed at offset {offset} and b{member}, which may be \
                 elected, does not have it there",
        },
    }

    AcknowledgedHonestly {
        id: "acknowledged-honestly",
        sentence: "when acks=all succeeds, at least min ISR brokers have held the record (as of \
            its commit, if it is deleted) unless a log was altered, and the record at that offset \
            is the producer's own",
        within_claim_only: false,
        check: |world| {
            world.ghost().dishonest.then_some(Reason::Dishonest)
        },
        reasons: {
            Dishonest =>
                "a produce was acknowledged although fewer than min ISR brokers had ever held its \
                 record, or another record had replaced it",
        },
    }

    OneLeaderPerEpoch {
        id: "one-leader-per-epoch",
        sentence: "at most one broker leads in an epoch",
        within_claim_only: false,
        check: |world| {
            let led_epoch = |node: Node| world.leads(node).filter(|_| world.is_up(node));
            let shares_epoch = |one: Node| {
                let mut others = one + 1..=world.brokers();
                others.any(|other| led_epoch(one).is_some() && led_epoch(one) == led_epoch(other))
            };
            let is_shared = world.ghost().epoch_shared || world.nodes().any(shares_epoch);
            is_shared.then_some(Reason::TwoLeaders)
        },
        reasons: {
            TwoLeaders => "two brokers were leaders of one epoch",
        },
    }

    IsrSound {
        id: "isr-sound",
        sentence: "the leader is in the ISR; no member is fenced or shutting down; the ISR is \
            empty only with ELR on; the ELR is disjoint from it, and empty if min ISR is met; a \
            current leader's maximal ISR includes the controller's ISR; ISR, ELR and last known \
            leader are replicas",
        within_claim_only: false,
        check: |world| {
            let image = &world.controller().image;
            if let Some(leader) = image.leader.filter(|leader| !image.isr.contains(leader)) {
                return Some(Reason::LeaderOutside { leader });
            }
            if image.assignment.is_some() {
                let mut named = image.isr.iter().chain(&image.elr).chain(&image.last_leader);
                if let Some(&member) = named.find(|node| !image.is_replica(**node)) {
                    return Some(Reason::NotReplica { member });
                }
            }

            // Without ELR the last member stays in the ISR, even with no leader (rule BR7).
            if world.policy().elr == Elr::Off && image.isr.is_empty() {
                return Some(Reason::EmptyIsr);
            }
            let keeps_last_member =
                world.policy().elr == Elr::Off && image.isr.len() == 1 && image.leader.is_none();
            let inactive = |member: &Node| !image.is_active(*member) && !keeps_last_member;
            if let Some(member) = image.isr.iter().copied().find(inactive) {
                return Some(Reason::InactiveMember { member });
            }

            let has_min_isr = image.isr.len() >= usize::from(world.min_isr());
            if image.elr.iter().any(|member| has_min_isr || image.isr.contains(member)) {
                return Some(Reason::ElrBesideIsr);
            }

            world.current_leaders().find_map(|leader| {
                let Role::Leader { isr, pending, .. } = &world.broker(leader).role else {
                    return None;
                };
                let proposed = || pending.iter().flat_map(|proposal| &proposal.isr);
                let in_maximal =
                    |node: &Node| isr.contains(node) || proposed().any(|(id, _)| id == node);
                let member = image.isr.iter().copied().find(|node| !in_maximal(node))?;
                Some(Reason::NotMaximal { leader, member })
            })
        },
        reasons: {
            LeaderOutside { leader: Node } => "b{leader} leads and is not in the ISR",
            InactiveMember { member: Node } =>
                "b{member} is in the ISR but is fenced or shutting down",
            EmptyIsr => "the ISR is empty, and there is no ELR",
            ElrBesideIsr =>
                "a broker is in both ISR and ELR, or the ELR is not empty although min ISR is \
                 met",
            NotMaximal { leader: Node, member: Node } =>
                "the maximal ISR of leader b{leader} lacks b{member}, which the controller has in \
                 the ISR",
            NotReplica { member: Node } => "b{member} leads or may be elected, and has no replica",
        },
    }

    RefusedWritesNothing {
        id: "refused-writes-nothing",
        sentence: "a produce rejected with error 19 or 21 appends no record",
        within_claim_only: false,
        check: |world| {
            world.ghost().refused_written.then_some(Reason::RefusedWritten)
        },
        reasons: {
            RefusedWritten => "a rejected produce was appended",
        },
    }

    EndOffsetKept {
        id: "end-offset-kept",
        sentence: "the latest offset that a current leader reports to consumers covers every \
            committed record, and no more than they can read there",
        within_claim_only: true,
        check: |world| {
            // This check implies that reported offsets never decrease: an earlier report covered
            // only committed records, and a later report must cover all committed records.
            let committed = world.ghost().covered_end();
            world.current_leaders().find_map(|leader| {
                let told = world.told_end(leader)?;
                let readable = world.readable(leader);
                let wrong = told < committed || told > readable;
                wrong.then_some(Reason::WrongEnd { leader, told, committed, readable })
            })
        },
        reasons: {
            WrongEnd { leader: Node, told: u8, committed: u8, readable: u8 } =>
                "the current leader b{leader} reports latest offset {told}, but records are \
                 committed below offset {committed} and readable there below {readable}",
        },
    }

    OffsetCommitsKept {
        id: "offset-commits-kept",
        sentence: "a current leader that serves as a group coordinator has loaded every committed \
            record of its log, and no other",
        within_claim_only: true,
        check: |world| {
            let committed = world.ghost().covered_end();
            world.current_leaders().find_map(|leader| {
                // Records that the leader's log lacks are reported by `committed-survives`.
                let committed = committed.min(world.log(leader).len() as u8);
                let is_wrong = |offset: &u8| *offset < committed || *offset > world.hw(leader);
                let loaded = world.loaded(leader).filter(is_wrong)?;
                Some(Reason::WrongLoad { leader, loaded, committed })
            })
        },
        reasons: {
            WrongLoad { leader: Node, loaded: u8, committed: u8 } =>
                "the coordinator b{leader} has loaded the offset commits below offset {loaded}, \
                 but those below {committed} are committed",
        },
    }

    NoDuplicates {
        id: "no-duplicates",
        sentence: "no leader appends an idempotent producer's batch that is already in its log",
        within_claim_only: false,
        check: |world| {
            world.ghost().sequences.has_duplicate.then_some(Reason::Duplicate)
        },
        reasons: {
            Duplicate => "a leader appended a retried batch a second time",
        },
    }

    NoGaps {
        id: "no-gaps",
        sentence: "no leader appends an idempotent producer's batch without the one before it",
        within_claim_only: false,
        check: |world| {
            world.ghost().sequences.has_gap.then_some(Reason::Gap)
        },
        reasons: {
            Gap => "a leader appended a batch whose predecessor it lacks",
        },
    }

    DataLoss {
        id: "data-loss",
        sentence: "a current leader lacks a record that was committed, or appended with acks=1 or \
            acks=0, within the guarantee or outside it",
        kind: Witness,
        checked: Checked::If(|_| true),
        within_claim_only: false,
        check: |world| {
            let is_weak = weak_acks(world.acks()).is_some();
            world.current_leaders().find_map(|leader| {
                if is_weak && lacks_an_appended_record(world, leader) {
                    return Some(Reason::AppendedMissing { leader });
                }
                missing_from(world, leader)
            })
        },
        reasons: {
            AppendedMissing { leader: Node } =>
                "the current leader b{leader} lacks a record that was appended",
        },
    }

    ReadDataLoss {
        id: "read-data-loss",
        sentence: "a current leader lacks a record that consumers could read",
        kind: Witness,
        // If all producers use acks=all, this is the same as `data-loss`.
        checked: Checked::If(|bounds| weak_acks(&bounds.acks).is_some()),
        within_claim_only: false,
        check: |world| {
            world.current_leaders().find_map(|leader| missing_from(world, leader))
        },
        reasons: {},
    }

    LeaderKeeps {
        id: "acks-1-leader-keeps",
        sentence: "a leader keeps its records while its leader epoch lasts: the first leader has \
            every produced record, and a later leader has every record of its epoch that is in \
            any log",
        checked: Checked::If(|bounds| bounds.acks.contains(&Acks::Leader)),
        within_claim_only: false,
        check: |world| {
            let epoch = world.controller().image.leader_epoch;
            let leader = world.current_leaders().find(|&leader| {
                let view = world.broker(leader);
                let mut copies = world.nodes().flat_map(|node| world.broker(node).records());
                let lacks_a_copy = copies.any(|(offset, record)| {
                    let is_due = record.epoch == epoch && offset >= view.log_start.into();
                    is_due && view.log.get(offset) != Some(record)
                });
                lacks_a_copy || (epoch == 0 && lacks_an_appended_record(world, leader))
            })?;
            Some(Reason::OwnMissing { leader })
        },
        reasons: {
            OwnMissing { leader: Node } =>
                "b{leader} lacks a record that it appended in its current leader epoch",
        },
    }

    AtMostOnce {
        id: "acks-0-at-most-once",
        sentence: "no log has a record twice, or before one that was sent earlier",
        checked: Checked::If(|bounds| bounds.acks.contains(&Acks::None)),
        within_claim_only: false,
        check: |world| {
            let broker = world.nodes().find(|&broker| {
                let values = world.broker(broker).records().map(|(_, record)| record.value);
                !values.is_sorted_by(|earlier, later| earlier < later)
            })?;
            Some(Reason::Reordered { broker })
        },
        reasons: {
            Reordered { broker: Node } =>
                "b{broker} has a record twice, or before one that was sent earlier",
        },
    }

    OneCopySuffices {
        id: "one-copy-suffices",
        sentence: "a committed record is in some log and in every current leader's, however many \
            brokers fail, unless a failure took its last copy, or an operator allowed an \
            unclean election",
        checked: Checked::If(|bounds| bounds.elr == Elr::On),
        within_claim_only: false,
        check: |world| {
            let (offset, value) = given_up(world).filter(|_| !world.ghost().disks.is_altered)?;
            Some(Reason::GivenUp { offset, value })
        },
        reasons: {
            GivenUp { offset: u8, value: u8 } =>
                "value {value} at offset {offset} is given up, although a copy survived",
        },
    }

    AcknowledgedSurvives {
        id: "acknowledged-survives",
        sentence: "every record acknowledged with acks=all is at its offset in the log of every \
            current leader",
        // Remembering the acknowledgements tells states apart that are otherwise equal.
        checked: Checked::OnRequest,
        within_claim_only: true,
        check: |world| {
            let acknowledged = world.ghost().acknowledged.as_ref()?;
            world.current_leaders().find_map(|leader| {
                let (offset, value) = first_missing_of(world, leader, by_offset(acknowledged))?;
                Some(Reason::AcknowledgedMissing { leader, offset, value })
            })
        },
        reasons: {
            AcknowledgedMissing { leader: Node, offset: u8, value: u8 } =>
                "value {value} was acknowledged at offset {offset} and the current leader \
                 b{leader} does not have it there",
        },
    }

    SeenSurvives {
        id: "seen-survives",
        sentence: "every record that a consumer could read is at its offset in the log of every \
            current leader",
        checked: Checked::OnRequest,
        within_claim_only: true,
        check: |world| {
            world.current_leaders().find_map(|leader| {
                let read = by_offset(&world.ghost().read);
                let (offset, value) = first_missing_of(world, leader, read)?;
                Some(Reason::SeenMissing { leader, offset, value })
            })
        },
        reasons: {
            SeenMissing { leader: Node, offset: u8, value: u8 } =>
                "consumers could read value {value} at offset {offset} and the current leader \
                 b{leader} does not have it there",
        },
    }

    NoStaleTruncation {
        id: "no-stale-truncation",
        sentence: "no follower truncates the last copy of a committed record on the response of a \
            deposed leader",
        checked: Checked::If(|bounds| {
            bounds.elr == Elr::On && bounds.unclean == Unclean::Forbidden
        }),
        within_claim_only: false,
        check: |world| {
            let ghost = world.ghost();
            let has_copy =
                |record| world.nodes().any(|node| ghost.has_copy(world.broker(node), record));
            // If the search names this loss, the ghost state has noted it and dropped the record.
            // Otherwise the record still counts as surviving, and has no copy.
            let is_gone = ghost.has_exempted(Exemption::StaleTruncation)
                || (!world.names_stale_truncation() && !ghost.surviving().all(has_copy));
            is_gone.then_some(Reason::LastCopyTruncated)
        },
        reasons: {
            LastCopyTruncated => "a follower has truncated the last copy of a committed record",
        },
    }

    KnownCommittedKept {
        id: "known-committed-kept",
        sentence: "a follower never gives up a record below its high watermark, unless a leader \
            has deleted it or an unclean election came after it",
        checked: Checked::OnRequest,
        within_claim_only: false,
        check: |world| {
            world.ghost().disks.has_given_up.then_some(Reason::KnownGivenUp)
        },
        reasons: {
            KnownGivenUp => "a follower has given up a record that it knew to be committed",
        },
    }

    NoFalseAlarm {
        id: "no-false-alarm",
        sentence: "unless a disk is wrong, no replica objects, except to a deletion that the \
            controller has allowed and the replica has not learned of",
        checked: Checked::OnRequest,
        within_claim_only: false,
        check: |world| {
            let deletable = world.controller().image.history?.deletable;
            let alarms = |node: &Node| match world.broker(*node).objection {
                // An objection to a log start is no false alarm if the controller has allowed that
                // deletion, of which the replica has yet to learn.
                Some(Grounds::LogStart(start)) => deletable < Some(start),
                objection => objection.is_some(),
            };
            let objection = world.nodes().find(alarms).map(|broker| Reason::FalseAlarm { broker });
            let deposition = world.controller().dispute.map(|_| Reason::FalselyDeposed);
            objection.or(deposition).filter(|_| !world.ghost().disks.is_any_wrong())
        },
        reasons: {
            FalseAlarm { broker: Node } => "b{broker} objects, although no disk is wrong",
            FalselyDeposed => "the controller has deposed a leader, although no disk is wrong",
        },
    }

    DisputeLosesNothing {
        id: "dispute-loses-nothing",
        sentence: "the leader that is elected after an objection has every committed record of \
            which a replica has a copy",
        checked: Checked::OnRequest,
        within_claim_only: false,
        check: |world| {
            world.ghost().disks.has_misjudged.then_some(Reason::Misjudged)
        },
        reasons: {
            Misjudged => "the leader that was elected after an objection lacks a committed record",
        },
    }

    ForcedChoiceStands {
        id: "forced-choice-stands",
        sentence: "after a forced election, no leader has an earlier record that the elected log \
            lacked, until the next unclean election",
        checked: Checked::OnRequest,
        within_claim_only: false,
        check: |world| {
            let choice = world.ghost().choice.as_ref()?;
            world.current_leaders().filter(|_| !world.ghost().disks.is_altered).find_map(|leader| {
                let mut records = world.broker(leader).records();
                let (offset, record) =
                    records.find(|(at, record)| choice.has_given_up(*at, **record))?;
                Some(Reason::ChoiceUndone { leader, offset: offset as u8, value: record.value })
            })
        },
        reasons: {
            ChoiceUndone { leader: Node, offset: u8, value: u8 } =>
                "the operator gave up value {value} at offset {offset}, and the current leader \
                 b{leader} has it again",
        },
    }
}

fn missing_from<W: World>(world: &W, leader: Node) -> Option<Reason> {
    let (offset, value) = first_missing(world, leader)?;
    Some(Reason::Missing { leader, offset, value })
}

/// Returns the offset and value of the first committed record that this broker lacks, whether or
/// not the guarantee covers it.
pub(crate) fn first_missing<W: World>(world: &W, broker: Node) -> Option<(u8, u8)> {
    let ghost = world.ghost();
    let mut records = by_offset(&ghost.committed).chain(ghost.latest_values());
    records.find(|record| lacks(world, broker, *record))
}

/// Returns the first of these records that this broker lacks, and that the guarantee covers.
fn first_missing_of<W: World>(
    world: &W,
    broker: Node,
    mut records: impl Iterator<Item = (u8, u8)>,
) -> Option<(u8, u8)> {
    records.find(|record| lacks(world, broker, *record) && world.ghost().covers(*record))
}

/// Whether a broker lacks this offset and value. It does not lack a record that both it and a
/// leader have deleted by advancing the log start offset.
fn lacks<W: World>(world: &W, broker: Node, record: (u8, u8)) -> bool {
    let view = world.broker(broker);
    let (offset, _) = record;
    offset >= view.log_start.min(world.ghost().deleted) && !view.has(record)
}

#[inline]
fn by_offset(values: &[Option<u8>]) -> impl Iterator<Item = (u8, u8)> {
    (0..=u8::MAX).zip(values).filter_map(|(offset, value)| Some((offset, (*value)?)))
}

/// Returns the first offset below `upto` at which two brokers have different records, unless one of
/// these is excused.
fn first_difference<W: World>(world: &W, brokers: [Node; 2], upto: u8) -> Option<u8> {
    let [one, other] = brokers.map(|broker| world.broker(broker));
    let end = upto.min(one.log.len() as u8).min(other.log.len() as u8);
    (one.log_start.max(other.log_start)..end).find(|&offset| {
        let records = [one, other].map(|view| view.log[usize::from(offset)]);
        let is_excused = |record: &Record| world.ghost().is_excused(offset, *record);
        records[0] != records[1] && !records.iter().any(is_excused)
    })
}

/// A log's length includes its deleted records.
fn lacks_an_appended_record<W: World>(world: &W, leader: Node) -> bool {
    world.log(leader).len() < world.appended().into()
}

impl Property {
    /// The inverse of [`Property::id`].
    pub fn by_id(id: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|property| property.id() == id)
    }

    /// Whether the property is checked [everywhere](Checked::Everywhere).
    pub fn is_invariant(self) -> bool {
        matches!(self.checked(), Checked::Everywhere)
    }

    /// Whether a run with this budget of wrong disks must have the property, or `None` if the
    /// budget does not decide that. The guarantee in terms of min ISR counts only power losses, so
    /// after a wrong disk `one-copy-suffices` takes its place.
    pub fn applies_with(self, wrong_disks: u8) -> Option<bool> {
        match self {
            Self::KnownCommittedKept => Some(true),
            Self::NoFalseAlarm => Some(wrong_disks == 0),
            Self::DisputeLosesNothing => Some(wrong_disks > 0),
            Self::OneCopySuffices => None,
            // `one-copy-suffices` includes it.
            Self::NoStaleTruncation => Some(false),
            _ if wrong_disks == 0 => None,
            _ => Some(self.is_invariant() && !self.within_claim_only()),
        }
    }

    /// The properties that are checked [everywhere](Checked::Everywhere).
    #[inline]
    pub fn invariants() -> impl Iterator<Item = Self> + Clone {
        Self::ALL.iter().copied().filter(|property| property.is_invariant())
    }
}

/// Returns the id of each invariant that a state violates, with the reason. In a run with a budget
/// of wrong disks, the invariants are those that [apply](Property::applies_with) so far.
pub fn violations<W: World>(world: &W) -> impl Iterator<Item = (&'static str, Reason)> {
    // The metadata has a history in every run in which a disk may be wrong. Without one, or if
    // `applies_with` does not decide, exactly the invariants are checked.
    let has_history = world.controller().image.history.is_some();
    // Only whether there has been a wrong disk matters, so the count is 0 or 1.
    let wrong_disks_so_far = has_history.then(|| u8::from(world.ghost().disks.is_any_wrong()));
    let applies = move |property: &Property| {
        let decided = wrong_disks_so_far.and_then(|count| property.applies_with(count));
        // This one is always checked, because it holds trivially without a forced election.
        *property == Property::ForcedChoiceStands || decided.unwrap_or(property.is_invariant())
    };
    Property::ALL
        .iter()
        .copied()
        .filter(applies)
        .filter_map(|property| Some((property.id(), property.check(world)?)))
}

/// The three kinds of goal that a report lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// An invariant, which must hold in every state.
    Always,
    /// A situation that must occur in some step of a scenario that expects it.
    Witness,
    /// A goal that must stay reachable from every state.
    Progress,
}

impl Kind {
    /// The kind's name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Always => "always",
            Self::Witness => "witness",
            Self::Progress => "progress",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::History;
    use crate::fixture::{delete_first_record, healthy};
    use crate::view::{ClusterView, Outcome, ProcessState, Proposal, Session};
    use crate::witness::Witness;

    const NONE: [&str; 0] = [];

    /// The ids of the properties that a healthy cluster violates after this change.
    ///
    /// In that cluster, b1 (`brokers[0]`) leads b2 in epoch 1, with min ISR 2. Both have the
    /// committed values 1 and 2, from epochs 0 and 1. The high watermark is 2 on b1, and 1 on b2.
    /// `leader()` borrows b1's epoch, its ISR and its pending proposal.
    fn violated(change: impl FnOnce(&mut ClusterView)) -> Vec<&'static str> {
        let mut world = healthy();
        change(&mut world);
        violations(&world).map(|(id, _)| id).collect()
    }

    #[test]
    fn rows_are_indexed_by_discriminant() {
        assert!(Property::ALL.iter().all(|p| Property::by_id(p.id()) == Some(*p)));
        assert!(
            Witness::TABLE.iter().enumerate().all(|(i, w)| w.0 as usize == i && w.0.id() == w.1)
        );
        assert_eq!(Property::by_id("logs-match"), Some(Property::LogsMatch));
        assert_eq!(Witness::by_id("error-19"), Some(Witness::Error19));
        assert_eq!(Property::by_id("error-19"), None);
        assert_eq!(Witness::by_id("logs-match"), None);
        assert_eq!((Property::by_id("nonsense"), Witness::by_id("nonsense")), (None, None));
    }

    #[test]
    fn each_log_property_detects_only_its_own_violation() {
        assert_eq!(violated(|_| ()), [""; 0]);

        // A leader reports its high watermark as the latest offset, but only once that has reached
        // the start of its epoch.
        let begun_at_the_end = |w: &mut ClusterView| match &mut w.brokers[0].role {
            Role::Leader { epoch_start, .. } => *epoch_start = 2,
            _ => panic!("b1 leads"),
        };
        let lags = |w: &mut ClusterView| w.brokers[0].hw = 1;
        assert_eq!(violated(lags), ["end-offset-kept"]);
        assert_eq!(
            violated(|w| {
                lags(w);
                begun_at_the_end(w);
            }),
            NONE,
            "no offset is reported yet"
        );

        // b1 lacks a committed record, and still leads in the current epoch. It is taken out of the
        // ISR, so that `candidates-complete` does not apply to it.
        assert_eq!(
            violated(|w| {
                w.controller.image.isr = vec![2];
                w.controller.image.elr.clear();
                w.controller.image.min_isr = 1;
                w.controller.image.leader = Some(2);
                w.brokers[0].log.pop();
                w.brokers[0].hw = 1;
                begun_at_the_end(w);
            }),
            ["committed-survives"]
        );

        // b2 has another value below both high watermarks.
        assert_eq!(
            violated(|w| {
                w.brokers[1].log[0].value = 9;
                w.ghost.committed.clear();
            }),
            ["logs-match"]
        );
        assert_eq!(violated(|w| w.ghost.read_differs = true), ["consistent-read"]);
        assert_eq!(violated(|w| w.ghost.leader_hw_fell = true), ["leader-hw-monotone"]);
        assert_eq!(violated(|w| w.brokers[1].hw = 3), ["hw-in-log"]);

        // The epoch cache must be in order, and must agree with the log.
        assert_eq!(violated(|w| w.brokers[0].epochs[1].offset = 0), ["epochs-ordered"]);
        assert_eq!(violated(|w| w.brokers[1].epochs.truncate(1)), ["epochs-ordered"]);
        let begun_at = |offset| violated(|w| w.brokers[1].epochs.push((2, offset).into()));
        assert_eq!(begun_at(2), NONE, "an epoch without records");
        assert_eq!(begun_at(3), ["epochs-ordered"], "a start beyond the log end");
    }

    #[test]
    fn each_membership_and_produce_property_detects_only_its_own_violation() {
        // b2 lacks a committed record. That matters only while it is in the ISR, and its registered
        // incarnation is running or has stopped cleanly.
        let outside = |w: &mut ClusterView| w.controller.image.isr = vec![1];
        let short = |w: &mut ClusterView| {
            w.brokers[1].log.pop();
            w.brokers[1].epochs.pop();
        };
        assert_eq!(violated(short), ["candidates-complete"]);
        assert_eq!(
            violated(|w| {
                short(w);
                outside(w);
            }),
            NONE,
            "no member"
        );
        assert_eq!(
            violated(|w| {
                short(w);
                w.brokers[1].life = ProcessState::Crashed;
            }),
            NONE
        );
        assert_eq!(
            violated(|w| {
                short(w);
                w.brokers[1].broker_epoch = 3;
            }),
            NONE,
            "restarted"
        );
        let stopped = violated(|w| {
            short(w);
            w.brokers[1].life = ProcessState::Stopped;
        });
        assert_eq!(stopped, ["candidates-complete"]);
        assert_eq!(violated(|w| w.ghost.dishonest = true), ["acknowledged-honestly"]);
        assert_eq!(violated(|w| w.ghost.epoch_shared = true), ["one-leader-per-epoch"]);

        // Both brokers lead in epoch 1.
        let both = |w: &mut ClusterView| {
            w.brokers[1].role = w.brokers[0].role.clone();
            w.brokers[1].hw = 2;
        };
        assert_eq!(violated(both), ["one-leader-per-epoch"]);
        assert_eq!(
            violated(|w| {
                both(w);
                w.brokers[1].life = ProcessState::Crashed;
            }),
            NONE
        );
        assert_eq!(violated(|w| w.ghost.sequences.has_duplicate = true), ["no-duplicates"]);
        assert_eq!(violated(|w| w.ghost.sequences.has_gap = true), ["no-gaps"]);
        assert_eq!(violated(|w| w.ghost.refused_written = true), ["refused-writes-nothing"]);
    }

    #[test]
    fn every_kind_of_unsound_isr_is_detected() {
        let isr = |change: fn(&mut ClusterView)| violated(change);
        assert_eq!(isr(|w| w.controller.image.leader = Some(2)), NONE);
        let leader_outside = |w: &mut ClusterView| w.controller.image.isr = vec![2];
        assert_eq!(isr(leader_outside), ["isr-sound"]);
        for state in [Session::Fenced, Session::ShuttingDown] {
            assert_eq!(violated(|w| w.controller.image.brokers[1].state = state), ["isr-sound"]);
        }
        assert_eq!(isr(|w| w.controller.image.elr = vec![2]), ["isr-sound"], "in both");

        // An ELR is allowed only while the ISR is under min ISR.
        let eligible = |w: &mut ClusterView| {
            w.controller.image.isr = vec![1];
            w.controller.image.elr = vec![2];
        };
        assert_eq!(isr(eligible), NONE);
        let full = violated(|w| {
            eligible(w);
            w.controller.image.min_isr = 1;
        });
        assert_eq!(full, ["isr-sound"], "although min ISR is met");

        // The current leader's maximal ISR must include the controller's ISR.
        assert_eq!(isr(|w| *w.leader().1 = vec![1]), ["isr-sound"], "not maximal");
        let proposed = violated(|w| {
            *w.leader().1 = vec![1];
            let isr = vec![(1, Some(1)), (2, Some(2))];
            *w.leader().2 = Some(Proposal { isr, outcome: Outcome::Unknown });
        });
        assert_eq!(proposed, NONE, "a proposed member is in the maximal ISR");
        let older = violated(|w| {
            *w.leader().1 = vec![1];
            *w.leader().0 = 0;
        });
        assert_eq!(older, NONE, "a leader of an older epoch");
    }

    #[test]
    fn a_leader_of_an_older_epoch_or_a_dead_one_is_not_the_current_leader() {
        let lost = |w: &mut ClusterView| {
            w.controller.image.isr = vec![2];
            w.controller.image.leader = Some(2);
            w.controller.image.min_isr = 1;
            w.brokers[0].log.clear();
            w.brokers[0].epochs.clear();
            w.brokers[0].hw = 0;
        };
        assert_eq!(violated(lost), ["committed-survives"]);
        assert_eq!(
            violated(|w| {
                lost(w);
                *w.leader().0 = 0;
            }),
            NONE
        );
        assert_eq!(
            violated(|w| {
                lost(w);
                w.brokers[0].life = ProcessState::Crashed;
            }),
            NONE
        );
    }

    #[test]
    fn an_excused_record_excuses_no_other() {
        let lose_the_second = |w: &mut ClusterView, excused: u8| {
            w.ghost.latest = w.brokers[0].log.iter().copied().map(Some).collect();
            w.ghost.excused = vec![(excused, w.brokers[0].log[usize::from(excused)])];
            w.brokers[0].log.pop();
            w.brokers[0].hw = 1;
        };
        assert_eq!(violated(|w| lose_the_second(w, 1)), NONE);
        assert!(violated(|w| lose_the_second(w, 0)).contains(&"committed-survives"));
    }

    #[test]
    fn an_acknowledged_record_and_a_seen_one_are_checked_apart() {
        let lost = |acknowledged: &[Option<u8>], read: &[Option<u8>]| {
            let mut world = healthy();
            world.brokers[0].log.pop();
            world.ghost.acknowledged = Some(acknowledged.to_vec());
            world.ghost.read = read.to_vec();
            let properties = [Property::AcknowledgedSurvives, Property::SeenSurvives];
            properties.map(|property| property.check(&world).is_some())
        };
        let first = [Some(1)];
        let both = [Some(1), Some(2)];
        assert_eq!(lost(&first, &first), [false, false]);
        assert_eq!(lost(&both, &first), [true, false]);
        assert_eq!(lost(&first, &both), [false, true]);
    }

    #[test]
    fn only_records_that_a_leader_deleted_may_be_missing() {
        assert_eq!(
            violated(|w| delete_first_record(w, 2)),
            ["candidates-complete"],
            "nobody deleted it"
        );
        assert_eq!(
            violated(|w| delete_first_record(w, 1)),
            ["committed-survives", "candidates-complete"]
        );
        let deleted = |w: &mut ClusterView| {
            delete_first_record(w, 2);
            w.ghost.deleted = 1;
        };
        assert_eq!(violated(deleted), NONE);
        assert_eq!(
            violated(|w| {
                deleted(w);
                w.brokers[1].hw = 0;
            }),
            ["hw-in-log"]
        );
        let lost = violated(|w| {
            deleted(w);
            w.brokers[1].log.pop();
        });
        assert_eq!(lost, ["candidates-complete"], "the next record");
        let other = violated(|w| {
            w.ghost.deleted = 1;
            w.brokers[1].log[0].value = 9;
        });
        assert_eq!(other, ["logs-match", "candidates-complete"], "another one in its place");
    }

    #[test]
    fn a_wrong_disk_exchanges_the_invariants() {
        let objects = |w: &mut ClusterView, is_altered| {
            w.controller.image.history = Some(History::default());
            w.ghost.disks.is_altered = is_altered;
            w.brokers[1].objection = Some(Grounds::EmptyLog);
            w.brokers[1].log[0].value = 9;
        };
        let sound = ["logs-match", "candidates-complete", "no-false-alarm"];
        assert_eq!(violated(|w| objects(w, false)), sound);
        assert_eq!(violated(|w| objects(w, true)), NONE);
        let wrong = violated(|w| {
            objects(w, true);
            (w.ghost.disks.has_given_up, w.ghost.disks.has_misjudged) = (true, true);
        });
        assert_eq!(wrong, ["known-committed-kept", "dispute-loses-nothing"]);
    }
}
