//! The partitions that do not serve their clients now, and what ends each outage.

use std::collections::{BTreeMap, BTreeSet};

use klog_terminal::screen::{counted, listed};

use super::changes::Change;

/// No more brokers to start are listed than this. `--topic` shows those of the other partitions.
const MOST_STARTS: usize = 4;

#[derive(Clone, Debug)]
pub struct Outage {
    /// The topic, with the number of the partition if that is known.
    pub partition: String,
    pub kind: Kind,
}

#[derive(Clone, Debug)]
pub enum Kind {
    NoLeader(Successor),
    BelowMinIsr {
        in_sync: usize,
        min_isr: u8,
        /// The brokers that are out of sync. It is empty if their ids are not known.
        missing: BTreeSet<u32>,
    },
    /// Kafka caps the min ISR at the number of replicas only since 3.7.
    MinIsrAboveReplicas {
        min_isr: u8,
        replicas: u8,
    },
}

/// The brokers for which a partition without a leader waits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Successor {
    pub claim: Claim,
    pub brokers: BTreeSet<u32>,
}

/// Why a broker may lead next, the strongest reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    InIsr,
    InElr,
    /// It has left the ELR because it did not shut down cleanly.
    LastKnown,
    /// It is only a replica.
    None,
}

/// Returns one sentence for each kind of outage, the worst first.
pub fn sentences(outages: &[&Outage]) -> Vec<String> {
    let mut by_kind = BTreeMap::<u8, Vec<&Outage>>::new();
    for outage in outages {
        let rank = match outage.kind {
            Kind::NoLeader(_) => 0,
            Kind::BelowMinIsr { .. } => 1,
            Kind::MinIsrAboveReplicas { .. } => 2,
        };
        by_kind.entry(rank).or_default().push(outage);
    }
    by_kind.values().map(|outages| sentence(outages)).collect()
}

fn sentence(outages: &[&Outage]) -> String {
    let partitions = partitions(outages);
    let rejected = format!("Every acks=all write to {partitions} is REJECTED");
    match (&outages[0].kind, outages.len()) {
        (Kind::NoLeader(_), 1) => {
            format!("{partitions} has NO LEADER, so it serves no reads or writes.")
        }
        (Kind::NoLeader(_), _) => {
            format!("{partitions} have NO LEADER, so they serve no reads or writes.")
        }
        (Kind::BelowMinIsr { in_sync, min_isr, .. }, 1) => format!(
            "{rejected}: the ISR has {}, and min.insync.replicas is {min_isr}.",
            counted(*in_sync, "replica")
        ),
        (Kind::BelowMinIsr { .. }, _) => {
            format!("{rejected}: their ISRs are smaller than min.insync.replicas.")
        }
        (Kind::MinIsrAboveReplicas { min_isr, replicas }, 1) => {
            format!(
                "{rejected}: min.insync.replicas={min_isr} exceeds replication.factor={replicas}."
            )
        }
        (Kind::MinIsrAboveReplicas { .. }, _) => {
            format!("{rejected}: min.insync.replicas exceeds their replication.factor.")
        }
    }
}

fn partitions(outages: &[&Outage]) -> String {
    let first = &outages[0].partition;
    match outages.len() - 1 {
        0 => first.clone(),
        more => format!("{first} and {}", counted(more, "more partition")),
    }
}

/// Returns what ends these outages, the most urgent first.
pub fn remedies(outages: &[&Outage]) -> Vec<Change> {
    let mut waiting = BTreeMap::<&Successor, Vec<&Outage>>::new();
    let mut lagging = None::<BTreeSet<u32>>;
    let mut exceeds_replicas = false;
    for outage in outages {
        match &outage.kind {
            Kind::NoLeader(successor) => waiting.entry(successor).or_default().push(outage),
            Kind::BelowMinIsr { missing, .. } => lagging.get_or_insert_default().extend(missing),
            Kind::MinIsrAboveReplicas { .. } => exceeds_replicas = true,
        }
    }

    let mut remedies = Vec::new();
    for (successor, outages) in waiting.iter().take(MOST_STARTS) {
        let purpose =
            if waiting.len() > 1 { format!(" for {}", partitions(outages)) } else { String::new() };
        remedies.push(successor.start(&purpose));
    }
    if waiting.len() > MOST_STARTS {
        let reason = "--topic NAME says for which of them each topic waits";
        remedies.push(Change::new("start the other brokers that are down", reason));
    }
    if let Some(brokers) = lagging {
        let reason = "writes resume once the ISR reaches min.insync.replicas";
        remedies.push(Change::new(catch_up(&brokers), reason));
    }
    if exceeds_replicas {
        let reason = "only since 3.7 does Kafka cap it by itself";
        remedies.push(Change::new("lower min.insync.replicas, or add replicas", reason));
    }
    remedies
}

/// Returns the instruction to get these brokers, or else all replicas, back into the ISR.
pub fn catch_up(brokers: &BTreeSet<u32>) -> String {
    let who = if brokers.is_empty() { "every replica".to_owned() } else { all_of(brokers) };
    format!("bring {who} back in sync")
}

fn all_of(brokers: &BTreeSet<u32>) -> String {
    let ids: Vec<String> = brokers.iter().map(u32::to_string).collect();
    let noun = if ids.len() == 1 { "broker" } else { "brokers" };
    format!("{noun} {}", listed(&ids))
}

impl Successor {
    /// Returns the instruction to start these brokers. `purpose` is appended to it.
    fn start(&self, purpose: &str) -> Change {
        let subject = if self.brokers.len() == 1 { "it" } else { "each" };
        let reason = match self.claim {
            Claim::InIsr => {
                format!("{subject} was in the last ISR, so it had every committed record")
            }
            Claim::InElr => format!("{subject} is in the ELR, so it had every committed record"),
            Claim::LastKnown => format!(
                "{subject} is in the last known ELR, but did not stop cleanly and may lack \
                 records, so copy every replica's folder first"
            ),
            Claim::None => "none is known to have every record, so compare their folders with \
                            `klog compare` before you force an election"
                .to_owned(),
        };
        Change::new(format!("start {}{purpose}", all_of(&self.brokers)), reason)
    }
}
