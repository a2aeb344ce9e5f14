//! Erases what the correct rules never read: fields of metadata records, records that would change
//! nothing, and a leader's notes on its followers. docs/contributing/reductions.md has the reasons.
//!
//! A *record* here is a metadata record: an image of the partition that is queued for one broker. A
//! record is *brief* once it has lost what only a leader reads. An AlterPartition response
//! *overtakes* the queued records whose partition epoch it has already told the leader of. A
//! reassignment *relies on* the replicas that must flush their logs before it completes (rule J12).

use std::sync::Arc;

use klog_model::controller::checks::checks_of;
use klog_model::controller::reassignment::relied_on;
use klog_model::rules::isr::maximal_isr;
use klog_trace::action::Node;
use klog_trace::checks::Checks;
use klog_trace::view::{BrokerState, Role, Session};
use klog_trace::{Action, BrokerView, Image};

use super::network::{self, QueueItem};
use super::state::{State, StateExt as _};
use super::{Partition, PartitionStep, Renaming, System};

/// Whether a record has lost its registrations and its partition epoch, which only a leader reads.
pub(super) fn is_brief(image: &Image) -> bool {
    image.brokers.is_empty()
}

/// What a leader knows when the controller has accepted its proposal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Accepted {
    leader_epoch: u8,
    partition_epoch: u8,
    flushes_appends: bool,
    /// All that a record of an older partition epoch still sets.
    cached: Cached,
}

/// The metadata that a leader takes from every record of its epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Cached {
    brokers: Vec<BrokerState>,
    min_isr: u8,
    checks: Option<Checks>,
}

impl Partition {
    /// Returns a record without the fields that its broker does not read.
    pub(crate) fn as_read(&self, record: &QueueItem) -> QueueItem {
        match record {
            QueueItem::Record(n, image) if self.erases_unread => {
                QueueItem::Record(*n, Arc::new(self.read_by(*n, image)))
            }
            _ => record.clone(),
        }
    }

    /// Returns the image without the fields that broker `n` does not read.
    pub(super) fn read_by(&self, n: Node, whole: &Image) -> Image {
        let history = whole.history.unwrap_or_default();
        let is_elected = whole.leader == Some(n);

        // Only the controller reads the last leader, the other members of the ELR, and the earlier
        // epoch starts. Only an elected broker reads the start of its own epoch.
        let mut image = whole.clone();
        image.last_leader = None;
        image.elr.retain(|member| *member == n);
        image.epoch_starts.retain(|start| is_elected && start.epoch == whole.leader_epoch);
        if let Some(history) = &mut image.history {
            history.awaits_start &= is_elected;
            history.had_records &= is_elected;
            (history.horizon, history.is_choice_pending) = Default::default();
        }
        fence_inactive(&mut image.brokers);

        // An elected broker leads only once the controller has recorded the start of its epoch.
        let starts_leading = is_elected && !history.awaits_start;
        if starts_leading || relied_on(&self.actor, whole).contains(&n) {
            return image;
        }

        // A follower reads whether it is in the ISR or the ELR only after an unclean election
        // (rules T11, W1), and never which of the two. So the ELR alone stores that fact.
        let was_unclean = whole.had_unclean_election || history.unclean_epoch > 0;
        image.elr = if was_unclean && whole.is_candidate(n) { vec![n] } else { Vec::new() };
        // The assignment is erased if it only says that the broker keeps its replica.
        image.assignment.take_if(|_| whole.is_settled_replica(n));

        // The record becomes brief: it loses what only a leader reads.
        image.partition_epoch = u8::MAX;
        image.isr = Vec::new();
        image.brokers = Vec::new();
        image.min_isr = 0;
        image
    }

    /// Returns what a leader knows, if this step has told it of a partition epoch before the
    /// metadata did.
    pub(crate) fn accepted(
        &self,
        action: Action,
        [old, new]: [&BrokerView; 2],
    ) -> Option<Accepted> {
        let Role::Leader { epoch, known, min_isr, .. } = &new.role else { return None };
        let is_response = matches!(action, Action::DeliverAlterPartitionAnswer { .. });
        let is_news = is_response && new.partition_epoch > old.partition_epoch;
        (self.erases_unread && is_news).then(|| Accepted {
            leader_epoch: *epoch,
            partition_epoch: new.partition_epoch,
            flushes_appends: new.flushes_appends,
            cached: Cached { brokers: known.clone(), min_isr: *min_isr, checks: new.checks },
        })
    }

    /// Erases the partition's state from the records that a response has overtaken (rule L1). Drops
    /// those that then say nothing new.
    pub(crate) fn overtake(&self, leader: &Accepted, records: &mut Vec<QueueItem>) {
        let mut cached = leader.cached.clone();
        records.retain_mut(|record| {
            let QueueItem::Record(n, image) = record else { return true };
            // A record of the response's own partition epoch still counts if it changes whether the
            // leader must flush its appends.
            let sets_flush = leader.flushes_appends != relied_on(&self.actor, image).contains(n);
            let newest =
                if sets_flush { leader.partition_epoch - 1 } else { leader.partition_epoch };
            if image.leader_epoch != leader.leader_epoch || image.partition_epoch > newest {
                return true;
            }

            let image = Arc::make_mut(image);
            // The leader will ignore this record's ISR, because it knows a newer one. So give all
            // such records the same outdated epoch and a dummy ISR, which makes more states equal.
            image.partition_epoch = leader.partition_epoch - 1;
            image.isr = vec![*n];
            image.assignment = None;

            // Keep the record only if it changes what the leader has cached by then.
            let told = Cached {
                brokers: image.brokers.clone(),
                min_isr: image.min_isr,
                checks: checks_of(image, *n),
            };
            std::mem::replace(&mut cached, told) != cached
        });
    }

    /// Applies [`Self::overtake`] to a leader's metadata queue, if the step delivered a response.
    pub(super) fn drop_overtaken(&self, step: &mut PartitionStep<'_, '_>, action: Action) {
        let Action::DeliverAlterPartitionAnswer { to } = action else { return };
        let brokers = [step.before.broker(to), step.state.broker(to)];
        let Some(leader) = self.accepted(action, brokers) else { return };

        let queued = network::take_all(step, |_, flight| flight.key() == network::records_of(to));
        let mut records = queued.iter().map(|number| step.message(*number).clone()).collect();
        self.overtake(&leader, &mut records);
        for record in records {
            let number = step.intern_message(record);
            step.send(number);
        }
    }
}

/// Clears what a leader with an exact clock will overwrite before it reads it.
pub(super) fn forget_fetches(broker: &mut BrokerView) {
    let Role::Leader { isr, pending, followers, known, .. } = &mut broker.role else { return };
    let leo = broker.log.len() as u8;
    let members = maximal_isr(isr, pending.as_ref());
    for follower in followers {
        let n = follower.broker;
        // `heard` says how recent a follower's fetches are. It is set only with an exact clock.
        let Some(heard) = &mut follower.heard else { return };

        // A caught-up follower's previous fetch can only show again that it is caught up, so forget
        // the leader's LEO at that fetch. The exception is the first fetch after an append that is
        // not committed, which the witness `waited-for` notices.
        let is_noticed = heard.previous == Some(leo) && broker.hw < leo;
        heard.previous.take_if(|_| heard.caught_up && !is_noticed);

        // A follower outside the maximal ISR that has restarted or lags does not hold back the HW,
        // and its next fetch overwrites its progress. In both comparisons, an unknown value
        // (`None`) counts as less than any known one.
        let has_restarted = follower.broker_epoch < Some(known[usize::from(n) - 1].epoch);
        let lags = !heard.caught_up && follower.leo < Some(leo);
        if !members.contains(&n) && (has_restarted || lags) {
            follower.leo = None;
            follower.broker_epoch = None;
        }
    }
}

impl System {
    fn keeping_unread(&self) -> Self {
        let mut partition = self.space.system().clone();
        partition.erases_unread = false;
        Self::of(self.protocol.clone(), partition, 0)
    }

    /// Makes a path valid in a system that drops no records: its batches of metadata get larger.
    pub(crate) fn restore_records(&self, path: &mut [Action]) {
        if !self.space.system().erases_unread {
            return;
        }

        let whole = self.keeping_unread();
        let mut erased = self.initial();
        let mut state = whole.initial();
        for action in path {
            erased = self.successor(&erased, *action);
            let after = |action| whole.successor(&state, action);
            if let Action::ApplyMetadata { broker, records } = *action {
                // Find the smallest batch that has the same effect on the broker.
                let sizes = records..=network::unread(&state, broker).count() as u8;
                let mut batches = sizes.map(|records| Action::ApplyMetadata { broker, records });
                let wanted = comparable(&erased, broker);
                let batch = batches.find(|batch| comparable(&after(*batch), broker) == wanted);
                *action = batch.expect("only records without an effect are dropped");
            }
            state = after(*action);
        }
    }
}

/// A broker's state in a form that does not depend on what was erased.
fn comparable(state: &State<'_>, n: Node) -> BrokerView {
    let oldest = state.controller().image.partition_epoch;
    let mut broker = state.broker(n).clone();
    Renaming { oldest, base: u8::MAX, ..Renaming::default() }.broker(&mut broker);
    forget_fetches(&mut broker);
    if let Role::Leader { known, .. } = &mut broker.role {
        fence_inactive(known);
    }
    broker
}

/// A leader only asks whether a broker is active.
fn fence_inactive(brokers: &mut [BrokerState]) {
    for broker in brokers.iter_mut().filter(|broker| broker.state != Session::Active) {
        broker.state = Session::Fenced;
    }
}

#[cfg(test)]
mod tests {
    use levelwise::fingerprint::of_value;

    use super::*;
    use crate::symbolic::tests::{pick, random_job};

    /// Everything but the metadata queues.
    fn outside_records(state: &State<'_>) -> u64 {
        let oldest = state.controller().image.partition_epoch;
        let by = Renaming { oldest, base: u8::MAX, ..Renaming::default() };
        let brokers: Vec<_> =
            (1..state.actors() as Node - 1).map(|n| comparable(state, n)).collect();
        let messages = network::messages(state).map(|message| by.item(&message.clone().into()));
        let others = (by.node(0, state.local(0)), state.client(), state.ghost(), state.budgets());
        of_value(&(brokers, messages.collect::<Vec<_>>(), others), 0)
    }

    fn steps<'a>(system: &'a System, state: &State<'_>) -> Vec<(Action, State<'a>)> {
        let mut enabled = Vec::new();
        system.enabled(state, &mut enabled);
        let step = |action| (action, system.successor(state, action));
        enabled.into_iter().map(step).collect()
    }

    /// A broker's state, and those that its queued records lead to. A state can recur among them.
    fn ahead(system: &System, state: &State<'_>, broker: Node) -> Vec<BrokerView> {
        let mut all = vec![comparable(state, broker)];
        for records in 1..=network::unread(state, broker).count() as u8 {
            let batch = Action::ApplyMetadata { broker, records };
            all.push(comparable(&system.successor(state, batch), broker));
        }
        all.dedup();
        all
    }

    /// Takes one random walk through both systems together. Each must have every step of the other.
    /// Returns whether the erasing system has dropped a record on the way.
    fn walk(erasing: &System, whole: &System, seed: u64) -> bool {
        let mut erased = erasing.initial();
        let mut state = whole.initial();
        let mut path = Vec::new();
        let mut has_dropped = false;
        for _ in 0..80 {
            let ours = steps(erasing, &erased);
            let theirs = steps(whole, &state);

            // Apart from the metadata queues, both systems must reach the same states in one step.
            let here = outside_records(&state);
            let changes = |steps: &[(Action, State<'_>)]| {
                let all = steps.iter().map(|(_, after)| outside_records(after));
                all.chain([here]).collect::<std::collections::BTreeSet<_>>()
            };
            assert!(changes(&ours) == changes(&theirs), "{:?} after {path:?}", whole.scope());
            // Each queued record adds a size of batch, so fewer steps mean fewer records.
            if ours.len() < theirs.len() {
                has_dropped = true;
            }

            // Pick a step, and find its counterpart. The whole system may need a larger batch of
            // metadata for the same effect.
            let moving = ours.into_iter().filter(|(_, after)| *after != erased).collect();
            let Some((action, after)) = pick(moving, seed, path.len()) else { break };
            let is_same_step = |(other, other_after): &(Action, State<'_>)| match action {
                Action::ApplyMetadata { broker, .. } => {
                    (other.kind_index(), other.nodes()) == (action.kind_index(), action.nodes())
                        && ahead(whole, other_after, broker) == ahead(erasing, &after, broker)
                }
                _ => action == *other,
            };
            (_, state) =
                theirs.into_iter().find(is_same_step).expect("the whole system has the step");
            erased = after;
            path.push(action);
        }
        has_dropped
    }

    fn compare(seeds: std::ops::Range<u64>) {
        let mut walks = 0;
        let mut dropping = 0;
        for seed in seeds {
            // Each seed gives a random system with two to five failures. Those that erase get 20
            // walks.
            let erasing = random_job(seed, 2 + seed as u8 % 4).system(false);
            if erasing.space.system().erases_unread {
                let whole = erasing.keeping_unread();
                dropping += (0..20).filter(|n| walk(&erasing, &whole, seed * 20 + n)).count();
                walks += 20;
            }
        }
        // More than a tenth of the walks must drop a record, or the test would show little.
        assert!(dropping * 10 > walks, "{dropping} of {walks} walks drop a record");
    }

    #[test]
    fn erasing_changes_no_step() {
        compare(0..200);
    }

    #[test]
    #[ignore = "slow"]
    fn erasing_changes_no_step_on_many_walks() {
        compare(200..5000);
    }
}
