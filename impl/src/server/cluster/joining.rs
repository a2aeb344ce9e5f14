//! How a starting broker finds or founds its cluster, and raises the metadata version.

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use klog_host::{Limit, race};
use serde_json::json;

use super::session::{NO_MAJORITY, TICK, WAY_BACK, check_quorum, foreign_cluster, insist, random};
use crate::controller::KEPT_STARTS;
use crate::server::error::ServerError;
use crate::server::metadata::{
    Command, CommandV2, CommandV3, CommandV4, CommandV5, CommandV6, CommandV7, LATEST_VERSION,
};
use crate::server::shared::Shared;
use crate::storage::data::layout::Identity;
use crate::wire::TopicId;

/// How long a voter with an empty folder waits before it logs what it is waiting for. This is also
/// the minimum interval between such messages.
const QUIET: Duration = Duration::from_secs(3);

/// Creates the cluster unless it exists, and catches up with its metadata. Folders taken over from
/// Kafka keep Kafka's cluster id.
pub async fn join_cluster(
    shared: &Arc<Shared>,
    identity: Option<Identity>,
    is_from_kafka: bool,
) -> Result<Identity, ServerError> {
    // Log any damage that was found in this broker's copy of the metadata log.
    for note in shared.quorum.damage() {
        shared.warn("quorum-damage", json!({}), &note);
    }
    await_admission(shared).await?;

    // Every broker proposes to found the cluster. Only the first such command has an effect, so the
    // reply is ignored, and the cluster id is read from the metadata.
    let stored_id = identity.map(|identity| identity.cluster_id).filter(|id| !id.is_empty());
    let random_id = TopicId(random(shared)?).to_string();
    let proposed_id = stored_id.clone().unwrap_or(random_id);
    let found = Command::Found { cluster_id: proposed_id, nonce: random(shared)? };

    // `warn_of_rejections` never ends, so the race only lets it log while the proposal is pending.
    race(insist(shared, &found), warn_of_rejections(shared)).await?.ok();

    let cluster_id = shared.metadata().cluster_id.clone();
    // Data folders from another cluster mean a wrong setting. Only Kafka's may have another id.
    if let Some(stored_id) = &stored_id
        && *stored_id != cluster_id
        && !is_from_kafka
    {
        return Err(foreign_cluster(stored_id, &cluster_id));
    }

    // Another voter may have detected meanwhile that this folder is a restored copy.
    await_admission(shared).await?;
    warn_of_stale_voters(shared);
    // Store the id in the quorum's folder too.
    shared.quorum.name_cluster(&cluster_id).await;

    shared.spawn("predecessor", yield_to_predecessor(shared.clone()))?;

    // If some brokers do not support the latest version yet, a task keeps trying.
    raise_version(shared).await?;
    if shared.metadata().version() < LATEST_VERSION {
        shared.spawn("upgrade", upgrade(shared.clone()))?;
    }
    Ok(Identity { cluster_id: stored_id.unwrap_or(cluster_id), node_id: shared.settings.node_id.0 })
}

/// Watches for a running broker whose voters were at this cluster's addresses. It was out of reach
/// when they started on empty folders, or they would not have founded this cluster. This broker
/// then stops, unless the cluster has topics, and so may be in use.
async fn yield_to_predecessor(shared: Arc<Shared>) -> Result<(), ServerError> {
    while shared.runs_after(TICK * 5).await {
        let Some((id, cluster)) = shared.quorum.take_predecessor() else { continue };
        let message = format!(
            "broker {id} runs in cluster {cluster:?}, which had this broker's address before. To \
             go on with that cluster, {WAY_BACK}. Otherwise stop broker {id}"
        );
        if shared.metadata().topics().next().is_none() {
            return Err(ServerError::Refused(message));
        }
        shared.warn_seldom("earlier-cluster", json!({"broker": id}), &message);
    }
    Ok(())
}

/// Raises the metadata version, one step at a time, to the highest that all members support.
async fn raise_version(shared: &Shared) -> Result<(), ServerError> {
    let supported = supported_version(shared).await;
    let is_due = |version| shared.metadata().version() < version && version <= supported;
    if is_due(2) {
        insist(shared, &CommandV2::Begin).await?.ok();
    }
    if is_due(3) {
        insist(shared, &CommandV3::Begin).await?.ok();
    }
    if is_due(4) {
        insist(shared, &CommandV4::Begin).await?.ok();
    }
    if is_due(5) {
        insist(shared, &begin_version_5()).await?.ok();
    }
    if is_due(6) {
        insist(shared, &CommandV6::Begin).await?.ok();
    }
    if is_due(7) {
        insist(shared, &CommandV7::Begin).await?.ok();
    }
    Ok(())
}

/// Logs why the quorum's leader does not let this broker join. It never returns.
async fn warn_of_rejections<T>(shared: &Shared) -> T {
    let mut previous = None;
    loop {
        shared.host.sleep(QUIET).await;
        let rejection = shared.quorum.rejection();
        if rejection != previous
            && let Some(why) = &rejection
        {
            shared.warn("not-joined", json!({}), why);
        }
        previous = rejection;
    }
}

/// Warns if `controller.quorum.voters` is out of date. A broker that loses its folder has only that
/// setting to find its cluster.
fn warn_of_stale_voters(shared: &Shared) {
    let voters = shared.quorum.voters();
    let configured = shared.settings.voters.keys().map(|id| id.0 as u64);
    if configured.eq(voters.keys().copied()) {
        return;
    }

    let entries: Vec<_> = voters.iter().map(|(id, address)| format!("{id}@{address}")).collect();
    let message =
        format!("the voters have changed; set controller.quorum.voters={}", entries.join(","));
    shared.warn("stale-voters", json!({}), &message);
}

/// Returns the highest metadata version that every member of the quorum is known to support. In a
/// new cluster, a voter that does not respond is assumed to support the latest version.
async fn supported_version(shared: &Shared) -> u32 {
    let metadata = shared.metadata();
    if metadata.version() == LATEST_VERSION {
        return LATEST_VERSION;
    }
    let Some(versions) = shared.quorum.versions().await else { return metadata.version() };

    // A member that has not responded has `None`. In an existing cluster it may run an older
    // release, so it keeps the version where it is.
    let is_new_cluster = metadata.brokers().is_empty();
    let assumed = if is_new_cluster { LATEST_VERSION } else { metadata.version() };
    versions.into_iter().map(|version| version.unwrap_or(assumed)).fold(LATEST_VERSION, u32::min)
}

/// Keeps trying to raise the metadata version, as the other brokers are upgraded.
async fn upgrade(shared: Arc<Shared>) -> Result<(), ServerError> {
    while shared.runs_after(shared.settings.heartbeat_interval).await {
        if shared.metadata().version() == LATEST_VERSION {
            let message = format!("the cluster is at metadata version {LATEST_VERSION}");
            shared.info("metadata-version", json!({"version": LATEST_VERSION}), &message);
            break;
        }

        let supported = supported_version(&shared).await;
        match shared.metadata().version() {
            1 if supported >= 2 => _ = shared.propose(&CommandV2::Begin).await,
            2 if supported >= 3 => _ = shared.propose(&CommandV3::Begin).await,
            3 if supported >= 4 => _ = shared.propose(&CommandV4::Begin).await,
            4 if supported >= 5 => _ = shared.propose(&begin_version_5()).await,
            5 if supported >= 6 => _ = shared.propose(&CommandV6::Begin).await,
            6 if supported >= 7 => _ = shared.propose(&CommandV7::Begin).await,
            _ => {}
        }
    }
    Ok(())
}

/// Returns the command that begins version 5. It says how many leader epoch starts each partition
/// keeps, which the simulator may lower.
fn begin_version_5() -> CommandV5 {
    let limit = u8::try_from(Limit::KeptStarts.value()).ok().and_then(NonZero::new);
    let kept_starts = match limit {
        Some(limit) => limit.min(KEPT_STARTS),
        None => KEPT_STARTS,
    };
    CommandV5::Begin { kept_starts }
}

/// Waits until this broker's voter has caught up with the quorum. The broker serves no client
/// before that. An operator who replaces disks one at a time can therefore move on to the next
/// broker as soon as this one serves clients.
async fn await_admission(shared: &Shared) -> Result<(), ServerError> {
    let mut last_warning = String::new();
    let mut may_warn_at = shared.host.now() + QUIET;
    while !shared.quorum.is_admitted() {
        check_quorum(shared)?;
        // `awaited` explains a wait for more than a majority, as after an empty or restored folder.
        let (event, message) = match shared.quorum.awaited() {
            Some(message) => ("empty-voter", message),
            None => ("no-quorum", NO_MAJORITY.to_owned()),
        };
        if shared.host.now() >= may_warn_at && message != last_warning {
            shared.warn(event, json!({}), &message);
            last_warning = message;
            may_warn_at = shared.host.now() + QUIET;
        }
        shared.host.sleep(TICK).await;
    }
    check_quorum(shared)
}
