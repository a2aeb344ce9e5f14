//! Released functions of the open modules that nothing here needs any more.
//!
//! The *open* modules are today's API, as opposed to the frozen one in this folder. The
//! *safeguards* are klog's defences against a *wrong disk*, which has been rolled back or altered
//! unnoticed.
//!
//! A *scope* is a cluster with its *budgets*, which say how often each kind of failure may happen
//! in one run.

use klog_protocol::Protocol;

use crate::system::scope::Scope;

/// The budget of wrong disks in the scenario with this name.
pub fn wrong_disks_of(name: &str) -> Option<u8> {
    crate::scenario::by_name(name)?.wrong_disks
}

impl Scope {
    /// Returns the scope as a trace's header or a checkpoint states it.
    ///
    /// Those formats have no field for the safeguards. They say that the safeguards are in force by
    /// having a budget of wrong disks, even one of 0. So this adds a budget of 0 if the protocol
    /// has the safeguards within these bounds, and the scope has no budget yet.
    #[doc(hidden)]
    #[must_use]
    pub fn under(self, protocol: &Protocol) -> Self {
        let has_safeguards = protocol.rule_set().within(&self.bounds).has_safeguards();
        let wrong_disks = match self.wrong_disks {
            None if has_safeguards => Some(0),
            given => given,
        };
        Self { wrong_disks, ..self }
    }
}
