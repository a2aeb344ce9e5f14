//! The simulated machine as one process sees it: its [`Host`], its ports and its sockets.

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use klog_host::{Files, Host, Listener, Pulse, Socket, Task};

use super::chance::{MS, Nanos};
use super::disk::Mount;
use super::executor::Life;
use super::lock;
use super::names::{self, Names};
use super::network::{CALLED, CALLER, Route, Side};
use super::world::{LogEntry, World};
use crate::rng::SplitMix64;

/// The correct wall-clock time at the start of a run.
const EPOCH_MS: i64 = 1_700_000_000_000;

/// The host of one process. A broker that restarts gets a new one.
pub struct Machine {
    pub life: Arc<Life>,
    world: Arc<World>,
    /// When the process started. Its monotonic clock counts from here.
    began: Nanos,
    rng: Mutex<SplitMix64>,
}

impl Machine {
    pub fn new(world: Arc<World>, life: Arc<Life>, rng: SplitMix64) -> Self {
        Self { life, began: world.executor.now(), world, rng: Mutex::new(rng) }
    }

    /// Asks the name server. The clients have one of their own, which never fails.
    fn look_up(&self, address: &str) -> Task<io::Result<String>> {
        if self.life.machine_id == 0 || names::named(address).is_none() {
            let resolved = Names::default().resolve(address, Duration::ZERO);
            return Box::pin(std::future::ready(resolved));
        }

        let world = self.world.clone();
        let address = address.to_owned();
        let delay = lock(&world.names).delay;
        let responded = (!delay.is_zero()).then(|| self.sleep_until(self.now() + delay));
        Box::pin(async move {
            if let Some(responded) = responded {
                responded.await;
            }
            lock(&world.names).resolve(&address, world.now())
        })
    }
}

impl Host for Machine {
    fn now(&self) -> Duration {
        Duration::from_nanos(self.world.executor.now() - self.began)
    }

    fn wall_ms(&self) -> i64 {
        let error = self.world.clock_errors[usize::from(self.life.machine_id)].load(Relaxed);
        EPOCH_MS + (self.world.executor.now() / MS) as i64 + error
    }

    fn sleep_until(&self, at: Duration) -> Task {
        let at = Nanos::try_from(at.as_nanos()).unwrap_or(Nanos::MAX);
        Box::pin(self.world.executor.sleep_until(at.saturating_add(self.began)))
    }

    fn spawn(&self, name: &'static str, task: Task) -> io::Result<()> {
        if !self.life.is_over() {
            self.world.executor.spawn(&self.life, name, task);
        }
        Ok(())
    }

    fn random(&self, bytes: &mut [u8]) -> io::Result<()> {
        let mut rng = lock(&self.rng);
        bytes.fill_with(|| rng.next_u64() as u8);
        Ok(())
    }

    fn listen(&self, address: &str) -> io::Result<Arc<dyn Listener>> {
        lock(&self.world.names).resolve(address, self.world.now())?;
        let (_, port) = address.rsplit_once(':').ok_or(ErrorKind::InvalidInput)?;
        let port = port.parse().map_err(|_| ErrorKind::InvalidInput)?;

        let id = self.world.network().listen(&self.life, port)?;
        Ok(Arc::new(Port { world: self.world.clone(), id }))
    }

    fn resolve(&self, address: &str) -> Task<io::Result<Vec<String>>> {
        let resolved = self.look_up(address);
        Box::pin(async { Ok(vec![resolved.await?]) })
    }

    fn connect(&self, address: &str) -> Task<io::Result<Arc<dyn Socket>>> {
        let world = self.world.clone();
        let life = self.life.clone();
        let resolved = self.look_up(address);
        Box::pin(async move {
            let (to, port) = names::numeric(&resolved.await?).ok_or(ErrorKind::HostUnreachable)?;
            let route = Route { from: life.machine_id, to, port };

            // Like TCP, try again for as long as nothing responds. A refusal ends the attempts.
            let mut is_repeated = false;
            loop {
                let wait = world.network().handshake(route, is_repeated);
                world.executor.sleep_until(world.executor.now() + wait).await;
                // This is `None` if nothing responds, an error for a refusal, or the connection's
                // id.
                let attempt = world.network().connect(&life, route);
                if let Some(id) = attempt.transpose()? {
                    return Ok(
                        Arc::new(Endpoint { world, id, side: CALLER, route }) as Arc<dyn Socket>
                    );
                }
                is_repeated = true;
            }
        })
    }

    fn files(&self) -> Arc<dyn Files> {
        let disk = self.world.disks[usize::from(self.life.machine_id)].clone();
        Arc::new(Mount { disk, life: self.life.clone(), executor: self.world.executor.clone() })
    }

    fn attach(&self, pulse: &Arc<Pulse>) {
        self.world.executor.attach(pulse);
    }

    fn settle(&self) -> Task {
        if !self.world.executor.is_blocked() {
            return Box::pin(poll_fn(|_| Poll::Ready(())));
        }
        let executor = self.world.executor.clone();
        Box::pin(poll_fn(move |context| {
            if !executor.is_blocked() {
                return Poll::Ready(());
            }
            // The executor will not poll this task again until its blocking calls complete.
            context.waker().wake_by_ref();
            Poll::Pending
        }))
    }

    fn say(&self, line: &str) -> bool {
        if !self.life.is_over() {
            let entry = LogEntry {
                at: self.world.now(),
                machine_id: self.life.machine_id,
                line: line.to_owned(),
            };
            lock(&self.world.journal).push(entry);
        }
        true
    }
}

struct Port {
    world: Arc<World>,
    id: u64,
}

impl Listener for Port {
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<Arc<dyn Socket>>> {
        let (id, route) = ready!(self.world.network().accept(self.id, context))?;
        Poll::Ready(Ok(Arc::new(Endpoint { world: self.world.clone(), id, side: CALLED, route })))
    }

    fn close(&self) {
        self.world.network().stop_listening(self.id);
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.close();
    }
}

/// One end of a connection.
struct Endpoint {
    world: Arc<World>,
    id: u64,
    side: Side,
    route: Route,
}

impl Socket for Endpoint {
    fn poll_read(&self, context: &mut Context<'_>, bytes: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut network = self.world.network();
        ready!(network.readable(self.id, self.side, context));
        Poll::Ready(network.read(self.id, self.side, bytes))
    }

    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<()> {
        self.world.network().readable(self.id, self.side, context)
    }

    fn poll_write(
        &self,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.world.network().write(self.id, self.side, Some(context.waker()), bytes)
    }

    fn try_write(&self, bytes: &[u8]) -> usize {
        match self.world.network().write(self.id, self.side, None, &[IoSlice::new(bytes)]) {
            Poll::Ready(Ok(count)) => count,
            _ => 0,
        }
    }

    fn close(&self) {
        self.world.network().close(self.id, self.side);
    }

    fn peer(&self) -> String {
        match self.side {
            CALLER => format!("b{}:{}", self.route.to, self.route.port),
            // The caller's port is made up from the connection's id.
            _ => format!("b{}:{}", self.route.from, 32_768 + self.id % 32_768),
        }
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.close();
    }
}
