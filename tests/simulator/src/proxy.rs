//! The network between the brokers: every connection passes through here, and can be held or cut.
//!
//! Each voter connects to each other voter through a separate proxy address, which identifies the
//! pair. All followers connect to a leader's advertised listener, so the proxy identifies them by
//! their client id.
//!
//! A connection is *stranded* if its sender's end is closed while its requests are kept, to be
//! delivered late.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use klog_host::os::ReservedPort;
use klog_trace::action::Node;

use crate::chaos::{Flow, Lane};

/// One kind of traffic from one broker to another: its lane, its sender and its receiver.
type Link = (Lane, Node, Node);

/// All links of a cluster.
#[derive(Debug, Default)]
pub struct Network {
    links: Mutex<Links>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Links {
    /// The links that are not open.
    flows: BTreeMap<Link, Flow>,
    connections: Vec<Weak<Connection>>,
    /// The number of calls of `Network::release` so far.
    release_count: u64,
}

#[derive(Debug)]
struct Connection {
    request_link: Link,
    response_link: Link,
    /// The socket to the broker that opened the connection, and sends requests.
    dialer: TcpStream,
    /// The socket to the broker that responds.
    listener: TcpStream,
    is_cut: AtomicBool,
    /// `None` unless `Network::strand` has closed the dialer's end. Then it is the number of
    /// `release` calls before that, and the requests are held until `release` is called again.
    stranded_at: Mutex<Option<u64>>,
}

/// One of the two byte streams of a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Requests,
    Responses,
}

impl Links {
    fn live_connections(&self) -> impl Iterator<Item = Arc<Connection>> {
        self.connections.iter().filter_map(Weak::upgrade)
    }
}

const POISON: &str = "no thread of the proxy panics";

impl Network {
    fn links(&self) -> MutexGuard<'_, Links> {
        self.links.lock().expect(POISON)
    }

    /// Changes the links, and wakes the writes that are being held.
    fn change(&self, change: impl FnOnce(&mut Links)) {
        change(&mut self.links());
        self.changed.notify_all();
    }

    /// Sets how traffic flows on a link. Cutting it also closes its connections.
    pub fn set(&self, link: Link, flow: Flow) {
        self.change(|links| {
            links.flows.insert(link, flow);
            links.flows.retain(|_, flow| *flow != Flow::Open);

            for connection in links.live_connections() {
                let uses_link = connection.request_link == link || connection.response_link == link;
                if flow == Flow::Cut && uses_link {
                    connection.cut();
                }
            }
        });
    }

    /// Closes the connections that broker `from` opened on this lane, but leaves the receivers'
    /// ends open. Pending requests are held until the next `release`.
    pub fn strand(&self, lane: Lane, from: Node) {
        let links = self.links();
        for connection in links.live_connections() {
            let (its_lane, dialer, _) = connection.request_link;
            if its_lane == lane && dialer == from {
                *connection.stranded_at.lock().expect(POISON) = Some(links.release_count);
                let _ = connection.dialer.shutdown(Shutdown::Both);
            }
        }
    }

    /// Delivers the requests of the connections that `strand` has closed.
    pub fn release(&self) {
        self.change(|links| links.release_count += 1);
    }

    /// Opens every link, and delivers all held bytes.
    pub fn heal(&self) {
        self.change(|links| links.flows.clear());
        self.release();
    }

    /// Returns how many of a broker's quorum links are slowed, held or cut.
    pub fn troubles(&self, broker: Node) -> usize {
        let is_own_quorum_link = |(lane, from, to): &&Link| {
            matches!(lane, Lane::QuorumRequests | Lane::QuorumResponses)
                && [*from, *to].contains(&broker)
        };
        self.links().flows.keys().filter(is_own_quorum_link).count()
    }

    /// Waits until a write in this direction may pass. Returns false if it never will.
    fn await_passage(&self, connection: &Connection, direction: Direction) -> bool {
        let link = match direction {
            Direction::Requests => connection.request_link,
            Direction::Responses => connection.response_link,
        };

        let mut links = self.links();
        while !connection.is_cut.load(SeqCst) {
            let stranded_at = *connection.stranded_at.lock().expect(POISON);
            if let Some(release_count_then) = stranded_at {
                // A stranded connection ignores its link's flow. Its dialer's end is closed, so no
                // response can arrive, and its requests wait for the next `release`.
                if direction == Direction::Responses {
                    return false;
                }
                let is_released = links.release_count != release_count_then;
                if is_released {
                    return true;
                }
            } else {
                match links.flows.get_mut(&link) {
                    None | Some(Flow::Open) => return true,
                    Some(Flow::HeldAfter(0)) => {}
                    Some(Flow::HeldAfter(writes_left)) => {
                        *writes_left -= 1;
                        return true;
                    }
                    Some(&mut Flow::Slow(ms)) => {
                        let delay = Duration::from_millis(ms.into());
                        // The condition always holds, so this sleeps with the lock released.
                        drop(self.changed.wait_timeout_while(links, delay, |_| true));
                        return true;
                    }
                    Some(Flow::Cut) => {
                        connection.cut();
                        return false;
                    }
                }
            }

            // The write is held. Decide again when the links have changed.
            links = self.changed.wait(links).expect(POISON);
        }
        false
    }

    /// Copies bytes in one direction until the stream ends. It begins with `already_read`.
    fn pump(&self, connection: &Connection, direction: Direction, already_read: &[u8]) {
        let (mut source, mut sink) = match direction {
            Direction::Requests => (&connection.dialer, &connection.listener),
            Direction::Responses => (&connection.listener, &connection.dialer),
        };
        let mut pass = |bytes: &[u8]| {
            self.await_passage(connection, direction) && sink.write_all(bytes).is_ok()
        };

        let mut buffer = vec![0; 1 << 16];
        let mut is_open = already_read.is_empty() || pass(already_read);
        while is_open && let Ok(count @ 1..) = source.read(&mut buffer) {
            is_open = pass(&buffer[..count]);
        }

        if direction == Direction::Requests
            && connection.stranded_at.lock().expect(POISON).is_some()
        {
            // Delay the close, because a voter drops a request once it sees the connection closed.
            drop(
                self.changed.wait_timeout_while(self.links(), Duration::from_millis(100), |_| true),
            );
        }
        // Close only this direction, since the other may still hold bytes.
        let _ = sink.shutdown(Shutdown::Write);
    }

    /// Connects an accepted socket to the route's target, and forwards both ways until they end.
    fn relay(&self, mut dialer: TcpStream, route: Route) -> io::Result<()> {
        let Route { voter, to, target } = route;
        let (request_lane, response_lane) = match voter {
            Some(_) => (Lane::QuorumRequests, Lane::QuorumResponses),
            None => (Lane::Fetches, Lane::FetchResponses),
        };
        let (from, first_frame) = match voter {
            Some(voter) => (voter, Vec::new()),
            None => first_fetch(&mut dialer)?,
        };

        let listener = TcpStream::connect_timeout(&target, Duration::from_secs(1))?;
        dialer.set_nodelay(true)?;
        listener.set_nodelay(true)?;
        let connection = Arc::new(Connection {
            request_link: (request_lane, from, to),
            response_link: (response_lane, to, from),
            dialer,
            listener,
            is_cut: AtomicBool::new(false),
            stranded_at: Mutex::new(None),
        });

        let mut links = self.links();
        links.connections.retain(|known| known.strong_count() > 0);
        links.connections.push(Arc::downgrade(&connection));
        drop(links);

        thread::scope(|scope| {
            scope.spawn(|| self.pump(&connection, Direction::Responses, &[]));
            self.pump(&connection, Direction::Requests, &first_frame);
        });
        Ok(())
    }
}

impl Connection {
    fn cut(&self) {
        self.is_cut.store(true, SeqCst);
        for socket in [&self.dialer, &self.listener] {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

/// Reads a follower's first frame. Returns the follower's id and the frame.
fn first_fetch(dialer: &mut TcpStream) -> io::Result<(Node, Vec<u8>)> {
    let mut prefix = [0; 4];
    dialer.read_exact(&mut prefix)?;
    let mut frame = prefix.to_vec();
    dialer.take(u32::from_be_bytes(prefix).into()).read_to_end(&mut frame)?;

    let id = follower_id(&frame).ok_or(io::ErrorKind::InvalidData)?;
    Ok((id, frame))
}

/// Reads the client id of klog's or Kafka's fetcher. It follows the size, key, version and
/// correlation id in every version of a request.
fn follower_id(frame: &[u8]) -> Option<Node> {
    let (length, rest) = frame.get(12..)?.split_first_chunk()?;
    let client = str::from_utf8(rest.get(..u16::from_be_bytes(*length).into())?).ok()?;

    // A client id is one of these prefixes, then the broker id, and perhaps a dash and more.
    let prefixes = ["klog-replica-", "broker-", "raft-client-"];
    let id = prefixes.into_iter().find_map(|prefix| client.strip_prefix(prefix))?;
    id.split('-').next()?.parse().ok()
}

/// The source and destination of the connections through one proxy port.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// The quorum voter that connects through this port, or `None` if the port is the one that all
    /// followers use.
    pub voter: Option<Node>,
    pub to: Node,
    pub target: SocketAddr,
}

/// A proxy port through which other brokers reach one broker.
#[derive(Debug)]
pub struct Entrance {
    pub route: Route,
    pub port: ReservedPort,
    listening: Option<Listening>,
}

/// The accepting thread, and the flag that stops it.
#[derive(Debug)]
struct Listening {
    is_closed: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Entrance {
    pub fn new(route: Route) -> io::Result<Self> {
        Ok(Self { route, port: ReservedPort::new()?, listening: None })
    }

    /// Starts to accept connections, unless it already does.
    pub fn open(&mut self, network: &Arc<Network>) -> io::Result<()> {
        if self.listening.is_some() {
            return Ok(());
        }
        let listener = {
            // A child that is being spawned has copies of our sockets, which would keep the port in
            // use.
            let _alone = klog_launch::process::no_spawns();
            TcpListener::bind(self.port.address)?
        };

        let network = network.clone();
        let route = self.route;
        let is_closed = Arc::new(AtomicBool::new(false));
        let should_stop = is_closed.clone();
        let thread = thread::Builder::new().spawn(move || {
            for dialer in listener.incoming().take_while(|_| !should_stop.load(SeqCst)).flatten() {
                let network = network.clone();
                // If no thread can be started, the connection closes. Brokers must tolerate that.
                drop(thread::Builder::new().spawn(move || network.relay(dialer, route)));
            }
        })?;
        self.listening = Some(Listening { is_closed, thread });
        Ok(())
    }

    /// Stops listening, so that new connections are refused.
    pub fn close(&mut self) {
        if let Some(Listening { is_closed, thread }) = self.listening.take() {
            is_closed.store(true, SeqCst);
            // The thread sees the flag only after its next connection, so give it one.
            if TcpStream::connect(self.port.address).is_ok() {
                let _ = thread.join();
            }
        }
    }
}

impl Drop for Entrance {
    fn drop(&mut self) {
        self.close();
    }
}
