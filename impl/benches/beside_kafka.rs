//! Benchmarks klog against stock Apache Kafka, with three brokers each:
//! `cargo bench -p klog --bench beside_kafka`.
//!
//! It needs Linux, JDK 25, Maven and 5 GB of memory. `klog.bench` in `tests/java` takes the
//! measurements, and prints its method below the table. `-- --help` shows how to run a subset.
//! `-- --outage` shows what each system keeps when all brokers are killed and one disk is replaced.
//! `-- --parts expiry` also needs `cc`, for a library that slows flushes down.
//! `-- --parts throughput,librdkafka` also consumes with `kcat`.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use clap::Parser;
use klog_launch::kafka;

/// Benchmarks klog against Apache Kafka, and prints a Markdown table.
#[derive(Parser)]
struct Options {
    /// The binary to measure [default: the one that cargo has just built].
    #[arg(long, value_name = "FILE")]
    klog: Option<PathBuf>,
    /// An earlier binary of klog, to measure in the same run.
    #[arg(long, value_name = "FILE")]
    before: Option<PathBuf>,
    /// What to measure in addition to startup.
    #[arg(long, value_delimiter = ',', value_parser = PARTS, default_values = &PARTS[..3])]
    parts: Vec<String>,
    /// The systems to measure.
    #[arg(long, value_delimiter = ',', value_parser = SYSTEMS, default_values = SYSTEMS)]
    systems: Vec<String>,
    /// Multiplies the number of records, the partitions of `idle` and `expiry`, and its window.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// The number of rounds that only warm up the JVMs.
    #[arg(long, default_value_t = 1)]
    warm: u8,
    /// The number of measured rounds.
    #[arg(long, default_value_t = 3)]
    rounds: u8,
    /// Runs a smoke test: one round with 1% of the records, and no warm-up.
    #[arg(long, conflicts_with_all = ["scale", "warm", "rounds"])]
    quick: bool,
    #[command(flatten)]
    instead: Instead,
    /// `cargo bench` passes this flag.
    #[arg(long = "bench", hide = true)]
    _bench: bool,
}

#[derive(clap::Args)]
#[group(multiple = false)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
#[group(conflicts_with_all = ["before", "parts", "scale", "warm", "rounds", "quick"])]
struct Instead {
    /// Shows which data survives when all brokers are killed and one disk is replaced.
    #[arg(long)]
    outage: bool,
    /// Measures how long writes wait after a reboot, while one broker is off.
    #[arg(long)]
    reboots: bool,
    /// Measures one broker's startup, with up to 10 GB or 10,000 partitions.
    #[arg(long)]
    starts: bool,
    /// Copies ten topics with old records from Kafka to klog with MirrorMaker, and compares them.
    #[arg(long)]
    mirror: bool,
}

const MIRROR_MAKER: &str = "4.1.0";
const PARTS: [&str; 7] =
    ["throughput", "latency", "failover", "partitions", "expiry", "idle", "librdkafka"];
const SYSTEMS: [&str; 2] = ["klog", "kafka"];

fn main() -> ExitCode {
    let Options { klog, before, parts, systems, scale, warm, rounds, quick, instead, .. } =
        Options::parse();
    let (scale, warm, rounds) = if quick { (0.01, 0, 1) } else { (scale, warm, rounds) };
    let klog = klog.unwrap_or_else(|| env!("CARGO_BIN_EXE_klog").into());
    if let Some(missing) = before.iter().chain([&klog]).find(|path| !path.is_file()) {
        eprintln!("{}: no such file; give the whole path of a binary", missing.display());
        return ExitCode::FAILURE;
    }

    let options = ["-Xms512m", "-Xmx512m", "-XX:+UseParallelGC", "-Dfile.encoding=UTF-8"];
    let mut java = match kafka::java(&options, Some(kafka::LATEST), Some("tools")) {
        Ok(java) => java,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::FAILURE;
        }
    };
    java.arg(format!("-Djava.io.tmpdir={}", env!("CARGO_TARGET_TMPDIR")));

    if instead.mirror {
        let mirror_maker = kafka::class_path(Some(MIRROR_MAKER), Some("mirror")).unwrap();
        java.arg("klog.bench.Mirror").arg(klog).arg(mirror_maker);
    } else if instead.starts {
        java.arg("klog.bench.Starts").arg(klog).arg(systems.join(","));
    } else if instead.reboots {
        java.arg("klog.bench.Reboots").arg(klog).arg(systems.join(","));
    } else if instead.outage {
        java.arg("klog.bench.Outage").arg(klog).arg(systems.join(","));
    } else {
        java.arg("klog.bench.Bench").arg(klog);
        java.args([scale.to_string(), warm.to_string(), rounds.to_string()]);
        java.args([systems.join(","), parts.join(",")]).args(before);
    }

    if !java.status().is_ok_and(|status| status.success()) {
        return ExitCode::FAILURE;
    }
    println!("\nKafka {} on {}.", kafka::LATEST, machine());
    ExitCode::SUCCESS
}

fn machine() -> String {
    let read = |file| fs::read_to_string(file).unwrap_or_default();
    let field = |file, name| {
        let text = read(file);
        let line = text.lines().find(|line| line.starts_with(name));
        match line.and_then(|line| line.split_once(':')) {
            Some((_, value)) => value.trim().to_owned(),
            None => "?".to_owned(),
        }
    };

    let java = Command::new("java").arg("--version").output().expect("it has just run");
    format!(
        "{}; {} cores of {}, {} of memory, Linux {}",
        String::from_utf8_lossy(&java.stdout).lines().next().unwrap_or_default(),
        std::thread::available_parallelism().map_or(1, usize::from),
        field("/proc/cpuinfo", "model name"),
        field("/proc/meminfo", "MemTotal"),
        read("/proc/sys/kernel/osrelease").trim(),
    )
}
