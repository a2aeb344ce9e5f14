//! Checks the fix that each report in docs/findings/ proposes, on top of Kafka's other rules.

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_model::proposed::ProposedFix;
use klog_search::report::{Job, Report, run};
use klog_search::scenario::by_name;
use klog_search::{Checks, Files, Goal, Limits};
use klog_trace::Safeguards;

pub struct Gap {
    pub name: &'static str,
    /// The fix in a few words.
    pub fix: &'static str,
    faults: &'static [Fault],
    /// The proposed fix, or `None` if the fix is to adopt klog's rule.
    proposed: Option<ProposedFix>,
    /// Further scenarios in which to check the fix, besides the one that exposes the gap.
    scenarios: &'static [&'static str],
}

const fn gap(name: &'static str, fix: &'static str, faults: &'static [Fault]) -> Gap {
    Gap { name, fix, faults, proposed: None, scenarios: &[] }
}

pub const GAPS: [Gap; 8] = [
    Gap {
        proposed: Some(ProposedFix::ResetAfterSkippedEpoch),
        // Only a reassignment gives one leader two epochs in a row.
        scenarios: &["reassign", "reassign-twice", "put-back"],
        ..gap("X1", "reset progress after a skipped epoch", &[Fault::KeepFollowerLeoOnReElection])
    },
    gap("X2", "keep the proposal if no epoch changes", &[Fault::EqualPartitionEpochCancels]),
    gap(
        "X3",
        "apply a raised min ISR first; version it",
        &[Fault::MinIsrChangeWithoutEpoch, Fault::HwBeforeMinIsrRises],
    ),
    gap("X4", "recompute the HW after a rejection", &[Fault::NoHwAfterRevert]),
    gap("X5", "recompute HW on shrink runs and fencing", &[Fault::NoHwOnEligibilityChange]),
    gap("X6", "bump the partition epoch on a rejection", &[Fault::RefusalWithoutEpoch]),
    Gap {
        proposed: Some(ProposedFix::JoinAtLogStart),
        scenarios: &["deletion-power", "retry-deletion"],
        ..gap("X7", "join only at the leader's log start", &[Fault::JoinBeforeForgetting])
    },
    gap("X8", "recompute the HW when the min ISR changes", &[Fault::NoHwOnMinIsrChange]),
];

/// Returns Kafka's rules with every gap fixed as in klog, so that other gaps cannot cause a loss
/// while one fix is checked. This includes two gaps without a report in docs/findings/: counting
/// stale fetches from a fenced broker, and Kafka's rules for recovery.
pub fn kafka_without_gaps() -> Protocol {
    let mut faults = Protocol::kafka().faults;
    faults.retain(|fault| GAPS.iter().all(|gap| !gap.faults.contains(fault)));
    faults.retain(|fault| *fault != Fault::StaleFetchCountsWhileFenced && !fault.is_of_recovery());
    Protocol::klog_with(&faults)
}

impl Gap {
    /// Whether the proof can check this fix. That requires a gap that loses records, and a fix that
    /// adopts klog's rule, as [`kafka_without_gaps`] does.
    pub fn is_for_the_proof(&self) -> bool {
        self.proposed.is_none() && matches!(self.counterexample().goal, Goal::Violate(_))
    }

    /// Searches for the violation that this gap in Kafka's protocol causes, with or without the
    /// fix.
    pub fn search(&self, is_fixed: bool, limits: &Limits) -> Vec<Report> {
        let Counterexample { scenario, goal, partner } = self.counterexample();

        // Kafka lacks klog's safeguards, which would hide a gap.
        let mut protocol = kafka_without_gaps().with_safeguards(Safeguards::Off);
        // Some gaps show only together with a second fault, which stays in either case.
        protocol.faults.extend(partner);
        // A proposed fix is applied on top of Kafka's rule. Any other fix leaves the faults out.
        if !is_fixed || self.proposed.is_some() {
            protocol.faults.extend(self.faults);
        }
        if is_fixed && let Some(fix) = self.proposed {
            protocol = protocol.with_proposed_fix(fix);
        }

        let mut scenarios = vec![scenario];
        if is_fixed {
            scenarios.extend(self.scenarios);
        }

        // Without the fix, it is enough to reproduce the gap's violation. With it, check every
        // invariant or, if the gap is a stall, the progress property that it breaks.
        let checks_only_goal = !is_fixed || matches!(goal, Goal::Lose(_));
        let only = checks_only_goal.then(|| goal.row().0);
        let search = |name: &str| {
            let bounds = by_name(name).expect("a scenario").bounds;
            let job = Job::new(name.to_owned(), protocol.clone(), bounds)
                .only(only)
                .asked(Checks::Safety);
            run(&job, limits, &Files::default()).expect("only files can fail")
        };
        scenarios.into_iter().map(search).collect()
    }

    fn counterexample(&self) -> Counterexample {
        // Each fault records the scenario and the goal by which the standard suite detects it.
        let caught = self.faults[0].info().caught;
        let (goal, _) = caught.hit().expect("every gap has a counterexample");
        Counterexample { scenario: caught.scenario(), goal, partner: caught.partner() }
    }
}

/// Where the search exposes a gap, and what it finds there.
struct Counterexample {
    scenario: &'static str,
    goal: Goal,
    /// Another fault that the counterexample needs.
    partner: Option<Fault>,
}
