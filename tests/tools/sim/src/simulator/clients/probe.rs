//! Checks liveness: each partition must be served in time. At the end of a run each replica is made
//! leader in turn, so that its whole log can be read back.
//!
//! A probe retries until it succeeds, or until it has made no progress for its `patience`. The
//! *core* is the set of healthy brokers.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use klog::types::ErrorCode;
use klog::wire::{self, ApiId};

use super::Place;
use super::client::{Client, Layout};
use super::member::partition_of;
use super::producer::ProduceRequest;
use super::reads::{Fetch, Fetched, Wanted};
use super::records::{Draft, Seen};
use super::work::{Chore, Habits};
use crate::report::{Finding, Kind};
use crate::simulator::chance::Chance as _;

/// The key of a probe's records. No producer uses it.
const KEY: u8 = u8::MAX;

/// The result of one attempt. An error says why the probe must retry.
type Attempt<T = ()> = Result<T, String>;

/// A replica's log, as one pass of fetches has read it.
#[derive(PartialEq, Eq)]
struct WholeLog {
    /// The offsets from the log start to the high watermark.
    offsets: Range<u64>,
    records: Vec<Seen>,
}

pub struct Probe {
    client: Client,
    place: Place,
    patience: Duration,
    /// When the probe last made progress.
    since: Duration,
    /// The partition's metadata as last received.
    layout: Option<Layout>,
}

fn no_response(broker: u8) -> impl Fn() -> String {
    move || format!("broker {broker} does not respond")
}

impl Probe {
    pub fn new(client: Client, place: Place, patience: Duration) -> Self {
        let since = client.scene.host.now();
        Self { client, place, patience, since, layout: None }
    }

    /// Waits before the next attempt, or reports a stall if `patience` has run out.
    async fn back_off(&mut self, class: &'static str, why: &str) -> Result<(), Finding> {
        let scene = &self.client.scene;
        let waited = scene.host.now().saturating_sub(self.since);
        if waited < self.patience {
            let pause = (waited / 4).clamp(Duration::from_millis(10), Duration::from_millis(500));
            scene.host.sleep(pause).await;
            // Raise the timeout, because a slow response still shows liveness.
            self.client.habits.timeout_ms =
                Habits::PATIENT.timeout_ms + waited.as_millis() as u32 / 2;
            return Ok(());
        }

        let state = match &self.layout {
            Some(Layout { replicas, isr, elr, epoch, .. }) => {
                format!(" (leader epoch {epoch}, replicas {replicas:?}, ISR {isr:?}, ELR {elr:?})")
            }
            None => String::new(),
        };
        let place = self.place;
        let text = format!("{place} has not recovered in {} s: {why}{state}", waited.as_secs());
        Err(scene.judge(|judge| judge.verdict.report(Kind::Stalled, class, &text)))
    }

    /// Fetches this broker's metadata for the partition. It must be of the latest incarnation.
    async fn fetch_layout(&mut self, broker: u8) -> Attempt<Layout> {
        let mut layouts =
            self.client.fetch_metadata(broker).await.ok_or_else(no_response(broker))?;
        let latest = self.client.scene.judge(|judge| judge.latest_incarnation(self.place.topic));
        self.layout = layouts.remove(&self.place).filter(|layout| layout.incarnation == latest);
        self.layout.clone().ok_or_else(|| format!("broker {broker} has no metadata for it"))
    }

    // ---- While a part of the cluster is cut off ----

    /// Checks that a record can be written to the partition and read back. `core` lists the healthy
    /// brokers. The check is skipped if too few replicas are healthy, if no healthy replica is in
    /// the ISR or the ELR, or if the leader is in `exempt_leaders`.
    pub async fn served_by(
        mut self,
        core: Vec<u8>,
        exempt_leaders: Vec<u8>,
    ) -> Result<(), Finding> {
        while let Err(why) = self.try_core(&core, &exempt_leaders).await {
            self.back_off("not-served", &format!("with {core:?} healthy, {why}")).await?;
        }
        Ok(())
    }

    /// Like `served_by`, for a cluster on slow disks, where the write waits behind the followers'
    /// backlog. The deadline restarts whenever more of the backlog is committed. The backlog is
    /// finite, because the other clients pause.
    pub async fn served_after_backlog(mut self, brokers: Vec<u8>) -> Result<(), Finding> {
        // The high watermark against which progress is measured.
        let mut baseline = None;
        let mut attempts = 0;
        while let Err(why) = self.try_core(&brokers, &[]).await {
            attempts += 1;
            if let Some(committed) = self.high_watermark().await {
                // Each attempt may have written a record itself, so only a larger rise of the high
                // watermark counts as progress.
                if baseline.is_some_and(|before| committed > before + attempts) {
                    self.since = self.client.scene.host.now();
                    self.client.scene.note("probes behind a backlog");
                    baseline = None;
                }
                baseline.get_or_insert(committed);
            }
            self.back_off("not-served", &format!("on slow disks, {why}")).await?;
        }
        Ok(())
    }

    async fn high_watermark(&mut self) -> Option<u64> {
        if self.place.topic == Place::OFFSETS {
            return None;
        }
        let layout = self.layout.as_ref()?;
        self.client.list_offset(layout.leader?, self.place, layout, wire::LATEST_TIMESTAMP).await
    }

    /// Makes one attempt for [`Self::served_by`].
    async fn try_core(&mut self, core: &[u8], exempt_leaders: &[u8]) -> Attempt {
        let broker = self.client.rng.one_of(core);
        let work = &self.client.scene.work;

        // The only topic outside the workload is `__consumer_offsets`.
        let min_isr = match work.topics.get(self.place.topic) {
            // Assume the highest value that the operator ever sets.
            Some(_) if work.does(Chore::ChangeMinIsr) => 3,
            Some(topic) => topic.min_isr,
            None => work.offsets_min_isr(),
        };
        let layout = self.fetch_layout(broker).await?;

        let count_healthy =
            |brokers: &[u8]| brokers.iter().filter(|broker| core.contains(broker)).count();
        // The partition may be unavailable in these cases. Only a member of the ISR or the ELR is
        // known to have every committed record, so one of them must be healthy.
        if count_healthy(&layout.replicas) < layout.replicas.len().min(min_isr.into())
            || count_healthy(&layout.isr) + count_healthy(&layout.elr) == 0
            || layout.leader.is_some_and(|leader| exempt_leaders.contains(&leader))
        {
            self.client.scene.note("probes not judged");
            return Ok(());
        }

        let leader = layout.leader.ok_or("it has no leader")?;
        if let Some(offset) = self.write(leader).await? {
            let fetched = self.read(leader, &layout, offset).await?;
            // The fetch has returned a batch, or the log start has passed the record meanwhile.
            let is_read_or_deleted = fetched.polled.next.is_some() || fetched.start > Some(offset);
            if !is_read_or_deleted {
                return Err(format!("broker {leader} does not serve offset {offset}"));
            }
        }
        self.client.scene.note("probes served");
        Ok(())
    }

    /// Writes a record with acks=all, and returns its offset. For `__consumer_offsets` it commits
    /// group offsets instead.
    async fn write(&mut self, leader: u8) -> Attempt<Option<u64>> {
        let scene = self.client.scene.clone();
        let refusal =
            |error: ErrorCode| format!("broker {leader} responds to a write with {error:?}");

        if self.place.topic == Place::OFFSETS {
            for group in 0..scene.work.groups.len() {
                if partition_of(group, scene.work.offsets_partitions) != self.place.partition {
                    continue;
                }
                let error =
                    self.client.audit(leader, group).await.ok_or_else(no_response(leader))?;
                if error != ErrorCode::None {
                    return Err(refusal(error));
                }
            }
            return Ok(None);
        }

        let draft = Draft { key: Some(KEY), bytes: Some(1), timestamp: scene.host.wall_ms() };
        let batch = self.client.build_batch(self.place, &[draft], 0, None);
        let mut outcomes = self.client.produce(leader, &[ProduceRequest::single(batch)]).await;
        let (_, outcome) = outcomes.pop().ok_or_else(no_response(leader))?;
        outcome.map(Some).map_err(refusal)
    }

    /// Fetches from `offset`. An error response fails the attempt, unless the offset was deleted.
    async fn read(&mut self, leader: u8, layout: &Layout, offset: u64) -> Attempt<Fetched> {
        let max_bytes = 1 << 20;
        let fetch = Fetch {
            version: ApiId::Fetch.version(),
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes,
            parts: vec![Wanted { place: self.place, layout: layout.clone(), offset, max_bytes }],
            uses_session: false,
        };
        let mut results = self.client.fetch(leader, &fetch).await.unwrap_or_default();
        let fetched = results.pop().ok_or_else(no_response(leader))?;

        let error = fetched.error;
        let is_deleted = fetched.start > Some(offset);
        if error != ErrorCode::None && !is_deleted {
            return Err(format!(
                "broker {leader} responds to a fetch from {offset} with {error:?}"
            ));
        }
        Ok(fetched)
    }

    // ---- On the healed cluster ----

    /// Checks that all replicas are in sync, and that each of them can lead.
    pub async fn recovered(mut self) -> Result<(), Finding> {
        let mut checked = BTreeSet::new();
        loop {
            match self.try_next(&checked).await {
                Ok(None) => return Ok(()),
                Ok(Some(leader)) => {
                    checked.insert(leader);
                    self.since = self.client.scene.host.now();
                }
                Err(why) => self.back_off("not-recovered", &why).await?,
            }
        }
    }

    /// Picks a replica that is not in `checked`, makes it the leader, and reads its log. Returns
    /// the replica's id, or `None` if all replicas have been read.
    async fn try_next(&mut self, checked: &BTreeSet<u8>) -> Attempt<Option<u8>> {
        let bootstrap = self.client.any_broker();
        let mut leader = self.fetch_layout(bootstrap).await?.leader.ok_or("it has no leader")?;
        let mut layout = self.fetch_layout(leader).await?;

        // The current leader is read first. After that, the leadership moves to the next replica.
        if checked.contains(&leader) {
            if layout.isr.len() < layout.replicas.len() {
                return Err("its ISR is not full".to_owned());
            }
            let Some(&next) = layout.replicas.iter().find(|replica| !checked.contains(replica))
            else {
                return Ok(None);
            };

            let moved = self.client.move_leader(next, self.place, &layout.replicas, next).await;
            leader = next;
            layout = self.fetch_layout(next).await?;
            if layout.leader != Some(next) {
                return Err(format!("the election of broker {next} ends with {moved:?}"));
            }
        }

        // `__consumer_offsets` is not read back, because its write already checks the offsets.
        if self.write(leader).await?.is_some() {
            self.read_back(leader, &layout).await?;
        }
        self.client.scene.note("replicas read back");
        Ok(Some(leader))
    }

    /// Reads the leader's whole log, so that the judge sees every record in it.
    async fn read_back(&mut self, leader: u8, layout: &Layout) -> Attempt {
        let scene = self.client.scene.clone();
        let place = self.place;
        let log = self.read_whole(leader, layout).await?;

        let is_compacted = scene.work.topics[place.topic].keys.is_some();
        if is_compacted {
            // Read twice, because the log may have been compacted between two fetches.
            let again = self.read_whole(leader, layout).await?;
            // A cleaner with a small map needs many passes, and each of them is progress.
            if again.records.len() + 1 < log.records.len() {
                self.since = scene.host.now();
            }
            if again != log {
                return Err(format!("the log of broker {leader} keeps changing"));
            }
            scene.judge(|judge| {
                // The log must have the last record that clients know of each key.
                let mut ledger = judge.ledger(place, layout.incarnation);
                ledger.check_last_values(leader, log.offsets, &log.records);
            });
        }

        // Resend each producer's last batch, to check that this replica detects the duplicate.
        let last_batches = scene.last_batches(place);
        let retries: Vec<_> = last_batches.into_iter().map(ProduceRequest::single).collect();
        self.client.produce(leader, &retries).await;
        Ok(())
    }

    async fn read_whole(&mut self, leader: u8, layout: &Layout) -> Attempt<WholeLog> {
        let mut start = 0;
        let mut offset = 0;
        let mut records = Vec::new();
        loop {
            let fetched = self.read(leader, layout, offset).await?;
            start = fetched.start.unwrap_or(start);
            records.extend(fetched.polled.records);

            // A fetch from a deleted offset returns no batch, so continue at the log start.
            let next = fetched.polled.next.unwrap_or(start);
            if next > offset {
                offset = next;
            } else if fetched.high_watermark <= Some(offset) {
                return Ok(WholeLog { offsets: start..offset, records });
            } else {
                return Err(format!("broker {leader} does not serve offset {offset}"));
            }
        }
    }
}
