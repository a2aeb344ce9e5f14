package klog.bench;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.ProducerRecord;

/**
 * Measures first writes to many new partitions, and what they add to a write once they are idle.
 */
record Idle(Brokers brokers, int partitions, int records) {
  private static final String BUSY = "busy";
  private static final String IDLE = "idle";

  /** How long the first writes may take, and how long the brokers then get to come to rest. */
  private static final int PATIENCE_SECONDS = 120;

  private static final int REST_SECONDS = 10;

  static Idle scaled(Brokers brokers, double scale) {
    return new Idle(
        brokers, Math.max((int) (9000 * scale), 9), Math.max((int) (5000 * scale), 100));
  }

  static String method() {
    return """
    The cost of a record, alone or beside idle partitions, is the brokers' CPU time for records
    that are sent one by one to one partition, after as many that warm up. The time for the new
    partitions runs from the request that creates their topic to the last acknowledgement, and
    is cut off after %d s.
    """
        .formatted(PATIENCE_SECONDS);
  }

  void measure(Table table) throws Exception {
    new Clients(brokers).create(new NewTopic(BUSY, 1, (short) 3));
    double alone = cpuPerRecord();
    table.add("CPU per record alone, ms", brokers, alone);

    if (writeToNewPartitions(table)) {
      TimeUnit.SECONDS.sleep(REST_SECONDS);
      double beside = cpuPerRecord();
      String row = "CPU per record beside %,d idle partitions, ".formatted(partitions);
      table.add(row + "ms", brokers, beside);
      table.add(row + "as a multiple", brokers, beside / alone);
    }
  }

  /** Returns the brokers' CPU milliseconds for each record. It takes at most a minute. */
  private double cpuPerRecord() throws Exception {
    try (var producer = new Clients(brokers).patientProducer()) {
      double milliseconds = 0;
      for (int pass = 0; pass < 2; pass++) {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(30);
        double before = brokers.cpuSeconds();
        int sent = 0;
        for (; sent < records && System.nanoTime() < deadline; sent++) {
          producer.send(new ProducerRecord<>(BUSY, new byte[100])).get();
        }
        milliseconds = (brokers.cpuSeconds() - before) * 1e3 / sent;
      }
      return milliseconds;
    }
  }

  /** Writes two records to each partition of a new topic. Returns whether all are acknowledged. */
  private boolean writeToNewPartitions(Table table) throws Exception {
    Clients clients = new Clients(brokers);
    int count = 2 * partitions;
    CountDownLatch pending = new CountDownLatch(count);
    AtomicInteger acknowledged = new AtomicInteger();
    var producer = clients.scatteringProducer();
    long start = System.nanoTime();
    try (Admin admin = clients.admin()) {
      admin.createTopics(List.of(new NewTopic(IDLE, partitions, (short) 3))).all().get();
      for (int i = 0; i < count; i++) {
        producer.send(
            new ProducerRecord<>(IDLE, i % partitions, null, new byte[100]),
            (metadata, error) -> {
              if (error == null) {
                acknowledged.incrementAndGet();
              }
              pending.countDown();
            });
      }
      long left = start + TimeUnit.SECONDS.toNanos(PATIENCE_SECONDS) - System.nanoTime();
      pending.await(left, TimeUnit.NANOSECONDS);

      String row = "%,d records to %,d new partitions: ".formatted(count, partitions);
      table.add(row + "time, s", brokers, (System.nanoTime() - start) / 1e9);
      table.add(row + "not acknowledged", brokers, count - acknowledged.get());
      return acknowledged.get() == count;
    } finally {
      producer.close(Duration.ZERO);
    }
  }
}
