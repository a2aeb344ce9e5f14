//! Tests of the simulated machine. Whole runs are tested in `tests/tools/harness`.

mod disk;
mod every_file;
mod network;
mod tasks;

use std::sync::Arc;
use std::time::Duration;

use klog_host::Host;

use super::machine::Machine;
use super::world::World;

const SECOND: Duration = Duration::from_secs(1);

/// Runs `work` on the clients' machine of a new world.
fn in_world<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    seed: u64,
    work: impl FnOnce(Arc<World>, Arc<dyn Host>) -> F,
) -> Result<T, String> {
    let world = World::new(seed);
    let machine = world.boot(0);
    let result = world.run(&machine, work(world.clone(), machine.clone()));
    world.close();
    result
}

fn spawn(machine: &Machine, task: impl Future<Output = ()> + Send + 'static) {
    machine.spawn("test", Box::pin(task)).expect("a task");
}
