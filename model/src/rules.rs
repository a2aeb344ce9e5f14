//! The rules of a protocol, as a struct with one function for each decision of a broker or the
//! controller.
//!
//! Together the correct functions *are* the specification. Each cites its rule code in
//! docs/protocol.md, or the KIP that it comes from. A [fault](super::fault) replaces a whole
//! function. A rule without arguments is a switch between two branches of its caller. A correct
//! function may ignore an argument or return a constant, and then exists for a fault to replace.
//!
//! In the table below, a row has the rule's name, an optional second name, its signature and its
//! correct function. The argument `at` is the state of the node that decides.

mod asked;
pub mod controller;
pub mod dispute;
mod facts;
pub mod follower;
pub mod isr;
mod knowledge;
pub mod leader;
pub mod recovery;
pub mod starts;

use std::fmt;
use std::sync::{Arc, LazyLock};

use klog_trace::action::{Acks, Node};
use klog_trace::message::Member;
use klog_trace::view::{DelayedProduce, FetchRecency, FollowerState, Proposal, Session};
use klog_trace::{EpochStart, Record};

use crate::mutants::{Mutations, mutants_of};

pub use asked::Asked;
pub use controller::{Candidate, IsrChange, ProposalFacts};
pub use facts::{BrokerFacts, ControllerFacts};
pub use follower::{DivergenceAction, LastResponse};
pub use isr::{HwFacts, Join, ProposalStatus, Trigger};
pub use knowledge::{Knowledge, LogEnd};
pub use leader::{Admission, FetchCheck, LeaderLog};
pub use recovery::{Holding, Standing};

/// The fetch offset, or the last fetched epoch, is not in the leader's log.
pub const OFFSET_OUT_OF_RANGE: i16 = 1;
/// The receiver is not the leader (rules F2, V1).
pub const NOT_LEADER_OR_FOLLOWER: i16 = 6;
/// A delayed produce expired (rule V4).
pub const REQUEST_TIMED_OUT: i16 = 7;
/// The ISR is below the min ISR; nothing was appended (rule A3).
pub const NOT_ENOUGH_REPLICAS: i16 = 19;
/// The ISR fell below the min ISR after the append (rule V3).
pub const NOT_ENOUGH_REPLICAS_AFTER_APPEND: i16 = 20;
/// An idempotent producer's batch is neither the next in sequence nor a retry (rule A9).
pub const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
/// The receiver is no longer the active controller.
pub const NOT_CONTROLLER: i16 = 41;
/// A proposal does not come from the leader, or leaves the leader out.
pub const INVALID_REQUEST: i16 = 42;
/// The request's leader epoch is older than the receiver's (rule F1).
pub const FENCED_LEADER_EPOCH: i16 = 74;
/// The request's leader epoch is newer than the receiver's (rule F1).
pub const UNKNOWN_LEADER_EPOCH: i16 = 75;
/// The sender's broker epoch is not the registered one.
pub const STALE_BROKER_EPOCH: i16 = 77;
/// A proposal's partition epoch is stale.
pub const INVALID_UPDATE_VERSION: i16 = 95;
/// A proposed member is not active, or its broker epoch is stale.
pub const INELIGIBLE_REPLICA: i16 = 107;
/// A proposal was applied, and completed a reassignment that removes its sender (rule J7).
pub const NEW_LEADER_ELECTED: i16 = 108;

/// A rule's entry in the table.
#[derive(Clone, Copy, Debug)]
pub struct RuleInfo {
    /// The name of the rule, and of its field in [`Rules`].
    pub name: &'static str,
    /// A second name that `--rule` accepts, and that starts the ids of the rule's mutants. For most
    /// rules it is the name again.
    pub alias: &'static str,
    /// The rule's code and what it decides, on one line.
    pub doc: &'static str,
    /// The path of the correct function in this module.
    pub function: &'static str,
}

/// Generates [`Rules`] from one table, along with its methods, names, docs and mutants. The row
///
/// ```text
/// advanced_hw alias raised: fn(hw: u8, candidate: u8; at: BrokerFacts) -> u8 = isr::advanced_hw,
/// ```
///
/// generates:
///
/// - the field `advanced_hw: Arc<dyn Fn(u8, u8, BrokerFacts) -> u8>`, and a method that calls it;
/// - its correct value, `Arc::new(|hw, candidate, _| isr::advanced_hw(hw, candidate))`;
/// - a [`RuleInfo`] with the name `advanced_hw` and the alias `raised`;
/// - the rule's *mutants*, each of which makes one small change to an argument or to the result.
///
/// The arguments after a semicolon are facts that are at hand where the rule is decided, but that
/// the correct function does not need. Only a replacement receives them. A rule has neither
/// [`BrokerFacts`] nor [`ControllerFacts`] if the search asks it about states that do not exist
/// yet. The names of the other arguments are part of the mutants' ids.
macro_rules! rules {
    ($($(#[doc = $doc:literal])+ $name:ident $(alias $alias:ident)?:
        fn($($arg:ident: $of:ty),* $(; $($more:ident: $more_of:ty),+)?) -> $result:ty
        = $correct:path,)*) => {
        /// The decisions of a protocol. Call a rule through its method, and replace it by
        /// assigning to its field.
        #[derive(Clone)]
        pub struct Rules {
            $(
                $(#[doc = $doc])+
                pub $name: Arc<dyn Fn($($of,)* $($($more_of),+)?) -> $result + Send + Sync>,
            )*
            /// See [`Self::declare`].
            declared: Vec<(&'static str, Knowledge)>,
            /// See [`Protocol::noting`](crate::Protocol::noting).
            pub(crate) asked: Option<Arc<Asked>>,
        }

        /// The position of each rule in the table.
        #[expect(non_camel_case_types, reason = "the variants are the rules' names")]
        enum Row {
            $($name,)*
        }

        /// The one copy of each correct rule. Any other function counts as a replacement.
        static CORRECT: LazyLock<Rules> = LazyLock::new(|| Rules {
            $($name: Arc::new(|$($arg,)* $($(_: $more_of),+)?| $correct($($arg),*)),)*
            declared: Vec::new(),
            asked: None,
        });

        impl Rules {
            /// Every rule, in the order of the table.
            pub const TABLE: &'static [RuleInfo] = &[$(RuleInfo {
                name: stringify!($name),
                // The first element is the alias if the row has one.
                alias: [$(stringify!($alias),)? stringify!($name)][0],
                doc: concat!($($doc),+).trim_ascii(),
                function: stringify!($correct),
            }),*];

            $(
                $(#[doc = $doc])+
                #[inline]
                pub fn $name(&self, $($arg: $of,)* $($($more: $more_of),+)?) -> $result {
                    if let Some(asked) = &self.asked {
                        asked.note(Row::$name as usize);
                    }
                    (self.$name)($($arg,)* $($($more),+)?)
                }
            )*

            /// Returns the names of the rules that are not those of [`Self::correct`].
            pub fn replaced(&self) -> Vec<&'static str> {
                let is_correct = [$(Arc::ptr_eq(&self.$name, &CORRECT.$name)),*];
                let rules = Self::names().zip(is_correct);
                rules.filter(|(_, is_correct)| !is_correct).map(|(name, _)| name).collect()
            }

            /// Returns the mutations of every rule, in the order of the table.
            #[inline]
            pub(crate) fn mutations() -> &'static [Mutations] {
                const { &[$(mutants_of!(
                    $name: fn($($arg: $of),*; $($($more_of),+)?) -> $result = $correct
                )),*] }
            }
        }
    };
}

impl Rules {
    /// Returns the rules of `klog`, without any fault.
    pub fn correct() -> Self {
        CORRECT.clone()
    }

    /// The name of every rule, in the order of the table.
    pub fn names() -> impl Iterator<Item = &'static str> + Clone {
        Self::TABLE.iter().map(|rule| rule.name)
    }

    /// Finds a rule by its name or its alias.
    pub fn info(name: &str) -> Option<&'static RuleInfo> {
        Self::TABLE.iter().find(|rule| rule.name == name || rule.alias == name)
    }
}

impl RuleInfo {
    /// Whether the rule is about replicas that may have lost records (rules Y1 to Y7).
    pub fn is_of_recovery(&self) -> bool {
        self.function.starts_with("recovery")
    }

    /// Whether the rule is a part of klog's safeguards, so that no other protocol asks it.
    pub fn is_safeguard(&self) -> bool {
        self.function.starts_with("dispute") || self.function.starts_with("starts")
    }
}

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rules").field("replaced", &self.replaced()).finish()
    }
}

rules! {
    /// Rule A3: whether an acks=all produce is appended or rejected.
    admits: fn(isr: usize, min_isr: u8; at: BrokerFacts) -> Admission = leader::admits,
    /// Rule A5: whether the response to an appended produce is delayed until the record is
    /// committed.
    waits: fn(acks: Acks; at: BrokerFacts) -> bool = leader::waits,
    /// Rules V1 to V3: whether a delayed produce can complete; `leads` is the epoch in which the
    /// broker leads, if any.
    can_complete alias decides:
        fn(waiting: DelayedProduce, leads: Option<u8>, hw: u8; at: BrokerFacts) -> bool =
        leader::can_complete,
    /// Rule V3: the error code with which a delayed produce completes, 0 for success.
    completion_error alias verdict: fn(maximal: usize, min_isr: u8; at: BrokerFacts) -> i16 =
        leader::completion_error,
    /// Rule V1, bug B70: whether a delayed produce fails when its leader epoch ends.
    fails_with_leader_epoch alias ends_with_reign:
        fn(waiting: DelayedProduce; at: BrokerFacts) -> bool =
        leader::fails_with_leader_epoch,
    /// Rule N1: the offset up to which consumers may read from a broker.
    readable: fn(hw: u8, leo: u8; is_leader: bool) -> u8 = leader::readable,
    /// Rule N2: the end offset that a leader reports to consumers; none while it is not available.
    reported_end_offset alias told_end: fn(hw: u8, epoch_start: u8; at: BrokerFacts) -> Option<u8> =
        leader::reported_end_offset,
    /// Rule N4: the offset up to which a group coordinator loads its log; none while it must wait.
    loaded_offset alias loads: fn(hw: u8, leo: u8; at: BrokerFacts) -> Option<u8> =
        leader::loaded_offset,
    /// Rule A8: whether a batch is a retry, given its sequence and the `next` one that the leader
    /// expects.
    is_retry: fn(sequence: u8, next: u8; at: BrokerFacts) -> bool = leader::is_retry,
    /// Rule A8: whether the response to a retry is delayed until its first copy is committed.
    retry_waits: fn() -> bool = leader::retry_waits,
    /// Rule A9: whether a new batch is appended, or rejected as out of order.
    in_sequence: fn(sequence: u8, next: u8; at: BrokerFacts) -> bool = leader::in_sequence,

    /// Rule F1: the error for a request in leader epoch `asked`, given the receiver's leader epoch
    /// (none if it has applied no metadata since it started).
    fence: fn(asked: u8, mine: Option<u8>) -> Option<i16> = leader::fence,
    /// Rule F5: where a fetching follower's log diverges from the leader's (none if they agree), or
    /// an error. Uses the rule `epoch_end`.
    diverging:
        fn(leader: LeaderLog<'_>, offset: u8, last_epoch: u8; at: BrokerFacts)
        -> Result<Option<EpochStart>, i16> = leader::diverging,
    /// Epoch look-up: the end offset of epoch `asked`, from the leader epoch cache and the LEO.
    epoch_end: fn(cache: &[EpochStart], leo: u8, asked: u8) -> Option<EpochStart> =
        leader::epoch_end,
    /// Rule U1: whether a fetch carries an older broker epoch than the leader's metadata.
    is_stale_broker_epoch alias from_older_life:
        fn(fetched: u8, known: u8; at: BrokerFacts) -> bool =
        leader::is_stale_broker_epoch,
    /// Rule U1: whether the broker epoch is checked for a follower in this registration state.
    checks_broker_epoch: fn(state: Session; at: BrokerFacts) -> bool = leader::checks_broker_epoch,
    /// Rule F4: whether a fetch response carries the high watermark as advanced by that same fetch.
    responds_with_new_hw: fn() -> bool = leader::responds_with_new_hw,
    /// Rule F6: whether a fetch with this validation result updates the follower's progress.
    counts_as_progress: fn(checked: FetchCheck; at: BrokerFacts) -> bool =
        leader::counts_as_progress,
    /// Rule F6, bug B15: the LEO that the leader tracks for a follower after its fetch failed.
    after_failed_fetch: fn(known: Option<u8>; at: BrokerFacts) -> Option<u8> =
        leader::after_failed_fetch,

    /// Rule F11, bug B08: whether a fetch response carries the records that were read for it,
    /// rather than what the log holds at send time.
    sends_what_was_read: fn() -> bool = leader::sends_what_was_read,

    /// Rule U2: whether a fetch shows that the follower is caught up; `previous` is the leader's
    /// LEO at the previous fetch, none if that is too long ago.
    shows_caught_up: fn(offset: u8, leo: u8, previous: Option<u8>; at: BrokerFacts) -> bool =
        leader::shows_caught_up,

    /// Rule G5: whether a leader with this high watermark may delete its records below `to`.
    may_delete: fn(to: u8, hw: u8; at: BrokerFacts) -> bool = leader::may_delete,

    /// Rule L3: the leader epoch cache at the start of a new leader epoch.
    begin_epoch:
        fn(cache: Vec<EpochStart>, epoch: u8, leo: u8; at: BrokerFacts) -> Vec<EpochStart> =
        leader::begin_epoch,
    /// Rule L3, gap X1: how much of a follower's progress a re-elected leader carries into its new
    /// epoch.
    progress_at_start:
        fn(before: FollowerState, is_member: bool; skipped_epochs: u8, at: BrokerFacts)
        -> FollowerState = leader::progress_at_start,
    /// Rules L3, V1: whether a re-elected leader resets its leader state, as a new leader would.
    resets_on_re_election: fn() -> bool = leader::resets_on_re_election,
    /// Rule L5: the high watermark with which a leader epoch begins.
    hw_at_start: fn(hw: u8, leo: u8; at: BrokerFacts) -> u8 = leader::hw_at_start,
    /// Rules L1, L2, gap X2: whether metadata of the same leader epoch overwrites the ISR and
    /// clears the pending proposal. `image` is its partition epoch.
    overwrites_isr alias settles: fn(image: u8, mine: u8; at: BrokerFacts) -> bool =
        isr::overwrites_isr,
    /// Rule M6: whether a leader applies the partition state of every metadata image, or only of
    /// one that changes it.
    reads_whole_image: fn() -> bool = isr::reads_whole_image,
    /// Rule H5, gap X8: whether the leader recomputes the high watermark with the new min ISR when
    /// a metadata update lowers the min ISR.
    applies_lower_min_isr alias heeds_lower_min_isr: fn() -> bool = isr::applies_min_isr_atomically,
    /// Rule H1, gap X3: whether the leader recomputes the high watermark with the new min ISR when
    /// a metadata update raises the min ISR.
    applies_higher_min_isr alias heeds_higher_min_isr: fn() -> bool =
        isr::applies_min_isr_atomically,

    /// Rule D1: the high watermark of a broker that starts with this checkpoint and LEO.
    hw_at_restart: fn(checkpoint: u8, leo: u8; at: BrokerFacts) -> u8 = follower::hw_at_restart,
    /// Rule D8: whether a restart or a truncation lowers a checkpoint that is past the log end.
    lowers_checkpoint: fn() -> bool = follower::lowers_checkpoint,
    /// Rule M2: whether a follower restarts its fetcher on a new leader epoch of the same leader.
    restarts_fetcher: fn() -> bool = follower::restarts_fetcher,
    /// KIP-101 to KIP-595: whether a follower sends OffsetForLeaderEpoch and truncates before its
    /// first fetch.
    truncates_before_fetch alias asks_first: fn() -> bool = follower::truncates_before_fetch,
    /// Rule M4: the offset to which a broker truncates when it becomes a follower.
    truncation_on_following alias cut_on_following: fn(leo: u8, hw: u8; at: BrokerFacts) -> u8 =
        follower::truncation_on_following,
    /// Rule M4: the offset to which a broker truncates when it learns that there is no leader.
    truncation_without_leader: fn(leo: u8, hw: u8; at: BrokerFacts) -> u8 =
        follower::truncation_on_following,
    /// Rules Q1, Q5: the last fetched epoch that a follower sends in its fetch.
    last_epoch: fn(cache: &[EpochStart], after: LastResponse; at: BrokerFacts) -> Option<u8> =
        follower::last_epoch,
    /// Rule Q2: whether a follower accepts a fetch response, given the leader epoch and offset of
    /// the fetch, and the follower's current epoch and LEO.
    response_is_current alias answer_is_mine: fn(of: EpochStart, mine: EpochStart) -> bool =
        follower::response_is_current,
    /// Rule Q2: whether a follower accepts a response with a diverging epoch; the arguments are
    /// those of `response_is_current`.
    diverging_is_current alias diverging_is_mine: fn(of: EpochStart, mine: EpochStart) -> bool =
        follower::response_is_current,
    /// Rule Q3: what a follower does with the high watermark of a response with a diverging epoch.
    on_diverging: fn(own: u8, answered: u8, leo: u8; at: BrokerFacts) -> DivergenceAction =
        follower::on_diverging,
    /// Rules T3 to T5: the offset to which a follower truncates on a diverging epoch.
    truncation_on_diverging alias cut_on_diverging:
        fn(cache: &[EpochStart], leo: u8, leader: EpochStart; at: BrokerFacts) -> u8 =
        follower::truncation_on_diverging,
    /// Rule T6, bug B77: whether a truncation survives a restart.
    truncation_is_durable alias cut_is_durable: fn() -> bool = follower::truncation_is_durable,
    /// Rules D2, T6: the durable offset after a flush that began at LEO `upto`, if the log was not
    /// truncated below `uncut` meanwhile.
    flushed: fn(upto: u8, uncut: u8; at: BrokerFacts) -> u8 = follower::flushed,
    /// Rule T6: the leader epoch cache after a truncation to `to`.
    truncate_cache alias cut_cache:
        fn(cache: Vec<EpochStart>, to: u8, leo: u8; at: BrokerFacts) -> Vec<EpochStart> =
        follower::truncate_cache,
    /// Rule Q4b: how many records of a fetch response a follower in `epoch` appends.
    records_to_append alias takes: fn(records: &[Record], epoch: u8; at: BrokerFacts) -> usize =
        follower::records_to_append,
    /// Rule Q4c: a follower's high watermark after a fetch response (klog departs from Kafka here).
    follower_hw: fn(own: u8, answered: u8, leo: u8; at: BrokerFacts) -> u8 = follower::follower_hw,
    /// Rule Q6: whether a follower keeps fetching after FENCED_LEADER_EPOCH (74).
    fetches_when_fenced: fn() -> bool = follower::fetches_when_fenced,

    /// Rule OOR: the offset at which a follower resumes with an empty log after
    /// OFFSET_OUT_OF_RANGE; none if it keeps its log and retries.
    full_truncation_offset alias begins_anew:
        fn(leo: u8, leader_start: u8; at: BrokerFacts) -> Option<u8> =
        follower::full_truncation_offset,
    /// Rules T9, T10, gap X7: whether a follower drops a log that its leader cannot compare.
    drops_uncomparable_log: fn(; at: BrokerFacts) -> bool = follower::drops_uncomparable_log,

    /// Rule C1: whether a follower is caught up, given its LEO, the leader's, and its recent
    /// fetches.
    caught_up:
        fn(leo: Option<u8>, leader: u8, heard: Option<FetchRecency>; at: BrokerFacts) -> bool =
        isr::caught_up,
    /// Bug B108: whether a recent fetch still counts as recent after the clock was set back.
    recent_after_setback: fn(was: bool; at: BrokerFacts) -> bool = isr::recent_after_setback,
    /// Rule E1, bug B48: the follower's LEO in the ISR expansion check, given the tracked LEO
    /// `before` the fetch, the fetch offset, and whether both have the same broker epoch.
    leo_for_expansion alias joins_at:
        fn(before: Option<u8>, now: Option<u8>, is_same_life: bool; at: BrokerFacts) -> Option<u8> =
        isr::leo_for_expansion,
    /// Rule E1: whether a follower's fetch makes the leader propose adding it to the ISR.
    joins: fn(join: Join; at: BrokerFacts) -> bool = isr::joins,
    /// Rule E1, gap X7: whether a follower's log start offset is far enough for it to join the ISR.
    reached_log_start alias has_forgotten:
        fn(follower_start: u8, leader_start: u8; at: BrokerFacts) -> bool =
        isr::reached_log_start,
    /// Rule S3: whether a leader may propose an ISR change, given whether a proposal is pending and
    /// whether an AlterPartition request is in flight.
    may_propose: fn(is_open: bool, is_under_way: bool; target: usize, at: BrokerFacts) -> bool =
        isr::may_propose,
    /// Rule S3: whether an AlterPartition request stops counting as in flight when it ends;
    /// `error` is none if its response was lost.
    releases_request: fn(; error: Option<i16>, is_open: bool, at: BrokerFacts) -> bool =
        isr::releases_request,
    /// Rule P1: the members of a retried proposal, with their original broker epochs (`made`) or
    /// the current ones (`now`).
    retried_members alias resent:
        fn(made: Vec<Member>, now: Vec<Member>; at: BrokerFacts) -> Vec<Member> =
        isr::retried_members,
    /// Rule R0: whether a response belongs to the pending proposal, given the (leader epoch,
    /// partition epoch) of the proposal that it responds to, and of the pending one.
    response_matches_proposal alias reply_is_mine:
        fn(of: (u8, u8), mine: (u8, u8); at: BrokerFacts) -> bool =
        isr::response_matches_proposal,
    /// Rules R2 to R4: what an AlterPartition error proves about the proposal.
    status_after_error alias refused: fn(error: i16; at: BrokerFacts) -> ProposalStatus =
        isr::status_after_error,
    /// Rule R4: what a lost AlterPartition response proves about the proposal.
    status_after_lost_response alias answer_lost: fn() -> ProposalStatus =
        isr::status_after_lost_response,
    /// Rule I1: the maximal ISR, from the committed ISR and the pending proposal.
    maximal_isr: fn(isr: &[Node], pending: Option<&Proposal>; at: BrokerFacts) -> Vec<Node> =
        isr::maximal_isr,
    /// Rule H1: whether the high watermark may advance at all.
    hw_may_move: fn(isr: usize, maximal: usize, min_isr: u8; at: BrokerFacts) -> bool =
        isr::hw_may_move,
    /// Rule H2: whether the high watermark waits for a follower.
    counts_for_hw: fn(counting: HwFacts<'_>; at: BrokerFacts) -> bool = isr::counts_for_hw,
    /// Rule H3: the new high watermark, from the old one and the lowest LEO that it waits for.
    advanced_hw alias raised: fn(hw: u8, candidate: u8; at: BrokerFacts) -> u8 = isr::advanced_hw,
    /// Rule H5 (KAFKA-13091): whether the high watermark is recomputed when a proposal is accepted.
    recomputes_hw_on_accept alias tries_hw_after_accept: fn() -> bool = isr::recomputes_hw,
    /// Rule H5, gap X4: whether the high watermark is recomputed when a proposal is definitively
    /// rejected.
    recomputes_hw_on_reject alias tries_hw_after_refusal: fn() -> bool = isr::recomputes_hw,
    /// Rule H5, gap X5: whether the high watermark is recomputed when metadata changes only broker
    /// states.
    recomputes_hw_on_brokers alias tries_hw_on_brokers: fn() -> bool = isr::recomputes_hw,
    /// Rule H5, gap X5: whether the high watermark is recomputed when the ISR shrink task runs.
    recomputes_hw_on_tick alias tries_hw_on_tick: fn() -> bool = isr::recomputes_hw,

    /// Rule BR1: whether a restarted broker may register while its old registration is in this
    /// state.
    may_register: fn(old: Session) -> bool = controller::may_register,
    /// Rules BR2, D3: whether a registering broker shut down cleanly, given the broker epoch in its
    /// clean shutdown marker and the registered one.
    is_clean: fn(marker: Option<u8>, registered: u8; at: ControllerFacts) -> bool =
        controller::is_clean,
    /// Rule 18.8: whether a proposal made at partition epoch `made` is acceptable at `mine`.
    version_is_current: fn(made: u8, mine: u8; at: ControllerFacts) -> bool =
        controller::version_is_current,
    /// Rule 18.13 (KIP-841): whether a broker in this registration state may be in a proposed ISR.
    member_is_active: fn(state: Session; at: ControllerFacts) -> bool =
        controller::member_is_active,
    /// Rule 18.13 (KIP-903): whether a proposed member's broker epoch is acceptable, if given.
    member_epoch_is_current alias member_lives:
        fn(said: Option<u8>, registered: u8; at: ControllerFacts) -> bool =
        controller::member_epoch_is_current,
    /// Rules 18.n: the error with which the controller rejects a proposal, 0 if it accepts it.
    validate_proposal alias refuse_proposal:
        fn(facts: ProposalFacts; target: usize, at: ControllerFacts) -> i16 =
        controller::validate_proposal,
    /// Rule K2: whether the controller sends a response with this error code (0 for success) before
    /// the metadata that it depends on is committed.
    responds_before_commit alias told_uncommitted: fn(error: i16; at: ControllerFacts) -> bool =
        controller::responds_before_commit,
    /// Rule R5, gap X6: whether a rejection with this error bumps the partition epoch.
    rejection_bumps_epoch alias refusal_is_versioned: fn(error: i16; at: ControllerFacts) -> bool =
        controller::rejection_bumps_epoch,
    /// Rules Z1, Z2: the ELR after an ISR change; none if the protocol has no ELR.
    eligible_after: fn(change: IsrChange<'_>; at: ControllerFacts) -> Option<Vec<Node>> =
        controller::eligible_after,
    /// Rule BR7: whether the ISR may become empty when there is no ELR.
    may_be_empty: fn() -> bool = controller::may_be_empty,
    /// Rule O1: whether a broker may be elected.
    may_lead: fn(candidate: Candidate; at: ControllerFacts) -> bool = controller::may_lead,
    /// Rule O2: whether the last known leader may be elected when ISR and ELR are empty.
    may_elect_last_leader alias last_leader_may: fn(state: Session; at: ControllerFacts) -> bool =
        controller::may_elect_last_leader,
    /// Rule K1: whether a leader change from `was` to `now` bumps the leader epoch; `last` is the
    /// most recent broker that led.
    bumps_leader_epoch alias begins_epoch:
        fn(was: Option<Node>, last: Option<Node>, now: Option<Node>; at: ControllerFacts) -> bool =
        controller::bumps_leader_epoch,
    /// Rule Z4: the ELR after a min ISR change.
    elr_after_min_isr: fn(elr: Vec<Node>; at: ControllerFacts) -> Vec<Node> =
        controller::elr_after_min_isr,
    /// Rules Z3, Z4: whether a min ISR change clears the last known leader along with the ELR, and
    /// bumps the partition epoch if either was set.
    clears_last_leader: fn() -> bool = controller::clears_last_leader,
    /// Gap X3: whether a min ISR change bumps the partition epoch.
    min_isr_change_bumps_epoch alias min_isr_is_versioned: fn() -> bool =
        controller::min_isr_change_bumps_epoch,
    /// Rule J2: whether a new reassignment keeps the replicas that the running one was adding.
    keeps_adding_replicas alias keeps_added: fn() -> bool = controller::keeps_adding_replicas,
    /// Rule J3: whether a reassignment completes. The inputs say whether the ISR has all target
    /// replicas, whether it has all new ones, and whether the replication factor falls.
    reassignment_completes alias completes:
        fn(has_target: bool, has_added: bool, shrinks: bool; at: ControllerFacts) -> bool =
        controller::reassignment_completes,
    /// Rule J6: whether dropping a replica bumps the leader epoch although the leader stays.
    removal_bumps_epoch: fn() -> bool = controller::removal_bumps_epoch,
    /// Rules J11, J12: whether a replica is dropped only after the remaining ones have flushed.
    drops_after_flush: fn() -> bool = controller::drops_after_flush,
    /// Rule Z7: whether a min ISR change keeps the ELR if the ISR is empty.
    keeps_elr_without_leader: fn() -> bool = controller::keeps_elr_without_leader,
    /// Rule T11: whether the metadata says that the partition has had an unclean election.
    announces_unclean_election: fn() -> bool = controller::announces_unclean_election,

    /// Rule Y1: whether a crash without a power loss counts as a clean shutdown.
    crash_is_clean: fn() -> bool = recovery::crash_is_clean,
    /// Rule Y3: whether the controller compares logs once ISR and ELR are empty, rather than elect
    /// the last known leader. It never does so if unclean elections are allowed.
    elects_by_logs: fn() -> bool = recovery::elects_by_logs,
    /// Rule Y4: whether the election by logs waits for a replica of this `standing`.
    awaits_log: fn(standing: Standing; at: ControllerFacts) -> bool = recovery::awaits,
    /// Rules Y5 to Y7: the leader, given the reported logs in the order of the assignment; none if
    /// they do not determine one.
    leader_by_logs: fn(logs: &[Holding]; at: ControllerFacts) -> Option<Node> = recovery::elects,
    /// Rule Y9: whether the election waits if a longer log has deleted the records to compare.
    doubts_emptied_logs: fn() -> bool = recovery::doubts_emptied_logs,
    /// Rules W1 to W3: whether a replica objects to a leader that lacks committed records, and an
    /// empty log is kept from leading a partition that has had records.
    replicas_object: fn() -> bool = dispute::replicas_object,
    /// Rules EP1 to EP3: whether a broker leads only once the controller has recorded where its
    /// epoch starts, and an election by logs goes by those starts.
    records_epoch_starts: fn() -> bool = starts::records_epoch_starts,
    /// Rule Y1: whether a broker notices after a crash that its disk has gone back.
    notices_rollback: fn() -> bool = recovery::notices_rollback,
    /// Rules EP4 to EP6: whether the controller keeps every epoch start that a replica needs, and
    /// leaves the election of a log that is older than its starts to an operator.
    knows_horizon: fn() -> bool = starts::knows_horizon,
}

#[cfg(test)]
mod tests;
