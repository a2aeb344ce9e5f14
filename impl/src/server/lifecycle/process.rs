//! A running broker and its controlled shutdown, on a real or simulated host.
//!
//! A broker *resigns* by having the quorum commit a controlled shutdown, which hands the broker's
//! partitions over.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klog_host::Host;
use serde_json::json;
use tokio::sync::oneshot;

use super::startup::{self, Running, end, revoke_after};
use crate::process_log::Recorder;
use crate::server::cluster::session;
use crate::server::error::ServerError;
use crate::server::metadata::{Command, Metadata, Refusal, Reply};
use crate::server::settings::Settings;
use crate::server::shared::frames::lock;
use crate::server::shared::{Mail, Shared};
use crate::server::steps::hosted::Hosted;
use crate::storage::disk::FsDisk;
use crate::types::BrokerEpoch;

/// A running broker. Its tasks run until [`Process::shut_down`], or until their host stops.
pub struct Process(Running);

impl Process {
    /// Recovers the logs, registers the broker and starts serving.
    ///
    /// Returns once the broker is active. That requires a majority of the voters, or all voters if
    /// this broker's folder is empty. The broker's own voter runs on `voter_host`. If `recorder` is
    /// `None`, the settings decide whether a process log is written.
    pub async fn start(
        settings: Settings,
        host: Arc<dyn Host>,
        voter_host: Arc<dyn Host>,
        recorder: Option<Recorder>,
    ) -> Result<Self, ServerError> {
        let started = Self::start_unless(settings, host, voter_host, recorder, Arc::default());
        Ok(started.await?.expect("nothing stops it"))
    }

    /// Like [`Self::start`], but stops waiting once `stop` is set. It then returns `None` if the
    /// broker has not registered, and otherwise a broker that the caller must shut down.
    pub async fn start_unless(
        settings: Settings,
        host: Arc<dyn Host>,
        voter_host: Arc<dyn Host>,
        recorder: Option<Recorder>,
        stop: Arc<AtomicBool>,
    ) -> Result<Option<Self>, ServerError> {
        let running = startup::run(settings, [host, voter_host], recorder, stop).await?;
        Ok(running.map(Self))
    }

    /// Returns the committed metadata that this broker has applied.
    pub fn metadata(&self) -> Arc<Metadata> {
        self.0.shared.metadata()
    }

    /// Asks the quorum to commit a command. After REQUEST_TIMED_OUT it may still be committed.
    pub async fn propose(&self, command: Command) -> Result<Reply, Refusal> {
        self.0.shared.propose(&command).await
    }

    /// Returns the broker's fatal error, if any. The process must then exit, as in a crash.
    ///
    /// After a disk failure, this also withdraws the notes, so that the next startup does not trust
    /// the logs.
    pub fn failure(&self) -> Option<ServerError> {
        let failure = self.0.shared.failure()?;
        revoke_after(&failure, &self.0.acknowledged);
        Some(failure)
    }

    /// Describes the first damaged log that the broker found, even if it has since been replaced.
    pub fn damage(&self) -> Option<&str> {
        self.0.damage.first.get().map(String::as_str)
    }

    /// Whether an open log is damaged, and a restart would replace it with a good copy. A broker
    /// must also restart if it has gone back while it ran, as a restored virtual machine does,
    /// because the controller still counts on the logs that it had.
    pub fn must_restart(&self) -> bool {
        self.0.damage.must_restart.load(Ordering::SeqCst) || self.0.shared.quorum.was_restored()
    }

    /// Performs a controlled shutdown (rules BR5 and D3): gives up leadership, flushes, and writes
    /// the clean shutdown marker. That needs no quorum, because it only says what is on the disk.
    pub async fn shut_down(self) -> Result<(), ServerError> {
        let Running { shared, epoch, storage, acknowledged, ports, .. } = self.0;
        // From now on, the heartbeat task does not ask to be unfenced.
        shared.is_leaving.store(true, Ordering::SeqCst);
        let StoppedShards { has_resigned, mut hosted } = stop_shards(&shared, epoch).await;

        // Flush the logs, checkpoint them and write the clean shutdown marker, unless the broker
        // has failed.
        let mut logs: Vec<_> = hosted.iter_mut().map(Hosted::for_checkpoint).collect();
        let dirs = lock(&storage).dirs.take();
        let outcome = if let Some(failure) = shared.failure() {
            Err(failure)
        } else {
            let dirs = dirs.expect("only a shutdown takes them");
            dirs.shut_down(&mut logs, epoch).map_err(Into::into)
        };

        // After a disk failure, the next startup must not trust the notes of what was acknowledged.
        if let Err(failure) = &outcome {
            revoke_after(failure, &acknowledged);
        } else if !has_resigned {
            // The process log records no stop here. To the model, a broker that stops while it is
            // active has crashed with intact logs.
            let message = "no quorum has confirmed the shutdown, so no partition is handed over";
            shared.warn("no-quorum", json!({}), message);
        } else if let Some(recorder) = &shared.recorder {
            recorder.stopped();
        }

        // Close the logs, leave the quorum, and stop the remaining tasks. `settle` waits out the
        // latency of disk calls in the simulator, and does nothing on a real host.
        drop(hosted);
        shared.host.settle().await;
        if has_resigned {
            session::leave(&shared, epoch).await;
        }
        end(&shared, &ports).await;
        outcome
    }
}

/// What the shards leave behind when they stop.
struct StoppedShards {
    /// Whether the quorum has confirmed the controlled shutdown.
    has_resigned: bool,
    /// The partitions of all shards.
    hosted: Vec<Hosted<FsDisk>>,
}

/// Asks the quorum for a controlled shutdown, and then stops the shards one by one.
///
/// An earlier `Unfence` may be committed after the `ShutDown`. `ShutDown` is therefore proposed
/// again until no shard sees the broker as active.
async fn stop_shards(shared: &Shared, epoch: BrokerEpoch) -> StoppedShards {
    let mut has_resigned = session::resign(shared, epoch).await;

    let mut hosted = Vec::new();
    let mut shard_number = 0;
    while shard_number < shared.settings.shards {
        let (reply, replied) = oneshot::channel();
        shared.send(shard_number, Mail::Stop { has_resigned, reply });
        match replied.await {
            // The shard sees the broker as active, and keeps running.
            Ok(None) => has_resigned = session::resign(shared, epoch).await,
            Ok(Some(partitions)) => {
                hosted.extend(partitions);
                shard_number += 1;
            }
            // The shard has failed but has not reported its error yet, so wait for the report.
            Err(_) if shared.failure().is_none() => shared.host.sleep(session::TICK).await,
            Err(_) => shard_number += 1,
        }
    }
    StoppedShards { has_resigned, hosted }
}
