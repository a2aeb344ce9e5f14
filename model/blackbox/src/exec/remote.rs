//! Puts questions to the processes of a program.

use std::sync::{Arc, Mutex, MutexGuard};

use klog_launch::pipe::shortened;
use klog_trace::action::Node;
use klog_trace::searched::Wants;
use levelwise::fingerprint::of_value;
use serde_json::Value;
use serde_json::value::RawValue;

use super::process::{Pool, Process, death};
use super::texts::Texts;
use super::{Question, Response};
use crate::origins::{Origins, Step};
use crate::program::{
    Answer, Given, Halt, KeyOrder, Letter, Print, Program, Trouble, UNBORN, Watch, broken,
};

/// The questions that are in flight together have at most this many bytes, so that any pipe holds
/// them.
const IN_FLIGHT: usize = 8 << 10;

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
    /// It is empty without `keeps_state`.
    origins: Origins,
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

    fn take(&self, broker: Node, state: Print, given: &Given) -> Result<Answer, Trouble> {
        let idle = self.idle.lock().expect("not poisoned").pop();
        let mut process = idle
            .map_or_else(|| self.pool.lend(&self.watch), Ok)
            .map_err(|line| self.error(line))?;
        let index = usize::from(broker) - 1;

        let mut steps = Vec::new();
        if self.keeps_state {
            steps = self.memory().origins.way(process.live[index], state);
        }
        steps.push(Step { before: state, input: given.clone(), after: None });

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
        let text = |state| match state {
            _ if self.keeps_state => memory.origins.digest(state),
            UNBORN => None,
            _ => Some(state),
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
                process.pipe.send(&batch, process.patience);
            }
            if self.is_skipped(step) {
                continue;
            }

            let response =
                process.pipe.response(line, process.patience).map_err(|line| self.error(line))?;
            process.has_responded();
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
        let input = step.input.with_body(|body| texts.get(body));
        let question =
            Question { id, state, input, crash: step.input.crash, skip: self.is_skipped(step) };
        serde_json::to_string(&question).expect("a question is plain data")
    }

    fn answer(&self, mut response: Response, broker: Node, step: &Step) -> Result<Answer, Trouble> {
        let view = response.take_view();
        let Response { state, digest, send, ack, propose, served, set, writes, .. } = response;
        let digest = digest.filter(|_| step.input.crash.is_none());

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
                memory.origins.note(step, state, digest);
            }
            state
        } else {
            let problem = "responds without a `state`; add it, or greet with `keeps_state`";
            keep(state.ok_or_else(|| self.error(broken(problem)))?)
        };
        let set = set.into_iter().flatten().map(|(name, time)| (name, time.map(Into::into)));
        Ok(Answer {
            state,
            is_history,
            view,
            send,
            ack: ack.unwrap_or_default(),
            propose,
            served: served.unwrap_or_default(),
            set: set.collect(),
            writes: writes.unwrap_or(0),
            inputs: 1,
        })
    }
}

/// A program is not to blame for a line that nobody has waited for.
fn halt(error: String, watch: &Watch) -> Halt {
    if watch(0) { Halt::Stopped } else { Halt::Broken(error) }
}
