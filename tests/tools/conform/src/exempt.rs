//! How the comparison with the model treats each field of the real replica and controller.
//!
//! The macro that builds the table also destructures each struct without `..`, so a new field
//! breaks the build until it is listed here.
//!
//! An entry of the table reads `TYPE as PATTERN { field: Treatment("text") }`, where the pattern
//! names the struct, or one variant of the enum.

use klog::controller::{EpochStarts, WholeController};
use klog::replica::io::{AlterPartitionRequest, BrokerImage};
use klog::replica::isr::{IsrState, Membership, Progress};
use klog::replica::leader::DelayedProduce;
use klog::replica::log_state::LogState;
use klog::replica::{Config, Leader, Parts, Registration, Role, Whole};

/// How the comparison treats a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// The field appears in a view, under this path.
    Compared(&'static str),
    /// The adapter derives the field's expected value as this text describes. The replay fails if
    /// the field has another value.
    Checked(&'static str),
    /// The field is ignored, for this reason.
    Exempt(&'static str),
}

/// One row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row {
    /// The struct or variant.
    pub of: &'static str,
    /// The field's name or tuple index.
    pub field: &'static str,
    /// Whether the field is compared, checked or exempt.
    pub fate: Treatment,
}

/// Defines [`FIELDS`], and checks at compile time that it lists every field.
///
/// The entry `Role as Role::Leader { 0: Compared("see Leader") }` adds the row `Row { of:
/// "Role::Leader", field: "0", fate: Treatment::Compared("see Leader") }`. It also generates a
/// closure that matches a `&Role` against `Role::Leader { 0: _ }`.
macro_rules! treatments {
    ($($of:ty as $pattern:path { $($field:tt: $treatment:ident($why:literal)),* $(,)? })*) => {
        /// Every field of the replica and then the controller, from the outermost struct inwards.
        pub const FIELDS: &[Row] = &[$($(Row {
            of: stringify!($pattern),
            field: stringify!($field),
            fate: Treatment::$treatment($why),
        }),*),*];

        // These functions are never called. They fail to compile if the table lacks a field.
        $(const _: fn(&$of) = |value| match value {
            $pattern { $($field: _),* } => {}
            #[allow(unreachable_patterns, reason = "a struct has one pattern, an enum more")]
            _ => {}
        };)*
    };
}

treatments! {
    Whole<'_> as Whole {
        parts: Compared("see Parts"),
        is_relied_on: Compared("flushes_appends"),
        doubts_log_start: Compared("doubts_log_start"),
        checks: Compared("checks, except under plain-isr"),
        objection: Compared("objection"),
    }
    Parts<'_> as Parts {
        id: Checked("equal to the leader's id in its ISR state"),
        config: Compared("see Config"),
        log: Compared("see LogState"),
        registration: Compared("see Registration"),
        brokers: Checked("as in the last applied image; for a leader also in role.known"),
        role: Compared("role"),
        in_flight: Compared("proposed_at, and in full in the AlterPartition request"),
    }
    Config as Config {
        broker_epoch: Compared("broker_epoch"),
        lag_max_ms: Exempt("configuration; no rule changes it"),
        fetch_max_bytes: Exempt("configuration; no rule changes it"),
    }
    LogState as LogState {
        start: Compared("log_start"),
        leo: Checked("the length of log"),
        hw: Compared("hw"),
        epochs: Compared("epochs"),
        flushed: Exempt("no rule of the protocol waits for it (rule D2)"),
    }
    Registration as Registration {
        leader: Compared("role.leader"),
        leader_epoch: Compared("role.epoch"),
        partition_epoch: Compared("partition_epoch"),
        replicas: Checked("equal to those of the image applied last"),
        min_isr: Compared("role.min_isr of a leader; equal to that of the image applied last"),
    }
    BrokerImage as BrokerImage {
        epoch: Compared("role.known.epoch"),
        state: Compared("role.known.state"),
    }
    Role as Role::Leader {
        0: Compared("see Leader"),
    }
    Leader as Leader {
        epoch_start: Compared("role.epoch_start"),
        isr: Compared("see IsrState"),
        waiting: Compared("waiting"),
    }
    IsrState as IsrState {
        leader: Checked("the replica's own id"),
        membership: Compared("see Membership"),
        followers: Compared("role.followers"),
    }
    Membership as Membership::Committed {
        isr: Compared("role.isr"),
    }
    Membership as Membership::Pending {
        isr: Compared("role.isr"),
        proposal: Compared("role.pending, and in full in the AlterPartition request"),
        outcome: Compared("role.pending.outcome"),
    }
    AlterPartitionRequest as AlterPartitionRequest {
        broker: Checked("the replica's own id"),
        broker_epoch: Checked("the replica's own broker epoch"),
        leader_epoch: Checked("that of the registration"),
        partition_epoch: Checked("that of the registration"),
        isr: Compared("role.pending.isr"),
    }
    Progress as Progress {
        leo: Compared("role.followers.leo"),
        leader_leo_at_fetch: Compared("role.followers.heard.previous, with an exact clock"),
        last_fetch_ms: Compared("role.followers.heard.previous: recent or not"),
        last_caught_up_ms: Compared(
            "role.followers.heard.caught_up: recent or not; with the slow clock nothing is, since \
             more than the lag limit passes between two steps (first half of rule C1)"
        ),
        broker_epoch: Compared("role.followers.broker_epoch"),
    }
    DelayedProduce as DelayedProduce {
        base: Compared("waiting.offset"),
        required: Checked("base + 1: a produce has one record"),
        epoch: Compared("waiting.epoch"),
        deadline_ms: Exempt("read only when the environment lets the produce expire (rule V4)"),
    }
    WholeController as WholeController {
        settings: Exempt("configuration; no rule changes it"),
        partition: Compared("image"),
        reassignment: Compared("image.assignment"),
        brokers: Compared("image.brokers"),
        sessions: Checked("no fenced broker has one; the trace says when one expires"),
        last_epoch: Compared("last_broker_epoch"),
        members: Compared("last_known_elr"),
        reports: Checked("none remains after an election"),
        has_forked: Compared("image.history.has_forked"),
        restored: Checked("empty: no broker of the model knows that its disk was restored"),
        flushing: Checked("none counts after the reassignment is complete"),
        had_unclean_election: Compared("image.had_unclean_election"),
        unclean_epoch: Compared("image.history.unclean_epoch"),
        deletable: Compared("image.history.deletable"),
        had_records: Compared("image.history.had_records"),
        dispute: Compared("dispute"),
        must_follow: Checked("none: only compaction causes a false alarm (rule W8)"),
        starts: Compared("see EpochStarts"),
        horizon: Compared("image.history.horizon"),
    }
    EpochStarts as EpochStarts {
        begun: Compared("image.history.awaits_start"),
        entries: Compared("image.epoch_starts"),
        reused: Compared("image.history.reused"),
    }
}
