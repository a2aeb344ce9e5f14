//! The routes between machines, and the cuts (network faults) that affect them.

use serde::{Deserialize, Serialize};

use crate::simulator::executor::MachineId;

pub const CLIENTS_PORT: u16 = 9092;
/// The quorum's first port. Voters that move take the next one.
pub const QUORUM_PORT: u16 = 9093;

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Lane {
    Quorum,
    Brokers,
    Clients,
}

/// The two machines of a connection, and its port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    pub from: MachineId,
    pub to: MachineId,
    pub port: u16,
}

impl Route {
    pub fn lane(self) -> Lane {
        match self {
            Self { from: 0, .. } => Lane::Clients,
            Self { port: QUORUM_PORT.., .. } => Lane::Quorum,
            _ => Lane::Brokers,
        }
    }
}

/// Identifies one end of a connection, and also the direction in which that end sends.
pub type Side = usize;
/// The side that connected, and sends requests.
pub const CALLER: Side = 0;
/// The side that accepted, and sends responses.
pub const CALLED: Side = 1;

pub fn opposite(side: Side) -> Side {
    1 - side
}

/// What a network fault does to the traffic on the affected routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CutEffect {
    /// Traffic is silently held back, and arrives when the fault ends.
    Hold,
    /// Traffic is silently dropped. When the fault ends, connections that lost data are reset.
    Drop,
    /// Connections are reset, and new ones refused.
    Refuse,
    /// Traffic is delayed by up to this many milliseconds.
    Delay(u32),
    /// One in this many packets is lost. The retransmission delays only that packet's connection.
    Loss(u8),
}

/// A network fault.
pub struct Cut {
    /// Whether the fault affects what this side sends on this route.
    pub applies: Box<dyn Fn(Route, Side) -> bool + Send>,
    pub effect: CutEffect,
}

impl Cut {
    pub(super) fn refuses(&self, route: Route) -> bool {
        self.effect == CutEffect::Refuse
            && [CALLER, CALLED].into_iter().any(|side| (self.applies)(route, side))
    }
}
