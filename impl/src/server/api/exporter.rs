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

use crate::controller::{Awaited, Controller};
use crate::replica::io::BrokerState;
use crate::replica::isr::effective_min_isr;
use crate::server::metadata::Metadata;
use crate::server::shared::Shared;
use crate::server::steps::parts::Report;

/// The timeout for reading a scrape request.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a scrape waits for the shards. The series of a late shard's replicas are left out.
const SHARDS_TIMEOUT: Duration = Duration::from_secs(2);

const MAX_REQUEST_BYTES: usize = 16 << 10;
const MAX_HEADERS: usize = 100;

/// Responds to one HTTP request.
pub async fn serve(shared: &Shared, socket: &dyn Socket) -> io::Result<()> {
    let (method, target) = read_request(shared, socket).await?;
    let (status, content_type, body) = match (method.as_str(), target.split('?').next()) {
        ("GET", Some("/metrics")) => {
            let reports = shared.reports_until(shared.host.now() + SHARDS_TIMEOUT).await;
            let text = encode_metrics(shared, &reports);
            ("200 OK", "application/openmetrics-text; version=1.0.0; charset=utf-8", text)
        }
        _ => ("404 Not Found", "text/plain", "GET /metrics\n".to_owned()),
    };

    let headers = format!("Content-Type: {content_type}\r\nContent-Length: {}", body.len());
    let response = format!("HTTP/1.1 {status}\r\n{headers}\r\nConnection: close\r\n\r\n{body}");
    socket.write_all(response.as_bytes()).await
}

/// Reads the head of an HTTP request, and returns its method and its target.
async fn read_request(shared: &Shared, socket: &dyn Socket) -> io::Result<(String, String)> {
    let host = &shared.host;
    let deadline = host.now() + READ_TIMEOUT;
    let mut bytes = Vec::new();
    let mut chunk = [0; 1024];
    loop {
        // A timeout counts as the end of the stream.
        let count = host.until(deadline, socket.read(&mut chunk)).await.unwrap_or(Ok(0))?;
        bytes.extend_from_slice(&chunk[..count]);
        if count == 0 || bytes.len() > MAX_REQUEST_BYTES || host.now() > deadline {
            return Err(ErrorKind::InvalidData.into());
        }

        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut request = httparse::Request::new(&mut headers);
        if request.parse(&bytes).map_err(|_| ErrorKind::InvalidData)?.is_complete() {
            let [method, target] = [request.method, request.path].map(Option::unwrap_or_default);
            return Ok((method.to_owned(), target.to_owned()));
        }
    }
}

/// Returns all metrics in the OpenMetrics text format. `reports` describe this broker's replicas.
fn encode_metrics(shared: &Shared, reports: &[Report]) -> String {
    let mut root = Registry::default();
    register_process(&mut root);

    let registry = root.sub_registry_with_prefix("klog");
    shared.metrics.register(registry);
    register_cluster(shared, &shared.metadata(), reports, registry);
    register_replicas(reports, registry);
    register_waiting(shared, registry);

    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, &root).expect("a string takes it");
    text
}

/// Counts of the partitions that one broker leads.
#[derive(Default)]
struct LeaderCounts {
    total: usize,
    under_replicated: usize,
    under_min_isr: usize,
    at_min_isr: usize,
    reassigning: usize,
}

impl LeaderCounts {
    fn add(&mut self, controller: &Controller) {
        let partition = controller.partition();
        let reassignment = controller.reassignment();
        let isr_size = partition.isr.len();
        self.total += 1;

        // A replica that a reassignment is still adding is not expected to be in sync.
        if isr_size < partition.replicas.len() - reassignment.adding.len() {
            self.under_replicated += 1;
        }
        // Min ISR counts as at most the number of replicas.
        let min_isr = effective_min_isr(partition.min_isr, partition.replicas.len()) as usize;
        if isr_size < min_isr {
            self.under_min_isr += 1;
        }
        if isr_size == min_isr {
            self.at_min_isr += 1;
        }
        if !reassignment.adding.is_empty() || !reassignment.removing.is_empty() {
            self.reassigning += 1;
        }
    }
}

/// The counts that only the active controller reports.
#[derive(Default)]
struct ControllerCounts {
    offline_partitions: usize,
    /// The partitions that their preferred replica, which is the first, does not lead.
    imbalanced: usize,
    fenced_brokers: usize,
}

impl ControllerCounts {
    fn of(metadata: &Metadata) -> Self {
        let mut counts = Self::default();
        for controller in metadata.topics().flat_map(|topic| &topic.partitions) {
            let partition = controller.partition();
            if partition.leader.is_none() {
                counts.offline_partitions += 1;
            }
            if partition.leader != Some(partition.replicas[0]) {
                counts.imbalanced += 1;
            }
        }

        let brokers = metadata.brokers().values();
        counts.fenced_brokers =
            brokers.filter(|broker| broker.state == BrokerState::Fenced).count();
        counts
    }
}

/// Registers the cluster's gauges. As in Kafka, the leader reports a partition and the active
/// controller reports cluster-wide counts, so the values can be summed over all brokers.
fn register_cluster(
    shared: &Shared,
    metadata: &Metadata,
    reports: &[Report],
    registry: &mut Registry,
) {
    let is_active_controller = shared.quorum.heard().is_some();
    let cluster = if is_active_controller {
        ControllerCounts::of(metadata)
    } else {
        ControllerCounts::default()
    };

    let mut led = LeaderCounts::default();
    for controller in metadata.topics().flat_map(|topic| &topic.partitions) {
        if controller.partition().leader == Some(shared.settings.node_id) {
            led.add(controller);
        }
    }
    let uncleanable = reports.iter().filter(|report| report.is_uncleanable).count();
    let is_shutting_down = shared.is_leaving.load(Ordering::SeqCst);

    // The help text is the metric's name in Kafka, if Kafka has the metric.
    let mut gauge = |name: &str, help: &str, value: usize| {
        registry.register(name, help, ConstGauge::new(value as i64));
    };
    gauge("under_replicated_partitions", "UnderReplicatedPartitions", led.under_replicated);
    gauge("under_min_isr_partitions", "UnderMinIsrPartitionCount", led.under_min_isr);
    gauge("at_min_isr_partitions", "AtMinIsrPartitionCount", led.at_min_isr);
    gauge("reassigning_partitions", "ReassigningPartitions", led.reassigning);
    gauge("leaders", "LeaderCount", led.total);
    gauge("partitions", "PartitionCount", reports.len());
    gauge("uncleanable_partitions", "uncleanable-partitions-count", uncleanable);
    gauge("active_controller", "ActiveControllerCount", is_active_controller.into());
    gauge("offline_partitions", "OfflinePartitionsCount", cluster.offline_partitions);
    gauge("preferred_replica_imbalance", "PreferredReplicaImbalanceCount", cluster.imbalanced);
    gauge("fenced_brokers", "FencedBrokerCount", cluster.fenced_brokers);
    gauge("metadata_index", "LastAppliedRecordOffset", metadata.index as usize);
    gauge("shutting_down", "1 in a controlled shutdown", is_shutting_down.into());
}

/// Registers the gauge `waiting_partitions`. As with `offline_partitions`, it is zero on every
/// broker except the active controller.
#[deny(clippy::wildcard_enum_match_arm)]
fn register_waiting(shared: &Shared, registry: &mut Registry) {
    let metadata = shared.metadata();
    let is_active_controller = shared.quorum.heard().is_some();
    let family = Family::<[(&str, String); 1], Gauge>::default();
    let waiting_for = |whom: String| family.get_or_create_owned(&[("for", whom)]);
    // This series is created at once, so that it is exported even while it is zero.
    let operator = waiting_for("operator".to_owned());

    if is_active_controller {
        let partitions = metadata.controllers().map(|(_, controller)| controller);
        // Only a partition without a leader awaits something: any one eligible replica, a report of
        // the log from each of several replicas, or an operator's decision. It counts once for each
        // broker that it waits for.
        for awaited in partitions.filter_map(Controller::awaited) {
            match awaited {
                Awaited::AnyOf(brokers) | Awaited::AllOf(brokers) => {
                    for broker in brokers {
                        waiting_for(broker.to_string()).inc();
                    }
                }
                Awaited::Operator => _ = operator.inc(),
            }
        }
    }
    registry.register("waiting_partitions", "Leaderless partitions, by what they wait for", family);
}

type Labels = Vec<(&'static str, String)>;

/// Returns the labels of a replica's series. Topic names need no escaping.
fn labels_of(report: &Report) -> Labels {
    let (topic, index) = &report.name;
    vec![("topic", topic.clone()), ("partition", index.to_string())]
}

/// Registers the gauges that have a series for each replica on this broker.
fn register_replicas(reports: &[Report], registry: &mut Registry) {
    let mut gauge = |name: &str, help: &str, value_of: fn(&Report) -> u64| {
        let family = Family::<Labels, Gauge>::default();
        for report in reports {
            family.get_or_create(&labels_of(report)).set(value_of(report) as i64);
        }
        registry.register(name, help, family);
    };
    gauge("log_start_offset", "LogStartOffset", |report| report.start.0);
    gauge("high_watermark", "This replica's high watermark", |report| report.hw.0);
    gauge("log_end_offset", "LogEndOffset", |report| report.leo.0);
    gauge("log_bytes", "Size", |report| report.bytes);

    let lags = Family::<Labels, Gauge>::default();
    for report in reports {
        for (follower, lag) in &report.lags {
            let mut labels = labels_of(report);
            labels.push(("follower", follower.to_string()));
            lags.get_or_create(&labels).set(*lag as i64);
        }
    }
    let help = "ConsumerLag of a follower, at its leader. It is the whole log before a fetch";
    registry.register("follower_lag", help, lags);
}

/// Registers the process metrics, under Prometheus's standard names. They are available only on
/// Linux.
#[expect(clippy::disallowed_methods, reason = "it asks the operating system")]
fn register_process(registry: &mut Registry) {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let resident_bytes = number_after("VmRSS:", &status).map(|kibibytes| kibibytes << 10);
    let threads = number_after("Threads:", &status);
    let open_files = std::fs::read_dir("/proc/self/fd").ok().map(Iterator::count);

    let gauges = [
        ("process_resident_memory_bytes", "Resident memory", resident_bytes),
        ("process_open_fds", "Open files and sockets", open_files),
        ("process_threads", "Threads", threads),
    ];
    for (name, help, value) in gauges {
        if let Some(value) = value {
            registry.register(name, help, ConstGauge::new(value as i64));
        }
    }
}

fn number_after(label: &str, text: &str) -> Option<usize> {
    let (_, rest) = text.split_once(label)?;
    rest.split_whitespace().next()?.parse().ok()
}
