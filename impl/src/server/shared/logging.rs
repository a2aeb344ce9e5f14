//! The broker's log on standard error. Each line is a text message, or a JSON object with the
//! message, the event's name and its fields.

use std::ops::Range;

use chrono::{DateTime, SecondsFormat};
use klog_host::Host;
use serde_json::{Value, json};

use super::Shared;
use super::frames::lock;
use crate::controller::Controller;
use crate::server::metadata::Topic;
use crate::server::settings::Settings;
use crate::server::steps::parts::Event;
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
    /// Logs a line. `facts` is a JSON object with the event's fields, which only a JSON log shows.
    /// Returns false if the line is dropped.
    pub fn say(&self, level: &str, event: &str, mut facts: Value, message: &str) -> bool {
        let broker = self.settings.node_id;
        let wall_ms = self.settings.wall_ms(self.host.wall_ms());
        let line = if self.settings.log.is_json {
            facts["time_ms"] = json!(wall_ms);
            facts["level"] = json!(level);
            facts["broker"] = json!(broker);
            facts["event"] = json!(event);
            facts["message"] = json!(message);
            facts.to_string()
        } else {
            let time = DateTime::from_timestamp_millis(wall_ms).unwrap_or_default();
            let time = time.to_rfc3339_opts(SecondsFormat::Millis, true);
            let level = level.to_uppercase();
            let message = message.replace(char::is_control, " ");
            format!("{time} {level} klog: broker {broker}: {message}")
        };
        self.host.say(&line)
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
        // `admit` returns `None` for a repeat that comes too soon, and otherwise counts those that
        // it has held back since the last line.
        let Some(skipped) = lock(&self.repeats).admit(subject, self.now_ms()) else { return };
        if skipped == 0 {
            return self.warn(event, facts, message);
        }

        facts["skipped"] = json!(skipped);
        let message = format!("{message} (and {skipped} more since the last such line)");
        self.warn(event, facts, &message);
    }

    /// Logs an [`info`](Self::info) line about one partition, unless `klog.log.partitions` is off.
    pub fn log_partition_event(
        &self,
        name: &TopicPartition,
        event: &str,
        facts: Value,
        message: &str,
    ) {
        if self.settings.log.has_partitions {
            self.info(event, with_partition(name, facts), &format!("{}: {message}", label(name)));
        }
    }

    /// Logs a change of leader, ISR or replicas. If the partition has a leader, only that broker
    /// logs the change. Otherwise every replica does.
    pub fn log_partition_change(
        &self,
        topic: &Topic,
        index: i32,
        before: &Controller,
        after: &Controller,
    ) {
        let old = before.partition();
        let new = after.partition();
        if new.leader.is_some_and(|leader| leader != self.settings.node_id) {
            return;
        }
        let event = if new.replicas != old.replicas {
            "replicas-changed"
        } else if new.leader != old.leader {
            "leader-changed"
        } else if new.isr != old.isr {
            "isr-changed"
        } else {
            return;
        };

        let leader = match new.leader {
            Some(leader) => leader.to_string(),
            None => "none".to_owned(),
        };
        let epoch = new.leader_epoch;
        let replicas = numbers(&new.replicas);
        let isr = numbers(&new.isr);
        let elr = numbers(&new.elr);
        let message = format!(
            "leader {leader} in epoch {epoch}, replicas {replicas:?}, ISR {isr:?}, ELR {elr:?}"
        );
        let facts = json!({
            "leader": new.leader,
            "leader_epoch": epoch,
            "isr": isr,
            "elr": elr,
            "replicas": replicas,
        });
        self.log_partition_event(&(topic.name.to_string(), index), event, facts, &message);
    }

    /// Logs and counts records that were set aside: saved in a stray directory instead of being
    /// deleted.
    pub fn set_aside(&self, name: &TopicPartition, why: &str, stray: &Stray) {
        let path = stray.path.display().to_string();
        let records = stray.records();
        self.metrics.set_aside_records.inc_by(records);
        let message = format!("{}: {why}; the records are kept in {path}", label(name));
        let facts = with_partition(name, json!({"path": path, "records": records}));
        self.warn("set-aside", facts, &message);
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
                    "{}: the committed records from offset {start} up to {end} are lost, since \
                     broker {leader} was elected without them",
                    label(name)
                );
                let facts = json!({"from": start, "upto": end, "leader": leader});
                self.warn("records-lost", with_partition(name, facts), &message);
                self.metrics.lost_records.inc_by(end.0 - start.0);
            }
            Event::SetAside { name, stray } => {
                self.set_aside(name, &last_copy_message(stray), stray);
            }
            Event::Expired { name, offsets: Range { start, end } } => {
                let message = format!(
                    "{}: retention has deleted the records from offset {start} up to {end}",
                    label(name)
                );
                let facts = with_partition(name, json!({"from": start, "upto": end}));
                self.info("retention", facts, &message);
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
                    "{}: broker {leader} has a corrupt batch at or after offset {offset}: {how}",
                    label(name)
                );
                let facts = with_partition(name, json!({"offset": offset, "leader": leader}));
                self.warn_seldom("corrupt-batch", facts, &message);
            }
            Event::Compacted { name, bytes_before, bytes } => {
                let facts = json!({"bytes_before": bytes_before, "bytes": bytes});
                let message = format!("compacted from {bytes_before} bytes to {bytes}");
                self.log_partition_event(name, "compacted", facts, &message);
                self.metrics.cleanings.inc();
            }
            // This event and the next go into sets that the task for full disks reads. It then has
            // the replica make way for the others.
            Event::LacksRoom(id) => _ = lock(&self.lacking_room).insert(*id),
            Event::CannotLead(id, name) => {
                lock(&self.unable_to_lead).insert(*id);
                let message = format!(
                    "{}: this broker is elected, but has no room for a copy of the records that \
                     it must truncate first; free some space on its disk, or stop it",
                    label(name)
                );
                self.warn_seldom("no-room-to-lead", with_partition(name, json!({})), &message);
            }
            Event::Uncleanable { name, error } => {
                let message = format!("{} is no longer compacted: {error}", label(name));
                self.warn("uncleanable", with_partition(name, json!({})), &message);
            }
        }
    }

    /// Logs a line, or counts it if it is dropped. The first line after such a gap is a warning.
    fn say(&self, level: &str, event: &str, facts: Value, message: &str) {
        let journal = Journal { settings: &self.settings, host: &*self.host };
        let mut gap = lock(&self.dropped_lines);
        if *gap > 0 {
            let warning = format!("has dropped {gap} lines, because its standard error blocked");
            if journal.say("warn", "lines-dropped", json!({"lines": *gap}), &warning) {
                *gap = 0;
            }
        }

        if !journal.say(level, event, facts, message) {
            *gap += 1;
            self.metrics.dropped_log_lines.inc();
        }
    }
}

/// Returns the message that explains why a replica saved these records in a stray directory.
pub fn last_copy_message(stray: &Stray) -> String {
    let Range { start, end } = stray.offsets;
    format!(
        "this replica drops the records from offset {start} up to {end}, which may be committed \
         and on no other broker"
    )
}

/// Adds the topic and the partition to an event's fields.
fn with_partition((topic, partition): &TopicPartition, mut facts: Value) -> Value {
    facts["topic"] = json!(topic);
    facts["partition"] = json!(partition);
    facts
}

/// Returns a partition's name as Kafka writes it, such as `orders-0`.
fn label((topic, partition): &TopicPartition) -> String {
    format!("{topic}-{partition}")
}

/// Returns the brokers' ids as plain numbers, so that a list of them prints as `[1, 2]`.
fn numbers<'a>(brokers: impl IntoIterator<Item = &'a BrokerId>) -> Vec<i32> {
    brokers.into_iter().map(|broker| broker.0).collect()
}
