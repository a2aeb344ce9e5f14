//! Decides which of a setting's values take effect.

use super::{Entry, Features, Rank, Scope, Sources, Stated, safety};
use crate::evidence::COMMAND_LINE;
use crate::settings::Key;

/// The values of one setting for the topics that do not set it.
#[derive(Default)]
pub struct OfCluster {
    pub values: Vec<Stated>,
    /// Whether some node has no value, not even a default.
    pub has_gap: bool,
    pub warnings: Vec<String>,
}

impl Sources {
    pub(crate) fn elr(&self) -> Option<&Stated> {
        let values = self.entry(&Scope::All, Key::Elr)?.values.iter();
        values.min_by_key(|stated| safety(Key::Elr, stated))
    }

    pub(crate) fn of_topic(&self, topic: &str, key: Key) -> Vec<Stated> {
        if let Some(own) = self.entry(&Scope::Topic(topic.to_owned()), key) {
            return own.values.clone();
        }

        let of_brokers = self.internal.get(topic).and_then(|values| values.get(&key));
        let mut values = of_brokers.cloned().unwrap_or_default();
        let is_typed = |stated: &Stated| stated.place.starts_with(COMMAND_LINE);
        if values.iter().any(is_typed) {
            values.retain(is_typed);
        }
        values
    }

    /// Returns the values of the brokers, controllers or producers that decide a setting.
    pub(crate) fn of_cluster(&self, key: Key, features: Features) -> OfCluster {
        let mut cluster = OfCluster::default();
        let (deciding, others): (Vec<&Scope>, Vec<&Scope>) = self
            .entries
            .keys()
            .filter(|scope| self.may_set(scope, key))
            .partition(|scope| self.decides(scope, key, features));

        // A value for the whole cluster counts beside those of the nodes, since a file that names
        // no node may not reach them. Only `kafka-configs` replaces theirs.
        let shared = self.entry(&Scope::All, key);
        let mut uses_shared = deciding.is_empty();
        for scope in &deciding {
            match (self.entry(scope, key), shared.map(|entry| entry.rank)) {
                (None, rank) => {
                    uses_shared = true;
                    cluster.has_gap |= rank.is_none();
                }
                (Some(own), Some(Rank::ClusterDefault)) if own.rank < Rank::Dynamic => {
                    uses_shared = true;
                }
                (Some(own), rank) => {
                    uses_shared |= own.rank < Rank::Dynamic && rank > Some(Rank::Implied);
                    cluster.values.extend(own.values.clone());
                }
            }
        }
        cluster.values.extend(shared.filter(|_| uses_shared).into_iter().flat_map(Entry::values));

        let set_elsewhere = others.iter().filter_map(|scope| self.entry(scope, key));
        let mut set_elsewhere = set_elsewhere.flat_map(Entry::values).filter(|own| !own.is_default);
        let is_dynamic = shared.is_some_and(|entry| entry.rank == Rank::ClusterDefault);
        if let Some(controller) = self.nodes().find(|scope| self.is_controller(scope)) {
            // For example, a mere broker sets min.insync.replicas=2, but with the ELR its
            // controller's default of 1 counts.
            let least = cluster.values.iter().filter_map(|stated| safety(key, stated)).min();
            if let Some(ignored) = set_elsewhere.find(|own| least < safety(key, own))
                && !deciding.is_empty()
                && deciding.iter().all(|scope| self.is_controller(scope))
            {
                let name = key.broker_name();
                let place = ignored.place;
                cluster.warnings.push(format!("{place} is ignored; {controller} decides {name}"));
            }
        } else if let Some(place) = others.iter().find_map(|scope| self.mere_brokers.get(scope))
            && !is_dynamic
        {
            let why = "the defaults of a controller override this broker's; add its settings";
            cluster.values.extend(set_elsewhere);
            cluster.values.push(Stated::unknown(format!("{place}: {why}"), place));
        }
        cluster
    }

    /// A broker counts as a controller too, unless its roles say otherwise.
    fn is_controller(&self, scope: &Scope) -> bool {
        match scope {
            Scope::Broker(_) => !self.mere_brokers.contains_key(scope),
            _ => matches!(scope, Scope::Controller(_)),
        }
    }

    fn may_set(&self, scope: &Scope, key: Key) -> bool {
        match scope {
            Scope::Broker(_) | Scope::Controller(_) => !matches!(key, Key::Acks | Key::Elr),
            Scope::Producer(_) => self.entry(scope, key).is_some(),
            Scope::All | Scope::Topic(_) => false,
        }
    }

    /// Whether the value of this broker, controller or producer can take effect.
    fn decides(&self, scope: &Scope, key: Key, features: Features) -> bool {
        let is_broker = matches!(scope, Scope::Broker(_));
        let rank = self.entry(scope, key).map(|entry| entry.rank);
        match key {
            Key::Acks | Key::Elr => true,
            Key::Unclean => self.is_controller(scope),
            // With the ELR, the controller writes its own min ISR as the cluster's default.
            Key::MinIsr if features.has_elr => {
                self.is_controller(scope) || rank == Some(Rank::Dynamic)
            }
            Key::Flush | Key::MinIsr => is_broker,
            Key::Replicas => {
                self.is_controller(scope)
                    || rank > Some(Rank::Implied)
                    || features.brokers_impose_default
            }
        }
    }
}
