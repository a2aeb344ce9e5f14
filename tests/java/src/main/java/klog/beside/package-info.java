/**
 * Runs stock Apache Kafka for the tests in {@code impl/tests/kafka}. Kafka writes data folders,
 * reads them, and replicates with klog.
 *
 * <p>This package only reports results, which the Rust tests compare with klog's. {@code Beside} is
 * the main class.
 */
package klog.beside;
