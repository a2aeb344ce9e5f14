//! Puts questions to the processes of a program.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use klog_launch::pipe::shortened;
use klog_trace::action::Node;
use klog_trace::searched::{View, Wants};
use levelwise::fingerprint::of_value;
use rustc_hash::FxHashMap;
use serde_json::Value;
use serde_json::value::RawValue;
use smallvec::SmallVec;

use super::process::{Pool, Process, death};
use super::texts::Texts;
use super::{Question, Response};
use crate::program::{
    Answer, Halt, Input, KeyOrder, Letter, Print, Program, Trouble, UNBORN, Watch, broken,
};

const PATIENCE: Duration = Duration::from_secs(10);

/// The questions that are in flight together have at most this many bytes, so that any pipe holds
/// them.
const IN_FLIGHT: usize = 8 << 10;

/// How many states the search for a way from a live broker may visit.
const DETOUR: usize = 48;

pub struct Remote {
    pool: Arc<Pool>,
    watch: Watch,
    wants: Wants,
    keeps_state: bool,
    skips: bool,
    key_order: KeyOrder,
    /// The processes that are not answering now.
    idle: Mutex<Vec<Process>>,
    memory: Mutex<Memory>,
}

#[derive(Default)]
struct Memory {
    /// The states, the digests and the messages.
    texts: Texts,
    /// With `keeps_state`, how each state was reached.
    origins: FxHashMap<Print, Origin>,
}

struct Origin {
    digest: Option<Print>,
    /// The number of inputs on the shortest known way from the start.
    distance: usize,
    /// The steps that lead to the state. The first is on that way.
    steps: SmallVec<(Print, Input<Print>), 1>,
}

/// An input, with the states before and after it.
struct Step {
    before: Print,
    input: Input<Print>,
    after: Option<Print>,
}

impl Remote {
    pub fn new(pool: Arc<Pool>, key_order: KeyOrder, watch: Watch) -> Result<Self, Halt> {
        let process = pool.lend(&watch).map_err(|line| halt(line, &watch))?;
        Ok(Self {
            pool,
            watch,
            wants: process.greeting.wants.clone(),
            keeps_state: process.greeting.keeps_state,
            skips: process.greeting.skips,
            key_order,
            idle: Mutex::new(vec![process]),
            memory: Mutex::default(),
        })
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().expect("not poisoned")
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.rest();
    }
}

impl Program for Remote {
    fn wants(&self) -> Wants {
        self.wants.clone()
    }

    fn take(&self, broker: Node, state: Print, input: &Input<Print>) -> Result<Answer, Trouble> {
        let idle = self.idle.lock().expect("not poisoned").pop();
        let mut process = idle
            .map_or_else(|| self.pool.lend(&self.watch), Ok)
            .map_err(|line| self.error(line))?;
        let index = usize::from(broker) - 1;

        let mut steps = Vec::new();
        if self.keeps_state {
            steps = self.memory().way(process.live[index], state);
        }
        steps.push(Step { before: state, input: input.clone(), after: None });

        match self.ask(&mut process, broker, &steps) {
            Ok(answer) => {
                process.live[index] = answer.state;
                self.idle.lock().expect("not poisoned").push(process);
                Ok(Answer { inputs: steps.len() as u64, ..answer })
            }
            Err(trouble) => {
                Err(death(process.pipe, &process.last_words).map_or(trouble, Trouble::Died))
            }
        }
    }

    fn rest(&self) {
        for process in self.idle.lock().into_iter().flat_map(|mut idle| std::mem::take(&mut *idle))
        {
            self.pool.take_back(process);
        }
    }

    fn body(&self, body: Print) -> Value {
        let memory = self.memory();
        let text = memory.texts.get(body).get();
        serde_json::from_str(text).unwrap_or_else(|_| text.into())
    }

    fn are_shuffled(&self, one: Print, other: Print) -> bool {
        let memory = self.memory();
        let text = |state| match memory.origins.get(&state) {
            Some(origin) => origin.digest,
            None => (state != UNBORN).then_some(state),
        };
        one != other
            && text(one)
                .zip(text(other))
                .is_some_and(|(one, other)| one != other && memory.texts.are_shuffled(one, other))
    }
}

impl Remote {
    /// Sends the steps without waiting for each response, and returns the answer to the last.
    fn ask(&self, process: &mut Process, broker: Node, steps: &[Step]) -> Result<Answer, Trouble> {
        let lines: Vec<String> = steps.iter().map(|step| self.line(broker, step)).collect();
        let mut sent = 0;

        for (index, (step, line)) in steps.iter().zip(&lines).enumerate() {
            if index == sent {
                let mut batch = String::new();
                while let Some(next) = lines.get(sent)
                    && (batch.is_empty() || batch.len() + next.len() < IN_FLIGHT)
                {
                    batch.extend([next, "\n"]);
                    sent += 1;
                }
                process.pipe.send(&batch, PATIENCE);
            }
            if self.is_skipped(step) {
                continue;
            }

            let response =
                process.pipe.response(line, PATIENCE).map_err(|line| self.error(line))?;
            let answer = self.answer(response, broker, step)?;
            match step.after {
                Some(expected) if answer.state == expected => {}
                Some(expected) if self.are_shuffled(answer.state, expected) => {
                    return Err(Trouble::Halt(Halt::ShuffledKeys));
                }
                Some(_) => {
                    return Err(self.error(broken(&format!(
                        "answers {} in two ways after the same inputs or the same digest; remove \
                         its clocks and randomness, and put all state into the digest",
                        shortened(line)
                    ))));
                }
                None if process.pipe.has_said_more() => {
                    let problem = format!("printed several lines for {}", shortened(line));
                    return Err(self.error(process.pipe.error(&problem)));
                }
                None => return Ok(answer),
            }
        }
        unreachable!("the last step is the question")
    }

    fn error(&self, line: String) -> Trouble {
        Trouble::Halt(halt(line, &self.watch))
    }

    fn is_skipped(&self, step: &Step) -> bool {
        self.skips && step.after.is_some()
    }

    fn line(&self, id: Node, step: &Step) -> String {
        let texts = &self.memory().texts;
        let is_written = step.before != UNBORN && !self.keeps_state;
        let state = if is_written { texts.get(step.before) } else { RawValue::NULL };
        let input = step.input.with_body(|body| texts.get(*body));
        let question = Question { id, state, input, skip: self.is_skipped(step) };
        serde_json::to_string(&question).expect("a question is plain data")
    }

    fn answer(&self, response: Response, broker: Node, step: &Step) -> Result<Answer, Trouble> {
        let Response { state, digest, send, ack, propose, log, epochs, hw, leads } = response;
        let log = log.into_iter().flatten().map(Option::unwrap_or_default).collect();
        let view = View { log, epochs: epochs.unwrap_or_default(), hw, leads };

        let mut memory = self.memory();
        let mut keep = |text| memory.texts.keep(text, self.key_order);
        let letter = |Letter { to, body }| Letter { to, body: keep(body) };
        let send = send.into_iter().flatten().map(letter).collect();

        let is_history = self.keeps_state && digest.is_none();
        let state = if self.keeps_state {
            let digest = digest.map(keep);
            let history = is_history.then_some((step.before, &step.input));
            let state = of_value(&(digest, history, &view), broker.into());
            // A program that skips these responses must take the same course.
            if step.after != Some(state) {
                memory.note(step, state, digest);
            }
            state
        } else {
            let problem = "responds without a `state`; add it, or greet with `keeps_state`";
            keep(state.ok_or_else(|| self.error(broken(problem)))?)
        };
        let ack = ack.unwrap_or_default();
        Ok(Answer { state, is_history, view, send, ack, propose, inputs: 1 })
    }
}

impl Memory {
    fn note(&mut self, step: &Step, after: Print, digest: Option<Print>) {
        let distance = self.origins.get(&step.before).map_or(0, |origin| origin.distance) + 1;
        let new = || Origin { digest, distance, steps: SmallVec::new() };
        let origin = self.origins.entry(after).or_insert_with(new);

        let is_known = origin.steps.iter().any(|(before, _)| *before == step.before);
        if distance < origin.distance {
            origin.distance = distance;
            origin.steps.insert(0, (step.before, step.input.clone()));
        } else if !is_known && step.before != after {
            origin.steps.push((step.before, step.input.clone()));
        }
    }

    /// The steps that bring a live broker into a state: from where it is if that is near, and
    /// otherwise from the start.
    fn way(&self, live: Print, goal: Print) -> Vec<Step> {
        if goal == live || goal == UNBORN {
            return Vec::new();
        }
        self.way_between(live, goal).unwrap_or_else(|| {
            let mut way = Vec::new();
            let mut reached = goal;
            while reached != UNBORN {
                let (before, input) = self.origins[&reached].steps[0].clone();
                way.push(Step { before, input, after: Some(reached) });
                reached = before;
                if reached == live {
                    break;
                }
            }
            way.reverse();
            way
        })
    }

    /// Searches backwards, breadth first.
    fn way_between(&self, live: Print, goal: Print) -> Option<Vec<Step>> {
        let mut onward: FxHashMap<Print, (&Input<Print>, Print)> = FxHashMap::default();
        let mut queue = VecDeque::from([goal]);
        while !onward.contains_key(&live) {
            let after =
                queue.pop_front().filter(|after| *after != UNBORN && onward.len() < DETOUR)?;
            for (before, input) in self.origins[&after].steps.iter().rev().take(DETOUR) {
                if *before != goal && !onward.contains_key(before) {
                    onward.insert(*before, (input, after));
                    queue.push_back(*before);
                }
            }
        }

        let mut way = Vec::new();
        let mut before = live;
        while let Some(&(input, after)) = onward.get(&before) {
            way.push(Step { before, input: input.clone(), after: Some(after) });
            before = after;
        }
        Some(way)
    }
}

/// A program is not to blame for a line that nobody has waited for.
fn halt(error: String, watch: &Watch) -> Halt {
    if watch(0) { Halt::Stopped } else { Halt::Broken(error) }
}
