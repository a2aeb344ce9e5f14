//! The clients of `conform simulate`. They speak Kafka's protocol to the
//! brokers, and nothing else.
//!
//! | file | job |
//! |---|---|
//! | `work.rs` | the workload that a seed chooses, and that of a script |
//! | `scene.rs`, `client.rs` | shared state, and each client's connections |
//! | `producer.rs`, `records.rs` | producers, and their batches |
//! | `consumer.rs`, `reads.rs` | consumers, and their requests |
//! | `session.rs` | a consumer's fetch session |
//! | `member.rs` | the members of groups |
//! | `operator.rs`, `admin.rs` | the operator, and its requests |
//! | `job_client.rs` | the requests of an ordinary day's jobs |
//! | `probe.rs` | whether the cluster serves in time |
//! | `judge.rs` | finds anomalies in the responses |

mod admin;
mod client;
mod consumer;
mod job_client;
mod judge;
mod member;
mod operator;
mod probe;
mod producer;
mod reads;
mod records;
mod scene;
mod session;
mod work;

pub use job_client::{Ending, JobClient};
pub use scene::Place;
pub use work::Work;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog::wire::TopicId;
use klog_host::Host;
use tokio::sync::oneshot;

use super::copies::Losses;
use super::lock;
use crate::report::{Counts, Finding, Kind};
use crate::rng::SplitMix64;
use admin::UNCLEAN_ELECTION;
use client::Client;
use consumer::Consumer;
use member::Member;
use operator::Operator;
use probe::Probe;
use producer::Producer;
use scene::Scene;
use work::Habits;

/// How long a healthy cluster may take to create the topics.
const CREATION: Duration = Duration::from_secs(60);

/// All clients of a run.
#[derive(Clone)]
pub struct Clients {
    scene: Arc<Scene>,
    /// The source of seeds for the clients that check liveness or force an election.
    seeds: Arc<Mutex<SplitMix64>>,
}

impl Clients {
    /// Creates the topics and starts the clients, which keep running through all failures.
    /// `brokers` lists the addresses, starting with broker 1.
    ///
    /// `losses` is where the simulator lists the records whose last copy a failure has destroyed,
    /// so that the judge does not report them.
    pub async fn start(
        host: Arc<dyn Host>,
        brokers: Vec<String>,
        work: &Work,
        seed: u64,
        losses: Losses,
    ) -> Self {
        let scene = Arc::new(Scene::new(host, brokers, work, losses));
        // Each kind of client has its own seeds, so that shrinking the workload does not change the
        // seeds of the other kinds.
        let mut root = SplitMix64::new(seed);
        let mut next_stream = || SplitMix64::new(root.next_u64());
        let mut probe_seeds = next_stream();
        let mut producer_seeds = next_stream();
        let mut consumer_seeds = next_stream();
        let mut member_seeds = next_stream();
        let chore_seeds = next_stream();

        let admin = Client::new(&scene, probe_seeds.next_u64(), Habits::PATIENT);
        let clients = Self { scene: scene.clone(), seeds: Arc::new(Mutex::new(probe_seeds)) };
        if scene.host.within(CREATION, create_topics(admin)).await.is_none() {
            let text = "the topics could not be created";
            scene.judge(|judge| judge.verdict.report(Kind::Stalled, "no-topics", text));
        }

        for (number, plan) in work.producers.iter().enumerate() {
            let client = Client::new(&scene, producer_seeds.next_u64(), plan.habits);
            clients.spawn("producer", Producer::run(client, number, *plan));
        }
        for plan in &work.consumers {
            let client = Client::new(&scene, consumer_seeds.next_u64(), plan.habits);
            clients.spawn("consumer", Consumer::run(client, *plan));
        }
        for (number, plan) in work.groups.iter().enumerate() {
            for _ in 0..plan.members {
                let client = Client::new(&scene, member_seeds.next_u64(), plan.habits);
                clients.spawn("member", Member::run(client, number, *plan));
            }
        }
        for &(chore, pause_ms) in &work.chores {
            // The seed depends on the kind of chore alone, so omitting one does not affect another.
            let seed = chore_seeds.clone().next_u64() ^ chore as u64;
            let client = Client::new(&scene, seed, Habits { pause_ms, ..Habits::PATIENT });
            clients.spawn("operator", Operator::run(client, chore));
        }
        clients
    }

    /// Creates a client for a single task, with the next seed.
    fn patient_client(&self) -> Client {
        Client::new(&self.scene, lock(&self.seeds).next_u64(), Habits::PATIENT)
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.scene.host.spawn(name, Box::pin(task)).expect("the clients' machine has room");
    }

    /// Checks the liveness of all partitions concurrently. Returns the finding of the first
    /// partition that fails.
    async fn probe<F>(&self, patience: Duration, run: impl Fn(Probe) -> F) -> Result<(), Finding>
    where
        F: Future<Output = Result<(), Finding>> + Send + 'static,
    {
        let mut results = Vec::new();
        for place in self.scene.all_places() {
            let client = self.patient_client();
            let probe = run(Probe::new(client, place, patience));
            let (sender, result) = oneshot::channel();
            self.spawn("probe", async { _ = sender.send(probe.await) });
            results.push(result);
        }

        // Every probe is awaited, even after one has failed.
        let mut first_failure = Ok(());
        for result in results {
            first_failure = first_failure.and(result.await.expect("a probe ends with its result"));
        }
        first_failure
    }

    /// Checks liveness while only the brokers in `core` are healthy. Each partition and group with
    /// enough replicas among them must accept and serve an acks=all write, unless its leader is in
    /// `exempt_leaders`. A finding is also recorded for the final report.
    pub async fn serves(
        &self,
        core: &[u8],
        exempt_leaders: &[u8],
        patience: Duration,
    ) -> Result<(), Finding> {
        let probes =
            self.probe(patience, |probe| probe.served_by(core.to_vec(), exempt_leaders.to_vec()));
        self.pausing_if_slow(Box::pin(probes)).await
    }

    /// Like [`Self::serves`], but for a whole cluster on slow disks. It allows time to commit a
    /// backlog of writes first.
    pub async fn serves_slowly(&self, brokers: &[u8], patience: Duration) -> Result<(), Finding> {
        let probes = self.probe(patience, |probe| probe.served_after_backlog(brokers.to_vec()));
        self.pausing_if_slow(Box::pin(probes)).await
    }

    /// Asks once for an unclean election, as `klog elect` does.
    pub async fn force_election(&self, topic: &str, partition: i32) {
        let mut client = self.patient_client();
        let broker = client.any_broker();
        client.elect(broker, topic, partition, UNCLEAN_ELECTION).await;
    }

    /// Deletes and recreates the topic with this id, if the operator has done so before.
    pub async fn repeat_deletion(&self, id: TopicId) {
        // A loss of metadata can bring a deleted topic back. The judge knows which ids were
        // deleted.
        let Some(topic) = self.scene.judge(|judge| judge.repeat_deletion(id)) else { return };
        let client = self.patient_client();
        Operator::repeat_deletion(client, topic, id).await;
    }

    /// Asks once to make a broker a voter or an observer. Returns whether it is one afterwards.
    pub async fn set_voter(&self, member: u8, is_voter: bool) -> bool {
        let mut client = self.patient_client();
        let broker = client.any_broker();
        client.set_voter(broker, member, is_voter).await
    }

    /// Awaits `wait`. If that takes long, the clients pause until it completes, so that overload is
    /// not mistaken for a stall.
    pub async fn pausing_if_slow<T>(&self, wait: impl Future<Output = T>) -> T {
        *lock(&self.scene.probed_since) = Some(self.scene.host.now());
        let result = wait.await;
        *lock(&self.scene.probed_since) = None;
        result
    }

    /// Pauses or resumes the producers.
    pub fn set_producing(&self, is_on: bool) {
        self.scene.are_producing.store(is_on, Ordering::SeqCst);
    }

    /// Pauses or resumes the operator's recurring operations.
    pub fn set_chores(&self, is_on: bool) {
        self.scene.has_chores.store(is_on, Ordering::SeqCst);
    }

    /// Starts a client for an ordinary day, which is a run without failures. From now on, no write
    /// of an idempotent producer may fail.
    pub async fn job_client(&self) -> JobClient {
        self.scene.is_ordinary.store(true, Ordering::SeqCst);
        let seed = lock(&self.seeds).next_u64();
        JobClient::new(Client::new(&self.scene, seed, Habits::ordinary(100))).await
    }

    /// Makes each client end after its current round.
    pub fn stop(&self) {
        self.scene.is_over.store(true, Ordering::SeqCst);
    }

    /// Stops the clients, reads every replica back, and judges the run. The cluster must be healed.
    pub async fn finish(&self, patience: Duration) -> (Counts, Vec<Finding>) {
        self.stop();
        // The result can be ignored, because the probe reports its findings to the judge.
        self.probe(patience, Probe::recovered).await.ok();
        self.scene.judge(|judge| {
            judge.close();
            (judge.verdict.counts, judge.verdict.findings())
        })
    }

    /// Returns the findings so far, the most serious first. Each text begins with its class.
    pub fn findings(&self) -> Vec<Finding> {
        self.scene.judge(|judge| judge.verdict.findings())
    }

    /// Returns the counts so far.
    pub fn counts(&self) -> Counts {
        self.scene.judge(|judge| judge.verdict.counts)
    }

    /// Returns the counts of the events that [`Counts`] has no field for.
    pub fn tally(&self) -> BTreeMap<&'static str, u64> {
        self.scene.judge(|judge| judge.verdict.tally.clone())
    }

    /// Records that a broker's wall clock is about to jump ahead, so retention may delete early.
    pub fn clock_is_ahead(&self, by: Duration) {
        self.scene.judge(|judge| judge.verdict.clock_lead = judge.verdict.clock_lead.max(by));
    }
}

/// Creates the topics. If the workload has consumer groups, also creates `__consumer_offsets` now,
/// while every broker is still up to host a replica.
async fn create_topics(mut client: Client) {
    let scene = client.scene.clone();
    for topic in scene.work.lasting() {
        client.ensure_topic(topic).await;
    }
    if scene.work.groups.is_empty() {
        return;
    }

    // The first FindCoordinator makes the brokers create `__consumer_offsets`.
    loop {
        let broker = client.any_broker();
        if client.find_coordinator(broker, 0).await.is_some() || !client.pause().await {
            break;
        }
    }
}
