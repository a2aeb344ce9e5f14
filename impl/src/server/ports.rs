//! The ports that a broker listens on, but for the quorum's, and who is let in.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use klog_host::{Host, Listener as Port, Socket};
use serde_json::json;

use super::connection::Connection;
use super::error::ServerError;
use super::exporter;
use super::frames::lock;
use super::responses::Responses;
use super::settings::{Endpoint, Listener, Settings};
use super::shared::{Mail, Shared};
use crate::security::scram::Users;

/// Each port with its listener; that of the metrics has none.
pub struct Ports(Vec<(Option<Listener>, Arc<dyn Port>)>);

/// What the connections of a broker have in common.
struct Gate {
    shared: Arc<Shared>,
    opened: AtomicU64,
    queued_bytes: Arc<AtomicUsize>,
}

/// Closes a connection and takes it off the list, however its task ends.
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
    /// Also reads the file of users, so that a wrong one stops the start.
    pub fn bind(settings: &Settings, host: &dyn Host) -> Result<Self, String> {
        let bind = |at: &Endpoint, setting: &str| {
            host.listen(&at.to_string())
                .map_err(|error| format!("cannot listen on {at}: {error}; change {setting}"))
        };
        let users = settings.users_file.as_deref().map(Users::read).transpose()?;
        users.and_then(|it| it.complaint).map_or(Ok(()), Err)?;
        let mut all = Vec::new();
        for listener in &settings.listeners {
            all.push((Some(listener.clone()), bind(&listener.bound, "listeners")?));
        }
        if let Some(at) = &settings.metrics_listener {
            all.push((None, bind(at, "klog.metrics.listener")?));
        }
        Ok(Self(all))
    }

    pub fn serve(&self, shared: &Arc<Shared>) -> Result<(), ServerError> {
        let (opened, queued_bytes) = Default::default();
        let gate = Arc::new(Gate { shared: shared.clone(), opened, queued_bytes });
        for (listener, port) in &self.0 {
            let listener = listener.clone().map(Arc::new);
            shared.spawn("accept", gate.clone().accept(listener, port.clone()))?;
        }
        Ok(())
    }

    /// Once the broker has ended.
    pub fn close(&self) {
        self.0.iter().for_each(|it| it.1.close());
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
                (Ok(socket), Some(listener)) => self.admit(listener.clone(), socket),
                (Ok(socket), None) => exporter::serve(shared, &*socket).await.or(Ok(())),
                (Err(error), _) => Err(error),
            };
            if let Err(error) = admitted {
                let message = format!("has refused a connection: {error}");
                shared.warn_seldom("connection-refused", json!({}), &message);
                // Out of files, it would spin.
                shared.host.sleep(Duration::from_millis(1)).await;
            }
        }
    }

    fn admit(self: &Arc<Self>, listener: Arc<Listener>, socket: Arc<dyn Socket>) -> io::Result<()> {
        let Shared { settings, host, metrics, connections, .. } = &*self.shared;
        if lock(connections).len() >= settings.max_connections {
            return Err(io::Error::other("max.connections are open; raise it"));
        }
        let (peer, number) = (socket.peer(), self.opened.fetch_add(1, Ordering::Relaxed));
        let responses = Arc::new(Responses::new(socket, host, metrics));
        lock(connections).insert(number, responses.clone());
        metrics.connections.inc();
        let listed = Listed { gate: self.clone(), number, responses };
        let serve = async move {
            let Listed { gate, responses, .. } = &listed;
            let (Self { shared, queued_bytes, .. }, listener) = (&**gate, &*listener);
            let host = peer.rsplit_once(':').map_or(&*peer, |it| it.0).trim_matches(['[', ']']);
            let connection = Connection { shared, number, responses, queued_bytes, listener, host };
            let served = connection.serve().await;
            if let Some(error) = served.err().filter(|it| it.kind() == ErrorKind::InvalidData) {
                let message = format!("has closed the connection of {peer}: {error}");
                shared.warn_seldom("connection-closed", json!({"peer": peer}), &message);
            }
        };
        host.spawn("requests", Box::pin(serve))
    }
}
