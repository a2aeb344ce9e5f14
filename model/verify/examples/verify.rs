//! Asks whether a follower may truncate its log to its own high watermark.

use klog_verify::counterexample::Counterexample;
use klog_verify::{Error, Question, verify};

fn main() -> Result<(), Error> {
    let rules = vec!["truncation_on_following: hw".into()];
    let answer = verify(&Question { rules, ..Question::default() })?;

    println!("{:?} after {} searches", answer.verdict(), answer.runs.len());
    if let Some(account) = answer.counterexample().and_then(Counterexample::account) {
        print!("{}", klog_verify::account::text(&account));
    }
    Ok(())
}
