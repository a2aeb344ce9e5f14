//! Injects a failure: selects the brokers that it hits, applies it, and later undoes it.
//!
//! The supervisor restarts a broker that has exited, unless a failure *holds* it down. `heals_at`
//! is the time by which every failure ends.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use klog::replica::io::BrokerState;
use klog::server::metadata::Command;

use super::cluster::{Cluster, Trigger, id};
use crate::simulator::chance::{MS, Nanos};
use crate::simulator::clients::Clients;
use crate::simulator::disk::Fuse;
use crate::simulator::executor::{MachineId, Termination};
use crate::simulator::lock;
use crate::simulator::network::{CALLED, CALLER, Cut, CutEffect, Lane, Route, Side};
use crate::simulator::plan::{Call, Cue, Death, Failure, Links, Stop, Way, What, Who, millis};

/// How long a failure waits for its triggering event (`Cue`) before it begins or ends anyway.
const CUE_PATIENCE: Duration = Duration::from_secs(4);

/// Determines which partition is meant when a [`Who`] selects a leader or a follower.
#[derive(Clone, Copy, Default)]
pub struct Focus {
    /// An index into all partitions, modulo their number. It is used unless an event on a
    /// particular partition triggered the failure.
    partition: u8,
    trigger: Option<Trigger>,
}

/// A failure whose time has come.
pub struct Start {
    focus: Focus,
    /// The brokers that it hits. There is at least one.
    pub brokers: Vec<MachineId>,
    /// How long it lasts.
    pub time: Duration,
}

/// Waits for the start of a failure after `origin`. Returns `None` if the period of failures has
/// ended by then.
pub async fn await_start(cluster: &Cluster, origin: Duration, failure: &Failure) -> Option<Start> {
    let host = &cluster.host;
    let heals_at = cluster.state().heals_at;
    host.sleep_until(heals_at.min(origin + millis(failure.at_ms))).await;
    let trigger = cluster.await_cue(failure.cue).await;
    if host.now() >= heals_at {
        return None;
    }

    let focus = Focus { partition: failure.partition, trigger };
    let brokers = cluster.resolve(failure.who, focus);
    cluster.state().last_hit = brokers[0];
    let time = millis(failure.for_ms).min(heals_at.saturating_sub(host.now()));
    Some(Start { focus, brokers, time })
}

/// Applies a failure of processes, links or disk calls, and undoes it when its time is over.
pub async fn inflict(cluster: &Cluster, clients: &Clients, failure: Failure, start: Start) {
    let Start { focus, brokers, time } = start;
    let host = &cluster.host;

    // Disks are not replaced if that would take the metadata log from too many voters. The brokers
    // are then only killed. A replacement spares a metadata log that has a disk of its own.
    let keeps_quorum = cluster.stage.has_quorum_disk || cluster.keeps_quorum_without(&brokers);
    let what = match failure.what {
        What::ReplaceDisk if !keeps_quorum => Stop::Kill.into(),
        what => what,
    };
    // A clock that is ahead makes retention delete early, which the clients must not report.
    if let What::StepClock { ms: ahead @ 1.. } = what {
        clients.clock_is_ahead(millis(ahead.unsigned_abs()));
    }

    // `await_end` does not begin to sleep until it is awaited, after the failure is applied.
    let injection = Injection { cluster, what, began: cluster.world.now(), time };
    injection.note_kinds(&brokers);
    let await_end = async {
        host.sleep(time).await;
        cluster.await_cue(failure.last_cue).await;
    };
    let end = host.now() + time;

    if let What::Cut(links) = &injection.what {
        let cut = cluster.cut(&brokers, links, focus, &format!("for {}", seconds(time)));
        await_end.await;
        cluster.world.network().heal(cut);
    } else {
        if let Some(words) = injection.words() {
            cluster.note(format!("{}: {words}", names(&brokers)));
        }
        for broker in &brokers {
            injection.strike(*broker);
        }
        await_end.await;
        for broker in &brokers {
            injection.undo(*broker);
        }
    }

    // The timeline shows the planned end, so add a line if waiting for a cue has put it off. A
    // broker that was kept down gets a line when it starts.
    let is_instant = matches!(injection.what, What::Lead | What::EndSession);
    if host.now() > end && !injection.keeps_down() && !is_instant {
        let began = end.saturating_sub(time).as_secs_f64();
        cluster.note(format!("the failure that began at {began:.3} s ends"));
    }
}

/// The replicas of one partition.
#[derive(Default)]
struct Roles {
    /// The leader, or the last one if there is none.
    leader: Option<MachineId>,
    followers: Vec<MachineId>,
}

impl Cluster {
    /// Waits until a broker does what `cue` names. Returns that broker and the partition, or `None`
    /// on timeout.
    async fn await_cue(&self, cue: Option<Cue>) -> Option<Trigger> {
        let watch = &self.cues[cue? as usize];
        let deadline = self.state().heals_at.min(self.host.now() + CUE_PATIENCE);
        self.host.until(deadline, watch.triggered.notified()).await?;
        *lock(&watch.last)
    }

    /// Returns the brokers that `who` currently selects. There is always at least one.
    pub fn resolve(&self, who: Who, focus: Focus) -> Vec<MachineId> {
        let Roles { leader, followers } = self.roles(focus);
        let found = match who {
            Who::Broker(broker) => vec![broker],
            Who::Minority(first) => {
                let count = self.stage.brokers;
                let minority = (count - 1) / 2;
                // Broker ids start at 1, and wrap around after the last.
                (0..minority).map(|step| (first - 1 + step) % count + 1).collect()
            }
            Who::All => self.brokers().collect(),
            Who::Leader => leader.into_iter().collect(),
            Who::Follower(_) if followers.is_empty() => Vec::new(),
            Who::Follower(nth) => vec![followers[usize::from(nth) % followers.len()]],
            Who::Followers => followers,
            Who::Controller => self.controller().into_iter().collect(),
            Who::Same => focus.trigger.iter().map(|trigger| trigger.broker).collect(),
        };
        if found.is_empty() { vec![self.state().last_hit] } else { found }
    }

    /// Looks up the replicas of the partition in focus in the newest metadata.
    fn roles(&self, focus: Focus) -> Roles {
        let metadata = self.state().metadata();
        let partitions: Vec<_> = metadata
            .topics()
            .flat_map(|topic| topic.partition_ids().zip(&topic.partitions))
            .collect();
        if partitions.is_empty() {
            return Roles::default();
        }

        let triggered = focus.trigger.and_then(|trigger| {
            partitions.iter().find(|(partition_id, _)| *partition_id == trigger.partition)
        });
        let planned = &partitions[usize::from(focus.partition) % partitions.len()];
        let (_, controller) = triggered.unwrap_or(planned);

        let image = controller.partition();
        let leader = image.leader.or(image.last_leader);
        let followers = image.replicas.iter().filter(|replica| Some(**replica) != leader);
        Roles {
            leader: leader.map(|id| id.0 as MachineId),
            followers: followers.map(|id| id.0 as MachineId).collect(),
        }
    }

    /// Whether at least half of the voters would still have the metadata log if these brokers lost
    /// it. With fewer, the quorum needs an operator and may lose metadata. During a change of
    /// voters this must hold for the voters before and after it.
    pub fn keeps_quorum_without(&self, brokers: &[MachineId]) -> bool {
        let observer = self.state().observer;
        let is_empty = |voter: &MachineId| {
            brokers.contains(voter) || self.state().slot(*voter).is_empty_voter()
        };
        let keeps_quorum = |observer: Option<MachineId>| {
            let voters = || self.brokers().filter(|broker| Some(*broker) != observer);
            voters().filter(is_empty).count() * 2 <= voters().count()
        };
        keeps_quorum(None) && keeps_quorum(observer)
    }

    /// Shuts these brokers down as an operator would, and restarts them after `work`.
    pub async fn without<T>(&self, brokers: &[MachineId], work: impl Future<Output = T>) -> T {
        self.note(format!("the operator stops {}", names(brokers)));
        self.holding(brokers, Stop::ShutDown, work).await
    }

    /// Stops these brokers, awaits `work` once they have exited, and then restarts them.
    pub async fn while_down<T>(
        &self,
        brokers: &[MachineId],
        stop: Stop,
        work: impl Future<Output = T>,
    ) -> T {
        let when_down = async {
            for broker in brokers {
                self.await_exit(*broker).await;
            }
            work.await
        };
        self.holding(brokers, stop, when_down).await
    }

    /// Stops these brokers, and keeps them down during `work`. That may begin before they exit.
    async fn holding<T>(
        &self,
        brokers: &[MachineId],
        stop: Stop,
        work: impl Future<Output = T>,
    ) -> T {
        for broker in brokers {
            self.hold(*broker, stop);
        }
        let result = work.await;
        for broker in brokers {
            self.release(*broker);
        }
        result
    }

    /// Stops a broker, and keeps it down until [`Self::release`].
    pub fn hold(&self, broker: MachineId, stop: Stop) {
        let began = self.world.now();
        Injection { cluster: self, what: stop.into(), began, time: Duration::ZERO }.strike(broker);
    }

    pub fn release(&self, broker: MachineId) {
        self.state().slot(broker).holds -= 1;
        self.released.notify_waiters();
    }

    /// Cuts the links of these brokers, and returns the id with which to heal the cut.
    pub fn cut(&self, brokers: &[MachineId], links: &Links, focus: Focus, how_long: &str) -> u64 {
        let targets = brokers.to_vec();
        let mut peers = self.resolve(links.peers, focus);
        peers.retain(|peer| !targets.contains(peer));
        // If the plan selects no other broker, take all others. If all brokers are targets, cut
        // them off from each other.
        if peers.is_empty() {
            let is_everybody = targets.len() == self.brokers().count();
            peers.extend(self.brokers().filter(|peer| is_everybody || !targets.contains(peer)));
        }
        self.note(format!("{}: {} {how_long}", names(brokers), describe(links, &peers)));
        self.state().counts.link_faults += 1;

        let Links { lanes, way, effect, .. } = links.clone();
        let applies = move |route: Route, sender: Side| {
            // The clients' machine is always a peer, so only the lanes can spare it.
            let is_peer = |machine_id| machine_id == 0 || peers.contains(&machine_id);
            let is_outgoing = targets.contains(&route.from) && is_peer(route.to);
            let is_incoming = targets.contains(&route.to) && is_peer(route.from);
            let is_request = sender == CALLER;
            let is_response = sender == CALLED;

            let is_affected = match way {
                Way::Both => is_outgoing || is_incoming,
                Way::Sent => (is_outgoing && is_request) || (is_incoming && is_response),
                Way::Received => (is_incoming && is_request) || (is_outgoing && is_response),
                Way::Outgoing => is_outgoing,
                Way::Incoming => is_incoming,
                Way::ResponsesSent => is_incoming && is_response,
                Way::ResponsesReceived => is_outgoing && is_response,
            };
            is_affected && lanes.contains(&route.lane())
        };
        self.world.network().cut(Cut { applies: Box::new(applies), effect })
    }
}

/// A failure that is applied to individual brokers.
struct Injection<'a> {
    cluster: &'a Cluster,
    what: What,
    began: Duration,
    time: Duration,
}

impl Injection<'_> {
    /// Whether the failure holds its brokers down until it is undone.
    fn keeps_down(&self) -> bool {
        matches!(self.what, What::Die { at_call: None, .. } | What::ShutDown | What::ReplaceDisk)
    }

    /// Records the kinds of this failure, unless only the disk can tell whether it happens.
    fn note_kinds(&self, brokers: &[MachineId]) {
        if matches!(
            self.what,
            What::Die { at_call: Some(_), .. } | What::FailFlush { .. } | What::FillDisk { .. }
        ) {
            return;
        }

        let mut state = self.cluster.state();
        state.reach.tried.insert(self.what.kind());
        if brokers.len() == state.slots.len() {
            state.reach.tried.extend(self.what.total_kinds());
        }
        if self.what == What::ReplaceDisk && state.slots.iter().all(|slot| slot.holds > 0) {
            state.reach.tried.insert("reckless-replacement");
        }
    }

    /// Applies the failure to one broker.
    fn strike(&self, broker: MachineId) {
        let cluster = self.cluster;
        let world = &cluster.world;
        let incarnation = cluster.state().incarnation(broker);
        let life = &incarnation.machine.life;
        if self.keeps_down() {
            cluster.state().slot(broker).holds += 1;
        }

        match self.what {
            What::Die { how, at_call } => self.die(broker, how, at_call),
            What::ShutDown => incarnation.shut_down(),
            What::ReplaceDisk => {
                cluster.state().slot(broker).gets_new_disk = true;
                if !cluster.stage.has_quorum_disk {
                    cluster.state().slot(broker).loses_quorum_log();
                }
                self.die(broker, Death::Kill, None);
            }
            What::FillDisk { room } => world.disk(broker).room = Some(room.into()),
            What::FailFlush { after, drops_pages } => {
                let mut disk = world.disk(broker);
                disk.good_flushes = Some(after);
                disk.drops_pages = drops_pages;
            }
            What::Hang(disks) => cluster.begin_hang(broker, disks),
            What::SlowFlushes { ms } => {
                let until = (world.now() + self.time).as_nanos() as Nanos;
                cluster.begin_slow_flushes(broker, ms, until);
            }
            What::Pause => {
                if !life.is_over() {
                    cluster.state().counts.pauses += 1;
                }
                world.executor.pause(life, true);
            }
            What::StallThreads { ms } => life.stall.store(MS * u64::from(ms), Relaxed),
            What::StepClock { ms } => {
                world.clock_errors[usize::from(broker)].store(ms.into(), Relaxed);
            }
            What::EndSession => self.end_session(broker),
            What::Lead => self.make_leader(broker),
            What::Cut(_)
            | What::Tamper { .. }
            | What::ChangeVoters
            | What::LoseMajority
            | What::MoveVoters => {
                unreachable!("it is no blow")
            }
        }
    }

    /// Proposes to fence the broker, if it is registered and not fenced already.
    fn end_session(&self, broker: MachineId) {
        let registration = self.cluster.state().metadata().brokers().get(&id(broker)).copied();
        let mut commands = Vec::new();
        if let Some(registration) = registration
            && registration.state != BrokerState::Fenced
        {
            commands.push(Command::Fence { broker: id(broker), epoch: registration.epoch });
        }
        self.cluster.propose(commands);
    }

    /// Proposes the broker as the leader of each partition that it replicates and does not lead.
    fn make_leader(&self, broker: MachineId) {
        let metadata = self.cluster.state().metadata();
        let to = id(broker);
        let mut commands = Vec::new();
        for topic in metadata.topics() {
            for (partition, controller) in topic.partition_ids().zip(&topic.partitions) {
                let image = controller.partition();
                if image.replicas.contains(&to) && image.leader != Some(to) {
                    commands.push(Command::MoveLeader { partition, to });
                }
            }
        }
        self.cluster.propose(commands);
    }

    /// Ends the broker's process now, or lets its disk end it in the middle of a later call.
    fn die(&self, broker: MachineId, how: Death, at_call: Option<Call>) {
        let cluster = self.cluster;
        let world = &cluster.world;
        let incarnation = cluster.state().incarnation(broker);
        let termination =
            if how == Death::Kill { Termination::Crash } else { Termination::PowerLoss };
        if how == Death::PowerLossWithHoles {
            world.disk(broker).makes_holes = true;
        }

        if let Some(Call { after, skips_appends }) = at_call {
            world.disk(broker).fuse = Some(Fuse { calls: after, skips_appends, termination });
        } else if !incarnation.machine.life.is_over() {
            world.end(&incarnation.machine, termination);
        } else if termination == Termination::PowerLoss {
            cluster.note(format!("b{broker} loses power while it is down"));
            cluster.lose_power_while_down(broker);
        }
    }

    fn undo(&self, broker: MachineId) {
        let world = &self.cluster.world;
        let incarnation = self.cluster.state().incarnation(broker);
        if self.keeps_down() {
            self.cluster.release(broker);
        }

        match self.what {
            What::Die { at_call: Some(_), .. } => world.disk(broker).fuse = None,
            What::FillDisk { .. } => world.disk(broker).room = None,
            What::FailFlush { .. } => world.disk(broker).good_flushes = None,
            What::Hang(_) => self.cluster.end_hang(broker),
            What::SlowFlushes { ms } => self.cluster.end_slow_flushes(broker, ms),
            What::Pause => {
                self.cluster.state().slot(broker).excuses.postpone(self.began..world.now());
                world.executor.pause(&incarnation.machine.life, false);
            }
            What::StallThreads { .. } => incarnation.machine.life.stall.store(0, Relaxed),
            What::StepClock { .. } => world.clock_errors[usize::from(broker)].store(0, Relaxed),
            _ => {}
        }
    }

    /// Describes the failure for the run's timeline. Returns `None` if the supervisor or `cut`
    /// describes it.
    fn words(&self) -> Option<String> {
        let time = seconds(self.time);
        Some(match self.what {
            What::Die { at_call: Some(Call { after, skips_appends }), .. } => {
                let calls = if skips_appends { "non-append disk calls" } else { "writes" };
                format!("will die after {after} {calls}, if they come within {time}")
            }
            What::ShutDown => "is told to shut down".to_owned(),
            What::FillDisk { room } => format!("its disk has room for {room} bytes, for {time}"),
            What::FailFlush { after, drops_pages } => {
                let dropping = if drops_pages { ", and drop its pages" } else { "" };
                format!("a flush will fail after {after} good ones{dropping}")
            }
            What::SlowFlushes { ms } => format!("a flush takes up to {ms} ms, for {time}"),
            What::Hang(disks) => format!("{}, for {time}", disks.words()),
            What::Pause => format!("is paused for {time}"),
            What::StallThreads { ms } => format!("its threads stall for up to {ms} ms, for {time}"),
            What::StepClock { ms } => format!("its wall clock is off by {ms:+} ms for {time}"),
            What::EndSession => "its session expires".to_owned(),
            What::Lead => "the operator asks to make it the leader".to_owned(),
            _ => return None,
        })
    }
}

fn describe(links: &Links, peers: &[MachineId]) -> String {
    let lanes = links.lanes.iter().map(|lane| match lane {
        Lane::Quorum => "quorum",
        Lane::Brokers => "replication",
        Lane::Clients => "client",
    });
    let lanes = lanes.collect::<Vec<_>>().join("+");

    let what = match links.way {
        Way::Both => format!("{lanes} connections"),
        Way::Sent => format!("{lanes} bytes that it sends"),
        Way::Received => format!("{lanes} bytes sent to it"),
        Way::Outgoing => format!("outgoing {lanes} connections"),
        Way::Incoming => format!("incoming {lanes} connections"),
        Way::ResponsesSent => format!("{lanes} responses that it sends"),
        Way::ResponsesReceived => format!("{lanes} responses sent to it"),
    };
    let effect = match links.effect {
        CutEffect::Hold => "held".to_owned(),
        CutEffect::Drop => "dropped".to_owned(),
        CutEffect::Refuse => "refused".to_owned(),
        CutEffect::Delay(ms) => format!("up to {ms} ms late"),
        CutEffect::Loss(one_in) => format!("losing one packet in {one_in}"),
    };

    match (links.peers, &links.lanes[..]) {
        (Who::All, _) | (_, [Lane::Clients]) => format!("{what} are {effect}"),
        _ => format!("{what} ({}) are {effect}", names(peers)),
    }
}

pub fn names(brokers: &[MachineId]) -> String {
    brokers.iter().map(|broker| format!("b{broker}")).collect::<Vec<_>>().join(", ")
}

fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}
