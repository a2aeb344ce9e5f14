//! Released functions of the open modules that nothing here needs any more.
//!
//! The *open* modules are today's API, as opposed to the frozen one in this folder. The
//! *safeguards* are klog's defences against a *wrong disk*, which has been rolled back or altered
//! unnoticed.

use klog_protocol::Protocol;

use crate::system::scope::Scope;

/// The budget of wrong disks in the scenario with this name.
pub fn wrong_disks_of(name: &str) -> Option<u8> {
    crate::scenario::by_name(name)?.wrong_disks
}

impl Scope {
    /// Spells the protocol's safeguards as headers and checkpoints do: with a budget of wrong
    /// disks, which is 0 if there are none.
    #[doc(hidden)]
    #[must_use]
    pub fn under(self, protocol: &Protocol) -> Self {
        let implied = protocol.rule_set().within(&self.bounds).has_safeguards().then_some(0);
        Self { wrong_disks: self.wrong_disks.or(implied), ..self }
    }
}
