//! Types that describe and check the behaviour of a cluster, and the format of a trace.
//!
//! Import from [`open`], whose types can grow. The paths of the releases up to 0.2 still work, but
//! are not shown here. The code is in `traces/terms`.

/// What happened, what was observed, and what must hold.
pub mod open {
    #[doc(inline)]
    pub use klog_terms::{
        Acks, Action, BrokerView, ClientResponse, ClusterView, Connection, ControllerView,
        Divergence, Elections, Envelope, EpochStart, Expect, Ghost, Header, Image, Message,
        MetadataVersion, ProcessState, Record, Role, RuleSet, Safeguards, Step, Trace, TraceError,
        World, acks, action, assignment, bounds, check_header, checks, diff, ghost, message,
        progress, property, trace, usage, view, witness,
    };
}
