/**
 * Kafka's Java client and its tools, for the test in {@code impl/tests/clients}.
 *
 * <p>This package only reports results, which the Rust test checks. {@code Driver} is the main
 * class.
 */
package klog.clients;
