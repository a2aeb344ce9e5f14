//! Injects a failure: selects the brokers that it hits, applies it, and later undoes it.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use klog::replica::io::BrokerState;
use klog::server::metadata::Command;
use klog::witness::PartitionId;

use super::cluster::{Cluster, id};
use crate::simulator::chance::{MS, Nanos};
use crate::simulator::clients::Clients;
use crate::simulator::disk::Fuse;
use crate::simulator::executor::{Fate, Place};
use crate::simulator::lock;
use crate::simulator::network::{CALLED, CALLER, Cut, Harm, Lane, Route, Side};
use crate::simulator::plan::{Call, Cue, Death, Failure, Links, Stop, Way, What, Who, millis};

/// How long a failure waits for its triggering event (`Cue`) before it begins or ends anyway.
const CUE_PATIENCE: Duration = Duration::from_secs(4);

/// Determines which partition is meant when a [`Who`] selects a leader or a follower.
#[derive(Clone, Copy, Default)]
pub struct Scene {
    /// An index into all partitions, modulo their number. It is used unless an event on a
    /// particular partition triggered the failure.
    partition: u8,
    cued: Option<(Place, PartitionId)>,
}

/// Waits for the start of a failure after `origin`. Returns the brokers that it hits and how long
/// it lasts, or `None` if the failures have ended by then.
pub async fn await_start(
    cluster: &Cluster,
    origin: Duration,
    failure: &Failure,
) -> Option<(Scene, Vec<Place>, Duration)> {
    let (host, heals_at) = (&cluster.host, cluster.state().heals_at);
    host.sleep_until(heals_at.min(origin + millis(failure.at_ms))).await;
    let scene = Scene { partition: failure.partition, cued: cluster.await_cue(failure.cue).await };
    if host.now() >= heals_at {
        return None;
    }
    let brokers = cluster.resolve(failure.who, scene);
    cluster.state().last_hit = brokers[0];
    Some((scene, brokers, millis(failure.for_ms).min(heals_at.saturating_sub(host.now()))))
}

/// Applies a failure of processes, links or disk calls, and undoes it after `time`.
pub async fn inflict(
    cluster: &Cluster,
    clients: &Clients,
    failure: Failure,
    (scene, brokers, time): (Scene, Vec<Place>, Duration),
) {
    let host = &cluster.host;
    let keeps_quorum = cluster.stage.has_quorum_disk || cluster.keeps_quorum_without(&brokers);
    let what = match failure.what {
        What::ReplaceDisk if !keeps_quorum => Stop::Kill.into(),
        what => what,
    };
    if let What::StepClock { ms: ahead @ 1.. } = what {
        clients.clock_is_ahead(millis(ahead.unsigned_abs()));
    }
    let blow = Blow { cluster, what, time };
    blow.note_kinds(&brokers);
    let lasts = async {
        host.sleep(time).await;
        cluster.await_cue(failure.last_cue).await;
    };
    let end = host.now() + time;
    if let What::Cut(links) = &blow.what {
        let cut = cluster.cut(&brokers, links, scene, &format!("for {}", seconds(time)));
        lasts.await;
        cluster.world.network().heal(cut);
    } else {
        if let Some(words) = blow.words() {
            cluster.note(format!("{}: {words}", names(&brokers)));
        }
        for broker in &brokers {
            blow.strike(*broker);
        }
        lasts.await;
        for broker in &brokers {
            blow.undo(*broker);
        }
    }
    if host.now() > end && !blow.keeps_down() && !matches!(blow.what, What::Lead | What::EndSession)
    {
        let began = (end.saturating_sub(time)).as_secs_f64();
        cluster.note(format!("the failure that began at {began:.3} s ends"));
    }
}

impl Cluster {
    /// Waits until a broker does what `cue` names. Returns that broker and the partition, or `None`
    /// on timeout.
    async fn await_cue(&self, cue: Option<Cue>) -> Option<(Place, PartitionId)> {
        let (last, next) = &self.cues[cue? as usize];
        let deadline = self.state().heals_at.min(self.host.now() + CUE_PATIENCE);
        self.host.until(deadline, next.notified()).await?;
        *lock(last)
    }

    /// Returns the brokers that `who` currently selects. There is always at least one.
    pub fn resolve(&self, who: Who, scene: Scene) -> Vec<Place> {
        let (metadata, count) = (self.state().metadata(), self.stage.brokers);
        let all: Vec<_> =
            metadata.topics().flat_map(|it| it.partition_ids().zip(&it.partitions)).collect();
        let cued = all.iter().find(|it| Some(it.0) == scene.cued.map(|it| it.1));
        let image = cued.or(all.get(usize::from(scene.partition) % all.len().max(1)));
        let image = image.map(|it| it.1.partition());
        let leader = image.and_then(|it| it.leader.or(it.last_leader));
        let replicas = image.iter().flat_map(|it| &it.replicas);
        let followers = replicas.filter(|it| Some(**it) != leader).map(|it| it.0 as Place);
        let mut followers: Vec<_> = followers.collect();
        let found = match who {
            Who::Broker(broker) => vec![broker],
            Who::Minority(first) => {
                (0..(count - 1) / 2).map(|n| (first - 1 + n) % count + 1).collect()
            }
            Who::All => self.brokers().collect(),
            Who::Leader => leader.iter().map(|it| it.0 as Place).collect(),
            Who::Follower(_) if followers.is_empty() => followers,
            Who::Follower(nth) => vec![followers.swap_remove(usize::from(nth) % followers.len())],
            Who::Followers => followers,
            Who::Controller => self.controller().into_iter().collect(),
            Who::Same => scene.cued.iter().map(|it| it.0).collect(),
        };
        if found.is_empty() { vec![self.state().last_hit] } else { found }
    }

    /// Whether at least half of the voters would still have the metadata log if these brokers lost
    /// it. With fewer, the quorum needs an operator and may lose metadata. During a change of
    /// voters this must hold for the voters before and after it.
    pub fn keeps_quorum_without(&self, brokers: &[Place]) -> bool {
        let observer = self.state().observer;
        let is_empty =
            |voter: &Place| brokers.contains(voter) || self.state().seat(*voter).is_empty_voter();
        let keeps = |observer: Option<Place>| {
            let voters = || self.brokers().filter(|broker| Some(*broker) != observer);
            voters().filter(is_empty).count() * 2 <= voters().count()
        };
        keeps(None) && keeps(observer)
    }

    /// Shuts these brokers down as an operator would, and restarts them after `work`.
    pub async fn without<T>(&self, brokers: &[Place], work: impl Future<Output = T>) -> T {
        self.note(format!("the operator stops {}", names(brokers)));
        self.holding(brokers, Stop::ShutDown, work).await
    }

    /// Stops these brokers, awaits `work` once they have exited, and then restarts them.
    pub async fn while_down<T>(
        &self,
        brokers: &[Place],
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

    async fn holding<T>(&self, brokers: &[Place], stop: Stop, work: impl Future<Output = T>) -> T {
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
    pub fn hold(&self, broker: Place, stop: Stop) {
        Blow { cluster: self, what: stop.into(), time: Duration::ZERO }.strike(broker);
    }

    pub fn release(&self, broker: Place) {
        self.state().seat(broker).holds -= 1;
        self.released.notify_waiters();
    }

    /// Cuts the links of these brokers, and returns the id with which to heal the cut.
    pub fn cut(&self, brokers: &[Place], links: &Links, scene: Scene, how_long: &str) -> u64 {
        let (mut peers, own) = (self.resolve(links.peers, scene), brokers.to_vec());
        peers.retain(|it| !own.contains(it));
        if peers.is_empty() {
            let is_everybody = own.len() == self.brokers().count();
            peers.extend(self.brokers().filter(|it| is_everybody || !own.contains(it)));
        }
        self.note(format!("{}: {} {how_long}", names(brokers), describe(links, &peers)));
        self.state().counts.link_faults += 1;
        let Links { lanes, way, harm, .. } = links.clone();
        let applies = move |route: Route, side: Side| {
            let is_peer = |place| place == 0 || peers.contains(&place);
            let calls = own.contains(&route.from) && is_peer(route.to);
            let is_called = own.contains(&route.to) && is_peer(route.from);
            lanes.contains(&route.lane())
                && match way {
                    Way::Both => calls || is_called,
                    Way::Sent => [calls, is_called][side],
                    Way::Received => [is_called, calls][side],
                    Way::Outgoing => calls,
                    Way::Incoming => is_called,
                    Way::ResponsesSent => is_called && side == CALLED,
                    Way::ResponsesReceived => calls && side != CALLER,
                }
        };
        self.world.network().cut(Cut { applies: Box::new(applies), harm })
    }
}

/// A failure that is applied to individual brokers.
struct Blow<'a> {
    cluster: &'a Cluster,
    what: What,
    time: Duration,
}

impl Blow<'_> {
    fn keeps_down(&self) -> bool {
        matches!(self.what, What::Die { at_call: None, .. } | What::ShutDown | What::ReplaceDisk)
    }

    /// Records the kinds of this failure, unless only the disk can tell whether it happens.
    fn note_kinds(&self, brokers: &[Place]) {
        if matches!(
            self.what,
            What::Die { at_call: Some(_), .. } | What::FailFlush { .. } | What::FillDisk { .. }
        ) {
            return;
        }
        let mut state = self.cluster.state();
        state.reach.tried.insert(self.what.kind());
        if brokers.len() == state.seats.len() {
            state.reach.tried.extend(self.what.total_kinds());
        }
        if self.what == What::ReplaceDisk && state.seats.iter().all(|seat| seat.holds > 0) {
            state.reach.tried.insert("reckless-replacement");
        }
    }

    fn strike(&self, broker: Place) {
        let (cluster, world) = (self.cluster, &self.cluster.world);
        let incarnation = cluster.state().incarnation(broker);
        let life = &incarnation.machine.life;
        cluster.state().seat(broker).holds += u32::from(self.keeps_down());
        match self.what {
            What::Die { how, at_call } => self.die(broker, how, at_call),
            What::ShutDown => incarnation.shut_down(),
            What::ReplaceDisk => {
                cluster.state().seat(broker).gets_new_disk = true;
                if !cluster.stage.has_quorum_disk {
                    cluster.state().seat(broker).loses_quorum_log();
                }
                self.die(broker, Death::Kill, None);
            }
            What::FillDisk { room } => world.disk(broker).room = Some(room.into()),
            What::FailFlush { after, drops_pages } => {
                let mut disk = world.disk(broker);
                (disk.good_flushes, disk.drops_pages) = (Some(after), drops_pages);
            }
            What::SlowFlushes { ms } => {
                let until = (world.now() + self.time).as_nanos() as Nanos;
                world.disk(broker).slow_flushes.push((MS * u64::from(ms), until));
            }
            What::Pause => {
                cluster.state().counts.pauses += u64::from(!life.is_over());
                world.executor.pause(life, true);
            }
            What::StallThreads { ms } => life.stall.store(MS * u64::from(ms), Relaxed),
            What::StepClock { ms } => {
                world.clock_errors[usize::from(broker)].store(ms.into(), Relaxed);
            }
            What::EndSession => {
                let image = cluster.state().metadata().brokers().get(&id(broker)).copied();
                let image = image.filter(|it| it.state != BrokerState::Fenced);
                let fence = image.map(|it| Command::Fence { broker: id(broker), epoch: it.epoch });
                cluster.propose(fence.into_iter().collect());
            }
            What::Lead => {
                let (metadata, to) = (cluster.state().metadata(), id(broker));
                let all = metadata.topics().flat_map(|it| it.partition_ids().zip(&it.partitions));
                let moved = all.filter(|(_, it)| {
                    it.partition().replicas.contains(&to) && it.partition().leader != Some(to)
                });
                cluster
                    .propose(moved.map(|it| Command::MoveLeader { partition: it.0, to }).collect());
            }
            What::Cut(_)
            | What::Tamper { .. }
            | What::ChangeVoters
            | What::LoseMajority
            | What::MoveVoters => {
                unreachable!("it is no blow")
            }
        }
    }

    fn die(&self, broker: Place, how: Death, at_call: Option<Call>) {
        let (cluster, world) = (self.cluster, &self.cluster.world);
        let incarnation = cluster.state().incarnation(broker);
        let fate = if how == Death::Kill { Fate::Crash } else { Fate::PowerLoss };
        world.disk(broker).makes_holes |= how == Death::PowerLossWithHoles;
        if let Some(Call { after, skips_appends }) = at_call {
            world.disk(broker).fuse = Some(Fuse { calls: after, skips_appends, fate });
        } else if !incarnation.machine.life.is_over() {
            world.end(&incarnation.machine, fate);
        } else if fate == Fate::PowerLoss {
            cluster.note(format!("b{broker} loses power while it is down"));
            cluster.lose_power_while_down(broker);
        }
    }

    fn undo(&self, broker: Place) {
        let (world, incarnation) = (&self.cluster.world, self.cluster.state().incarnation(broker));
        if self.keeps_down() {
            self.cluster.release(broker);
        }
        let mut disk = world.disk(broker);
        match self.what {
            What::Die { at_call: Some(_), .. } => disk.fuse = None,
            What::FillDisk { .. } => disk.room = None,
            What::FailFlush { .. } => disk.good_flushes = None,
            What::SlowFlushes { ms } => disk.speed_up(MS * u64::from(ms)),
            What::Pause => world.executor.pause(&incarnation.machine.life, false),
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
            What::Pause => format!("is paused for {time}"),
            What::StallThreads { ms } => format!("its threads stall for up to {ms} ms, for {time}"),
            What::StepClock { ms } => format!("its wall clock is off by {ms:+} ms for {time}"),
            What::EndSession => "its session expires".to_owned(),
            What::Lead => "the operator asks to make it the leader".to_owned(),
            _ => return None,
        })
    }
}

fn describe(links: &Links, peers: &[Place]) -> String {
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
    let harm = match links.harm {
        Harm::Hold => "held".to_owned(),
        Harm::Drop => "dropped".to_owned(),
        Harm::Refuse => "refused".to_owned(),
        Harm::Delay(ms) => format!("up to {ms} ms late"),
        Harm::Loss(one_in) => format!("losing one packet in {one_in}"),
    };
    match (links.peers, &links.lanes[..]) {
        (Who::All, _) | (_, [Lane::Clients]) => format!("{what} are {harm}"),
        _ => format!("{what} ({}) are {harm}", names(peers)),
    }
}

pub fn names(brokers: &[Place]) -> String {
    brokers.iter().map(|it| format!("b{it}")).collect::<Vec<_>>().join(", ")
}

fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}
