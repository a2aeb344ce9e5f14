//! A broker's startup and controlled shutdown, on a real or simulated host.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use klog_host::{Host, Task};
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use super::error::ServerError;
use super::frames::lock;
use super::metadata::{Command, Metadata, Refusal, Reply};
use super::ports::Ports;
use super::settings::Settings;
use super::shared::{Inbox, Mail, Shared};
use super::steps::hosted::Hosted;
use super::worker::{Common, Damage, Storage, Worker};
use super::{adoption, inventory, joining, profile, recovery, repair, room, session, voter};
use crate::storage::data::acknowledged::Acknowledged;
use crate::storage::data::intact::Intact;
use crate::storage::data::layout::Identity;
use crate::storage::data::{LogDirs, Options, Started, Starter};
use crate::storage::disk::FsDisk;
use crate::storage::log::LogConfig;
use crate::storage::reserve::Reserves;
use crate::types::BrokerEpoch;
use crate::witness::Witness;

/// A running broker. Its tasks run until [`Process::shut_down`], or until their host stops.
pub struct Process {
    shared: Arc<Shared>,
    epoch: BrokerEpoch,
    storage: Arc<Mutex<Storage>>,
    acknowledged: Arc<Acknowledged>,
    damage: Arc<Damage>,
    ports: Arc<Ports>,
}

/// The data folders, the recovered logs, and the stored identity (`None` for new folders).
type Folders = (LogDirs, Started, Option<Identity>);

impl Process {
    /// Recovers the logs, registers the broker and starts serving.
    ///
    /// Returns once the broker is active. That requires a majority of the voters, or all voters if
    /// this broker's folder is empty. The broker's own voter runs on `voter_host`. If `witness` is
    /// `None`, the settings decide whether a process log is written.
    pub async fn start(
        settings: Settings,
        host: Arc<dyn Host>,
        voter_host: Arc<dyn Host>,
        witness: Option<Witness>,
    ) -> Result<Self, ServerError> {
        Self::starting(settings, [host, voter_host], witness).await
    }

    /// Does the work of `start`. The future is boxed so that other crates need not compile it.
    fn starting(
        settings: Settings,
        hosts: [Arc<dyn Host>; 2],
        witness: Option<Witness>,
    ) -> Task<Result<Self, ServerError>> {
        Box::pin(Self::recover_and_join(settings, hosts, witness))
    }

    async fn recover_and_join(
        mut settings: Settings,
        hosts: [Arc<dyn Host>; 2],
        witness: Option<Witness>,
    ) -> Result<Self, ServerError> {
        voter::find_folder(&mut settings, &*hosts[0].files()).map_err(ServerError::Refused)?;
        let (reserves, [host, voter_host]) = room::with_reserves(&settings, hosts);
        let ports = Arc::new(Ports::bind(&settings, &*host).map_err(ServerError::Refused)?);
        let (folders, files) = (open_logs(&settings, &*host)?, host.files());
        host.settle().await;
        // Check that Kafka's data can be imported before creating the quorum's folder, because
        // Kafka refuses to start once that folder exists.
        let is_new = !files.exists(&settings.quorum_dir);
        let kafkas = adoption::metadata_log(&settings, &*files);
        if let Some(path) = kafkas.as_ref().filter(|_| is_new) {
            refuse_damage(&folders.1)?;
            adoption::read(&settings, (path, ""), &folders.1.logs)?;
        }
        let vouched = folders.0.vouch(&folders.1);
        let (intact, acknowledged) = vouched.map_err(|it| ServerError::disk(&it))?;
        host.settle().await;
        let cluster = folders.2.as_ref().map(|it| it.cluster_id.clone());
        let cluster = cluster.filter(|id| !id.is_empty() && kafkas.is_none());
        let witness = witness.map(Ok).or_else(|| begin_process_log(&settings)).transpose()?;
        let (shared, inboxes) =
            Shared::start(settings, [host, voter_host], cluster, witness.map(Arc::new)).await?;
        reserves.refill();
        let vouched = (&intact, acknowledged.clone());
        let joined = Self::join(&shared, (folders, reserves), vouched, inboxes, &ports).await;
        if let Err(failure) = &joined {
            revoke_after(failure, &acknowledged);
            end(&shared, &ports).await;
        }
        joined
    }

    async fn join(
        shared: &Arc<Shared>,
        ((mut dirs, started, identity), reserves): (Folders, Arc<Reserves>),
        (intact, acknowledged): (&Intact, Arc<Acknowledged>),
        inboxes: Vec<Inbox>,
        ports: &Arc<Ports>,
    ) -> Result<Self, ServerError> {
        let profile = profile::of(&shared.settings);
        ports.accept(shared)?;
        shared.settings.wording.notes.iter().for_each(|it| shared.info("settings", json!({}), it));
        started.notes.iter().for_each(|note| shared.warn("recovery", json!({}), note));
        let kafkas = adoption::metadata_log(&shared.settings, &*shared.host.files());
        let identity = joining::join_cluster(shared, identity, kafkas.is_some()).await?;
        if let Some(path) =
            kafkas.filter(|_| shared.metadata().legacy().cluster_id != identity.cluster_id)
        {
            refuse_damage(&started)?;
            adoption::adopt(shared, (&path, &identity.cluster_id), &started.logs).await?;
        }
        dirs.identify(&identity)?;
        let registered = shared.metadata().brokers().get(&shared.settings.node_id).copied();

        let Started { mut logs, mut damaged, clean_shutdown, crashed_in, .. } = started;
        inventory::drop_unknown(shared, &mut dirs, &mut logs)?;
        inventory::doubt_starts(shared, &mut logs, &mut damaged);
        let damage = Arc::<Damage>::default();
        for (name, log) in &damaged {
            let what = "stays offline until it is repaired from the other replicas";
            damage.tell(shared, name, &format!("{what}: {}", log.error));
        }
        shared.host.settle().await;
        profile::announce(shared, &profile).await?;
        // The logs may have gone back together with the quorum's folder.
        let was_restored = shared.quorum.was_restored();
        let is_older = |epoch| registered.is_some_and(|registered| epoch < registered.epoch);
        let is_backup =
            clean_shutdown.map_or(was_restored || crashed_in.is_some_and(is_older), is_older);
        let intact = if was_restored {
            &intact.withdrawn("the quorum's folder was restored")
        } else if intact.epoch.is_some_and(is_older) {
            &intact.withdrawn("the files are older than the broker's last run")
        } else {
            intact
        };
        let not_intact = inventory::not_intact(shared, intact, &logs);
        let epoch = session::register(shared, intact.epoch, not_intact).await?;
        if is_backup && registered.is_some() {
            for report in recovery::checks::reports_of_backup(shared, epoch) {
                session::insist(shared, &report).await?.ok();
            }
        }
        if was_restored {
            shared.quorum.forget_restore().await;
        }
        acknowledged.begin(epoch).map_err(|it| ServerError::disk(&it))?;
        shared.host.settle().await;

        let outdated = inventory::outdated(shared, intact, &logs, &damaged);
        let has_outdated_logs = !outdated.is_empty();
        let lost_fronts = BTreeSet::new();
        let storage = Storage { dirs: Some(dirs), recovered: logs, damaged, outdated, lost_fronts };
        let storage = Arc::new(Mutex::new(storage));
        let (proposals, proposed) = mpsc::unbounded_channel();
        let (checks, check_inputs) = mpsc::unbounded_channel();
        let common = Common {
            shared: shared.clone(),
            epoch,
            storage: storage.clone(),
            damage: damage.clone(),
            has_outdated_logs,
            acknowledged: acknowledged.clone(),
            proposals,
            checks,
        };
        for (number, inbox) in inboxes.into_iter().enumerate() {
            Worker::start(number, common.clone(), inbox).await?;
        }
        shared.spawn("proposer", session::propose(shared.clone(), proposed))?;
        shared.spawn("checks", recovery::checks::run(shared.clone(), check_inputs))?;
        shared.spawn("heartbeat", session::keep(shared.clone(), epoch))?;
        shared.spawn("profile", profile::keep(shared.clone(), profile))?;
        shared.spawn("recovery", recovery::run(shared.clone()))?;
        shared.spawn("repair", repair::run(common))?;
        shared.spawn("room", room::watch(shared.clone(), reserves, epoch))?;
        ports.open();
        session::await_active(shared, epoch).await?;
        Ok(Self {
            shared: shared.clone(),
            epoch,
            storage,
            acknowledged,
            damage,
            ports: ports.clone(),
        })
    }

    /// Returns the committed metadata that this broker has applied.
    pub fn metadata(&self) -> Arc<Metadata> {
        self.shared.metadata()
    }

    /// Asks the quorum to commit a command. After REQUEST_TIMED_OUT it may still be committed.
    pub async fn propose(&self, command: Command) -> Result<Reply, Refusal> {
        self.shared.propose(&command).await
    }

    /// Returns the broker's fatal error, if any. The process must then exit, as in a crash.
    pub fn failure(&self) -> Option<ServerError> {
        self.shared.failure().inspect(|it| revoke_after(it, &self.acknowledged))
    }

    /// Describes the first damaged log that the broker found, even if it has since been replaced.
    pub fn damage(&self) -> Option<&str> {
        self.damage.first.get().map(String::as_str)
    }

    /// Whether an open log is damaged, and a restart would replace it with a good copy.
    pub fn must_restart(&self) -> bool {
        self.damage.must_restart.load(Ordering::SeqCst)
    }

    /// Performs a controlled shutdown (rules BR5 and D3): gives up leadership, flushes, and writes
    /// the clean shutdown marker. If the quorum does not confirm, it flushes but writes no marker.
    pub async fn shut_down(self) -> Result<(), ServerError> {
        let Self { shared, epoch, storage, acknowledged, ports, .. } = self;
        shared.is_leaving.store(true, Ordering::SeqCst);
        let (has_resigned, mut hosted) = stop_shards(&shared, epoch).await;
        let mut logs: Vec<_> = hosted.iter_mut().map(Hosted::for_checkpoint).collect();
        let dirs = lock(&storage).dirs.take();
        let closed = match (shared.failure(), dirs) {
            (Some(failure), _) => Err(failure),
            (None, Some(dirs)) if has_resigned => {
                let closed = dirs.shut_down(&mut logs, epoch);
                closed
                    .map(|()| shared.witness.iter().for_each(|it| it.stopped()))
                    .map_err(Into::into)
            }
            (None, _) => {
                let message = "no quorum has confirmed the shutdown, so it counts as a crash";
                shared.warn("unclean-shutdown", json!({}), message);
                logs.iter_mut().try_for_each(|it| it.0.flush().map(drop)).map_err(Into::into)
            }
        };
        let closed = closed.inspect_err(|it| revoke_after(it, &acknowledged));
        drop(hosted);
        shared.host.settle().await;
        if has_resigned {
            session::leave(&shared, epoch).await;
        }
        end(&shared, &ports).await;
        closed
    }
}

/// Fails if a log is damaged, since a log taken over from Kafka has no replica to restore it from.
fn refuse_damage(started: &Started) -> Result<(), ServerError> {
    started.damaged.values().next().map_or(Ok(()), |it| Err(ServerError::Refused(it.error.clone())))
}

fn revoke_after(failure: &ServerError, acknowledged: &Acknowledged) {
    if matches!(failure, ServerError::Disk(_)) {
        acknowledged.revoke();
    }
}

/// Stops the shards. Returns whether the quorum confirmed the shutdown, and the hosted partitions.
///
/// An earlier `Unfence` may be committed after the `ShutDown`. `ShutDown` is therefore proposed
/// again until no shard sees the broker as active.
async fn stop_shards(shared: &Shared, epoch: BrokerEpoch) -> (bool, Vec<Hosted<FsDisk>>) {
    let (mut has_resigned, mut hosted) = (session::resign(shared, epoch).await, Vec::new());
    let mut number = 0;
    while number < shared.settings.shards {
        let (reply, replied) = oneshot::channel();
        shared.send(number, Mail::Stop { has_resigned, reply });
        match replied.await {
            Ok(None) => has_resigned = session::resign(shared, epoch).await,
            Ok(Some(some)) => {
                hosted.extend(some);
                number += 1;
            }
            // The shard has failed but has not reported its error yet, so wait for the report.
            Err(_) if shared.failure().is_none() => shared.host.sleep(session::TICK).await,
            Err(_) => number += 1,
        }
    }
    (has_resigned, hosted)
}

async fn end(shared: &Shared, ports: &Ports) {
    shared.end().await;
    ports.close();
    shared.close_connections();
}

fn begin_process_log(settings: &Settings) -> Option<Result<Witness, ServerError>> {
    let folder = settings.process_logs.as_ref()?;
    Some(Witness::create(folder, settings.node_id).map_err(|error| {
        let folder = folder.display();
        ServerError::Refused(format!("{folder}: {error}; change klog.process.log.dir"))
    }))
}

fn open_logs(settings: &Settings, host: &dyn Host) -> Result<Folders, ServerError> {
    let (mut identity, files) = (None, host.files());
    for path in &settings.log_dirs {
        if identity.is_none() && files.is_directory(path) {
            let own = Identity::read(&FsDisk::existing_on(&files, path))?;
            identity = own.map(|own| Identity { node_id: settings.node_id.0, ..own });
        }
    }
    let log = LogConfig::default();
    let options =
        Options { identity: identity.clone(), log, accept_loss: false, accept_power_loss: true };
    let metadata = settings.quorum_dir.parent().unwrap_or(&settings.quorum_dir);
    let broker = Starter::Broker { lost: &settings.lost_folders, metadata };
    let (dirs, started) = LogDirs::open_on(&files, &settings.log_dirs, &options, broker)?;
    Ok((dirs, started, identity))
}
