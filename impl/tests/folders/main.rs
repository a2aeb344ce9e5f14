//! Tests klog's data folders on the real file system: startup, damage, and the commands that read a
//! folder. `tests/kafka` covers folders that Kafka wrote.

mod commands;
mod compare;
mod damage;
mod demo;
mod dump;
mod injury;
mod lock;
mod start;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use klog::storage::data::layout::TopicPartition;
use klog::storage::data::{DataError, LogDirs, Options, Started};
use klog::storage::disk::FsDisk;
use klog::storage::log::batch::{self, NewRecord};
use klog::storage::log::{Log, LogConfig};
use klog::types::{BrokerEpoch, Epoch, Offset};
use klog::wire::TopicId;

const FIRST_LOG: &str = "00000000000000000000.log";
/// The broker epoch that a clean shutdown records.
const EPOCH: BrokerEpoch = BrokerEpoch(42);

/// The exit code of `klog` if records are lost, or the leader lacks some.
const EXIT_LOSS: i32 = 1;
/// The exit code for an invalid argument, or for a log that cannot be read.
const EXIT_USAGE: i32 = 2;

fn orders() -> TopicPartition {
    ("orders".to_owned(), 0)
}

/// Returns options under which a segment holds only a few batches.
fn options() -> Options {
    let log = LogConfig { segment_bytes: 400, index_interval_bytes: 100, ..LogConfig::default() };
    Options { log, ..Options::default() }
}

/// Opens a data folder, as a starting broker does.
fn start(folder: &Path) -> Result<(LogDirs, Started), DataError> {
    LogDirs::open(&[folder.to_owned()], &options())
}

/// Opens a data folder, and creates the log `orders-0` in it.
fn create(folder: &Path) -> (LogDirs, Log<FsDisk>) {
    let (mut dirs, _) = start(folder).unwrap();
    let log = dirs.create(&orders(), TopicId([7; 16])).unwrap();
    (dirs, log)
}

/// Builds a batch at offset `base`. Each record has the key `k` and the value `e{epoch}:{offset}`.
fn batch_at(base: u64, epoch: i32, records: u64) -> Vec<u8> {
    let values: Vec<String> = (base..base + records).map(|at| format!("e{epoch}:{at}")).collect();
    let record = |value| NewRecord { key: Some(b"k"), value: Some(value), ..NewRecord::default() };
    let records: Vec<_> = values.iter().map(|value| record(value.as_bytes())).collect();
    let mut bytes = batch::build(&records).unwrap();
    batch::stamp(&mut bytes, Offset(base), Epoch(epoch));
    bytes
}

/// Appends batches of two records.
fn append(log: &mut Log<FsDisk>, epoch: i32, batches: u64) {
    for _ in 0..batches {
        log.append_follower(&batch_at(log.leo().0, epoch, 2)).unwrap();
    }
}

/// Applies `change` to a batch, and recomputes its checksum.
fn changed(mut bytes: Vec<u8>, change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    change(&mut bytes);

    // The checksum is in bytes 17 to 20, and covers everything after itself.
    let crc = crc_fast::crc32_iscsi(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// Returns the offset and value of each record from the log start to the log end.
fn records(log: &Log<FsDisk>) -> Vec<(u64, Vec<u8>)> {
    let mut all = Vec::new();
    let add =
        |_, record: &batch::Record<'_>| all.push((record.offset.0, record.value.unwrap().to_vec()));
    log.for_each_record(log.start(), log.leo(), add).unwrap();
    all.retain(|&(offset, _)| offset >= log.start().0);
    all
}

/// Returns every file below a folder, by its relative path. The lock file is left out.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            let inner = files(&entry.path());
            all.extend(inner.into_iter().map(|(path, bytes)| (name.join(path), bytes)));
        } else if name != Path::new(".lock") {
            all.insert(name, fs::read(entry.path()).unwrap());
        }
    }
    all
}

fn write(folder: &Path, files: &BTreeMap<PathBuf, Vec<u8>>) {
    for (name, bytes) in files {
        fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
        fs::write(folder.join(name), bytes).unwrap();
    }
}

/// Runs `klog` in `folder`. Returns its exit code, standard output and standard error.
fn klog(folder: &Path, arguments: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_klog"));
    let output = command.current_dir(folder).args(arguments.split_whitespace()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}
