//! The *changes* that `any-failures` and `walks` try to catch, each with its name. A change is a
//! protocol with one fault or with one mutated rule.

use crate::rule_mutants::{Mutant, survivors};
use klog_model::Protocol;
use klog_model::fault::Fault;

/// A fault that shows only together with another one is tried with that one.
pub fn faults() -> Vec<(String, Protocol)> {
    let with = |fault: &Fault| {
        let faults: Vec<_> = [*fault].into_iter().chain(fault.info().caught.partner()).collect();
        (fault.info().name.to_owned(), Protocol::klog_with(&faults))
    };
    Fault::ALL.iter().map(with).collect()
}

pub fn surviving_mutants() -> Vec<(String, Protocol)> {
    let with = |mutant: Mutant| {
        let rules = mutant.rules();
        (mutant.name, Protocol::klog().with_own("mutant", move |own| own.clone_from(&rules)))
    };
    let survives = |mutant: &Mutant| survivors::reason(&mutant.name).is_some();
    Mutant::all().into_iter().filter(survives).map(with).collect()
}
