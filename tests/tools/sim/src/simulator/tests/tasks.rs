//! Tests of task scheduling and simulated time.

use std::collections::BTreeSet;
use std::future::{pending, poll_fn};
use std::sync::{Arc, Mutex};
use std::task::Poll;

use klog_host::{Host, Pulse};
use tokio::sync::Notify;

use super::{SECOND, in_world, spawn};
use crate::simulator::chance::MS;
use crate::simulator::executor::Termination;
use crate::simulator::lock;

/// Wakes three tasks in the given order, and returns the order in which they ran.
fn order(seed: u64, wakes: [usize; 3]) -> Vec<usize> {
    let ran = in_world(seed, |world, host| async move {
        let bells = Arc::<[Notify; 3]>::default();
        let order = Arc::new(Mutex::new(Vec::new()));
        for task in 0..3 {
            let bells = bells.clone();
            let order = order.clone();
            spawn(&world.boot(1), async move {
                bells[task].notified().await;
                lock(&order).push(task);
            });
        }
        host.sleep(SECOND).await;
        for task in wakes {
            bells[task].notify_one();
        }
        host.sleep(SECOND).await;
        lock(&order).clone()
    });
    ran.expect("it ends")
}

#[test]
fn the_seed_orders_the_tasks_and_their_wakes_do_not() {
    // The seeds reach all six orders of three tasks.
    assert_eq!((0..60).map(|seed| order(seed, [0, 1, 2])).collect::<BTreeSet<_>>().len(), 6);
    assert!((0..60).all(|seed| order(seed, [0, 1, 2]) == order(seed, [2, 0, 1])));
}

#[test]
fn a_process_counts_its_time_from_its_start() {
    let times = in_world(0, |world, host| async move {
        host.sleep(SECOND * 3600).await;
        let later = world.boot(1);
        later.sleep_until(SECOND).await;
        (host.now(), later.now(), later.wall_ms() - host.wall_ms())
    });
    assert_eq!(times, Ok((SECOND * 3601, SECOND, 0)));
}

#[test]
fn a_paused_process_goes_on_later_and_a_killed_one_is_dropped() {
    let seen = in_world(0, |world, host| async move {
        let process = world.boot(1);
        let woke = Arc::new(Mutex::new(None));
        let process_in_task = process.clone();
        let woke_in_task = woke.clone();
        spawn(&process, async move {
            process_in_task.sleep_until(SECOND).await;
            *lock(&woke_in_task) = Some(process_in_task.now());
            pending::<()>().await;
        });

        // The task is due after one second, but its process is paused for five.
        for is_paused in [true, false] {
            world.executor.pause(&process.life, is_paused);
            host.sleep(SECOND * 5).await;
        }

        // The task holds the second reference, so the count shows when it is dropped.
        let before = Arc::strong_count(&woke);
        world.end(&process, Termination::Crash);
        (*lock(&woke), before, Arc::strong_count(&woke))
    });
    assert_eq!(seen, Ok((Some(SECOND * 5), 2, 1)));
}

#[test]
fn a_panic_ends_its_process_alone() {
    let termination = in_world(0, |world, host| async move {
        let process = world.boot(1);
        spawn(&process, async { panic!("out of order") });
        host.sleep(SECOND).await;
        process.life.termination.get().cloned()
    });
    let Ok(Some(Termination::Panic(message))) = &termination else { panic!("{termination:?}") };
    assert!(message.ends_with("out of order"), "{message}");
}

#[test]
fn a_run_that_cannot_end_is_an_error() {
    let stuck = in_world(0, |_, _| pending::<()>());
    assert_eq!(stuck, Err("every task waits, and no timer is set".to_owned()));
    let spinning = in_world(0, |_, _| {
        poll_fn(|context| {
            context.waker().wake_by_ref();
            Poll::<()>::Pending
        })
    });
    assert_eq!(spinning, Err("time stands still: `main` on machine 0 never waits".to_owned()));
}

#[test]
fn each_blocking_call_is_a_step_when_it_returns_and_a_hung_one_is_none() {
    let steps = in_world(0, |world, host| async move {
        let pulse = Arc::<Pulse>::default();
        let _at_work = pulse.begin_work();
        let before = pulse.count().unwrap();
        let process = world.boot(1);
        let process_in_task = process.clone();
        let pulse_in_task = pulse.clone();
        let executor = world.executor.clone();
        spawn(&process, async move {
            process_in_task.attach(&pulse_in_task);
            executor.charge(1500 * MS);
            executor.charge(1000 * MS);
            executor.hang();
            executor.charge(MS);
            process_in_task.settle().await;
        });

        let mut steps = Vec::new();
        for _ in 0..4 {
            host.sleep(SECOND).await;
            steps.push(pulse.count().unwrap() - before);
        }
        steps
    });
    assert_eq!(steps, Ok(vec![0, 1, 2, 2]));
}
