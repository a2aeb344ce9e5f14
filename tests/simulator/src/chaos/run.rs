//! Executes the steps of a schedule under client load, and then reads every replica back.
//!
//! The cluster is healed before each episode.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use klog::replica::io::PartitionImage;
use klog::server::metadata::{Command, Placement};
use klog::server::settings::TopicConfig;
use klog_host::os::block_on;
use klog_trace::action::Node;

use super::cluster::{Cluster, ExitCause, SESSION_MS, id};
use super::episodes::STORM;
use super::schedule::{Flow, Lane, Schedule, Step};
use super::{Counts, FLUSHED, Kind, Report};
use crate::reach::Reach;
use crate::simulator::clients::{Clients, Place, Work};

/// The mean interval between the requests of the busiest clients.
const TICK: Duration = Duration::from_millis(16);

/// How long a step waits for its condition. After a timeout the run goes on and does not fail, but
/// it may miss the race that the steps were meant to cause.
const STEP_TIMEOUT: Duration = Duration::from_millis(SESSION_MS as u64 * 2);

/// The replica assignments: every order of the first three brokers, so that each broker fails over
/// to each other one in some partition.
const ORDERS: [[Node; 3]; 6] = [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2], [2, 1, 3], [3, 2, 1]];

/// The size of the values that are used to fill a disk.
const LARGE: usize = 150_000;

pub struct Run {
    cluster: Cluster,
    /// They start once the topics exist.
    pub clients: Option<Clients>,
    /// A description of the first timeout while waiting for the healed cluster to recover, if any.
    stall: Option<String>,
    episode: String,
    /// How often requests were stranded.
    strands: u64,
    pub reach: Reach,
}

/// The replicas of each partition of a topic.
type Assignment = Vec<[Node; 3]>;

/// Returns the assignments of the steady, the flushed and the trimmed topic.
fn assignments(brokers: Node) -> [Assignment; 3] {
    // A fourth and a fifth broker each get one further partition of the steady topic.
    let further = (4..=brokers).map(|broker| [broker, broker - 1, broker - 3]);
    let steady = ORDERS.into_iter().chain(further).collect();
    let flushed = ORDERS[..3].to_vec();
    let trimmed = ORDERS[..1].to_vec();
    [steady, flushed, trimmed]
}

impl Run {
    pub fn new(cluster: Cluster) -> Self {
        let episode = "the start".to_owned();
        Self { cluster, clients: None, stall: None, episode, strands: 0, reach: Reach::default() }
    }

    /// Executes the schedule, and then reads the logs back. Skips the remaining steps if the
    /// cluster stalls or a broker fails.
    pub fn go(&mut self, schedule: &Schedule) -> io::Result<Report> {
        self.recover()?;
        self.create_topics(schedule)?;
        if !self.has_failed() {
            self.start_clients(schedule)?;
        }

        for step in &schedule.steps {
            if !self.has_failed() {
                self.execute_and_note(step)?;
            }
        }

        let so_far = self.clients.as_ref().map_or_default(Clients::counts);
        self.reach.has_acknowledged = so_far.records_acknowledged > 0;
        self.recover()?;
        let (counts, findings) = match &self.clients {
            Some(clients) => block_on(clients.finish(self.patience())),
            None => (Counts::default(), Vec::new()),
        };
        self.cluster.end()?;

        let mut report = Report { counts, findings };
        report.counts += self.cluster.counts;
        report.add(Kind::BrokerFailed, self.cluster.failures.first().cloned());
        report.add(Kind::Stalled, self.stall.take());
        Ok(report)
    }

    fn has_failed(&self) -> bool {
        self.stall.is_some() || !self.cluster.failures.is_empty()
    }

    /// How long the cluster may take to recover. A run that has failed does not wait long.
    fn patience(&self) -> Duration {
        if self.has_failed() { self.slowed(STEP_TIMEOUT) } else { self.cluster.options.patience }
    }

    fn start_clients(&mut self, schedule: &Schedule) -> io::Result<()> {
        let partitions = assignments(schedule.brokers).map(|topic| topic.len() as u8);
        let tick_ms = self.slowed(TICK).as_millis() as u32;
        let work = Work::of_script(partitions, schedule.segment_bytes, tick_ms);
        let address = |broker| self.cluster.address(broker).to_string();
        let addresses = self.cluster.brokers().map(address).collect();
        let host = klog_quorum::os_host()?;

        // No loss is excused.
        let excused_losses = Arc::default();
        let clients = Clients::start(host, addresses, &work, schedule.seed, excused_losses);
        self.clients = Some(block_on(clients));
        Ok(())
    }

    fn set_producing(&self, is_on: bool) {
        if let Some(clients) = &self.clients {
            clients.set_producing(is_on);
        }
    }

    /// Takes a step, and notes whether the failure that it asks for has happened.
    fn execute_and_note(&mut self, step: &Step) -> io::Result<()> {
        let before = self.failure_count_for(step);
        self.execute(step)?;

        let Some((kind, _)) = before else { return Ok(()) };
        // A storm draws its steps blindly, so some are impossible and do not count as planned.
        if self.episode != STORM {
            self.reach.planned.insert(kind);
        }
        if self.failure_count_for(step) != before {
            self.reach.tried.insert(kind);
        }
        Ok(())
    }

    /// Returns the kind of failure that a step asks for, and a count that grows when it happens.
    fn failure_count_for(&self, step: &Step) -> Option<(&'static str, u64)> {
        let counts = &self.cluster.counts;
        Some(match step {
            Step::Begin { .. }
            | Step::Wait { .. }
            | Step::AwaitIsr { .. }
            | Step::AwaitActive { .. }
            | Step::Link { flow: Flow::Open, .. }
            | Step::Release
            | Step::Start { .. }
            | Step::Resume { .. }
            | Step::Producers { .. } => return None,
            Step::Strand { .. } => ("link-fault", self.strands),
            Step::Link { .. } => ("link-fault", counts.link_faults),
            Step::Kill { .. } => ("kill", counts.kills),
            Step::PowerLoss { .. } => ("power-loss", counts.power_losses),
            Step::ShutDown { .. } => ("shutdown", counts.shutdowns),
            Step::Pause { .. } => ("pause", counts.pauses),
            Step::FillDisk { .. } => ("full-disk", counts.full_disks),
            Step::FailFlush { .. } => ("failed-flush", counts.failed_flushes),
            Step::MinIsr { .. } => ("min-isr-change", counts.min_isr_changes),
            Step::Expire { .. } => ("ended-session", self.cluster.proposed()),
            Step::MoveLeaders { .. } | Step::Ambush { .. } => {
                ("leader-move", self.cluster.proposed())
            }
        })
    }

    fn execute(&mut self, step: &Step) -> io::Result<()> {
        match *step {
            Step::Begin { ref episode } => {
                self.recover()?;
                self.episode.clone_from(episode);
            }
            Step::Wait { ms } => self.wait(Duration::from_millis(ms.into()))?,
            Step::AwaitIsr { broker, member } => self.await_isr(broker, member)?,
            Step::AwaitActive { broker, active: true } => {
                self.wait_until(STEP_TIMEOUT, |run| run.cluster.is_serving(broker))?;
            }
            Step::AwaitActive { broker, active: false } => {
                self.wait_until(STEP_TIMEOUT, |run| !run.cluster.is_active(broker))?;
            }
            Step::Link { ref lanes, ref from, ref to, flow } => self.link(lanes, from, to, flow),
            Step::Strand { lane, from } => {
                self.cluster.network.strand(lane, from);
                self.strands += 1;
            }
            Step::Release => self.cluster.network.release(),
            Step::Kill { broker } => self.cluster.kill(broker)?,
            Step::PowerLoss { broker, batches } => {
                self.cluster.cut_power(broker, batches.into())?;
            }
            Step::ShutDown { broker } => self.make_exit(broker, ExitCause::ShutDown)?,
            Step::Start { broker } => self.cluster.start(broker)?,
            Step::Pause { broker } => self.cluster.pause(broker, true)?,
            Step::Resume { broker } => self.cluster.pause(broker, false)?,
            Step::FillDisk { broker } => self.make_exit(broker, ExitCause::FullDisk)?,
            Step::FailFlush { broker } => self.make_exit(broker, ExitCause::FailedFlush)?,
            Step::Expire { broker } => self.fence(broker)?,
            Step::MoveLeaders { to } => self.move_leaders(to)?,
            Step::Ambush { to, ms } => self.ambush(to, Duration::from_millis(ms.into()))?,
            Step::MinIsr { to } => self.set_min_isr(to)?,
            Step::Producers { on } => self.set_producing(on),
        }
        Ok(())
    }

    fn slowed(&self, time: Duration) -> Duration {
        time * self.cluster.options.slowdown.into()
    }

    /// Listens to the brokers for this long.
    fn wait(&mut self, time: Duration) -> io::Result<()> {
        self.wait_until(time, |_| false)?;
        Ok(())
    }

    /// Waits for the broker to join or leave the ISRs. A partition with a replica beyond the first
    /// three brokers does not count, because the episodes give roles only to those three.
    fn await_isr(&mut self, broker: Node, is_member: bool) -> io::Result<()> {
        let is_settled = |image: &PartitionImage| {
            let is_exempt = image.replicas.iter().any(|replica| replica.0 > 3);
            is_exempt || image.isr.contains(&id(broker)) == is_member
        };
        // `polled` has the partitions that get records all the time. Only there does a leader
        // notice that a follower lags.
        self.wait_until(STEP_TIMEOUT, |run| run.cluster.view.polled().all(is_settled))?;
        Ok(())
    }

    /// Listens to the brokers until `condition` holds or the time is up. Returns whether it holds.
    fn wait_until(
        &mut self,
        time: Duration,
        condition: impl Fn(&Self) -> bool,
    ) -> io::Result<bool> {
        let deadline = Instant::now() + self.slowed(time);
        while !condition(self) {
            let now = Instant::now();
            if now >= deadline {
                return Ok(false);
            }
            self.cluster.listen(self.slowed(TICK).min(deadline - now))?;
        }
        Ok(true)
    }

    /// Repeats `attempt` until `condition` holds. Records a stall on timeout.
    fn retry_until(
        &mut self,
        what: &str,
        attempt: impl Fn(&mut Self) -> io::Result<()>,
        condition: impl Fn(&Self) -> bool,
    ) -> io::Result<()> {
        let deadline = Instant::now() + self.patience();
        while Instant::now() < deadline {
            attempt(self)?;
            if self.wait_until(TICK * 20, &condition)? {
                return Ok(());
            }
        }

        let episode = &self.episode;
        let seconds = self.cluster.options.patience.as_secs();
        let reasons = self.cluster.why_not_whole();
        let stall = format!("after {episode}, {what} within {seconds} s{reasons}");
        self.stall.get_or_insert(stall);
        Ok(())
    }

    fn link(&mut self, lanes: &[Lane], from: &[Node], to: &[Node], flow: Flow) {
        let flow = match flow {
            Flow::Slow(ms) => Flow::Slow(ms.saturating_mul(self.cluster.options.slowdown.into())),
            other => other,
        };

        let pairs = from.iter().flat_map(|from| to.iter().map(move |to| (*from, *to)));
        let mut is_fault = false;
        for (from, to) in pairs.filter(|(from, to)| from != to) {
            for lane in lanes {
                self.cluster.network.set((*lane, from, to), flow);
                is_fault = flow != Flow::Open;
            }
        }
        if is_fault {
            self.cluster.counts.link_faults += 1;
        }
    }

    /// Makes a broker exit. It is killed if it takes too long, so that no fault outlasts its step.
    fn make_exit(&mut self, broker: Node, cause: ExitCause) -> io::Result<()> {
        if !self.cluster.order_exit(broker, cause) {
            return Ok(());
        }

        // A disk is filled through a partition that the broker hosts.
        let [steady, ..] = assignments(self.cluster.brokers().count() as Node);
        let hosted = steady.iter().position(|replicas| replicas.contains(&broker));
        let place = Place { topic: 0, partition: hosted.expect("every broker has one") as i32 };

        let deadline = Instant::now() + self.slowed(STEP_TIMEOUT * 2);
        while self.cluster.is_running(broker) && Instant::now() < deadline {
            if cause == ExitCause::FullDisk
                && let Some(clients) = &self.clients
            {
                clients.write_large(place, LARGE);
            }
            self.wait_until(TICK * 4, |run| !run.cluster.is_running(broker))?;
        }
        self.cluster.kill(broker)
    }

    fn fence(&mut self, broker: Node) -> io::Result<()> {
        let broker = id(broker);
        let Some(registration) = self.cluster.view.brokers.get(&broker) else { return Ok(()) };
        self.propose_and_wait(vec![Command::Fence { broker, epoch: registration.epoch }])
    }

    /// Proposes metadata commands, and waits briefly for them to complete.
    fn propose_and_wait(&mut self, commands: Vec<Command>) -> io::Result<()> {
        if !commands.is_empty() {
            self.cluster.propose(commands);
            self.wait_until(STEP_TIMEOUT, |run| run.cluster.is_proposal_complete())?;
        }
        Ok(())
    }

    /// Makes the broker the leader of each partition that it hosts.
    fn move_leaders(&mut self, to: Node) -> io::Result<()> {
        let to = id(to);
        let mut commands = Vec::new();
        for topic in self.cluster.view.topics.values() {
            for (index, image) in (0..).zip(&topic.partitions) {
                if image.replicas.contains(&to) && image.leader != Some(to) {
                    commands.push(Command::MoveLeader { partition: (topic.id, index), to });
                }
            }
        }
        self.propose_and_wait(commands)
    }

    /// For `time`, asks for the broker as leader whenever it is a follower in an ISR.
    fn ambush(&mut self, to: Node, time: Duration) -> io::Result<()> {
        let deadline = Instant::now() + self.slowed(time);
        let follows =
            |image: &PartitionImage| image.isr.contains(&id(to)) && image.leader != Some(id(to));
        while Instant::now() < deadline {
            if self.wait_until(TICK, |run| run.cluster.view.polled().any(follows))? {
                self.move_leaders(to)?;
                self.wait(TICK / 4)?;
            }
        }
        Ok(())
    }

    fn set_min_isr(&mut self, min_isr: u8) -> io::Result<()> {
        let Some(topic) = self.cluster.view.topics.get(FLUSHED) else { return Ok(()) };
        if topic.partitions[0].min_isr == u32::from(min_isr) {
            return Ok(());
        }

        let values = vec![("min.insync.replicas".to_owned(), min_isr.to_string())];
        let command = Command::Configure { topic: topic.id, values };
        self.cluster.counts.min_isr_changes += 1;
        self.propose_and_wait(vec![command])
    }

    fn create_topics(&mut self, schedule: &Schedule) -> io::Result<()> {
        let create = |(topic, assignment): (usize, Assignment)| {
            let name = Place::name(topic);
            let mut config = TopicConfig {
                min_isr: 2,
                retention_ms: None,
                segment_bytes: schedule.segment_bytes,
                ..TopicConfig::default()
            };
            if name == FLUSHED {
                config.flush_messages = 1;
            }
            let replicas = assignment.iter().map(|replicas| replicas.map(id).to_vec());
            Command::CreateTopic {
                name,
                placement: Placement::Assigned(replicas.collect()),
                config,
            }
        };

        let topics = assignments(schedule.brokers).into_iter().enumerate();
        let offsets = (Place::OFFSETS, vec![ORDERS[1]]);
        let commands: Vec<_> = topics.chain([offsets]).map(create).collect();

        let attempt = |run: &mut Self| run.propose_and_wait(commands.clone());
        self.retry_until("the topics were not created", attempt, |run| {
            run.cluster.view.topics.len() == commands.len()
        })
    }

    /// Heals every fault and waits until every ISR is full, so that faults do not add up across
    /// episodes.
    fn recover(&mut self) -> io::Result<()> {
        self.cluster.network.heal();
        self.set_producing(true);
        let revive = |run: &mut Self| {
            run.cluster.brokers().try_for_each(|broker| {
                run.cluster.pause(broker, false)?;
                run.cluster.start(broker)
            })
        };
        self.retry_until("the cluster did not recover", revive, |run| run.cluster.is_whole())
    }
}

/// The clients' thread ends with their last task.
impl Drop for Run {
    fn drop(&mut self) {
        if let Some(clients) = &self.clients {
            clients.stop();
        }
    }
}
