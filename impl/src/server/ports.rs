//! The ports that a broker listens on, but for the quorum's, and who is let in.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use serde_json::json;

use super::connection::{Connection, FRAME_TIME};
use super::settings::{Endpoint, Listener, Settings};
use super::shared::{Shared, lock, pause};
use super::{ServerError, metrics};
use crate::security::scram::Users;
use crate::security::{ClientAuth, Stream};

/// Ports that are bound, and not served yet.
pub struct Bound {
    listeners: Vec<(Listener, TcpListener, Option<Tls>)>,
    metrics: Option<TcpListener>,
}

type Tls = Arc<rustls::ServerConfig>;

/// The open connections of a broker.
pub struct Ports {
    shared: Arc<Shared>,
    addresses: Vec<SocketAddr>,
    open: Mutex<BTreeMap<u64, Arc<Stream>>>,
    opened: AtomicU64,
    queued_bytes: Arc<AtomicUsize>,
}

/// Takes a connection off the list, however its thread ends.
struct Listed(Arc<Ports>, u64);

impl Drop for Listed {
    fn drop(&mut self) {
        lock(&self.0.open).remove(&self.1);
        self.0.shared.metrics.connections.dec();
    }
}

impl Bound {
    /// Also reads the files that the listeners need, so that a wrong one stops the start.
    pub fn bind(settings: &Settings) -> Result<Self, String> {
        let bind = |at: &Endpoint, setting: &str| {
            TcpListener::bind(at.to_string())
                .map_err(|error| format!("cannot listen on {at}: {error}; change {setting}"))
        };
        let users = settings.users_file.as_deref().map(Users::read).transpose()?;
        users.and_then(|it| it.complaint).map_or(Ok(()), Err)?;
        let listener = |it: &Listener| {
            // As in Kafka, a client that logs in needs no certificate.
            let auth = if it.protocol.has_sasl { ClientAuth::None } else { settings.client_auth };
            let tls = it.protocol.has_tls.then(|| settings.credentials.server(auth)).transpose()?;
            Ok((it.clone(), bind(&it.bound, "listeners")?, tls))
        };
        let listeners = settings.listeners.iter().map(listener).collect::<Result<_, String>>()?;
        let metrics =
            settings.metrics_listener.as_ref().map(|at| bind(at, "klog.metrics.listener"));
        Ok(Self { listeners, metrics: metrics.transpose()? })
    }

    pub fn serve(self, shared: &Arc<Shared>) -> Result<Arc<Ports>, ServerError> {
        let all = self.listeners.iter().map(|it| &it.1).chain(&self.metrics);
        let ports = Arc::new(Ports {
            shared: shared.clone(),
            addresses: all.filter_map(|it| it.local_addr().ok()).collect(),
            open: Mutex::default(),
            opened: AtomicU64::new(0),
            queued_bytes: Arc::default(),
        });
        for (listener, port, tls) in self.listeners {
            let (ports, listener) = (ports.clone(), Arc::new(listener));
            accept(shared, port, move |_, socket| ports.admit(&listener, socket, tls.as_ref()))?;
        }
        if let Some(port) = self.metrics {
            accept(shared, port, |shared, socket| metrics::serve(shared, &socket).or(Ok(())))?;
        }
        Ok(ports)
    }
}

fn accept(
    shared: &Arc<Shared>,
    port: TcpListener,
    take: impl Fn(&Shared, TcpStream) -> io::Result<()> + Send + 'static,
) -> Result<(), ServerError> {
    let run = move |shared: &Arc<Shared>| {
        for socket in port.incoming().take_while(|_| !shared.has_ended.load(Ordering::SeqCst)) {
            if let Err(error) = socket.and_then(|socket| take(shared, socket)) {
                let message = format!("has refused a connection: {error}");
                shared.warn_seldom("connection-refused", json!({}), &message);
                // Out of files, it would spin.
                pause(Duration::from_millis(1));
            }
        }
        Ok(())
    };
    shared.spawn("accept", run).map(drop)
}

impl Ports {
    /// Closes the listeners, each of which a last connection wakes, and every connection.
    pub fn close(&self) {
        self.addresses.iter().for_each(|it| drop(TcpStream::connect_timeout(it, FRAME_TIME)));
        lock(&self.open).values().for_each(|it| drop(it.socket.shutdown(Shutdown::Both)));
    }

    fn admit(
        self: &Arc<Self>,
        listener: &Arc<Listener>,
        socket: TcpStream,
        tls: Option<&Tls>,
    ) -> io::Result<()> {
        let settings = &self.shared.settings;
        if lock(&self.open).len() >= settings.max_connections {
            return Err(io::Error::other("max.connections are open; raise it"));
        }
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(FRAME_TIME.min(settings.max_idle)))?;
        socket.set_write_timeout(Some(FRAME_TIME))?;
        let peer = socket.peer_addr()?;
        let (stream, listener) = (Arc::new(Stream::accept(socket, tls)?), listener.clone());
        let listed = Listed(self.clone(), self.opened.fetch_add(1, Ordering::Relaxed));
        lock(&self.open).insert(listed.1, stream.clone());
        self.shared.metrics.connections.inc();
        let serve = move || {
            let listed = listed;
            let (Self { shared, queued_bytes, .. }, host) = (&*listed.0, peer.ip().to_string());
            let served =
                Connection { shared, queued_bytes, listener: &listener, host }.serve(&stream);
            if let Some(error) = served.err().filter(|it| it.kind() == ErrorKind::InvalidData) {
                let message = format!("has closed the connection of {peer}: {error}");
                shared.warn_seldom("connection-closed", json!({"peer": peer}), &message);
            }
        };
        thread::Builder::new().name("requests".to_owned()).spawn(serve).map(drop)
    }
}
