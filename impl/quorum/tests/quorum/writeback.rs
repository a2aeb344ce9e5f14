//! A flush has failed: the page cache shows the end of the log, and the disk cannot read it.
//!
//! A starting voter evicts its log from the page cache before it reads it. From then on, the file
//! system here fails each read beyond the first page with EIO. A dead disk fails every read.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use klog_host::os::OsFiles;
use klog_host::{Boot, Entry, File, Files, Held, Open, Stamp};

use crate::cluster::{Cluster, LONG, List, NEVER, Voter};

/// The log is unreadable from this byte on, once its pages are evicted.
const READABLE: u64 = 4096;

/// Linux's and macOS's error number for a sector that cannot be read.
const EIO: i32 = 5;
/// The size of a command whose record reaches well into the unreadable part.
const LARGE: usize = 9000;

/// Implements methods by calling those of the field `real`. The entry `fn truncate(length: u64) ->
/// io::Result<()>;` expands to:
///
/// ```text
/// fn truncate(&self, length: u64) -> io::Result<()> { self.real.truncate(length) }
/// ```
macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $kind),*) -> $result { self.real.$name($($argument),*) })*
    };
}

/// The real file system, except that it opens the log as [`Unreadable`] once that is evicted.
#[derive(Debug)]
struct Disk {
    real: Arc<dyn Files>,
    is_evicted: AtomicBool,
    is_dead: bool,
}

#[derive(Debug)]
struct Unreadable {
    real: Arc<dyn File>,
    readable: u64,
}

impl Files for Disk {
    fn probe(&self, directory: &Path) -> io::Result<()> {
        self.real.probe(directory)
    }

    fn evict(&self, path: &Path) -> io::Result<()> {
        self.is_evicted.fetch_or(path.ends_with("log"), SeqCst);
        Ok(())
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let real = self.real.open(path, how)?;
        if self.is_dead {
            return Ok(Arc::new(Unreadable { real, readable: 0 }));
        }
        let is_lost = path.ends_with("log") && self.is_evicted.load(SeqCst);
        Ok(if is_lost { Arc::new(Unreadable { real, readable: READABLE }) } else { real })
    }

    delegate! {
        fn entry(path: &Path) -> io::Result<Option<Entry>>;
        fn list(path: &Path) -> io::Result<Vec<(String, bool)>>;
        fn canonical(path: &Path) -> io::Result<PathBuf>;
        fn create_directory(path: &Path) -> io::Result<()>;
        fn rename(from: &Path, to: &Path) -> io::Result<()>;
        fn remove(path: &Path) -> io::Result<()>;
        fn remove_directory(path: &Path) -> io::Result<()>;
        fn sync_directory(path: &Path) -> io::Result<()>;
        fn flush(path: &Path) -> io::Result<()>;
        fn flush_all(path: &Path) -> io::Result<()>;
        fn lock(path: &Path) -> io::Result<Held>;
        fn stamp(path: &Path) -> io::Result<Stamp>;
        fn time() -> Duration;
        fn boot() -> Option<Boot>;
        fn space(path: &Path) -> io::Result<[u64; 2]>;
    }
}

impl File for Unreadable {
    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<()> {
        if position + bytes.len() as u64 > self.readable {
            return Err(io::Error::from_raw_os_error(EIO));
        }
        self.real.read_at(bytes, position)
    }

    delegate! {
        fn len() -> io::Result<u64>;
        fn append(bytes: &[u8]) -> io::Result<()>;
        fn write_at(bytes: &[u8], position: u64) -> io::Result<()>;
        fn truncate(length: u64) -> io::Result<()>;
        fn append_some(bytes: &[u8]) -> io::Result<usize>;
        fn allocate(length: u64) -> io::Result<()>;
        fn sync() -> io::Result<()>;
    }
}

/// Writes these commands, and restarts the only voter on the failed disk. Returns the cluster,
/// which keeps the folder alive, the list of the commands that the voter applies, and the voter.
fn restart_after(commands: &[&str]) -> (Cluster, List, io::Result<Voter>) {
    let mut cluster = Cluster::started(1, NEVER);
    for command in commands {
        cluster.propose(1, command);
    }
    cluster.kill(1);
    let disk = Arc::new(Disk { real: OsFiles::shared(), is_evicted: false.into(), is_dead: false });
    let list = List::default();
    let voter = Voter::start_on(&cluster.configs[&1], &list, Duration::ZERO, disk);
    (cluster, list, voter)
}

#[test]
fn a_last_record_that_only_the_cache_holds_is_cut() {
    let (_cluster, list, voter) = restart_after(&["a", &"b".repeat(LARGE)]);
    voter.unwrap().propose("c".into(), LONG).unwrap();
    assert_eq!(*list.commands.lock().unwrap(), ["a", "c"]);
}

#[test]
fn an_unreadable_earlier_record_is_damage() {
    let (_, _, voter) = restart_after(&[&"a".repeat(LARGE), "b"]);
    let why = voter.unwrap_err().to_string();
    assert!(why.contains("log: unreadable from byte 4096, and this is the only voter"), "{why}");
}

#[test]
fn voters_whose_disks_fail_every_read_do_not_start_and_lose_nothing() {
    let mut cluster = Cluster::started(3, NEVER);
    cluster.propose(1, "a");
    cluster.running.clear();

    for config in cluster.configs.values() {
        let disk = Disk { real: OsFiles::shared(), is_evicted: false.into(), is_dead: true };
        let voter = Voter::start_on(config, &List::default(), Duration::ZERO, Arc::new(disk));
        let why = voter.unwrap_err().to_string();
        assert!(why.contains("os error 5"), "{why}");
    }

    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.propose(1, "b");
    cluster.assert_all_have(&["a", "b"]);
}
