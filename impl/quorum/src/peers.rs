//! Tracks the other members as they join, change address and leave.
//!
//! A member's address can come from two places: the settings, which name the initial voters, and
//! its [`Node`] in the replicated membership.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use klog_host::Limit;
use tokio::sync::Notify;

use crate::lock::lock;
use crate::messages::Node;
use crate::peer::{Caller, Peer};
use crate::runtime::spawn;
use crate::scope::Handle;
use crate::types::Members;

/// A peer and the task that watches it.
type Watched = (Arc<Peer>, Handle<()>);

pub struct Peers {
    pub caller: Arc<Caller>,
    /// Notified when a peer refuses a connection.
    pub refusal: Arc<Notify>,
    all: Mutex<BTreeMap<u64, Watched>>,
}

impl Peers {
    /// Creates peers for the configured voters.
    pub fn new(caller: Caller) -> Self {
        let peers = Self { caller: caller.into(), refusal: Arc::default(), all: Mutex::default() };
        for &id in peers.caller.config.voters.keys() {
            peers.learn(id, &Node::default());
        }
        peers
    }

    pub fn get(&self, id: u64) -> Option<Arc<Peer>> {
        lock(&self.all).get(&id).map(|(peer, _)| peer.clone())
    }

    pub fn all(&self) -> BTreeMap<u64, Arc<Peer>> {
        lock(&self.all).iter().map(|(&id, (peer, _))| (id, peer.clone())).collect()
    }

    /// Returns the addresses of all peers and of the configured voters.
    pub fn addresses(&self) -> Vec<String> {
        let known = self.all().into_values().map(|peer| peer.name.get());
        known.chain(self.caller.config.voters.values().cloned()).collect()
    }

    /// Returns a member's address, which is empty if neither the membership nor the settings have
    /// one. The settings take precedence, so that all voters can move at once, unless they may name
    /// an address that the member has left.
    pub fn address(&self, id: u64, node: &Node) -> String {
        let Some(configured) = self.caller.config.voters.get(&id) else {
            return node.address.clone();
        };

        // For example, the settings name voter 2 at host A, and it has since joined again from host
        // B. A is then among its former addresses, and B is used. If the operator changes the
        // settings to host C, that is no former address, and C is used. An earlier release kept no
        // such list (`None`), so any address may have been left.
        let may_have_left = node.has_joined
            && node.former.as_ref().is_none_or(|former| former.contains(configured));
        if may_have_left { node.address.clone() } else { configured.clone() }
    }

    /// Returns the members, each with its [address](Self::address).
    pub fn addressed(&self, members: &Members) -> BTreeMap<u64, Node> {
        members
            .nodes()
            .map(|(&id, node)| (id, self.moved(id, node, self.address(id, node))))
            .collect()
    }

    /// Returns the member's node with a new `address`. The address in `node` and the one in the
    /// settings are added to its former addresses, unless they equal the new one. Only the most
    /// recent former addresses are kept.
    pub fn moved(&self, id: u64, node: &Node, address: String) -> Node {
        let mut former = node.former.clone().unwrap_or_default();
        let configured = self.caller.config.voters.get(&id);
        for left in [&node.address].into_iter().chain(configured) {
            if *left != address && !left.is_empty() {
                former.retain(|earlier| earlier != left);
                former.push(left.clone());
            }
        }
        former.drain(..Limit::FormerAddresses.surplus(former.len()));
        Node { address, former: Some(former), ..*node }
    }

    /// Adds a peer, or updates its address.
    pub fn learn(&self, id: u64, node: &Node) {
        let address = self.address(id, node);
        if address.is_empty() {
            return;
        }

        if let Some(peer) = self.get(id) {
            peer.move_to(address);
        } else if id != self.caller.config.id {
            let peer = Arc::new(Peer::new(id, address, self.caller.clone()));
            let watch = spawn(peer.clone().watch(self.refusal.clone()));
            lock(&self.all).insert(id, (peer, watch));
        }
    }

    pub fn forget(&self, id: u64) {
        let gone = lock(&self.all).remove(&id);
        if let Some((_, watch)) = gone {
            watch.abort();
        }
    }
}
