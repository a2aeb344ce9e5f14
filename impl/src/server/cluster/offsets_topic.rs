//! Gives `__consumer_offsets` its default replicas, once a cluster of one broker has grown.
//!
//! Brokers create that topic by themselves, so nobody would think of reassigning it.

use serde_json::json;

use crate::replica::io::BrokerState;
use crate::server::metadata::{Command, Metadata};
use crate::server::shared::Shared;
use crate::server::steps::parts::OFFSETS_TOPIC;

/// With two replicas and min ISR 2, groups could not commit while either broker restarts.
const REPLICAS: usize = 3;

/// Starts the reassignment of each partition that has a single replica. Returns whether there were
/// none.
pub async fn replicate(shared: &Shared, metadata: &Metadata) -> bool {
    // A replication factor that the operator has written is the same in any cluster.
    let is_default = shared.settings.offsets_replicas(1) < shared.settings.offsets_replicas(3);
    let commands = if is_default { reassignments(metadata) } else { Vec::new() };
    for command in &commands {
        if shared.propose(command).await.is_err() {
            break;
        }
        let message = format!("gives {OFFSETS_TOPIC} more replicas, as the cluster has grown");
        shared.warn_seldom("offsets-replicated", json!({}), &message);
    }
    commands.is_empty()
}

fn reassignments(metadata: &Metadata) -> Vec<Command> {
    let active = metadata.brokers().values().filter(|broker| broker.state == BrokerState::Active);
    let is_due = metadata.version() >= 7 && active.count() >= REPLICAS;
    let Some(topic) = metadata.topic_named(OFFSETS_TOPIC).filter(|_| is_due) else {
        return Vec::new();
    };

    let mut commands = Vec::new();
    for (nth, (partition, controller)) in topic.partition_ids().zip(&topic.partitions).enumerate() {
        // The only replica must be there to be copied.
        let [only] = controller.partition().replicas[..] else { continue };
        if controller.partition().leader == Some(only) {
            let others = metadata.spread(nth, REPLICAS).into_iter().filter(|id| *id != only);
            let target = [only].into_iter().chain(others).take(REPLICAS).collect();
            commands.push(Command::Reassign { partition, target: Some(target) });
        }
    }
    commands
}
