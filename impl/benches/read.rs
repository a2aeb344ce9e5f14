//! Measures the speed and memory of `klog dump-log` on a large folder, against a plain read of the
//! same files: `cargo bench -p klog --bench read -- [GB] [BATCH_BYTES]`. Linux only.
//!
//! The two readers alternate, and the files are evicted from the page cache before each pass.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Instant;

use klog::cli::dump::Printer;
use klog::storage::log::batch::{NewRecord, build, stamp};
use klog::types::{Epoch, Offset};

const SEGMENT_BYTES: u64 = 1 << 30;
const VALUE_BYTES: usize = 100;
/// The approximate size of a record without its value.
const RECORD_OVERHEAD: usize = 9;
/// How often each reader runs.
const ROUNDS: usize = 3;

fn main() -> io::Result<()> {
    // `cargo bench` adds a flag of its own, so only numbers count as arguments.
    let mut numbers = std::env::args().filter_map(|argument| argument.parse::<u64>().ok());
    let gigabytes = numbers.next().unwrap_or(10);
    let batch_bytes = numbers.next().unwrap_or(16_384);
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let (files, bytes) = write(folder.path(), gigabytes * 1_000_000_000, batch_bytes as usize)?;

    for _ in 0..ROUNDS {
        let mut buffer = vec![0; 512 << 10];
        let plain = cold_speed(&files, bytes, || {
            files.iter().try_for_each(|path| {
                let mut file = File::open(path)?;
                while file.read(&mut buffer)? > 0 {}
                Ok(())
            })
        })?;
        let dump = cold_speed(&files, bytes, || {
            let mut out = io::BufWriter::new(File::create("/dev/null")?);
            let as_json = false;
            let with_records = false;
            let mut printer = Printer::new(&mut out, as_json, with_records);
            printer.print(folder.path())?;
            assert!(printer.errors.is_empty() && printer.notes.is_empty(), "{:?}", printer.errors);
            Ok(())
        })?;
        println!("plain read {plain:.0} MB/s, dump-log {dump:.0} MB/s, ratio {:.2}", dump / plain);
    }

    // `VmHWM` is the peak resident memory of this process.
    let status = fs::read_to_string("/proc/self/status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("unknown");
    println!("{bytes} bytes in batches of {batch_bytes}; peak memory of all this: {}", peak.trim());
    Ok(())
}

/// Writes segments of `at_least` bytes in all, which repeat one batch. Returns their paths and
/// total size.
fn write(folder: &Path, at_least: u64, batch_bytes: usize) -> io::Result<(Vec<PathBuf>, u64)> {
    let value: Vec<u8> = (0..VALUE_BYTES).map(|at| (at * 131) as u8).collect();
    let record = NewRecord { value: Some(&value), ..NewRecord::default() };
    let records = (batch_bytes / (VALUE_BYTES + RECORD_OVERHEAD)).max(1);
    let mut batch = build(&vec![record; records]).map_err(io::Error::other)?;

    let mut files = Vec::new();
    let mut bytes = 0;
    let mut offset = 0;
    while bytes < at_least {
        let path = folder.join(format!("{offset:020}.log"));
        let mut file = io::BufWriter::new(File::create(&path)?);
        let end = bytes + SEGMENT_BYTES;
        while bytes < end.min(at_least) {
            stamp(&mut batch, Offset(offset), Epoch(0));
            io::Write::write_all(&mut file, &batch)?;
            bytes += batch.len() as u64;
            offset += records as u64;
        }
        file.into_inner()?.sync_all()?;
        files.push(path);
    }
    Ok((files, bytes))
}

/// Returns the speed of `pass` in MB/s. On Linux, it first evicts `files` from the page cache.
#[expect(clippy::cast_precision_loss, reason = "a rate")]
fn cold_speed(
    files: &[PathBuf],
    bytes: u64,
    pass: impl FnOnce() -> io::Result<()>,
) -> io::Result<f64> {
    #[cfg(target_os = "linux")]
    for path in files {
        rustix::fs::fadvise(File::open(path)?, 0, None, rustix::fs::Advice::DontNeed)?;
    }
    #[cfg(not(target_os = "linux"))]
    let _ = files;
    let began = Instant::now();
    pass()?;
    Ok(bytes as f64 / 1e6 / began.elapsed().as_secs_f64())
}
