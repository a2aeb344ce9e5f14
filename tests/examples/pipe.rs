//! The pipe of `conform search` for any Rust library. Copy this file, implement [`Broker`], and
//! call [`serve`]. It needs `serde_json`, and docs/pipe.md has the fields.
#![allow(dead_code, reason = "an adapter uses only what its library has")]
#![allow(clippy::disallowed_methods, reason = "this program reads its arguments and its input")]

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{LazyLock, Mutex};

use serde_json::{Value, json};

/// One live broker.
pub trait Broker {
    /// A broker with an empty disk. It then gets the input `start`.
    fn new(id: u64, brokers: &[u64]) -> Self;

    /// Takes an input, and calls [`emit`] and [`write`] for what it does.
    fn take(&mut self, input: &Value);

    /// The rest of the response: `log`, `hw`, `leads`, a `digest` and so on.
    fn show(&self) -> Value;
}

/// What the broker has done in this step. It is global, so that a disk or a network can reach it.
static STEP: Mutex<Step> = Mutex::new(Step { output: Value::Null, writes: 0, crash: None });

struct Step {
    output: Value,
    writes: u64,
    crash: Option<u64>,
}

struct Crash;

/// Adds to the list `send`, `ack` or `served`.
pub fn emit(list: &str, item: Value) {
    match &mut STEP.lock().unwrap().output[list] {
        Value::Array(items) => items.push(item),
        empty => *empty = json!([item]),
    }
}

/// Sets a timer, or stops it with null.
pub fn set(timer: &str, duration: Value) {
    STEP.lock().unwrap().output["set"][timer] = duration;
}

/// Call this before each write to the disk. It does not return if the broker dies here.
pub fn write() {
    let mut step = STEP.lock().unwrap();
    if step.crash == Some(step.writes) {
        drop(step);
        resume_unwind(Box::new(Crash));
    }
    step.writes += 1;
}

/// A digest of anything that can be hashed, such as the `Debug` text of a node.
pub fn digest(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Whether the command line has this word.
pub fn has(argument: &str) -> bool {
    static GIVEN: LazyLock<Vec<String>> = LazyLock::new(|| std::env::args().skip(1).collect());
    GIVEN.iter().any(|given| given == argument)
}

/// Greets with these wishes, and answers until the pipe closes.
pub fn serve<B: Broker>(mut greeting: Value) {
    greeting["protocol"] = json!(2);
    greeting["keeps_state"] = json!(true);
    greeting["skips"] = json!(true);
    println!("{greeting}");

    let mut live = BTreeMap::new();
    for line in std::io::stdin().lines() {
        let question: Value = serde_json::from_str(&line.unwrap()).unwrap();
        let (id, input) = (question["id"].as_u64().unwrap(), &question["input"]);
        let crash = question["crash"].as_u64();
        *STEP.lock().unwrap() = Step { output: json!({}), writes: 0, crash };

        if input["kind"] == "start" {
            let brokers: Vec<u64> = serde_json::from_value(input["brokers"].clone()).unwrap();
            live.insert(id, B::new(id, &brokers));
        }
        let broker = live.get_mut(&id).unwrap();
        let mut response = match catch_unwind(AssertUnwindSafe(|| broker.take(input))) {
            Err(panic) if !panic.is::<Crash>() => resume_unwind(panic),
            _ if question["skip"] == true => continue,
            Err(_) => json!({"log": [], "hw": 0}),
            Ok(()) => broker.show(),
        };

        let mut step = STEP.lock().unwrap();
        response["writes"] = json!(step.writes);
        response.as_object_mut().unwrap().append(step.output.as_object_mut().unwrap());
        println!("{}", serde_json::to_string(&response).unwrap());
    }
}
