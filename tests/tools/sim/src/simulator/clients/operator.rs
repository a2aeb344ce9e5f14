//! The operator. Each kind of admin operation (`Chore`) runs in its own task, and is
//! logged for the run's timeline.
//!
//! A method returns `None` if it gives up, and the next round then starts afresh.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use klog::types::ErrorCode;
use klog::wire::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicId};

use super::Place;
use super::client::{Client, Layout, Layouts};
use super::work::Chore;
use crate::simulator::chance::Chance as _;

pub struct Operator {
    client: Client,
    /// The target replicas of the reassignments that are not yet known to be complete.
    targets: BTreeMap<Place, Vec<u8>>,
}

impl Operator {
    pub async fn run(client: Client, chore: Chore) {
        let mut operator = Self { client, targets: BTreeMap::new() };
        while operator.client.pause().await {
            let scene = &operator.client.scene;
            // The operator rests while a probe checks that the cluster serves in time.
            if scene.probed_for().is_none() && scene.has_chores.load(Ordering::SeqCst) {
                operator.round(chore).await;
            }
        }
    }

    /// Does the chore once, for a random partition or its topic.
    async fn round(&mut self, chore: Chore) -> Option<()> {
        let place = self.choose_place(chore)?;
        if matches!(chore, Chore::DeleteRecords | Chore::Trim) {
            return self.delete_records(place, chore).await;
        }

        let broker = self.client.any_broker();
        let layouts = self.client.fetch_metadata(broker).await?;
        self.count_completed_reassignments(&layouts);

        let layout = layouts.get(&place)?;
        match chore {
            Chore::MoveLeader => self.move_leader(broker, place, layout).await,
            Chore::ChangeMinIsr => self.change_min_isr(broker, place.topic).await,
            Chore::Recreate => self.recreate(place.topic, layout).await,
            _ => self.reassign(broker, place, layout, chore == Chore::Cancel).await,
        }
    }

    /// Picks one of the partitions that this chore may touch, if there is any.
    fn choose_place(&mut self, chore: Chore) -> Option<Place> {
        let scene = &self.client.scene;
        let mut places = match chore {
            Chore::Reassign | Chore::Cancel | Chore::MoveLeader => scene.all_places(),
            Chore::DeleteRecords | Chore::Trim | Chore::ChangeMinIsr | Chore::Recreate => {
                scene.places.clone()
            }
        };
        if chore == Chore::Recreate {
            places.retain(|place| place.topic > 0);
        }
        places.get(self.client.rng.below(places.len())).copied()
    }

    /// Counts and forgets the reassignments that have reached their target replicas.
    fn count_completed_reassignments(&mut self, layouts: &Layouts) {
        self.targets.retain(|place, target| {
            let is_complete = layouts.get(place).is_some_and(|layout| layout.replicas == *target);
            if is_complete {
                self.client.scene.note("reassignments completed");
            }
            !is_complete
        });
    }

    /// Adds a line to the run's timeline.
    fn say(&self, line: &str) {
        self.client.scene.host.say(line);
    }

    /// Counts an operation if it succeeded, and returns `None` otherwise.
    fn count_success(&self, error: ErrorCode, what: &'static str) -> Option<()> {
        if error != ErrorCode::None {
            return None;
        }
        self.client.scene.note(what);
        Some(())
    }

    /// Deletes the records below a random offset, which may even be beyond the end of the log.
    async fn delete_records(&mut self, place: Place, chore: Chore) -> Option<()> {
        let broker = self.client.route(place).await?;
        let before = self.client.fetch_metadata(broker).await?.remove(&place)?;
        let start = self.client.list_offset(broker, place, &before, EARLIEST_TIMESTAMP).await?;
        let end = self.client.list_offset(broker, place, &before, LATEST_TIMESTAMP).await?;

        let rng = &mut self.client.rng;
        // A trim deletes only a few of the oldest records. Otherwise the arms ask for the high
        // watermark (`None`), an offset at or beyond the end, one just before the end, or any in
        // the log. `size(n)` draws a number below 2^n, and favours small ones.
        let to = match rng.below(12) {
            _ if chore == Chore::Trim => Some(start + rng.size(4) as u64),
            0 => None,
            1 => Some(end + rng.size(4) as u64),
            2..7 => Some(end.saturating_sub(rng.size(5) as u64)),
            _ => Some(start + rng.below(end.saturating_sub(start) as usize + 1) as u64),
        };

        let upto = match to {
            Some(to) => format!("offset {to}"),
            None => "the high watermark".to_owned(),
        };
        self.say(&format!("asks broker {broker} to delete the records of {place} below {upto}"));
        let (error, low) = self.client.delete_records(broker, place, to).await?;
        self.count_success(error, "deletions acknowledged")?;

        // From now on the judge can require that the log start never falls below `low`. `low` is
        // `None` if the response may be about another incarnation.
        let low = low?;
        let after = self.client.fetch_metadata(broker).await?.remove(&place)?;
        let is_same_leadership =
            after.incarnation == before.incarnation && after.epoch == before.epoch;
        if is_same_leadership {
            self.client.scene.judge(|judge| {
                judge.ledger(place, after.incarnation).record_deletion(after.epoch, low);
            });
        }
        Some(())
    }

    /// Moves a partition to random replicas. If `cancels` is set, cancels that soon afterwards.
    async fn reassign(
        &mut self,
        broker: u8,
        place: Place,
        layout: &Layout,
        cancels: bool,
    ) -> Option<()> {
        let client = &mut self.client;
        let count = if client.rng.ratio(1, 2) {
            layout.replicas.len().min(3) as u8
        } else {
            client.rng.between(2, client.scene.brokers.len() as u64) as u8
        };
        let to = client.any_brokers(count);

        self.say(&format!("asks to reassign {place} from {:?} to {to:?}", layout.replicas));
        let error = self.client.reassign(broker, place, Some(&to)).await?;
        self.count_success(error, "reassignments")?;

        if cancels {
            let mean_ms = self.client.rng.one_of(&[1, 20, 500]);
            self.client.scene.host.sleep(self.client.rng.pause(mean_ms)).await;
            self.say(&format!("asks to cancel the reassignment of {place}"));
            let error = self.client.reassign(broker, place, None).await?;
            return self.count_success(error, "reassignments cancelled");
        }

        let adds_replica = to.iter().any(|replica| !layout.replicas.contains(replica));
        if adds_replica {
            self.targets.insert(place, to);
        }
        Some(())
    }

    async fn move_leader(&mut self, broker: u8, place: Place, layout: &Layout) -> Option<()> {
        let mut followers = layout.replicas.clone();
        followers.retain(|replica| Some(*replica) != layout.leader);
        let to = *followers.get(self.client.rng.below(followers.len()))?;

        self.say(&format!("asks to make broker {to} the leader of {place}"));
        let error = self.client.move_leader(broker, place, &layout.replicas, to).await?;
        self.count_success(error, "leaders moved")
    }

    async fn change_min_isr(&mut self, broker: u8, topic: usize) -> Option<()> {
        let to = self.client.rng.one_of(&[2, 2, 3]);
        self.say(&format!("asks to set the min ISR of {} to {to}", Place::name(topic)));
        let error = self.client.configure(broker, topic, "min.insync.replicas", to).await?;
        self.client.scene.judge(|judge| {
            if error == ErrorCode::None {
                judge.verdict.counts.min_isr_changes += 1;
            }
        });
        Some(())
    }

    /// Deletes and recreates a topic. Once started, it retries until the topic exists again, even
    /// past the end of the run.
    async fn recreate(&mut self, topic: usize, layout: &Layout) -> Option<()> {
        let scene = self.client.scene.clone();
        let is_latest = scene.judge(|judge| judge.latest_incarnation(topic)) == layout.incarnation;
        if !is_latest || !scene.is_running() {
            return None;
        }

        scene.judge(|judge| judge.begin_incarnation(topic));
        self.replace(topic, layout.topic_id).await;
        Some(())
    }

    /// Deletes and recreates a topic that a loss of metadata has brought back.
    pub async fn repeat_deletion(client: Client, topic: usize, id: TopicId) {
        Self { client, targets: BTreeMap::new() }.replace(topic, id).await;
    }

    /// Deletes the topic with this id, and creates it again. Both steps retry until they succeed.
    async fn replace(&mut self, topic: usize, id: TopicId) {
        let scene = self.client.scene.clone();
        let name = Place::name(topic);

        self.say(&format!("asks to delete {name}"));
        loop {
            let broker = self.client.any_broker();
            let error = self.client.delete_topic(broker, id).await;
            let mean_ms = self.client.rng.one_of(&[1, 50, 500]);
            scene.host.sleep(self.client.rng.pause(mean_ms)).await;
            if matches!(error, Some(ErrorCode::None | ErrorCode::UnknownTopicId)) {
                break;
            }
        }

        self.say(&format!("asks to create {name} again"));
        self.client.ensure_topic(topic).await;
        scene.note("topics created again");
    }
}

impl Client {
    /// Retries CreateTopics until the topic exists.
    pub async fn ensure_topic(&mut self, topic: usize) {
        loop {
            let broker = self.any_broker();
            let error = self.create_topic(broker, topic).await;
            if matches!(error, Some(ErrorCode::None | ErrorCode::TopicAlreadyExists)) {
                return;
            }
            self.scene.host.sleep(self.rng.pause(200)).await;
        }
    }
}
