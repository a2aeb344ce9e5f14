//! Tests of simulated connections under failures.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;

use klog_host::{Host, Socket};

use super::{SECOND, in_world, spawn};
use crate::simulator::executor::Termination;
use crate::simulator::machine::Machine;
use crate::simulator::network::{CALLER, Cut, CutEffect};
use crate::simulator::world::{World, address};

/// A process of broker 1, and both ends of a connection to it.
async fn connected(world: &Arc<World>, host: &dyn Host) -> (Arc<Machine>, [Arc<dyn Socket>; 2]) {
    let server = world.boot(1);
    let port = server.listen(&address(1)).expect("a free port");
    let caller = host.connect(&address(1)).await.expect("a connection");
    (server, [caller, port.accept().await.expect("a connection")])
}

/// Reads one byte, and returns the number read, which is 0 at the end of the stream. Returns `None`
/// on timeout.
async fn read(host: &dyn Host, socket: &dyn Socket) -> Option<Result<usize, ErrorKind>> {
    let result = host.within(SECOND * 5, socket.read(&mut [0])).await?;
    Some(result.map_err(|error| error.kind()))
}

#[test]
fn more_bytes_than_a_buffer_holds_arrive_in_order_and_then_the_end() {
    let bytes: Arc<[u8]> = (0..3_000_000).map(|position| (position % 251) as u8).collect();
    for seed in 0..6 {
        let sent = bytes.clone();
        let got = in_world(seed, |world, host| async move {
            let (server, [caller, accepted]) = connected(&world, &*host).await;
            let mut got = vec![0; sent.len()];
            let taken = accepted.try_write(&sent);
            assert!(taken < sent.len());
            spawn(&server, async move { accepted.write_all(&sent[taken..]).await.expect("room") });
            caller.read_exact(&mut got).await.expect("all bytes");
            (got, read(&*host, &*caller).await)
        });
        assert!(
            got.is_ok_and(|(got, next_read)| got == *bytes && next_read == Some(Ok(0))),
            "seed {seed}"
        );
    }
}

#[test]
fn a_kill_is_noticed_at_once_and_a_power_loss_when_the_machine_is_back() {
    // Ends the server, and returns what the client sees: its first read, the error of a new
    // connection, and a read after it has written and the machine is back. `None` is a timeout.
    let after = |seed, termination| {
        in_world(seed, |world, host| async move {
            let (server, [caller, _called]) = connected(&world, &*host).await;
            world.end(&server, termination);
            let first = read(&*host, &*caller).await;
            let dialled = host.within(SECOND * 5, host.connect(&address(1))).await;
            caller.try_write(b"?");
            world.boot(1);
            let dial_error = dialled.map(|result| result.err().map(|error| error.kind()));
            (first, dial_error, read(&*host, &*caller).await)
        })
        .expect("it ends")
    };

    let reset = Some(Err(ErrorKind::ConnectionReset));
    let refused = ErrorKind::ConnectionRefused;

    // After a kill the stream ends or is reset, depending on the seed.
    let killed: BTreeSet<_> = (0..20).map(|seed| after(seed, Termination::Crash)).collect();
    let expected = [Some(Ok(0)), reset].map(|first| (first, Some(Some(refused)), reset));
    assert_eq!(killed, expected.into());
    assert_eq!(after(0, Termination::PowerLoss), (None, None, reset));
}

#[test]
fn a_cut_of_one_direction_leaves_the_other() {
    // Each side sends a byte while the caller's direction is cut. Returns the caller's read, the
    // server's read during the cut, and the server's next read after it.
    let across = |effect| {
        in_world(0, |world, host| async move {
            let (_server, [caller, accepted]) = connected(&world, &*host).await;
            let cut =
                world.network().cut(Cut { applies: Box::new(|_, side| side == CALLER), effect });
            caller.try_write(b"!");
            accepted.try_write(b"!");
            let back = read(&*host, &*caller).await;
            let forth = read(&*host, &*accepted).await;
            world.network().heal(cut);
            [back, forth, read(&*host, &*accepted).await]
        })
    };

    let byte = Some(Ok(1));
    let reset = Some(Err(ErrorKind::ConnectionReset));
    assert_eq!(across(CutEffect::Hold), Ok([byte, None, byte]));
    assert_eq!(across(CutEffect::Drop), Ok([byte, None, reset]));
    assert_eq!(across(CutEffect::Refuse), Ok([reset; 3]));
    assert_eq!(across(CutEffect::Delay(1000)), Ok([byte, byte, None]));
}

#[test]
fn a_lost_packet_holds_up_its_own_connection_for_a_while() {
    // The first byte is lost and sent again, and the second must wait behind it. The other
    // direction is not held up.
    let reads = in_world(0, |world, host| async move {
        let (_server, [caller, accepted]) = connected(&world, &*host).await;
        let cut =
            world.network().cut(Cut { applies: Box::new(|_, _| true), effect: CutEffect::Loss(1) });
        caller.try_write(b"1");
        world.network().heal(cut);
        caller.try_write(b"2");
        accepted.try_write(b"!");

        let back = read(&*host, &*caller).await;
        let mut forth = [0; 2];
        let early = host.within(SECOND / 10, accepted.read(&mut forth)).await.is_some();
        accepted.read_exact(&mut forth).await.expect("both bytes");
        (back, early, forth)
    });
    assert_eq!(reads, Ok((Some(Ok(1)), false, *b"12")));
}
