//! The links of a cluster, which pass through a proxy. A cut holds their bytes until it is healed.
//!
//! In a `Link`, the controller is node 0. Each broker reaches it through a port of its own. All
//! followers connect to a leader's advertised listener, so the proxy tells them by their client id.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use klog_drill::operation::Link;
use klog_trace::action::Node;

const POISON: &str = "no thread of the proxy panics";

/// The proxy's threads end with the driver.
#[derive(Default)]
pub struct Links {
    cuts: Arc<Cuts>,
    ports: Vec<(Route, SocketAddr)>,
}

/// The source and the destination of the connections through one port of the proxy.
#[derive(Clone, Copy)]
struct Route {
    /// The broker that connects, or `None` if all followers use this port.
    from: Option<Node>,
    to: Node,
    target: SocketAddr,
}

#[derive(Default)]
struct Cuts {
    links: Mutex<Vec<Link>>,
    healed: Condvar,
}

impl Links {
    /// Puts the proxy before a node's listener, for one broker or else for all that fetch from it.
    pub fn add(&mut self, to: Node, target: SocketAddr, from: Option<Node>) -> io::Result<()> {
        let route = Route { from, to, target };
        let listener = TcpListener::bind("127.0.0.1:0")?;
        self.ports.push((route, listener.local_addr()?));

        let cuts = self.cuts.clone();
        thread::spawn(move || {
            for dialer in listener.incoming().flatten() {
                let cuts = cuts.clone();
                thread::spawn(move || cuts.relay(dialer, route));
            }
        });
        Ok(())
    }

    /// The address at which this broker, or else every follower, reaches the target.
    pub fn towards(&self, target: SocketAddr, from: Option<Node>) -> SocketAddr {
        let mut ports = self.ports.iter();
        let port = ports.find(|(route, _)| route.target == target && route.from == from);
        port.map_or(target, |(_, address)| *address)
    }

    pub fn cut(&self, link: Link) {
        self.cuts.links.lock().expect(POISON).push(link);
    }

    pub fn heal(&self, link: Link) {
        self.cuts.links.lock().expect(POISON).retain(|cut| *cut != link);
        self.cuts.healed.notify_all();
    }
}

impl Cuts {
    /// Connects an accepted socket to the route's target, and forwards both ways until they end.
    fn relay(&self, mut dialer: TcpStream, route: Route) -> io::Result<()> {
        let (from, first_frame) = match route.from {
            Some(from) => (from, Vec::new()),
            None => first_request(&mut dialer)?,
        };

        let target = TcpStream::connect_timeout(&route.target, Duration::from_secs(1))?;
        dialer.set_nodelay(true)?;
        target.set_nodelay(true)?;
        thread::scope(|scope| {
            scope.spawn(|| self.pump(&target, &dialer, [from, route.to]));
            self.pump(first_frame.chain(&dialer), &target, [from, route.to]);
        });
        Ok(())
    }

    /// Copies bytes in one direction until the stream ends, and holds them while the link is cut.
    fn pump(&self, mut source: impl io::Read, mut sink: &TcpStream, [one, other]: [Node; 2]) {
        let is_cut = |cuts: &mut Vec<Link>| cuts.iter().any(|cut| cut.joins(one, other));
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = source.read(&mut buffer) {
            drop(self.healed.wait_while(self.links.lock().expect(POISON), is_cut));
            if sink.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        // Close only this direction, since the other may still hold bytes.
        let _ = sink.shutdown(Shutdown::Write);
    }
}

/// Reads a follower's first frame. Returns the follower's id and the frame.
fn first_request(dialer: &mut TcpStream) -> io::Result<(Node, Vec<u8>)> {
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
