//! A deterministic process for any library on tokio: a seeded executor with a clock that stands
//! still, calls to other brokers, and slow work. After each input, its tasks run until all wait.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::{catch_unwind, set_hook};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::runtime::{Builder, RngSeed, Runtime};
use tokio::sync::oneshot::{Sender, channel, error::RecvError};
use tokio::time::sleep;

use crate::pipe;

/// How many milliseconds a timer input lets pass.
pub const TICK: u64 = 60_000;

/// A paused clock advances only when all tasks wait. This also outlasts the sleeps of a millisecond
/// by which a library yields, and is too short to add up to a tick.
const SETTLE: Duration = Duration::from_millis(20);

/// What the tasks of a process are waiting for.
#[derive(Default)]
struct Waiting {
    /// The open calls, by peer and number.
    calls: BTreeMap<(u64, u64), Sender<Value>>,
    /// This survives a restart, so that an old reply matches no new call.
    last_call: u64,
    work: Vec<(&'static str, Sender<()>)>,
    is_up: bool,
}

thread_local!(static RUNNING: RefCell<Waiting> = RefCell::default());

pub struct Process {
    runtime: Runtime,
    waiting: Waiting,
}

impl Process {
    pub fn new(seed: u64) -> Self {
        let seed = RngSeed::from_bytes(&seed.to_le_bytes());
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).rng_seed(seed).build().unwrap();
        Self { runtime, waiting: Waiting::default() }
    }

    /// Ends all tasks.
    pub fn restart(&mut self, seed: u64) {
        let last_call = self.waiting.last_call;
        *self = Self::new(seed);
        self.waiting.last_call = last_call;
    }

    /// Starts the library. Until that is done, no work is slow and no write crashes.
    pub fn start<T>(&mut self, startup: impl Future<Output = T>) -> T {
        let started = self.run(startup, SETTLE);
        self.waiting.is_up = true;
        started
    }

    /// Takes a reply, a broken connection, a piece of work or a tick. For anything else it spawns
    /// the `handler`.
    pub fn take(&mut self, input: &Value, handler: impl Future<Output: Send> + Send + 'static) {
        let Waiting { calls, work, .. } = &mut self.waiting;
        let body = &input["body"];
        match input["kind"].as_str().unwrap() {
            "timer" => return self.run(async {}, Duration::from_millis(TICK) + SETTLE),
            "message" if let Some(call) = body["re"].as_u64() => {
                if let Some(caller) = calls.remove(&(input["from"].as_u64().unwrap(), call)) {
                    _ = caller.send(body["reply"].clone());
                }
            }
            "disconnected" => calls.retain(|&(peer, _), _| input["peer"] != peer),
            "work" => {
                if let Some(oldest) = work.iter().position(|&(name, _)| input["name"] == name) {
                    _ = work.remove(oldest).1.send(());
                }
            }
            _ => drop(self.runtime.spawn(handler)),
        }
        self.run(async {}, SETTLE);
    }

    /// The names of the work that is waiting.
    pub fn pending(&self) -> Vec<&'static str> {
        let mut names: Vec<_> = self.waiting.work.iter().map(|&(name, _)| name).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    fn run<T>(&mut self, future: impl Future<Output = T>, then: Duration) -> T {
        RUNNING.set(std::mem::take(&mut self.waiting));
        let output = self.runtime.block_on(async {
            let output = future.await;
            sleep(then).await;
            output
        });
        self.waiting = RUNNING.take();
        output
    }
}

/// Whether the command line turns this feature on.
pub fn has(feature: &str) -> bool {
    pipe::has(feature) || pipe::has("all")
}

/// Greets with the features of the command line, and answers until the pipe closes. Each action
/// comes with the feature that turns it on, and with whether it names a peer.
pub fn serve<B: pipe::Broker>(work: &[&str], actions: &[(&str, &str, bool)]) {
    // Tokio catches the panic of a task. The search should learn of it, unless told otherwise.
    set_hook(Box::new(|panic| {
        if !pipe::has("catch-panics") {
            let at = panic.location().unwrap();
            let file = at.file().rsplit("/src/").next().unwrap();
            let message = panic.payload_as_str().unwrap_or_default().replace('\n', " ");
            eprintln!("{file}:{}: {message}", at.line());
            #[allow(clippy::disallowed_methods, reason = "tokio would catch any unwinding")]
            std::process::exit(101);
        }
    }));
    let actions: BTreeMap<_, _> = (actions.iter().filter(|(feature, ..)| has(feature)))
        .map(|(_, name, peer)| (name, json!({"max": 2, "peer": peer})))
        .collect();
    pipe::serve::<B>(json!({
        "controller": false,
        "timers": ["tick"],
        "actions": actions,
        "reads": has("reads"),
        "reordering": has("reorder"),
        "work": if has("slow") { work } else { &[] },
        "writes": if has("crashes") { 3 } else { 0 },
    }));
}

/// Sends a request and waits for its reply. It fails if the connection breaks.
pub async fn call<T>(to: u64, name: &str, request: impl Serialize) -> Result<T, RecvError>
where
    T: DeserializeOwned,
{
    let (caller, reply) = channel();
    RUNNING.with_borrow_mut(|Waiting { calls, last_call, .. }| {
        *last_call += 1;
        calls.insert((to, *last_call), caller);
        let body = json!({"call": last_call, "name": name, "request": request});
        pipe::emit("send", json!({"to": to, "body": body}));
    });
    Ok(serde_json::from_value(reply.await?).unwrap())
}

/// What an input asks for: the name of a call or an action, or else its kind.
pub fn name(input: &Value) -> &str {
    let names = [&input["body"]["name"], &input["name"], &input["kind"]];
    names.into_iter().find_map(Value::as_str).unwrap()
}

/// Replies to the message of a [`call`], unless the method fails.
pub async fn reply<R: DeserializeOwned, F: Future<Output = Result<impl Serialize, E>>, E>(
    message: &Value,
    method: impl FnOnce(R) -> F,
) {
    if let Ok(reply) = method(R::deserialize(&message["body"]["request"]).unwrap()).await {
        let body = json!({"re": message["body"]["call"], "reply": reply});
        pipe::emit("send", json!({"to": message["from"], "body": body}));
    }
}

/// Await this before each write. With the feature `slow`, it waits for the input `work`. If the
/// broker is to die at this write, it never returns.
pub async fn work(name: &'static str) {
    if !RUNNING.with_borrow(|waiting| waiting.is_up) {
        return;
    }
    if has("slow") {
        let (worker, turn) = channel();
        RUNNING.with_borrow_mut(|waiting| waiting.work.push((name, worker)));
        _ = turn.await;
    }
    if catch_unwind(pipe::write).is_err() {
        std::future::pending().await
    }
}
