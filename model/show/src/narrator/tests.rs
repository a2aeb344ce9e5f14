//! Checks the sentences of every stored trace against its states.

use klog_trace::World as _;

use super::*;
use crate::tests::{committed, read};

fn sentences(name: &str) -> Vec<String> {
    let narration = Narration::of(&read(name));
    narration.steps.iter().map(|step| step.sentence.stressed()).collect()
}

/// The main story is the loss of KIP-101: without leader epochs, a follower truncates to its high
/// watermark. The first six steps lead up to the commit, and are not compared.
#[test]
fn the_main_story_says_why_the_record_is_lost() {
    let story = sentences("diverge/without-epochs.jsonl");
    assert_eq!(
        story[6..],
        [
            "b3's fetch confirms v1, so b1 commits it",
            "b1 ACKNOWLEDGES v1",
            "b1 crashes",
            "b2 crashes",
            "b1 is fenced, and b2 is elected",
            "b3 follows b2, and TRUNCATES v1 because its high watermark is 0",
            "b2 is fenced, and b3 is elected from the ISR without v1",
            "b3 leads, so v1 is LOST",
        ]
    );

    // With leader epochs, the same schedule ends well. Index 11 is the step that truncated above.
    let story = sentences("conform/without-epochs-corrected.jsonl");
    assert_eq!(story[11], "b3 follows b2, and keeps v1 although its high watermark is 0");
    assert_eq!(story[12..], ["b2 is fenced, and b3 is elected", "b3 leads"]);
}

/// The records that stand in a sentence right after these words, as in `receives v1 and v2`.
fn records_after(sentence: &str, words: &str) -> Vec<u8> {
    let Some((_, rest)) = sentence.split_once(words) else { return Vec::new() };
    let words = rest.split([' ', ',', ':']).filter(|word| !word.is_empty() && *word != "and");
    words.map_while(|word| word.strip_prefix('v')?.parse().ok()).collect()
}

#[test]
fn every_sentence_is_true_and_has_what_matters() {
    let mut losses = 0;
    for (name, trace) in committed() {
        let narration = Narration::of(&trace);
        for (before, narrated) in narration.scenes().zip(&narration.steps) {
            let NarratedStep { step, sentence, scene } = narrated;
            let text = sentence.to_string();
            let context = format!("{name}, step {}: {text}", step.step);
            let actor = node_of(step.action);
            let has = |scene: &Scene, value: &u8| {
                scene.view.broker(actor).records().any(|(_, record)| record.value == *value)
            };

            // The acting broker had what it truncates, and has what it receives.
            for value in &records_after(&text, " truncates ") {
                assert!(has(before, value), "{context}");
                assert_ne!(before.view.log(actor), scene.view.log(actor), "{context}");
            }
            for value in &records_after(&text, " receives ") {
                assert!(has(scene, value), "{context}");
            }

            // An acknowledgement and a loss are mentioned exactly when they happen. Error 0 is
            // success.
            let is_acknowledged = step.answers.iter().any(|response| response.error == 0);
            assert_eq!(text.contains("acknowledges"), is_acknowledged, "{context}");

            let is_lost = scene.history.losses().any(|(loss, _)| loss.step == step.step);
            assert_eq!(sentence.stressed().contains("LOST"), is_lost, "{context}");
            losses += usize::from(is_lost);

            // A new leader is named.
            let [old, new] = [before, scene].map(|scene| scene.view.controller.image.leader);
            if let Some(leader) = new.filter(|_| old != new) {
                let is_subject = text.starts_with(&format!("b{leader} "));
                let is_named = text.contains(&format!("b{leader} is elected"));
                assert!(is_named || is_subject && text.contains("and is elected"), "{context}");
            }

            // The sentence is well formed and short, and has no bare error code.
            assert!(text.split(' ').count() > 1 && !text.contains("  "), "{context}");
            assert!(text.len() <= 150 && !text.contains("error "), "{context}");
        }
    }
    // The stored traces must have enough losses for the check of "LOST" to mean something.
    assert!(losses > 10, "{losses}");
}
