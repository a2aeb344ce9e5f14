//! Tests that each story shows what it says.

use klog_lang::Predicate;
use klog_model::Protocol;
use klog_search::system::System;
use klog_trace::{Acks, Action, ClusterView};
use klog_verify::account::cause::{Cause, ending};
use klog_verify::names;
use klog_verify::paths::navigator::ReplayedStep;
use klog_verify::stories::stories;

use crate::library::{Library as _, Story};
use crate::models::Models;
use crate::page::fragment;
use crate::query::{PageState, Query};

#[test]
fn every_claim_of_a_story_holds() {
    let models = Models::new("one-crash", klog_trace::bounds::Bounds::NOTHING);
    for (story, file) in models.stories().iter().zip(stories()) {
        let navigator = models.open(&story.name, &story.rules).expect("it can be opened");

        // Every step is enabled, and gives the clients the responses that the story lists.
        let end = navigator.follow(&story.path, usize::MAX);
        for (number, (replayed, step)) in (1..).zip(end.recent.iter().zip(&file.steps)) {
            let context = format!("{}, step {number}: {}", story.name, step.action);
            let ReplayedStep::Taken(taken) = replayed else { panic!("{context}: not enabled") };
            let responses: Vec<i16> = taken.answers.iter().map(|answer| answer.error).collect();
            let expected = &step.responses;
            assert!(expected.is_empty() || *expected == responses, "{context}: {responses:?}");
        }

        // Each step's claims hold in the state after it. The first state is the initial one.
        let states: Vec<ClusterView> = navigator.states(&story.path);
        for (number, (state, step)) in (1..).zip(states[1..].iter().zip(&file.steps)) {
            assert!(!step.claims.is_empty(), "{}: step {number} claims nothing", story.name);
            for claim in &step.claims {
                let context = format!("{}, step {number}: {claim}", story.name);
                let predicate =
                    Predicate::parse(claim).unwrap_or_else(|e| panic!("{context}: {e}"));
                assert!(predicate.holds(state), "{context}");
            }
        }
    }
}

#[test]
fn the_comparison_protocol_avoids_the_final_violation() {
    let models = Models::new("one-crash", klog_trace::bounds::Bounds::NOTHING);
    for (story, file) in models.stories().iter().zip(stories()) {
        let other = models.open(&story.name, &story.compare_with).expect("it can be opened");
        let end = other.follow(&story.path, 0).scene.view;
        let last = file.steps.last().expect("a story has steps");

        // A claim of the form `not PROPERTY` says that the story ends in that violation.
        for violation in last.claims.iter().filter(|claim| claim.starts_with("not ")) {
            let predicate = Predicate::parse(violation).expect("a valid predicate");
            assert!(!predicate.holds(&end), "{}: {violation} in {}", story.name, other.name());
        }
    }
}

/// The page of a story's last step.
fn last_step(models: &Models, story: &Story) -> PageState {
    let query = Query { of: Some(story.name.clone()), at: Some(usize::MAX), ..Query::default() };
    PageState::resolve(models, &query).expect("it can be opened")
}

#[test]
fn the_last_step_names_the_cause_that_the_story_declares() {
    let models = Models::new("one-crash", klog_trace::bounds::Bounds::NOTHING);
    for (story, file) in models.stories().iter().zip(stories()) {
        let page = last_step(&models, story);
        let html = fragment(&page).into_string();
        let why = html.split_once("<dt>Cause</dt><dd>").map(|(_, rest)| rest);
        let why = why.and_then(|rest| rest.split("</dd>").next());
        assert_eq!(why.is_some(), file.cause.is_some(), "{}", story.name);
        let named = why.zip(file.cause).is_none_or(|(why, cause)| why.contains(&cause));
        assert!(named, "{}: {why:?}", story.name);
    }
}

#[test]
fn without_its_cause_a_story_has_no_incident() {
    let models = Models::new("one-crash", klog_trace::bounds::Bounds::NOTHING);
    for (story, file) in models.stories().iter().zip(stories()) {
        let page = last_step(&models, story);
        let name = &story.name;
        let incident = page.conclusion().incident;
        assert_eq!(incident.is_some(), file.cause.is_some(), "{name}");
        let Some((incident, cause)) = incident.zip(file.cause) else { continue };

        // The story as it is shows the incident.
        let mut protocol = names::protocol(&story.rules).expect("a protocol");
        let mut actions: Vec<Action> = file.steps.iter().map(|step| step.action).collect();
        let bounds = page.navigator.bounds();
        let reproduces = |protocol: &Protocol, actions: &[Action]| {
            let (_, history) = ending(&System::new(protocol.clone(), bounds.clone()), actions);
            history.shows(incident)
        };
        assert!(reproduces(&protocol, &actions), "{name}");

        // Take the cause away: produce with acks=all, or remove the fault. The protocol that
        // the page offers for comparison must avoid a fault's incident too.
        if cause == Cause::Acks1.name() {
            for action in &mut actions {
                if let Action::Produce { acks, .. } = action {
                    *acks = Acks::All;
                }
            }
        } else {
            let fault = names::fault(&cause).expect("a fault");
            protocol.faults.retain(|other| *other != fault);
            let other = names::protocol(&story.compare_with).expect("a protocol");
            assert!(!reproduces(&other, &actions), "{name}");
        }
        assert!(!reproduces(&protocol, &actions), "{name}: without {cause}, {incident}");
    }
}

#[test]
fn the_milestones_of_every_step_are_in_a_possible_order() {
    let models = Models::new("one-crash", klog_trace::bounds::Bounds::NOTHING);
    for story in models.stories() {
        let navigator = models.open(&story.name, &story.rules).expect("it can be opened");
        for at in 0..=story.path.len() {
            let history = navigator.follow(&story.path[..at], 0).scene.history;
            let milestones = history.milestones();
            let step = |word| {
                let (step, _) = milestones.iter().find(|(_, label)| *label == word)?;
                Some(*step)
            };
            let steps = ["written", "committed", "lost"].into_iter().filter_map(step);
            assert!(steps.is_sorted(), "{}: {milestones:?}", story.name);
            for (loss, record) in history.losses() {
                assert!(record.committed <= Some(loss.step), "{}: {record:?}", story.name);
            }
        }
    }
}
