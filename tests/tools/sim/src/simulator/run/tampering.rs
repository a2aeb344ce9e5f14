//! Damages, removes or restores the files of a broker, and changes or loses voters.
//!
//! Each change to a disk goes through `Cluster::change`, which recounts the copies of committed
//! records. An *empty voter* is one that may lack the metadata log.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use klog::server::recover_quorum;
use klog::storage::data::layout::{ACKNOWLEDGED_FILE, parse_directory};

use super::cluster::{BrokerSlot, Cluster, TICK};
use super::failures::names;
use crate::simulator::clients::Clients;
use crate::simulator::disk::{Backup, Disk, Snapshot};
use crate::simulator::executor::MachineId;
use crate::simulator::lock;
use crate::simulator::plan::{Pick, Stop, Tamper, What, millis, unmounted};

/// Applies `how` to these brokers. If `stop` is given they are stopped first, and stay down for
/// `time`.
pub async fn tamper(
    cluster: &Arc<Cluster>,
    brokers: &[MachineId],
    how: Tamper,
    stop: Option<Stop>,
    time: Duration,
) {
    let Some(stop) = stop else {
        for broker in brokers {
            cluster.alter(*broker, how, None);
        }
        return;
    };
    match how {
        Tamper::RollBack { age_ms } => roll_back(cluster, brokers, age_ms, stop, time).await,
        Tamper::FakeFlushes { age_ms } => fake_flushes(cluster, brokers, age_ms, stop, time).await,
        _ => alter_while_down(cluster, brokers, how, stop, time).await,
    }
}

async fn alter_while_down(
    cluster: &Cluster,
    brokers: &[MachineId],
    how: Tamper,
    stop: Stop,
    time: Duration,
) {
    let mut backups = BTreeMap::new();
    if let Tamper::Restore { age_ms, .. } = how {
        cluster.note(format!("{}: the operator takes a backup", names(brokers)));
        backups.extend(brokers.iter().map(|broker| (*broker, cluster.back_up(*broker))));
        cluster.sleep_at_most(millis(age_ms)).await;
    }

    let alter = async {
        for broker in brokers {
            cluster.alter(*broker, how, backups.remove(broker));
        }
        cluster.sleep_at_most(time).await;
    };
    cluster.while_down(brokers, stop, alter).await;

    if let Tamper::Unmount { .. } = how {
        for broker in brokers {
            cluster.sleep_at_most(time).await;
            cluster.while_down(&[*broker], Stop::ShutDown, async { cluster.mount(*broker) }).await;
        }
    }
}

/// The snapshots of one broker's data folders. Only the rollback decides which one it uses.
struct Snapshots {
    broker: MachineId,
    whole: Snapshot,
    without_quorum: Snapshot,
    quorum_folder: PathBuf,
}

/// Takes snapshots, stops the brokers after `age_ms`, and lets their disks go back.
async fn roll_back(
    cluster: &Cluster,
    brokers: &[MachineId],
    age_ms: u32,
    stop: Stop,
    time: Duration,
) {
    cluster.note(format!("{}: a snapshot of the data folders is taken", names(brokers)));
    let take_snapshots = |&broker: &MachineId| {
        let folders = cluster.folders(broker);
        let quorum_folder = cluster.quorum_folder(broker);
        let disk = cluster.world.disk(broker);
        let whole = disk.snapshot(&folders, None);
        let without_quorum = disk.snapshot(&folders, Some(&quorum_folder));
        Snapshots { broker, whole, without_quorum, quorum_folder }
    };
    let snapshots: Vec<_> = brokers.iter().map(take_snapshots).collect();
    cluster.sleep_at_most(millis(age_ms)).await;

    let restore = async {
        for Snapshots { broker, whole, without_quorum, quorum_folder } in snapshots {
            // Skip a broker whose disk another failure has replaced since the snapshot.
            if !cluster.world.disk(broker).has_folders_of(&whole) {
                continue;
            }

            if cluster.may_deceive_voter(broker) {
                cluster.state().slot(broker).loses_quorum_log();
                cluster.change(broker, |disk| disk.roll_back(whole, None));
                cluster.note(format!("b{broker}: its metadata log silently goes back"));
            } else {
                cluster.change(broker, |disk| disk.roll_back(without_quorum, Some(&quorum_folder)));
            }
            cluster.note(format!("b{broker}: its data folders silently go back to the snapshot"));
            cluster.note_tried(Tamper::RollBack { age_ms }.kind());
        }
        cluster.sleep_at_most(time).await;
    };
    cluster.while_down(brokers, stop, restore).await;
}

/// Lets the disks fake their flushes for `age_ms`, and then stops the brokers and cuts their power.
async fn fake_flushes(
    cluster: &Cluster,
    brokers: &[MachineId],
    age_ms: u32,
    stop: Stop,
    time: Duration,
) {
    cluster.note(format!("{}: the disk begins to fake the flushes of segments", names(brokers)));
    for broker in brokers {
        cluster.change(*broker, |disk| disk.fakes_flushes = true);
    }
    let voter = brokers.iter().copied().find(|broker| cluster.may_deceive_voter(*broker));
    if let Some(voter) = voter {
        cluster.note(format!("b{voter}: the disk also fakes the flushes of the metadata log"));
        cluster.state().slot(voter).fakes_quorum_log = true;
        cluster.world.disk(voter).faked_quorum_log = Some(cluster.quorum_folder(voter).join("log"));
    }
    cluster.sleep_at_most(millis(age_ms)).await;

    let lose_power = async {
        cluster.note(format!("{}: the disk loses power", names(brokers)));
        cluster.note_tried(Tamper::FakeFlushes { age_ms }.kind());
        for broker in brokers {
            cluster.lose_power_while_down(*broker);
        }
        if let Some(voter) = voter {
            cluster.state().slot(voter).fakes_quorum_log = false;
            cluster.state().slot(voter).loses_quorum_log();
        }
        cluster.sleep_at_most(time).await;
    };
    cluster.while_down(brokers, stop, lose_power).await;
}

/// A backup of each data folder.
type Backups = Vec<(PathBuf, Backup)>;

impl Cluster {
    /// Sleeps for `time`, but not beyond the end of the failures.
    async fn sleep_at_most(&self, time: Duration) {
        let heals_at = self.state().heals_at;
        self.host.sleep_until(heals_at.min(self.host.now() + time)).await;
    }

    fn folders(&self, broker: MachineId) -> Vec<PathBuf> {
        self.state().slot(broker).folders.clone()
    }

    /// Returns the folder that holds the broker's copy of the metadata log.
    pub fn quorum_folder(&self, broker: MachineId) -> PathBuf {
        self.stage.quorum_folder(&self.folders(broker))
    }

    /// Whether a wrong data disk may take the metadata log with it. That happens only with
    /// `klog.quorum.strict`, to one voter at a time, and never undoes a recovery of the quorum.
    fn may_deceive_voter(&self, broker: MachineId) -> bool {
        let all_have_metadata_log = !self.state().slots.iter().any(BrokerSlot::is_empty_voter);
        let has_lost_majority = self.state().has_lost_majority;
        self.stage.is_strict
            && all_have_metadata_log
            && !has_lost_majority
            && !self.stage.has_quorum_disk
            && self.keeps_quorum_without(&[broker])
    }

    fn back_up(&self, broker: MachineId) -> Backups {
        let mut backups = Vec::new();
        for folder in self.folders(broker) {
            let backup = self.world.disk(broker).back_up(&folder);
            if let Some(backup) = backup {
                backups.push((folder, backup));
            }
        }
        backups
    }

    /// Changes a broker's disk, unless that would take the metadata log from too many voters.
    fn alter(&self, broker: MachineId, how: Tamper, backups: Option<Backups>) {
        let Some(path) = self.target(broker, how) else { return };
        let quorum_folder = self.quorum_folder(broker);
        let hits_metadata_log =
            path.starts_with(&quorum_folder) || quorum_folder.starts_with(&path);
        let is_only_folder = self.folders(broker).len() == 1;
        // A voter's former disk must never return once the voter has started without it. An
        // unmounted disk is mounted again later. A broker with further folders refuses to start in
        // the meantime, but one whose only folder is empty starts as if its disk were replaced.
        let old_log_would_return = matches!(how, Tamper::Unmount { .. }) && is_only_folder;
        if hits_metadata_log && (old_log_would_return || !self.keeps_quorum_without(&[broker])) {
            return;
        }

        // The broker now counts as an empty voter, until it has started and copied the log.
        if hits_metadata_log {
            self.state().slot(broker).loses_quorum_log();
        }

        let shown = path.display();
        let description = match how {
            Tamper::FlipBit { bit, .. } => {
                let Some(byte) = self.change(broker, |disk| disk.flip(&path, bit)) else { return };
                format!("a bit flips in byte {byte} of {shown}")
            }
            Tamper::RemoveFile { .. } | Tamper::RemoveLog { .. } => {
                self.change(broker, |disk| disk.remove(&path));
                format!("{shown} disappears")
            }
            Tamper::LoseFolder { is_replaced, .. } => {
                self.change(broker, |disk| disk.remove(&path));
                if is_replaced || is_only_folder {
                    format!("the disk of {shown} dies, and is replaced")
                } else {
                    self.state().slot(broker).folders.retain(|folder| *folder != path);
                    format!("the disk of {shown} dies, and is taken out of log.dirs")
                }
            }
            Tamper::Unmount { .. } => {
                self.change(broker, |disk| disk.relocate(&path, &unmounted(&path)));
                format!("the disk of {shown} is not mounted")
            }
            Tamper::Restore { is_snapshot, .. } => {
                self.restore(broker, backups.unwrap_or_default(), is_snapshot);
                let from = if is_snapshot { "snapshot" } else { "copy" };
                format!("its data folders are restored from the {from}")
            }
            Tamper::RollBack { .. } | Tamper::FakeFlushes { .. } => {
                unreachable!("it has no target")
            }
        };
        self.note(format!("b{broker}: {description}"));
        self.note_tried(how.kind());
    }

    /// Returns the file or folder that `how` changes. For a restore that is the first folder.
    fn target(&self, broker: MachineId, how: Tamper) -> Option<PathBuf> {
        let folders = self.folders(broker);
        let files = self.files(broker);
        let disk = self.world.disk(broker);
        // While a disk is not mounted, its files are kept under the path that `unmounted` returns.
        let is_mounted = |folder: &PathBuf| disk.names(&unmounted(folder)).is_empty();
        if !folders.iter().all(is_mounted) {
            return None;
        }

        let has_flushed_bytes =
            |file: &PathBuf| disk.content(file).is_some_and(|content| content.flushed() > 0);
        match how {
            Tamper::FlipBit { file, .. } => {
                pick(files.into_iter().filter(has_flushed_bytes).collect(), file)
            }
            Tamper::RemoveFile { file } => pick(files, file),
            Tamper::RemoveLog { nth } => {
                let mut logs: Vec<_> = files.iter().filter_map(|file| file.parent()).collect();
                logs.retain(|directory| parse_directory(&name_of(directory)).is_some());
                logs.dedup();
                nth_of(&logs, nth.into()).map(PathBuf::from)
            }
            Tamper::LoseFolder { nth, .. } | Tamper::Unmount { nth } => {
                Some(folders[usize::from(nth) % folders.len()].clone())
            }
            Tamper::Restore { .. } => folders.first().cloned(),
            Tamper::RollBack { .. } | Tamper::FakeFlushes { .. } => None,
        }
    }

    /// Returns every file of a broker.
    fn files(&self, broker: MachineId) -> Vec<PathBuf> {
        let mut folders = self.folders(broker);
        if self.stage.has_quorum_disk {
            folders.push(self.quorum_folder(broker));
        }
        folders.iter().flat_map(|folder| self.world.disk(broker).files_below(folder)).collect()
    }

    /// Restores the data folders. The operator also removes the quorum's file `folder-ids`, as the
    /// manual says. With `klog.quorum.strict` it does so only after restoring a snapshot.
    fn restore(&self, broker: MachineId, backups: Backups, is_snapshot: bool) {
        let quorum_folder = self.quorum_folder(broker);
        let folders = self.folders(broker);
        let is_backed_up = |folder: &PathBuf| backups.iter().any(|(path, _)| path == folder);
        let new_folders: Vec<_> = folders.iter().filter(|folder| !is_backed_up(folder)).collect();
        // A snapshot keeps the files' change times, and a copy does not.
        let copied_at = if is_snapshot { None } else { Some(self.world.executor.now()) };

        self.change(broker, |disk| {
            for folder in new_folders {
                disk.remove(folder);
            }
            for (path, backup) in backups.into_iter().filter(|(path, _)| folders.contains(path)) {
                disk.restore(&path, backup, copied_at);
            }

            if is_snapshot {
                // This file says how far each log was acknowledged. Without it, the broker does not
                // claim after a crash that it still has every record.
                disk.remove(&folders[0].join(ACKNOWLEDGED_FILE));
            }
            if (is_snapshot || !self.stage.is_strict) && quorum_folder.starts_with(&folders[0]) {
                disk.remove(&quorum_folder.join("folder-ids"));
            }
        });
    }

    /// Mounts the disks that are not mounted. That hides whatever the broker has written to their
    /// mount points. Returns whether there were any.
    pub fn mount(&self, broker: MachineId) -> bool {
        let mut folders = self.folders(broker);
        folders.retain(|folder| !self.world.disk(broker).names(&unmounted(folder)).is_empty());
        for folder in &folders {
            self.change(broker, |disk| disk.remove(folder));
            self.change(broker, |disk| disk.relocate(&unmounted(folder), folder));
            self.note(format!("b{broker}: the operator mounts {}", folder.display()));
        }
        !folders.is_empty()
    }

    /// Changes a disk from outside its broker, and tells the checks.
    pub fn change<T>(&self, broker: MachineId, change: impl FnOnce(&mut Disk) -> T) -> T {
        self.state().slot(broker).is_altered = true;
        self.world.damage(broker, change)
    }
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Picks the `nth` file of the kind with the index `kind`, or of all files if no kind is given.
/// Files are of one kind if their names differ only in digits.
fn pick(mut files: Vec<PathBuf>, Pick { kind, nth }: Pick) -> Option<PathBuf> {
    let Some(kind) = kind else { return files.get(nth as usize).cloned() };

    let kind_of = |file: &PathBuf| name_of(file).replace(char::is_numeric, "");
    let mut kinds: Vec<_> = files.iter().map(kind_of).collect();
    kinds.sort();
    kinds.dedup();
    // Segments have most of the bytes, so they count several times.
    if kinds.iter().any(|kind| kind == ".log") {
        kinds.extend([".log"; 4].map(String::from));
    }

    let kind = nth_of(&kinds, kind.into())?;
    files.retain(|file| kind_of(file) == *kind);
    nth_of(&files, nth as usize).cloned()
}

/// Returns the item at `nth` modulo the number of items, or `None` if there are none.
fn nth_of<T>(items: &[T], nth: usize) -> Option<&T> {
    items.get(nth.checked_rem(items.len())?)
}

// ---- Voters ----

/// Turns a voter into an observer, and back after `time`. One voter is changed at a time.
pub async fn change_voters(
    cluster: &Cluster,
    clients: &Clients,
    broker: MachineId,
    time: Duration,
) {
    if cluster.state().observer.is_some() || cluster.state().has_lost_majority {
        return;
    }

    cluster.state().observer = Some(broker);
    cluster.note(format!("the operator removes voter {broker}"));
    let heals_at = cluster.state().heals_at;
    // A request without a response could take effect later, so repeat it until one succeeds.
    while !clients.set_voter(broker, false).await {
        cluster.host.sleep(TICK * 4).await;
    }
    cluster.note_tried(What::ChangeVoters.kind());
    cluster.host.sleep_until(heals_at.min(cluster.host.now() + time)).await;

    cluster.note(format!("the operator adds voter {broker}"));
    while !clients.set_voter(broker, true).await {
        cluster.host.sleep(TICK * 4).await;
    }
    cluster.state().observer = None;
}

/// Moves all voters at once, as docs/quorum.md describes it.
pub async fn move_voters(cluster: &Cluster, clients: &Clients) {
    if cluster.state().observer.is_some() || cluster.state().has_lost_majority {
        return;
    }
    let brokers: Vec<_> = cluster.brokers().collect();

    let change_port = async {
        cluster.state().quorum_port += 1;
        let port = cluster.state().quorum_port;
        cluster.note(format!("the operator moves every voter to port {port}"));
        cluster.note_tried(What::MoveVoters.kind());
    };
    cluster.while_down(&brokers, Stop::ShutDown, change_port).await;

    // A change of the voters logs the new addresses, so that the next move has more to remember.
    if cluster.host.now() < cluster.state().heals_at {
        change_voters(cluster, clients, 1, Duration::ZERO).await;
    }
}

/// Kills all brokers, takes the metadata log from a majority of the voters, and recovers the
/// quorum. `survivor` keeps its metadata log, however stale that is.
pub async fn lose_majority(cluster: &Arc<Cluster>, survivor: MachineId, time: Duration) {
    let brokers: Vec<_> = cluster.brokers().collect();
    let all_have_metadata_log =
        brokers.iter().all(|broker| !cluster.state().slot(*broker).is_empty_voter());
    if !all_have_metadata_log
        || cluster.state().observer.is_some()
        || cluster.state().has_lost_majority
    {
        return;
    }

    cluster.state().has_lost_majority = true;
    cluster.note_tried(What::LoseMajority.kind());
    let others = brokers.iter().copied().filter(|broker| *broker != survivor);
    let lost: Vec<_> = others.take(brokers.len() / 2 + 1).collect();
    // No other failure may take the survivor's log, not even while the brokers are being killed.
    for broker in &lost {
        cluster.state().slot(*broker).loses_quorum_log();
    }

    let wipe = async {
        cluster.note(format!("{}: the disk with the metadata log dies", names(&lost)));
        for broker in &lost {
            let quorum_folder = cluster.quorum_folder(*broker);
            let dead_disk = quorum_folder.parent().unwrap_or(&quorum_folder);
            cluster.change(*broker, |disk| disk.remove(dead_disk));
        }
        // A log that has deleted more than the surviving metadata allows is reported as damaged.
        for broker in &brokers {
            cluster.state().slot(*broker).is_altered = true;
        }
        cluster.state().forget_metadata();
        lock(&cluster.world.copies).forget_metadata();
        cluster.sleep_at_most(time).await;
    };
    cluster.while_down(&brokers, Stop::Kill, wipe).await;

    // The operator recovers the quorum only after the other failures have ended.
    let heals_at = cluster.state().heals_at;
    cluster.host.sleep_until(heals_at + TICK * 20).await;
    let port = cluster.state().quorum_port;
    let settings = cluster.stage.settings_of(survivor, &cluster.folders(survivor), port, "");
    let settings = settings.expect("the plan is checked");
    loop {
        cluster.note("the operator runs `klog quorum recover --accept-loss`".to_owned());
        // The command fails while a voter is down.
        if recover_quorum(&settings, cluster.host.clone(), true).await.is_ok() {
            return;
        }
        cluster.host.sleep(TICK * 20).await;
    }
}
