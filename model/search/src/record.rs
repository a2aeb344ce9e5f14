//! Records a path as a trace: every step with its observable output.
//!
//! For a faulty protocol it also predicts the step and field at which correct code must diverge.

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::diff::{Difference, diff};
use klog_trace::trace::{DiscardedMessage, Divergence, Expect, Header, Start};
use klog_trace::{Action, FULL_KLOG, MetadataVersion, PLAIN, Step, Trace};

use crate::system::network;
use crate::system::state::{State, StateExt as _};
use crate::system::{Outcome, System};

/// What a trace is recorded for.
#[derive(Clone, Debug)]
pub struct Purpose<'a> {
    /// The scenario's name.
    pub scenario: &'a str,
    /// The property or witness.
    pub property: &'a str,
    /// `violated`, `witnessed` or `holds`.
    pub verdict: &'a str,
}

/// Records `path` as a trace. If the protocol has faults, the correct protocol is run on the same
/// actions to predict where the code diverges.
pub fn record(system: &System, path: &[Action], purpose: &Purpose<'_>) -> Trace {
    let start = system.initial();
    let mut steps = Vec::new();
    let mut state = start.clone();
    for action in path {
        let outcome = system.step(&state, *action);
        steps.push(step_of(system, steps.len() + 1, &state, *action, &outcome));
        state = outcome.row;
    }

    let expect = match diverges_at(system, path) {
        Some(divergence) => Expect::Diverge(divergence),
        None => Expect::Conform,
    };
    assemble(system, purpose, expect, start_of(system, &start), steps)
}

/// Records the actions of `path` under the correct protocol. Actions that are not enabled there are
/// skipped, and listed in the header.
pub fn record_corrected(system: &System, path: &[Action], purpose: &Purpose<'_>) -> Trace {
    let correct = system.under(system.protocol.corrected());
    let (taken, skipped) = split_enabled(&correct, path);
    let mut trace = record(&correct, &taken, purpose);
    trace.header.skipped = skipped;
    trace.header.fingerprint = trace.fingerprint();
    trace
}

/// Runs a script, and splits its actions into those taken and those skipped as not enabled.
pub fn split_enabled(system: &System, script: &[Action]) -> (Vec<Action>, Vec<Action>) {
    let mut state = system.initial();
    let mut taken = Vec::new();
    let mut skipped = Vec::new();
    for action in script {
        let mut enabled = Vec::new();
        system.enabled(&state, &mut enabled);
        if enabled.contains(action) {
            state = system.step(&state, *action).row;
            taken.push(*action);
        } else {
            skipped.push(*action);
        }
    }
    (taken, skipped)
}

fn assemble(
    system: &System,
    purpose: &Purpose<'_>,
    expect: Expect,
    start: Start,
    steps: Vec<Step>,
) -> Trace {
    let path: Vec<Action> = steps.iter().map(|step| step.action).collect();
    // A header has no field for a limit on all failures together. If the search had one, the header
    // gets the budgets that this path has spent.
    let mut header = Header::new(purpose.scenario, system.scope().bounds_for(&path));
    // Kafka's recovery is listed among the faults, and a replay runs the code without it.
    let mut rule_set = system.rule_set();
    rule_set.metadata = rule_set.metadata.max(MetadataVersion::V2);
    header.rules = Some(rule_set.into());
    header.wrong_disks = system.scope().wrong_disks.filter(|most| *most > 0);
    header.elections = system.scope().elections;
    // These two are variants of klog, and keep the header's default name. The safeguards tell them
    // apart.
    if ![PLAIN, FULL_KLOG].contains(&system.protocol.name.as_str()) {
        header.protocol.clone_from(&system.protocol.name);
    }
    // The rules of an older metadata version are modelled as faults. The header's `rules` imply
    // those, so they are not listed.
    header.faults = system.protocol.without_former_rules().fault_names();
    header.property = purpose.property.into();
    header.verdict = purpose.verdict.into();
    header.expect = expect;
    Trace::new(header, start, steps)
}

/// Builds the start of a trace: every node's state, and the messages in flight.
pub fn start_of(system: &System, state: &State<'_>) -> Start {
    let views = brokers(system).map(|n| (n, state.broker(n).clone()));
    let in_flight = network::messages(state).map(|message| message.envelope.clone());
    Start::new(views.collect(), state.controller().clone(), in_flight.collect())
}

fn brokers(system: &System) -> std::ops::RangeInclusive<Node> {
    1..=system.bounds.brokers
}

/// Builds one step of a trace: the nodes that changed, and the step's output.
pub fn step_of(
    system: &System,
    number: usize,
    before: &State<'_>,
    action: Action,
    after: &Outcome<'_>,
) -> Step {
    let state = &after.row;
    let changed = brokers(system).filter(|n| before.broker(*n) != state.broker(*n));
    let discarded = after.discarded.iter().map(|message| DiscardedMessage {
        connection: message.connection,
        envelope: message.envelope.clone(),
    });

    let mut step = Step::new(number, action);
    step.brokers = changed.map(|n| (n, state.broker(n).clone())).collect();
    step.controller =
        (before.controller() != state.controller()).then(|| state.controller().clone());
    step.sent.clone_from(&after.sent);
    step.discarded = discarded.collect();
    step.idle = after.idle;
    step.published_to.clone_from(&after.published_to);
    step.answers.clone_from(&after.answers);
    step.committed = state.ghost().committed_since(before.ghost());
    step
}

/// Runs `path` under both the protocol of `system` and the correct one. Returns the first step at
/// which their states or outputs differ, or `None` if they always agree.
///
/// The faulty run decides which stale messages both runs drop. So the correct protocol may receive
/// a stale message, which it ignores.
pub fn diverges_at(system: &System, path: &[Action]) -> Option<Divergence> {
    // The same bounds and safeguards, without the faults and custom rules.
    let correct = system.under(system.protocol.corrected());
    let mut faulty_state = system.initial();
    let mut correct_state = correct.initial();
    for (index, action) in path.iter().enumerate() {
        let faulty = system.step(&faulty_state, *action);
        let expected = correct.step_discarding(&correct_state, *action, &faulty.discarded);
        if let Some((node, difference)) = first_difference(system, &faulty, &expected) {
            let Difference { field, left, right } = difference;
            return Some(Divergence { step: index + 1, node, field, faulty: left, correct: right });
        }
        faulty_state = faulty.row;
        correct_state = expected.row;
    }
    None
}

/// Compares in the same order as a replay: brokers, controller, sent messages, client responses.
fn first_difference(
    system: &System,
    faulty: &Outcome<'_>,
    correct: &Outcome<'_>,
) -> Option<(Node, Difference)> {
    // Test for equality first, because `diff` converts both values to JSON, which is costly.
    fn first_field<T: PartialEq + serde::Serialize>(left: &T, right: &T) -> Option<Difference> {
        if left == right { None } else { diff(left, right).into_iter().next() }
    }

    let in_broker = brokers(system).find_map(|n| {
        let difference = first_field(faulty.row.broker(n), correct.row.broker(n))?;
        Some((n, difference))
    });
    let in_controller = || {
        // Leave the last known ELR out of the comparison. It follows from the controller's images,
        // so it can be the first difference only if the faulty protocol does not track it at all.
        // Such a trace then says nothing about what the real code must have there.
        let mut expected = correct.row.controller().clone();
        expected.last_known_elr.clone_from(&faulty.row.controller().last_known_elr);
        first_field(faulty.row.controller(), &expected).map(|difference| (CONTROLLER, difference))
    };
    let in_sent = || {
        let mut difference = first_field(&faulty.sent, &correct.sent)?;
        difference.field = format!("sent{}", difference.field);
        let message = faulty.sent.first().or(correct.sent.first());
        let sender = message.map_or(CONTROLLER, |envelope| envelope.from);
        Some((sender, difference))
    };
    let in_answers = || {
        let mut difference = first_field(&faulty.answers, &correct.answers)?;
        difference.field = format!("answers{}", difference.field);
        Some((CONTROLLER, difference))
    };
    in_broker.or_else(in_controller).or_else(in_sent).or_else(in_answers)
}
