//! The jobs in which several brokers are down at once. Each is stopped cleanly while it is in
//! sync, so every partition must serve soon after a majority of the voters is back.

use std::time::Duration;

use super::Operator;
use crate::rng::SplitMix64;
use crate::simulator::chance::stream;
use crate::simulator::day::Restart;
use crate::simulator::executor::MachineId;
use crate::simulator::lock;
use crate::simulator::names::Names;
use crate::simulator::plan::{Stop, millis};
use crate::simulator::run::cluster::{TICK, id};
use crate::simulator::run::false_alarms::Cause;

/// How long a partition may take to get a leader, apart from the name server's delays. A session
/// may have to expire first.
const SOON: Duration = Duration::from_secs(15);

/// How long a probe lets a broker wait for the quorum before it restarts the container.
const PROBE: Duration = Duration::from_secs(3);

impl Operator<'_> {
    /// Switches one machine off, and restarts each other broker in turn while it is away.
    pub(super) async fn reboot_others(&self, away: MachineId, restart: Restart) -> Option<()> {
        self.begin_outage(restart);
        self.stop(away, Restart { is_reboot: true, ..restart }).await;

        let others: Vec<_> = self.cluster.brokers().filter(|broker| *broker != away).collect();
        for &broker in &others {
            self.stop(broker, restart).await;
            self.start(broker, restart);
            self.serves_soon(&others, restart).await?;
        }

        self.start(away, restart);
        self.end_outage().await
    }

    /// Stops all brokers one by one, and starts them in another order. `order` seeds both orders.
    pub(super) async fn restart_site(
        &self,
        order: u32,
        leaves_one_off: bool,
        restart: Restart,
    ) -> Option<()> {
        let rng = &mut stream(order.into(), "site", 0);
        self.begin_outage(restart);
        let mut stopped = shuffled(self.cluster.brokers().collect(), rng);
        for &broker in &stopped {
            self.stop(broker, restart).await;
        }

        // Only the first broker may stay off. Any later one could be the last member of an ISR, for
        // which a partition may wait.
        let left_off = if leaves_one_off { Some(stopped.remove(0)) } else { None };
        let returning = shuffled(stopped, rng);

        // Sometimes the first broker waits for the quorum in vain, and its container is restarted.
        if rng.ratio(1, 2) {
            self.start(returning[0], restart);
            self.cluster.host.sleep(PROBE).await;
            self.stop(returning[0], Restart { is_reboot: false, ..restart }).await;
        }
        for &broker in &returning {
            self.cluster.host.sleep(TICK * rng.below(60) as u32).await;
            self.start(broker, restart);
        }
        self.serves_soon(&returning, restart).await?;

        if let Some(broker) = left_off {
            self.start(broker, restart);
        }
        self.end_outage().await
    }

    fn begin_outage(&self, restart: Restart) {
        self.false_alarms.set_cause(Some(Cause::Outage));
        lock(&self.cluster.world.names).delay = millis(restart.lookup_ms.into());
        if restart.lookup_ms > 0 {
            self.cluster.note_tried("slow-names");
        }
    }

    async fn end_outage(&self) -> Option<()> {
        self.await_recovery().await?;
        *lock(&self.cluster.world.names) = Names::default();
        self.false_alarms.set_cause(None);
        Some(())
    }

    async fn stop(&self, broker: MachineId, restart: Restart) {
        let cluster = self.cluster;
        cluster.hold(broker, Stop::ShutDown);
        cluster.await_exit(broker).await;

        if restart.is_reboot {
            cluster.note(format!("b{broker} is switched off"));
            cluster.lose_power_while_down(broker);
        } else {
            self.replace_container(broker);
        }
        if restart.nameless_ms > 0 {
            lock(&cluster.world.names).missing.insert(broker, Duration::MAX);
            cluster.note_tried("late-names");
        }
    }

    fn start(&self, broker: MachineId, restart: Restart) {
        let named_at = self.cluster.world.now() + millis(restart.nameless_ms.into());
        lock(&self.cluster.world.names).missing.insert(broker, named_at);
        self.cluster.release(broker);
    }

    /// Requires that these brokers become active, lead every partition, and acknowledge writes.
    async fn serves_soon(&self, running: &[MachineId], restart: Restart) -> Option<()> {
        let host = &self.cluster.host;
        let lookups = 4 * millis(restart.lookup_ms.into());
        let deadline = host.now() + SOON + lookups + millis(restart.nameless_ms.into());

        while let Some(text) = self.unserved(running) {
            if host.now() >= deadline {
                self.false_alarms
                    .report("not-served", &format!("with {running:?} running, {text}"));
                return None;
            }
            host.sleep(TICK).await;
        }
        // Each partition with enough running replicas must accept a write and serve it.
        self.clients.serves(running, &[], SOON + lookups).await.ok()
    }

    /// Names a broker or a partition that does not serve yet.
    fn unserved(&self, running: &[MachineId]) -> Option<String> {
        let mut state = self.cluster.state();
        let is_starting = |broker: &&MachineId| state.incarnation(**broker).process().is_none();
        if let Some(broker) = running.iter().find(is_starting) {
            return Some(format!("b{broker} is not active"));
        }

        let is_running = |leader| running.iter().any(|broker| id(*broker) == leader);
        state.metadata().topics().find_map(|topic| {
            let mut leaders =
                topic.partitions.iter().map(|controller| controller.partition().leader);
            let index = leaders.position(|leader| !leader.is_some_and(is_running))?;
            Some(format!("{}-{index} has no leader", topic.name))
        })
    }
}

fn shuffled(mut brokers: Vec<MachineId>, rng: &mut SplitMix64) -> Vec<MachineId> {
    for last in (1..brokers.len()).rev() {
        brokers.swap(last, rng.below(last + 1));
    }
    brokers
}
