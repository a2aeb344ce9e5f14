//! The sets of failures that `check prove` covers. docs/configurations.md has the argument.

use klog_trace::open::Acks;

use super::trial::Trial;

/// Whether the proof rules out a loss in this trial. The proof applies only to klog's rules. It
/// does not guarantee that a record survives an election from outside the ISR and the ELR. So the
/// trial must have too few failures to force such an election.
pub(super) fn covers(Trial { system, settings, .. }: &Trial) -> bool {
    let bounds = &system.bounds;
    // `bounds.fences` also counts each replica that starts out of sync.
    let hit = bounds.fences + bounds.shutdowns + bounds.crashes + bounds.power_losses;
    let isr_remains = match bounds.lag_checks {
        0 => hit < settings.replicas,
        _ => hit + settings.in_sync() == settings.replicas,
    };
    let elr_remains =
        !settings.unclean && bounds.min_isr_changes == 0 && bounds.power_losses < settings.min_isr;
    let is_claimed = system.protocol.is_correct() && settings.acks == Acks::All && settings.elr;
    is_claimed && (isr_remains || elr_remains)
}
