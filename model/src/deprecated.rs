//! Old names of renamed and moved items, so that existing programs keep compiling.
//!
//! Each module of the crate re-exports its old names from here. The crate itself does not use them.

#![expect(missing_docs, reason = "the new names have the docs")]

use levelwise::Unusable;

use crate::mutants::Mutant;
use crate::search::{Checks, Goal, Identity};
use crate::system::System;

impl Goal {
    #[deprecated(note = "renamed to `needs_graph`")]
    pub fn is_of_graph(goal: Option<Self>, checks: Checks) -> bool {
        Self::needs_graph(goal, checks)
    }
}

impl Identity {
    #[deprecated(note = "renamed to `explain`")]
    pub fn compared(&self, error: Unusable) -> Unusable {
        self.explain(error)
    }
}

impl Mutant {
    #[deprecated(note = "renamed to `is_equivalent`")]
    pub fn is_the_rule(&self) -> bool {
        self.is_equivalent()
    }
}

impl System {
    #[deprecated(note = "renamed to `for_thread`")]
    #[must_use]
    pub fn beside(&self) -> Self {
        self.for_thread()
    }
}

/// Merged into [`crate::node`].
pub mod client {
    pub use crate::node::Client;
}

/// Renamed to [`crate::state`].
pub mod row {
    pub use crate::state::{Budgets, StateExt as Row};

    #[deprecated(note = "renamed to `state::State`")]
    pub type Whole<'a> = crate::state::State<'a>;

    #[deprecated(note = "renamed to `state::StateView`")]
    pub type RowView<'b, 'a> = crate::state::StateView<'b, 'a>;
}

pub mod mutants {
    /// Merged into [`crate::mutants::operators`].
    pub mod facts {}

    /// Renamed to [`crate::mutants::evaluate`].
    pub mod judge {
        use crate::mutants::Mutant;
        use crate::search::Limits;

        pub use crate::mutants::evaluate::{
            Kill as Notice, LARGE, LEFT_OUT, Outcome as Fate, SCENARIOS, STATES, Verdict,
        };

        #[deprecated(note = "renamed to `evaluate::evaluate`")]
        pub fn judge(mutant: &Mutant, scenarios: &[&'static str], limits: &Limits) -> Verdict {
            crate::mutants::evaluate::evaluate(mutant, scenarios, limits)
        }
    }

    /// Renamed to [`crate::mutants::operators`].
    pub mod ways {
        pub use crate::mutants::operators::{
            Mutate as Ways, Selector as Turn, SmallLists as Listed,
        };

        #[deprecated(note = "renamed to `operators::can_return`")]
        pub fn can_be<A: Ways, R: 'static>() -> bool {
            crate::mutants::operators::can_return::<A, R>()
        }

        #[deprecated(note = "renamed to `operators::names_at`")]
        pub fn within<T: Ways>(site: &str) -> impl Iterator<Item = String> {
            crate::mutants::operators::names_at::<T>(site)
        }
    }
}

pub mod broker_follower {
    use klog_trace::action::Node;
    use klog_trace::{BrokerView, EpochStart};

    use crate::broker::follower::FetchResponse;
    use crate::node::{NodeActor, Outbox};
    use crate::rules::LastResponse;

    #[deprecated(note = "renamed to `FetchResponse`")]
    pub type Answer<'a> = FetchResponse<'a>;

    #[deprecated(note = "renamed to `on_fetch_response`")]
    pub fn fetch_answer(
        actor: &NodeActor,
        broker: &mut BrokerView,
        src: Node,
        response: &FetchResponse<'_>,
        out: &mut Outbox,
    ) {
        crate::broker::follower::on_fetch_response(actor, broker, src, response, out);
    }

    #[deprecated(note = "renamed to `on_epoch_end_response`")]
    pub fn epoch_end_answer(
        actor: &NodeActor,
        broker: &mut BrokerView,
        src: Node,
        response: (u8, i16, Option<EpochStart>),
        out: &mut Outbox,
    ) {
        crate::broker::follower::on_epoch_end_response(actor, broker, src, response, out);
    }

    #[deprecated(note = "renamed to `send_request`")]
    pub fn ask(actor: &NodeActor, broker: &BrokerView, after: LastResponse, out: &mut Outbox) {
        crate::broker::follower::send_request(actor, broker, after, out);
    }
}

pub mod broker_isr {
    use klog_trace::BrokerView;
    use klog_trace::action::Node;

    use crate::node::NodeActor;
    use crate::rules::Trigger;

    #[deprecated(note = "renamed to `on_alter_partition_response`")]
    pub fn alter_partition_answer(
        actor: &NodeActor,
        me: Node,
        broker: &mut BrokerView,
        of: (u8, u8),
        error: i16,
        new_partition_epoch: u8,
        new_isr: &[Node],
    ) {
        crate::broker::isr::on_alter_partition_response(
            actor,
            me,
            broker,
            of,
            error,
            new_partition_epoch,
            new_isr,
        );
    }

    #[deprecated(note = "renamed to `maybe_advance_hw`")]
    pub fn try_hw(actor: &NodeActor, me: Node, broker: &mut BrokerView, trigger: Trigger) {
        crate::broker::isr::maybe_advance_hw(actor, me, broker, trigger);
    }
}

pub mod broker_leader {
    use klog_trace::action::Node;
    use klog_trace::{BrokerView, Image};

    use crate::node::{NodeActor, Outbox};

    #[deprecated(note = "renamed to `become_leader`")]
    pub fn take_over(actor: &NodeActor, me: Node, broker: &mut BrokerView, image: &Image) {
        crate::broker::leader::become_leader(actor, me, broker, image);
    }

    #[deprecated(note = "renamed to `apply_isr`")]
    pub fn learn_isr(broker: &mut BrokerView, image: &Image) {
        crate::broker::leader::apply_isr(broker, image);
    }

    #[deprecated(note = "renamed to `apply_broker_states`")]
    pub fn learn_brokers(broker: &mut BrokerView, image: &Image) -> bool {
        crate::broker::leader::apply_broker_states(broker, image)
    }

    #[deprecated(note = "renamed to `complete_delayed_produces`")]
    pub fn verdict(actor: &NodeActor, broker: &mut BrokerView, out: &mut Outbox) {
        crate::broker::leader::complete_delayed_produces(actor, broker, out);
    }
}

pub mod cases {
    pub use crate::cases::Coverage as How;

    #[deprecated(note = "renamed to `Category`")]
    pub type Part = crate::cases::Category;

    #[deprecated(note = "renamed to `CATEGORIES`")]
    pub const PARTS: [crate::cases::Category; 10] = crate::cases::CATEGORIES;
}

pub mod catalogue {
    pub use crate::catalogue::PathSource as PathOf;

    #[deprecated(note = "renamed to `Entry`")]
    pub type Wanted = crate::catalogue::Entry;

    #[deprecated(note = "renamed to `TraceFile`")]
    pub type Recorded = crate::catalogue::TraceFile;
}

pub mod fault {
    pub use crate::fault::Detection as Caught;
}

pub mod mutants_page {
    use crate::mutants::evaluate::Verdict;

    #[deprecated(note = "renamed to `summary`")]
    pub fn figures(verdicts: &[Verdict]) -> String {
        crate::mutants::page::summary(verdicts)
    }
}

pub mod mutants_survivors {
    pub use crate::mutants::survivors::Assessment as Worth;
}

pub mod network {
    use klog_trace::action::Node;
    use levelwise::system::Step;

    use crate::network::{Flight, QueueItem};
    use crate::system::Partition;

    pub use crate::network::QueueItem as Flying;

    #[deprecated(note = "renamed to `freeze_responses`")]
    pub fn send_out(step: &mut Step<'_, '_, Partition>, broker: Node) {
        crate::network::freeze_responses(step, broker);
    }

    #[deprecated(note = "renamed to `replace_all`")]
    pub fn make_anew(
        step: &mut Step<'_, '_, Partition>,
        tag: u64,
        selected: impl Fn(Flight<'_>) -> bool,
        make: impl Fn(&QueueItem) -> QueueItem,
    ) {
        crate::network::replace_all(step, tag, selected, make);
    }

    #[deprecated(note = "renamed to `disconnect`")]
    pub fn cut_off(
        step: &mut Step<'_, '_, Partition>,
        broker: Node,
        reaches: impl Fn(Node) -> bool,
    ) {
        crate::network::disconnect(step, broker, reaches);
    }
}

pub mod node {
    #[deprecated(note = "renamed to `Outbox`")]
    pub type Sends = crate::node::Outbox;
}

pub mod protocol {
    #[deprecated(note = "renamed to `CustomRules`")]
    pub type Own = crate::protocol::CustomRules;

    #[deprecated(note = "renamed to `Version`")]
    pub type Rung = crate::protocol::Version;
}

pub mod report {
    pub use crate::report::RunBounds as Within;
}

pub mod rules {
    pub use crate::rules::DivergenceAction as Diverged;
    pub use crate::rules::FetchCheck as Checked;
    pub use crate::rules::LastResponse as AnswerTaken;
    pub use crate::rules::ProposalStatus as Fate;

    #[deprecated(note = "renamed to `HwFacts`")]
    pub type Counting<'a> = crate::rules::HwFacts<'a>;
}

pub mod rules_controller {
    use klog_trace::action::Node;
    use klog_trace::view::Session;

    use crate::rules::ProposalFacts;

    #[deprecated(note = "renamed to `may_elect_last_leader`")]
    pub fn last_leader_may(state: Session) -> bool {
        crate::rules::controller::may_elect_last_leader(state)
    }

    #[deprecated(note = "renamed to `bumps_leader_epoch`")]
    pub fn begins_epoch(was: Option<Node>, last: Option<Node>, now: Option<Node>) -> bool {
        crate::rules::controller::bumps_leader_epoch(was, last, now)
    }

    #[deprecated(note = "renamed to `reassignment_completes`")]
    pub fn completes(has_target: bool, has_added: bool, shrinks: bool) -> bool {
        crate::rules::controller::reassignment_completes(has_target, has_added, shrinks)
    }

    #[deprecated(note = "renamed to `keeps_adding_replicas`")]
    pub fn keeps_added() -> bool {
        crate::rules::controller::keeps_adding_replicas()
    }

    #[deprecated(note = "renamed to `member_epoch_is_current`")]
    pub fn member_lives(claimed: Option<u8>, registered: u8) -> bool {
        crate::rules::controller::member_epoch_is_current(claimed, registered)
    }

    #[deprecated(note = "renamed to `validate_proposal`")]
    pub fn refuse_proposal(facts: ProposalFacts) -> i16 {
        crate::rules::controller::validate_proposal(facts)
    }

    #[deprecated(note = "renamed to `responds_before_commit`")]
    pub fn told_uncommitted(error: i16) -> bool {
        crate::rules::controller::responds_before_commit(error)
    }

    #[deprecated(note = "renamed to `rejection_bumps_epoch`")]
    pub fn refusal_is_versioned(error: i16) -> bool {
        crate::rules::controller::rejection_bumps_epoch(error)
    }

    #[deprecated(note = "renamed to `min_isr_change_bumps_epoch`")]
    pub fn min_isr_is_versioned() -> bool {
        crate::rules::controller::min_isr_change_bumps_epoch()
    }
}

pub mod rules_follower {
    use klog_trace::{EpochStart, Record};

    pub use crate::rules::follower::DivergenceAction as Diverged;
    pub use crate::rules::follower::LastResponse as AnswerTaken;

    #[deprecated(note = "renamed to `full_truncation_offset`")]
    pub fn begins_anew(leo: u8, leader_start: u8) -> Option<u8> {
        crate::rules::follower::full_truncation_offset(leo, leader_start)
    }

    #[deprecated(note = "renamed to `truncates_before_fetch`")]
    pub fn asks_first() -> bool {
        crate::rules::follower::truncates_before_fetch()
    }

    #[deprecated(note = "renamed to `truncation_on_following`")]
    pub fn cut_on_following(leo: u8, hw: u8) -> u8 {
        crate::rules::follower::truncation_on_following(leo, hw)
    }

    #[deprecated(note = "renamed to `response_is_current`")]
    pub fn answer_is_mine(of: EpochStart, mine: EpochStart) -> bool {
        crate::rules::follower::response_is_current(of, mine)
    }

    #[deprecated(note = "renamed to `truncation_on_diverging`")]
    pub fn cut_on_diverging(cache: &[EpochStart], leo: u8, leader: EpochStart) -> u8 {
        crate::rules::follower::truncation_on_diverging(cache, leo, leader)
    }

    #[deprecated(note = "renamed to `truncation_is_durable`")]
    pub fn cut_is_durable() -> bool {
        crate::rules::follower::truncation_is_durable()
    }

    #[deprecated(note = "renamed to `records_to_append`")]
    pub fn takes(records: &[Record], epoch: u8) -> usize {
        crate::rules::follower::records_to_append(records, epoch)
    }

    #[deprecated(note = "renamed to `truncate_cache`")]
    pub fn cut_cache(cache: Vec<EpochStart>, to: u8, leo: u8) -> Vec<EpochStart> {
        crate::rules::follower::truncate_cache(cache, to, leo)
    }
}

pub mod rules_isr {
    use klog_trace::message::Member;

    use crate::rules::ProposalStatus;

    pub use crate::rules::isr::ProposalStatus as Fate;

    #[deprecated(note = "renamed to `HwFacts`")]
    pub type Counting<'a> = crate::rules::isr::HwFacts<'a>;

    #[deprecated(note = "renamed to `leo_for_expansion`")]
    pub fn joins_at(before: Option<u8>, now: Option<u8>, is_same_life: bool) -> Option<u8> {
        crate::rules::isr::leo_for_expansion(before, now, is_same_life)
    }

    #[deprecated(note = "renamed to `reached_log_start`")]
    pub fn has_forgotten(follower_start: u8, leader_start: u8) -> bool {
        crate::rules::isr::reached_log_start(follower_start, leader_start)
    }

    #[deprecated(note = "renamed to `response_matches_proposal`")]
    pub fn reply_is_mine(of: (u8, u8), mine: (u8, u8)) -> bool {
        crate::rules::isr::response_matches_proposal(of, mine)
    }

    #[deprecated(note = "renamed to `status_after_error`")]
    pub fn refused(error: i16) -> ProposalStatus {
        crate::rules::isr::status_after_error(error)
    }

    #[deprecated(note = "renamed to `status_after_lost_response`")]
    pub fn answer_lost() -> ProposalStatus {
        crate::rules::isr::status_after_lost_response()
    }

    #[deprecated(note = "renamed to `overwrites_isr`")]
    pub fn settles(image: u8, mine: u8) -> bool {
        crate::rules::isr::overwrites_isr(image, mine)
    }

    #[deprecated(note = "renamed to `retried_members`")]
    pub fn resent(made: Vec<Member>, now: Vec<Member>) -> Vec<Member> {
        crate::rules::isr::retried_members(made, now)
    }

    #[deprecated(note = "renamed to `advanced_hw`")]
    pub fn raised(hw: u8, candidate: u8) -> u8 {
        crate::rules::isr::advanced_hw(hw, candidate)
    }

    #[deprecated(note = "renamed to `recomputes_hw`")]
    pub fn tries_hw() -> bool {
        crate::rules::isr::recomputes_hw()
    }
}

pub mod rules_leader {
    use klog_trace::view::DelayedProduce;

    pub use crate::rules::leader::FetchCheck as Checked;

    #[deprecated(note = "renamed to `fails_with_leader_epoch`")]
    pub fn ends_with_reign(waiting: DelayedProduce) -> bool {
        crate::rules::leader::fails_with_leader_epoch(waiting)
    }

    #[deprecated(note = "renamed to `reported_end_offset`")]
    pub fn told_end(hw: u8, epoch_start: u8) -> Option<u8> {
        crate::rules::leader::reported_end_offset(hw, epoch_start)
    }

    #[deprecated(note = "renamed to `is_stale_broker_epoch`")]
    pub fn from_older_life(fetched: u8, known: u8) -> bool {
        crate::rules::leader::is_stale_broker_epoch(fetched, known)
    }

    #[deprecated(note = "renamed to `can_complete`")]
    pub fn decides(waiting: DelayedProduce, leads: Option<u8>, hw: u8) -> bool {
        crate::rules::leader::can_complete(waiting, leads, hw)
    }

    #[deprecated(note = "renamed to `completion_error`")]
    pub fn verdict(maximal: usize, min_isr: u8) -> i16 {
        crate::rules::leader::completion_error(maximal, min_isr)
    }
}

pub mod search {
    pub use crate::search::Checks as Asked;
    pub use crate::search::Observer as Watch;

    #[deprecated(note = "renamed to `Statistics`")]
    pub type Figures = crate::search::Statistics;

    #[deprecated(note = "renamed to `SearchResult`")]
    pub type Found = crate::search::SearchResult;

    #[deprecated(note = "renamed to `CheckpointConfig`")]
    pub type Kept = crate::search::CheckpointConfig;

    #[deprecated(note = "renamed to `ModelPanic`")]
    pub type Panicked = crate::search::ModelPanic;
}

pub mod search_across {
    pub use crate::search::across::Peers as Met;
}

pub mod suite {
    #[deprecated(note = "renamed to `SuiteRun`")]
    pub type Expected = crate::suite::SuiteRun;
}

pub mod system {
    #[deprecated(note = "renamed to `LocalEvent`")]
    pub type Letter = crate::system::LocalEvent;

    #[deprecated(note = "renamed to `WalkOutput`")]
    pub type Shown<'a> = crate::system::WalkOutput<'a>;

    #[deprecated(note = "renamed to `StepOutput`")]
    pub type Told = crate::system::StepOutput;
}

pub mod text {
    use crate::report::Report;
    use crate::text::{align, findings, protocol, status, thousands, verdict};

    #[deprecated(note = "lay out `findings`, `verdict` and `status` with `align`")]
    pub fn table(reports: &[Report]) -> String {
        let header = [
            "scenario", "protocol", "result", "states", "outside", "depth", "seconds", "search", "",
        ];
        let mut rows = vec![header.map(String::from)];
        rows.extend(reports.iter().map(|r| {
            [
                r.scenario.clone(),
                protocol(r),
                findings(r),
                thousands(r.unique),
                thousands(r.outside_claim),
                r.depth.to_string(),
                format!("{:.1}", r.seconds),
                verdict(r),
                status(r).into(),
            ]
        }));
        align(&rows, &[3, 4, 5, 6])
    }
}

pub mod bench {
    #[deprecated(note = "renamed to `Measurement`")]
    pub type Measured = crate::bench::Measurement;
}

pub mod twin {
    pub use crate::twin::{ActionName as Published, Arguments as Who};

    #[deprecated(note = "renamed to `Permutation`")]
    pub type Order = crate::twin::Permutation;

    #[deprecated(note = "renamed to `LeaderAndIsr`")]
    pub type Said = crate::twin::LeaderAndIsr;
}

pub mod async_isr {
    #[deprecated(note = "renamed to `VersionedIsr`")]
    pub type Versioned = crate::twin::async_isr::VersionedIsr;
}

pub mod run {
    pub use crate::twin::run::Spec as Published;
}

impl crate::twin::Log {
    #[deprecated(note = "renamed to `CAPACITY`")]
    pub const ROOM: u8 = Self::CAPACITY;

    #[deprecated(note = "renamed to `MAX_RECORDS`")]
    pub const MOST_RECORDS: u8 = Self::MAX_RECORDS;
}

impl crate::twin::Requests {
    #[deprecated(note = "renamed to `CAPACITY`")]
    pub const ROOM: u8 = Self::CAPACITY;
}

impl crate::twin::State {
    #[deprecated(note = "renamed to `MAX_REPLICAS`")]
    pub const MOST_REPLICAS: u8 = Self::MAX_REPLICAS;
}

impl crate::twin::async_isr::State {
    #[deprecated(note = "renamed to `MAX_REPLICAS`")]
    pub const MOST_REPLICAS: u8 = Self::MAX_REPLICAS;

    #[deprecated(note = "renamed to `MAX_OFFSET`")]
    pub const MOST_OFFSET: u8 = Self::MAX_OFFSET;

    #[deprecated(note = "renamed to `MAX_VERSION`")]
    pub const MOST_VERSION: u8 = Self::MAX_VERSION;
}

impl crate::twin::async_isr::AsyncIsr {
    #[deprecated(note = "renamed to `BLOCKING_GUARD`")]
    pub const REFUSES: crate::twin::async_isr::Guard = Self::BLOCKING_GUARD;
}
