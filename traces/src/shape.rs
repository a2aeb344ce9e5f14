//! Checks that a trace names only the brokers and values of its bounds.

use crate::action::{Action, CONTROLLER, Node};
use crate::assignment::Assignment;
use crate::bounds::Bounds;
use crate::message::{Envelope, Image, Message};
use crate::trace::{FIX_LINE, Start, Step, Trace, TraceError};
use crate::version::MetadataVersion;
use crate::view::{BrokerView, ControllerView, Role};

impl Trace {
    /// Checks that the trace has steps, and that its initial state and actions name exactly the
    /// brokers of its bounds.
    pub fn check_shape(&self) -> Result<(), TraceError> {
        let fail = |line, what| {
            let remedy = if line == 1 { "fix the header" } else { FIX_LINE };
            Err(TraceError { line, column: 0, what, remedy })
        };

        let Bounds { brokers, min_isr, .. } = self.header.bounds;
        if brokers == 0 || min_isr == 0 {
            return fail(1, "a partition needs a broker and a min ISR of at least 1".to_owned());
        }
        if self.header.rules.is_none() {
            return fail(1, "the header lacks `rules`".to_owned());
        }
        let rule_set = self.header.rule_set();
        if self.header.wrong_disks.is_some() && !rule_set.has_safeguards() {
            return fail(1, "`wrong_disks` needs the safeguards".to_owned());
        }
        if rule_set.has_safeguards() && rule_set.metadata < MetadataVersion::V3 {
            return fail(1, "the safeguards need metadata version 3".to_owned());
        }
        let has_horizon = rule_set.has_safeguards() && rule_set.metadata >= MetadataVersion::V5;
        if !self.header.elections.are_usual() && !has_horizon {
            return fail(1, "`elections` needs metadata version 5 and the safeguards".to_owned());
        }
        if self.header.bounds.spares >= brokers {
            return fail(1, "a partition needs a broker that is not a spare".to_owned());
        }

        if !self.start.brokers.keys().copied().eq(1..=brokers) {
            return fail(2, format!("the start line must list brokers 1 to {brokers}"));
        }
        if self.steps.is_empty() {
            return fail(2, "the trace has no steps".to_owned());
        }
        for (line, step) in (3..).zip(&self.steps) {
            check_step_shape(&self.header.bounds, step).or_else(|what| fail(line, what))?;
        }
        Ok(())
    }

    /// Checks that views, messages and responses refer only to brokers and values within the
    /// bounds, so that properties can index by them. [`Trace::check_shape`] covers the actions.
    pub fn check_names(&self) -> Result<(), TraceError> {
        let bounds = &self.header.bounds;
        let error_in = |line, what| TraceError { line, column: 0, what, remedy: FIX_LINE };

        check_start_names(bounds, &self.start).map_err(|what| error_in(2, what))?;
        for (line, step) in (3..).zip(&self.steps) {
            check_step_names(bounds, step).map_err(|what| error_in(line, what))?;
        }
        Ok(())
    }
}

/// Checks the brokers and the value that a step's action names, and the brokers that it changes.
fn check_step_shape(bounds: &Bounds, step: &Step) -> Result<(), String> {
    if let Action::Reassign { to } = step.action {
        check_ids(bounds, to.nodes())?;
    }
    if let Action::Send { value, .. } = step.action {
        check_values(bounds, [value])?;
    }

    // Only a reset may name the controller.
    let is_reset = matches!(step.action, Action::Reset { .. });
    let in_action = step.action.nodes().into_iter().flatten();
    check_ids(bounds, in_action.filter(|id| !is_reset || *id != CONTROLLER))?;
    check_ids(bounds, step.published_to.iter().chain(step.brokers.keys()).copied())
}

fn check_start_names(bounds: &Bounds, start: &Start) -> Result<(), String> {
    for view in start.brokers.values() {
        check_broker(bounds, view)?;
    }
    check_controller(bounds, &start.controller)?;
    for message in &start.in_flight {
        check_message(bounds, message)?;
    }
    Ok(())
}

fn check_step_names(bounds: &Bounds, step: &Step) -> Result<(), String> {
    for view in step.brokers.values() {
        check_broker(bounds, view)?;
    }
    if let Some(controller) = &step.controller {
        check_controller(bounds, controller)?;
    }
    for message in &step.sent {
        check_message(bounds, message)?;
    }
    check_values(bounds, step.answers.iter().map(|response| response.value))
}

fn check_ids(bounds: &Bounds, named: impl IntoIterator<Item = Node>) -> Result<(), String> {
    let brokers = bounds.brokers;
    match named.into_iter().find(|id| !(1..=brokers).contains(id)) {
        Some(id) => Err(format!("b{id} is not one of the {brokers} brokers")),
        None => Ok(()),
    }
}

fn check_registrations(bounds: &Bounds, registered: usize) -> Result<(), String> {
    let brokers = bounds.brokers;
    if registered != usize::from(brokers) {
        return Err(format!("{registered} brokers are registered, but the bounds have {brokers}"));
    }
    Ok(())
}

fn check_values(bounds: &Bounds, named: impl IntoIterator<Item = u8>) -> Result<(), String> {
    // A second producer writes one more value.
    let records = if bounds.has_two_producers() { bounds.records + 1 } else { bounds.records };
    match named.into_iter().find(|value| !(1..=records).contains(value)) {
        Some(value) => Err(format!("value {value} is not one of the {records} produced")),
        None => Ok(()),
    }
}

fn check_broker(bounds: &Bounds, view: &BrokerView) -> Result<(), String> {
    check_values(bounds, view.waiting.iter().map(|waiting| waiting.value))?;
    match &view.role {
        Role::None => Ok(()),
        Role::Follower { leader, .. } => check_ids(bounds, *leader),
        Role::Leader { isr, pending, followers, known, .. } => {
            let proposed = pending.iter().flat_map(|proposal| &proposal.isr).map(|(id, _)| *id);
            let followers = followers.iter().map(|follower| follower.broker);
            check_ids(bounds, isr.iter().copied().chain(proposed).chain(followers))?;
            check_registrations(bounds, known.len())
        }
    }
}

fn check_controller(bounds: &Bounds, view: &ControllerView) -> Result<(), String> {
    check_ids(bounds, view.last_known_elr.iter().copied())?;
    std::iter::once(&view.image).chain(&view.old).try_for_each(|image| {
        let Image { leader, last_leader, isr, elr, brokers, .. } = image;
        check_ids(bounds, leader.iter().chain(last_leader).chain(isr).chain(elr).copied())?;
        if let Some(Assignment { replicas, adding, removing }) = &image.assignment {
            check_ids(bounds, replicas.iter().chain(adding).chain(removing).copied())?;
        }
        check_registrations(bounds, brokers.len())
    })
}

fn check_message(bounds: &Bounds, sent: &Envelope) -> Result<(), String> {
    match &*sent.message {
        Message::AlterPartition { isr, .. } => {
            check_ids(bounds, isr.iter().map(|(id, _)| *id).chain([sent.from]))
        }
        Message::AlterPartitionAnswer { isr, .. } => {
            check_ids(bounds, isr.iter().copied().chain([sent.to]))
        }
        _ => check_ids(bounds, [sent.from, sent.to]),
    }
}
