//! A broker's start: it takes its ports, starts its voter, recovers its logs, and registers.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog_host::{Files, Host, Task, race};
use serde_json::json;
use tokio::sync::mpsc;

use super::{adoption, inventory};
use crate::process_log::Recorder;
use crate::server::api::listeners::Ports;
use crate::server::api::startup_waits;
use crate::server::cluster::{joining, profile};
use crate::server::cluster::{log_reports, session, stepping_down, watchdog};
use crate::server::error::ServerError;
use crate::server::replication::first_records;
use crate::server::replication::worker::{Common, Damage, Storage, Worker};
use crate::server::replication::{disk_space, repair};
use crate::server::settings::Settings;
use crate::server::shared::frames::lock;
use crate::server::shared::logging::Journal;
use crate::server::shared::voter;
use crate::server::shared::{Inbox, Shared};
use crate::storage::data::acknowledged::Acknowledged;
use crate::storage::data::intact::Intact;
use crate::storage::data::layout::Identity;
use crate::storage::data::{LogDirs, Options, Started, Starter};
use crate::storage::disk::{FsDisk, is_failure_of_disk};
use crate::storage::log::LogConfig;
use crate::storage::reserve::Reserves;
use crate::types::BrokerEpoch;

/// How long a broker that is told to stop waits for a registration that is under way. If that were
/// committed after its exit, its clean shutdown marker would be out of date.
const REGISTRATION: Duration = Duration::from_secs(3);

/// How often a broker checks that its notes in memory are still there.
const MEMORY_CHECK: Duration = Duration::from_secs(1);

/// A broker that has registered.
pub struct Running {
    pub shared: Arc<Shared>,
    pub epoch: BrokerEpoch,
    pub storage: Arc<Mutex<Storage>>,
    pub acknowledged: Arc<Acknowledged>,
    pub damage: Arc<Damage>,
    pub ports: Arc<Ports>,
}

/// A broker whose voter runs.
struct Starting {
    shared: Arc<Shared>,
    ports: Arc<Ports>,
    /// The files that take up space on each disk, and are deleted to complete a write on a full
    /// one.
    reserves: Arc<Reserves>,
    /// The identity in the data folders, unless they are new.
    identity: Option<Identity>,
    /// Set once the operator wants the broker to stop.
    stop: Arc<AtomicBool>,
}

/// The locked data folders, and their recovered logs.
struct Folders {
    dirs: LogDirs,
    /// The open logs, the damaged ones, and how the previous incarnation ended.
    started: Started,
}

/// Returns `None` if `stop` is set before the broker has registered. The future is boxed so that
/// other crates need not compile it.
pub fn run(
    settings: Settings,
    hosts: [Arc<dyn Host>; 2],
    recorder: Option<Recorder>,
    stop: Arc<AtomicBool>,
) -> Task<Result<Option<Running>, ServerError>> {
    Box::pin(start(settings, hosts, recorder, stop))
}

/// Takes the ports, starts the voter, and then recovers the logs and joins the cluster.
async fn start(
    mut settings: Settings,
    hosts: [Arc<dyn Host>; 2],
    recorder: Option<Recorder>,
    stop: Arc<AtomicBool>,
) -> Result<Option<Running>, ServerError> {
    // The first host runs the broker, and the second runs its voter. Find the data folder that has
    // the quorum's files. Then wrap both hosts, so that a write on a full disk can draw on the
    // reserves.
    check_disks(&settings, &*hosts[0].files())?;
    voter::find_folder(&mut settings, &*hosts[0].files()).map_err(ServerError::Refused)?;
    let (reserves, [host, voter_host]) = disk_space::with_reserves(&settings, hosts);

    // Wait for the ports and the folders, which a predecessor may still have.
    let journal = Journal { settings: &settings, host: &*host };
    let bind = async {
        let ports = Ports::bind(journal).await?;
        let quorum_address = startup_waits::await_quorum_port(journal, &*voter_host).await?;
        startup_waits::await_folders(journal).await;
        Ok((Arc::new(ports), quorum_address))
    };
    let Some(bound) = unless_interrupted(stopped(&*host, &stop), bind).await else {
        return Ok(None);
    };
    let (ports, quorum_address) = bound.map_err(ServerError::Refused)?;

    // On the first start, recover the logs before the voter starts, so that the quorum's folder is
    // not created beside logs that are refused. On later starts the voter goes first, because the
    // other brokers may need it for a majority.
    let identity = read_identity(&settings, &*host)?;
    let files = host.files();
    let kafka_log = adoption::metadata_log(&settings, &*files);
    let mut folders = None;
    if !files.exists(&settings.quorum_dir) {
        let Folders { started, .. } =
            folders.insert(open_logs(&settings, &*host, identity.clone())?);
        host.settle().await;

        // These may be the folders of a Kafka broker, whose topics klog imports. Kafka refuses to
        // start once the quorum's folder exists, so first check that the import would succeed.
        if let Some(path) = &kafka_log {
            refuse_damage(started)?;
            let any_cluster_id = "";
            adoption::read(&settings, path, any_cluster_id, &started.logs)?;
        }
    }

    // Start the voter. Folders taken over from Kafka have Kafka's cluster id, which the quorum need
    // not share.
    let cluster_id = identity.as_ref().map(|identity| identity.cluster_id.clone());
    let cluster_id = cluster_id.filter(|id| !id.is_empty() && kafka_log.is_none());
    let config = voter::config(&settings, cluster_id).map_err(ServerError::Refused)?;
    let config = klog_quorum::Config { listen: quorum_address, ..config };

    // A recorder writes the process log: a record of every step, for checking against the model.
    let recorder = match recorder {
        Some(recorder) => Some(recorder),
        None => begin_process_log(&settings)?,
    };
    let (shared, inboxes) =
        Shared::start(settings, [host, voter_host], config, recorder.map(Arc::new)).await?;

    let starting = Starting { shared, ports, reserves, identity, stop };
    let running = starting.recover_and_join(folders, inboxes).await;
    if !matches!(running, Ok(Some(_))) {
        end(&starting.shared, &starting.ports).await;
    }
    running
}

impl Starting {
    /// Recovers the logs, unless `folders` has them already, and joins the cluster.
    async fn recover_and_join(
        &self,
        folders: Option<Folders>,
        inboxes: Vec<Inbox>,
    ) -> Result<Option<Running>, ServerError> {
        let Self { shared, ports, reserves, identity, .. } = self;
        ports.accept(shared, u32::from_be_bytes(session::random(shared)?))?;
        session::start_leaders_duties(shared)?;
        watchdog::start(shared)?;

        let folders = match folders {
            Some(folders) => folders,
            None => open_logs(&shared.settings, &*shared.host, identity.clone())?,
        };
        // Find out which logs are intact. This also starts the new notes, so that the findings
        // survive if the broker stops before it has registered.
        let vouched = folders.dirs.vouch(&folders.started);
        let (intact, acknowledged) = vouched.map_err(|error| ServerError::disk(&error))?;
        // Create the reserve files that are missing.
        reserves.refill();
        shared.host.settle().await;

        let running = self.join(folders, intact, &acknowledged, inboxes).await;
        running.inspect_err(|failure| revoke_after(failure, &acknowledged))
    }

    /// Catches up with the metadata, registers, and starts to serve.
    async fn join(
        &self,
        mut folders: Folders,
        intact: Intact,
        acknowledged: &Arc<Acknowledged>,
        inboxes: Vec<Inbox>,
    ) -> Result<Option<Running>, ServerError> {
        let shared = &self.shared;
        let damage = Arc::<Damage>::default();
        let profile = profile::from_settings(&shared.settings);
        let catch_up = async {
            self.take_inventory(&mut folders, &damage).await?;
            profile::announce(shared, &profile).await
        };

        // The result is `None` if the broker is told to stop meanwhile.
        if unless_interrupted(self.stopped(), catch_up).await.transpose()?.is_none() {
            return Ok(None);
        }

        // Register, and mark the notes with the new broker epoch. From here on the logs may change,
        // so the clean shutdown marker must go.
        let Folders { mut dirs, started } = folders;
        let Some((epoch, intact)) = self.register(&started, intact).await? else { return Ok(None) };
        acknowledged.begin(epoch).map_err(|error| ServerError::disk(&error))?;
        dirs.forget_clean_shutdown()?;
        shared.host.settle().await;

        // Hand the logs to the shards. An *outdated* log of a compacted topic may have missed
        // tombstones that the other replicas have removed, so its shard copies it again.
        // `lost_fronts` is filled later, by the repair of damaged logs.
        let Started { logs, damaged, .. } = started;
        let outdated = inventory::outdated(shared, &intact, &logs, &damaged);
        let lost_fronts = BTreeSet::new();
        let storage = Storage { dirs: Some(dirs), recovered: logs, damaged, outdated, lost_fronts };
        let running = Running {
            shared: shared.clone(),
            epoch,
            storage: Arc::new(Mutex::new(storage)),
            acknowledged: acknowledged.clone(),
            damage,
            ports: self.ports.clone(),
        };

        // Start the tasks, and then admit clients.
        running.start_shards(inboxes).await?;
        shared.spawn("heartbeat", session::send_heartbeats(shared.clone(), epoch))?;
        shared.spawn("step-aside", stepping_down::run(shared.clone()))?;
        shared.spawn("profile", profile::keep_announced(shared.clone(), profile))?;
        shared.spawn("recovery", log_reports::run(shared.clone()))?;
        shared.spawn("room", disk_space::watch(shared.clone(), self.reserves.clone(), epoch))?;
        shared.spawn("memory", watch_memory(shared.clone(), acknowledged.clone()))?;
        self.ports.open();

        // The broker has registered, so the caller must shut it down even if this wait is
        // interrupted.
        unless_interrupted(self.stopped(), session::await_active(shared, epoch))
            .await
            .transpose()?;
        Ok(Some(running))
    }

    /// Joins the cluster, and compares the logs with its metadata.
    async fn take_inventory(
        &self,
        folders: &mut Folders,
        damage: &Damage,
    ) -> Result<(), ServerError> {
        let shared = &self.shared;
        let Folders { dirs, started } = folders;
        for note in &shared.settings.wording.notes {
            shared.info("settings", json!({}), note);
        }
        for note in &started.notes {
            shared.warn("recovery", json!({}), note);
        }

        let kafka_log = adoption::metadata_log(&shared.settings, &*shared.host.files());
        let identity =
            joining::join_cluster(shared, self.identity.clone(), kafka_log.is_some()).await?;
        // Import the topics of a Kafka broker's folders, unless an earlier start has done that.
        let is_adopted = shared.metadata().legacy().cluster_id == identity.cluster_id;
        if !is_adopted && let Some(path) = kafka_log {
            refuse_damage(started)?;
            adoption::adopt(shared, &path, &identity.cluster_id, &started.logs).await?;
        }
        // Store the cluster id in new folders. Then remove the logs of unknown topics, and count a
        // log as damaged if it starts later than any deletion explains.
        dirs.identify(&identity)?;

        inventory::drop_unknown(shared, dirs, &mut started.logs)?;
        inventory::doubt_starts(shared, &mut started.logs, &mut started.damaged);
        for (name, log) in &started.damaged {
            let what = "stays offline until it is repaired from the other replicas";
            damage.report(shared, name, &format!("{what}: {}", log.error));
        }
        shared.host.settle().await;
        Ok(())
    }

    /// Registers the broker. Returns its epoch and the logs that it has reported as intact, or
    /// `None` if it was told to stop first.
    async fn register(
        &self,
        started: &Started,
        mut intact: Intact,
    ) -> Result<Option<(BrokerEpoch, Intact)>, ServerError> {
        let shared = &self.shared;
        let registered = shared.metadata().brokers().get(&shared.settings.node_id).copied();
        let is_older = |epoch| registered.is_some_and(|registered| epoch < registered.epoch);

        // The logs are a backup if they come from an earlier broker epoch than the registered one.
        // For example, the marker says epoch 7, but the metadata shows that this broker has since
        // run in epoch 9. They may also have gone back together with the quorum's folder, which
        // `was_restored` reports. A backup is not intact, and `withdrawn` doubts every log.
        let was_restored = shared.quorum.was_restored();
        let is_backup = match started.clean_shutdown {
            Some(epoch) => is_older(epoch),
            None => was_restored || started.crashed_in.is_some_and(is_older),
        };
        if was_restored {
            intact = intact.withdrawn("the quorum's folder was restored");
        } else if intact.epoch.is_some_and(is_older) {
            intact = intact.withdrawn("the files are older than the broker's last run");
        }

        let not_intact = inventory::not_intact(shared, &intact, &started.logs);
        let given_up = async {
            self.stopped().await;
            shared.host.sleep(REGISTRATION).await;
        };
        let registration =
            unless_interrupted(given_up, session::register(shared, intact.epoch, not_intact));
        let Some(epoch) = registration.await.transpose()? else { return Ok(None) };

        // The controllers must know of a backup, so that an election does not prefer it (rule W10).
        if is_backup && registered.is_some() {
            for report in log_reports::checks::reports_of_backup(shared, epoch) {
                session::insist(shared, &report).await?.ok();
            }
        }
        // The quorum reports the restore even after a restart, until it is told that the broker has
        // acted on it.
        if was_restored {
            shared.quorum.forget_restore().await;
        }
        Ok(Some((epoch, intact)))
    }

    async fn stopped(&self) {
        stopped(&*self.shared.host, &self.stop).await;
    }
}

impl Running {
    /// Starts the shards, and the tasks that work for them.
    async fn start_shards(&self, inboxes: Vec<Inbox>) -> Result<(), ServerError> {
        let shared = &self.shared;
        let (proposals, proposed) = mpsc::unbounded_channel();
        let (checks, check_inputs) = mpsc::unbounded_channel();
        let (first_records, committed) = mpsc::unbounded_channel();
        let common = Common {
            shared: shared.clone(),
            epoch: self.epoch,
            storage: self.storage.clone(),
            damage: self.damage.clone(),
            has_outdated_logs: !lock(&self.storage).outdated.is_empty(),
            acknowledged: self.acknowledged.clone(),
            proposals,
            checks: checks.clone(),
            first_records,
        };
        for (number, inbox) in inboxes.into_iter().enumerate() {
            Worker::start(number, common.clone(), inbox).await?;
        }

        shared.spawn("proposer", session::propose(shared.clone(), proposed))?;
        shared.spawn("checks", log_reports::checks::run(shared.clone(), check_inputs))?;
        shared.spawn("first-records", first_records::run(shared.clone(), committed, checks))?;
        shared.spawn("repair", repair::run(common))
    }
}

/// Warns once if the broker's notes in memory will not survive a crash.
async fn watch_memory(shared: Arc<Shared>, notes: Arc<Acknowledged>) -> Result<(), ServerError> {
    loop {
        // A shutdown and a disk failure erase the notes on purpose.
        let is_ending = || shared.is_leaving.load(Ordering::SeqCst) || shared.failure().is_some();
        if let Some(trouble) = notes.trouble()
            && !is_ending()
        {
            let message = format!(
                "/dev/shm {trouble}, so a crash of this broker will count as a power loss; it \
                 serves as usual"
            );
            shared.warn("no-shared-memory", json!({}), &message);
            return Ok(());
        }
        if !shared.runs_after(MEMORY_CHECK).await {
            return Ok(());
        }
    }
}

/// Completes once `stop` is set.
async fn stopped(host: &dyn Host, stop: &AtomicBool) {
    while !stop.load(Ordering::SeqCst) {
        host.sleep(session::TICK).await;
    }
}

/// Returns the result of `work`, or `None` if `interruption` comes first.
async fn unless_interrupted<T>(
    interruption: impl Future<Output = ()>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let interrupted = async {
        interruption.await;
        None
    };
    race(async { Some(work.await) }, interrupted).await
}

/// Fails if a log is damaged, since a log taken over from Kafka has no replica to restore it from.
fn refuse_damage(started: &Started) -> Result<(), ServerError> {
    match started.damaged.values().next() {
        Some(log) => Err(ServerError::Refused(log.error.clone())),
        None => Ok(()),
    }
}

/// After a disk failure, withdraws the notes by which the next startup would trust the logs.
pub fn revoke_after(failure: &ServerError, acknowledged: &Acknowledged) {
    if matches!(failure, ServerError::Disk(_)) {
        acknowledged.revoke();
    }
}

/// Stops every task, and closes the ports.
pub async fn end(shared: &Shared, ports: &Ports) {
    shared.end().await;
    ports.close();
    shared.close_connections();
}

/// Fails if a disk cannot be read. Its folder would otherwise pass for an empty one.
fn check_disks(settings: &Settings, files: &dyn Files) -> Result<(), ServerError> {
    for folder in settings.log_dirs.iter().chain([&settings.quorum_dir]) {
        if let Err(error) = files.list(folder)
            && is_failure_of_disk(&error)
        {
            return Err(ServerError::disk(&format!("cannot list {}: {error}", folder.display())));
        }
    }
    Ok(())
}

/// Creates the process log, if the settings ask for one.
fn begin_process_log(settings: &Settings) -> Result<Option<Recorder>, ServerError> {
    let Some(folder) = &settings.process_logs else { return Ok(None) };
    let recorder = Recorder::create(folder, settings.node_id).map_err(|error| {
        let what = format!("{}: {error}", folder.display());
        if is_failure_of_disk(&error) {
            return ServerError::disk(&what);
        }
        ServerError::Refused(format!("{what}; change klog.process.log.dir"))
    })?;
    Ok(Some(recorder))
}

/// Returns the identity of the first data folder that has one, with this broker's id.
fn read_identity(settings: &Settings, host: &dyn Host) -> Result<Option<Identity>, ServerError> {
    let files = host.files();
    for path in settings.log_dirs.iter().filter(|path| files.is_directory(path)) {
        if let Some(own) = Identity::read(&FsDisk::existing_on(&files, path))? {
            return Ok(Some(Identity { node_id: settings.node_id.0, ..own }));
        }
    }
    Ok(None)
}

fn open_logs(
    settings: &Settings,
    host: &dyn Host,
    identity: Option<Identity>,
) -> Result<Folders, ServerError> {
    let log = LogConfig::default();
    let options = Options { identity, log, accept_loss: false, accept_power_loss: true };
    let metadata = settings.quorum_dir.parent().unwrap_or(&settings.quorum_dir);
    let broker = Starter::Broker { lost: &settings.lost_folders, metadata };
    let (dirs, started) = LogDirs::open_on(&host.files(), &settings.log_dirs, &options, broker)?;
    Ok(Folders { dirs, started })
}
