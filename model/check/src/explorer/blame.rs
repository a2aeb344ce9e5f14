//! Finds the cause of a *harm* (a lost record, diverged logs or a stalled commit) by replaying its
//! steps with fewer faults.

use klog_model::open::protocol::Protocol;
use klog_model::open::protocol::fault::Fault;
use klog_model::open::search::record::split_enabled;
use klog_model::open::system::System;
use klog_show::harm::Harm;
use klog_show::history::History;
use klog_trace::open::{Action, ClusterView};

use crate::cause::{Cause, ending, needed};
use crate::names;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blame {
    /// Faults or custom rules are the cause: the same steps do not cause this harm under `klog`.
    Rules(Culprits),
    /// The steps also lose the record under `klog`, through failures that replication does not
    /// guarantee to survive.
    Beyond(Cause),
    /// The steps also cause the harm under `klog`, although replication guarantees to prevent it.
    Klog,
    /// The steps cause the harm in the real code, but not in the model.
    Code,
}

/// The faults and custom rules that are needed to reproduce a loss, divergence or stall.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Culprits {
    /// The user's own rules.
    pub lines: Vec<String>,
    pub faults: Vec<Fault>,
    /// Faults that the replay needs, but that are not the cause. Such a fault only enables a step,
    /// such as a restart before fencing, or lets a high watermark pass an existing divergence.
    pub enablers: Vec<Fault>,
    /// The names of the rules that the first culprit replaces. Custom rules come before faults.
    pub rules: Vec<&'static str>,
    /// Why `klog` also loses the record, if it does.
    pub under_klog: Option<Cause>,
}

impl Blame {
    /// Finds the cause of `harm`. `actions` must lead to a state that has this harm.
    pub fn of(system: &System, actions: &[Action], harm: Harm) -> Self {
        let is_claimed = |view: &ClusterView| !view.ghost.outside_claim();
        let is_violation = matches!(harm, Harm::Lost { is_committed: true, .. })
            && is_claimed(&ending(system, actions).0);
        // A replay must lose the same record. If the original loss violates the durability
        // guarantee, the replay must also stay within the failures that the guarantee covers.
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

    /// Returns a short label: the faults and custom rules, or the failure that the guarantee does
    /// not cover.
    pub fn name(&self) -> String {
        match self {
            Self::Rules(Culprits { lines, faults, .. }) => {
                let faults = faults.iter().map(|fault| fault.info().name);
                lines.iter().map(String::as_str).chain(faults).collect::<Vec<_>>().join(", ")
            }
            Self::Beyond(cause) => cause.name().to_owned(),
            Self::Klog => "a flaw of klog's rules".to_owned(),
            Self::Code => "the real code departs from the model".to_owned(),
        }
    }
}

/// Returns why the correct rules also lose this record, if they do.
fn cause_of(harm: Harm, view: &ClusterView, history: &History) -> Option<Cause> {
    let Harm::Lost { value, .. } = harm else { return None };
    let (loss, fate) = history.loss_of(value)?;
    Cause::of(loss, fate, view)
}

impl Culprits {
    /// Separates the faults that cause `harm` from those that only enable a step or expose a
    /// divergence. `system` must have only the faults and custom rules that are needed for `harm`.
    fn of(system: &System, actions: &[Action], harm: Harm) -> Self {
        let protocol = &system.protocol;
        let skipped = |system: &System| split_enabled(system, actions).1.len();
        let is_minor = |fault: &Fault| {
            if fault.is_of_recovery() {
                return false;
            }
            let fewer =
                System::new(protocol.keeping(|other| other != fault), system.bounds.clone());
            skipped(&fewer) > skipped(system) || harm.logs_differ(&ending(&fewer, actions).0)
        };
        let (mut enablers, mut faults): (Vec<_>, Vec<_>) =
            protocol.faults.iter().copied().partition(is_minor);
        // Blame the enablers if there is no other cause. A real cause can look like an enabler: if
        // a fault sends a forbidden request, it also enables the step that delivers the request.
        if faults.is_empty() && protocol.own.is_empty() {
            faults = std::mem::take(&mut enablers);
        }
        let names = protocol.fault_names();
        let lines = names.iter().filter_map(|it| names::line_of(it)).map(str::to_owned).collect();
        let mut first = protocol.keeping(|fault| faults.contains(fault) && !fault.is_of_recovery());
        first.own.truncate(1);
        first.faults.truncate(1 - first.own.len());
        Self { lines, faults, enablers, rules: first.replaced_rules(), under_klog: None }
    }
}
