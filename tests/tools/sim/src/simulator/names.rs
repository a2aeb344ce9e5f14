//! The simulated name server. Broker 3 has the name `b3`, and the address `10.0.0.3`.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use super::executor::MachineId;

const NETWORK: &str = "10.0.0.";

#[derive(Default)]
pub struct Names {
    /// How long a broker's lookup takes.
    pub delay: Duration,
    /// The brokers that have no entry, each with the time at which it gets one.
    pub missing: BTreeMap<MachineId, Duration>,
}

impl Names {
    /// Returns the address of `HOST:PORT`. The host may be a name or an address.
    pub fn resolve(&self, address: &str, now: Duration) -> io::Result<String> {
        let Some((machine_id, port)) = named(address) else { return Ok(address.to_owned()) };
        if self.missing.get(&machine_id).is_some_and(|until| now < *until) {
            return Err(io::Error::other("the name is not known"));
        }
        Ok(format!("{NETWORK}{machine_id}:{port}"))
    }
}

/// Parses `HOST:PORT`, if the host is a name.
pub fn named(address: &str) -> Option<(MachineId, u16)> {
    id_and_port(address.strip_prefix('b')?)
}

/// Parses `HOST:PORT`, if the host is an address.
pub fn numeric(address: &str) -> Option<(MachineId, u16)> {
    id_and_port(address.strip_prefix(NETWORK)?)
}

fn id_and_port(text: &str) -> Option<(MachineId, u16)> {
    let (machine_id, port) = text.split_once(':')?;
    Some((machine_id.parse().ok()?, port.parse().ok()?))
}
