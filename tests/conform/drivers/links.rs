//! The links of a cluster, which pass through a proxy. A cut holds their bytes until it is healed.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use klog_drill::drill::BROKERS;
use klog_drill::operation::{CONTROLLER, Link};
use klog_sim::chaos::{Flow, Lane};
use klog_sim::proxy::{Entrance, Network, Route};
use klog_terms::action::Node;

#[derive(Default)]
pub struct Links {
    network: Arc<Network>,
    entrances: Vec<Entrance>,
    cuts: Vec<Link>,
}

impl Links {
    /// Puts the proxy before a node's listener, for one broker or else for all that fetch from it.
    pub fn add(&mut self, to: Node, target: SocketAddr, from: Option<Node>) -> io::Result<()> {
        let mut entrance = Entrance::new(Route { voter: from, to, target })?;
        entrance.open(&self.network)?;
        self.entrances.push(entrance);
        Ok(())
    }

    /// The address at which this broker, or else every follower, reaches the target.
    pub fn towards(&self, target: SocketAddr, from: Option<Node>) -> SocketAddr {
        let leads =
            |entrance: &&Entrance| (entrance.route.target, entrance.route.voter) == (target, from);
        self.entrances.iter().find(leads).map_or(target, |entrance| entrance.port.address)
    }

    pub fn set(&mut self, link: Link, is_cut: bool) {
        self.cuts.retain(|cut| *cut != link);
        self.cuts.extend(is_cut.then_some(link));
        let nodes = || CONTROLLER..=BROKERS;
        for (from, to) in nodes().flat_map(|from| nodes().map(move |to| (from, to))) {
            let is_held = self.cuts.iter().any(|cut| cut.joins(from, to));
            let flow = if is_held { Flow::HeldAfter(0) } else { Flow::Open };
            for lane in
                [Lane::Fetches, Lane::FetchResponses, Lane::QuorumRequests, Lane::QuorumResponses]
            {
                self.network.set((lane, from, to), flow);
            }
        }
    }
}
