//! Connects a klog [`Node`] to loopback sockets.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use klog::node::{ClientId, Direction, Node, Outgoing, Peer};

use crate::support::read_frame;
use std::thread::sleep;

/// A node, its connections, and a record of their traffic.
pub struct State {
    pub node: Node,
    /// The API key and version of each request that the node received.
    pub received: BTreeSet<(i16, i16)>,
    /// The API key and version of each request that the node sent.
    pub sent: BTreeSet<(i16, i16)>,
    /// The errors for the frames that the node rejected.
    pub errors: BTreeSet<String>,
    addresses: BTreeMap<Peer, String>,
    connections: BTreeMap<Peer, TcpStream>,
    started: Instant,
}

#[derive(Clone)]
pub struct Server(Arc<Mutex<State>>);

impl Server {
    pub fn start(node: Node, listener: TcpListener, addresses: BTreeMap<Peer, String>) -> Self {
        let server = Self(Arc::new(Mutex::new(State {
            node,
            received: BTreeSet::new(),
            sent: BTreeSet::new(),
            errors: BTreeSet::new(),
            addresses,
            connections: BTreeMap::new(),
            started: Instant::now(),
        })));
        let accepting = server.clone();
        thread::spawn(move || {
            for (id, stream) in (0..).zip(listener.incoming()) {
                let peer = Peer::Client(ClientId(id));
                accepting.adopt(&mut accepting.state(), peer, stream.unwrap());
            }
        });
        server
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("the node has panicked")
    }

    /// Runs one step of the node, and sends the resulting frames. `step` gets the state, the
    /// milliseconds since the start, and a list for the frames to send.
    pub fn step(&self, step: impl FnOnce(&mut State, i64, &mut Vec<Outgoing>)) {
        let mut state = self.state();
        let mut out = Vec::new();
        let now_ms = state.started.elapsed().as_millis() as i64;
        step(&mut state, now_ms, &mut out);
        state.node.complete_produces(now_ms, &mut out);

        for outgoing in out {
            let Outgoing::Frame { to, way, bytes } = outgoing else { panic!("{outgoing:?}") };
            if way == Direction::Request {
                state.sent.insert(api(&bytes));
                if !state.connections.contains_key(&to) {
                    let stream = TcpStream::connect(&state.addresses[&to]).unwrap();
                    self.adopt(&mut state, to, stream);
                }
            }
            // Ignore a closed connection. The test then fails by timing out while it waits for
            // progress.
            let _ = state.connections.get(&to).map(|mut stream| stream.write_all(&bytes));
        }
    }

    /// Keeps an open connection to `peer`, and starts a thread that passes its frames to the node.
    fn adopt(&self, state: &mut State, peer: Peer, mut stream: TcpStream) {
        stream.set_nodelay(true).unwrap();
        state.connections.insert(peer, stream.try_clone().unwrap());
        let server = self.clone();
        thread::spawn(move || {
            while let Ok(frame) = read_frame(&mut stream) {
                // A node responds to a fetch at once, even if it has no records. Without this
                // pause, an idle leader and follower would keep a CPU core busy.
                sleep(Duration::from_millis(10));
                server.receive(peer, &frame);
            }
        });
    }

    fn receive(&self, from: Peer, frame: &[u8]) {
        self.step(|state, now_ms, out| {
            let mut way = Direction::Response;
            if matches!(from, Peer::Client(_)) {
                way = Direction::Request;
                state.received.insert(api(frame));
            }
            if let Err(error) = state.node.receive(from, way, frame, now_ms, out) {
                state.errors.insert(error.to_string());
            }
        });
    }
}

/// Returns a request's API key and version, which follow the length of its frame.
fn api(request: &[u8]) -> (i16, i16) {
    let field = |position: usize| i16::from_be_bytes([request[position], request[position + 1]]);
    (field(4), field(6))
}
