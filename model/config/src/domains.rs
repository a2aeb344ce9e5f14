//! Says which nodes fail together, as far as the files show it.
//!
//! The search fails brokers one by one, or by their `broker.rack`, and never loses the metadata. So
//! good news holds only with the exceptions that are named here.

use std::collections::{BTreeMap, BTreeSet};

/// Something whose failure takes all nodes in it. The variants are ordered by size.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Domain {
    /// The machine on which a Compose project runs.
    ComposeHost(String),
    Volume(String),
    Host(String),
    Zone(String),
}

/// The nodes of one service, set, pool or file.
#[derive(Debug, Default)]
pub struct Nodes {
    pub brokers: usize,
    /// The controllers, or the servers of ZooKeeper.
    pub controllers: usize,
    pub domains: BTreeSet<Domain>,
}

impl Domain {
    /// Returns what nodes in it do, and what its failure is.
    fn in_words(&self) -> (&'static str, &'static str) {
        match self {
            Self::ComposeHost(_) => ("are containers on one host", "power loss or disk"),
            Self::Volume(_) => ("share one volume", "loss"),
            Self::Host(_) => ("share one host", "power loss or disk"),
            Self::Zone(_) => ("share one zone", "power loss"),
        }
    }
}

/// Returns a clause for each failure that takes several brokers, or all of the metadata.
pub fn failing_together(all: &BTreeMap<String, Nodes>, has_zookeeper: bool) -> Vec<String> {
    let mut clauses = Vec::new();
    let brokers = all.values().map(|nodes| nodes.brokers).sum();
    let mut fatal = None;
    if let Some((domain, count)) = fullest(all, brokers, |nodes| nodes.brokers) {
        let (share, failure) = domain.in_words();
        clauses.push(if count == brokers {
            fatal = Some(domain);
            format!("all {count} brokers {share}, whose {failure} takes every copy")
        } else {
            format!("{count} of the {brokers} brokers {share}, and fail together")
        });
    }

    let noun = if has_zookeeper { "ZooKeeper server" } else { "controller" };
    let controllers = all.values().map(|nodes| nodes.controllers).sum();
    if controllers == 1 {
        clauses.push(format!(
            "only one {noun} has the metadata, so the loss of its disk takes every topic"
        ));
    } else if let Some((domain, count)) = fullest(all, controllers, |nodes| nodes.controllers)
        && count == controllers
        && Some(domain) != fatal
        && !matches!(domain, Domain::Zone(_))
    {
        let (share, _) = domain.in_words();
        clauses.push(format!("all {count} {noun}s {share}, whose loss takes every topic"));
    }
    clauses
}

/// Returns the smallest domain with the most nodes, if any has several. A zone counts only with the
/// `total`, because Kafka otherwise spreads the replicas over the zones.
fn fullest(
    all: &BTreeMap<String, Nodes>,
    total: usize,
    count: fn(&Nodes) -> usize,
) -> Option<(&Domain, usize)> {
    let mut counts = BTreeMap::<&Domain, usize>::new();
    for nodes in all.values() {
        for domain in &nodes.domains {
            *counts.entry(domain).or_default() += count(nodes);
        }
    }

    counts.retain(|domain, count| {
        *count > 1 && (*count == total || !matches!(domain, Domain::Zone(_)))
    });
    counts.into_iter().rev().max_by_key(|(_, count)| *count)
}
