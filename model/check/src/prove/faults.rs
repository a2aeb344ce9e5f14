//! Expresses each known fault as one-line rules. A test compares them with the fault's Rust
//! functions.

use klog_model::open::protocol::Protocol;
use klog_model::open::protocol::fault::Fault;

use crate::rule::forms::Form;

/// Returns the fault's name, prefixed with its gap code if it is one of Kafka's gaps.
pub fn label(fault: Fault) -> String {
    let info = fault.info();
    match info.report.split_once(',').filter(|it| it.0.starts_with('X')) {
        Some((gap, _)) => format!("{gap} ({})", info.name),
        None => info.name.to_owned(),
    }
}

/// Returns each rule that the fault replaces, with its one-line form if it has one.
pub fn lines(fault: Fault) -> Vec<(&'static str, Option<String>)> {
    let line = |rule| Some(format!("{rule}: {}", expression(fault, Form::of(rule)?)));
    let fields = Protocol::klog_with(&[fault]).replaced_rules();
    fields.into_iter().map(crate::names::plain_rule).map(|it| (it, line(it))).collect()
}

/// Returns the expression that the fault puts in place of a rule. For most faults, that is
/// [`Form::example`].
fn expression(fault: Fault, form: &Form) -> String {
    let text = match (fault, form.name) {
        (_, "diverging") => "false",
        (Fault::LookupBelowFirstUndefined, _) => {
            return format!("if floor = none then none else {}", form.correct);
        }
        (Fault::UnknownPartitionBeforeMetadata, _) => {
            return format!("if epoch = none then 3 else {}", form.correct);
        }
        (Fault::NewerProposalIsInvalid, _) => {
            return form.correct.replace("epochs_are_known", "true");
        }
        (Fault::RevertOnUnknownOutcome, _) => return form.correct.replace("unknown", "void"),
        (Fault::RefusedFetchCountsAsAck, _) => "checked in {good, refused}",
        (Fault::OutOfRangeCountsAsAck, _) => "checked in {good, out-of-range}",
        (Fault::StartOverOutOfRange, _) => "leader_start",
        (Fault::KeepProgressOfNonIsr, _) => "not in_isr",
        (Fault::CountPendingShrink, _) => "if shrinks then proposed else in_isr or proposed",
        (Fault::JoinByLagTimeOnly, _) => "leo >= 0 and eligible",
        (Fault::JoinWhileFenced, "joins") => {
            "leo >= hw and leo >= epoch_start and broker_epoch = registered"
        }
        (Fault::SlotFreedByMetadata, _) => "not is_open",
        (Fault::RefusedBeforeCommitted, _) => "error != 0",
        (Fault::AcknowledgeByFollowerHw, "can_complete") => "offset < hw",
        (_, "can_complete") => "leads != none and offset < hw",
        (Fault::MinIsrNotCheckedBeforeAppend, _) => {
            "if isr < min_isr then append-and-refuse else append"
        }
        (Fault::LastReplicaStanding, _) => "none",
        (
            Fault::KeepFollowerLeoOnReElection
            | Fault::JoinWhileFenced
            | Fault::UncheckedPartitionEpoch
            | Fault::ReplyMatchedByNothing
            | Fault::HwUnderMinIsr
            | Fault::HwOverAllReplicas,
            _,
        ) => "true",
        _ => form.example,
    };
    text.to_owned()
}
