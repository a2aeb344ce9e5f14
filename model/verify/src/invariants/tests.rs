//! Shows that merged steps and symmetry reduction keep every step that an invariant can see.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use klog_lang::Watch;
use klog_trace::bounds::{Bounds, Clock};
use klog_trace::{Acks, World};
use levelwise::fingerprint::of_value;

use super::*;
use crate::names;

/// An invariant that always holds, and notes the [`UNREDUCED_FIELDS`] before and after each step.
#[derive(Debug)]
struct Recorder {
    fields: Vec<Watch>,
    /// The hash of those fields, for the hash of each state's nodes and history.
    seen: Mutex<BTreeMap<u64, u64>>,
    steps: Mutex<BTreeSet<[u64; 2]>>,
}

impl Recorder {
    fn new(brokers: Node, fields: &[&str]) -> Self {
        let paths = fields
            .iter()
            .flat_map(|field| (1..=brokers).map(|id| field.replace("broker.", &format!("b{id}."))));
        let fields = paths.map(|path| Watch::parse(&path).unwrap()).collect();
        Self { fields, seen: Mutex::default(), steps: Mutex::default() }
    }

    fn visible(&self, state: &StateView<'_, '_>) -> u64 {
        let brokers: Vec<_> = state.nodes().map(|id| state.broker(id)).collect();
        let whole = of_value(&(brokers, state.controller(), state.ghost()), 0);

        let values = self.fields.iter().map(|field| field.value(state).to_string());
        let mut seen = self.seen.lock().unwrap();
        *seen.entry(whole).or_insert_with(|| of_value(&values.collect::<Vec<_>>(), 0))
    }
}

impl invariant::Invariant for Recorder {
    fn id(&self) -> &'static str {
        "recorder"
    }

    fn expression(&self) -> String {
        String::new()
    }

    fn reads_previous(&self) -> bool {
        true
    }

    fn reads_acknowledged(&self) -> bool {
        false
    }

    fn holds<'b, 'a>(&self, before: Option<&StateView<'b, 'a>>, now: &StateView<'b, 'a>) -> bool {
        let step = [before.unwrap_or(now), now].map(|state| self.visible(state));
        self.steps.lock().unwrap().insert(step);
        true
    }
}

/// Whether a reduced search and an unreduced one show the same steps on these fields.
fn sees_every_step(protocol: &str, bounds: &Bounds, fields: &[&str]) -> bool {
    let protocol = names::protocol(protocol).unwrap();
    let bounds = Bounds { records: 1, acks: vec![Acks::All], ..bounds.clone() };

    let symmetry = protocol.asymmetric_rule().is_none();
    let reduced = Job::new("custom", protocol, bounds).symmetry(symmetry);
    let mut whole = reduced.clone().symmetry(false);
    whole.bounds.interleaving = Interleaving::Full;

    let [reduced, whole] = [reduced, whole].map(|job| {
        let recorder = Arc::new(Recorder::new(job.bounds.brokers, fields));
        let invariants = [Arc::clone(&recorder) as _];
        let run = invariant::run(&job, &invariants, &Limits::default(), &Files::default(), false);
        assert!(run.unwrap().exhausted());
        recorder.steps.lock().unwrap().clone()
    });
    reduced == whole
}

fn lag_check() -> Bounds {
    Bounds { lag_checks: 1, ..Bounds::NOTHING }
}

#[test]
fn no_reduction_changes_the_unreduced_fields() {
    assert!(sees_every_step("klog", &lag_check(), &UNREDUCED_FIELDS));
    assert!(!sees_every_step("klog", &lag_check(), &["broker.partition_epoch"]));
}

#[test]
#[ignore = "slow"]
fn no_reduction_changes_the_unreduced_fields_after_any_failure() {
    let failures = [
        Bounds { moves: 1, ..Bounds::NOTHING },
        Bounds { crashes: 1, ..Bounds::NOTHING },
        Bounds { power_losses: 1, ..Bounds::NOTHING },
        Bounds { shutdowns: 1, ..Bounds::NOTHING },
        Bounds { fences: 1, ..Bounds::NOTHING },
        Bounds { resets: 1, ..lag_check() },
        Bounds { min_isr_changes: 1, ..lag_check() },
        Bounds { controller_failovers: 1, ..lag_check() },
        Bounds { clock: Clock::Exact, clock_jumps: 1, ..Bounds::NOTHING },
        Bounds { reassignments: 1, ..Bounds::NOTHING },
        Bounds { deletions: 1, ..Bounds::NOTHING },
    ];
    for protocol in ["klog", "plain-isr", "kafka-4.x"] {
        for min_isr in [1, 2] {
            for failure in &failures {
                let bounds = Bounds { min_isr, ..failure.clone() };
                assert!(
                    sees_every_step(protocol, &bounds, &UNREDUCED_FIELDS),
                    "{protocol}: {bounds:?}"
                );
            }
        }
    }
    assert!(sees_every_step("klog", &Bounds { brokers: 3, ..lag_check() }, &UNREDUCED_FIELDS));
}

#[test]
#[ignore = "slow"]
fn no_reduction_hides_a_membership_or_an_id_from_a_rule() {
    let bounds = Bounds { moves: 1, ..lag_check() };
    for rule in [
        "truncation_on_following: if in_isr then leo else 0",
        "joins: leo >= hw and eligible and replica = 1",
        "may_lead: is_active and in_isr and replica = 2",
    ] {
        assert!(sees_every_step(&format!("klog+({rule})"), &bounds, &UNREDUCED_FIELDS), "{rule}");
    }
}
