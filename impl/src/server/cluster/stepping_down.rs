//! Has a stuck broker make way for the others, and return once it works again.
//!
//! A broker *steps aside* by sending no heartbeats. The controller then fences it like a dead one,
//! which needs nothing from its disks, and a hang that ends within the session costs nothing.
//!
//! It first asks the other brokers whether they are stuck too. If no partition could do better
//! without it, it stays: a hang of all brokers must not empty the ISRs.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::json;
use tokio::sync::oneshot;

use super::watchdog;
use crate::replica::io::BrokerState;
use crate::server::error::ServerError;
use crate::server::metadata::Metadata;
use crate::server::replication::{link, peers};
use crate::server::shared::Shared;
use crate::server::shared::frames::{Reader, invalid};
use crate::types::{BrokerId, ErrorCode};
use crate::wire;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The pause between two inquiries, and how long the other brokers have to respond.
const INQUIRY_INTERVAL: Duration = Duration::from_millis(750);
const INQUIRY_TIME: Duration = Duration::from_secs(2);

/// The first versions that have an error for the whole broker, and that list fenced brokers.
const DESCRIBE_LOG_DIRS_VERSION: i16 = 3;
const DESCRIBE_CLUSTER_VERSION: i16 = 2;

/// What another broker has responded.
#[derive(Clone, Copy, Default)]
struct Opinion {
    is_stuck: bool,
    /// Whether its metadata shows the asking broker as fenced.
    is_asker_fenced: bool,
}

pub async fn run(shared: Arc<Shared>) -> Result<(), ServerError> {
    let me = shared.settings.node_id;
    // By then the other brokers know whether their own disks hang.
    let patience = shared.settings.session_timeout.max(watchdog::DETECTION);

    while shared.runs_after(CHECK_INTERVAL).await {
        let hangs = shared.health.hangs();
        if hangs.is_empty() {
            decide(&shared, Decision::Serve);
            continue;
        }

        let does_shard_hang = hangs.shards.values().any(|silence| *silence >= patience);
        let does_voter_hang = hangs.voter >= Some(patience);
        let is_away = shared.health.turns_clients_away.load(Ordering::SeqCst);
        if is_away || has_made_way(&shared.metadata(), me) {
            decide(&shared, Decision::StayAway);
        } else if does_shard_hang || does_voter_hang {
            consult_others(&shared, does_shard_hang, does_voter_hang).await;
            shared.host.sleep(INQUIRY_INTERVAL).await;
        } else {
            decide(&shared, Decision::Serve);
        }
    }
    Ok(())
}

/// Acts on a lasting hang, as far as other brokers can take over.
async fn consult_others(shared: &Arc<Shared>, does_shard_hang: bool, does_voter_hang: bool) {
    let mut opinions = ask_active_brokers(shared).await;
    opinions.retain(|_, opinion| !opinion.is_stuck);
    let working: BTreeSet<_> = opinions.keys().copied().collect();

    // A voter that hangs applies no more metadata, so only others can tell it that it is fenced.
    let is_said_to_be_fenced = opinions.values().any(|opinion| opinion.is_asker_fenced);
    let is_known_to_be_away = has_made_way(&shared.metadata(), shared.settings.node_id);
    let decision = if is_said_to_be_fenced || is_known_to_be_away {
        Decision::StayAway
    } else if does_shard_hang && can_be_replaced(shared, &working) {
        Decision::StepAside
    } else {
        Decision::Serve
    };
    decide(shared, decision);

    // As a follower it is fenced once it falls behind, but nobody checks that of the leader.
    if does_voter_hang {
        shared.quorum.hand_over(working.iter().map(|broker| broker.0 as u64).collect()).await;
    }
}

/// Whether a broker is fenced or is shutting down, so that its partitions have moved.
fn has_made_way(metadata: &Metadata, broker: BrokerId) -> bool {
    metadata.brokers().get(&broker).is_some_and(|broker| broker.state != BrokerState::Active)
}

/// Whether some partition waits for this broker, although one of `working` has all its records.
fn can_be_replaced(shared: &Shared, working: &BTreeSet<BrokerId>) -> bool {
    shared.metadata().controllers().any(|(_, controller)| {
        let partition = controller.partition();
        let mut candidates = partition.isr.union(&partition.elr);
        partition.isr.contains(&shared.settings.node_id)
            && candidates.any(|candidate| working.contains(candidate))
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Decision {
    Serve,
    StepAside,
    /// The broker has made way, and does not return until nothing hangs.
    StayAway,
}

fn decide(shared: &Shared, decision: Decision) {
    let steps_aside = decision != Decision::Serve;
    let has_stepped_aside = shared.health.steps_aside.swap(steps_aside, Ordering::SeqCst);
    if decision == Decision::StepAside && !has_stepped_aside {
        let message = "is stuck, and sends no more heartbeats, so that other brokers take over";
        shared.warn("steps-aside", json!({}), message);
    }
    if has_stepped_aside && !steps_aside {
        shared.info("steps-in", json!({}), "sends heartbeats again");
    }

    // The clients would otherwise wait for their responses until they time out.
    let is_away = decision == Decision::StayAway;
    let was_away = shared.health.turns_clients_away.swap(is_away, Ordering::SeqCst);
    if is_away && !was_away {
        let message = "is stuck and has made way, and turns clients away until it works again";
        shared.warn("turns-clients-away", json!({}), message);
        shared.close_connections();
    }
}

/// Asks the other active brokers. One that does not respond is taken at its heartbeats' word.
async fn ask_active_brokers(shared: &Arc<Shared>) -> BTreeMap<BrokerId, Opinion> {
    let deadline = shared.host.now() + INQUIRY_TIME;
    let mut inquiries = Vec::new();
    for (&broker, registration) in shared.metadata().brokers() {
        if broker == shared.settings.node_id || registration.state != BrokerState::Active {
            continue;
        }

        // Each inquiry has a task of its own, because connecting can block a thread for long.
        let (reply, replied) = oneshot::channel();
        let asker = shared.clone();
        let inquiry = async move {
            let opinion = asker.host.until(deadline, ask(&asker, broker)).await;
            _ = reply.send(opinion.and_then(Result::ok));
        };
        shared.host.spawn("inquiry", Box::pin(inquiry)).ok();
        inquiries.push((broker, replied));
    }

    let mut opinions = BTreeMap::new();
    for (broker, replied) in inquiries {
        let opinion = shared.host.until(deadline, replied).await.and_then(Result::ok).flatten();
        opinions.insert(broker, opinion.unwrap_or_default());
    }
    opinions
}

async fn ask(shared: &Shared, broker: BrokerId) -> io::Result<Opinion> {
    // A broker that is stuck may have stale metadata, or turn a handshake away.
    let mut reader = link::connect_as_client(shared, broker).await?;
    let is_stuck = says_that_it_is_stuck(shared, &mut reader).await?;
    let is_asker_fenced = says_that_asker_is_fenced(shared, &mut reader).await?;
    Ok(Opinion { is_stuck, is_asker_fenced })
}

async fn says_that_it_is_stuck(shared: &Shared, reader: &mut Reader) -> io::Result<bool> {
    let request = wire::DescribeLogDirsRequest { topics: Some(Vec::new()) };
    let version = DESCRIBE_LOG_DIRS_VERSION;
    let frame = peers::call(shared, reader, version, &request).await?;
    let (_, response): (_, wire::DescribeLogDirsResponse<'_>) =
        wire::decode_versioned_response(&frame, version).map_err(invalid)?;
    Ok(response.error == ErrorCode::KafkaStorageError)
}

async fn says_that_asker_is_fenced(shared: &Shared, reader: &mut Reader) -> io::Result<bool> {
    let request = wire::DescribeClusterRequest {
        include_cluster_authorized_operations: false,
        endpoint_type: wire::BROKER_ENDPOINTS,
        include_fenced_brokers: true,
    };
    let version = DESCRIBE_CLUSTER_VERSION;
    let frame = peers::call(shared, reader, version, &request).await?;
    let (_, response): (_, wire::DescribeClusterResponse<'_>) =
        wire::decode_versioned_response(&frame, version).map_err(invalid)?;

    let me = shared.settings.node_id;
    Ok(response.brokers.iter().any(|broker| broker.broker_id == me && broker.is_fenced))
}
