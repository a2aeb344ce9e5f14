//! Accepts connections on the client and metrics listeners, and enforces the connection limit.
//!
//! Some connection slots are reserved for brokers. If brokers share a listener with clients, only
//! the first request distinguishes them. A connection over the limit is therefore "on trial" until
//! its first request.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use klog_host::{Listener as Port, Socket};
use serde_json::json;

use super::connection::Connection;
use super::error::ServerError;
use super::frames::lock;
use super::journal::Journal;
use super::responses::Responses;
use super::settings::Listener;
use super::shared::{Mail, Shared};
use super::{exporter, obstacles};
use crate::security::scram::Users;

/// How many connections beyond the connection limit may wait to identify themselves as brokers. If
/// another one arrives, the oldest is closed.
const TRIALS: usize = 32;
const TRIAL_TIME: Duration = Duration::from_secs(1);

pub struct Ports {
    /// Each port with its listener settings, which are `None` for the metrics port.
    all: Vec<(Option<Listener>, Arc<dyn Port>)>,
    is_open: Arc<AtomicBool>,
}

struct Trial {
    ends: Duration,
    goes_on: Arc<AtomicBool>,
    responses: Weak<Responses>,
}

impl Drop for Trial {
    fn drop(&mut self) {
        if self.goes_on.load(Ordering::Relaxed) {
            self.responses.upgrade().inspect(|it| it.close());
        }
    }
}

/// The state that all connections of a broker share.
struct Gate {
    shared: Arc<Shared>,
    is_open: Arc<AtomicBool>,
    /// The connections beyond the connection limit that must still show that they come from a
    /// broker, oldest first.
    trials: Mutex<VecDeque<Trial>>,
    opened: AtomicU64,
    queued_bytes: Arc<AtomicUsize>,
}

/// A guard that closes and unregisters a connection, however its task ends.
struct Listed {
    gate: Arc<Gate>,
    number: u64,
    responses: Arc<Responses>,
}

impl Drop for Listed {
    fn drop(&mut self) {
        let shared = &self.gate.shared;
        lock(&shared.connections).remove(&self.number);
        shared.metrics.connections.dec();
        (0..shared.settings.shards).for_each(|it| _ = shared.send(it, Mail::Gone(self.number)));
        self.responses.close();
    }
}

impl Ports {
    /// Binds the ports. Also reads the users file, so that an invalid file fails at startup.
    pub async fn bind(journal: Journal<'_>) -> Result<Self, String> {
        let settings = journal.settings;
        let users = settings.users_file.as_deref().map(Users::read).transpose()?;
        users.and_then(|it| it.complaint).map_or(Ok(()), Err)?;

        let mut all = Vec::new();
        for listener in &settings.listeners {
            let port = obstacles::listen(journal, &listener.bound, "listeners").await?;
            all.push((Some(listener.clone()), port));
        }
        if let Some(at) = &settings.metrics_listener {
            all.push((None, obstacles::listen(journal, at, "klog.metrics.listener").await?));
        }
        Ok(Self { all, is_open: Arc::default() })
    }

    /// Starts accepting. Until [`Self::open`], connections are closed at once, so that clients try
    /// another broker.
    pub fn accept(&self, shared: &Arc<Shared>) -> Result<(), ServerError> {
        let (is_open, (trials, opened, queued_bytes)) = (self.is_open.clone(), Default::default());
        let gate = Arc::new(Gate { shared: shared.clone(), is_open, trials, opened, queued_bytes });
        for (listener, port) in &self.all {
            let listener = listener.clone().map(Arc::new);
            shared.spawn("accept", gate.clone().accept(listener, port.clone()))?;
        }
        shared.spawn("trials", async move {
            while gate.shared.runs_after(TRIAL_TIME / 2).await {
                lock(&gate.trials).retain(|it| it.ends > gate.shared.host.now());
            }
            Ok(())
        })
    }

    pub fn open(&self) {
        self.is_open.store(true, Ordering::SeqCst);
    }

    /// Closes the ports. Set `has_ended` first, or the accept loops will keep retrying.
    pub fn close(&self) {
        self.all.iter().for_each(|it| it.1.close());
    }
}

impl Gate {
    async fn accept(
        self: Arc<Self>,
        listener: Option<Arc<Listener>>,
        port: Arc<dyn Port>,
    ) -> Result<(), ServerError> {
        let shared = &self.shared;
        loop {
            let accepted = port.accept().await;
            let admitted = match (accepted, &listener) {
                _ if shared.has_ended.load(Ordering::SeqCst) => return Ok(()),
                (Ok(_), _) if !self.is_open.load(Ordering::SeqCst) => Ok(()),
                (Ok(socket), Some(listener)) => self.admit(listener.clone(), socket),
                (Ok(socket), None) => exporter::serve(shared, &*socket).await.or(Ok(())),
                (Err(error), _) => Err(error),
            };
            if let Err(error) = admitted {
                let message = format!("has refused a connection: {error}");
                shared.warn_seldom("connection-refused", json!({}), &message);
                // Without a pause, this loop would spin when descriptors run out.
                shared.host.sleep(Duration::from_millis(1)).await;
            }
        }
    }

    /// Returns true if a connection slot is free for a client, and false if only slots reserved for
    /// brokers are free. Fails if this listener can use neither kind.
    fn has_room(&self, listener: &Listener) -> io::Result<bool> {
        let Shared { settings, host, connections, .. } = &*self.shared;
        let (open, files) = (lock(connections).len(), host.file_limit());
        let most = settings.max_connections.min((files / 8 * 5).saturating_sub(160).max(files / 4));
        if open < most {
            return Ok(true);
        }
        let why = if most < settings.max_connections {
            format!("{most} connections are open, and the open-file limit is {files}; raise it")
        } else {
            "max.connections is reached; raise it".to_owned()
        };
        // Each shard of another broker needs one connection for fetches and one for queries.
        let others = self.shared.metadata().brokers().len().saturating_sub(1);
        let kept = 2 * TRIALS + (others * 2 * settings.shards.max(8)).min(files / 8);
        if others == 0 || listener.name != settings.listeners[0].name || open >= most + kept {
            return Err(io::Error::other(why));
        }
        let message = format!("accepts connections only from brokers: {why}");
        self.shared.warn_seldom("connection-refused", json!({}), &message);
        Ok(false)
    }

    fn admit(self: &Arc<Self>, listener: Arc<Listener>, socket: Arc<dyn Socket>) -> io::Result<()> {
        let Shared { host, metrics, connections, .. } = &*self.shared;
        let is_on_trial = Arc::new(AtomicBool::new(!self.has_room(&listener)?));
        let (peer, number) = (socket.peer(), self.opened.fetch_add(1, Ordering::Relaxed));
        let responses = Arc::new(Responses::new(socket, host, metrics));
        lock(connections).insert(number, responses.clone());
        metrics.connections.inc();
        if is_on_trial.load(Ordering::Relaxed) {
            let (mut trials, responses) = (lock(&self.trials), Arc::downgrade(&responses));
            trials.push_back(Trial {
                ends: host.now() + TRIAL_TIME,
                goes_on: is_on_trial.clone(),
                responses,
            });
            if trials.len() > TRIALS {
                trials.pop_front();
            }
        }
        let listed = Listed { gate: self.clone(), number, responses };
        let serve = async move {
            let Listed { gate, responses, .. } = &listed;
            let (Self { shared, queued_bytes, .. }, listener) = (&**gate, &*listener);
            let host = peer.rsplit_once(':').map_or(&*peer, |it| it.0).trim_matches(['[', ']']);
            let connection = Connection {
                shared,
                number,
                responses,
                queued_bytes,
                listener,
                host,
                user: None,
                is_on_trial: &is_on_trial,
            };
            let served = connection.serve().await;
            if let Some(error) = served.err().filter(|it| it.kind() == ErrorKind::InvalidData) {
                let message = format!("has closed the connection of {peer}: {error}");
                shared.warn_seldom("connection-closed", json!({"peer": peer}), &message);
            }
        };
        host.spawn("requests", Box::pin(serve))
    }
}
