//! A broker's listeners and advertised addresses.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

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
    pub bound: Vec<(String, Endpoint)>,
    pub advertised: Vec<(String, Endpoint)>,
    pub protocols: Vec<(String, Protocol)>,
    pub controller: Option<String>,
    pub inter_broker: Option<String>,
}

/// A setting's name, and why it conflicts with the others.
type Misfit = (&'static str, String);

fn named<'a, T>(all: &'a [(String, T)], name: &str) -> Option<&'a T> {
    all.iter().find(|it| it.0 == name).map(|it| &it.1)
}

impl Written {
    /// Returns the client listeners, with the inter-broker listener first, and the quorum's
    /// listener.
    pub fn resolve(&self) -> Result<(Vec<Listener>, Listener), Misfit> {
        let quorum = self.controller.as_deref().unwrap_or("CONTROLLER");
        let mut all = Vec::<Listener>::new();
        for (name, bound) in &self.bound {
            if all.iter().any(|it| it.name == *name || it.bound == *bound) {
                return Err(("listeners", "a name or port is used twice; make each unique".into()));
            }
            let protocol = named(&self.protocols, name).copied().or(Protocol::parse(name).ok());
            let Some(protocol) = protocol.or((name == quorum).then(Protocol::default)) else {
                let remedy = format!("add {name}:PROTOCOL to listener.security.protocol.map");
                return Err(("listeners", format!("a listener has no protocol; {remedy}")));
            };
            let mut advertised = named(&self.advertised, name).unwrap_or(bound).clone();
            if advertised.host.is_empty() && name != quorum {
                advertised.host = rustix::system::uname().nodename().to_string_lossy().into();
            }
            all.push(Listener { name: name.clone(), protocol, bound: bound.clone(), advertised });
        }
        let at = all.iter().position(|it| it.name == quorum).filter(|_| all.len() > 1);
        let missing =
            || ("listeners", format!("add a client listener, and {quorum} for the quorum"));
        let controller = all.remove(at.ok_or_else(missing)?);
        let mut advertised = self.advertised.iter().map(|(name, _)| name);
        if let Some(name) = advertised.find(|name| named(&self.bound, name).is_none()) {
            let why = format!("no listener is named {name}; use the names in listeners");
            return Err(("advertised.listeners", why));
        }
        if all.iter().any(|listener| listener.advertised.is_wildcard()) {
            let remedy = "write NAME://HOST:PORT for each listener";
            let why = format!("clients need a host to reach this broker at; {remedy}");
            return Err(("advertised.listeners", why));
        }
        let is_secured = all.iter().any(|it| it.protocol != Protocol::default());
        if is_secured && named(&self.protocols, quorum).is_none() && !controller.protocol.has_tls {
            let remedy = format!("write {quorum}:SSL, or {quorum}:PLAINTEXT for a closed network");
            let why = format!("the quorum's port would let anyone control the cluster; {remedy}");
            return Err(("listener.security.protocol.map", why));
        }
        if controller.protocol.has_sasl {
            let why = format!("voters authenticate by certificate, not SASL; write {quorum}:SSL");
            return Err(("listener.security.protocol.map", why));
        }
        let followers = self.inter_broker.as_deref().unwrap_or("PLAINTEXT");
        match all.iter().position(|it| it.name == followers) {
            Some(at) => all[..=at].rotate_right(1),
            None if all.len() == 1 && self.inter_broker.is_none() => {}
            None => {
                let why = "followers need a listener; name any listener except the quorum's";
                return Err(("inter.broker.listener.name", why.to_owned()));
            }
        }
        Ok((all, controller))
    }
}

impl Endpoint {
    pub(super) fn is_wildcard(&self) -> bool {
        ["", "0.0.0.0", "::"].contains(&&*self.host)
    }

    /// Parses `host:port`.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let host = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(host);
        let is_legal = |c: char| c.is_ascii_alphanumeric() || ".-_:%".contains(c);
        let port = port.parse().ok().filter(|port| *port > 0)?;
        (host.len() <= 255 && host.chars().all(is_legal)).then(|| Self { host: host.into(), port })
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

pub(super) fn listeners(text: &str) -> Result<Vec<(String, Endpoint)>, String> {
    let one = |text: &str| {
        let (name, endpoint) = text.split_once("://")?;
        let is_legal = name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
        is_legal.then_some((name.to_uppercase(), Endpoint::parse(endpoint)?))
    };
    let all: Option<_> = list(text).map(one).collect();
    all.ok_or_else(|| "write NAME://HOST:PORT, with commas between them".to_owned())
}

pub(super) fn protocols(text: &str) -> Result<Vec<(String, Protocol)>, String> {
    let one = |text: &str| {
        let (name, protocol) = text.split_once(':').ok_or("write NAME:PROTOCOL for each")?;
        Ok((name.to_uppercase(), Protocol::parse(protocol)?))
    };
    list(text).map(one).collect()
}

pub(super) fn endpoints(text: &str) -> Result<Vec<Endpoint>, String> {
    let all: Option<_> = list(text).filter(|it| !it.is_empty()).map(Endpoint::parse).collect();
    all.ok_or_else(|| "write HOST:PORT, with commas between them".to_owned())
}

pub(super) fn voters(text: &str) -> Result<BTreeMap<BrokerId, Endpoint>, String> {
    let one = |text: &str| {
        let (id, endpoint) = text.split_once('@')?;
        let id = id.parse().ok().filter(|id| *id >= 0)?;
        Some((BrokerId(id), Endpoint::parse(endpoint).filter(|it| !it.host.is_empty())?))
    };
    let all: Option<BTreeMap<_, _>> = list(text).map(one).collect();
    all.filter(|all| all.len() == list(text).count())
        .ok_or_else(|| "write ID@HOST:PORT, with commas between them and each id once".to_owned())
}
