//! Simulates an operator who does what the brokers' messages and the manual say.
//!
//! The operator reads what the brokers log. Unlike a real one, it also consults `Copies`, the
//! simulator's knowledge of which records still have a copy on some disk. So it accepts a loss only
//! where no broker could have avoided it, and any other problem is left to fail the run.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klog::server::metadata::Metadata;
use klog::storage::data::layout::META_FILE;
use klog::storage::data::{LogDirs, Options};
use klog_host::Host as _;
use serde_json::Value;

use super::cluster::{Cluster, id};
use crate::simulator::clients::Clients;
use crate::simulator::copies::{Copies, logs};
use crate::simulator::executor::MachineId;
use crate::simulator::lock;
use crate::simulator::plan::Stop;

/// How often the operator looks at the brokers' logs.
const ROUND: Duration = Duration::from_secs(5);

/// A partition, as the brokers' log lines name it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PartitionName {
    topic: String,
    index: i32,
}

/// Takes the remedy that a broker's refusal names. Returns false if it names none.
pub fn remedy(cluster: &Cluster, broker: MachineId, refusal: &str) -> bool {
    cluster.note(format!("b{broker} refuses to start: {refusal}"));
    if let Some((_, numbers)) = refusal.split_once("start with klog.lost.folders=") {
        // A data folder is missing. Mount its disk if that still exists, and otherwise give it up.
        if !cluster.mount(broker) {
            cluster.note(format!("the operator gives up the folders {numbers} of b{broker}"));
            cluster.state().slot(broker).more_settings = format!("klog.lost.folders={numbers}\n");
        }
        return true;
    }
    if refusal.contains("belong") && remove_rotten_ids(cluster, broker) {
        return true;
    }

    // The remaining refusals begin with the path of the file that is at fault.
    let file = Path::new(refusal.split([':', ' ']).next().unwrap_or_default());
    let removed = match file.parent() {
        Some(folder) if refusal.contains("move this file's folder away") => folder,
        Some(_) if refusal.contains("remove") || refusal.contains("move it elsewhere") => file,
        _ => return false,
    };
    cluster.note(format!("the operator removes {}", removed.display()));
    cluster.change(broker, |disk| disk.remove(removed));
    true
}

/// Removes each `meta.properties` that has rotted. Two flipped bits can hide its checksum, and the
/// broker then reports that its folders do not belong together.
fn remove_rotten_ids(cluster: &Cluster, broker: MachineId) -> bool {
    let folders = cluster.state().slot(broker).folders.clone();
    let mut files: Vec<_> = folders.iter().map(|folder| folder.join(META_FILE)).collect();
    files.retain(|file| {
        cluster.world.disk(broker).content(file).is_some_and(|content| content.rotten_bytes() > 0)
    });

    cluster.change(broker, |disk| files.iter().for_each(|file| disk.remove(file)));
    !files.is_empty()
}

/// Looks at the brokers' logs in rounds, and does what they ask of an operator. Never returns.
pub async fn attend(cluster: Arc<Cluster>, clients: Clients) {
    loop {
        cluster.host.sleep(ROUND).await;
        for broker in cluster.brokers() {
            accept_damage(&cluster, broker).await;
            restart_damaged_leader(&cluster, broker).await;
        }
        repeat_lost_deletions(&cluster, &clients).await;
        force_elections(&cluster, &clients).await;
    }
}

/// Forces an election in each leaderless partition whose logs diverge, cannot be compared or may be
/// outdated. Other leaderless partitions are left alone, so that the run reports them as stalled.
async fn force_elections(cluster: &Cluster, clients: &Clients) {
    let has_lost_majority = cluster.state().has_lost_majority;
    let metadata = cluster.state().metadata();
    for topic in metadata.topics() {
        for (partition_id, controller) in topic.partition_ids().zip(&topic.partitions) {
            let (_, index) = partition_id;
            let name = format!("{}-{index}", topic.name);
            // The controller is right to wait for an operator in five cases, which are in this
            // order:
            // 1. Two replicas have different records at one offset.
            // 2. One has deleted all its records, so a longer log cannot be compared with it.
            // 3. Such an empty log ends beyond another's records, and the metadata that would
            //    explain the deletion is lost.
            // 4. Every log ends at offset 0.
            // 5. The logs may be outdated (rules EP5, EP6). That takes an earlier forced election,
            //    or a lost record together with more epochs than the controller must remember.
            let needs_forced_election = |copies: &mut Copies| {
                copies.diverge(partition_id)
                    || copies.cannot_be_compared(partition_id)
                    || (has_lost_majority && copies.has_emptied_log_beyond_records(partition_id))
                    || copies.are_all_empty(partition_id)
                    || copies
                        .excuses_outdated_logs(partition_id, controller.has_outgrown_kept_starts())
            };

            if controller.partition().leader.is_none()
                && waits_for_operator(cluster, &name)
                && needs_forced_election(&mut lock(&cluster.world.copies))
            {
                // The election may give up records. The clients match that loss by the topic's
                // name.
                lock(&cluster.world.copies).name(partition_id, &topic.name);
                cluster.note(format!("the operator forces an election in {name}"));
                clients.force_election(&topic.name, index).await;
            }
        }
    }
}

/// After a lost majority, the manual says to repeat the changes that the surviving voter lacked.
async fn repeat_lost_deletions(cluster: &Cluster, clients: &Clients) {
    if !cluster.state().has_lost_majority {
        return;
    }
    let metadata = cluster.state().metadata();
    let ids: Vec<_> = metadata.topics().map(|topic| topic.id).collect();
    for id in ids {
        clients.repeat_deletion(id).await;
    }
}

/// Runs `klog recover --accept-loss` on a broker that has been reporting damage for some time, if
/// no replica has a good copy of the damaged batch. A log is removed if the broker advises that, or
/// if even that command cannot open it.
async fn accept_damage(cluster: &Cluster, broker: MachineId) {
    let metadata = cluster.state().metadata();
    let mut damaged = lasting_damage(cluster, broker).into_iter();
    let hopeless =
        damaged.find(|(name, damage)| is_beyond_repair(cluster, &metadata, broker, name, damage));
    let Some((PartitionName { topic, index }, damage)) = hopeless else { return };

    let recover = async {
        cluster.note(format!(
            "the operator gives up the damaged records of {topic}-{index} on b{broker}"
        ));
        let folders = cluster.state().slot(broker).folders.clone();
        cluster.state().slot(broker).is_altered = true;

        let options = Options { accept_loss: true, ..Options::default() };
        let recovery_fails = |files: &_| LogDirs::open_in(files, &folders, &options).is_err();
        if damage.lacks_front || cluster.world.run_tool(broker, recovery_fails) {
            cluster.change(broker, |disk| {
                for folder in &folders {
                    disk.remove(&folder.join(format!("{topic}-{index}")));
                }
            });
        }
    };
    cluster.while_down(&[broker], Stop::ShutDown, recover).await;
}

/// Whether the broker cannot repair this damage from the other replicas.
fn is_beyond_repair(
    cluster: &Cluster,
    metadata: &Metadata,
    broker: MachineId,
    name: &PartitionName,
    damage: &Damage,
) -> bool {
    let Some(topic) = metadata.topic_named(&name.topic) else { return false };
    let partition_id = (topic.id, name.index);
    let key = (topic.id.to_string(), name.index);
    let has_topic_id = logs::read(&cluster.world.disk(broker)).contains_key(&key);
    // With most voters, the metadata has lost the deletions that would explain such a hole.
    let unexplained_hole = damage.hole.filter(|_| cluster.state().has_lost_majority);

    let copies = lock(&cluster.world.copies);
    // The log is beyond repair if its topic id cannot be read. The second test holds if a committed
    // batch has no good copy left, or if no other replica need have the missing offset.
    !has_topic_id
        || copies.is_beyond_repair(partition_id, broker, damage.hole)
        || unexplained_hole
            .is_some_and(|hole| copies.is_in_no_other_log(partition_id, broker, hole))
}

/// Restarts a broker that has served a damaged log for some time, as the only member of its ISR.
async fn restart_damaged_leader(cluster: &Cluster, broker: MachineId) {
    let metadata = cluster.state().metadata();
    let is_alone = |name: &PartitionName| {
        let Some(topic) = metadata.topic_named(&name.topic) else { return false };
        let Some(controller) = topic.partition(name.index) else { return false };
        controller.partition().isr.iter().eq([&id(broker)])
    };

    let damaged = lasting_damage(cluster, broker);
    if damaged.iter().any(|(name, damage)| damage.hole.is_none() && is_alone(name)) {
        cluster.note(format!("the operator restarts b{broker}, which has a damaged log"));
        cluster.while_down(&[broker], Stop::ShutDown, async {}).await;
    }
}

/// What a broker has reported of a damaged log.
struct Damage {
    /// The offset that it has found on no replica, if any.
    hole: Option<u64>,
    /// Whether that offset was in the segments that are missing from the log's front.
    lacks_front: bool,
}

/// Returns the logs that a broker's current process has reported as damaged a while ago, and has
/// not repaired.
fn lasting_damage(cluster: &Cluster, broker: MachineId) -> BTreeMap<PartitionName, Damage> {
    let uptime = cluster.state().incarnation(broker).machine.now();
    let now = cluster.world.now();
    let journal = lock(&cluster.world.journal);

    let mut damaged = BTreeMap::new();
    // An entry is from the current process if it is no older than that process's uptime.
    for entry in
        journal.iter().filter(|entry| entry.machine_id == broker && entry.at + uptime >= now)
    {
        let line: Value = serde_json::from_str(&entry.line).unwrap_or_default();
        let Some((topic, index)) = line["topic"].as_str().zip(line["partition"].as_i64()) else {
            continue;
        };
        let name = PartitionName { topic: topic.to_owned(), index: index as i32 };

        match line["event"].as_str() {
            Some("damaged" | "unrepairable") if entry.at + ROUND <= now => {
                let hole = line["offset"].as_u64();
                let lacks_front = line["lacks_front"] == true;
                damaged.insert(name, Damage { hole, lacks_front });
            }
            Some("repaired") => _ = damaged.remove(&name),
            _ => {}
        }
    }
    damaged
}

/// Whether every broker's current process last reported this partition as waiting for an operator.
fn waits_for_operator(cluster: &Cluster, name: &str) -> bool {
    let quoted = format!("\"{name}\"");
    cluster.brokers().all(|broker| {
        let uptime = cluster.state().incarnation(broker).machine.now();
        let now = cluster.world.now();
        let journal = lock(&cluster.world.journal);

        let mut lines_of_process =
            journal.iter().filter(|entry| entry.machine_id == broker && entry.at + uptime >= now);
        let last = lines_of_process
            .rfind(|entry| entry.line.contains("partition-waits") && entry.line.contains(&quoted));
        last.is_some_and(|entry| entry.line.contains("for an operator"))
    })
}
