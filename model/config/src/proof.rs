//! The sets of failures that the theorems of `check prove` cover. Those theorems say, for clusters
//! of any size, when a committed record survives.
//!
//! A covered trial needs no search.

use klog_trace::Acks;

use super::trial::Trial;

/// Whether a theorem rules out a loss in this trial.
///
/// The proof is about klog's rules with the ELR on. It also makes assumptions about an *election by
/// logs*, in which the controller compares the replicas' logs once ISR and ELR are empty. A trial
/// meets those, because it deletes no records, and because either theorem says that a copy
/// survives.
pub(super) fn covers(trial: &Trial) -> bool {
    let Trial { system, settings, .. } = trial;
    let has_proved_rules =
        system.protocol.is_correct() && settings.acks == Acks::All && settings.elr;
    has_proved_rules && (are_failures_tolerated(trial) || is_one_unharmed(trial))
}

/// The condition of the theorem `failures-tolerated`: elections are clean, and fewer than min ISR
/// brokers lose data.
fn are_failures_tolerated(Trial { system, settings, .. }: &Trial) -> bool {
    let bounds = &system.bounds;
    // An operator who changes the min ISR may lower it to 1.
    let least_min_isr =
        if bounds.min_isr_changes == 0 { settings.min_isr.min(settings.replicas) } else { 1 };
    // The model counts a lost disk as a power loss, so these are all failures that destroy data.
    !settings.unclean && bounds.power_losses < least_min_isr
}

/// The condition of the theorem `one-unharmed-suffices`: no failure hits some replica.
fn is_one_unharmed(Trial { system, settings, .. }: &Trial) -> bool {
    let bounds = &system.bounds;
    // `bounds.fences` also counts each replica that starts out of sync.
    let hit = bounds.fences + bounds.shutdowns + bounds.crashes + bounds.power_losses;
    // One lag can take any number of followers out of the ISR, so it may hit all the others.
    bounds.lag_checks == 0 && hit < settings.replicas
}
