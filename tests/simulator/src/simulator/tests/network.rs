//! Tests of simulated connections under failures.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;

use klog_host::{Host, Socket};

use super::{SECOND, in_world, spawn};
use crate::simulator::executor::Fate;
use crate::simulator::machine::Machine;
use crate::simulator::network::{CALLER, Cut, Harm};
use crate::simulator::world::{World, address};

/// A process of broker 1, and both ends of a connection to it.
async fn connected(world: &Arc<World>, host: &dyn Host) -> (Arc<Machine>, [Arc<dyn Socket>; 2]) {
    let server = world.boot(1);
    let port = server.listen(&address(1)).expect("a free port");
    let caller = host.connect(&address(1)).await.expect("a connection");
    (server, [caller, port.accept().await.expect("a connection")])
}

/// Reads one byte. Returns `None` on timeout.
async fn read(host: &dyn Host, socket: &dyn Socket) -> Option<Result<usize, ErrorKind>> {
    Some(host.within(SECOND * 5, socket.read(&mut [0])).await?.map_err(|it| it.kind()))
}

#[test]
fn more_bytes_than_a_buffer_holds_arrive_in_order_and_then_the_end() {
    let bytes: Arc<[u8]> = (0..3_000_000).map(|it| (it % 251) as u8).collect();
    for seed in 0..6 {
        let sent = bytes.clone();
        let got = in_world(seed, |world, host| async move {
            let (server, [caller, accepted]) = connected(&world, &*host).await;
            let (mut got, taken) = (vec![0; sent.len()], accepted.try_write(&sent));
            assert!(taken < sent.len());
            spawn(&server, async move { accepted.write_all(&sent[taken..]).await.expect("room") });
            caller.read_exact(&mut got).await.expect("all bytes");
            (got, read(&*host, &*caller).await)
        });
        assert!(got.is_ok_and(|it| it.0 == *bytes && it.1 == Some(Ok(0))), "seed {seed}");
    }
}

#[test]
fn a_kill_is_noticed_at_once_and_a_power_loss_when_the_machine_is_back() {
    let after = |seed, fate| {
        in_world(seed, |world, host| async move {
            let (server, [caller, _called]) = connected(&world, &*host).await;
            world.end(&server, fate);
            let first = read(&*host, &*caller).await;
            let dialled = host.within(SECOND * 5, host.connect(&address(1))).await;
            caller.try_write(b"?");
            world.boot(1);
            (first, dialled.map(|it| it.err().map(|it| it.kind())), read(&*host, &*caller).await)
        })
        .expect("it ends")
    };
    let (reset, refused) = (Some(Err(ErrorKind::ConnectionReset)), ErrorKind::ConnectionRefused);
    let killed: BTreeSet<_> = (0..20).map(|seed| after(seed, Fate::Crash)).collect();
    let expected = [Some(Ok(0)), reset].map(|first| (first, Some(Some(refused)), reset));
    assert_eq!(killed, expected.into());
    assert_eq!(after(0, Fate::PowerLoss), (None, None, reset));
}

#[test]
fn a_cut_of_one_direction_leaves_the_other() {
    let across = |harm| {
        in_world(0, |world, host| async move {
            let (_server, [caller, accepted]) = connected(&world, &*host).await;
            let cut =
                world.network().cut(Cut { applies: Box::new(|_, side| side == CALLER), harm });
            caller.try_write(b"!");
            accepted.try_write(b"!");
            let (back, forth) = (read(&*host, &*caller).await, read(&*host, &*accepted).await);
            world.network().heal(cut);
            [back, forth, read(&*host, &*accepted).await]
        })
    };
    let (byte, reset) = (Some(Ok(1)), Some(Err(ErrorKind::ConnectionReset)));
    assert_eq!(across(Harm::Hold), Ok([byte, None, byte]));
    assert_eq!(across(Harm::Drop), Ok([byte, None, reset]));
    assert_eq!(across(Harm::Refuse), Ok([reset; 3]));
    assert_eq!(across(Harm::Delay(1000)), Ok([byte, byte, None]));
}

#[test]
fn a_lost_packet_holds_up_its_own_connection_for_a_while() {
    let reads = in_world(0, |world, host| async move {
        let (_server, [caller, accepted]) = connected(&world, &*host).await;
        let cut = world.network().cut(Cut { applies: Box::new(|_, _| true), harm: Harm::Loss(1) });
        caller.try_write(b"1");
        world.network().heal(cut);
        caller.try_write(b"2");
        accepted.try_write(b"!");
        let (back, mut forth) = (read(&*host, &*caller).await, [0; 2]);
        let early = host.within(SECOND / 10, accepted.read(&mut forth)).await.is_some();
        accepted.read_exact(&mut forth).await.expect("both bytes");
        (back, early, forth)
    });
    assert_eq!(reads, Ok((Some(Ok(1)), false, *b"12")));
}
