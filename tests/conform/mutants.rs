//! Mutants of the real code: known mistakes, and what notices them.
//!
//! Each fault of the model that the real code can have was written into it a second time, from its
//! sentence (`impl/mutated/build/table.rs`). With one of them made, [`judge`] asks which of the
//! ways of comparing model and code notices it, and [`bugs`] whether the code now does what a trace
//! of the broken model says, down to the lost record.

pub mod bugs;
pub mod judge;
pub mod means;
pub mod page;
pub(crate) mod quiet;
pub mod reasons;
mod states;
pub mod syntax;

use klog::mutant::{self, NAMES, UNWATCHED};
use klog_model::fault::Fault;

/// The faults of the model that are written into the real code, in the model's order.
pub fn mutants() -> impl Iterator<Item = Fault> {
    Fault::ALL.iter().copied().filter(|fault| NAMES.contains(&fault.info().name))
}

/// The mistakes of these faults by their names, without the checks by which the code would stop at
/// them. An error is one line and names one that has no place there.
pub fn mistakes(faults: &[Fault]) -> Result<Vec<&'static str>, String> {
    let mistake = |fault: &Fault| {
        let name = fault.info().name;
        let has_place = NAMES.contains(&name).then_some(name);
        has_place.ok_or_else(|| format!("`{name}` has no place in the real code; leave it out"))
    };
    faults.iter().map(mistake).chain([Ok(UNWATCHED)]).collect()
}

/// Makes these [`mistakes`] from now on.
pub fn make(faults: &[Fault]) -> Result<(), String> {
    mutant::make(&mistakes(faults)?);
    Ok(())
}

/// What is wrong with the lists: a mutant that is no fault, a fault that is neither a mutant nor
/// without a place. One line each.
pub fn gaps() -> Vec<String> {
    let placeless = |name: &str| reasons::NO_PLACE.iter().any(|row| row.0 == name);
    let strange = NAMES.iter().filter(|name| **name != UNWATCHED && Fault::by_name(name).is_none());
    let strange = strange.map(|name| format!("{name} is no fault of the model"));
    let faults = Fault::ALL.iter().map(|fault| fault.info().name);
    let torn = faults.filter(|name| placeless(name) == NAMES.contains(name));
    let torn = torn.map(|name| {
        format!("{name} must either be a mutant of the code or have a reason why it is none")
    });
    strange.chain(torn).collect()
}
