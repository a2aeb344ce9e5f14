//! The operator. Each kind of admin operation (`Chore`) runs in its own task, and is
//! logged for the run's timeline.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use klog::types::ErrorCode;
use klog::wire::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicId};

use super::Place;
use super::client::{Client, Layout};
use super::work::{Chore, Work};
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
            if scene.probed_for().is_none() && scene.has_chores.load(Ordering::SeqCst) {
                operator.round(chore).await;
            }
        }
    }

    async fn round(&mut self, chore: Chore) -> Option<()> {
        let scene = self.client.scene.clone();
        let mut places = match chore {
            Chore::Reassign | Chore::Cancel | Chore::MoveLeader => scene.all_places(),
            Chore::DeleteRecords | Chore::Trim | Chore::ChangeMinIsr | Chore::Recreate => {
                scene.places.clone()
            }
        };
        places.retain(|it| chore != Chore::Recreate || it.topic > 0);
        places.retain(|place| !scene.work.is_scripted || place.topic == Work::TRIMMED);
        let place = *places.get(self.client.rng.below(places.len()))?;
        if matches!(chore, Chore::DeleteRecords | Chore::Trim) {
            return self.delete_records(place, chore).await;
        }
        let broker = self.client.any_broker();
        let layouts = self.client.look(broker).await?;
        let is_done = |place: &Place, to: &mut Vec<u8>| {
            layouts.get(place).is_some_and(|it| it.replicas == *to)
        };
        let open = self.targets.len();
        self.targets.retain(|place, to| !is_done(place, to));
        (self.targets.len()..open).for_each(|_| scene.note("reassignments completed"));
        let layout = layouts.get(&place)?;
        match chore {
            Chore::MoveLeader => self.move_leader(broker, place, layout).await,
            Chore::ChangeMinIsr => self.change_min_isr(broker, place.topic).await,
            Chore::Recreate => self.recreate(place.topic, layout).await,
            _ => self.reassign(broker, (place, layout), chore == Chore::Cancel).await,
        }
    }

    fn say(&self, line: &str) {
        if !self.client.scene.work.is_scripted {
            self.client.scene.host.say(line);
        }
    }

    /// Counts an operation if it succeeded.
    fn done(&self, error: ErrorCode, what: &'static str) -> Option<()> {
        (error == ErrorCode::None).then(|| self.client.scene.note(what))
    }

    async fn delete_records(&mut self, place: Place, chore: Chore) -> Option<()> {
        let broker = self.client.route(place).await?;
        let before = self.client.look(broker).await?.remove(&place)?;
        let start = self.client.list_offset(broker, (place, &before), EARLIEST_TIMESTAMP).await?;
        let end = self.client.list_offset(broker, (place, &before), LATEST_TIMESTAMP).await?;
        let rng = &mut self.client.rng;
        let to = match rng.below(12) {
            _ if chore == Chore::Trim => Some(start + rng.size(4) as u64),
            0 => None,
            1 => Some(end + rng.size(4) as u64),
            2..7 => Some(end.saturating_sub(rng.size(5) as u64)),
            _ => Some(start + rng.below(end.saturating_sub(start) as usize + 1) as u64),
        };
        let upto = to.map_or("the high watermark".to_owned(), |to| format!("offset {to}"));
        self.say(&format!("asks broker {broker} to delete the records of {place} below {upto}"));
        let (error, low) = self.client.delete_records(broker, place, to).await?;
        self.done(error, "deletions acknowledged")?;
        // Treat the deletion as permanent only if the ELR is empty. As in Kafka, an ELR member that
        // still has the deleted records may be elected later.
        let (low, after) = (low?, self.client.look(broker).await?.remove(&place)?);
        if (after.incarnation, after.epoch) == (before.incarnation, before.epoch)
            && after.elr.is_empty()
        {
            self.client
                .scene
                .judge(|it| it.ledger(place, after.incarnation).deleted(after.epoch, low));
        }
        Some(())
    }

    async fn reassign(
        &mut self,
        broker: u8,
        (place, layout): (Place, &Layout),
        cancels: bool,
    ) -> Option<()> {
        let client = &mut self.client;
        let (usual, most) = (layout.replicas.len() as u64, client.scene.brokers.len() as u64);
        let count = if client.rng.ratio(1, 2) { usual.min(3) } else { client.rng.between(2, most) };
        let to = client.any_brokers(count as u8);
        self.say(&format!("asks to reassign {place} from {:?} to {to:?}", layout.replicas));
        let error = self.client.reassign(broker, place, Some(&to)).await?;
        self.done(error, "reassignments")?;
        if cancels {
            let mean_ms = self.client.rng.one_of(&[1, 20, 500]);
            self.client.scene.host.sleep(self.client.rng.pause(mean_ms)).await;
            self.say(&format!("asks to cancel the reassignment of {place}"));
            let error = self.client.reassign(broker, place, None).await?;
            return self.done(error, "reassignments cancelled");
        }
        if to.iter().any(|it| !layout.replicas.contains(it)) {
            self.targets.insert(place, to);
        }
        Some(())
    }

    async fn move_leader(&mut self, broker: u8, place: Place, layout: &Layout) -> Option<()> {
        let others: Vec<_> =
            layout.replicas.iter().filter(|it| Some(**it) != layout.leader).collect();
        let to = **others.get(self.client.rng.below(others.len()))?;
        self.say(&format!("asks to make broker {to} the leader of {place}"));
        let error = self.client.move_leader(broker, (place, &layout.replicas), to).await?;
        self.done(error, "leaders moved")
    }

    async fn change_min_isr(&mut self, broker: u8, topic: usize) -> Option<()> {
        let to = self.client.rng.one_of(&[2, 2, 3]);
        self.say(&format!("asks to set the min ISR of {} to {to}", Place::name(topic)));
        let error = self.client.configure(broker, topic, ("min.insync.replicas", to)).await?;
        let changes = u64::from(error == ErrorCode::None);
        self.client.scene.judge(|it| it.verdict.counts.min_isr_changes += changes);
        Some(())
    }

    /// Deletes and recreates a topic. Once started, it retries until the topic exists again, even
    /// past the end of the run.
    async fn recreate(&mut self, topic: usize, layout: &Layout) -> Option<()> {
        let scene = self.client.scene.clone();
        let is_latest = scene.judge(|it| it.latest(topic)) == layout.incarnation;
        (is_latest && scene.goes_on()).then(|| scene.judge(|it| it.deletes_topic(topic)))?;
        self.replace(topic, layout.topic_id).await
    }

    /// Deletes and recreates a topic that a loss of metadata has brought back.
    pub async fn repeat_deletion(client: Client, topic: usize, id: TopicId) {
        Self { client, targets: BTreeMap::new() }.replace(topic, id).await;
    }

    async fn replace(&mut self, topic: usize, id: TopicId) -> Option<()> {
        let (scene, name) = (self.client.scene.clone(), Place::name(topic));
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
        self.client.provide(topic).await;
        self.done(ErrorCode::None, "topics created again")
    }
}

impl Client {
    /// Retries CreateTopics until the topic exists.
    pub async fn provide(&mut self, topic: usize) {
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
