//! Tests that every `Disk` implementation meets the contract. Also tests power loss and fault
//! injection.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::DerefMut;
use std::path::PathBuf;

use super::{AfterFault, FsDisk, MemDisk, Survival};
use super::{DataFate, Disk, DiskError, DiskOp, EntryFate, Fault, FaultOn};

/// Lets a test open a log on `&mut disk` and keep the disk. It also lets a log own a [`MemDisk`],
/// so that a clone of the log has a disk of its own.
impl<P: DerefMut<Target: Disk>> Disk for P {
    fn create(&mut self, name: &str) -> Result<(), DiskError> {
        (**self).create(name)
    }

    fn open(&mut self, name: &str) -> Result<u64, DiskError> {
        (**self).open(name)
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        (**self).append(name, bytes)
    }

    fn read_at(&self, name: &str, pos: u64, len: u64) -> Result<Cow<'_, [u8]>, DiskError> {
        (**self).read_at(name, pos, len)
    }

    fn len(&self, name: &str) -> Result<Option<u64>, DiskError> {
        (**self).len(name)
    }

    fn truncate(&mut self, name: &str, len: u64) -> Result<(), DiskError> {
        (**self).truncate(name, len)
    }

    fn sync_file(&mut self, name: &str) -> Result<(), DiskError> {
        (**self).sync_file(name)
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        (**self).rename(from, to)
    }

    fn remove(&mut self, name: &str) -> Result<(), DiskError> {
        (**self).remove(name)
    }

    fn sync_dir(&mut self) -> Result<(), DiskError> {
        (**self).sync_dir()
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        (**self).list()
    }

    fn path(&self, name: &str) -> PathBuf {
        (**self).path(name)
    }
}

/// Every file with its content.
pub fn contents<D: Disk>(disk: &D) -> BTreeMap<String, Vec<u8>> {
    let read = |name: String| {
        let bytes = disk.read_file(&name).unwrap().expect("a listed file is there").into_owned();
        (name, bytes)
    };
    disk.list().unwrap().into_iter().map(read).collect()
}

/// Checks every operation of an empty disk.
fn contract<D: Disk>(mut disk: D) {
    assert_eq!(disk.list().unwrap(), [""; 0]);
    assert_eq!(disk.len("a").unwrap(), None);
    assert!(disk.read_file("a").unwrap().is_none());

    disk.create("a").unwrap();
    // A file is created only once. Appends add up, and a read must lie within the file.
    assert_eq!(disk.create("a").unwrap_err().source.kind(), ErrorKind::AlreadyExists);
    disk.append("a", b"one").unwrap();
    disk.append("a", b"two").unwrap();
    assert_eq!(disk.open("a").unwrap(), 6);
    assert_eq!(*disk.read_at("a", 2, 3).unwrap(), *b"etw");
    assert_eq!(*disk.read_at("a", 6, 0).unwrap(), *b"");
    for (pos, len) in [(4, 3), (7, 0), (u64::MAX, 1), (0, u64::MAX)] {
        let error = disk.read_at("a", pos, len).unwrap_err();
        assert_eq!(error.source.kind(), ErrorKind::UnexpectedEof, "{pos} {len}");
    }

    // An append continues where a truncation has ended the file. A truncation cannot extend it.
    disk.truncate("a", 4).unwrap();
    disk.append("a", b"X").unwrap();
    assert_eq!(*disk.read_file("a").unwrap().unwrap(), *b"onetX");
    let longer = disk.truncate("a", 9).unwrap_err();
    assert_eq!((longer.op, longer.source.kind()), (DiskOp::Truncate, ErrorKind::InvalidInput));
    disk.sync_file("a").unwrap();
    disk.sync_dir().unwrap();

    // `replace` creates or overwrites a file, even if a crash has left its temporary file behind.
    disk.replace("b", b"first").unwrap();
    disk.replace("b", b"second").unwrap();
    disk.create("b.tmp").unwrap();
    disk.append("b.tmp", b"left over").unwrap();
    disk.replace("b", b"third").unwrap();
    assert_eq!(disk.list().unwrap(), ["a", "b"]);
    assert_eq!(*disk.read_file("b").unwrap().unwrap(), *b"third");

    // A rename replaces its target, and later appends go to the renamed file.
    disk.append("b", b"+").unwrap();
    disk.rename("b", "a").unwrap();
    disk.append("a", b"+").unwrap();
    assert_eq!(contents(&disk), BTreeMap::from([("a".to_owned(), b"third++".to_vec())]));

    disk.remove("a").unwrap();
    assert_eq!(disk.list().unwrap(), [""; 0]);
    missing_files_are_named(&mut disk);
}

/// Every call on a missing file fails with an error that names the file's path.
fn missing_files_are_named<D: Disk>(disk: &mut D) {
    let errors = [
        disk.open("a").map(drop),
        disk.append("a", b"x"),
        disk.truncate("a", 0),
        disk.sync_file("a"),
        disk.rename("a", "b"),
        disk.remove("a"),
    ];
    for error in errors {
        let error = error.unwrap_err();
        assert_eq!(error.source.kind(), ErrorKind::NotFound, "{error}");
        assert!(error.to_string().contains(&disk.path("a").display().to_string()), "{error}");
    }
}

#[test]
fn a_directory_keeps_the_contract() {
    let dir = tempfile::tempdir().unwrap();
    contract(FsDisk::open(dir.path().join("deep/down")).unwrap());
}

#[test]
fn memory_keeps_the_contract() {
    contract(MemDisk::new());
}

#[test]
fn a_directory_shows_the_same_files_when_it_is_opened_again() {
    let dir = tempfile::tempdir().unwrap();
    let mut disk = FsDisk::open(dir.path()).unwrap();
    disk.create("a").unwrap();
    disk.append("a", b"bytes").unwrap();
    disk.replace("b", b"more").unwrap();
    std::fs::create_dir(dir.path().join("other")).unwrap();
    let before = contents(&disk);
    let mut again = FsDisk::open(dir.path()).unwrap();
    assert_eq!(contents(&again), before);
    again.append("a", b"!").unwrap();
    assert_eq!(*again.read_file("a").unwrap().unwrap(), *b"bytes!");
}

#[test]
fn an_unwritable_directory_is_named_in_the_error() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a-file");
    std::fs::write(&file, b"").unwrap();
    let error = FsDisk::open(file.join("below")).unwrap_err();
    assert_eq!(error.op, DiskOp::OpenDirectory);
    assert!(error.to_string().starts_with("cannot use as a directory to write in "), "{error}");
    assert!(error.to_string().contains("a-file"), "{error}");
}

/// A naive reference for [`MemDisk`]: files by number, with a written and a durable version of each
/// file and of the directory.
#[derive(Clone, Default)]
struct Oracle {
    written: Vec<Vec<u8>>,
    flushed: Vec<Vec<u8>>,
    names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
}

impl Oracle {
    /// The content of each file, given one version of the directory and of the files.
    fn after(names: &BTreeMap<String, usize>, data: &[Vec<u8>]) -> BTreeMap<String, Vec<u8>> {
        names.iter().map(|(name, file)| (name.clone(), data[*file].clone())).collect()
    }
}

/// An operation of a history. All but the flush of the directory act on the file "a".
#[derive(Clone, Copy)]
enum Op {
    Create,
    Append,
    TruncateToOneByte,
    SyncFile,
    Rename,
    Remove,
    SyncDirectory,
    TruncateToNothing,
}

const OPS: [Op; 8] = [
    Op::Create,
    Op::Append,
    Op::TruncateToOneByte,
    Op::SyncFile,
    Op::Rename,
    Op::Remove,
    Op::SyncDirectory,
    Op::TruncateToNothing,
];

/// Applies one operation to the disk and the oracle. Returns false if the operation is not enabled.
fn step(op: Op, disk: &mut MemDisk, oracle: &mut Oracle) -> bool {
    let file = oracle.names.get("a").copied();
    let done = match (op, file) {
        (Op::Create, None) => {
            oracle.names.insert("a".into(), oracle.written.len());
            oracle.written.push(Vec::new());
            oracle.flushed.push(Vec::new());
            disk.create("a")
        }
        (Op::Append, Some(file)) => {
            // The value depends on the bytes so far, so that appends can be told apart.
            let byte = oracle.written.iter().map(Vec::len).sum::<usize>() as u8 + 1;
            oracle.written[file].extend([byte, byte]);
            disk.append("a", &[byte, byte])
        }
        (Op::TruncateToOneByte, Some(file)) if oracle.written[file].len() > 1 => {
            oracle.written[file].truncate(1);
            disk.truncate("a", 1)
        }
        (Op::SyncFile, Some(file)) => {
            oracle.flushed[file] = oracle.written[file].clone();
            disk.sync_file("a")
        }
        (Op::Rename, Some(file)) => {
            oracle.names.remove("a");
            oracle.names.insert("b".into(), file);
            disk.rename("a", "b")
        }
        (Op::Remove, Some(_)) => {
            oracle.names.remove("a");
            disk.remove("a")
        }
        (Op::SyncDirectory, _) => {
            oracle.durable_names = oracle.names.clone();
            disk.sync_dir()
        }
        (Op::TruncateToNothing, Some(file)) if !oracle.written[file].is_empty() => {
            oracle.written[file].clear();
            disk.truncate("a", 0)
        }
        _ => return false,
    };
    done.unwrap();
    true
}

/// Tries every sequence of `depth` further operations, and returns the number of states visited. In
/// each state, a power loss that keeps nothing unflushed must leave the oracle's durable version,
/// and one that keeps everything must change nothing.
fn explore(depth: usize, disk: &MemDisk, oracle: &Oracle) -> usize {
    assert_eq!(contents(disk), Oracle::after(&oracle.names, &oracle.written));

    let mut lost = disk.clone();
    lost.power_loss(|_| Survival::FLUSHED);
    assert_eq!(contents(&lost), Oracle::after(&oracle.durable_names, &oracle.flushed));
    let mut again = lost.clone();
    again.power_loss(|file| panic!("{file:?} is not flushed"));
    assert_eq!(again, lost, "after a power loss everything is durable");

    let mut kept = disk.clone();
    kept.power_loss(|_| Survival::ALL);
    assert_eq!(contents(&kept), contents(disk));

    if depth == 0 {
        return 1;
    }
    let mut visited = 1;
    for op in OPS {
        let mut disk = disk.clone();
        let mut oracle = oracle.clone();
        if step(op, &mut disk, &mut oracle) {
            visited += explore(depth - 1, &disk, &oracle);
        }
    }
    visited
}

#[test]
fn a_power_loss_matches_the_oracle_after_every_short_history() {
    let visited = explore(7, &MemDisk::new(), &Oracle::default());
    assert!(visited > 10_000, "{visited} histories");
}

#[test]
fn a_power_loss_leaves_any_prefix_of_the_unflushed_bytes() {
    let mut disk = MemDisk::new();
    disk.create("a").unwrap();
    disk.append("a", b"0123456789").unwrap();
    disk.sync_file("a").unwrap();
    disk.sync_dir().unwrap();
    disk.truncate("a", 4).unwrap();
    disk.append("a", b"xyz").unwrap();

    // "0123" is durable, "xyz" is only written, and the removal of "456789" is not flushed.
    let after = |data| {
        let mut disk = disk.clone();
        disk.power_loss(|file| {
            assert_eq!((file.durable, file.written), (4, 3));
            Survival { data, entry: EntryFate::AsFlushed }
        });
        contents(&disk).remove("a").unwrap()
    };
    assert_eq!(after(DataFate::AsFlushed), b"0123456789");
    for (kept, bytes) in [(0, "0123"), (1, "0123x"), (2, "0123xy"), (3, "0123xyz"), (9, "0123xyz")]
    {
        assert_eq!(after(DataFate::Written(kept)), bytes.as_bytes());
    }
    assert_eq!(after(DataFate::ZeroFilled(1)), b"0123x\0\0");
}

#[test]
fn replace_is_atomic_at_every_failure_point() {
    let replace_with_fault = |after, survives| {
        let mut disk = MemDisk::new();
        disk.replace("a", b"old").unwrap();
        disk.arm(Fault { on: FaultOn::Change, after, tear: 1, then: AfterFault::StaysBroken });
        let done = disk.replace("a", b"new");
        disk.power_loss(|_| survives);
        (done.is_ok(), contents(&disk).remove("a").expect("old or new"))
    };

    let old = b"old".to_vec();
    let new = b"new".to_vec();
    for survives in [Survival::FLUSHED, Survival::ALL, Survival::bytes(0)] {
        // There are five calls: create, append, flush the file, rename, and flush the directory.
        for after in 0..5 {
            let (done, left) = replace_with_fault(after, survives);
            assert!(!done && (left == old || left == new), "{after}: {left:?}");
        }
        assert_eq!(replace_with_fault(5, survives), (true, new.clone()));
    }
}

#[test]
fn a_fault_is_transient_or_permanent_and_tears_at_the_given_byte() {
    for tear in 0..5 {
        let mut disk = MemDisk::new();
        disk.create("a").unwrap();
        disk.arm(Fault { on: FaultOn::Write, after: 1, tear, then: AfterFault::Works });
        disk.append("a", b"abc").unwrap();
        let full = disk.append("a", b"def").unwrap_err();
        assert_eq!(full.source.kind(), ErrorKind::StorageFull);
        let torn = &b"abcdef"[..3 + tear.min(3) as usize];
        assert_eq!(*disk.read_file("a").unwrap().unwrap(), *torn);
        disk.append("a", b"g").unwrap();
    }

    // After a permanent fault every change fails, until the disk is healed.
    let mut disk = MemDisk::new();
    disk.create("a").unwrap();
    disk.arm(Fault { on: FaultOn::Sync, after: 0, tear: 0, then: AfterFault::StaysBroken });
    disk.append("a", b"abc").unwrap();
    assert_eq!(disk.sync_file("a").unwrap_err().op, DiskOp::SyncFile);
    assert!(disk.append("a", b"d").is_err());
    assert!(disk.sync_dir().is_err());

    let durable = |disk: &MemDisk| {
        let mut disk = disk.clone();
        disk.power_loss(|_| Survival::bytes(0));
        disk.len("a").unwrap()
    };
    assert_eq!(durable(&disk), Some(0));
    disk.heal();
    disk.sync_file("a").unwrap();
    assert_eq!(durable(&disk), Some(3));
}

#[test]
fn a_clone_is_independent_and_equal_disks_need_no_common_history() {
    let mut one = MemDisk::new();
    one.replace("a", b"first").unwrap();
    let mut other = one.clone();
    other.replace("a", b"second").unwrap();
    assert_eq!(contents(&one)["a"], b"first");
    assert_ne!(one, other);
    other.replace("a", b"first").unwrap();
    assert_eq!(one, other);

    // The same bytes differ if a power loss can take them from only one disk.
    for disk in [&mut one, &mut other] {
        disk.append("a", b"!").unwrap();
    }
    other.sync_file("a").unwrap();
    assert_ne!(one, other);
}

#[test]
fn every_state_of_a_recorded_disk_is_returned_once() {
    let mut disk = MemDisk::new();
    disk.record();
    disk.create("log").unwrap();
    disk.append("log", &[7; 10]).unwrap();
    disk.sync_file("log").unwrap();
    disk.sync_file("log").unwrap();
    let mut lengths = || -> Vec<_> {
        disk.take_moments().iter().map(|moment| moment.len("log").unwrap()).collect()
    };

    // The full length of 10 appears twice: once after the write, and once after the flush.
    let written = [0, 1, 5, 8, 9, 10, 10].map(Some);
    assert_eq!(lengths(), [&[None], &written[..]].concat());
    assert_eq!(lengths(), [Some(10)], "nothing changed since the last call");
}
