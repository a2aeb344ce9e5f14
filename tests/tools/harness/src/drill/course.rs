//! Takes the steps of one of the model's drills, and compares the cluster with the model after
//! each.
//!
//! Once the two differ, the drill is off course. It goes on, and whichever broker leads takes the
//! part of the model's leader.
//!
//! The model's brokers b1, b2 and b3 are *parts*, and a `Cast` says which real broker plays each. A
//! *situation* is the leader, the ISR and the acknowledged records. A step lists in `then` the
//! situations on the way to the loss, and in `or` those that a system without the bug may be in.

use klog_drill::drill::{Drill, Situation, Step};
use klog_drill::operation::Operation;
use klog_trace::action::Node;

use super::driver::Obstacle;
use super::operator::Operator;

/// The paces within which a system must show the model's ISR, or else its acknowledgements.
pub const ISR_PATIENCE: u32 = 10;
const ACKNOWLEDGEMENT_PATIENCE: u32 = 2;

/// The driver's broker for each of the model's.
#[derive(Clone)]
struct Cast(Vec<Node>);

/// Returns the order in which the brokers are to return. With `is_swapped`, b2 and b3 swap their
/// parts, for a system that prefers the other one in elections.
pub fn follow(
    operator: &mut Operator<'_>,
    drill: &Drill,
    is_swapped: bool,
) -> Result<Vec<Node>, Obstacle> {
    let mut cast = Cast(operator.roles.initial.clone());
    if is_swapped {
        // These are the indices of b2 and b3.
        cast.0.swap(1, 2);
    }

    for (index, step) in drill.steps.iter().enumerate() {
        let is_hurried = drill.steps.get(index + 1).is_some_and(|next| next.at_once);
        // The real leader may no longer be the model's, so give it the part that led after the
        // previous step.
        if !operator.is_on_course() {
            cast.follow_leader(operator, &drill.steps[index.saturating_sub(1)]);
        }

        let operation = step.operation.renamed(|part| cast.broker(part));
        let former_leader = operator.roles.leader;
        take(operator, operation, is_hurried)?;
        // The next failure must follow this pause or kill before the others can react to it, so
        // nothing is awaited or compared here.
        if is_hurried && operation.silences() {
            continue;
        }

        if operator.is_on_course() {
            cast.await_step(operator, step)?;
        }
        if !is_hurried {
            // Let the brokers run for one pace, so that followers can fetch or truncate.
            operator.rest(operation)?;
        }

        // Note the first record that is acknowledged sooner than in the model, as in a system that
        // commits by majority. The drill stays on course, but a loss may then have another cause.
        let is_due =
            |record: &u8| step.then.iter().any(|model| model.acknowledged.contains(record));
        let early = operator.seen.acknowledged.iter().copied().find(|record| !is_due(record));
        operator.record.early = operator.record.early.or(early);

        // Look once more. The drill is off course if the cluster is in none of the step's
        // situations, or if the driver has no status.
        if operator.is_on_course() && !(operator.look()? && cast.reaches(operator, step)) {
            let expected = cast.situation(operator, &step.then[0]);
            // If the other follower was elected, the next attempt swaps the parts of the two.
            operator.record.elected_another =
                has_elected_another(operator, &expected, former_leader);
            let why = difference(&operator.seen, &expected);
            operator.leave_course(format!(
                "after step {} ({}), {why}",
                index + 1,
                operation.name()
            ));
        }
    }

    // The brokers that the drill names return first, and then any others.
    Ok(drill.returns.iter().chain(&[1, 2, 3]).map(|part| cast.broker(*part)).collect())
}

/// Whether the cluster and the model have replaced the first leader by different brokers.
fn has_elected_another(operator: &Operator<'_>, expected: &Situation, former_leader: Node) -> bool {
    // A system that commits by majority elects by log, so swapped parts would not help.
    let commits_by_majority = operator.isr.is_none() && operator.record.early.is_some();
    if commits_by_majority || former_leader != operator.roles.initial[0] {
        return false;
    }
    let Some(in_model) = expected.leader else { return false };
    let Some(in_cluster) = operator.seen.leader else { return false };
    in_model != in_cluster && in_model != former_leader && in_cluster != former_leader
}

fn take(
    operator: &mut Operator<'_>,
    operation: Operation,
    is_hurried: bool,
) -> Result<(), Obstacle> {
    let needs_leader = matches!(operation, Operation::Write | Operation::Read | Operation::Move(_));
    if needs_leader && !operator.can_take(operation) {
        // A correct system may lack the leader or the member of the ISR that a faulty one has.
        if operator.is_on_course() {
            operator.skip(operation);
            return Ok(());
        }
        operator.await_leader()?;
    }
    operator.take(operation, is_hurried)?;

    if is_hurried && matches!(operation, Operation::Resume(_)) {
        operator.await_acknowledgement()?;
    }
    Ok(())
}

fn difference(seen: &Situation, expected: &Situation) -> String {
    if expected.leader != seen.leader || expected.isr != seen.isr {
        return format!("{seen}, but in the model {expected}");
    }
    match expected.acknowledged.iter().find(|sent| !seen.acknowledged.contains(sent)) {
        Some(late) => format!("r{late} is not acknowledged"),
        None => "the driver has no status".into(),
    }
}

impl Cast {
    fn broker(&self, part: Node) -> Node {
        self.0[usize::from(part) - 1]
    }

    /// A situation of the model with the driver's brokers. It has no ISR if the system has none.
    fn situation(&self, operator: &Operator<'_>, model: &Situation) -> Situation {
        let broker = |part: &Node| self.broker(*part);
        let isr = model.isr.iter().filter(|_| operator.isr.is_some()).map(broker).collect();
        Situation::new(model.leader.as_ref().map(broker), isr, model.acknowledged.clone())
    }

    /// Waits for one of the step's situations, but never for a settled election to change.
    fn await_step(&mut self, operator: &mut Operator<'_>, step: &Step) -> Result<(), Obstacle> {
        let paces = if operator.isr.is_some() { ISR_PATIENCE } else { ACKNOWLEDGEMENT_PATIENCE };
        let is_decided = |now: &Operator<'_>| {
            let leads = |cast: &Self| {
                step.then
                    .iter()
                    .chain(&step.or)
                    .any(|model| cast.situation(now, model).leader == now.seen.leader)
            };
            // Waiting is futile once a leader is elected whom none of the step's situations has.
            let is_settled = now.is_led() || now.isr.is_none();
            self.reaches(now, step) || (is_settled && !self.choices(now).iter().any(leads))
        };
        operator.until(operator.pace * paces, is_decided).map(drop)
    }

    /// Two followers that no step has told apart can still swap their parts.
    fn choices(&self, operator: &Operator<'_>) -> Vec<Self> {
        let first_leader = self.0[0];
        // An operation spares the followers if renaming every broker to b1 leaves it as it is.
        let spares_followers = |done: &Operation| done.renamed(|_| first_leader) == *done;
        let mut choices = vec![self.clone()];
        if operator.roles.done.iter().all(spares_followers) {
            choices.push(Self(vec![first_leader, self.0[2], self.0[1]]));
        }
        choices
    }

    /// Whether the cluster is in one of the step's situations. It takes the cast that fits.
    fn reaches(&mut self, operator: &Operator<'_>, step: &Step) -> bool {
        // Without an ISR, it makes no difference whether a leader that is gone is still named. So
        // the two situations also match if they do once such a leader is removed from each.
        let roles = &operator.roles;
        let without_gone_leader = |mut situation: Situation, is_gone: &dyn Fn(Node) -> bool| {
            situation.leader.take_if(|leader| operator.isr.is_none() && is_gone(*leader));
            situation
        };
        let is_dead = |leader| roles.is_down(leader);
        // The real leader is gone if it is paused, cut off or down, unless it is the `incumbent`: a
        // silent leader whose successor the drill has not waited for yet.
        let has_expired = |leader| !roles.is_heard(leader) && roles.incumbent != Some(leader);
        let seen_without_gone_leader = without_gone_leader(operator.seen.clone(), &has_expired);

        let fitting = step.then.iter().chain(&step.or).find_map(|model| {
            let fits = |cast: &Self| {
                let expected = cast.situation(operator, model);
                // `allows` needs the same leader and ISR, and at least the model's
                // acknowledgements.
                expected.allows(&operator.seen)
                    || without_gone_leader(expected, &is_dead).allows(&seen_without_gone_leader)
            };
            self.choices(operator).into_iter().find(fits)
        });
        let Some(cast) = fitting else { return false };
        *self = cast;
        true
    }

    /// Gives the part of the model's leader after this step to the real one, if neither is away.
    fn follow_leader(&mut self, operator: &Operator<'_>, step: &Step) {
        let is_present = |index: &usize| !operator.roles.is_away(self.0[*index]);
        let parts = step.then.iter().filter_map(|model| model.leader);
        let part = parts.map(|part| usize::from(part) - 1).find(is_present);
        let real = self.0.iter().position(|broker| Some(*broker) == operator.seen.leader);
        if let Some(part) = part
            && let Some(real) = real
            && is_present(&real)
        {
            self.0.swap(part, real);
        }
    }
}
