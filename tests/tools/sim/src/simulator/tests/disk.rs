//! Tests of simulated files, and of the data that survives each failure.
//!
//! A disk's contents are written as text: `a12` is a file `a` with some bytes of value 1, followed
//! by some of value 2. A 0 stands for bytes that never reached the disk.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use klog_host::{File, Files, Host, Open};

use super::{SECOND, in_world};
use crate::simulator::chance::MS;
use crate::simulator::disk::{Fuse, Slowdown};
use crate::simulator::executor::Termination;
use crate::simulator::world::World;

fn path(name: &str) -> &Path {
    Path::new(name)
}

/// Creates the durable file `/a`, with 1024 bytes of value 1.
fn durable(files: &dyn Files) -> io::Result<Arc<dyn File>> {
    let file = files.open(path("/a"), Open::Create)?;
    file.append(&[1; 1024])?;
    file.sync()?;
    files.sync_directory(path("/"))?;
    Ok(file)
}

/// Describes the files after a restart: each name, then one digit per run of equal bytes.
fn found(world: &Arc<World>) -> io::Result<String> {
    let files = world.boot(1).files();
    let mut text = String::new();
    for (name, _) in files.list(path("/"))? {
        let file = files.open(path(&name), Open::Read)?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_at(&mut bytes, 0)?;
        bytes.dedup();
        text.extend(name.chars().chain(bytes.iter().map(|byte| char::from(b'0' + byte))));
    }
    Ok(text)
}

/// Creates a durable file, runs `work` on it, and ends the process with `termination`. Repeats this
/// for many seeds, and returns the distinct disk contents that result.
///
/// `work` gets the world, the process's file system, and that file.
fn outcomes(
    termination: &Termination,
    work: fn(&World, &dyn Files, &dyn File) -> io::Result<()>,
) -> Vec<String> {
    let outcome = |seed| {
        let world = World::new(seed);
        let process = world.boot(1);
        let file = durable(&*process.files())?;
        work(&world, &*process.files(), &*file)?;
        world.end(&process, termination.clone());
        found(&world)
    };
    let contents: io::Result<BTreeSet<_>> = (0..200).map(outcome).collect();
    contents.expect("no call fails").into_iter().collect()
}

#[test]
fn a_crash_keeps_all_and_a_power_loss_only_what_was_flushed() {
    let append: fn(&World, &dyn Files, &dyn File) -> _ = |_, _, file| file.append(&[2; 1024]);
    assert_eq!(outcomes(&Termination::Crash, append), ["a12"]);
    assert_eq!(outcomes(&Termination::PowerLoss, append), ["a1", "a12", "a120"]);
    let flushed = outcomes(&Termination::PowerLoss, |_, files, file| {
        file.append(&[2; 1024]).and_then(|()| files.flush(path("/a")))
    });
    assert_eq!(flushed, ["a12"]);
}

#[test]
fn a_directory_that_a_dead_process_did_not_flush_is_flushed_by_the_next() {
    // `/data` is created without a flush. Creating it or a directory below it again, durably, must
    // flush it too.
    let survives = |seed, again: Option<&str>| {
        let world = World::new(seed);
        let process = world.boot(1);
        process.files().create_directory(path("/data")).expect("it is made");
        if let Some(name) = again {
            process.files().create_directory_durably(path(name)).expect("it is made");
        }
        world.end(&process, Termination::PowerLoss);
        world.boot(1).files().exists(path(again.unwrap_or("/data")))
    };
    assert!(!(0..50).all(|seed| survives(seed, None)));
    for name in ["/data", "/data/logs/t-0"] {
        assert!((0..50).all(|seed| survives(seed, Some(name))), "{name}");
    }
}

#[test]
fn a_power_loss_leaves_holes_if_it_is_asked_to() {
    let contents = outcomes(&Termination::PowerLoss, |world, _, file| {
        world.disk(1).makes_holes = true;
        file.append(&[2; 1024])
    });
    assert!(contents.contains(&"a102".to_owned()), "{contents:?}");
}

#[test]
fn a_power_loss_may_undo_truncations_and_changes_of_names() {
    assert_eq!(outcomes(&Termination::PowerLoss, |_, _, file| file.truncate(0)), ["a", "a1"]);
    let replaced = outcomes(&Termination::PowerLoss, |_, files, _| {
        let new = files.open(path("/b"), Open::Create)?;
        new.append(&[2]).and_then(|()| new.sync())?;
        files.rename(path("/b"), path("/a"))
    });
    assert_eq!(replaced, ["a1", "a1b2", "a2"]);
}

#[test]
fn a_process_that_dies_at_a_write_may_tear_it_and_writes_no_more() {
    let contents = outcomes(&Termination::PowerLoss, |world, _, file| {
        // One more write succeeds, and the process crashes in the middle of the next.
        world.disk(1).fuse =
            Some(Fuse { calls: 1, skips_appends: false, termination: Termination::Crash });
        file.append(&[2])?;
        assert!(file.append(&[3, 4]).is_err() && file.append(&[5]).is_err());
        Ok(())
    });
    assert_eq!(contents, ["a12", "a123", "a1234"]);
}

#[test]
fn a_full_disk_takes_a_part_and_a_failed_flush_makes_nothing_durable() {
    let contents = outcomes(&Termination::PowerLoss, |world, _, file| {
        // The disk has room for one byte, and its next flush fails.
        world.disk(1).room = Some(1);
        assert_eq!(file.append(&[2, 3]).map_err(|error| error.kind()), Err(ErrorKind::StorageFull));
        world.disk(1).good_flushes = Some(0);
        assert!(file.sync().is_err());
        Ok(())
    });
    assert_eq!(contents, ["a1", "a10", "a12"]);
}

#[test]
fn a_lock_ends_with_its_holder_or_its_process() {
    let world = World::new(0);
    let first = world.boot(1);
    let second = world.boot(1).files();
    drop(second.lock(path("/lock")).expect("it is free"));
    let _held = first.files().lock(path("/lock")).expect("it is free again");
    assert_eq!(
        second.lock(path("/lock")).err().map(|error| error.kind()),
        Some(ErrorKind::WouldBlock)
    );
    world.end(&first, Termination::Crash);
    assert!(second.lock(path("/lock")).is_ok());
}

#[test]
fn slow_flushes_hold_up_their_task_while_the_disk_is_slow() {
    // The first flush takes at least 750 ms, so a slowdown that ends at 700 ms does not affect the
    // second flush.
    for (until_ms, flushes) in [(1000, 2), (700, 1)] {
        let times = in_world(0, move |world, host| async move {
            world.disk(0).slow_flushes.push(Slowdown { flush: 1000 * MS, until: until_ms * MS });

            // This makes two flushes. The clock moves only when the task then waits for them.
            durable(&*host.files()).expect("a file");
            let before = host.now();
            host.settle().await;
            (before, host.now())
        });
        let (before, after) = times.expect("it ends");
        let expected = SECOND * flushes * 3 / 4..=SECOND * flushes + SECOND / 100;
        assert!(before.is_zero() && expected.contains(&after), "{after:?}");
    }
}
