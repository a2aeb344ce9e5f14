/**
 * Drives stock Apache Kafka 4.x brokers to the loss of an acknowledged record, or to a stall.
 *
 * <p>The package stands alone. It needs Java 25, a POSIX {@code sh}, and on the class path {@code
 * kafka_2.13} with its dependencies and {@code slf4j-simple}. {@code Lose} is the command; {@code
 * X1} and its siblings are the stories.
 */
package klog.lose;
