//! The broker's log on standard error. Each line is a text message, or a JSON object with the
//! message, the event's name and its fields.

use std::ops::Range;

use chrono::{DateTime, SecondsFormat};
use klog_host::Host;
use serde_json::{Value, json};

use super::frames::lock;
use super::metadata::Topic;
use super::settings::Settings;
use super::shared::Shared;
use super::steps::parts::Event;
use crate::controller::Controller;
use crate::storage::data::layout::TopicPartition;
use crate::storage::data::stray::Stray;
use crate::types::BrokerId;

/// What it takes to log a line. A starting broker has this before it has a [`Shared`].
#[derive(Clone, Copy)]
pub struct Journal<'a> {
    pub settings: &'a Settings,
    pub host: &'a dyn Host,
}

impl Journal<'_> {
    pub fn say(&self, level: &str, event: &str, mut facts: Value, message: &str) {
        let broker = self.settings.node_id;
        let wall_ms = self.settings.wall_ms(self.host.wall_ms());
        let line = if self.settings.log.is_json {
            (facts["time_ms"], facts["level"]) = (json!(wall_ms), json!(level));
            (facts["broker"], facts["event"]) = (json!(broker), json!(event));
            facts["message"] = json!(message);
            facts.to_string()
        } else {
            let time = DateTime::from_timestamp_millis(wall_ms).unwrap_or_default();
            let (time, level) =
                (time.to_rfc3339_opts(SecondsFormat::Millis, true), level.to_uppercase());
            format!(
                "{time} {level} klog: broker {broker}: {}",
                message.replace(char::is_control, " ")
            )
        };
        self.host.say(&line);
    }
}

impl Shared {
    /// Logs an event that is normal in a healthy cluster.
    pub fn info(&self, event: &str, facts: Value, message: &str) {
        self.say("info", event, facts, message);
    }

    /// Logs an event that an operator should look at.
    pub fn warn(&self, event: &str, facts: Value, message: &str) {
        self.say("warn", event, facts, message);
    }

    /// Logs a warning at a falling rate for each event and topic, so that neither a client nor a
    /// lasting problem can fill the operator's disk.
    pub fn warn_seldom(&self, event: &str, mut facts: Value, message: &str) {
        let subject = format!("{event} {}", facts["topic"]);
        let Some(skipped) = lock(&self.repeats).admit(subject, self.now_ms()) else { return };
        if skipped == 0 {
            return self.warn(event, facts, message);
        }
        facts["skipped"] = json!(skipped);
        self.warn(
            event,
            facts,
            &format!("{message} (and {skipped} more since the last such line)"),
        );
    }

    /// Logs an [`info`](Self::info) line about one partition, unless `klog.log.partitions` is off.
    pub fn of_partition(&self, name: &TopicPartition, event: &str, facts: Value, message: &str) {
        if self.settings.log.has_partitions {
            self.info(event, about(name, facts), &format!("{}-{}: {message}", name.0, name.1));
        }
    }

    /// Logs a change of leader, ISR or replicas. If the partition has a leader, only that broker
    /// logs the change. Otherwise every replica does.
    pub fn of_change(&self, topic: &Topic, index: i32, before: &Controller, after: &Controller) {
        let (old, new) = (before.partition(), after.partition());
        let event = match () {
            () if new.leader.is_some_and(|id| id != self.settings.node_id) => return,
            () if new.replicas != old.replicas => "replicas-changed",
            () if new.leader != old.leader => "leader-changed",
            () if new.isr != old.isr => "isr-changed",
            () => return,
        };
        let ids = |ids: &mut dyn Iterator<Item = &BrokerId>| ids.map(|it| it.0).collect::<Vec<_>>();
        let [isr, elr] = [&new.isr, &new.elr].map(|it| ids(&mut it.iter()));
        let (replicas, epoch) = (ids(&mut new.replicas.iter()), new.leader_epoch);
        let leader = new.leader.map_or("none".to_owned(), |id| id.to_string());
        let message = format!(
            "leader {leader} in epoch {epoch}, replicas {replicas:?}, ISR {isr:?}, ELR {elr:?}"
        );
        let mut facts = json!({"leader": new.leader, "leader_epoch": epoch, "isr": isr});
        (facts["elr"], facts["replicas"]) = (json!(elr), json!(replicas));
        self.of_partition(&(topic.name.to_string(), index), event, facts, &message);
    }

    /// Logs and counts records that were set aside: saved in a stray directory instead of being
    /// deleted.
    pub fn set_aside(&self, name: &TopicPartition, why: &str, stray: &Stray) {
        let (path, records) = (stray.path.display().to_string(), stray.records());
        self.metrics.set_aside_records.inc_by(records);
        let message = format!("{}-{}: {why}; the records are kept in {path}", name.0, name.1);
        self.warn("set-aside", about(name, json!({"path": path, "records": records})), &message);
    }

    /// Logs a shard's event and updates its metrics.
    pub fn note(&self, event: &Event) {
        match event {
            Event::Appended { records, bytes } => {
                self.metrics.records_in.inc_by((*records).into());
                self.metrics.bytes_in.inc_by(*bytes);
            }
            Event::Lost { name, offsets: Range { start, end }, leader } => {
                let message = format!(
                    "{}-{}: the committed records from offset {start} up to {end} are lost, since \
                     broker {leader} was elected without them",
                    name.0, name.1
                );
                let facts = json!({"from": start, "upto": end, "leader": leader});
                self.warn("records-lost", about(name, facts), &message);
                self.metrics.lost_records.inc_by(end.0 - start.0);
            }
            Event::SetAside { name, stray } => self.set_aside(name, &last_copy(stray), stray),
            Event::Expired { name, offsets: Range { start, end } } => {
                let message = format!(
                    "{}-{}: retention has deleted the records from offset {start} up to {end}",
                    name.0, name.1
                );
                self.info("retention", about(name, json!({"from": start, "upto": end})), &message);
            }
            Event::Corrupt { name, offset, leader, error } => {
                let how = match error {
                    Some(error) => {
                        format!("expected {error}; if this persists, restart that broker")
                    }
                    None => "it gives up leadership once another replica is in sync. If none can \
                             catch up, restart that broker"
                        .to_owned(),
                };
                let message = format!(
                    "{}-{}: broker {leader} has a corrupt batch at or after offset {offset}: {how}",
                    name.0, name.1
                );
                let facts = about(name, json!({"offset": offset, "leader": leader}));
                self.warn_seldom("corrupt-batch", facts, &message);
            }
            Event::Compacted { name, bytes_before, bytes } => {
                let facts = json!({"bytes_before": bytes_before, "bytes": bytes});
                let message = format!("compacted from {bytes_before} bytes to {bytes}");
                self.of_partition(name, "compacted", facts, &message);
                self.metrics.cleanings.inc();
            }
            Event::LacksRoom(id) => _ = lock(&self.lacking_room).insert(*id),
            Event::CannotLead(id, name) => {
                lock(&self.unable_to_lead).insert(*id);
                let message = format!(
                    "{}-{}: this broker is elected, but has no room for a copy of the records that \
                     it must truncate first; free some space on its disk, or stop it",
                    name.0, name.1
                );
                self.warn_seldom("no-room-to-lead", about(name, json!({})), &message);
            }
            Event::Uncleanable { name, error } => {
                let message = format!("{}-{} is no longer compacted: {error}", name.0, name.1);
                self.warn("uncleanable", about(name, json!({})), &message);
            }
        }
    }

    fn say(&self, level: &str, event: &str, facts: Value, message: &str) {
        Journal { settings: &self.settings, host: &*self.host }.say(level, event, facts, message);
    }
}

/// Returns the message that explains why a replica saved these records in a stray directory.
pub fn last_copy(stray: &Stray) -> String {
    let Range { start, end } = stray.offsets;
    format!(
        "this replica drops the records from offset {start} up to {end}, which may be committed \
         and on no other broker"
    )
}

/// Adds the topic and the partition to an event's fields.
fn about((topic, partition): &TopicPartition, mut facts: Value) -> Value {
    (facts["topic"], facts["partition"]) = (json!(topic), json!(partition));
    facts
}
