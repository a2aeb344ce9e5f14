//! Metrics for Prometheus, with the meanings that Kafka gives them, and the port that serves them.
//!
//! Events are counted where they happen. All else is read at each scrape, from the metadata and
//! from the shards.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use super::hosted::Report;
use super::metadata::Metadata;
use super::shared::Shared;
use crate::controller::Controller;
use crate::replica::io::BrokerState;
use crate::replica::isr::effective_min_isr;

/// How long a scraper may take to ask, and to take each part of the answer.
const PATIENCE: Duration = Duration::from_secs(2);

const MAX_REQUEST_BYTES: usize = 16 << 10;

pub struct Metrics {
    requests: Family<[(&'static str, &'static str); 1], Histogram>,
    pub isr_shrinks: Counter,
    pub isr_expands: Counter,
    pub records_in: Counter,
    pub bytes_in: Counter,
    pub bytes_out: Counter,
    pub failed_produces: Counter,
    pub failed_logins: Counter,
    pub cleanings: Counter,
    pub lost_records: Counter,
    pub connections: Gauge,
}

impl Metrics {
    pub fn new() -> Self {
        // From 0.1 ms to 26 s.
        let histogram = || Histogram::new(exponential_buckets(0.0001, 2.0, 19));
        Self {
            requests: Family::new_with_constructor(histogram),
            isr_shrinks: Counter::default(),
            isr_expands: Counter::default(),
            records_in: Counter::default(),
            bytes_in: Counter::default(),
            bytes_out: Counter::default(),
            failed_produces: Counter::default(),
            failed_logins: Counter::default(),
            cleanings: Counter::default(),
            lost_records: Counter::default(),
            connections: Gauge::default(),
        }
    }

    pub fn responded(&self, request: &'static str, arrived: Instant) {
        let seconds = arrived.elapsed().as_secs_f64();
        self.requests.get_or_create(&[("request", request)]).observe(seconds);
    }

    fn register(&self, all: &mut Registry) {
        let counters = [
            ("isr_shrinks", "IsrShrinksPerSec: proposed here, and accepted", &self.isr_shrinks),
            ("isr_expands", "IsrExpandsPerSec", &self.isr_expands),
            ("records_in", "MessagesInPerSec", &self.records_in),
            ("bytes_in", "BytesInPerSec", &self.bytes_in),
            ("bytes_out", "BytesOutPerSec: records for consumers", &self.bytes_out),
            ("failed_produces", "FailedProduceRequestsPerSec, by partition", &self.failed_produces),
            ("failed_logins", "failed-authentication-total", &self.failed_logins),
            ("cleanings", "Compactions of a partition", &self.cleanings),
            ("lost_records", "Committed offsets that a follower has truncated", &self.lost_records),
        ];
        for (name, help, counter) in counters {
            all.register(name, help, counter.clone());
        }
        let help = "TotalTimeMs: from a request's last byte to its response's";
        all.register("request_seconds", help, self.requests.clone());
        all.register("connections", "connection-count", self.connections.clone());
    }
}

/// Answers one HTTP request.
pub fn serve(shared: &Shared, mut stream: &TcpStream) -> io::Result<()> {
    let (deadline, mut request, mut chunk) = (Instant::now() + PATIENCE, Vec::new(), [0; 1024]);
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    while !(request.ends_with(b"\r\n\r\n") || request.ends_with(b"\n\n")) {
        let count = stream.read(&mut chunk)?;
        request.extend_from_slice(&chunk[..count]);
        if count == 0 || request.len() > MAX_REQUEST_BYTES || Instant::now() > deadline {
            return Err(ErrorKind::InvalidData.into());
        }
    }
    let (status, kind, body) = match request.strip_prefix(b"GET /metrics") {
        Some([b' ' | b'?', ..]) => {
            ("200 OK", "application/openmetrics-text; version=1.0.0; charset=utf-8", text(shared))
        }
        _ => ("404 Not Found", "text/plain", "GET /metrics\n".to_owned()),
    };
    let head = format!("Content-Type: {kind}\r\nContent-Length: {}", body.len());
    let response = format!("HTTP/1.1 {status}\r\n{head}\r\nConnection: close\r\n\r\n{body}");
    stream.write_all(response.as_bytes())
}

fn text(shared: &Shared) -> String {
    let (mut top, reports) = (Registry::default(), shared.reports());
    for (name, help, value) in of_process() {
        if let Some(value) = value {
            top.register(name, help, ConstGauge::new(value as i64));
        }
    }
    let all = top.sub_registry_with_prefix("klog");
    shared.metrics.register(all);
    for (name, help, value) in of_cluster(shared, &shared.metadata(), &reports) {
        all.register(name, help, ConstGauge::new(value as i64));
    }
    of_partitions(&reports, all);
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, &top).expect("a string takes it");
    text
}

type Reading<T> = (&'static str, &'static str, T);

/// As in Kafka, a partition counts at its leader and the cluster at the active controller, so the
/// sum over all brokers is right.
fn of_cluster(shared: &Shared, metadata: &Metadata, reports: &[Report]) -> [Reading<usize>; 13] {
    let me = shared.settings.node_id;
    let is_active = usize::from(shared.quorum.heard().is_some());
    let all = || metadata.topics().flat_map(|topic| &topic.partitions);
    let led = |is_so: &dyn Fn(&Controller) -> bool| {
        all().filter(|it| it.partition().leader == Some(me) && is_so(it)).count()
    };
    let isr = |it: &Controller| it.partition().isr.len();
    let min_isr = |it: &Controller| {
        effective_min_isr(it.partition().min_isr, it.partition().replicas.len()) as usize
    };
    let wanted = |it: &Controller| it.partition().replicas.len() - it.reassignment().adding.len();
    let offline = all().filter(|it| it.partition().leader.is_none()).count();
    let misplaced = all().filter(|it| it.partition().leader != Some(it.partition().replicas[0]));
    let fenced = metadata.brokers().values().filter(|it| it.state == BrokerState::Fenced).count();
    let moving = led(&|it| it.reassignment().adding.len() + it.reassignment().removing.len() > 0);
    let uncleanable = reports.iter().filter(|it| it.is_uncleanable).count();
    [
        (
            "under_replicated_partitions",
            "UnderReplicatedPartitions",
            led(&|it| isr(it) < wanted(it)),
        ),
        ("under_min_isr_partitions", "UnderMinIsrPartitionCount", led(&|it| isr(it) < min_isr(it))),
        ("at_min_isr_partitions", "AtMinIsrPartitionCount", led(&|it| isr(it) == min_isr(it))),
        ("reassigning_partitions", "ReassigningPartitions", moving),
        ("leaders", "LeaderCount", led(&|_| true)),
        ("partitions", "PartitionCount", reports.len()),
        ("uncleanable_partitions", "uncleanable-partitions-count", uncleanable),
        ("active_controller", "ActiveControllerCount", is_active),
        ("offline_partitions", "OfflinePartitionsCount", is_active * offline),
        (
            "preferred_replica_imbalance",
            "PreferredReplicaImbalanceCount",
            is_active * misplaced.count(),
        ),
        ("fenced_brokers", "FencedBrokerCount", is_active * fenced),
        ("metadata_index", "LastAppliedRecordOffset", metadata.index as usize),
        (
            "shutting_down",
            "1 in a controlled shutdown",
            shared.is_leaving.load(Ordering::SeqCst).into(),
        ),
    ]
}

fn of_partitions(reports: &[Report], all: &mut Registry) {
    type Labelled = Family<Vec<(&'static str, String)>, Gauge>;
    type Value = fn(&Report) -> u64;
    // A topic's name needs no escapes.
    let labels =
        |it: &Report| vec![("topic", it.name.0.clone()), ("partition", it.name.1.to_string())];
    let gauges: [Reading<Value>; 4] = [
        ("log_start_offset", "LogStartOffset", |it| it.start.0),
        ("high_watermark", "This replica's high watermark", |it| it.hw.0),
        ("log_end_offset", "LogEndOffset", |it| it.leo.0),
        ("log_bytes", "Size", |it| it.bytes),
    ];
    for (name, help, value) in gauges {
        let family = Labelled::default();
        for it in reports {
            family.get_or_create(&labels(it)).set(value(it) as i64);
        }
        all.register(name, help, family);
    }
    let lags = Labelled::default();
    for (report, (follower, lag)) in
        reports.iter().flat_map(|it| it.lags.iter().map(move |lag| (it, lag)))
    {
        let labels = [labels(report), vec![("follower", follower.to_string())]].concat();
        lags.get_or_create(&labels).set(*lag as i64);
    }
    let help = "ConsumerLag of a follower, at its leader. One that has not fetched has no record";
    all.register("follower_lag", help, lags);
}

/// Under the names that every exporter gives them. Only Linux tells them like this.
fn of_process() -> [Reading<Option<usize>>; 3] {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let number = |name: &str| -> Option<usize> {
        status.split_once(name)?.1.split_whitespace().next()?.parse().ok()
    };
    let files = std::fs::read_dir("/proc/self/fd").ok().map(Iterator::count);
    [
        ("process_resident_memory_bytes", "Resident memory", number("VmRSS:").map(|it| it << 10)),
        ("process_open_fds", "Open files and sockets", files),
        ("process_threads", "Threads", number("Threads:")),
    ]
}
