//! Watches over full disks: reports them, steps back for the other replicas, and resumes writes.
//!
//! A replica steps back by having its broker fenced in that partition only. It then leaves the ISR
//! and hands the partition over. The broker's other replicas, as on another disk, are not affected.
//!
//! The shards note each replica that lacks room, and the task in this file acts on those notes.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use klog_host::{Files, Host, Listener, Pulse, Socket, Task};
use serde_json::json;

use crate::controller::Controller;
use crate::process_log::PartitionId;
use crate::replica::io::{BrokerState, PartitionImage};
use crate::replica::isr::effective_min_isr;
use crate::server::error::ServerError;
use crate::server::metadata::{Command, CommandV5, Replicas};
use crate::server::settings::Settings;
use crate::server::shared::Shared;
use crate::server::shared::frames::lock;
use crate::storage::reserve::Reserves;
use crate::types::{BrokerEpoch, BrokerId};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The least time between two steps back.
const STEP_BACK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the reserves of a broker's folders, and hosts whose writes draw on them. The first host
/// runs the broker, and the second its voter.
pub fn with_reserves(
    settings: &Settings,
    hosts: [Arc<dyn Host>; 2],
) -> (Arc<Reserves>, [Arc<dyn Host>; 2]) {
    let of_quorum = settings.quorum_dir.parent().map(PathBuf::from);
    let folders = settings.log_dirs.iter().cloned().chain(of_quorum);
    let reserves = Reserves::new(hosts[0].files(), folders);
    let hosts = hosts.map(|host| {
        Arc::new(WithFiles { files: reserves.protect(host.files()), host }) as Arc<dyn Host>
    });
    (reserves, hosts)
}

/// Has this broker's replicas step back while a disk is full, and return once there is room.
pub async fn watch(
    shared: Arc<Shared>,
    reserves: Arc<Reserves>,
    epoch: BrokerEpoch,
) -> Result<(), ServerError> {
    let broker = shared.settings.node_id;
    let mut full_folders = BTreeSet::new();
    let mut may_step_back_at = Duration::ZERO;
    // The folders that were full at the last step back.
    let mut full_at_step_back = BTreeSet::new();
    // The index of the last metadata in which this broker had nothing to return to.
    let mut settled_index = None;

    while shared.runs_after(CHECK_INTERVAL).await {
        update_full_folders(&shared, &reserves, &mut full_folders);
        // Try to create the reserves again. That succeeds once space has been freed, and the next
        // check sees it.
        if !full_folders.is_empty() {
            reserves.refill();
        }

        // Return to the ISR once no folder is full, or one that was full at the last step back has
        // room again. A partition that needs this broker for min ISR gets it back in any case.
        // Unfencing only lets the replica catch up and rejoin.
        let has_more_room =
            full_folders.is_empty() || !full_folders.is_superset(&full_at_step_back);
        let index = shared.metadata().index;
        if settled_index != Some(index) {
            let partitions = partitions_to_rejoin(&shared, epoch, has_more_room);
            settled_index = (has_more_room && partitions.is_empty()).then_some(index);
            if !partitions.is_empty() {
                let replicas = Replicas { broker, epoch, partitions };
                shared.propose(&CommandV5::UnfenceReplicas(replicas)).await.ok();
            }
        }

        // Step back where this broker's disk holds the other replicas up.
        if shared.host.now() < may_step_back_at {
            continue;
        }
        let partitions = partitions_to_leave(&shared, !full_folders.is_empty());
        if !partitions.is_empty() {
            step_back(&shared, Replicas { broker, epoch, partitions }).await;
            full_at_step_back.clone_from(&full_folders);
            may_step_back_at = shared.host.now() + STEP_BACK_INTERVAL;
        }
    }
    Ok(())
}

/// Has these replicas fenced. Below metadata version 5 only the whole broker can be fenced, and its
/// heartbeat unfences it again.
async fn step_back(shared: &Shared, replicas: Replicas) {
    let Replicas { broker, epoch, .. } = replicas;
    if shared.metadata().version() >= 5 {
        shared.propose(&CommandV5::FenceReplicas(replicas)).await.ok();
    } else {
        shared.propose(&Command::Fence { broker, epoch }).await.ok();
    }
}

/// Returns the partitions that wait for this broker's disk, and would do better without it.
fn partitions_to_leave(shared: &Shared, is_full: bool) -> BTreeSet<PartitionId> {
    let metadata = shared.metadata();
    let me = shared.settings.node_id;
    let image = |id: &PartitionId| metadata.controller(*id).map(Controller::partition);

    // An elected replica that has no room to truncate cannot begin to lead. It makes way if another
    // replica is in the ISR. Min ISR does not matter here, because no replica can rejoin until
    // somebody leads. The ELR is left out so that two such brokers do not take turns for ever.
    let has_successor = |image: &PartitionImage| image.leader == Some(me) && image.isr.len() > 1;
    let mut blocked_leaders = std::mem::take(&mut *lock(&shared.unable_to_lead));
    blocked_leaders.retain(|id| image(id).is_some_and(has_successor));

    // A replica that turns records away leaves the ISR, if min ISR holds without it. Otherwise its
    // leaving would let no record commit, and brokers that are all full would take turns for ever.
    let is_spare = |image: &PartitionImage| image.isr.contains(&me) && !needs(image, me);
    let mut spare_members = std::mem::take(&mut *lock(&shared.lacking_room));
    spare_members.retain(|id| is_full && image(id).is_some_and(is_spare));

    &blocked_leaders | &spare_members
}

/// Returns the partitions in which this broker has stepped back, and should no longer.
fn partitions_to_rejoin(
    shared: &Shared,
    epoch: BrokerEpoch,
    has_more_room: bool,
) -> BTreeSet<PartitionId> {
    let metadata = shared.metadata();
    let me = shared.settings.node_id;
    // A broker that is fenced as a whole, or is shutting down, rejoins nowhere.
    if !metadata.is(me, epoch, |state| state == BrokerState::Active) {
        return BTreeSet::new();
    }

    let mut partitions = BTreeSet::new();
    for (id, controller) in metadata.controllers() {
        let has_stepped_back =
            controller.brokers().get(&me).is_some_and(|broker| broker.state == BrokerState::Fenced);
        if has_stepped_back && (has_more_room || needs(controller.partition(), me)) {
            partitions.insert(id);
        }
    }
    partitions
}

/// Whether a partition has fewer than min ISR replicas in sync without this broker.
fn needs(partition: &PartitionImage, broker: BrokerId) -> bool {
    let others = partition.isr.iter().filter(|other| **other != broker).count();
    others < effective_min_isr(partition.min_isr, partition.replicas.len()) as usize
}

/// Updates the `known` set of full folders. Logs each that has become full, or has room again.
fn update_full_folders(shared: &Shared, reserves: &Reserves, known: &mut BTreeSet<String>) {
    let full_folders: BTreeSet<_> =
        reserves.full().iter().map(|path| path.display().to_string()).collect();
    for path in full_folders.difference(known) {
        let message = format!(
            "the disk of {path} is full, so this broker appends no records there; delete a topic \
             or records, shorten the retention, or enlarge the disk"
        );
        shared.warn("disk-full", json!({"path": path}), &message);
    }
    for path in known.difference(&full_folders) {
        shared.info("disk-has-room", json!({"path": path}), &format!("{path} has room again"));
    }

    shared.metrics.full_folders.set(full_folders.len() as i64);
    *known = full_folders;
}

/// A host with another file system.
struct WithFiles {
    host: Arc<dyn Host>,
    files: Arc<dyn Files>,
}

impl Host for WithFiles {
    fn files(&self) -> Arc<dyn Files> {
        self.files.clone()
    }

    fn now(&self) -> Duration {
        self.host.now()
    }

    fn wall_ms(&self) -> i64 {
        self.host.wall_ms()
    }

    fn sleep_until(&self, at: Duration) -> Task {
        self.host.sleep_until(at)
    }

    fn spawn(&self, name: &'static str, task: Task) -> io::Result<()> {
        self.host.spawn(name, task)
    }

    fn spawn_blocking(&self, name: &'static str, task: Task) -> io::Result<()> {
        self.host.spawn_blocking(name, task)
    }

    fn random(&self, bytes: &mut [u8]) -> io::Result<()> {
        self.host.random(bytes)
    }

    fn listen(&self, address: &str) -> io::Result<Arc<dyn Listener>> {
        self.host.listen(address)
    }

    fn resolve(&self, address: &str) -> Task<io::Result<Vec<String>>> {
        self.host.resolve(address)
    }

    fn connect(&self, address: &str) -> Task<io::Result<Arc<dyn Socket>>> {
        self.host.connect(address)
    }

    fn file_limit(&self) -> usize {
        self.host.file_limit()
    }

    fn attach(&self, pulse: &Arc<Pulse>) {
        self.host.attach(pulse);
    }

    fn settle(&self) -> Task {
        self.host.settle()
    }

    fn say(&self, line: &str) -> bool {
        self.host.say(line)
    }
}
