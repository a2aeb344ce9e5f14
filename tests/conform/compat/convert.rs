//! The conversions that leave out what the release did not have. Each module is a mark of
//! [`klog_terms::closed`].
//!
//! The types of the releases up to 0.2 are *closed*: they cannot gain a field or a variant. Today's
//! types are *open*. A field marked `as known_faults` or `as recorded` is converted between the two
//! by the `to_open` and `from_open` of that module.

/// A list of *faults*, which are broken rules of the model. The closed list has only those whose
/// names the release knew, so it lacks the newer ones and those of recovery.
pub mod known_faults {
    use klog_protocol::fault as today;
    use klog_studies::compat::fault::Fault;
    pub use klog_terms::compat::all_open as to_open;

    #[inline]
    pub fn from_open(faults: &[today::Fault]) -> Vec<Fault> {
        faults.iter().filter_map(|fault| Fault::by_name(fault.info().name)).collect()
    }
}

/// A trace that a check recorded. Its header names a protocol, such as a version of Kafka, and
/// lists faults. The release did not list the faults of recovery that the version implies, so the
/// closed trace leaves them out.
pub mod recorded {
    use klog_studies::compat::protocol::Protocol;
    use klog_terms as today;
    use klog_terms::compat::{Released as _, Trace, released};

    #[inline]
    pub fn to_open(trace: &Trace) -> today::Trace {
        trace.to_open()
    }

    #[inline]
    pub fn from_open(open: &today::Trace) -> Trace {
        let mut trace: Trace = released(open);
        // The fingerprint covers the header. Renew it below, unless it was already stale.
        let has_valid_fingerprint = trace.header.fingerprint == trace.fingerprint();

        // `recovery_faults` are the faults in how a version recovers from a crash, such as electing
        // the last known leader. They depend only on the protocol's name, so the rest is filler.
        let version = Protocol { name: trace.header.protocol.clone(), ..Protocol::klog() };
        for implied in version.recovery_faults() {
            trace.header.faults.retain(|name| name != implied.info().name);
        }

        if has_valid_fingerprint {
            trace.header.fingerprint = trace.fingerprint();
        }
        trace
    }
}
