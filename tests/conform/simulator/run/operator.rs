//! Simulates an operator who does what the brokers' messages and the manual say.

use std::path::Path;
use std::sync::Arc;

use klog_host::Host as _;

use super::cluster::{Cluster, TICK};
use crate::open::simulator::clients::Clients;
use crate::open::simulator::copies::Copies;
use crate::open::simulator::executor::Place;
use crate::open::simulator::lock;

/// Takes the remedy that a broker's refusal names. Returns false if it names none.
pub fn remedy(cluster: &Cluster, broker: Place, refusal: &str) -> bool {
    cluster.note(format!("b{broker} refuses to start: {refusal}"));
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

/// Forces an election in each leaderless partition whose logs diverge or cannot be compared. Other
/// leaderless partitions are left alone, so that the run reports them as stalled.
pub async fn attend(cluster: Arc<Cluster>, clients: Clients) {
    loop {
        cluster.host.sleep(TICK * 100).await;
        let metadata = cluster.state().metadata();
        for topic in metadata.topics() {
            for (of, it) in topic.partition_ids().zip(&topic.partitions) {
                let name = format!("{}-{}", topic.name, of.1);
                let is_undecided = |it: &Copies| it.diverge(of) || it.cannot_be_compared(of);
                if it.partition().leader.is_none()
                    && is_asked(&cluster, &name)
                    && is_undecided(&lock(&cluster.world.copies))
                {
                    lock(&cluster.world.copies).name(of, &topic.name);
                    cluster.note(format!("the operator forces an election in {name}"));
                    clients.force_election(&topic.name, of.1).await;
                }
            }
        }
    }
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
