//! Gives traces of formats 1 to 6 their meaning.
//!
//! Their headers do not state the rules. A budget of wrong disks, even of 0, stands for the
//! safeguards. Format 1 has the rules of metadata version 1, formats 2 and 3 those of version 2,
//! and formats 4, 5 and 6 those of versions 3, 4 and 5. But a trace was written in the oldest
//! format whose rules explain its steps. So an old format means an old version only if the trace
//! *meets* the later rules: if they could have made a difference in it.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::action::{Action, CONTROLLER, Node};
use crate::elections::Elections;
use crate::trace::{Trace, VERSION};
use crate::version::{MetadataVersion, RecordedRules};
use crate::view::{EpochStart, ProcessState};

/// The first format that has the last known ELR, and an action for the election by logs.
pub const LAST_KNOWN_ELR: u32 = 3;

/// How formats 1 and 2 write [`Action::ElectByLogs`].
const ELECTION_AS_TICK: Action = Action::Tick { broker: CONTROLLER };

/// Fills in what the format of a parsed trace only implies.
pub fn complete(trace: &mut Trace) -> Result<(), String> {
    if trace.header.rules.is_some() {
        return Err(format!("`rules` needs version {VERSION}"));
    }
    if trace.header.version < LAST_KNOWN_ELR {
        if trace.has_last_known_elr() {
            return Err(format!("a last known ELR needs version {LAST_KNOWN_ELR}"));
        }
        trace.replace_action(ELECTION_AS_TICK, Action::ElectByLogs);
    }

    let safeguards = trace.header.wrong_disks.is_some();
    trace.header.rules =
        Some(RecordedRules { metadata_version: metadata_version(trace), safeguards });
    Ok(())
}

/// Undoes [`complete`]. A trace must print as it was read, because its fingerprint covers its text.
pub fn as_written(trace: &Trace) -> Cow<'_, Trace> {
    if trace.header.version >= VERSION {
        return Cow::Borrowed(trace);
    }

    let mut written = trace.clone();
    written.header.rules = None;
    if trace.header.version < LAST_KNOWN_ELR {
        written.replace_action(Action::ElectByLogs, ELECTION_AS_TICK);
    }
    Cow::Owned(written)
}

/// The newest version, unless the trace meets rules that it was recorded without.
fn metadata_version(trace: &Trace) -> MetadataVersion {
    match trace.header.version {
        1 if trace.meets_recovery_rules() => MetadataVersion::V1,
        ..=3 if trace.meets_version_3_rules() => MetadataVersion::V2,
        4 if trace.header.wrong_disks.is_some() => MetadataVersion::V3,
        ..=5 if trace.meets_the_horizon() => MetadataVersion::V4,
        _ => MetadataVersion::V5,
    }
}

impl Trace {
    /// Whether the ISR and ELR are ever both empty, or an ELR member restarts after a crash.
    fn meets_recovery_rules(&self) -> bool {
        // The controller's image and the state of each process, before the step.
        let mut image = &self.start.controller.image;
        let mut process_states = BTreeMap::new();

        for step in &self.steps {
            let restarts = |node: &Node| step.action == Action::Restart { broker: *node };
            let was_in_state = |node: &Node, life| process_states.get(node) == Some(&life);

            // By Kafka's rules, a member leaves the ELR when it restarts without a clean shutdown.
            // klog keeps one that has only crashed, and compares logs if nobody is left.
            let leaves_elr =
                |node: &Node| restarts(node) && !was_in_state(node, ProcessState::Stopped);
            let ends_crash =
                |node: &Node| restarts(node) && was_in_state(node, ProcessState::Crashed);

            let has_no_candidate = image.isr.is_empty() && image.elr.iter().all(leaves_elr);
            if has_no_candidate || image.elr.iter().any(ends_crash) {
                return true;
            }

            if let Some(controller) = &step.controller {
                image = &controller.image;
            }
            process_states.extend(step.brokers.iter().map(|(node, view)| (*node, view.life)));
        }
        false
    }

    /// Whether rules EP4 to EP6 can make a difference. They concern the *horizon*: how far back the
    /// controller remembers the offsets at which leader epochs start. So they matter after an
    /// unclean election, and when the controller forgets a start or has more than it must keep.
    fn meets_the_horizon(&self) -> bool {
        let mut earlier_starts: &[EpochStart] = &[];
        for controller in self.steps.iter().filter_map(|step| step.controller.as_ref()) {
            let image = &controller.image;
            let starts = &image.epoch_starts[..];

            // A start at or above the newest one was replaced by it, and not forgotten.
            let newest = starts.last().map_or(0, |start| start.offset);
            let is_forgotten = |old: &EpochStart| old.offset < newest && !starts.contains(old);
            let forgets = earlier_starts.iter().any(is_forgotten);
            let has_surplus = starts.len() > Elections::USUAL.kept_starts.get().into();
            let was_unclean = image.history.is_some_and(|history| history.unclean_epoch > 0);
            if forgets || has_surplus || was_unclean {
                return true;
            }
            earlier_starts = starts;
        }
        !self.header.elections.are_usual()
    }

    /// Whether the rules of metadata version 3 can make a difference.
    fn meets_version_3_rules(&self) -> bool {
        let actions = || self.steps.iter().map(|step| step.action);
        let deletes = actions().any(|action| matches!(action, Action::DeleteRecords { .. }));

        self.header.wrong_disks.is_some()
            || self.reassigns_or_elects_uncleanly()
            || self.changes_min_isr_without_leader()
            || self.ends_a_log_below_its_checkpoint()
            || (deletes && actions().any(|action| action == Action::ElectByLogs))
    }

    fn changes_min_isr_without_leader(&self) -> bool {
        let mut image = &self.start.controller.image;
        self.steps.iter().any(|step| {
            let has_only_elr = image.isr.is_empty() && !image.elr.is_empty();
            image = step.controller.as_ref().map_or(image, |controller| &controller.image);
            has_only_elr && matches!(step.action, Action::ChangeMinIsr { .. })
        })
    }

    fn ends_a_log_below_its_checkpoint(&self) -> bool {
        let mut checkpoints = BTreeMap::new();
        self.steps.iter().flat_map(|step| &step.brokers).any(|(broker, view)| {
            let before = checkpoints.insert(broker, view.hw_checkpoint).unwrap_or(0);
            usize::from(before) > view.log.len()
        })
    }

    fn reassigns_or_elects_uncleanly(&self) -> bool {
        let mut before = &self.start.controller.image;
        self.steps.iter().any(|step| {
            let after = step.controller.as_ref().map_or(before, |controller| &controller.image);
            let is_outside = after.leader.is_some_and(|leader| !before.is_candidate(leader));
            before = after;
            matches!(step.action, Action::Reassign { .. })
                || (is_outside && step.action != Action::ElectByLogs)
        })
    }

    fn replace_action(&mut self, old: Action, new: Action) {
        let taken = self.steps.iter_mut().map(|step| &mut step.action);
        for action in taken.chain(&mut self.header.skipped).filter(|action| **action == old) {
            *action = new;
        }
    }
}
