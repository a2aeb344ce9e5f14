//! Serves metrics to Prometheus.
//!
//! Events are counted where they happen. All other values are read at each scrape, from the
//! metadata and from the shards.

use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering;
use std::time::Duration;

use klog_host::Socket;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;

use super::metadata::Metadata;
use super::shared::Shared;
use super::steps::parts::Report;
use crate::controller::{Awaited, Controller};
use crate::replica::io::BrokerState;
use crate::replica::isr::effective_min_isr;

/// The timeout for reading a scrape request.
const PATIENCE: Duration = Duration::from_secs(2);

const MAX_REQUEST_BYTES: usize = 16 << 10;

/// Responds to one HTTP request.
pub async fn serve(shared: &Shared, socket: &dyn Socket) -> io::Result<()> {
    let host = &shared.host;
    let (deadline, mut request, mut chunk) = (host.now() + PATIENCE, Vec::new(), [0; 1024]);
    while !(request.ends_with(b"\r\n\r\n") || request.ends_with(b"\n\n")) {
        let count = host.until(deadline, socket.read(&mut chunk)).await.unwrap_or(Ok(0))?;
        request.extend_from_slice(&chunk[..count]);
        if count == 0 || request.len() > MAX_REQUEST_BYTES || host.now() > deadline {
            return Err(ErrorKind::InvalidData.into());
        }
    }
    let (status, kind, body) = match request.strip_prefix(b"GET /metrics") {
        Some([b' ' | b'?', ..]) => {
            let text = text(shared, &shared.reports().await);
            ("200 OK", "application/openmetrics-text; version=1.0.0; charset=utf-8", text)
        }
        _ => ("404 Not Found", "text/plain", "GET /metrics\n".to_owned()),
    };
    let head = format!("Content-Type: {kind}\r\nContent-Length: {}", body.len());
    let response = format!("HTTP/1.1 {status}\r\n{head}\r\nConnection: close\r\n\r\n{body}");
    socket.write_all(response.as_bytes()).await
}

fn text(shared: &Shared, reports: &[Report]) -> String {
    let mut top = Registry::default();
    for (name, help, value) in of_process() {
        if let Some(value) = value {
            top.register(name, help, ConstGauge::new(value as i64));
        }
    }
    let all = top.sub_registry_with_prefix("klog");
    shared.metrics.register(all);
    for (name, help, value) in of_cluster(shared, &shared.metadata(), reports) {
        all.register(name, help, ConstGauge::new(value as i64));
    }
    of_partitions(reports, all);
    of_waiting(shared, all);
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, &top).expect("a string takes it");
    text
}

type Reading<T> = (&'static str, &'static str, T);

/// Reads the cluster's gauges. As in Kafka, the leader reports a partition and the active
/// controller reports cluster-wide counts, so the values can be summed over all brokers.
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

/// Registers the gauge `waiting_partitions`. As with `offline_partitions`, it is zero on every
/// broker except the active controller.
#[deny(clippy::wildcard_enum_match_arm)]
fn of_waiting(shared: &Shared, all: &mut Registry) {
    let (metadata, is_active) = (shared.metadata(), shared.quorum.heard().is_some());
    let family = Family::<[(&str, String); 1], Gauge>::default();
    let partitions = metadata.topics().flat_map(|topic| &topic.partitions).filter(|_| is_active);
    let waiting_for = |whom: String| family.get_or_create_owned(&[("for", whom)]);
    let operator = waiting_for("operator".to_owned());
    for awaited in partitions.filter_map(Controller::awaited) {
        match awaited {
            Awaited::AnyOf(ids) | Awaited::AllOf(ids) => {
                for id in ids {
                    waiting_for(id.to_string()).inc();
                }
            }
            Awaited::Operator => _ = operator.inc(),
            _ => unreachable!("a new variant needs an arm here"),
        }
    }
    all.register("waiting_partitions", "Leaderless partitions, by what they wait for", family);
}

fn of_partitions(reports: &[Report], all: &mut Registry) {
    type Labelled = Family<Vec<(&'static str, String)>, Gauge>;
    type Value = fn(&Report) -> u64;
    // Topic names need no escaping.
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
    let help = "ConsumerLag of a follower, at its leader. It is the whole log before a fetch";
    all.register("follower_lag", help, lags);
}

/// Reads the process metrics, under Prometheus's standard names. They are available only on Linux.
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
