//! A replica in Rust.

use std::fmt::Debug;
use std::hash::Hash;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use klog_trace::action::Node;
use klog_trace::searched::{View, Wants};
use levelwise::fingerprint::of_value;
use levelwise::panic_message;
use rustc_hash::FxHashMap;
use serde_json::Value;

use crate::program::{Answer, Input, Output, Print, Program, Subject, Trouble, UNBORN};

/// One broker, as a deterministic state machine. Each step is taken on a clone. Equal hashes mean
/// equal brokers, so hash every field that affects behaviour.
pub trait Replica: Clone + Hash + Send + 'static {
    /// What brokers send to each other. A trace shows it as `Debug` does.
    type Message: Clone + Hash + Debug + Send + 'static;

    /// Takes one step. A panic is a finding.
    fn take(&mut self, input: Input<Self::Message>, output: &mut Output<Self::Message>);

    /// What the broker shows of itself.
    fn view(&self) -> View;

    /// What it asks of the world, beyond a controller, restarts and cut links.
    fn wants(&self) -> Wants {
        Wants::default()
    }
}

impl Subject {
    /// A replica in Rust. `new` creates the broker with a given id.
    pub fn of<R: Replica>(new: impl Fn(Node) -> R + Send + Sync + 'static) -> Self {
        let new: Arc<dyn Fn(Node) -> R + Send + Sync> = Arc::new(new);
        let start = move || -> Result<Box<dyn Program>, String> {
            let states = FxHashMap::default();
            Ok(Box::new(Clones { new: new.clone(), states, bodies: FxHashMap::default() }))
        };
        Self { start: Box::new(start) }
    }
}

struct Clones<R: Replica> {
    new: Arc<dyn Fn(Node) -> R + Send + Sync>,
    states: FxHashMap<Print, R>,
    bodies: FxHashMap<Print, R::Message>,
}

impl<R: Replica> Program for Clones<R> {
    fn wants(&self) -> Wants {
        (self.new)(1).wants()
    }

    fn take(
        &mut self,
        broker: Node,
        state: Print,
        input: &Input<Print>,
    ) -> Result<Answer, Trouble> {
        let mut output = Output::default();
        let step = || {
            let mut replica = match state {
                UNBORN => (self.new)(broker),
                _ => self.states[&state].clone(),
            };
            replica.take(input.with_body(|body| self.bodies[body].clone()), &mut output);
            (replica.view(), replica)
        };
        let (view, replica) = catch_unwind(AssertUnwindSafe(step)).map_err(|panic| {
            Trouble::Died(format!("panicked: {}", panic_message(panic.as_ref())))
        })?;

        let output = output.with_bodies(|body| keep(&mut self.bodies, body, 0));
        Ok(Answer { state: keep(&mut self.states, replica, broker), output, view })
    }

    fn body(&self, body: Print) -> Value {
        format!("{:?}", self.bodies[&body]).into()
    }
}

/// Values of different owners get different fingerprints.
fn keep<T: Hash>(kept: &mut FxHashMap<Print, T>, value: T, owner: Node) -> Print {
    let print = of_value(&value, owner.into());
    kept.entry(print).or_insert(value);
    print
}
