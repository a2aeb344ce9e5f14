//! A broker's listeners and advertised addresses.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::Conflict;
use super::values::list;
use crate::security::Protocol;
use crate::types::BrokerId;

/// A host and a port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Endpoint {
    /// The host, without the brackets of an IPv6 address. In a listener, empty means all
    /// interfaces.
    pub host: String,
    pub port: u16,
}

/// A named listener. Clients get each broker's address for the listener name that they connected
/// to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Listener {
    pub name: String,
    pub protocol: Protocol,
    pub bound: Endpoint,
    pub advertised: Endpoint,
}

/// The listener settings before validation.
#[derive(Default)]
pub(super) struct Written {
    /// `listeners`.
    pub bound: Vec<(String, Endpoint)>,
    /// `advertised.listeners`.
    pub advertised: Vec<(String, Endpoint)>,
    /// `listener.security.protocol.map`.
    pub protocols: Vec<(String, Protocol)>,
    /// The first of `controller.listener.names`: the listener of the metadata quorum.
    pub controller: Option<String>,
    /// `inter.broker.listener.name`.
    pub inter_broker: Option<String>,
}

/// Looks up a listener's entry in a list that is keyed by listener name.
fn named<'a, T>(entries: &'a [(String, T)], name: &str) -> Option<&'a T> {
    entries.iter().find(|(listener, _)| listener == name).map(|(_, value)| value)
}

impl Written {
    /// Returns the client listeners, with the inter-broker listener first, and the quorum's
    /// listener.
    pub fn resolve(&self) -> Result<(Vec<Listener>, Listener), Conflict> {
        let quorum = self.controller.as_deref().unwrap_or("CONTROLLER");
        let mut listeners = Vec::<Listener>::new();
        for (name, bound) in &self.bound {
            if listeners.iter().any(|earlier| earlier.name == *name || earlier.bound == *bound) {
                let why = "a name or port is used twice; make each unique";
                return Err(Conflict::new("listeners", why));
            }
            listeners.push(self.listener(name, bound, quorum)?);
        }

        // Take the quorum's listener out of the list. At least one must remain for the clients.
        let controller = match listeners.iter().position(|listener| listener.name == quorum) {
            Some(index) if listeners.len() > 1 => listeners.remove(index),
            _ => {
                let why = format!("add a client listener, and {quorum} for the quorum");
                return Err(Conflict::new("listeners", why));
            }
        };
        self.check_advertised(&listeners)?;
        self.check_quorum_security(&listeners, &controller)?;

        let inter_broker = self.inter_broker.as_deref().unwrap_or("PLAINTEXT");
        match listeners.iter().position(|listener| listener.name == inter_broker) {
            // Move it to the front, and keep the order of the others.
            Some(index) => listeners[..=index].rotate_right(1),
            // If none is named, the only client listener serves the brokers too.
            None if listeners.len() == 1 && self.inter_broker.is_none() => {}
            None => {
                let why = "followers need a listener; name any listener except the quorum's";
                return Err(Conflict::new("inter.broker.listener.name", why));
            }
        }
        Ok((listeners, controller))
    }

    /// Finds a listener's protocol and advertised address. `quorum` names the quorum's listener.
    fn listener(&self, name: &str, bound: &Endpoint, quorum: &str) -> Result<Listener, Conflict> {
        let protocol = if let Some(mapped) = named(&self.protocols, name) {
            *mapped
        } else if let Ok(same_as_name) = Protocol::parse(name) {
            same_as_name
        } else if name == quorum {
            Protocol::default()
        } else {
            let remedy = format!("add {name}:PROTOCOL to listener.security.protocol.map");
            return Err(Conflict::new(
                "listeners",
                format!("a listener has no protocol; {remedy}"),
            ));
        };

        let mut advertised = named(&self.advertised, name).unwrap_or(bound).clone();
        // As in Kafka, an empty host is advertised as the machine's name.
        if advertised.host.is_empty() && name != quorum {
            advertised.host = rustix::system::uname().nodename().to_string_lossy().into();
        }
        Ok(Listener { name: name.to_owned(), protocol, bound: bound.clone(), advertised })
    }

    /// Checks that only existing listeners are advertised, and that clients can reach each one.
    fn check_advertised(&self, client_listeners: &[Listener]) -> Result<(), Conflict> {
        for (name, _) in &self.advertised {
            if named(&self.bound, name).is_none() {
                let why = format!("no listener is named {name}; use the names in listeners");
                return Err(Conflict::new("advertised.listeners", why));
            }
        }

        if client_listeners.iter().any(|listener| listener.advertised.is_wildcard()) {
            let remedy = "write NAME://HOST:PORT for each listener";
            let why = format!("clients need a host to reach this broker at; {remedy}");
            return Err(Conflict::new("advertised.listeners", why));
        }
        Ok(())
    }

    /// Checks that a secured broker does not leave the quorum's port open by oversight, and that
    /// this port does not use SASL.
    fn check_quorum_security(
        &self,
        client_listeners: &[Listener],
        controller: &Listener,
    ) -> Result<(), Conflict> {
        let quorum = &controller.name;
        let is_secured =
            client_listeners.iter().any(|listener| listener.protocol != Protocol::default());
        if is_secured && named(&self.protocols, quorum).is_none() && !controller.protocol.has_tls {
            let remedy = format!("write {quorum}:SSL, or {quorum}:PLAINTEXT for a closed network");
            let why = format!("the quorum's port would let anyone control the cluster; {remedy}");
            return Err(Conflict::new("listener.security.protocol.map", why));
        }

        if controller.protocol.has_sasl {
            let why = format!("voters authenticate by certificate, not SASL; write {quorum}:SSL");
            return Err(Conflict::new("listener.security.protocol.map", why));
        }
        Ok(())
    }
}

impl Endpoint {
    pub(super) fn is_wildcard(&self) -> bool {
        ["", "0.0.0.0", "::"].contains(&&*self.host)
    }

    /// Parses `host:port`.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let in_brackets = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        let host = in_brackets.unwrap_or(host);
        let port = port.parse().ok().filter(|port| *port > 0)?;

        let is_legal = |c: char| c.is_ascii_alphanumeric() || ".-_:%".contains(c);
        if host.len() > 255 || !host.chars().all(is_legal) {
            return None;
        }
        Some(Self { host: host.into(), port })
    }
}

/// Formats the endpoint as a socket address.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.as_str() {
            "" => write!(f, "0.0.0.0:{}", self.port),
            host if host.contains(':') => write!(f, "[{host}]:{}", self.port),
            host => write!(f, "{host}:{}", self.port),
        }
    }
}

/// Parses a list of `NAME://HOST:PORT`.
pub(super) fn listeners(text: &str) -> Result<Vec<(String, Endpoint)>, String> {
    // Kafka takes port 0 to mean any free port.
    if list(text).any(|item| item.ends_with(":0")) {
        return Err("klog does not choose a port; write one from 1 to 65535".to_owned());
    }

    let parse_item = |item: &str| {
        let (name, endpoint) = item.split_once("://")?;
        let is_legal = name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
        is_legal.then_some((name.to_uppercase(), Endpoint::parse(endpoint)?))
    };
    let listeners: Option<_> = list(text).map(parse_item).collect();
    listeners.ok_or_else(|| "write NAME://HOST:PORT, with commas between them".to_owned())
}

/// Parses a list of `NAME:PROTOCOL`.
pub(super) fn protocols(text: &str) -> Result<Vec<(String, Protocol)>, String> {
    let parse_item = |item: &str| {
        let (name, protocol) = item.split_once(':').ok_or("write NAME:PROTOCOL for each")?;
        Ok((name.to_uppercase(), Protocol::parse(protocol)?))
    };
    list(text).map(parse_item).collect()
}

/// Parses a list of `HOST:PORT`, which may be empty.
pub(super) fn endpoints(text: &str) -> Result<Vec<Endpoint>, String> {
    let items = list(text).filter(|item| !item.is_empty());
    let endpoints: Option<_> = items.map(Endpoint::parse).collect();
    endpoints.ok_or_else(|| "write HOST:PORT, with commas between them".to_owned())
}

/// Parses a list of `ID@HOST:PORT`.
pub(super) fn voters(text: &str) -> Result<BTreeMap<BrokerId, Endpoint>, String> {
    let parse_item = |item: &str| {
        let (id, endpoint) = item.split_once('@')?;
        let id = id.parse().ok().filter(|id| *id >= 0)?;
        let endpoint = Endpoint::parse(endpoint).filter(|endpoint| !endpoint.host.is_empty())?;
        Some((BrokerId(id), endpoint))
    };

    let voters: Option<BTreeMap<_, _>> = list(text).map(parse_item).collect();
    match voters {
        Some(voters) if voters.len() == list(text).count() => Ok(voters),
        _ => Err("write ID@HOST:PORT, with commas between them and each id once".to_owned()),
    }
}
