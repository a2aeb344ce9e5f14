//! Turns on mutants of the real code. Each is behind a switch that has the name of its fault.

use klog::mutant::{self, NAMES, UNWATCHED};
use klog_model::fault::Fault;

/// The faults that have a mutant, in the model's order.
pub fn mutants() -> impl Iterator<Item = Fault> {
    Fault::ALL.iter().copied().filter(|fault| NAMES.contains(&fault.info().name))
}

/// Returns the names of the switches that turn on these faults' mutants, plus the switch that turns
/// off the implementation's assertions. Returns a one-line error if a fault has no mutant.
pub fn switches(faults: &[Fault]) -> Result<Vec<&'static str>, String> {
    let switch = |fault: &Fault| {
        let name = fault.info().name;
        let known = NAMES.contains(&name).then_some(name);
        known.ok_or_else(|| format!("`{name}` has no mutant in the implementation; leave it out"))
    };
    faults.iter().map(switch).chain([Ok(UNWATCHED)]).collect()
}

/// Turns on these faults' [`switches`], and no others, for the whole process.
pub fn activate(faults: &[Fault]) -> Result<(), String> {
    mutant::enable(&switches(faults)?);
    Ok(())
}
