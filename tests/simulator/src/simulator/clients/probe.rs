//! Checks liveness: each partition must be served in time. At the end of a run each replica is made
//! leader in turn, so that its whole log can be read back.

use std::collections::BTreeSet;
use std::time::Duration;

use klog::types::ErrorCode;
use klog::wire::{self, ApiId};

use super::Place;
use super::client::{Client, Layout};
use super::member::partition_of;
use super::reads::{Fetch, Fetched, Wanted};
use super::records::{Draft, Seen};
use super::work::{Chore, Habits};
use crate::chaos::{Finding, Kind};
use crate::simulator::chance::Chance as _;

/// The key of a probe's records. No producer uses it.
const KEY: u8 = u8::MAX;

/// The result of one attempt. An error says why the probe must retry.
type Attempt<T = ()> = Result<T, String>;

/// A log's start, its high watermark, and its records.
type Whole = ((u64, u64), Vec<Seen>);

pub struct Probe {
    client: Client,
    place: Place,
    patience: Duration,
    /// When the probe last made progress.
    since: Duration,
    /// The partition's metadata as last received.
    layout: Option<Layout>,
}

fn silent(broker: u8) -> impl Fn() -> String {
    move || format!("broker {broker} does not respond")
}

impl Probe {
    pub fn new(client: Client, place: Place, patience: Duration) -> Self {
        let since = client.scene.host.now();
        Self { client, place, patience, since, layout: None }
    }

    /// Waits before the next attempt, or reports a stall if `patience` has run out.
    async fn bear(&mut self, class: &'static str, why: &str) -> Result<(), Finding> {
        let (scene, place) = (&self.client.scene, self.place);
        let waited = scene.host.now().saturating_sub(self.since);
        if waited < self.patience {
            let pause = (waited / 4).clamp(Duration::from_millis(10), Duration::from_millis(500));
            scene.host.sleep(pause).await;
            // Raise the timeout, because a slow response still shows liveness.
            self.client.habits.timeout_ms =
                Habits::PATIENT.timeout_ms + waited.as_millis() as u32 / 2;
            return Ok(());
        }
        let state = self.layout.as_ref().map_or(String::new(), |it| {
            let Layout { replicas, isr, elr, epoch, .. } = it;
            format!(" (leader epoch {epoch}, replicas {replicas:?}, ISR {isr:?}, ELR {elr:?})")
        });
        let text = format!("{place} has not recovered in {} s: {why}{state}", waited.as_secs());
        Err(scene.judge(|it| it.verdict.report(Kind::Stalled, class, &text)))
    }

    async fn look(&mut self, broker: u8) -> Attempt<Layout> {
        let mut layouts = self.client.look(broker).await.ok_or_else(silent(broker))?;
        let latest = self.client.scene.judge(|it| it.latest(self.place.topic));
        self.layout = layouts.remove(&self.place).filter(|it| it.incarnation == latest);
        self.layout.clone().ok_or_else(|| format!("broker {broker} has no metadata for it"))
    }

    // ---- While a part of the cluster is cut off ----

    /// Checks that a record can be written to the partition and read back. `core` lists the healthy
    /// brokers. The check is skipped if too few replicas are healthy, if no healthy replica is in
    /// the ISR or the ELR, or if the leader is in `excused`.
    pub async fn served_by(mut self, core: Vec<u8>, excused: Vec<u8>) -> Result<(), Finding> {
        while let Err(why) = self.try_core(&core, &excused).await {
            self.bear("not-served", &format!("with {core:?} healthy, {why}")).await?;
        }
        Ok(())
    }

    /// Like `served_by`, for a cluster on slow disks, where the write waits behind the followers'
    /// backlog. The deadline restarts whenever more of the backlog is committed. The backlog is
    /// finite, because the other clients pause.
    pub async fn served_after_backlog(mut self, all: Vec<u8>) -> Result<(), Finding> {
        let (mut seen, mut attempts) = (None, 0);
        while let Err(why) = self.try_core(&all, &[]).await {
            attempts += 1;
            if let Some(committed) = self.high_watermark().await {
                // Each attempt may have written a record itself, so only a larger rise of the high
                // watermark counts as progress.
                if seen.is_some_and(|before| committed > before + attempts) {
                    self.since = self.client.scene.host.now();
                    self.client.scene.note("probes behind a backlog");
                    seen = None;
                }
                seen.get_or_insert(committed);
            }
            self.bear("not-served", &format!("on slow disks, {why}")).await?;
        }
        Ok(())
    }

    async fn high_watermark(&mut self) -> Option<u64> {
        let layout = self.layout.clone().filter(|_| self.place.topic != Place::OFFSETS)?;
        self.client.list_offset(layout.leader?, (self.place, &layout), wire::LATEST_TIMESTAMP).await
    }

    async fn try_core(&mut self, core: &[u8], excused: &[u8]) -> Attempt {
        let (broker, work) = (self.client.rng.one_of(core), &self.client.scene.work);
        let min_isr = match work.topics.get(self.place.topic) {
            Some(_) if work.does(Chore::ChangeMinIsr) => 3,
            Some(topic) => topic.min_isr,
            None => work.offsets_min_isr(),
        };
        let layout = self.look(broker).await?;
        let healthy = |all: &[u8]| all.iter().filter(|it| core.contains(it)).count();
        // The partition may be unavailable in these cases. Only a member of the ISR or the ELR is
        // known to have every committed record, so one of them must be healthy.
        if healthy(&layout.replicas) < layout.replicas.len().min(min_isr.into())
            || healthy(&layout.isr) + healthy(&layout.elr) == 0
            || layout.leader.is_some_and(|it| excused.contains(&it))
        {
            self.client.scene.note("probes not judged");
            return Ok(());
        }
        let leader = layout.leader.ok_or("it has no leader")?;
        if let Some(offset) = self.write(leader).await? {
            let fetched = self.read(leader, &layout, offset).await?;
            let is_read = fetched.polled.next.is_some() || fetched.start > Some(offset);
            is_read
                .then_some(())
                .ok_or(format!("broker {leader} does not serve offset {offset}"))?;
        }
        self.client.scene.note("probes served");
        Ok(())
    }

    /// Writes a record with acks=all, and returns its offset. For `__consumer_offsets` it commits
    /// group offsets instead.
    async fn write(&mut self, leader: u8) -> Attempt<Option<u64>> {
        let (scene, place) = (self.client.scene.clone(), self.place);
        let refusal =
            |error: ErrorCode| format!("broker {leader} responds to a write with {error:?}");
        if place.topic == Place::OFFSETS {
            for group in 0..scene.work.groups.len() {
                if partition_of(group, scene.work.offsets_partitions) == place.partition {
                    let error =
                        self.client.audit(leader, group).await.ok_or_else(silent(leader))?;
                    (error == ErrorCode::None).then_some(()).ok_or_else(|| refusal(error))?;
                }
            }
            return Ok(None);
        }
        let draft = Draft { key: Some(KEY), bytes: Some(1), timestamp: scene.host.wall_ms() };
        let batch = self.client.batch(place, &[draft], 0, None);
        let outcome = self.client.produce(leader, &[(-1, vec![batch])]).await.pop();
        outcome.ok_or_else(silent(leader))?.1.map(Some).map_err(refusal)
    }

    /// Fetches from `offset`. An error response fails the attempt, unless the offset was deleted.
    async fn read(&mut self, leader: u8, layout: &Layout, offset: u64) -> Attempt<Fetched> {
        let (place, layout, max_bytes) = (self.place, layout.clone(), 1 << 20);
        let parts = vec![Wanted { place, layout, offset, max_bytes }];
        let fetch = Fetch {
            version: ApiId::Fetch.version(),
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes,
            parts,
        };
        let fetched = self.client.fetch(leader, &fetch).await.and_then(|mut it| it.pop());
        match fetched.ok_or_else(silent(leader))? {
            it if it.error == ErrorCode::None || it.start > Some(offset) => Ok(it),
            it => Err(format!(
                "broker {leader} responds to a fetch from {offset} with {:?}",
                it.error
            )),
        }
    }

    // ---- On the healed cluster ----

    /// Checks that all replicas are in sync, and that each of them can lead.
    pub async fn recovered(mut self) -> Result<(), Finding> {
        let mut read = BTreeSet::new();
        loop {
            match self.try_next(&read).await {
                Ok(None) => return Ok(()),
                Ok(Some(leader)) => {
                    read.insert(leader);
                    self.since = self.client.scene.host.now();
                }
                Err(why) => self.bear("not-recovered", &why).await?,
            }
        }
    }

    /// Picks a replica that is not in `read`, makes it the leader, and reads its log. Returns the
    /// replica's id, or `None` if all replicas have been read.
    async fn try_next(&mut self, read: &BTreeSet<u8>) -> Attempt<Option<u8>> {
        let any = self.client.any_broker();
        let mut leader = self.look(any).await?.leader.ok_or("it has no leader")?;
        let mut layout = self.look(leader).await?;
        if read.contains(&leader) {
            if layout.isr.len() < layout.replicas.len() {
                return Err("its ISR is not full".to_owned());
            }
            let Some(&next) = layout.replicas.iter().find(|it| !read.contains(it)) else {
                return Ok(None);
            };
            let moved = self.client.move_leader(next, (self.place, &layout.replicas), next).await;
            (leader, layout) = (next, self.look(next).await?);
            if layout.leader != Some(next) {
                return Err(format!("the election of broker {next} ends with {moved:?}"));
            }
        }
        if self.write(leader).await?.is_some() {
            self.read_back(leader, &layout).await?;
        }
        self.client.scene.note("replicas read back");
        Ok(Some(leader))
    }

    async fn read_back(&mut self, leader: u8, layout: &Layout) -> Attempt {
        let (scene, place) = (self.client.scene.clone(), self.place);
        let mut whole = self.read_whole(leader, layout).await?;
        if scene.work.topics[place.topic].keys.is_some() {
            // Read twice, because the log may have been compacted between two fetches.
            let again = self.read_whole(leader, layout).await?;
            // A cleaner with a small map needs many passes, and each of them is progress.
            if again.1.len() + 1 < whole.1.len() {
                self.since = scene.host.now();
            }
            if std::mem::replace(&mut whole, again) != whole {
                return Err(format!("the log of broker {leader} keeps changing"));
            }
            scene.judge(|it| it.ledger(place, layout.incarnation).whole(leader, whole.0, &whole.1));
        }
        // Resend each producer's last batch, to check that this replica detects the duplicate.
        let retries = scene.last_batches(place).into_iter().map(|it| (-1, vec![it]));
        self.client.produce(leader, &retries.collect::<Vec<_>>()).await;
        Ok(())
    }

    async fn read_whole(&mut self, leader: u8, layout: &Layout) -> Attempt<Whole> {
        let (mut start, mut offset, mut records) = (0, 0, Vec::new());
        loop {
            let fetched = self.read(leader, layout, offset).await?;
            start = fetched.start.unwrap_or(start);
            records.extend(fetched.polled.records);
            match fetched.polled.next.unwrap_or(start) {
                next if next > offset => offset = next,
                _ if fetched.high_watermark <= Some(offset) => {
                    return Ok(((start, offset), records));
                }
                _ => return Err(format!("broker {leader} does not serve offset {offset}")),
            }
        }
    }
}
