//! A model of Kafka-style log replication for one partition. It shares no logic with `klog`.
//!
//! Import from [`open`], whose types can grow. The paths of the releases up to 0.2 still work, but
//! are not shown here. The code is in `model/protocol`, `model/search` and `model/studies`.

/// The model: brokers, a controller and clients as stateright actors, with messages in flight,
/// stale leaders, crashes and power losses.
///
/// A protocol is a value, and a known bug replaces one of its rules. A search explores every
/// interleaving within the budgets of a scenario. The modules, in reading order:
///
/// | module | contents |
/// |---|---|
/// | [`protocol`](open::protocol) | the rules, the actors that apply them, and the faults |
/// | [`system`](open::system) | the global state, the network, and the steps between states |
/// | [`search`](open::search) | the search of a scenario, and its report |
/// | [`studies`](open::studies) | the suite, bug reports, mutants, and a TLA+ port |
pub mod open {
    #[doc(inline)]
    pub use klog_search::system;

    /// The suites, the recorded traces, bug reports, mutants, benchmarks and a TLA+ port.
    pub mod studies {
        #[doc(inline)]
        pub use klog_studies::{cases, scripts, suite};
    }

    /// The rules, the brokers and the controller that apply them, and the faults.
    pub mod protocol {
        #[doc(inline)]
        pub use klog_protocol::{
            CustomRules, FORMER_RULES, KAFKA, KAFKA_ALONE, KAFKA_RECOVERY, LADDER, Protocol,
            Version, broker, controller, fault, goal, node, proposed, rules,
        };
    }

    /// Searching a scenario: the goals, the engine and its limits, and the result.
    pub mod search {
        #[doc(inline)]
        pub use klog_search::{
            CheckpointConfig, Checks, Confinement, Engine, Files, Goal, Identity, Limits,
            ModelPanic, Observer, SearchResult, Statistics, across, bfs, by_stateright, distinct,
            record, scenario, search, search_confined, search_with,
        };
        #[doc(inline)]
        pub use klog_studies::{report, text};
    }
}
