//! Executes the steps of a schedule under client load, and then reads every replica back.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use klog::replica::io::PartitionImage;
use klog::server::metadata::{Command, Placement};
use klog::server::settings::TopicConfig;
use klog_trace::open::action::Node;

use super::clients::{Clients, Partition};
use super::cluster::{Cluster, Doom, SESSION_MS, id};
use super::history::Reader;
use super::retries::{OFFSETS, RETRIED, Retrier, Tally};
use super::schedule::{Flow, Lane, Schedule, Step};
use super::{FLUSHED, STEADY};

/// The interval between the clients' rounds of requests.
const TICK: Duration = Duration::from_millis(16);

/// How long a step waits for its condition. After a timeout the run goes on and does not fail, but
/// it may miss the race that the steps were meant to cause.
const MOMENT: Duration = Duration::from_millis(SESSION_MS as u64 * 2);

/// The replica assignments: every order of the first three brokers, so that each broker fails over
/// to each other one in some partition.
const ORDERS: [[Node; 3]; 6] = [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2], [2, 1, 3], [3, 2, 1]];

#[derive(Debug)]
pub struct Run {
    pub cluster: Cluster,
    pub clients: Clients,
    pub tally: Arc<Tally>,
    /// A description of the first timeout while waiting for the healed cluster to recover, if any.
    pub stall: Option<String>,
    episode: String,
    next_tick: Instant,
}

/// Returns the partitions for a cluster of this size.
fn partitions(brokers: Node) -> Vec<Partition> {
    let further = (4..=brokers).map(|broker| [broker, broker - 1, broker - 3]);
    let steady = (0..).zip(ORDERS.into_iter().chain(further)).map(|it| (STEADY, it));
    let flushed = (0..).zip(ORDERS).take(3).map(|it| (FLUSHED, it));
    let new = |(topic, (index, replicas)): (_, (_, [Node; 3]))| {
        Partition::new(topic, index, replicas.to_vec())
    };
    steady.chain(flushed).map(new).collect()
}

impl Run {
    pub fn new(cluster: Cluster) -> Self {
        let clients =
            Clients::new(partitions(cluster.brokers().count() as Node), cluster.options.slowdown);
        let (episode, next_tick) = ("the start".to_owned(), Instant::now());
        Self { cluster, clients, tally: Arc::default(), stall: None, episode, next_tick }
    }

    /// Executes the schedule, and then reads the logs back. Skips the remaining steps if the
    /// cluster stalls or a broker fails.
    pub fn go(&mut self, schedule: &Schedule) -> io::Result<()> {
        self.recover()?;
        self.create_topics(schedule.segment_bytes)?;
        let brokers = (1..=3).map(|broker| self.cluster.address(broker)).collect();
        let retrier = Retrier::start(brokers, self.slowed(TICK));
        self.tally = retrier.tally.clone();
        for step in &schedule.steps {
            if self.stall.is_none() && self.cluster.failures.is_empty() {
                self.take(step)?;
            }
        }
        self.recover()?;
        let progress = |run: &Self| {
            [&run.tally.acknowledged, &run.tally.commits].map(|it| it.load(Ordering::SeqCst))
        };
        let before = progress(self);
        self.read_back()?;
        let goes_on =
            |run: &Self| progress(run).iter().zip(before).all(|(now, before)| *now > before);
        self.insist("the idempotent producer or its commits did not resume", |_| Ok(()), goes_on)?;
        drop(retrier);
        self.cluster.end()
    }

    fn take(&mut self, step: &Step) -> io::Result<()> {
        match *step {
            Step::Begin { ref episode } => {
                self.recover()?;
                self.episode.clone_from(episode);
            }
            Step::Wait { ms } => drop(self.until(Duration::from_millis(ms.into()), |_| false)?),
            Step::AwaitIsr { broker, member } => {
                let is_so = |it: &PartitionImage| {
                    it.replicas.iter().any(|it| it.0 > 3) || it.isr.contains(&id(broker)) == member
                };
                self.until(MOMENT, |run| run.cluster.view.polled().all(is_so))?;
            }
            Step::AwaitActive { broker, active } => {
                let is_active = |it: &Cluster| it.is_active(broker) && it.view_of(broker).is_some();
                self.until(MOMENT, |Self { cluster, .. }| {
                    if active { is_active(cluster) } else { !cluster.is_active(broker) }
                })?;
            }
            Step::Link { ref lanes, ref from, ref to, flow } => self.link(lanes, from, to, flow),
            Step::Strand { lane, from } => self.cluster.network.strand(lane, from),
            Step::Release => self.cluster.network.release(),
            Step::Kill { broker } => self.cluster.kill(broker)?,
            Step::PowerLoss { broker, batches } => {
                self.cluster.cut_power(broker, batches.into())?;
            }
            Step::ShutDown { broker } => self.doom(broker, Doom::ShutDown)?,
            Step::Start { broker } => self.cluster.start(broker)?,
            Step::Pause { broker } => self.cluster.pause(broker, true)?,
            Step::Resume { broker } => self.cluster.pause(broker, false)?,
            Step::FillDisk { broker } => self.doom(broker, Doom::FullDisk)?,
            Step::FailFlush { broker } => self.doom(broker, Doom::FailedFlush)?,
            Step::Expire { broker } => {
                let known = self.cluster.view.brokers.get(&id(broker));
                let fence = known.map(|it| Command::Fence { broker: id(broker), epoch: it.epoch });
                self.operate(fence.into_iter().collect())?;
            }
            Step::MoveLeaders { to } => self.move_leaders(|_| to, Some(to))?,
            Step::Ambush { to, ms } => self.ambush(to, Duration::from_millis(ms.into()))?,
            Step::MinIsr { to } => self.set_min_isr(to)?,
            Step::Producers { on } => self.clients.are_producing = on,
        }
        Ok(())
    }

    fn slowed(&self, time: Duration) -> Duration {
        time * self.cluster.options.slowdown.into()
    }

    /// Runs the clients until `is_so` holds or the time is up. Returns whether it holds.
    fn until(&mut self, time: Duration, is_so: impl Fn(&Self) -> bool) -> io::Result<bool> {
        let deadline = Instant::now() + self.slowed(time);
        while !is_so(self) {
            let now = Instant::now();
            if now >= deadline {
                return Ok(false);
            }
            if now >= self.next_tick {
                self.clients.tick(&self.cluster);
                self.next_tick = now + self.slowed(TICK);
            }
            self.cluster.listen(self.next_tick.min(deadline) - now)?;
        }
        Ok(true)
    }

    /// Repeats `attempt` until `is_so` holds. Records a stall on timeout.
    fn insist(
        &mut self,
        what: &str,
        attempt: impl Fn(&mut Self) -> io::Result<()>,
        is_so: impl Fn(&Self) -> bool,
    ) -> io::Result<()> {
        let has_failed = self.stall.is_some() || !self.cluster.failures.is_empty();
        let patience = self.cluster.options.patience;
        let deadline = Instant::now() + if has_failed { self.slowed(MOMENT) } else { patience };
        while Instant::now() < deadline {
            attempt(self)?;
            if self.until(TICK * 20, &is_so)? {
                return Ok(());
            }
        }
        let (episode, seconds) = (&self.episode, patience.as_secs());
        let stall =
            format!("after {episode}, {what} within {seconds} s{}", self.cluster.ailments());
        self.stall.get_or_insert(stall);
        Ok(())
    }

    fn link(&mut self, lanes: &[Lane], from: &[Node], to: &[Node], flow: Flow) {
        let flow = match flow {
            Flow::Slow(ms) => Flow::Slow(ms.saturating_mul(self.cluster.options.slowdown.into())),
            other => other,
        };
        let pairs = from.iter().flat_map(|from| to.iter().map(move |to| (*from, *to)));
        for (from, to) in pairs.filter(|(from, to)| from != to) {
            for lane in lanes {
                self.cluster.network.set((*lane, from, to), flow);
            }
        }
        self.cluster.counts.link_faults += u64::from(flow != Flow::Open);
    }

    /// Makes a broker exit. It is killed if it takes too long, so that no fault outlasts its step.
    fn doom(&mut self, broker: Node, doom: Doom) -> io::Result<()> {
        if self.cluster.doom(broker, doom) {
            self.clients.filling = Some(broker).filter(|_| doom == Doom::FullDisk);
            self.until(MOMENT * 2, |run| !run.cluster.is_running(broker))?;
            self.clients.filling = None;
            self.cluster.kill(broker)?;
        }
        Ok(())
    }

    fn operate(&mut self, commands: Vec<Command>) -> io::Result<()> {
        if !commands.is_empty() {
            self.cluster.propose(commands);
            self.until(MOMENT, |run| run.cluster.has_proposed())?;
        }
        Ok(())
    }

    /// Moves each partition's leadership. `others` is the leader for the [`Retrier`]'s partitions.
    fn move_leaders(
        &mut self,
        leader_of: impl Fn(&Partition) -> Node,
        others: Option<Node>,
    ) -> io::Result<()> {
        let view = &self.cluster.view;
        let command = |(topic, index, to): (&str, i32, Node)| {
            let (image, to) = (view.partition((topic, index))?, id(to));
            let is_needed = image.replicas.contains(&to) && image.leader != Some(to);
            is_needed
                .then_some(Command::MoveLeader { partition: (view.topics[topic].0, index), to })
        };
        let polled = self.clients.partitions.iter().map(|it| (it.topic, it.index, leader_of(it)));
        let others = others.into_iter().flat_map(|to| [(RETRIED, 0, to), (OFFSETS, 0, to)]);
        self.operate(polled.chain(others).filter_map(command).collect())
    }

    fn ambush(&mut self, to: Node, time: Duration) -> io::Result<()> {
        let deadline = Instant::now() + self.slowed(time);
        let follows = |it: &PartitionImage| it.isr.contains(&id(to)) && it.leader != Some(id(to));
        while Instant::now() < deadline {
            if self.until(TICK, |run| run.cluster.view.polled().any(follows))? {
                self.move_leaders(|_| to, Some(to))?;
                self.until(TICK / 4, |_| false)?;
            }
        }
        Ok(())
    }

    fn set_min_isr(&mut self, min_isr: u8) -> io::Result<()> {
        let values = vec![("min.insync.replicas".to_owned(), min_isr.to_string())];
        let topic = self.cluster.view.topics.get(FLUSHED);
        let topic = topic.filter(|it| it.1[0].min_isr != u32::from(min_isr)).map(|it| it.0);
        self.cluster.counts.min_isr_changes += u64::from(topic.is_some());
        self.operate(topic.map(|topic| Command::Configure { topic, values }).into_iter().collect())
    }

    fn create_topics(&mut self, segment_bytes: u32) -> io::Result<()> {
        let create = |name: &str| {
            let partitions = self.clients.partitions.iter().filter(|it| it.topic == name);
            let own = [RETRIED, OFFSETS].iter().zip(&ORDERS).filter(|it| *it.0 == name);
            let replicas = partitions.map(|it| &it.replicas[..]).chain(own.map(|it| &it.1[..]));
            let replicas = replicas.map(|it| it.iter().copied().map(id).collect());
            let mut config = TopicConfig {
                min_isr: 2,
                retention_ms: None,
                segment_bytes,
                ..TopicConfig::default()
            };
            if name == FLUSHED {
                config.flush_messages = 1;
            }
            let placement = Placement::Assigned(replicas.collect());
            Command::CreateTopic { name: name.to_owned(), placement, config }
        };
        let commands = [STEADY, FLUSHED, RETRIED, OFFSETS].map(create).to_vec();
        let attempt = |run: &mut Self| run.operate(commands.clone());
        self.insist("the topics were not created", attempt, |run| {
            run.cluster.view.topics.len() == commands.len()
        })
    }

    /// Heals every fault and waits until every ISR is full, so that faults do not add up across
    /// episodes.
    fn recover(&mut self) -> io::Result<()> {
        self.cluster.network.heal();
        self.clients.are_producing = true;
        let revive = |run: &mut Self| {
            run.cluster.brokers().try_for_each(|broker| {
                run.cluster.pause(broker, false)?;
                run.cluster.start(broker)
            })
        };
        self.insist("the cluster did not recover", revive, |run| run.cluster.is_whole())
    }

    /// Makes each replica leader in turn and reads its whole log, which also reveals damage on
    /// followers. The producers keep running, so that new records fill the offsets of any lost
    /// ones.
    fn read_back(&mut self) -> io::Result<()> {
        for turn in 0..3 {
            for partition in &mut self.clients.partitions {
                partition.audited = Some(partition.replicas[turn]);
            }
            self.audit()?;
        }
        self.clients.are_producing = false;
        self.insist("a produce got no response", |_| Ok(()), |run| run.clients.are_idle())?;
        self.audit()
    }

    /// Reads up to the last record acknowledged so far, and one more if the producers are running.
    fn audit(&mut self) -> io::Result<()> {
        let more = u64::from(self.clients.are_producing);
        let end = |it: &Partition| {
            it.told.history.acknowledged().map(|record| record.0 + 1).max().unwrap_or(0) + more
        };
        let ends: Vec<u64> = self.clients.partitions.iter().map(end).collect();
        let is_read = |(it, end): (&Partition, &u64)| {
            it.audited.and_then(|broker| it.positions.get(&Reader::Auditor(broker))) >= Some(end)
        };
        self.insist(
            "the logs could not be written and read back",
            |run| {
                run.move_leaders(
                    |it| it.audited.unwrap_or_default(),
                    run.clients.partitions[0].audited,
                )
            },
            |run| run.clients.partitions.iter().zip(&ends).all(is_read),
        )
    }
}
