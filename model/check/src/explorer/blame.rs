//! Finds what a harm is due to, by replaying its steps under fewer faults.

use klog_model::fault::Fault;
use klog_model::protocol::Protocol;
use klog_model::record::split_enabled;
use klog_model::recovery::RecoveryFault;
use klog_model::system::System;
use klog_show::harm::Harm;
use klog_show::history::History;
use klog_trace::{Action, ClusterView};

use crate::cause::{Cause, ending, needed};
use crate::names;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blame {
    /// Under `klog` the same steps do no such harm.
    Rules(Culprits),
    /// They lose the record under `klog` too, but the guarantee does not cover it.
    Beyond(Cause),
    /// They do it under `klog` too, within the guarantee.
    Klog,
    /// They do it in the real code, and not in its model.
    Code,
}

/// What a harm needs of its protocol: without any one of these, its steps do no such harm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Culprits {
    /// The user's own rules.
    pub lines: Vec<String>,
    pub faults: Vec<Fault>,
    pub of_recovery: Vec<RecoveryFault>,
    /// Faults that merely let one of the steps happen, such as a restart before the fencing, or
    /// that let a high watermark pass a divergence which is there without them.
    pub enablers: Vec<Fault>,
    /// The rules that the first culprit replaces, an own rule before a fault.
    pub rules: Vec<&'static str>,
    /// Why `klog` loses the record all the same, if it does.
    pub under_klog: Option<Cause>,
}

impl Blame {
    /// `actions` must lead to a state with this harm.
    pub fn of(system: &System, actions: &[Action], harm: Harm) -> Self {
        let is_claimed = |view: &ClusterView| !view.ghost.outside_claim();
        let is_violation = matches!(harm, Harm::Lost { is_committed: true, .. })
            && is_claimed(&ending(system, actions).0);
        // The loss of another record, or one that the guarantee excuses, is another harm.
        let harms = |system: &System| {
            let (view, history) = ending(system, actions);
            history.shows(harm) && (!is_violation || is_claimed(&view))
        };
        let klog = System::new(Protocol::klog(), system.bounds.clone());
        let (view, history) = ending(&klog, actions);
        let cause = cause_of(harm, &view, &history);
        if harms(&klog) {
            return cause.map_or(Self::Klog, Self::Beyond);
        }
        if system.protocol.is_correct() {
            return Self::Code;
        }
        let system = System::new(needed(system, &harms), system.bounds.clone());
        Self::Rules(Culprits { under_klog: cause, ..Culprits::of(&system, actions, harm) })
    }

    /// In a few words: the faults and own rules, or what the guarantee leaves out.
    pub fn name(&self) -> String {
        match self {
            Self::Rules(Culprits { lines, faults, of_recovery, .. }) => {
                let faults = faults.iter().map(|fault| fault.info().name);
                let faults = faults.chain(of_recovery.iter().map(|fault| fault.info().name));
                lines.iter().map(String::as_str).chain(faults).collect::<Vec<_>>().join(", ")
            }
            Self::Beyond(cause) => cause.name().to_owned(),
            Self::Klog => "a flaw of klog's rules".to_owned(),
            Self::Code => "the real code departs from the model".to_owned(),
        }
    }
}

/// Why correct rules lose the record of this harm, if they do.
fn cause_of(harm: Harm, view: &ClusterView, history: &History) -> Option<Cause> {
    let Harm::Lost { value, .. } = harm else { return None };
    let (loss, fate) = history.loss_of(value)?;
    Cause::of(loss, fate, view)
}

impl Culprits {
    /// Sorts the faults and own rules of a system that has no others than the needed ones.
    fn of(system: &System, actions: &[Action], harm: Harm) -> Self {
        let protocol = &system.protocol;
        let skipped = |system: &System| split_enabled(system, actions).1.len();
        let is_minor = |fault: &Fault| {
            let mut fewer = protocol.clone();
            fewer.faults.retain(|it| it != fault);
            let fewer = System::new(fewer, system.bounds.clone());
            skipped(&fewer) > skipped(system) || harm.logs_differ(&ending(&fewer, actions).0)
        };
        let (mut enablers, mut faults): (Vec<_>, Vec<_>) =
            protocol.faults.iter().copied().partition(is_minor);
        // Sending a request that should not be sent enables a step too, and can be the whole cause.
        if faults.is_empty() && protocol.own.is_empty() {
            faults = std::mem::take(&mut enablers);
        }
        let names = protocol.fault_names();
        let lines = names.iter().filter_map(|it| names::line_of(it)).map(str::to_owned).collect();
        let mut first = Protocol { faults: faults.clone(), ..protocol.clone() };
        first.own.truncate(1);
        first.faults.truncate(1 - first.own.len());
        Self {
            lines,
            faults,
            of_recovery: protocol.recovery_faults(),
            enablers,
            rules: first.replaced_rules(),
            under_klog: None,
        }
    }
}
