//! A model of Kafka-style log replication for one partition. It shares no logic with `klog`.
//!
//! New code imports from [`open`], whose types can grow. Every other path of this crate belongs to
//! a release whose types cannot, and converts to the open ones.

/// The model: brokers, a controller and clients as stateright actors, with messages in flight,
/// stale leaders, crashes and power losses.
///
/// A protocol is a value, and a known bug replaces one of its rules. A search explores every
/// interleaving within the budgets of a scenario. The modules, in reading order:
///
/// | module | contents |
/// |---|---|
/// | [`protocol`](open::protocol) | the rules, the actors that apply them, and the faults |
/// | [`actor_model`](open::actor_model) | those actors in stateright's own `ActorModel` |
/// | [`system`](open::system) | the global state, the network, and the steps between states |
/// | [`search`](open::search) | the search of a scenario, and its report |
/// | [`studies`](open::studies) | the suite, bug reports, mutants, and a TLA+ port |
#[path = ""]
pub mod open {
    pub mod actor_model;
    pub mod protocol;
    pub mod search;
    pub mod studies;
    pub mod system;
}

mod compat;

pub use compat::*;

/// The allocator that `check` uses, which makes the tests' searches faster too.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
