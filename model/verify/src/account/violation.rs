//! Says in Kafka's words what a violation means, where no record is lost by it yet.

use klog_show::incident::Incident;
use klog_trace::ClusterView;
use klog_trace::progress::Progress;
use klog_trace::property::{Property, Reason};

/// Whether a violation of this property is the given loss or divergence.
pub fn is_about(property: Property, incident: Incident) -> bool {
    match incident {
        Incident::Diverged { .. } => {
            matches!(property, Property::LogsMatch | Property::ConsistentRead)
        }
        Incident::Lost { is_committed, .. } => {
            let is_of_committed = matches!(
                property,
                Property::CommittedSurvives
                    | Property::AcknowledgedSurvives
                    | Property::SeenSurvives
                    | Property::OneCopySuffices
            );
            let is_of_any =
                matches!(property, Property::LeaderKeeps | Property::AcknowledgedHonestly);
            is_of_any || (is_of_committed && is_committed)
        }
        Incident::Stalled { .. } => false,
    }
}

/// Returns what is at stake, with its key word in capitals, and what has happened.
pub fn meaning(reason: Reason, view: &ClusterView) -> (&'static str, String) {
    match reason {
        Reason::Incomplete { member, value, .. } => {
            let list = if view.controller.image.isr.contains(&member) { "ISR" } else { "ELR" };
            let what = format!("b{member} lacks v{value}, but is in the {list} and may be elected");
            ("A committed record is AT RISK", what)
        }
        Reason::GivenUp { value, .. } => {
            ("A committed record is LOST", format!("v{value} is given up although a copy survived"))
        }
        Reason::LastCopyTruncated => {
            ("A committed record is LOST", "a follower has truncated its last copy".to_owned())
        }
        Reason::KnownGivenUp => (
            "A committed record is AT RISK",
            "a follower has truncated a record that it knew to be committed".to_owned(),
        ),
        Reason::Dishonest => (
            "A producer is MISLED",
            "its write is acknowledged, although too few replicas have ever had the record"
                .to_owned(),
        ),
        Reason::RefusedWritten => {
            ("A producer is MISLED", "its write is rejected, but is in the log".to_owned())
        }
        Reason::SeenMissing { leader, value, .. } => (
            "Consumers are MISLED",
            format!("they could read v{value}, but the new leader b{leader} lacks it"),
        ),
        Reason::ChoiceUndone { leader, value, .. } => (
            "An operator is MISLED",
            format!("a forced election gave up v{value}, but the leader b{leader} has it again"),
        ),
        Reason::ReadDiffers => {
            ("Consumers are MISLED", "they can read two different records at one offset".to_owned())
        }
        Reason::WrongEnd { leader, told: reported, committed, .. } if reported < committed => (
            "Consumers are MISLED",
            format!(
                "b{leader} reports the end offset {reported}, so it goes back from {committed}"
            ),
        ),
        Reason::WrongEnd { .. } | Reason::WrongLoad { .. } => {
            ("Consumers are MISLED", reason.to_string())
        }
        Reason::Duplicate => ("A record is DUPLICATED", reason.to_string()),
        _ => ("An invariant is VIOLATED", reason.to_string()),
    }
}

/// Describes a violation of progress. A livelock repeats its steps from `cycle_start` on. A trace
/// file does not record that.
pub fn stall(progress: Progress, steps: usize, cycle_start: Option<usize>) -> String {
    let when = if steps == 0 { "from the start".to_owned() } else { format!("after step {steps}") };
    match (progress, cycle_start) {
        (_, Some(first)) => format!(
            "The partition STALLS: it repeats the steps from {first} on forever, and its replicas \
             never get back in sync."
        ),
        (Progress::NoFairLivelock, None) => {
            "The partition STALLS: it can repeat the last of these \
            steps forever, and its replicas never get back in sync."
                .to_owned()
        }
        (Progress::Served, None) => format!(
            "A write STALLS: {when}, the leader never acknowledges it, although the ISR is healthy."
        ),
        _ => format!(
            "The partition STALLS: {when}, its replicas can never all get back in sync, even if \
             nothing else fails."
        ),
    }
}
