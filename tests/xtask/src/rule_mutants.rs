//! Mutation testing of the specification: each rule with one argument, or its result, mutated.
//!
//! Mutants are generated from the list of rules by the [`operators`]. The suite should kill every
//! mutant that behaves differently from its rule ([`evaluate`]), or [`survivors`] says why not.

pub mod command;
pub mod evaluate;
pub mod page;
pub mod survivors;

pub use klog_model::mutants::{Mutant, operators};

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::evaluate::{ALSO_LEFT_OUT, LARGE, LEFT_OUT, SCENARIOS};
    use klog_search::scenario::{Scenario, Suite, scenarios};

    #[test]
    fn every_standard_scenario_is_run_or_explicitly_left_out() {
        let is_tried = |scenario: &Scenario| scenario.suite == Suite::Ci || scenario.name == LARGE;
        let suite = scenarios().into_iter().filter(is_tried).map(|scenario| scenario.name);
        let tried: BTreeSet<&str> =
            SCENARIOS.iter().chain(&LEFT_OUT).chain([&ALSO_LEFT_OUT]).copied().collect();
        assert_eq!(suite.collect::<BTreeSet<_>>(), tried);
    }
}
