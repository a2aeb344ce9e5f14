//! The network: ordered byte streams with latency and bounded buffers, and the cuts that delay,
//! drop or refuse their traffic.
//!
//! A connection has two *sides*, `CALLER` and `CALLED`, and a *pipe* for what each side sends.

mod routes;

pub use routes::{CALLED, CALLER, CLIENTS_PORT, Cut, CutEffect, Lane, QUORUM_PORT, Route, Side};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use super::chance::{Chance as _, MS, Nanos};
use super::executor::{Executor, Life, MachineId, Termination};
use crate::rng::SplitMix64;
use routes::opposite;

/// The arrival time that marks bytes as held back by a network fault.
const HELD: Nanos = Nanos::MAX;
/// Every latency is a multiple of this, so that events often come at one instant, and race.
const TICK: Nanos = MS / 4;
/// The delay before a lost packet is retransmitted. It doubles with each further loss.
const RETRANSMISSION: Nanos = 200 * MS;

/// The bytes of one write. An empty segment marks the end of the stream.
struct Segment {
    arrives_at: Nanos,
    bytes: Vec<u8>,
}

impl Segment {
    fn is_held(&self) -> bool {
        self.arrives_at == HELD
    }
}

/// The bytes that one end has sent and the other has not read.
#[derive(Default)]
struct Pipe {
    segments: VecDeque<Segment>,
    /// The number of bytes already read from the first segment.
    read: usize,
    /// The number of unread bytes in all segments.
    bytes: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    /// Schedules a wake-up of the reader for the arrival of the first segment.
    fn wake_reader_at_arrival(&self, executor: &Executor) {
        if let Some(first) = self.segments.front()
            && !first.is_held()
            && let Some(reader) = &self.reader
        {
            executor.wake_at(first.arrives_at, reader.clone());
        }
    }

    fn wake_reader_and_writer(&mut self) {
        wake(&mut self.reader);
        wake(&mut self.writer);
    }

    /// Moves bytes that have arrived by `now` into `buffer`, and returns their number.
    fn drain_into(&mut self, buffer: &mut [u8], now: Nanos) -> usize {
        let mut count = 0;
        while let Some(segment) = self.segments.front()
            && segment.arrives_at <= now
            && !segment.bytes.is_empty()
            && count < buffer.len()
        {
            let unread = &segment.bytes[self.read..];
            let length = unread.len().min(buffer.len() - count);
            buffer[count..][..length].copy_from_slice(&unread[..length]);
            count += length;
            self.read += length;

            if self.read == segment.bytes.len() {
                self.read = 0;
                self.segments.pop_front();
            }
        }
        self.bytes -= count;
        count
    }

    /// Whether the end of the stream has arrived by `now`.
    fn has_ended(&self, now: Nanos) -> bool {
        self.segments.back().is_some_and(|last| last.arrives_at <= now && last.bytes.is_empty())
    }
}

/// Wakes the task that waits here, if there is one.
fn wake(waiter: &mut Option<Waker>) {
    if let Some(waker) = waiter.take() {
        waker.wake();
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Open,
    Closed,
    /// This end's machine has lost power, and the peer does not know.
    Vanished,
}

/// The arrays are indexed by [`Side`]. A side's pipe carries what that side sends.
struct Connection {
    route: Route,
    owners: [Arc<Life>; 2],
    ends: [End; 2],
    pipes: [Pipe; 2],
    is_reset: bool,
}

impl Connection {
    fn is_usable(&self, side: Side) -> bool {
        self.ends[side] == End::Open && !self.is_reset
    }

    fn reset(&mut self) {
        self.is_reset = true;
        self.pipes.iter_mut().for_each(Pipe::wake_reader_and_writer);
    }
}

struct Port {
    id: u64,
    owner: Arc<Life>,
    /// The ids of the connections that have not been accepted yet.
    backlog: VecDeque<u64>,
    acceptor: Option<Waker>,
}

pub struct Network {
    executor: Arc<Executor>,
    rng: SplitMix64,
    /// The maximum latency in the absence of network faults, in ticks.
    latency: u64,
    /// What the distance adds to the way from one broker to another.
    distance: Nanos,
    /// The capacity of a pipe, in bytes.
    buffer: usize,
    /// One in this many reads and writes is partial.
    choppiness: usize,
    connections: BTreeMap<u64, Connection>,
    ports: BTreeMap<(MachineId, u16), Port>,
    cuts: BTreeMap<u64, Cut>,
    unpowered: BTreeSet<MachineId>,
    /// Ports, connections and cuts take their ids from this one counter.
    last_id: u64,
}

impl Network {
    pub fn new(executor: Arc<Executor>, mut rng: SplitMix64) -> Self {
        Self {
            executor,
            latency: rng.one_of(&[2, 4, 8, 20]),
            distance: 0,
            buffer: rng.one_of(&[4 << 10, 64 << 10, 1 << 20]),
            choppiness: rng.one_of(&[8, 64, 1024]),
            rng,
            connections: BTreeMap::new(),
            ports: BTreeMap::new(),
            cuts: BTreeMap::new(),
            unpowered: BTreeSet::new(),
            last_id: 0,
        }
    }

    /// Moves the brokers apart. Their buffers grow, as those of TCP do.
    pub fn stretch(&mut self, round_trip: Nanos) {
        self.distance = round_trip / 2;
        self.buffer = 1 << 20;
    }

    fn distance_of(&self, route: Route) -> Nanos {
        if route.lane() == Lane::Clients { 0 } else { self.distance }
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Picks the arrival time for bytes that this side sends now.
    fn arrival(&mut self, route: Route, side: Side) -> Nanos {
        let mut arrives_at = self.executor.now() + TICK * self.rng.between(1, self.latency);
        arrives_at += self.distance_of(route);

        for cut in self.cuts.values().filter(|cut| (cut.applies)(route, side)) {
            match cut.effect {
                CutEffect::Delay(ms) => arrives_at += MS * self.rng.between(0, ms.into()),
                CutEffect::Hold | CutEffect::Drop => return HELD,
                CutEffect::Loss(one_in) if self.rng.ratio(1, one_in.max(1).into()) => {
                    // The sum of the doubling delays, for one to five losses in a row.
                    let losses = 1 + self.rng.below(5);
                    arrives_at += RETRANSMISSION * ((1 << losses) - 1);
                }
                CutEffect::Loss(_) | CutEffect::Refuse => {}
            }
        }
        arrives_at
    }

    /// Picks the duration of a connection attempt, or the delay before a repeated attempt.
    pub fn handshake(&mut self, route: Route, is_repeated: bool) -> Nanos {
        let ticks = if is_repeated { 1000 * MS / TICK } else { 2 * self.latency };
        TICK * self.rng.between(1, ticks) + 2 * self.distance_of(route)
    }

    // ---- Ports ----

    pub fn listen(&mut self, owner: &Arc<Life>, port: u16) -> io::Result<u64> {
        if owner.is_over() || self.ports.contains_key(&(owner.machine_id, port)) {
            return Err(ErrorKind::AddrInUse.into());
        }
        let id = self.next_id();
        let open = Port { id, owner: owner.clone(), backlog: VecDeque::new(), acceptor: None };
        self.ports.insert((owner.machine_id, port), open);
        Ok(id)
    }

    pub fn accept(&mut self, id: u64, context: &Context<'_>) -> Poll<io::Result<(u64, Route)>> {
        let Some(port) = self.ports.values_mut().find(|port| port.id == id) else {
            return Poll::Ready(Err(ErrorKind::NotConnected.into()));
        };
        let Some(connection) = port.backlog.pop_front() else {
            port.acceptor = Some(context.waker().clone());
            return Poll::Pending;
        };
        Poll::Ready(Ok((connection, self.connections[&connection].route)))
    }

    pub fn stop_listening(&mut self, id: u64) {
        let Some((&address, _)) = self.ports.iter().find(|(_, port)| port.id == id) else { return };
        let Some(mut port) = self.ports.remove(&address) else { return };

        for connection in port.backlog {
            self.close(connection, CALLED);
        }
        wake(&mut port.acceptor);
    }

    /// Makes one attempt to connect. Returns `None` if nothing responds.
    pub fn connect(&mut self, caller: &Arc<Life>, route: Route) -> Option<io::Result<u64>> {
        if self.unpowered.contains(&route.to) || self.arrival(route, CALLER) == HELD {
            return None;
        }
        let id = self.next_id();
        let is_refused = caller.is_over() || self.cuts.values().any(|cut| cut.refuses(route));
        let port = match self.ports.get_mut(&(route.to, route.port)) {
            Some(port) if !is_refused => port,
            _ => return Some(Err(ErrorKind::ConnectionRefused.into())),
        };

        port.backlog.push_back(id);
        wake(&mut port.acceptor);
        let connection = Connection {
            route,
            owners: [caller.clone(), port.owner.clone()],
            ends: [End::Open; 2],
            pipes: [Pipe::default(), Pipe::default()],
            is_reset: false,
        };
        self.connections.insert(id, connection);
        Some(Ok(id))
    }

    // ---- Connections ----

    /// Returns `Ready` if a read would not block.
    pub fn readable(&mut self, id: u64, side: Side, context: &Context<'_>) -> Poll<()> {
        let connection = match self.connections.get_mut(&id) {
            Some(connection) if connection.is_usable(side) => connection,
            _ => return Poll::Ready(()),
        };
        let pipe = &mut connection.pipes[opposite(side)];
        if pipe.segments.front().is_some_and(|first| first.arrives_at <= self.executor.now()) {
            pipe.reader = None;
            return Poll::Ready(());
        }

        if pipe.reader.as_ref().is_none_or(|known| !known.will_wake(context.waker())) {
            pipe.reader = Some(context.waker().clone());
            pipe.wake_reader_at_arrival(&self.executor);
        }
        Poll::Pending
    }

    /// Reads the bytes that have arrived. Call it only after `readable` returned `Ready`.
    pub fn read(&mut self, id: u64, side: Side, bytes: &mut [u8]) -> io::Result<usize> {
        let max_bytes = self.part_of(bytes.len());
        let connection = match self.connections.get_mut(&id) {
            Some(connection) if connection.ends[side] == End::Open => connection,
            _ => return Ok(0),
        };
        if connection.is_reset {
            return Err(ErrorKind::ConnectionReset.into());
        }

        let pipe = &mut connection.pipes[opposite(side)];
        let count = pipe.drain_into(&mut bytes[..max_bytes], self.executor.now());
        wake(&mut pipe.writer);
        Ok(count)
    }

    /// Writes some of the bytes. If the buffer is full, `waker` is woken when there is room.
    pub fn write(
        &mut self,
        id: u64,
        side: Side,
        waker: Option<&Waker>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let max_bytes = self.part_of(slices.iter().map(|slice| slice.len()).sum());
        let connection = match self.connections.get_mut(&id) {
            Some(open) if open.is_usable(side) && !open.owners[side].is_over() => open,
            _ => return Poll::Ready(Err(ErrorKind::BrokenPipe.into())),
        };

        let peer = opposite(side);
        // A write fails once the end of the peer's stream has arrived. Until then it succeeds, as
        // in TCP, although nobody will read it.
        let knows_of_close = connection.pipes[peer].has_ended(self.executor.now());
        // A machine that is back after a power loss no longer knows the connection.
        let is_forgotten = connection.ends[peer] == End::Vanished
            && !self.unpowered.contains(&connection.owners[peer].machine_id);
        if knows_of_close || is_forgotten {
            connection.reset();
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }

        // A peer that has closed its end will never make room, so such a write does not wait.
        let pipe = &mut connection.pipes[side];
        let is_full = pipe.bytes >= self.buffer;
        if is_full && connection.ends[peer] != End::Closed {
            if let Some(waker) = waker {
                pipe.writer = Some(waker.clone());
            }
            return Poll::Pending;
        }

        let count = if is_full { max_bytes } else { max_bytes.min(self.buffer - pipe.bytes) };
        let mut segment = Vec::with_capacity(count);
        for slice in slices {
            segment.extend_from_slice(&slice[..slice.len().min(count - segment.len())]);
        }
        if count > 0 {
            self.executor.add_to_digest(&segment);
            self.send(id, side, segment);
        }
        Poll::Ready(Ok(count))
    }

    /// Picks how many of `length` bytes a read or a write handles. Usually that is all of them.
    fn part_of(&mut self, length: usize) -> usize {
        let is_partial = length > 1 && self.rng.ratio(1, self.choppiness);
        if is_partial { self.rng.spread(1, length as u64) as usize } else { length }
    }

    fn send(&mut self, id: u64, side: Side, bytes: Vec<u8>) {
        let mut arrives_at = self.arrival(self.connections[&id].route, side);
        let pipe = &mut self.connections.get_mut(&id).expect("it is open").pipes[side];
        // A segment cannot overtake an earlier one.
        if let Some(previous) = pipe.segments.back() {
            arrives_at = arrives_at.max(previous.arrives_at);
        }

        pipe.bytes += bytes.len();
        pipe.segments.push_back(Segment { arrives_at, bytes });
        if pipe.segments.len() == 1 {
            pipe.wake_reader_at_arrival(&self.executor);
        }
    }

    /// Closes one end. Bytes in flight still arrive, unless the sender lost power or was killed.
    pub fn close(&mut self, id: u64, side: Side) {
        let connection = match self.connections.get_mut(&id) {
            Some(connection) if connection.ends[side] == End::Open => connection,
            _ => return,
        };
        let owner = &connection.owners[side];
        let has_exited = owner.is_over();
        let has_vanished = owner.termination.get() == Some(&Termination::PowerLoss);

        connection.ends[side] = if has_vanished { End::Vanished } else { End::Closed };
        connection.pipes[opposite(side)].wake_reader_and_writer();
        wake(&mut connection.pipes[side].writer);

        let route = connection.route;
        if connection.ends[opposite(side)] != End::Open {
            self.connections.remove(&id);
        } else if has_vanished {
            // Nobody is left to retransmit the segments that a cut holds back.
            connection.pipes[side].segments.retain(|segment| !segment.is_held());
        } else if has_exited && self.arrival(route, side) != HELD && self.rng.ratio(1, 2) {
            // The peer of a process that has exited sees either a reset or the end of the stream.
            self.connections.get_mut(&id).expect("it is open").reset();
        } else {
            // An empty segment marks the end of the stream.
            self.send(id, side, Vec::new());
        }
    }

    // ---- Failures ----

    /// Closes the ports and connections of the processes that have ended.
    pub fn sweep(&mut self) {
        let orphaned_ports = self.ports.values().filter(|port| port.owner.is_over());
        let port_ids: Vec<_> = orphaned_ports.map(|port| port.id).collect();
        for id in port_ids {
            self.stop_listening(id);
        }

        let mut orphaned_ends = Vec::new();
        for (&id, connection) in &self.connections {
            for side in [CALLER, CALLED] {
                if connection.owners[side].is_over() {
                    orphaned_ends.push((id, side));
                }
            }
        }
        for (id, side) in orphaned_ends {
            self.close(id, side);
        }
    }

    pub fn power_off(&mut self, machine_id: MachineId) {
        self.unpowered.insert(machine_id);
    }

    /// Powers a machine on. It resets each old connection on which the peer is retransmitting.
    pub fn power_on(&mut self, machine_id: MachineId) {
        self.unpowered.remove(&machine_id);
        for connection in self.connections.values_mut() {
            let is_awaited = |side: Side| {
                let is_forgotten = connection.ends[side] == End::Vanished
                    && connection.owners[side].machine_id == machine_id;
                is_forgotten && connection.pipes[opposite(side)].bytes > 0
            };
            if is_awaited(CALLER) || is_awaited(CALLED) {
                connection.reset();
            }
        }
    }

    /// Starts a network fault, and returns the id to pass to `heal`.
    pub fn cut(&mut self, cut: Cut) -> u64 {
        for connection in self.connections.values_mut() {
            if cut.refuses(connection.route) {
                connection.reset();
            }
        }

        let id = self.next_id();
        self.cuts.insert(id, cut);
        id
    }

    /// Ends a network fault, and lets go of the segments that no other fault holds back.
    pub fn heal(&mut self, cut: u64) {
        let Some(cut) = self.cuts.remove(&cut) else { return };

        // The connections are taken out for a while, because `release_held` borrows the network.
        let mut connections = std::mem::take(&mut self.connections);
        for side in [CALLER, CALLED] {
            for connection in connections.values_mut() {
                if (cut.applies)(connection.route, side) {
                    self.release_held(connection, side, cut.effect);
                }
            }
        }
        self.connections = connections;
    }

    /// Delivers what `side` has sent during a cut with this effect, or resets the connection if
    /// the cut has dropped it.
    fn release_held(&mut self, connection: &mut Connection, side: Side, effect: CutEffect) {
        let pipe = &mut connection.pipes[side];
        if !pipe.segments.back().is_some_and(Segment::is_held) {
            return;
        }
        let earliest = self.arrival(connection.route, side);
        if earliest == HELD {
            return;
        }
        if effect == CutEffect::Drop {
            connection.reset();
            return;
        }

        // TCP retransmits when its timer expires, which differs for each connection.
        let arrives_at = earliest + MS * self.rng.spread(1, 256);
        for segment in pipe.segments.iter_mut().filter(|segment| segment.is_held()) {
            segment.arrives_at = arrives_at;
        }
        pipe.wake_reader_at_arrival(&self.executor);
    }
}
