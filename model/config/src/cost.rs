//! Says what the advised changes cost together, and what a cluster that has run needs besides.

use klog_trace::Acks;

use super::evidence::{Evidence, Origin, Step};
use super::input::IN_CREATION;
use super::settings::{Key, Settings};
use super::sources::{BY_REASSIGNMENT, BY_TOOL};

/// The settings of some partitions before and after all changes.
pub struct Shift {
    pub old: Settings,
    pub new: Settings,
    /// Whether the changes include another release.
    pub upgrades: bool,
    /// One of these partitions.
    pub example: String,
}

/// Returns a clause with every cost. Unless `is_whole`, the cluster has further topics, such as
/// Kafka's own, for which a higher min ISR may be a loss even where it is none for these.
pub fn cost(shifts: &[Shift], is_whole: bool) -> String {
    let any = |applies: &dyn Fn(Settings, Settings) -> bool| {
        shifts.iter().any(|shift| applies(shift.old, shift.new))
    };
    // A zone of one broker is left to the clause about single failures.
    let blocks_zone =
        |settings: Settings| settings.largest_zone() >= settings.outages_to_block().max(2);

    let others = [
        (
            any(&|old, new| blocks_zone(new) && !blocks_zone(old)),
            "the failure of a zone blocks writes",
        ),
        (any(&|old, new| old.unclean && !new.unclean), "a partition may wait longer for a leader"),
        (any(&|old, new| old.acks != new.acks), "each write waits for the followers"),
        (any(&|old, new| old.flushes != new.flushes), "each write waits for the disk"),
        (any(&|old, new| old.replicas < new.replicas), "the new replicas need disk space"),
        (shifts.iter().any(|shift| shift.upgrades), "each node restarts for the upgrade"),
    ];
    let others = others.into_iter().filter(|(applies, _)| *applies);
    let costs: Vec<String> =
        blocking(shifts, is_whole).into_iter().chain(others.map(|(_, cost)| cost.into())).collect();

    if costs.is_empty() {
        return "that costs no availability".to_owned();
    }
    format!("then {}", costs.join(", and "))
}

/// Says how few outages of brokers block writes, if the changes lower that number for any topic.
fn blocking(shifts: &[Shift], is_whole: bool) -> Option<String> {
    let after = |shift: &&Shift| shift.new.outages_to_block();
    let is_worse = |shift @ Shift { old, new, .. }: &Shift| {
        let is_raised = old.min_isr < new.min_isr && new.acks == Acks::All;
        after(&shift) < old.outages_to_block() || (is_raised && !is_whole)
    };
    let affected = || shifts.iter().filter(|shift| is_worse(shift));
    let worst = affected().min_by_key(after)?;

    let clause = match after(&worst) {
        0 => "the small ISR blocks writes".to_owned(),
        1 => "1 failure blocks writes".to_owned(),
        outages => format!("{outages} failures block writes"),
    };
    let is_alike = affected().all(|shift| after(&shift) == after(&worst));
    Some(if is_alike { clause } else { format!("{clause} to {}", worst.example) })
}

/// Returns the steps that an edit of the files does not take for a cluster that has run, and the
/// order in which the others are harmless. `has_elr` says whether the ELR is on already.
pub fn cautions(steps: &[Step], evidence: &Evidence, has_elr: bool) -> Vec<String> {
    let edits = || steps.iter().filter_map(|step| step.edit.as_ref());
    let any = |applies: fn(&Origin) -> bool| edits().any(|(origin, _)| applies(origin));

    let mut cautions = Vec::new();
    if any(|Origin { key, spot, .. }| {
        (*key == Key::Replicas && spot.how != BY_REASSIGNMENT) || spot.how == IN_CREATION
    }) {
        let caution = "Topics that exist keep their replicas and their own settings, and so do \
                       Kafka's own. Change those with kafka-reassign-partitions and kafka-configs.";
        cautions.push(caution.to_owned());
    }
    if any(|origin| origin.spot.target.place.contains(".tf")) {
        let caution = "Apply no plan of Terraform that replaces a topic or the cluster, since that \
                       deletes its records.";
        cautions.push(caution.to_owned());
    }

    if any(|origin| origin.key == Key::MinIsr) {
        let mut caution =
            "Raise the min ISR after the replicas, and while every ISR is full.".to_owned();
        let is_static = |(origin, _): &&(Origin, u8)| {
            origin.key == Key::MinIsr
                && origin.spot.how != BY_TOOL
                && evidence.inherited.contains(origin)
        };
        let default = edits().filter(is_static).map(|(_, new)| new).max();
        if let Some(new) = default.filter(|_| has_elr && evidence.has_static_defaults) {
            caution = format!(
                "{caution} With the ELR on, a cluster keeps the default of its first start, so \
                 also run\n`kafka-configs.sh --bootstrap-server HOST:9092 --alter --entity-type \
                 brokers --entity-default --add-config min.insync.replicas={new}`."
            );
        }
        cautions.push(caution);
    }
    cautions
}
