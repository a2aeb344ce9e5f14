//! The narrator, which describes each step in one short sentence in Kafka's words.
//!
//! A sentence begins with the `event`, and goes on with what the `broker` or the `controller`
//! makes of it. It ends with any record that is lost by that. Every command, export and page takes
//! its sentences from here; [`crate::text`] has the model's own terms.
//!
//! The *actor* is the node at which a step happens. A typical sentence is "b3's fetch confirms v1,
//! so b1 commits it", where ", so b1 " is the *link* from the event to the actor's first reaction.

mod broker;
mod controller;
mod event;
#[cfg(test)]
mod tests;

use std::fmt;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::{ClusterView, Message, Step, Trace, World as _};

use crate::history::History;
use crate::in_flight::{delivered, node_of};
use crate::incident::Incident;
use crate::lanes::missing_value;
use crate::scene::Scene;
use crate::text::{capitalized, values};

/// A path, with the sentence and the scene of each step.
#[derive(Clone, Debug)]
pub struct Narration {
    pub start: Scene,
    pub steps: Vec<NarratedStep>,
}

#[derive(Clone, Debug)]
pub struct NarratedStep {
    pub step: Step,
    pub sentence: Sentence,
    /// The scene after the step.
    pub scene: Scene,
}

impl Narration {
    pub fn of(trace: &Trace) -> Self {
        let mut scenes = Scene::along(trace);
        let mut narration = Self::at(scenes.next().expect("a trace has a start"));
        for (step, scene) in trace.steps.iter().zip(scenes) {
            narration.push(step.clone(), scene);
        }
        narration
    }

    /// A path without any step yet.
    pub fn at(start: Scene) -> Self {
        Self { start, steps: Vec::new() }
    }

    /// Appends a step, and the scene to which it leads.
    pub fn push(&mut self, step: Step, scene: Scene) {
        let sentence = narrate(self.end(), &step);
        self.steps.push(NarratedStep { step, sentence, scene });
    }

    pub fn end(&self) -> &Scene {
        self.steps.last().map_or(&self.start, |last| &last.scene)
    }

    /// Every scene, the start first.
    pub fn scenes(&self) -> impl Iterator<Item = &Scene> {
        std::iter::once(&self.start).chain(self.steps.iter().map(|step| &step.scene))
    }

    /// The scene after the step with this number. A skipped step leaves the scene as it was.
    pub fn scene_after(&self, number: usize) -> &Scene {
        let taken = self.steps.iter().rfind(|narrated| narrated.step.step <= number);
        taken.map_or(&self.start, |narrated| &narrated.scene)
    }

    /// The step with this number, unless a replay has skipped it.
    pub fn step(&self, number: usize) -> Option<&NarratedStep> {
        self.steps.iter().find(|narrated| narrated.step.step == number)
    }
}

/// What a step does. It has no capital and no full stop, so that it fits a table or a clause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sentence {
    text: String,
    pub turn: Option<Turn>,
}

/// A turning point in the life of a record, in rising order of weight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Turn {
    Acknowledged,
    /// A broker truncates a committed record.
    Truncated,
    Diverged,
    Lost,
}

impl Turn {
    /// The word of the sentence that names it.
    fn word(self) -> &'static str {
        match self {
            Self::Acknowledged => "acknowledges",
            Self::Truncated => "truncates",
            Self::Diverged => "diverge",
            Self::Lost => "lost",
        }
    }
}

impl Sentence {
    /// With a capital and a full stop.
    pub fn complete(&self) -> String {
        capitalized(&self.text) + "."
    }

    /// With its turning point in capitals, for a terminal.
    pub fn stressed(&self) -> String {
        if let Some(word) = self.turn.map(Turn::word)
            && let Some((front, back)) = self.text.rsplit_once(word)
        {
            return format!("{front}{}{back}", word.to_uppercase());
        }
        self.text.clone()
    }
}

impl fmt::Display for Sentence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Narrates a step that is taken in the scene `before`.
pub fn narrate(before: &Scene, step: &Step) -> Sentence {
    let after = before.view.after(step);
    let history = before.history.after(&before.view, step, &after);
    let change = Change { scene: before, step, before: &before.view, after: &after, history };

    // The event says what happens, such as "b3's fetch confirms v1" or "b1 is fenced".
    let event = event::of(&change);
    let actor = node_of(step.action);
    let mut clauses = vec![event.text.clone()];

    // A broker's reactions are predicates, such as "commits it", where "it" is the record that the
    // event names. The first is joined to the event by its link. Without a link, the event's
    // subject is the broker itself, and each reaction is one more clause.
    if actor != CONTROLLER {
        let mut reactions = broker::reactions(&change, actor, event.record).into_iter();
        if let Some(link) = &event.link
            && let Some(first) = reactions.next()
        {
            clauses[0].push_str(link);
            clauses[0].push_str(&first);
        }
        clauses.extend(reactions);
    }

    // The controller's decisions follow, such as "b2 is elected".
    clauses.extend(controller::decisions(&change, &event));

    let last = clauses.pop().expect("there is an event");
    let text =
        if clauses.is_empty() { last } else { format!("{}, and {last}", clauses.join(", ")) };
    let text = text + &change.describe_incident(actor);
    Sentence { text, turn: change.turn(actor) }
}

/// One step, with the states on both sides of it.
struct Change<'a> {
    /// The scene before the step, which has the message that the step delivers.
    scene: &'a Scene,
    step: &'a Step,
    before: &'a ClusterView,
    after: &'a ClusterView,
    /// The history that includes this step.
    history: History,
}

impl Change<'_> {
    /// The message that the step delivers.
    fn message(&self) -> Option<&Message> {
        delivered(self.scene, self.step.action).map(|envelope| &*envelope.message)
    }

    /// The committed records that a broker lacks after the step.
    fn lacks(&self, broker: Node) -> Vec<u8> {
        let offsets = 0..self.after.ghost.committed.len();
        offsets.filter_map(|offset| missing_value(self.after, broker, offset)).collect()
    }

    /// The records that leave a broker's log in this step.
    fn removed(&self, broker: Node) -> Vec<u8> {
        only_in(self.before, self.after, broker)
    }

    /// The records that enter a broker's log in this step.
    fn added(&self, broker: Node) -> Vec<u8> {
        only_in(self.after, self.before, broker)
    }

    fn is_committed(&self, value: u8) -> bool {
        let mut records = self.history.records().iter();
        records.any(|record| record.value == value && record.committed.is_some())
    }

    /// Names a broker, and says so if it still acts as the leader after it was replaced.
    fn named(&self, broker: Node) -> String {
        if self.after.leads(broker).is_some() && !self.after.leads_now(broker) {
            format!("the deposed leader b{broker}")
        } else {
            format!("b{broker}")
        }
    }

    fn newly_lost(&self) -> Vec<u8> {
        let losses = self.history.losses().map(|(loss, _)| loss);
        losses.filter(|loss| loss.step == self.step.step).map(|loss| loss.value).collect()
    }

    fn new_divergence(&self) -> Option<Incident> {
        let mut incidents = self.history.incidents().into_iter();
        let (step, incident) =
            incidents.find(|(_, incident)| matches!(incident, Incident::Diverged { .. }))?;
        (step == self.step.step).then_some(incident)
    }

    /// The end of the sentence, if the step loses a record or shows that two logs diverge.
    fn describe_incident(&self, actor: Node) -> String {
        let lost = self.newly_lost();
        let records = values(&lost);
        let verb = if lost.len() == 1 { "is" } else { "are" };

        // The leader that lacks the records is named only if the sentence is not about it already.
        let leader = self.after.current_leaders().next().filter(|leader| *leader != actor);
        match (self.new_divergence(), leader) {
            (None, _) if lost.is_empty() => String::new(),
            (Some(divergence), _) if lost.is_empty() => format!(", and now {divergence}"),
            (Some(_), _) => format!(", so the logs diverge and {records} {verb} lost"),
            (None, Some(leader)) => {
                format!(", but the leader b{leader} lacks {records}, which {verb} lost")
            }
            // The loss follows directly from the event, as in "b2 leads, so v1 is lost".
            (None, None) if self.is_takeover(actor) => format!(", so {records} {verb} lost"),
            (None, None) => format!(", but {records} {verb} lost"),
        }
    }

    /// Whether all that a broker does is to become the leader.
    fn is_takeover(&self, broker: Node) -> bool {
        broker != CONTROLLER
            && self.before.leads(broker).is_none()
            && broker::reactions(self, broker, None).is_empty()
    }

    /// The weightiest turning point of this step, if it has any.
    fn turn(&self, actor: Node) -> Option<Turn> {
        let truncates = actor != CONTROLLER
            && broker::truncated(self, actor).iter().any(|value| self.is_committed(*value));
        let turns = [
            (Turn::Acknowledged, self.step.answers.iter().any(|response| response.error == 0)),
            (Turn::Truncated, truncates),
            (Turn::Diverged, self.new_divergence().is_some()),
            (Turn::Lost, !self.newly_lost().is_empty()),
        ];
        turns.into_iter().filter(|(_, happens)| *happens).map(|(turn, _)| turn).max()
    }
}

/// The records that a broker has in one state, and not at the same offset in the other.
fn only_in(one: &ClusterView, other: &ClusterView, broker: Node) -> Vec<u8> {
    let others: Vec<_> = other.broker(broker).records().collect();
    let only = one.broker(broker).records().filter(|record| !others.contains(record));
    only.map(|(_, record)| record.value).collect()
}
