//! The network: ordered byte streams with latency and bounded buffers, and the faults (*cuts*) that
//! delay, drop or refuse their traffic.

mod routes;

pub use routes::{CALLED, CALLER, CLIENTS_PORT, Cut, Harm, Lane, QUORUM_PORT, Route, Side};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use super::chance::{Chance as _, MS, Nanos};
use super::executor::{Executor, Fate, Life, Place};
use crate::rng::SplitMix64;

/// The arrival time that marks bytes as held back by a network fault.
const HELD: Nanos = Nanos::MAX;
/// Every latency is a multiple of this, so that events often come at one instant, and race.
const TICK: Nanos = MS / 4;
/// The delay before a lost packet is retransmitted. It doubles with each further loss.
const RETRANSMISSION: Nanos = 200 * MS;

/// The bytes that one end has sent and the other has not read.
#[derive(Default)]
struct Pipe {
    /// The segments with their arrival times. An empty segment marks the end of the stream.
    segments: VecDeque<(Nanos, Vec<u8>)>,
    /// The number of bytes already read from the first segment.
    read: usize,
    bytes: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    /// Schedules a wake-up of the reader for the arrival of the first segment.
    fn alert(&self, executor: &Executor) {
        let first = self.segments.front().filter(|it| it.0 != HELD);
        if let (Some((at, _)), Some(reader)) = (first, &self.reader) {
            executor.wake_at(*at, reader.clone());
        }
    }

    fn wake(&mut self) {
        [self.reader.take(), self.writer.take()].into_iter().flatten().for_each(Waker::wake);
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Open,
    Closed,
    /// This end's machine has lost power, and the peer does not know.
    Vanished,
}

struct Connection {
    route: Route,
    owners: [Arc<Life>; 2],
    ends: [End; 2],
    pipes: [Pipe; 2],
    is_reset: bool,
}

impl Connection {
    fn reset(&mut self) {
        self.is_reset = true;
        self.pipes.iter_mut().for_each(Pipe::wake);
    }
}

struct Port {
    id: u64,
    owner: Arc<Life>,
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
    ports: BTreeMap<(Place, u16), Port>,
    cuts: BTreeMap<u64, Cut>,
    unpowered: BTreeSet<Place>,
    count: u64,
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
            count: 0,
        }
    }

    /// Moves the brokers apart. Their buffers grow, as those of TCP do.
    pub fn stretch(&mut self, round_trip: Nanos) {
        (self.distance, self.buffer) = (round_trip / 2, 1 << 20);
    }

    fn distance_of(&self, route: Route) -> Nanos {
        if route.lane() == Lane::Clients { 0 } else { self.distance }
    }

    fn next_id(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    /// Picks the arrival time for bytes that this side sends now.
    fn arrival(&mut self, route: Route, side: Side) -> Nanos {
        let mut at = self.executor.now() + TICK * self.rng.between(1, self.latency);
        at += self.distance_of(route);
        for cut in self.cuts.values().filter(|cut| (cut.applies)(route, side)) {
            match cut.harm {
                Harm::Delay(ms) => at += MS * self.rng.between(0, ms.into()),
                Harm::Hold | Harm::Drop => return HELD,
                Harm::Loss(one_in) if self.rng.ratio(1, one_in.max(1).into()) => {
                    at += RETRANSMISSION * ((2 << self.rng.below(5)) - 1);
                }
                Harm::Loss(_) | Harm::Refuse => {}
            }
        }
        at
    }

    /// Picks the duration of a connection attempt, or the delay before a repeated attempt.
    pub fn handshake(&mut self, route: Route, is_repeated: bool) -> Nanos {
        let ticks = if is_repeated { 1000 * MS / TICK } else { 2 * self.latency };
        TICK * self.rng.between(1, ticks) + 2 * self.distance_of(route)
    }

    // ---- Ports ----

    pub fn listen(&mut self, owner: &Arc<Life>, port: u16) -> io::Result<u64> {
        if owner.is_over() || self.ports.contains_key(&(owner.place, port)) {
            return Err(ErrorKind::AddrInUse.into());
        }
        let id = self.next_id();
        let open = Port { id, owner: owner.clone(), backlog: VecDeque::new(), acceptor: None };
        self.ports.insert((owner.place, port), open);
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
        let key = self.ports.iter().find(|it| it.1.id == id).map(|it| *it.0);
        if let Some(port) = key.and_then(|key| self.ports.remove(&key)) {
            port.backlog.into_iter().for_each(|connection| self.close(connection, CALLED));
            port.acceptor.into_iter().for_each(Waker::wake);
        }
    }

    /// Makes one attempt to connect. Returns `None` if nothing responds.
    pub fn connect(&mut self, caller: &Arc<Life>, route: Route) -> Option<io::Result<u64>> {
        if self.unpowered.contains(&route.to) || self.arrival(route, CALLER) == HELD {
            return None;
        }
        let id = self.next_id();
        let is_refused = caller.is_over() || self.cuts.values().any(|cut| cut.refuses(route));
        let Some(port) = self.ports.get_mut(&(route.to, route.port)).filter(|_| !is_refused) else {
            return Some(Err(ErrorKind::ConnectionRefused.into()));
        };
        port.backlog.push_back(id);
        port.acceptor.take().into_iter().for_each(Waker::wake);
        let (owners, ends) = ([caller.clone(), port.owner.clone()], [End::Open; 2]);
        let pipes = [Pipe::default(), Pipe::default()];
        self.connections.insert(id, Connection { route, owners, ends, pipes, is_reset: false });
        Some(Ok(id))
    }

    // ---- Connections ----

    /// Returns `Ready` if a read would not block.
    pub fn readable(&mut self, id: u64, side: Side, context: &Context<'_>) -> Poll<()> {
        let is_usable = |it: &&mut Connection| it.ends[side] == End::Open && !it.is_reset;
        let Some(connection) = self.connections.get_mut(&id).filter(is_usable) else {
            return Poll::Ready(());
        };
        let pipe = &mut connection.pipes[1 - side];
        if pipe.segments.front().is_some_and(|it| it.0 <= self.executor.now()) {
            pipe.reader = None;
            return Poll::Ready(());
        }
        if pipe.reader.as_ref().is_none_or(|known| !known.will_wake(context.waker())) {
            pipe.reader = Some(context.waker().clone());
            pipe.alert(&self.executor);
        }
        Poll::Pending
    }

    /// Reads the bytes that have arrived. Call it only after `readable` returned `Ready`.
    pub fn read(&mut self, id: u64, side: Side, bytes: &mut [u8]) -> io::Result<usize> {
        let most = self.part_of(bytes.len());
        let connection = self.connections.get_mut(&id).filter(|it| it.ends[side] == End::Open);
        let Some(connection) = connection else { return Ok(0) };
        if connection.is_reset {
            return Err(ErrorKind::ConnectionReset.into());
        }
        let (pipe, mut count) = (&mut connection.pipes[1 - side], 0);
        while let Some((at, segment)) = pipe.segments.front()
            && *at <= self.executor.now()
            && !segment.is_empty()
            && count < most
        {
            let length = (most - count).min(segment.len() - pipe.read);
            bytes[count..][..length].copy_from_slice(&segment[pipe.read..][..length]);
            (count, pipe.read) = (count + length, pipe.read + length);
            if pipe.read == segment.len() {
                pipe.read = 0;
                pipe.segments.pop_front();
            }
        }
        pipe.bytes -= count;
        pipe.writer.take().into_iter().for_each(Waker::wake);
        Ok(count)
    }

    /// Writes some of the bytes. If the buffer is full, `waker` is woken when there is room.
    pub fn write(
        &mut self,
        (id, side): (u64, Side),
        waker: Option<&Waker>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let most = self.part_of(slices.iter().map(|it| it.len()).sum());
        let is_usable = |it: &&mut Connection| {
            it.ends[side] == End::Open && !it.is_reset && !it.owners[side].is_over()
        };
        let Some(connection) = self.connections.get_mut(&id).filter(is_usable) else {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        };
        let (now, other) = (self.executor.now(), 1 - side);
        let last = connection.pipes[other].segments.back();
        let knows_of_close = last.is_some_and(|(at, bytes)| *at <= now && bytes.is_empty());
        let is_forgotten = connection.ends[other] == End::Vanished
            && !self.unpowered.contains(&connection.owners[other].place);
        if knows_of_close || is_forgotten {
            connection.reset();
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        let pipe = &mut connection.pipes[side];
        if pipe.bytes >= self.buffer && connection.ends[other] != End::Closed {
            pipe.writer = waker.cloned().or(pipe.writer.take());
            return Poll::Pending;
        }
        let room = if pipe.bytes < self.buffer { self.buffer - pipe.bytes } else { most };
        let (count, mut segment) = (most.min(room), Vec::with_capacity(most.min(room)));
        for slice in slices {
            segment.extend_from_slice(&slice[..slice.len().min(count - segment.len())]);
        }
        if count > 0 {
            self.executor.absorb(&segment);
            self.send(id, side, segment);
        }
        Poll::Ready(Ok(count))
    }

    fn part_of(&mut self, length: usize) -> usize {
        let is_partial = length > 1 && self.rng.ratio(1, self.choppiness);
        if is_partial { self.rng.spread(1, length as u64) as usize } else { length }
    }

    fn send(&mut self, id: u64, side: Side, segment: Vec<u8>) {
        let at = self.arrival(self.connections[&id].route, side);
        let pipe = &mut self.connections.get_mut(&id).expect("it is open").pipes[side];
        pipe.bytes += segment.len();
        pipe.segments.push_back((at.max(pipe.segments.back().map_or(0, |it| it.0)), segment));
        if pipe.segments.len() == 1 {
            pipe.alert(&self.executor);
        }
    }

    /// Closes one end. Bytes in flight still arrive, unless the sender lost power or was killed.
    pub fn close(&mut self, id: u64, side: Side) {
        let connection = self.connections.get_mut(&id).filter(|it| it.ends[side] == End::Open);
        let Some(connection) = connection else { return };
        let fate = connection.owners[side].fate.get().cloned();
        let has_vanished = fate == Some(Fate::PowerLoss);
        connection.ends[side] = if has_vanished { End::Vanished } else { End::Closed };
        connection.pipes[1 - side].wake();
        connection.pipes[side].writer.take().into_iter().for_each(Waker::wake);
        let route = connection.route;
        if connection.ends[1 - side] != End::Open {
            self.connections.remove(&id);
        } else if has_vanished {
            connection.pipes[side].segments.retain(|it| it.0 != HELD);
        } else if fate.is_some() && self.arrival(route, side) != HELD && self.rng.ratio(1, 2) {
            self.connections.get_mut(&id).expect("it is open").reset();
        } else {
            self.send(id, side, Vec::new());
        }
    }

    // ---- Failures ----

    /// Closes the ports and connections of the processes that have ended.
    pub fn sweep(&mut self) {
        let ports = self.ports.values().filter(|it| it.owner.is_over());
        for id in ports.map(|it| it.id).collect::<Vec<_>>() {
            self.stop_listening(id);
        }
        let mut ends = Vec::new();
        for (id, it) in &self.connections {
            ends.extend((0..2).filter(|side| it.owners[*side].is_over()).map(|side| (*id, side)));
        }
        for (id, side) in ends {
            self.close(id, side);
        }
    }

    pub fn power_off(&mut self, place: Place) {
        self.unpowered.insert(place);
    }

    /// Powers a machine on. It resets each old connection on which the peer is retransmitting.
    pub fn power_on(&mut self, place: Place) {
        self.unpowered.remove(&place);
        for it in self.connections.values_mut() {
            let is_awaited = |side: Side| {
                let is_forgotten = it.ends[side] == End::Vanished && it.owners[side].place == place;
                is_forgotten && it.pipes[1 - side].bytes > 0
            };
            if is_awaited(CALLER) || is_awaited(CALLED) {
                it.reset();
            }
        }
    }

    /// Starts a network fault, and returns the id to pass to `heal`.
    pub fn cut(&mut self, cut: Cut) -> u64 {
        let refused = self.connections.values_mut().filter(|it| cut.refuses(it.route));
        refused.for_each(Connection::reset);
        let id = self.next_id();
        self.cuts.insert(id, cut);
        id
    }

    pub fn heal(&mut self, cut: u64) {
        let Some(cut) = self.cuts.remove(&cut) else { return };
        let mut connections = std::mem::take(&mut self.connections);
        for side in [CALLER, CALLED] {
            for connection in connections.values_mut().filter(|it| (cut.applies)(it.route, side)) {
                let pipe = &mut connection.pipes[side];
                if pipe.segments.back().is_none_or(|it| it.0 != HELD) {
                    continue;
                }
                match self.arrival(connection.route, side) {
                    HELD => {}
                    _ if cut.harm == Harm::Drop => connection.reset(),
                    at => {
                        // TCP retransmits when its timer expires, which differs for each
                        // connection.
                        let at = at + MS * self.rng.spread(1, 256);
                        pipe.segments.iter_mut().filter(|it| it.0 == HELD).for_each(|it| it.0 = at);
                        pipe.alert(&self.executor);
                    }
                }
            }
        }
        self.connections = connections;
    }
}
