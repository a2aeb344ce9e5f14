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
use super::{exporter, startup_waits};
use crate::security::scram::Users;
use crate::server::error::ServerError;
use crate::server::settings::Listener;
use crate::server::shared::frames::lock;
use crate::server::shared::logging::Journal;
use crate::server::shared::responses::Responses;
use crate::server::shared::{Mail, Shared};
use crate::server::steps::sessions::{Cache, Parked};

/// How many connections beyond the connection limit may wait to identify themselves as brokers. If
/// another one arrives, the oldest is closed.
const TRIALS: usize = 32;
/// How long such a connection may wait.
const TRIAL_TIME: Duration = Duration::from_secs(1);

pub struct Ports {
    bound: Vec<BoundPort>,
    /// Whether the broker is ready for connections.
    is_open: Arc<AtomicBool>,
}

struct BoundPort {
    /// The listener's settings, which are `None` for the metrics port.
    listener: Option<Listener>,
    port: Arc<dyn Port>,
}

/// A connection beyond the connection limit. Dropping this closes the connection, unless it has
/// shown by then that it comes from a broker.
struct Trial {
    deadline: Duration,
    /// Cleared by the connection once it has identified itself as a broker.
    is_undecided: Arc<AtomicBool>,
    responses: Weak<Responses>,
}

impl Drop for Trial {
    fn drop(&mut self) {
        if self.is_undecided.load(Ordering::Relaxed)
            && let Some(responses) = self.responses.upgrade()
        {
            responses.close();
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
    /// The number that the next connection gets.
    next_number: AtomicU64,
    /// The request memory in use by all connections.
    queued_bytes: Arc<AtomicUsize>,
    /// The fetch sessions of all consumers.
    sessions: Cache,
}

/// A guard that closes and unregisters a connection, however its task ends.
struct ConnectionGuard {
    gate: Arc<Gate>,
    number: u64,
    responses: Arc<Responses>,
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        let shared = &self.gate.shared;
        lock(&shared.connections).remove(&self.number);
        shared.metrics.connections.dec();
        // Each task that serves partitions may still hold a delayed fetch of this connection.
        for shard in 0..shared.settings.shards {
            shared.send(shard, Mail::Gone(self.number));
        }
        self.responses.close();
    }
}

impl Ports {
    /// Binds the ports. Also reads the users file, so that an invalid file fails at startup.
    pub async fn bind(journal: Journal<'_>) -> Result<Self, String> {
        let settings = journal.settings;
        if let Some(file) = &settings.users_file
            && let Some(complaint) = Users::read(file)?.complaint
        {
            return Err(complaint);
        }

        let mut bound = Vec::new();
        for listener in &settings.listeners {
            let port = startup_waits::listen(journal, &listener.bound, "listeners").await?;
            bound.push(BoundPort { listener: Some(listener.clone()), port });
        }
        if let Some(address) = &settings.metrics_listener {
            let port = startup_waits::listen(journal, address, "klog.metrics.listener").await?;
            bound.push(BoundPort { listener: None, port });
        }
        Ok(Self { bound, is_open: Arc::default() })
    }

    /// Starts accepting. Until [`Self::open`], connections are closed at once, so that clients try
    /// another broker. The ids of fetch sessions are drawn from the random `seed`.
    pub fn accept(&self, shared: &Arc<Shared>, seed: u32) -> Result<(), ServerError> {
        let gate = Arc::new(Gate {
            shared: shared.clone(),
            is_open: self.is_open.clone(),
            trials: Mutex::default(),
            next_number: AtomicU64::new(0),
            queued_bytes: Arc::default(),
            sessions: Cache::new(shared.settings.session_slots, seed),
        });
        for BoundPort { listener, port } in &self.bound {
            let listener = listener.clone().map(Arc::new);
            shared.spawn("accept", gate.clone().accept(listener, port.clone()))?;
        }

        shared.spawn("trials", async move {
            while gate.shared.runs_after(TRIAL_TIME / 2).await {
                // Dropping an expired trial closes its connection.
                lock(&gate.trials).retain(|trial| trial.deadline > gate.shared.host.now());
            }
            Ok(())
        })
    }

    pub fn open(&self) {
        self.is_open.store(true, Ordering::SeqCst);
    }

    /// Closes the ports. Set `has_ended` first, or the accept loops will keep retrying.
    pub fn close(&self) {
        for bound in &self.bound {
            bound.port.close();
        }
    }
}

impl Gate {
    /// Accepts connections until the broker ends. `listener` is `None` for the metrics port.
    async fn accept(
        self: Arc<Self>,
        listener: Option<Arc<Listener>>,
        port: Arc<dyn Port>,
    ) -> Result<(), ServerError> {
        let shared = &self.shared;
        loop {
            let accepted = port.accept().await;
            if shared.has_ended.load(Ordering::SeqCst) {
                return Ok(());
            }

            let admitted = match (accepted, &listener) {
                // Dropping the socket closes the connection.
                (Ok(_), _) if !self.is_open.load(Ordering::SeqCst) => Ok(()),
                (Ok(socket), Some(listener)) => self.admit(listener.clone(), socket),
                // A failed scrape is not worth a warning.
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
    fn has_client_slot(&self, listener: &Listener) -> io::Result<bool> {
        let Shared { settings, host, connections, .. } = &*self.shared;
        let open = lock(connections).len();
        let file_limit = host.file_limit();

        // Connections may use only a part of the file descriptors, since the logs need some too:
        // five eighths less 160, but at least a quarter.
        let descriptors = (file_limit / 8 * 5).saturating_sub(160).max(file_limit / 4);
        let limit = settings.max_connections.min(descriptors);
        if open < limit {
            return Ok(true);
        }

        let why = if limit < settings.max_connections {
            format!(
                "{limit} connections are open, and the open-file limit is {file_limit}; raise it"
            )
        } else {
            "max.connections is reached; raise it".to_owned()
        };

        // Each shard of another broker needs one connection for fetches and one for queries. A
        // broker is assumed to have as many shards as this one, and at least 8.
        let other_brokers = self.shared.metadata().brokers().len().saturating_sub(1);
        let needed_by_brokers = other_brokers * 2 * settings.shards.max(8);
        // The reserve also has room for the connections on trial. The brokers get at most an eighth
        // of the descriptors.
        let reserved = 2 * TRIALS + needed_by_brokers.min(file_limit / 8);
        // Brokers connect only to the first listener, so no other can use the reserve.
        let is_inter_broker_listener = listener.name == settings.listeners[0].name;
        if other_brokers == 0 || !is_inter_broker_listener || open >= limit + reserved {
            return Err(io::Error::other(why));
        }

        let message = format!("accepts connections only from brokers: {why}");
        self.shared.warn_seldom("connection-refused", json!({}), &message);
        Ok(false)
    }

    /// Registers a new connection, and starts the task that serves its requests.
    fn admit(self: &Arc<Self>, listener: Arc<Listener>, socket: Arc<dyn Socket>) -> io::Result<()> {
        let Shared { host, metrics, connections, .. } = &*self.shared;
        let is_over_limit = !self.has_client_slot(&listener)?;
        let is_on_trial = Arc::new(AtomicBool::new(is_over_limit));

        // The tasks that serve the partitions find the connection's queue of responses by number.
        let peer = socket.peer();
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let responses = Arc::new(Responses::new(socket, host, metrics));
        lock(connections).insert(number, responses.clone());
        metrics.connections.inc();

        // If too many connections are on trial, dropping the oldest `Trial` closes its connection.
        if is_on_trial.load(Ordering::Relaxed) {
            let mut trials = lock(&self.trials);
            trials.push_back(Trial {
                deadline: host.now() + TRIAL_TIME,
                is_undecided: is_on_trial.clone(),
                responses: Arc::downgrade(&responses),
            });
            if trials.len() > TRIALS {
                trials.pop_front();
            }
        }

        // The task owns the guard, so the connection is cleaned up even if the task cannot start.
        let guard = ConnectionGuard { gate: self.clone(), number, responses };
        let serve = async move {
            let ConnectionGuard { gate, responses, .. } = &guard;
            let shared = &gate.shared;
            let connection = Connection {
                shared,
                number,
                responses,
                queued_bytes: &gate.queued_bytes,
                listener: &listener,
                host: ip_address(&peer),
                user: None,
                broker: None,
                is_on_trial: &is_on_trial,
                sessions: &gate.sessions,
                parked: Parked::default(),
            };

            // Only a violation of the protocol is worth a warning. A client may leave at any time.
            if let Err(error) = connection.serve().await
                && error.kind() == ErrorKind::InvalidData
            {
                let message = format!("has closed the connection of {peer}: {error}");
                shared.warn_seldom("connection-closed", json!({"peer": peer}), &message);
            }
        };
        host.spawn("requests", Box::pin(serve))
    }
}

/// Strips the port from a peer's address, and the brackets from an IPv6 address.
fn ip_address(peer: &str) -> &str {
    let host = peer.rsplit_once(':').map_or(peer, |(host, _port)| host);
    host.trim_matches(['[', ']'])
}
