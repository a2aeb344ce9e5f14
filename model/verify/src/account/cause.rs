//! The failures and settings that lose a record although every rule is followed, and the replays
//! that tell them from a fault.

use std::sync::Arc;

use klog_model::fault::Fault;
use klog_search::Goal;
use klog_search::record::{split_enabled, start_of, step_of};
use klog_search::system::System;
use klog_show::account::promise;
use klog_show::history::{History, RecordHistory, Removal, Replica};
use klog_show::text::{brokers, listed};
use klog_trace::acks::Loss;
use klog_trace::bounds::{Elr, Unclean};
use klog_trace::property::{Property, Reason};
use klog_trace::{Acks, Action, ClusterView};

/// A failure or setting that loses a record although every rule is followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    Acks0,
    Acks1,
    EveryCopyLostPower,
    /// At least min ISR copies were lost, and no eligible replica had a surviving copy.
    MinIsrCopiesLostPower,
    UncleanElection,
    ForcedElection,
    /// The last known leader was elected uncleanly. No setting disables this election.
    LastKnownLeader,
    Reassigned,
    /// A reassignment left fewer replicas than the configured min ISR, and they lost power.
    TooFewReplicas,
    NoElr,
    /// A log was altered undetectably, or a wrong disk took one of the last copies.
    WrongDisk,
}

impl Cause {
    /// Returns the cause of a loss in this state. `None` means that no failure or setting explains
    /// the loss, so one of the protocol's rules is wrong.
    pub fn of(loss: Loss, record: &RecordHistory, view: &ClusterView) -> Option<Self> {
        let lost_power = |copy: &Replica| matches!(copy.gone, Some((_, Removal::PowerLoss)));
        let lost_disk = |copy: &Replica| matches!(copy.gone, Some((_, Removal::WrongDisk)));
        let was_moved = |copy: &Replica| !view.controller.image.is_settled_replica(copy.broker);

        let is_destroyed = record.copies.iter().all(|copy| lost_power(copy) || lost_disk(copy));
        // A disk can be to blame if a log was altered unnoticed, or if no copy survived.
        let is_by_disk = view.ghost.disks.is_altered || is_destroyed;
        // Even with unclean elections off, Kafka elects the last known leader once the ISR and the
        // ELR are empty.
        let is_unclean_despite_setting =
            view.ghost.unclean && view.policy.unclean == Unclean::Forbidden;
        // `lost_too_much` says that at least min ISR brokers have lost the same committed record.
        let is_by_power = view.ghost.lost_too_much() || is_unclean_despite_setting;

        // Several causes can apply, and the first arm that matches is reported. A record is
        // `readable` if it was ever below a high watermark. One that was not is lost only because
        // its producer did not wait for the commit.
        Some(match loss.acks {
            Acks::None if !loss.readable => Self::Acks0,
            Acks::Leader if !loss.readable => Self::Acks1,
            _ if is_by_disk && record.copies.iter().any(lost_disk) => Self::WrongDisk,
            _ if is_by_power && is_destroyed && record.had_too_few_replicas => Self::TooFewReplicas,
            _ if is_by_power && record.copies.iter().all(lost_power) => Self::EveryCopyLostPower,
            _ if view.ghost.lost_too_much() => Self::MinIsrCopiesLostPower,
            // `choice` is the log that an operator has elected by force.
            _ if view.ghost.choice.is_some() => Self::ForcedElection,
            _ if view.ghost.unclean && view.policy.unclean == Unclean::Allowed => {
                Self::UncleanElection
            }
            _ if view.ghost.unclean && record.copies.iter().any(was_moved) => Self::Reassigned,
            _ if view.ghost.unclean => Self::LastKnownLeader,
            _ if view.policy.elr == Elr::Off && record.copies.iter().any(lost_power) => Self::NoElr,
            _ => return None,
        })
    }

    /// Returns a short label for the cause.
    pub fn name(self) -> &'static str {
        match self {
            Self::Acks0 => "acks=0",
            Self::Acks1 => "acks=1",
            Self::EveryCopyLostPower => "every copy lost power",
            Self::MinIsrCopiesLostPower => "min ISR copies lost power",
            Self::UncleanElection => "unclean election",
            Self::ForcedElection => "forced election",
            Self::LastKnownLeader => "unclean election of the last known leader",
            Self::Reassigned => "reassigned to lost copies",
            Self::TooFewReplicas => "reassigned to fewer replicas than min ISR",
            Self::WrongDisk => "wrong disk",
            Self::NoElr => "power loss without eligible leader replicas",
        }
    }

    /// Without an ELR, a single power loss can break the guarantee.
    pub fn is_outside_guarantee(self) -> bool {
        self != Self::NoElr
    }

    /// Says that the rules are not at fault, and which failures have lost this record.
    pub fn summary(self, history: &History, value: u8) -> String {
        let (loss, record) = history.loss_of(value).expect("it is lost");
        let mut failures = Vec::new();

        if let Self::Acks0 | Self::Acks1 = self {
            failures.push(format!("the producer uses {}", self.name()));
        }
        if let (Some((step, target)), Self::TooFewReplicas | Self::Reassigned) =
            (&history.reassigned, self)
        {
            failures.push(format!("a reassignment leaves only {} (step {step})", brokers(target)));
        }
        failures.extend(destruction(record, Removal::PowerLoss, ["a power loss", "power losses"]));
        failures.extend(destruction(record, Removal::WrongDisk, ["a wrong disk", "wrong disks"]));

        let is_destroyed = |copy: &Replica| {
            matches!(copy.gone, Some((_, Removal::PowerLoss | Removal::WrongDisk)))
        };
        if !record.copies.iter().all(is_destroyed) {
            let how = match self {
                Self::UncleanElection | Self::LastKnownLeader => " uncleanly",
                Self::ForcedElection => " by force",
                _ => "",
            };
            let step = history.elected.get(&loss.leader).copied().unwrap_or(loss.step);
            failures
                .push(format!("b{} is elected{how} without v{value} (step {step})", loss.leader));
        }

        let (subject, _) = promise(record);
        format!("The rules are not at fault: {}. So {subject} is LOST.", failures.join(", and "))
    }

    /// Explains how the record was lost, in a sentence that can follow the guarantee.
    pub fn why(self) -> &'static str {
        match self {
            Self::Acks0 => "With acks=0 the producer does not wait for the commit.",
            Self::Acks1 => "With acks=1 the producer does not wait for the commit.",
            Self::EveryCopyLostPower => "Here every copy lost power before it was flushed.",
            Self::MinIsrCopiesLostPower => {
                "Here min ISR copies lost power before they were flushed."
            }
            Self::UncleanElection => {
                "Here no member of the ISR or ELR was left, and an unclean election was allowed."
            }
            Self::ForcedElection => "Here an operator accepted a loss, and forced the election.",
            Self::LastKnownLeader => {
                "Here every member of the ISR and ELR had crashed, so the controller elected the \
                 last known leader without looking at its log."
            }
            Self::Reassigned => "Here a reassignment left only replicas that had lost power.",
            Self::TooFewReplicas => {
                "With fewer replicas than min.insync.replicas, their number counts as the min ISR."
            }
            Self::WrongDisk => "It assumes that a broker notices what its disk has lost.",
            Self::NoElr => {
                "The ELR is off, so the last member of the ISR leads again even after a power loss."
            }
        }
    }

    /// Names in one sentence the setting that guards against this loss.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::Acks0 | Self::Acks1 => "Use acks=all, so that such a write does not succeed.",
            Self::EveryCopyLostPower | Self::MinIsrCopiesLostPower => {
                "Use a higher min.insync.replicas for more copies, or flush.messages=1."
            }
            Self::UncleanElection => {
                "Set unclean.leader.election.enable=false, so that the controller waits for a copy."
            }
            Self::ForcedElection => "Without `klog elect --accept-loss` the partition waits.",
            Self::LastKnownLeader | Self::Reassigned => "Use more replicas, or flush.messages=1.",
            Self::TooFewReplicas => {
                "Never reassign a partition to fewer replicas than min.insync.replicas."
            }
            Self::WrongDisk => "Use more replicas, so that one of them keeps its copy and objects.",
            Self::NoElr => "Enable eligible leader replicas (KIP-966).",
        }
    }
}

/// Says which copies were removed in this way, if any. `failure` names one such failure, and many.
fn destruction(record: &RecordHistory, how: Removal, failure: [&str; 2]) -> Option<String> {
    let destroyed = record.copies.iter().filter_map(|copy| {
        let (step, _) = copy.gone.filter(|(_, removal)| *removal == how)?;
        Some(format!("b{} (step {step})", copy.broker))
    });
    let destroyed: Vec<String> = destroyed.collect();

    let [one, many] = failure;
    let value = record.value;
    let which = if record.copies.len() == 1 { "the only" } else { "the" };
    match destroyed.len() {
        0 => None,
        1 => Some(format!("{one} destroys {which} copy of v{value} on {}", destroyed[0])),
        _ => Some(format!("{many} destroy the copies of v{value} on {}", listed(&destroyed))),
    }
}

/// Replays the enabled steps of `script`. Returns the final state and the history of each record.
pub fn ending(system: &System, script: &[Action]) -> (ClusterView, History) {
    let mut state = system.initial();
    let mut history = History::default();
    let mut view = ClusterView::within(&start_of(system, &state), &system.bounds);
    view.policy = system.protocol.policy(&system.bounds);

    let (taken, _) = split_enabled(system, script);
    for (number, action) in (1..).zip(taken) {
        let outcome = system.step(&state, action);
        let step = step_of(system, number, &state, action, &outcome);
        let after = view.after(&step);
        history = history.after(&view, &step, &after);
        // `row` is the state after the step.
        state = outcome.row;
        view = after;
    }
    (view, history)
}

/// Runs the enabled steps of `script`, and checks the property in the last state. Unlike a trace,
/// that state knows what the rules let consumers read.
pub fn violation_after(system: &System, script: &[Action], property: Property) -> Option<Reason> {
    let system = Arc::new(system.for_thread()).with_goal(Goal::Violate(property));
    let mut state = system.initial();
    let (taken, _) = split_enabled(&system, script);
    for action in taken {
        state = system.step(&state, action).row;
    }
    property.check(&system.view(&state))
}

/// Returns the fault's id in docs/findings.md, if it has one. That page lists the weaknesses of
/// today's Kafka, such as gap X1.
pub fn gap(fault: Fault) -> Option<&'static str> {
    fault.info().report.split(',').next().filter(|id| id.starts_with('X'))
}

/// Names a gap by what happens in it, and then by its id. Any other name is returned as it is.
pub fn gap_title(id: &str) -> String {
    let what = match id {
        "X1" => "a skipped epoch",
        "X2" => "a cancelled proposal",
        "X3" => "a raised min ISR",
        "X4" => "a stall after a rejection",
        "X5" => "a stall after a fencing",
        "X6" => "a delayed proposal",
        "X7" => "a join below the log start",
        "X8" => "a stall after a lowered min ISR",
        other => return other.to_owned(),
    };
    format!("{what} ({id})")
}
