//! How release 0.4 asked for the parts of a [`RuleSet`](klog_terms::RuleSet).
//!
//! A rule set is a metadata version of klog, and whether its *safeguards* are on. These are the
//! recorded epoch starts and the replicas' objections.

use klog_terms::bounds::Bounds;
use klog_terms::{MetadataVersion, Safeguards};

use crate::Protocol;

#[doc(hidden)]
impl Protocol {
    /// Turns the safeguards off, which makes `klog` the protocol `plain-isr`.
    #[must_use]
    pub fn made_plain(self) -> Self {
        self.with_safeguards(Safeguards::Off)
    }

    /// Whether the protocol has the safeguards, at least within some bounds.
    pub fn is_klog(&self) -> bool {
        self.rule_set().has_safeguards()
    }

    /// Whether the safeguards are in force within these bounds. Those of `klog` need the ELR.
    pub fn keeps_history(&self, bounds: &Bounds) -> bool {
        self.rule_set().within(bounds).has_safeguards()
    }

    pub fn metadata_version(&self) -> MetadataVersion {
        self.rule_set().metadata
    }
}
