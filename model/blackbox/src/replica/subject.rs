//! Puts questions to a replica in Rust.

use std::hash::Hash;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use klog_trace::action::Node;
use klog_trace::searched::{self, MOST_BROKERS, Wants};
use levelwise::fingerprint::of_value;
use levelwise::panic_message;
use rustc_hash::FxHashMap;
use serde_json::Value;

use super::{Ack, Replica, View, step};
use crate::origins::{Origins, Step};
use crate::program::{
    Answer, Given, Halt, KeyOrder, Letter, Print, Program, Subject, Trouble, UNBORN,
};

impl Subject {
    /// A replica in Rust, each step of which is taken on a clone. Equal hashes mean equal brokers,
    /// so hash every field that affects behaviour. `new` creates the broker with a given id.
    pub fn of<R: Replica<N> + Clone + Hash, N: Into<u64> + 'static>(
        new: impl Fn(Node) -> R + Send + Sync + 'static,
    ) -> Self {
        Self::in_process::<R, N, Kept<R>>(Arc::new(new))
    }

    /// A replica in Rust that cannot be cloned. Each state is rebuilt by repeating its inputs.
    pub fn rebuilt<R: Replica<N>, N: Into<u64> + 'static>(
        new: impl Fn(Node) -> R + Send + Sync + 'static,
    ) -> Self {
        Self::in_process::<R, N, Live<R>>(Arc::new(new))
    }

    fn in_process<R: Replica<N>, N: Into<u64> + 'static, S: States<R, N>>(new: New<R>) -> Self {
        let start = move |_, _| -> Result<Box<dyn Program>, Halt> {
            let brokers = Brokers { new: new.clone(), bodies: Kept::default() };
            Ok(Box::new(InProcess { brokers, states: S::default() }))
        };
        Self { start: Arc::new(start), key_order: KeyOrder::Matters }
    }
}

type New<R> = Arc<dyn Fn(Node) -> R + Send + Sync>;

struct InProcess<R: Replica<N>, N, S> {
    brokers: Brokers<R, N>,
    states: S,
}

impl<R: Replica<N>, N: Into<u64>, S: States<R, N>> Program for InProcess<R, N, S> {
    fn wants(&self) -> Wants {
        (self.brokers.new)(1).wants()
    }

    fn take(&self, broker: Node, state: Print, given: &Given) -> Result<Answer, Trouble> {
        catch_unwind(AssertUnwindSafe(|| self.states.take(&self.brokers, broker, state, given)))
            .map_err(|panic| Trouble::Died(format!("panicked: {}", panic_message(&*panic))))
    }

    fn body(&self, body: Print) -> Value {
        format!("{:?}", self.brokers.bodies.get(body)).into()
    }

    fn are_shuffled(&self, _: Print, _: Print) -> bool {
        false
    }
}

struct Brokers<R: Replica<N>, N> {
    new: New<R>,
    bodies: Kept<R::Message>,
}

impl<R: Replica<N>, N: Into<u64>> Brokers<R, N> {
    /// The answer lacks its state.
    fn answer(&self, replica: &mut R, given: &Given) -> Answer {
        let output = step(replica, given.with_body(|body| self.bodies.get(body)), given.crash);
        let letter = |Letter { to, body }| Letter { to, body: self.bodies.keep(body, 0) };
        let ack = |Ack::<N> { record, offset }| searched::Ack { record, offset: offset.into() };
        Answer {
            view: if given.crash.is_none() { view_of(replica) } else { searched::View::default() },
            send: output.send.into_iter().map(letter).collect(),
            ack: output.ack.into_iter().map(ack).collect(),
            propose: output.propose,
            served: output.served,
            set: output.set,
            writes: output.writes,
            inputs: 1,
            ..Answer::default()
        }
    }
}

fn view_of<R: Replica<N>, N: Into<u64>>(replica: &R) -> searched::View {
    let View { log, hw, leads } = replica.view();
    let epochs = replica.epochs().into_iter().map(N::into).collect();
    let status = replica.status();
    searched::View { log, epochs, hw: hw.into(), leads: leads.map(N::into), status }
}

/// A way to get back to a broker's state.
trait States<R: Replica<N>, N>: Default + Send + Sync + 'static {
    fn take(&self, brokers: &Brokers<R, N>, id: Node, state: Print, given: &Given) -> Answer;
}

impl<R: Replica<N> + Clone + Hash, N: Into<u64>> States<R, N> for Kept<R> {
    fn take(&self, brokers: &Brokers<R, N>, id: Node, state: Print, given: &Given) -> Answer {
        let mut replica = if state == UNBORN { (brokers.new)(id) } else { self.get(state) };
        let answer = brokers.answer(&mut replica, given);
        Answer { state: self.keep(replica, id), ..answer }
    }
}

struct Live<R>(Mutex<(Origins, Running<R>)>);

/// One broker for each id, with the state that it is in.
type Running<R> = [Option<(Print, R)>; MOST_BROKERS];

impl<R> Default for Live<R> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<R: Replica<N>, N: Into<u64>> States<R, N> for Live<R> {
    fn take(&self, brokers: &Brokers<R, N>, id: Node, state: Print, given: &Given) -> Answer {
        let (origins, live) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let slot = &mut live[usize::from(id) - 1];
        let way = origins.way(slot.as_ref().map_or(UNBORN, |(state, _)| *state), state);

        // A broker that panics is not put back.
        let is_new = way.first().map_or(state, |first| first.before) == UNBORN;
        let kept = slot.take().filter(|_| !is_new);
        let mut replica = kept.map_or_else(|| (brokers.new)(id), |(_, replica)| replica);
        for Step { input, .. } in &way {
            step(&mut replica, input.with_body(|body| brokers.bodies.get(body)), input.crash);
        }

        let answer = brokers.answer(&mut replica, given);
        let digest = if given.crash.is_none() { replica.digest() } else { None };
        let history = digest.is_none().then_some((state, given));
        let after = of_value(&(digest, history, &answer.view), id.into());
        origins.note(&Step { before: state, input: given.clone(), after: None }, after, digest);
        *slot = Some((after, replica));
        Answer {
            state: after,
            is_history: digest.is_none(),
            inputs: way.len() as u64 + 1,
            ..answer
        }
    }
}

/// Values by their fingerprints.
struct Kept<T>(Mutex<FxHashMap<Print, T>>);

impl<T> Default for Kept<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone + Hash> Kept<T> {
    /// Values of different owners get different fingerprints.
    fn keep(&self, value: T, owner: Node) -> Print {
        let print = of_value(&value, owner.into());
        self.values().entry(print).or_insert(value);
        print
    }

    fn get(&self, print: Print) -> T {
        self.values()[&print].clone()
    }

    /// A panic in the user's `clone` leaves the table whole.
    fn values(&self) -> MutexGuard<'_, FxHashMap<Print, T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
