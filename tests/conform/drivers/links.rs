//! The links of a cluster, which pass through a proxy. A cut holds their bytes until it is healed.
//!
//! In a `Link`, the controller is node 0.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use klog_drill::drill::BROKERS;
use klog_drill::operation::{CONTROLLER, Link};
use klog_sim::chaos::{Flow, Lane};
use klog_sim::proxy::{Entrance, Network, Route};
use klog_trace::action::Node;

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
        let is_on_route =
            |entrance: &&Entrance| entrance.route.target == target && entrance.route.voter == from;
        match self.entrances.iter().find(is_on_route) {
            Some(entrance) => entrance.port.address,
            None => target,
        }
    }

    pub fn cut(&mut self, link: Link) {
        self.cuts.retain(|cut| *cut != link);
        self.cuts.push(link);
        self.apply_cuts();
    }

    pub fn heal(&mut self, link: Link) {
        self.cuts.retain(|cut| *cut != link);
        self.apply_cuts();
    }

    /// Holds all traffic between the nodes that a cut separates, and lets all other traffic pass.
    fn apply_cuts(&self) {
        let lanes =
            [Lane::Fetches, Lane::FetchResponses, Lane::QuorumRequests, Lane::QuorumResponses];
        for from in CONTROLLER..=BROKERS {
            for to in CONTROLLER..=BROKERS {
                // A cut without a peer separates its broker from every other node. `HeldAfter(0)`
                // lets no further write pass, but keeps the connection open, and `Open` delivers
                // what was held.
                let is_held = self.cuts.iter().any(|cut| cut.joins(from, to));
                let flow = if is_held { Flow::HeldAfter(0) } else { Flow::Open };
                for lane in lanes {
                    self.network.set((lane, from, to), flow);
                }
            }
        }
    }
}
