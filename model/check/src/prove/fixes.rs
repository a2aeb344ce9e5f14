//! Checks the fix that each report in docs/findings/ proposes, on top of Kafka's other rules.

use klog_protocol::Protocol;
use klog_protocol::fault::Fault;
use klog_protocol::proposed::ProposedFix;
use klog_search::scenario::by_name;
use klog_search::{Checks, Files, Goal, Limits};
use klog_studies::report::{Job, Report, run};

pub struct Gap {
    pub name: &'static str,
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
    faults.retain(|it| GAPS.iter().all(|gap| !gap.faults.contains(it)));
    faults.retain(|it| *it != Fault::StaleFetchCountsWhileFenced && !it.is_of_recovery());
    Protocol::klog_with(&faults)
}

impl Gap {
    /// Whether the proof can check this fix. That requires a gap that loses records, and a fix that
    /// adopts klog's rule, as [`kafka_without_gaps`] does.
    pub fn is_for_the_proof(&self) -> bool {
        self.proposed.is_none() && matches!(detection(self.faults[0]).1, Goal::Violate(_))
    }

    /// Searches for the violation that this gap in Kafka's protocol causes, with or without the
    /// fix.
    pub fn search(&self, is_fixed: bool, limits: &Limits) -> Vec<Report> {
        let (scenario, goal, partner) = detection(self.faults[0]);
        let mut protocol = kafka_without_gaps();
        protocol.faults.extend(partner);
        if !is_fixed || self.proposed.is_some() {
            protocol.faults.extend(self.faults);
        }
        if let Some(fix) = self.proposed.filter(|_| is_fixed) {
            protocol = protocol.with_proposed_fix(fix);
        }
        let only = (!is_fixed || matches!(goal, Goal::Lose(_))).then(|| goal.row().0);
        let search = |name: &str| {
            let (bounds, protocol) = (by_name(name).expect("a scenario").bounds, protocol.clone());
            let (scenario, asked) = (name.to_owned(), Checks::Safety);
            let job = Job::new(scenario, protocol, bounds).only(only).asked(asked);
            run(&job, limits, &Files::default()).expect("only files can fail")
        };
        let more = self.scenarios.iter().copied().filter(|_| is_fixed);
        [scenario].into_iter().chain(more).map(search).collect()
    }
}

fn detection(fault: Fault) -> (&'static str, Goal, Option<Fault>) {
    let caught = fault.info().caught;
    let (goal, _) = caught.hit().expect("every gap has a counterexample");
    (caught.scenario(), goal, caught.partner())
}
