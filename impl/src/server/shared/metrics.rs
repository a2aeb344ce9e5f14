//! The metrics that are updated as events happen. They have the same meanings as in Kafka.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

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
    pub set_aside_records: Counter,
    pub dropped_log_lines: Counter,
    pub connections: Gauge,
    pub damaged_partitions: Gauge,
    pub full_folders: Gauge,
    pub hung_folders: Gauge,
    pub stuck: Gauge,
}

impl Metrics {
    pub fn new() -> Self {
        // The buckets range from 0.1 ms to 26 s.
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
            set_aside_records: Counter::default(),
            dropped_log_lines: Counter::default(),
            connections: Gauge::default(),
            damaged_partitions: Gauge::default(),
            full_folders: Gauge::default(),
            hung_folders: Gauge::default(),
            stuck: Gauge::default(),
        }
    }

    pub fn responded(&self, request: &'static str, time: Duration) {
        self.requests.get_or_create(&[("request", request)]).observe(time.as_secs_f64());
    }

    /// Registers the metrics. A help text begins with the metric's name in Kafka, if it has one.
    pub fn register(&self, registry: &mut Registry) {
        let counters = [
            ("isr_shrinks", "IsrShrinksPerSec: this leader's accepted shrinks", &self.isr_shrinks),
            ("isr_expands", "IsrExpandsPerSec", &self.isr_expands),
            ("records_in", "MessagesInPerSec", &self.records_in),
            ("bytes_in", "BytesInPerSec", &self.bytes_in),
            ("bytes_out", "BytesOutPerSec: records for consumers", &self.bytes_out),
            ("failed_produces", "FailedProduceRequestsPerSec, by partition", &self.failed_produces),
            ("failed_logins", "failed-authentication-total", &self.failed_logins),
            ("cleanings", "Compactions of a partition", &self.cleanings),
            ("lost_records", "Committed offsets that a follower has truncated", &self.lost_records),
            ("set_aside_records", "Offsets put into stray directories", &self.set_aside_records),
            (
                "dropped_log_lines",
                "Lines that standard error did not take",
                &self.dropped_log_lines,
            ),
        ];
        for (name, help, counter) in counters {
            registry.register(name, help, counter.clone());
        }

        let help = "TotalTimeMs: from receiving a request to sending its response";
        registry.register("request_seconds", help, self.requests.clone());
        registry.register("connections", "connection-count", self.connections.clone());
        let help = "Replicas on this broker whose logs are known to be damaged";
        registry.register("damaged_partitions", help, self.damaged_partitions.clone());
        let help = "Folders of this broker that take no records, because their disks are full";
        registry.register("full_folders", help, self.full_folders.clone());
        let help = "Folders of this broker whose disks do not respond";
        registry.register("hung_folders", help, self.hung_folders.clone());
        let help = "1 while a disk of this broker hangs, or its partitions make no progress";
        registry.register("stuck", help, self.stuck.clone());
    }
}
