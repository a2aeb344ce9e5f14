//! How two replays of the same step differ, in whatever matters to a record.
//!
//! Each state is turned into the same list of sentences, and the pairs that differ are returned.

use klog_trace::{ClusterView, World as _};

use crate::text::{brokers, node, values};

/// Returns one list of phrases for each state. It compares logs, running brokers, high watermarks,
/// commits, waiting writes, the leader and the ISR. Epochs and proposals affect records only
/// through these.
pub fn differences(states: [&ClusterView; 2]) -> [Vec<String>; 2] {
    let [ours, theirs] = states.map(facts);

    let mut phrases = [Vec::new(), Vec::new()];
    for pair in ours.into_iter().zip(theirs) {
        // A fact is `None` if its broker is down. It is skipped, because another fact says that.
        if let (Some(one), Some(other)) = pair
            && one != other
        {
            phrases[0].push(one);
            phrases[1].push(other);
        }
    }
    phrases
}

/// Lists the same facts for any state. A broker that is down has no high watermark and no role.
fn facts(view: &ClusterView) -> Vec<Option<String>> {
    let mut facts = Vec::new();

    for id in view.nodes() {
        let broker = view.broker(id);
        let log: Vec<u8> = broker.records().map(|(_, record)| record.value).collect();
        // These are the acks=all writes that wait for the high watermark.
        let waiting: Vec<u8> = broker.waiting.iter().map(|produce| produce.value).collect();
        // This is the broker's own belief, which the controller need not share.
        let leads = if view.leads(id).is_some() { "acts" } else { "does not act" };
        let runs = if view.is_up(id) { "runs" } else { "is down" };

        facts.push(Some(format!("b{id} has {}", values(&log))));
        facts.push(Some(format!("b{id} {runs}")));
        let while_up = [
            format!("b{id}'s high watermark is {}", view.hw(id)),
            format!("b{id} {leads} as the leader"),
            format!("b{id} has yet to acknowledge {}", values(&waiting)),
        ];
        facts.extend(while_up.map(|fact| view.is_up(id).then_some(fact)));
    }

    let committed: Vec<u8> = view.ghost.committed.iter().flatten().copied().collect();
    let image = &view.controller.image;
    let of_partition = [
        format!("the leaders have committed {}", values(&committed)),
        format!("{} leads", image.leader.map_or("nobody".to_owned(), node)),
        format!("the ISR has {}", brokers(&image.isr)),
    ];
    facts.extend(of_partition.map(Some));
    facts
}
