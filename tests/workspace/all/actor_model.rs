//! The example `actor_model`: the protocol in a true stateright `ActorModel`.

use crate::support::{exit, run};

/// Returns the words of a text that are numbers, in order.
fn numbers(text: &str) -> Vec<usize> {
    text.split_whitespace().filter_map(|word| word.parse().ok()).collect()
}

#[test]
fn stateright_finds_a_loss_without_epochs_and_none_with_them() {
    let ran = run("actor_model", &[]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""));
    let [steps, states] = numbers(&ran.out)[..] else { panic!("{}", ran.out) };
    assert!(steps > 0 && states > 100_000, "{}", ran.out);
}
