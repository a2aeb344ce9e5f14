//! Passes what this broker's replicas have to say to the controller: objections, deletions that
//! they plan, their first records, and where their logs end on election (rules W1 to W5, EP1).
//!
//! The shards send these inputs to the one task in this file, which proposes them to the quorum.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::Arc;

use serde_json::json;
use tokio::sync::mpsc::UnboundedReceiver;

use super::{COMMAND_ENTRIES, MIN_PAUSE};
use crate::controller::{CheckInput, Objection};
use crate::process_log::PartitionId;
use crate::replica::Grounds;
use crate::server::error::ServerError;
use crate::server::metadata::{CheckInputs, CommandV3, Metadata};
use crate::server::shared::Shared;
use crate::types::BrokerEpoch;

/// For each partition, the latest input of each kind that the controller may still need.
type Pending = BTreeMap<PartitionId, Vec<CheckInput>>;

/// Proposes each input until the controller has accepted it, or has no use for it. A shard may
/// repeat an input at will.
pub async fn run(
    shared: Arc<Shared>,
    mut sent: UnboundedReceiver<CheckInputs>,
) -> Result<(), ServerError> {
    let mut pending = Pending::new();
    let mut batches = Vec::new();
    loop {
        // Wait for the shards only if there is nothing to retry.
        if pending.is_empty() && sent.recv_many(&mut batches, usize::MAX).await == 0 {
            return Ok(());
        }
        while let Ok(batch) = sent.try_recv() {
            batches.push(batch);
        }

        // A new input replaces the partition's earlier one of the same kind.
        for (id, input) in batches.drain(..).flatten() {
            let inputs = pending.entry(id).or_default();
            inputs.retain(|earlier| discriminant(earlier) != discriminant(&input));
            inputs.push(input);
        }

        // Proposing an input does not remove it. It is proposed again until the metadata shows that
        // it is accepted or stale.
        drop_needless(&shared.metadata(), &mut pending);
        if pending.is_empty() {
            continue;
        }
        let is_confirmed = propose(&shared, &pending).await;
        // Pause after a failure. `runs_after` returns false if the broker has stopped meanwhile.
        if !is_confirmed && !shared.runs_after(MIN_PAUSE).await {
            return Ok(());
        }
    }
}

/// The commands that tell the controller that this broker's logs are a backup (rule W10).
pub fn reports_of_backup(shared: &Shared, broker_epoch: BrokerEpoch) -> Vec<CommandV3> {
    let metadata = shared.metadata();
    let input = CheckInput::Restored { broker: shared.settings.node_id, broker_epoch };
    let inputs: CheckInputs = metadata
        .controllers()
        .filter(|(_, controller)| controller.needs_check(input))
        .map(|(id, _)| (id, input))
        .collect();
    inputs.chunks(COMMAND_ENTRIES).map(|inputs| CommandV3::Check(inputs.to_vec())).collect()
}

/// Drops the inputs that the controller has accepted, or would not accept.
fn drop_needless(metadata: &Metadata, pending: &mut Pending) {
    pending.retain(|&id, inputs| {
        let controller = metadata.controller(id);
        inputs.retain(|&input| {
            controller.is_some_and(|controller| controller.needs_check(input))
                || metadata.is_new_deletion(id, input)
        });
        !inputs.is_empty()
    });
}

/// Proposes one input of each partition. Returns whether the quorum has confirmed the command.
async fn propose(shared: &Shared, pending: &Pending) -> bool {
    // A command may name each partition only once. Its other inputs follow in later commands.
    let inputs: CheckInputs =
        pending.iter().map(|(id, inputs)| (*id, inputs[0])).take(COMMAND_ENTRIES).collect();
    if shared.propose(&CommandV3::Check(inputs.clone())).await.is_err() {
        return false;
    }

    for (id, input) in inputs {
        if let CheckInput::Object(objection) = input {
            warn_of_objection(shared, id, objection);
        }
    }
    true
}

/// Logs an objection, unless it came from metadata that was behind.
#[deny(clippy::wildcard_enum_match_arm)]
fn warn_of_objection(shared: &Shared, (topic, index): PartitionId, objection: Objection) {
    let metadata = shared.metadata();
    let Some(topic) = metadata.topic(topic) else { return };
    let Some(controller) = topic.partition(index) else { return };
    let epoch = objection.leader_epoch;
    // An accepted objection deposes the leader, which ends its epoch. So this one was not accepted.
    if controller.partition().leader_epoch == epoch {
        return;
    }

    let what = match objection.grounds {
        Grounds::Committed { hw, .. } => {
            format!("the leader of epoch {epoch} lacks committed records below offset {hw}")
        }
        // The controller had allowed that deletion, and the replica had only not heard of it yet.
        // If `deletable` is `None`, no deletion is known and this arm does not match.
        Grounds::LogStart(start) if Some(start) <= controller.deletable() => return,
        Grounds::LogStart(start) => {
            format!("the leader of epoch {epoch} starts at offset {start}, without any deletion")
        }
        Grounds::EmptyLog => "this broker was elected, but has lost its whole log".to_owned(),
        Grounds::NewerEpoch(newer) => {
            format!("the log has records of leader epoch {newer}, which the metadata has forgotten")
        }
    };

    let message = format!("{}-{index}: {what}; this broker keeps its log, and objects", topic.name);
    let facts = json!({"topic": &*topic.name, "partition": index, "grounds": objection.grounds});
    shared.warn("objection", facts, &message);
}
