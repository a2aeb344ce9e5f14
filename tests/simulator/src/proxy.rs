//! The network between the brokers: every connection passes through here, and can be held or cut.
//!
//! Each voter connects to each other voter through a separate proxy address, which identifies the
//! pair. All followers connect to a leader's advertised listener, so the proxy identifies them by
//! their client id.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use klog_host::os::ReservedPort;
use klog_terms::action::Node;

use crate::chaos::{Flow, Lane};

/// One kind of traffic from one broker to another.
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
    releases: u64,
}

#[derive(Debug)]
struct Connection {
    /// The link for requests, then the link for responses.
    links: [Link; 2],
    /// The socket to the dialer, which sends requests, then the socket to the listener.
    sockets: [TcpStream; 2],
    is_cut: AtomicBool,
    /// Set by `Network::strand` to the number of `release` calls so far. This connection's requests
    /// are held until `release` is called again.
    stranded: Mutex<Option<u64>>,
}

const POISON: &str = "no thread of the proxy panics";

impl Network {
    fn links(&self) -> MutexGuard<'_, Links> {
        self.links.lock().expect(POISON)
    }

    fn change(&self, change: impl FnOnce(&mut Links)) {
        change(&mut self.links());
        self.changed.notify_all();
    }

    pub fn set(&self, link: Link, flow: Flow) {
        self.change(|links| {
            links.flows.insert(link, flow);
            links.flows.retain(|_, flow| *flow != Flow::Open);
            let all = links.connections.iter().filter_map(Weak::upgrade);
            all.filter(|it| flow == Flow::Cut && it.links.contains(&link)).for_each(|it| it.cut());
        });
    }

    /// Closes the connections that broker `from` opened on this lane, but leaves the receivers'
    /// ends open. Pending requests are held until the next `release`.
    pub fn strand(&self, lane: Lane, from: Node) {
        let links = self.links();
        let all = links.connections.iter().filter_map(Weak::upgrade);
        for connection in all.filter(|it| (it.links[0].0, it.links[0].1) == (lane, from)) {
            *connection.stranded.lock().expect(POISON) = Some(links.releases);
            let _ = connection.sockets[0].shutdown(Shutdown::Both);
        }
    }

    pub fn release(&self) {
        self.change(|links| links.releases += 1);
    }

    /// Opens every link, and delivers all held bytes.
    pub fn heal(&self) {
        self.change(|links| links.flows.clear());
        self.release();
    }

    /// Returns how many of a broker's quorum links are slowed, held or cut.
    pub fn troubles(&self, broker: Node) -> usize {
        let is_its = |(lane, from, to): &&Link| {
            matches!(lane, Lane::QuorumRequests | Lane::QuorumResponses)
                && [*from, *to].contains(&broker)
        };
        self.links().flows.keys().filter(is_its).count()
    }

    /// Waits until a write from this side may pass. Returns false if it never will.
    fn admit(&self, connection: &Connection, side: usize) -> bool {
        let mut links = self.links();
        while !connection.is_cut.load(SeqCst) {
            let stranded = *connection.stranded.lock().expect(POISON);
            let releases = links.releases;
            match (stranded, links.flows.get_mut(&connection.links[side])) {
                (Some(_), _) if side == 1 => return false,
                (Some(before), _) if before == releases => {}
                (Some(_), _) | (None, None | Some(Flow::Open)) => return true,
                (None, Some(Flow::HeldAfter(0))) => {}
                (None, Some(Flow::HeldAfter(left))) => {
                    *left -= 1;
                    return true;
                }
                (None, Some(&mut Flow::Slow(ms))) => {
                    let delay = Duration::from_millis(ms.into());
                    drop(self.changed.wait_timeout_while(links, delay, |_| true));
                    return true;
                }
                (None, Some(Flow::Cut)) => {
                    connection.cut();
                    return false;
                }
            }
            links = self.changed.wait(links).expect(POISON);
        }
        false
    }

    /// Copies bytes from one side to the other until the stream ends.
    fn pump(&self, connection: &Connection, side: usize, first: &[u8]) {
        let (mut source, mut sink) = (&connection.sockets[side], &connection.sockets[1 - side]);
        let mut pass = |bytes: &[u8]| self.admit(connection, side) && sink.write_all(bytes).is_ok();
        let mut buffer = vec![0; 1 << 16];
        let mut is_open = first.is_empty() || pass(first);
        while is_open && let Ok(count @ 1..) = source.read(&mut buffer) {
            is_open = pass(&buffer[..count]);
        }
        if side == 0 && connection.stranded.lock().expect(POISON).is_some() {
            // Delay the close, because a voter drops a request once it sees the connection closed.
            drop(
                self.changed.wait_timeout_while(self.links(), Duration::from_millis(100), |_| true),
            );
        }
        // Close only this direction, since the other may still hold bytes.
        let _ = connection.sockets[1 - side].shutdown(Shutdown::Write);
    }

    fn relay(&self, mut dialer: TcpStream, route: Route) -> io::Result<()> {
        let Route { voter, to, target } = route;
        let (lanes, from, first) = if let Some(from) = voter {
            ([Lane::QuorumRequests, Lane::QuorumResponses], from, Vec::new())
        } else {
            let (from, first) = first_fetch(&mut dialer)?;
            ([Lane::Fetches, Lane::FetchResponses], from, first)
        };
        let sockets = [dialer, TcpStream::connect_timeout(&target, Duration::from_secs(1))?];
        sockets.iter().try_for_each(|socket| socket.set_nodelay(true))?;
        let connection = Arc::new(Connection {
            links: [(lanes[0], from, to), (lanes[1], to, from)],
            sockets,
            is_cut: AtomicBool::new(false),
            stranded: Mutex::new(None),
        });
        let mut links = self.links();
        links.connections.retain(|it| it.strong_count() > 0);
        links.connections.push(Arc::downgrade(&connection));
        drop(links);
        thread::scope(|scope| {
            scope.spawn(|| self.pump(&connection, 1, &[]));
            self.pump(&connection, 0, &first);
        });
        Ok(())
    }
}

impl Connection {
    fn cut(&self) {
        self.is_cut.store(true, SeqCst);
        for socket in &self.sockets {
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
    Ok((follower(&frame).ok_or(io::ErrorKind::InvalidData)?, frame))
}

/// Reads the client id of klog's or Kafka's fetcher. It follows the size, key, version and
/// correlation id in every version of a request.
fn follower(frame: &[u8]) -> Option<Node> {
    let (length, rest) = frame.get(12..)?.split_first_chunk()?;
    let client = str::from_utf8(rest.get(..u16::from_be_bytes(*length).into())?).ok()?;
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
    /// The accepting thread, and the flag that stops it.
    listening: Option<(Arc<AtomicBool>, JoinHandle<()>)>,
}

impl Entrance {
    pub fn new(route: Route) -> io::Result<Self> {
        Ok(Self { route, port: ReservedPort::new()?, listening: None })
    }

    pub fn open(&mut self, network: &Arc<Network>) -> io::Result<()> {
        if self.listening.is_some() {
            return Ok(());
        }
        let listener = {
            let _alone = klog_launch::process::no_spawns();
            TcpListener::bind(self.port.address)?
        };
        let (network, route) = (network.clone(), self.route);
        let is_closed = Arc::new(AtomicBool::new(false));
        let ends = is_closed.clone();
        let thread = thread::Builder::new().spawn(move || {
            for dialer in listener.incoming().take_while(|_| !ends.load(SeqCst)).flatten() {
                let network = network.clone();
                // If no thread can be started, the connection closes. Brokers must tolerate that.
                drop(thread::Builder::new().spawn(move || network.relay(dialer, route)));
            }
        })?;
        self.listening = Some((is_closed, thread));
        Ok(())
    }

    /// Stops listening, so that new connections are refused.
    pub fn close(&mut self) {
        if let Some((is_closed, thread)) = self.listening.take() {
            is_closed.store(true, SeqCst);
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
