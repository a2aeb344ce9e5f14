//! Simulates an operator who does what the brokers' messages and the manual say.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klog::storage::data::layout::META_FILE;
use klog::storage::data::{LogDirs, Options};
use klog_host::Host as _;
use serde_json::Value;

use super::cluster::Cluster;
use crate::simulator::clients::Clients;
use crate::simulator::copies::{Copies, logs};
use crate::simulator::executor::Place;
use crate::simulator::lock;
use crate::simulator::plan::Stop;

/// How often the operator looks at the brokers' logs.
const ROUND: Duration = Duration::from_secs(5);

/// Takes the remedy that a broker's refusal names. Returns false if it names none.
pub fn remedy(cluster: &Cluster, broker: Place, refusal: &str) -> bool {
    cluster.note(format!("b{broker} refuses to start: {refusal}"));
    if let Some((_, numbers)) = refusal.split_once("start with klog.lost.folders=") {
        if !cluster.mount(broker) {
            cluster.note(format!("the operator gives up the folders {numbers} of b{broker}"));
            cluster.state().seat(broker).more_settings = format!("klog.lost.folders={numbers}\n");
        }
        return true;
    }
    if refusal.contains("belong") && remove_rotten_ids(cluster, broker) {
        return true;
    }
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
fn remove_rotten_ids(cluster: &Cluster, broker: Place) -> bool {
    let folders = cluster.state().seat(broker).folders.clone();
    let mut files: Vec<_> = folders.iter().map(|folder| folder.join(META_FILE)).collect();
    files.retain(|file| {
        cluster.world.disk(broker).content(file).is_some_and(|content| content.rotten_bytes() > 0)
    });
    cluster.change(broker, |disk| files.iter().for_each(|file| disk.remove(file)));
    !files.is_empty()
}

/// Forces an election in each leaderless partition whose logs diverge, cannot be compared or may be
/// outdated. Other leaderless partitions are left alone, so that the run reports them as stalled.
pub async fn attend(cluster: Arc<Cluster>, clients: Clients) {
    loop {
        cluster.host.sleep(ROUND).await;
        for broker in cluster.brokers() {
            accept_damage(&cluster, broker).await;
            restart_damaged_leader(&cluster, broker).await;
        }
        repeat_lost_deletions(&cluster, &clients).await;
        let metadata = cluster.state().metadata();
        for topic in metadata.topics() {
            for (of, it) in topic.partition_ids().zip(&topic.partitions) {
                let name = format!("{}-{}", topic.name, of.1);
                let is_undecided = |copies: &mut Copies| {
                    copies.diverge(of)
                        || copies.cannot_be_compared(of)
                        || copies.are_all_empty(of)
                        || copies.excuses_outdated_logs(of, it.has_outgrown_kept_starts())
                };
                if it.partition().leader.is_none()
                    && is_asked(&cluster, &name)
                    && is_undecided(&mut lock(&cluster.world.copies))
                {
                    lock(&cluster.world.copies).name(of, &topic.name);
                    cluster.note(format!("the operator forces an election in {name}"));
                    clients.force_election(&topic.name, of.1).await;
                }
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
async fn accept_damage(cluster: &Cluster, broker: Place) {
    let metadata = cluster.state().metadata();
    let is_beyond_repair = |((topic, index), damage): &((String, i32), Damage)| {
        let Some(of) = metadata.topic_named(topic).map(|topic| (topic.id, *index)) else {
            return false;
        };
        let has_id =
            logs::read(&cluster.world.disk(broker)).contains_key(&(of.0.to_string(), of.1));
        // With most voters, the metadata has lost the deletions that would explain such a hole.
        let unexplained = damage.hole.filter(|_| cluster.state().has_lost_majority);
        let copies = lock(&cluster.world.copies);
        !has_id
            || copies.is_beyond_repair(of, broker, damage.hole)
            || unexplained.is_some_and(|hole| copies.is_in_no_other_log(of, broker, hole))
    };
    let Some(((topic, index), damage)) =
        lasting_damage(cluster, broker).into_iter().find(is_beyond_repair)
    else {
        return;
    };
    let recover = async {
        cluster.note(format!(
            "the operator gives up the damaged records of {topic}-{index} on b{broker}"
        ));
        let folders = cluster.state().seat(broker).folders.clone();
        let options = Options { accept_loss: true, ..Options::default() };
        cluster.state().seat(broker).is_altered = true;
        let fails = |files: &_| LogDirs::open_in(files, &folders, &options).is_err();
        if damage.lacks_front || cluster.world.run_tool(broker, fails) {
            let logs = folders.iter().map(|folder| folder.join(format!("{topic}-{index}")));
            cluster.change(broker, |disk| logs.for_each(|log| disk.remove(&log)));
        }
    };
    cluster.while_down(&[broker], Stop::ShutDown, recover).await;
}

/// Restarts a broker that has served a damaged log for some time, as the only member of its ISR.
async fn restart_damaged_leader(cluster: &Cluster, broker: Place) {
    let metadata = cluster.state().metadata();
    let is_alone = |(topic, index): &(String, i32)| {
        let controller = metadata.topic_named(topic).and_then(|topic| topic.partition(*index));
        controller.is_some_and(|controller| {
            controller.partition().isr.iter().map(|id| id.0).eq([i32::from(broker)])
        })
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
fn lasting_damage(cluster: &Cluster, broker: Place) -> BTreeMap<(String, i32), Damage> {
    let (age, now) = (cluster.state().incarnation(broker).machine.now(), cluster.world.now());
    let (journal, mut damaged) = (lock(&cluster.world.journal), BTreeMap::new());
    for said in journal.iter().filter(|said| said.place == broker && said.at + age >= now) {
        let line: Value = serde_json::from_str(&said.line).unwrap_or_default();
        let Some((topic, index)) = line["topic"].as_str().zip(line["partition"].as_i64()) else {
            continue;
        };
        let name = (topic.to_owned(), index as i32);
        match line["event"].as_str() {
            Some("damaged" | "unrepairable") if said.at + ROUND <= now => {
                let (hole, lacks_front) = (line["offset"].as_u64(), line["lacks_front"] == true);
                damaged.insert(name, Damage { hole, lacks_front });
            }
            Some("repaired") => _ = damaged.remove(&name),
            _ => {}
        }
    }
    damaged
}

/// Whether every broker's current process last reported this partition as waiting for an operator.
fn is_asked(cluster: &Cluster, name: &str) -> bool {
    let quoted = format!("\"{name}\"");
    cluster.brokers().all(|broker| {
        let age = cluster.state().incarnation(broker).machine.now();
        let journal = lock(&cluster.world.journal);
        let mut own =
            journal.iter().filter(|it| it.place == broker && it.at + age >= cluster.world.now());
        let last = own.rfind(|it| it.line.contains("partition-waits") && it.line.contains(&quoted));
        last.is_some_and(|it| it.line.contains("for an operator"))
    })
}
