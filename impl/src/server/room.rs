//! Watches over full disks: reports them, steps back for the other replicas, and resumes writes.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klog_host::{Files, Host, Listener, Socket, Task};
use serde_json::json;

use super::error::ServerError;
use super::frames::lock;
use super::metadata::Command;
use super::settings::Settings;
use super::shared::Shared;
use crate::controller::Controller;
use crate::replica::io::PartitionImage;
use crate::replica::isr::effective_min_isr;
use crate::storage::reserve::Reserves;
use crate::types::{BrokerEpoch, BrokerId};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The least time between two steps back.
const STEP_BACK_INTERVAL: Duration = Duration::from_secs(3);

/// Returns the reserves of a broker's folders, and hosts whose writes draw on them.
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

pub async fn watch(
    shared: Arc<Shared>,
    reserves: Arc<Reserves>,
    epoch: BrokerEpoch,
) -> Result<(), ServerError> {
    let (mut told, mut may_step_back_at) = (BTreeSet::new(), Duration::ZERO);
    while shared.runs_after(CHECK_INTERVAL).await {
        tell(&shared, &reserves, &mut told);
        if !told.is_empty() {
            reserves.refill();
        }
        let cannot_lead = blocks_a_successor(&shared);
        let cannot_append = || is_in_the_way(&shared) && !told.is_empty();
        let steps_back = shared.host.now() >= may_step_back_at && (cannot_lead || cannot_append());
        let has_stepped_back = steps_back || shared.stays_fenced.load(Ordering::SeqCst);
        let stays_fenced = has_stepped_back && !told.is_empty() && !is_needed(&shared);
        shared.stays_fenced.store(stays_fenced, Ordering::SeqCst);
        if steps_back {
            // A fenced broker leaves every ISR and hands over its partitions.
            let broker = shared.settings.node_id;
            shared.propose(&Command::Fence { broker, epoch }).await.ok();
            lock(&shared.lacking_room).clear();
            may_step_back_at = shared.host.now() + STEP_BACK_INTERVAL;
        }
    }
    Ok(())
}

/// Whether this broker has no room to lead a partition that another member of the ISR could lead.
/// Min ISR does not matter, because no replica can rejoin until somebody leads. The ELR is left out
/// so that two such brokers do not take turns for ever.
fn blocks_a_successor(shared: &Shared) -> bool {
    let (metadata, me) = (shared.metadata(), shared.settings.node_id);
    std::mem::take(&mut *lock(&shared.unable_to_lead))
        .into_iter()
        .filter_map(|(topic, index)| Some(metadata.topic(topic)?.partition(index)?.partition()))
        .any(|partition| partition.leader == Some(me) && partition.isr.len() > 1)
}

/// Whether a partition waits for this broker's disk, and could commit records without it.
fn is_in_the_way(shared: &Shared) -> bool {
    let (metadata, me) = (shared.metadata(), shared.settings.node_id);
    std::mem::take(&mut *lock(&shared.lacking_room))
        .into_iter()
        .filter_map(|(topic, index)| Some(metadata.topic(topic)?.partition(index)?.partition()))
        .any(|partition| partition.isr.contains(&me) && !needs(partition, me))
}

fn is_needed(shared: &Shared) -> bool {
    let (metadata, me) = (shared.metadata(), shared.settings.node_id);
    let mut partitions =
        metadata.topics().flat_map(|topic| &topic.partitions).map(Controller::partition);
    partitions.any(|partition| partition.replicas.contains(&me) && needs(partition, me))
}

/// Whether a partition has fewer than min ISR replicas in sync without this broker.
fn needs(partition: &PartitionImage, broker: BrokerId) -> bool {
    let others = partition.isr.iter().filter(|other| **other != broker).count();
    others < effective_min_isr(partition.min_isr, partition.replicas.len()) as usize
}

/// Logs each folder that has become full, or has room again.
fn tell(shared: &Shared, reserves: &Reserves, told: &mut BTreeSet<String>) {
    let full: BTreeSet<_> = reserves.full().iter().map(|path| path.display().to_string()).collect();
    for path in full.difference(told) {
        let message = format!(
            "the disk of {path} is full, so this broker appends no records there; delete a topic \
             or records, shorten the retention, or enlarge the disk"
        );
        shared.warn("disk-full", json!({"path": path}), &message);
    }
    for path in told.difference(&full) {
        shared.info("disk-has-room", json!({"path": path}), &format!("{path} has room again"));
    }
    shared.metrics.full_folders.set(full.len() as i64);
    *told = full;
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

    fn connect(&self, address: &str) -> Task<io::Result<Arc<dyn Socket>>> {
        self.host.connect(address)
    }

    fn file_limit(&self) -> usize {
        self.host.file_limit()
    }

    fn settle(&self) -> Task {
        self.host.settle()
    }

    fn say(&self, line: &str) {
        self.host.say(line);
    }
}
