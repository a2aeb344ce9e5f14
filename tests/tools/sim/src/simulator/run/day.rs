//! Does the jobs of an ordinary day, and checks that each has its effect in time.

mod outages;

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;

use klog_host::race;

use super::Run;
use super::cluster::{Cluster, TICK};
use super::false_alarms::{self, Cause, FalseAlarms};
use crate::report::{Counts, Finding};
use crate::simulator::chance::MS;
use crate::simulator::clients::{self, Clients, Ending, JobClient};
use crate::simulator::day::{Day, Edit, Job, ORDINARY_DAY};
use crate::simulator::disk::MEMORY;
use crate::simulator::executor::MachineId;
use crate::simulator::plan::{FOLDERS, Stop, millis};

/// The free space of a disk when a topic begins to fill it.
const ROOM: u64 = 2 << 20;
/// How long an idle cluster must write no metadata.
const IDLE: Duration = Duration::from_secs(10);
/// The same for a full cluster. It is longer than a follower may lag.
const FULL: Duration = Duration::from_secs(50);

/// The further time that a write may take while a broker with a full disk steps back.
const STEP_BACK_MS: u32 = 4000;

/// Gives the network and the disks the latencies of this day.
pub fn prepare(cluster: &Cluster, day: &Day) {
    cluster.world.network().stretch(MS * u64::from(day.round_trip_ms));
    for broker in cluster.brokers() {
        cluster.world.disk(broker).usual_flush = [5 * MS, MS * u64::from(day.flush_ms)];
    }
    let Day { round_trip_ms, flush_ms, .. } = day;
    cluster.note(format!("a round trip takes {round_trip_ms} ms, and a flush up to {flush_ms} ms"));
}

/// Returns the clients' results, or `None` if the cluster has stalled.
pub async fn live(run: &Run, clients: &Clients, day: &Day) -> Option<(Counts, Vec<Finding>)> {
    let cluster = &*run.cluster;
    let false_alarms = &FalseAlarms::new(run.cluster.clone());
    let operator = Operator { run, cluster, clients, day, false_alarms };
    let result = beside(Box::pin(operator.work()), false_alarms.watch()).await;
    false_alarms.look();
    result
}

/// Runs `endless` for as long as `work` takes.
async fn beside<T>(work: impl Future<Output = T>, endless: impl Future<Output = Infallible>) -> T {
    race(work, async { match endless.await {} }).await
}

/// Does the jobs. A method that returns `None` has recorded a finding, which ends the day.
struct Operator<'a> {
    run: &'a Run,
    cluster: &'a Cluster,
    clients: &'a Clients,
    day: &'a Day,
    false_alarms: &'a FalseAlarms,
}

impl Operator<'_> {
    async fn work(&self) -> Option<(Counts, Vec<Finding>)> {
        let job_client = &mut self.job_client().await?;
        for &job in &self.day.jobs {
            self.cluster.host.sleep(TICK * 40).await;
            self.cluster.note(format!("job: {}", serde_json::json!(job)));
            match job {
                Job::RollingRestart { edit } => self.restart_all(edit).await,
                Job::Maintenance { broker, ms } => self.maintain(job_client, broker, ms).await,
                Job::Create { topic } => self.create(job_client, topic).await,
                Job::Remove { topic, by } => {
                    self.timing_writes(0, self.remove(job_client, topic, by)).await
                }
                Job::Fill { topic, only, by } => self.fill(job_client, topic, only, by).await,
                Job::Reboots { away, restart } => self.reboot_others(away, restart).await,
                Job::SiteRestart { order, leaves_one_off, restart } => {
                    self.restart_site(order, leaves_one_off, restart).await
                }
            }?;
            self.cluster.note_tried(job.kind());
        }

        self.cluster.note("the clients pause".to_owned());
        self.set_busy(false);
        self.falls_silent("idle", IDLE).await;
        self.cluster.note_tried(ORDINARY_DAY);

        let acknowledged = self.clients.counts().records_acknowledged;
        self.cluster.state().reach.has_acknowledged = acknowledged > 0;
        let result = self.clients.finish(self.run.patience).await;
        // No temporary file, and no directory of a deleted or moved replica, may stay behind.
        self.await_no_complaint("leftover", || false_alarms::leftover(self.cluster)).await;
        Some(result)
    }

    // ---- Jobs ----

    async fn restart_all(&self, edit: Option<Edit>) -> Option<()> {
        for broker in self.cluster.brokers() {
            let meanwhile = async {
                if let Some(edit) = edit {
                    self.edit_folders(broker, edit);
                }
            };
            self.restart(broker, meanwhile).await?;
        }
        Some(())
    }

    fn edit_folders(&self, broker: MachineId, edit: Edit) {
        let mut state = self.cluster.state();
        let folders = &mut state.slot(broker).folders;
        let unused = FOLDERS.get(folders.len()).map(PathBuf::from);
        match (edit, unused) {
            (Edit::Prepend, Some(new)) => folders.insert(0, new),
            (Edit::Append, Some(new)) => folders.push(new),
            _ => folders.reverse(),
        }
    }

    async fn maintain(&self, job_client: &mut JobClient, broker: MachineId, ms: u32) -> Option<()> {
        let meanwhile = async {
            self.cluster.host.sleep(millis(ms)).await;
            self.in_time("a new replica does not lead", job_client.stand_in_for(broker)).await
        };
        self.restart(broker, meanwhile).await?
    }

    /// A new container has nothing in its memory, and sets the group of every file.
    fn replace_container(&self, broker: MachineId) {
        let world = &self.cluster.world;
        let mut disk = world.disk(broker);
        disk.remove(Path::new(MEMORY));
        for file in disk.files_below(Path::new("/")) {
            disk.touch(&file, world.executor.now());
        }
    }

    /// Stops a broker, awaits `meanwhile`, and waits until the broker is back and in sync.
    async fn restart<T>(&self, broker: MachineId, meanwhile: impl Future<Output = T>) -> Option<T> {
        let Self { cluster, false_alarms, .. } = self;
        let down = async {
            let result = meanwhile.await;
            self.replace_container(broker);
            result
        };

        let was_controller = cluster.controller() == Some(broker);
        false_alarms.set_cause(Some(Cause::Restart { broker, was_controller }));
        let result = cluster.while_down(&[broker], Stop::ShutDown, down).await;
        self.await_recovery().await?;
        false_alarms.set_cause(None);
        Some(result)
    }

    /// Waits until every broker is active and in all its ISRs.
    async fn await_recovery(&self) -> Option<()> {
        if self.run.recovers("not-healed").await { Some(()) } else { None }
    }

    async fn create(&self, job_client: &mut JobClient, topic: usize) -> Option<()> {
        self.in_time("a topic cannot be created", job_client.create(topic)).await?;
        self.in_time("a write is not acknowledged", job_client.write(topic, 3, 200)).await?;

        // That is 200 partitions with three replicas each.
        if self.sizes(topic).len() >= 600 {
            self.cluster.note_tried("hundreds-of-partitions");
        }
        Some(())
    }

    async fn remove(&self, job_client: &mut JobClient, topic: usize, by: Ending) -> Option<()> {
        self.free_space(job_client, topic, by).await?;
        self.free_space(job_client, topic, Ending::Deletion).await
    }

    /// Makes a topic's records go `by` this means. Waits until every replica is empty, or has
    /// shrunk if it is compacted.
    async fn free_space(&self, job_client: &mut JobClient, topic: usize, by: Ending) -> Option<()> {
        let largest = || self.sizes(topic).into_iter().max();
        // `None` is below every size, so after a deletion not even an empty replica may stay.
        let limit = match by {
            Ending::Deletion => None,
            Ending::Retention => Some(0),
            Ending::Compaction => largest().map(|bytes| bytes * 2 / 3),
        };
        self.in_time("a topic cannot be changed", job_client.end(topic, by)).await?;

        let complaint = || match largest() {
            Some(bytes) if Some(bytes) > limit => {
                Some(format!("a replica of t{topic} still has {bytes} bytes"))
            }
            _ => None,
        };
        self.await_no_complaint("not-freed", complaint).await
    }

    /// Returns the bytes in the segments of each replica of a topic.
    fn sizes(&self, topic: usize) -> Vec<usize> {
        let prefix = clients::Place::name(topic) + "-";
        let is_log = |name: &String| name.starts_with(&prefix) && !name.contains('.');

        let mut sizes = Vec::new();
        for broker in self.cluster.brokers() {
            let disk = self.cluster.world.disk(broker);
            for folder in FOLDERS.map(Path::new) {
                for name in disk.names(folder).into_iter().filter(is_log) {
                    let mut files = disk.files_below(&folder.join(name));
                    files.retain(|file| file.to_string_lossy().contains(".log"));
                    let contents = files.iter().filter_map(|file| disk.content(file));
                    sizes.push(contents.map(|content| content.bytes.len()).sum());
                }
            }
        }
        sizes
    }

    /// Fills the disk of `only`, or every disk, with a new topic. Then frees the space `by` that
    /// means, and checks that the cluster recovers.
    async fn fill(
        &self,
        job_client: &mut JobClient,
        topic: usize,
        only: Option<MachineId>,
        by: Ending,
    ) -> Option<()> {
        let Self { cluster, false_alarms, .. } = self;
        let brokers = || cluster.brokers().filter(|broker| only.is_none_or(|only| only == *broker));
        self.set_busy(false);
        self.in_time("a topic cannot be created", job_client.create(topic)).await?;
        // From here on, these brokers may warn of a full disk and fall out of sync.
        false_alarms.set_cause(Some(Cause::Full { only }));
        for broker in brokers() {
            cluster.world.disk(broker).room = Some(ROOM);
        }

        // Write until a broker reports a full disk. A cluster that is full everywhere must then
        // stop writing metadata.
        let mut flooder = self.job_client().await?;
        let flood = async {
            loop {
                flooder.write(topic, 3, 48 << 10).await;
            }
        };
        let stays_full = async {
            let complaint = || (!false_alarms.is_full()).then(|| "no disk is full".to_owned());
            self.await_no_complaint("not-full", complaint).await?;
            if only.is_none() {
                self.falls_silent("full", FULL).await;
            }
            Some(())
        };
        beside(stays_full, flood).await?;

        // One full broker must not hold up the writes to the first topic.
        if only.is_some() {
            self.clients.set_producing(true);
            let wait = async {
                cluster.host.sleep(IDLE).await;
                Some(())
            };
            self.timing_writes(STEP_BACK_MS, wait).await?;
        }

        // Once the records are gone, the brokers must have room and accept a write.
        self.free_space(job_client, topic, by).await?;
        let complaint = || false_alarms.is_full().then(|| "a disk stays full".to_owned());
        self.await_no_complaint("not-freed", complaint).await?;
        self.in_time("a write is not acknowledged", job_client.write(0, 1, 1)).await?;

        // Lift the limit, and delete the topic.
        for broker in brokers() {
            cluster.world.disk(broker).room = None;
        }
        self.free_space(job_client, topic, Ending::Deletion).await?;
        self.await_recovery().await?;
        false_alarms.set_cause(None);
        self.set_busy(true);
        Some(())
    }

    fn set_busy(&self, is_busy: bool) {
        self.clients.set_producing(is_busy);
        self.clients.set_chores(is_busy);
    }

    async fn job_client(&self) -> Option<JobClient> {
        self.in_time("a new producer gets no id", self.clients.job_client()).await
    }

    // ---- Deadlines ----

    /// Awaits `work`, and reports `otherwise` if it takes longer than the run's patience.
    async fn in_time<T>(&self, otherwise: &str, work: impl Future<Output = T>) -> Option<T> {
        let result = self.cluster.host.within(self.run.patience, Box::pin(work)).await;
        if result.is_none() {
            self.false_alarms.report("not-served", otherwise);
        }
        result
    }

    /// Waits until there is no complaint, and reports one that lasts.
    async fn await_no_complaint(
        &self,
        class: &'static str,
        mut complaint: impl FnMut() -> Option<String>,
    ) -> Option<()> {
        let deadline = self.cluster.host.now() + self.run.patience * 2;
        while let Some(text) = complaint() {
            if self.cluster.host.now() >= deadline {
                self.false_alarms.report(class, &text);
                return None;
            }
            self.cluster.host.sleep(TICK * 10).await;
        }
        Some(())
    }

    /// Waits until the metadata log has not grown for `silence`, and reports if it never does so.
    async fn falls_silent(&self, state: &str, silence: Duration) {
        let mut last_index = 0;
        let mut changed_at = Duration::ZERO;
        let complaint = || {
            let index = self.cluster.state().metadata().index;
            let now = self.cluster.host.now();
            if index != last_index {
                last_index = index;
                changed_at = now;
            }

            let is_restless = now < changed_at + silence;
            is_restless.then(|| format!("the {state} cluster keeps writing metadata"))
        };
        self.await_no_complaint("restless", complaint).await;
    }

    /// Times writes to the first topic during `work`. The limit is the same for any number of
    /// partitions, and `more_ms` is added to it.
    async fn timing_writes(
        &self,
        more_ms: u32,
        work: impl Future<Output = Option<()>>,
    ) -> Option<()> {
        let host = &self.cluster.host;
        let mut job_client = self.job_client().await?;
        let round_trip_ms = u32::from(self.day.round_trip_ms);
        let flush_ms = u32::from(self.day.flush_ms);
        let limit_ms = 500 + 10 * round_trip_ms + 50 * flush_ms + more_ms;
        let late = format!("a write to t0-0 takes more than {limit_ms} ms");

        let probe = async {
            loop {
                let alarm = async {
                    host.sleep(millis(limit_ms)).await;
                    self.false_alarms.report("write-stalled", &late);
                    std::future::pending().await
                };
                beside(job_client.write(0, 1, 1), alarm).await;
                host.sleep(TICK * 8).await;
            }
        };
        beside(Box::pin(work), Box::pin(probe)).await
    }
}
