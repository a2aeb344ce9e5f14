/**
 * klog beside stock Apache Kafka: three brokers each, under the same clients, in one run.
 *
 * <p>{@code Bench} is the command, which {@code impl/benches/beside_kafka.rs} starts.
 */
package klog.bench;
