//! The closed rules, which are function pointers and see no further facts.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `today` is the module
//! with the open items. An open rule is a closure, and also receives *facts*, the state of the node
//! that decides.

use std::collections::BTreeMap;
use std::ptr::fn_addr_eq;
use std::sync::{Arc, LazyLock, OnceLock};

use klog_terms::action::{Acks, Node};
use klog_terms::message::Member;
use klog_terms::view::{DelayedProduce, FetchRecency, FollowerState, Proposal, Session};
use klog_terms::{EpochStart, Record};

use crate::fault::Fault;
use crate::mutants::Mutant;
use crate::{Protocol, rules as today};

pub use crate::rules::{
    FENCED_LEADER_EPOCH, INELIGIBLE_REPLICA, INVALID_REQUEST, INVALID_UPDATE_VERSION,
    NEW_LEADER_ELECTED, NOT_CONTROLLER, NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    NOT_LEADER_OR_FOLLOWER, OFFSET_OUT_OF_RANGE, OUT_OF_ORDER_SEQUENCE_NUMBER, REQUEST_TIMED_OUT,
    STALE_BROKER_EPOCH, UNKNOWN_LEADER_EPOCH,
};
pub use controller::{Candidate, IsrChange, ProposalFacts};
pub use follower::{AnswerTaken, Diverged, DivergenceAction, LastResponse};
pub use isr::{Counting, Fate, HwFacts, Join, ProposalStatus, Trigger};
pub use leader::{Admission, Checked, FetchCheck, LeaderLog};

pub mod controller {
    pub use crate::rules::controller::{
        bumps_leader_epoch as begins_epoch, keeps_adding_replicas as keeps_added,
        may_elect_last_leader as last_leader_may, member_epoch_is_current as member_lives,
        min_isr_change_bumps_epoch as min_isr_is_versioned, reassignment_completes as completes,
        rejection_bumps_epoch as refusal_is_versioned, responds_before_commit as told_uncommitted,
        validate_proposal as refuse_proposal, *,
    };
}

pub mod follower {
    pub use crate::rules::follower::{
        DivergenceAction as Diverged, LastResponse as AnswerTaken,
        full_truncation_offset as begins_anew, records_to_append as takes,
        response_is_current as answer_is_mine, truncate_cache as cut_cache,
        truncates_before_fetch as asks_first, truncation_is_durable as cut_is_durable,
        truncation_on_diverging as cut_on_diverging, truncation_on_following as cut_on_following,
        *,
    };
}

pub mod isr {
    pub use crate::rules::isr::{
        HwFacts as Counting, ProposalStatus as Fate, advanced_hw as raised,
        leo_for_expansion as joins_at, overwrites_isr as settles,
        reached_log_start as has_forgotten, recomputes_hw as tries_hw,
        response_matches_proposal as reply_is_mine, retried_members as resent,
        status_after_error as refused, status_after_lost_response as answer_lost, *,
    };
}

pub mod leader {
    use klog_terms::EpochStart;

    use crate::rules::leader as today;
    pub use crate::rules::leader::{
        FetchCheck as Checked, can_complete as decides, completion_error as verdict,
        fails_with_leader_epoch as ends_with_reign, is_stale_broker_epoch as from_older_life,
        reported_end_offset as told_end, *,
    };

    #[derive(Clone, Copy, Debug)]
    pub struct LeaderLog<'a> {
        pub cache: &'a [EpochStart],
        pub leo: u8,
        pub epoch_end: fn(cache: &[EpochStart], leo: u8, requested: u8) -> Option<EpochStart>,
    }

    impl LeaderLog<'_> {
        #[inline]
        pub(super) fn lend(&self) -> today::LeaderLog<'_> {
            today::LeaderLog::new(self.cache, self.leo, &self.epoch_end)
        }
    }

    #[inline]
    pub fn diverging(
        leader: LeaderLog<'_>,
        offset: u8,
        last_epoch: u8,
    ) -> Result<Option<EpochStart>, i16> {
        today::diverging(leader.lend(), offset, last_epoch)
    }
}

/// A function pointer cannot capture a fault (a known bug) or a mutation (a small change to one
/// rule), so it names one by a constant. A number below this one is an index of [`Fault::ALL`].
/// `FIRST_MUTATION + n` stands for a rule's mutation number `n`.
const FIRST_MUTATION: usize = 1000;

/// Returns the open rules with a fault, or with a mutation of `rule`.
#[inline]
pub(super) fn source(number: usize, rule: &'static str) -> &'static today::Rules {
    static FAULTY: LazyLock<Vec<today::Rules>> = LazyLock::new(|| {
        Fault::ALL.iter().map(|fault| Protocol::klog_with(&[*fault]).rules()).collect()
    });
    static MUTATED: OnceLock<BTreeMap<(&str, usize), today::Rules>> = OnceLock::new();

    let Some(mutation) = number.checked_sub(FIRST_MUTATION) else { return &FAULTY[number] };
    let entry = |mutant: Mutant| ((mutant.rule, mutant.mutation), mutant.rules());
    &MUTATED.get_or_init(|| Mutant::all().into_iter().map(entry).collect())[&(rule, mutation)]
}

/// Finds an open rule by its name, at compile time.
const fn info(name: &str) -> &'static today::RuleInfo {
    let mut index = 0;
    while !today::Rules::TABLE[index].name.as_bytes().eq_ignore_ascii_case(name.as_bytes()) {
        index += 1;
    }
    &today::Rules::TABLE[index]
}

/// Converts one argument of a closed rule for the open rule. Only a [`LeaderLog`] differs, which
/// the table marks `as log`: `open_argument!(leader log)` is `leader.lend()`.
macro_rules! open_argument {
    ($value:ident) => {
        $value
    };
    ($value:ident log) => {
        $value.lend()
    };
}

/// The reverse of `open_argument!`. A closed [`LeaderLog`] needs a function pointer that looks up
/// epochs, which the first argument gives.
macro_rules! closed_argument {
    ($epoch_end:ident, $value:ident) => {
        $value
    };
    ($epoch_end:ident, $value:ident log) => {
        LeaderLog { cache: $value.cache, leo: $value.leo, epoch_end: $epoch_end }
    };
}

/// Passes the default value for a fact, which a closed rule does not know.
macro_rules! unknown_fact {
    ($fact:ident) => {
        Default::default()
    };
}

/// The pattern `_` for a fact, which a closed rule does not take.
macro_rules! ignored_fact {
    ($fact:ident) => {
        _
    };
}

/// Lists a rule's function pointers, one for each number of a mutation. `each_mutation!(fence)` is
/// `[of::fence::<1000>, of::fence::<1001>, ...]`. A const generic cannot be chosen at run time, so
/// the numbers are written out, and no rule may have more mutations than are listed.
macro_rules! each_mutation {
    ($rule:ident) => {
        each_mutation!($rule 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25
            26 27 28 29 30 31 32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47)
    };
    ($rule:ident $($mutation:literal)*) => { [$(of::$rule::<{ FIRST_MUTATION + $mutation }>),*] };
}

/// Defines the closed [`Rules`] from one row for each rule, such as:
///
/// ```text
/// raised for advanced_hw: fn(hw: u8, candidate: u8; at) -> u8 = isr::advanced_hw,
/// ```
///
/// `raised` is the name that the release gave to the open rule `advanced_hw`, and
/// `isr::advanced_hw` is the correct function. The names after the semicolon are the facts that
/// only the open rule takes. The row generates:
///
/// - the field `raised: fn(hw: u8, candidate: u8) -> u8`, and a method `advanced_hw` that calls it;
/// - `of::raised::<SOURCE>`, which calls `source(SOURCE, "raised").advanced_hw(hw, candidate, at)`
///   with a default `at`;
/// - a statement in `install`. If the field was replaced, it sets the open rule to
///   `Arc::new(move |hw, candidate, _| raised(hw, candidate))`.
macro_rules! rules {
    ($($field:ident for $name:ident:
        fn($($arg:ident: $of:ty $(as $log:ident)?),* $(; $($fact:ident),+)?) -> $result:ty
        = $correct:path,)*) => {
        #[derive(Clone, Copy, Debug)]
        pub struct Rules {
            $(pub $field: fn($($arg: $of),*) -> $result,)*
        }

        /// Each rule as its [`source`] decides it.
        #[allow(clippy::wildcard_imports, reason = "the types of the table")]
        pub(super) mod of {
            use super::*;

            $(pub fn $field<const SOURCE: usize>($($arg: $of),*) -> $result {
                source(SOURCE, stringify!($field))
                    .$name($(open_argument!($arg $($log)?),)* $($(unknown_fact!($fact)),+)?)
            })*
        }

        impl Rules {
            pub const NAMES: &'static [&'static str] = &[$(stringify!($field)),*];
            pub const PLAIN_NAMES: &'static [&'static str] = &[$(stringify!($name)),*];
            pub const DOCS: &'static [&'static str] = &[$(info(stringify!($name)).doc),*];
            pub const FUNCTIONS: &'static [&'static str] = &[$(stringify!($correct)),*];

            #[inline]
            pub const fn correct() -> Self {
                Self { $($field: $correct,)* }
            }

            $(#[inline]
            pub fn $name(&self, $($arg: $of),*) -> $result {
                (self.$field)($($arg),*)
            })*

            /// Returns the correct rules with one mutation.
            #[inline]
            pub(super) fn mutated(rule: &str, mutation: usize) -> Self {
                let mut rules = Self::correct();
                match rule {
                    $(stringify!($field) => rules.$field = each_mutation!($field)[mutation],)*
                    _ => unreachable!("the closed rules have no {rule}"),
                }
                rules
            }

            /// Returns the fields that differ from `before`, of which `self` is a changed copy.
            #[inline]
            pub(super) fn replaced_since(&self, before: &Self) -> Vec<&'static str> {
                let is_same = [$(fn_addr_eq(self.$field, before.$field)),*];
                let rules = Self::NAMES.iter().zip(is_same);
                rules.filter(|(_, is_same)| !is_same).map(|(name, _)| *name).collect()
            }

            /// Puts the rules that differ from `before` into `open`.
            #[inline]
            pub(super) fn install(&self, before: &Self, open: &mut today::Rules) {
                let epoch_end = self.epoch_end;
                crate::implied::apply(open, |open| {
                    $(if !fn_addr_eq(self.$field, before.$field) {
                        let rule = self.$field;
                        open.$name = Arc::new(move |$($arg,)* $($(ignored_fact!($fact)),+)?| {
                            rule($(closed_argument!(epoch_end, $arg $($log)?)),*)
                        });
                    })*
                });
            }
        }
    };
}

rules! {
    admits for admits: fn(isr: usize, min_isr: u8; at) -> Admission = leader::admits,
    waits for waits: fn(acks: Acks; at) -> bool = leader::waits,
    decides for can_complete: fn(waiting: DelayedProduce, leads: Option<u8>, hw: u8; at) -> bool
        = leader::can_complete,
    verdict for completion_error: fn(maximal: usize, min_isr: u8; at) -> i16
        = leader::completion_error,
    ends_with_reign for fails_with_leader_epoch: fn(waiting: DelayedProduce; at) -> bool
        = leader::fails_with_leader_epoch,
    readable for readable: fn(hw: u8, leo: u8; is_leader) -> u8 = leader::readable,
    told_end for reported_end_offset: fn(hw: u8, epoch_start: u8; at) -> Option<u8>
        = leader::reported_end_offset,
    loads for loaded_offset: fn(hw: u8, leo: u8; at) -> Option<u8> = leader::loaded_offset,
    is_retry for is_retry: fn(sequence: u8, next: u8; at) -> bool = leader::is_retry,
    retry_waits for retry_waits: fn() -> bool = leader::retry_waits,
    in_sequence for in_sequence: fn(sequence: u8, next: u8; at) -> bool = leader::in_sequence,
    fence for fence: fn(asked: u8, mine: Option<u8>) -> Option<i16> = leader::fence,
    diverging for diverging:
        fn(leader: LeaderLog<'_> as log, offset: u8, last_epoch: u8; at)
        -> Result<Option<EpochStart>, i16> = leader::diverging,
    epoch_end for epoch_end: fn(cache: &[EpochStart], leo: u8, asked: u8) -> Option<EpochStart>
        = leader::epoch_end,
    from_older_life for is_stale_broker_epoch: fn(fetched: u8, known: u8; at) -> bool
        = leader::is_stale_broker_epoch,
    checks_broker_epoch for checks_broker_epoch: fn(state: Session; at) -> bool
        = leader::checks_broker_epoch,
    responds_with_new_hw for responds_with_new_hw: fn() -> bool = leader::responds_with_new_hw,
    counts_as_progress for counts_as_progress: fn(checked: FetchCheck; at) -> bool
        = leader::counts_as_progress,
    after_failed_fetch for after_failed_fetch: fn(known: Option<u8>; at) -> Option<u8>
        = leader::after_failed_fetch,
    sends_what_was_read for sends_what_was_read: fn() -> bool = leader::sends_what_was_read,
    shows_caught_up for shows_caught_up: fn(offset: u8, leo: u8, previous: Option<u8>; at) -> bool
        = leader::shows_caught_up,
    may_delete for may_delete: fn(to: u8, hw: u8; at) -> bool = leader::may_delete,
    begin_epoch for begin_epoch: fn(cache: Vec<EpochStart>, epoch: u8, leo: u8; at)
        -> Vec<EpochStart>
        = leader::begin_epoch,
    progress_at_start for progress_at_start:
        fn(before: FollowerState, is_member: bool; skipped_epochs, at) -> FollowerState
        = leader::progress_at_start,
    resets_on_re_election for resets_on_re_election: fn() -> bool = leader::resets_on_re_election,
    hw_at_start for hw_at_start: fn(hw: u8, leo: u8; at) -> u8 = leader::hw_at_start,
    settles for overwrites_isr: fn(image: u8, mine: u8; at) -> bool = isr::overwrites_isr,
    reads_whole_image for reads_whole_image: fn() -> bool = isr::reads_whole_image,
    heeds_lower_min_isr for applies_lower_min_isr: fn() -> bool = isr::applies_min_isr_atomically,
    heeds_higher_min_isr for applies_higher_min_isr: fn() -> bool = isr::applies_min_isr_atomically,
    hw_at_restart for hw_at_restart: fn(checkpoint: u8, leo: u8; at) -> u8
        = follower::hw_at_restart,
    restarts_fetcher for restarts_fetcher: fn() -> bool = follower::restarts_fetcher,
    asks_first for truncates_before_fetch: fn() -> bool = follower::truncates_before_fetch,
    cut_on_following for truncation_on_following: fn(leo: u8, hw: u8; at) -> u8
        = follower::truncation_on_following,
    last_epoch for last_epoch: fn(cache: &[EpochStart], after: LastResponse; at) -> Option<u8>
        = follower::last_epoch,
    answer_is_mine for response_is_current: fn(of: EpochStart, mine: EpochStart) -> bool
        = follower::response_is_current,
    diverging_is_mine for diverging_is_current: fn(of: EpochStart, mine: EpochStart) -> bool
        = follower::response_is_current,
    on_diverging for on_diverging: fn(own: u8, answered: u8, leo: u8; at) -> DivergenceAction
        = follower::on_diverging,
    cut_on_diverging for truncation_on_diverging:
        fn(cache: &[EpochStart], leo: u8, leader: EpochStart; at) -> u8
        = follower::truncation_on_diverging,
    cut_is_durable for truncation_is_durable: fn() -> bool = follower::truncation_is_durable,
    flushed for flushed: fn(upto: u8, uncut: u8; at) -> u8 = follower::flushed,
    cut_cache for truncate_cache: fn(cache: Vec<EpochStart>, to: u8, leo: u8; at) -> Vec<EpochStart>
        = follower::truncate_cache,
    takes for records_to_append: fn(records: &[Record], epoch: u8; at) -> usize
        = follower::records_to_append,
    follower_hw for follower_hw: fn(own: u8, answered: u8, leo: u8; at) -> u8
        = follower::follower_hw,
    fetches_when_fenced for fetches_when_fenced: fn() -> bool = follower::fetches_when_fenced,
    begins_anew for full_truncation_offset: fn(leo: u8, leader_start: u8; at) -> Option<u8>
        = follower::full_truncation_offset,
    caught_up for caught_up: fn(leo: Option<u8>, leader: u8, heard: Option<FetchRecency>; at)
        -> bool
        = isr::caught_up,
    recent_after_setback for recent_after_setback: fn(was: bool; at) -> bool
        = isr::recent_after_setback,
    joins_at for leo_for_expansion:
        fn(before: Option<u8>, now: Option<u8>, is_same_life: bool; at) -> Option<u8>
        = isr::leo_for_expansion,
    joins for joins: fn(join: Join; at) -> bool = isr::joins,
    has_forgotten for reached_log_start: fn(follower_start: u8, leader_start: u8; at) -> bool
        = isr::reached_log_start,
    may_propose for may_propose: fn(is_open: bool, is_under_way: bool; target, at) -> bool
        = isr::may_propose,
    resent for retried_members: fn(made: Vec<Member>, now: Vec<Member>; at) -> Vec<Member>
        = isr::retried_members,
    reply_is_mine for response_matches_proposal: fn(of: (u8, u8), mine: (u8, u8); at) -> bool
        = isr::response_matches_proposal,
    refused for status_after_error: fn(error: i16; at) -> ProposalStatus = isr::status_after_error,
    answer_lost for status_after_lost_response: fn() -> ProposalStatus
        = isr::status_after_lost_response,
    maximal_isr for maximal_isr: fn(isr: &[Node], pending: Option<&Proposal>; at) -> Vec<Node>
        = isr::maximal_isr,
    hw_may_move for hw_may_move: fn(isr: usize, maximal: usize, min_isr: u8; at) -> bool
        = isr::hw_may_move,
    counts_for_hw for counts_for_hw: fn(counting: HwFacts<'_>; at) -> bool = isr::counts_for_hw,
    raised for advanced_hw: fn(hw: u8, candidate: u8; at) -> u8 = isr::advanced_hw,
    tries_hw_after_accept for recomputes_hw_on_accept: fn() -> bool = isr::recomputes_hw,
    tries_hw_after_refusal for recomputes_hw_on_reject: fn() -> bool = isr::recomputes_hw,
    tries_hw_on_brokers for recomputes_hw_on_brokers: fn() -> bool = isr::recomputes_hw,
    tries_hw_on_tick for recomputes_hw_on_tick: fn() -> bool = isr::recomputes_hw,
    may_register for may_register: fn(old: Session) -> bool = controller::may_register,
    is_clean for is_clean: fn(marker: Option<u8>, registered: u8; at) -> bool
        = controller::is_clean,
    version_is_current for version_is_current: fn(made: u8, mine: u8; at) -> bool
        = controller::version_is_current,
    member_is_active for member_is_active: fn(state: Session; at) -> bool
        = controller::member_is_active,
    member_lives for member_epoch_is_current: fn(said: Option<u8>, registered: u8; at) -> bool
        = controller::member_epoch_is_current,
    refuse_proposal for validate_proposal: fn(facts: ProposalFacts; target, at) -> i16
        = controller::validate_proposal,
    told_uncommitted for responds_before_commit: fn(error: i16; at) -> bool
        = controller::responds_before_commit,
    refusal_is_versioned for rejection_bumps_epoch: fn(error: i16; at) -> bool
        = controller::rejection_bumps_epoch,
    eligible_after for eligible_after: fn(change: IsrChange<'_>; at) -> Option<Vec<Node>>
        = controller::eligible_after,
    may_be_empty for may_be_empty: fn() -> bool = controller::may_be_empty,
    may_lead for may_lead: fn(candidate: Candidate; at) -> bool = controller::may_lead,
    last_leader_may for may_elect_last_leader: fn(state: Session; at) -> bool
        = controller::may_elect_last_leader,
    begins_epoch for bumps_leader_epoch:
        fn(was: Option<Node>, last: Option<Node>, now: Option<Node>; at) -> bool
        = controller::bumps_leader_epoch,
    elr_after_min_isr for elr_after_min_isr: fn(elr: Vec<Node>; at) -> Vec<Node>
        = controller::elr_after_min_isr,
    clears_last_leader for clears_last_leader: fn() -> bool = controller::clears_last_leader,
    min_isr_is_versioned for min_isr_change_bumps_epoch: fn() -> bool
        = controller::min_isr_change_bumps_epoch,
    keeps_added for keeps_adding_replicas: fn() -> bool = controller::keeps_adding_replicas,
    completes for reassignment_completes:
        fn(has_target: bool, has_added: bool, shrinks: bool; at) -> bool
        = controller::reassignment_completes,
    removal_bumps_epoch for removal_bumps_epoch: fn() -> bool = controller::removal_bumps_epoch,
}
