package klog.bench;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import klog.lose.Await;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;

/** Measures writes to a quiet topic while all records of a wide topic expire, on slow disks. */
final class Expiry {
  private static final String QUIET = "quiet";
  private static final String WIDE = "expiring";
  private static final int RATE = 100;

  /** By default Kafka would wait 30 s for its first check, and keep deleted files for a minute. */
  private static final String SETTINGS =
      """
      log.retention.check.interval.ms=2000
      log.initial.task.delay.ms=0
      log.segment.delete.delay.ms=0
      """;

  private static final String METHOD =
      """
      For the expiry, new clusters start and warm up. They check retention every 2 s, and
      delete files without a delay. Each fsync, fdatasync, syncfs and msync takes %d ms longer.
      A window of %d s begins when retention.ms is lowered, and every expired segment must leave
      every disk within it. The quiet topic has one leader on each broker, and gets %d records/s.
      A record's latency counts from the time when it was due. Flushes are summed over the brokers.
      """;

  /** The extent of the measurement, which is the same for all systems. */
  record Size(int partitions, int windowSeconds, int warmingRecords) {
    static Size scaled(double scale) {
      return new Size(
          Math.max((int) (600 * scale), 3),
          Math.max((int) (60 * scale), 10),
          (int) (15_000 * scale));
    }

    String method() {
      return METHOD.formatted(SlowFlushes.DELAY_MS, windowSeconds, RATE);
    }
  }

  private final Brokers brokers;
  private final Clients clients;
  private final Size size;
  private final SlowFlushes flushes;

  /** Empties the cluster, restarts it with the settings above, and creates the topics. */
  Expiry(Brokers brokers, Size size) throws Exception {
    this.brokers = brokers;
    this.size = size;
    clients = new Clients(brokers);
    flushes = SlowFlushes.install(brokers);
    brokers.killAll();
    for (int id : Brokers.IDS) {
      brokers.replaceDisk(id);
      brokers.set(id, SETTINGS);
    }
    brokers.start(Brokers.IDS);
    try (Admin admin = clients.admin()) {
      Await.until("three brokers", () -> admin.describeCluster().nodes().get().size() == 3);
    }
    clients.create(
        new NewTopic(QUIET, Map.of(0, List.of(1, 2, 3), 1, List.of(2, 3, 1), 2, List.of(3, 1, 2))));
    try (var producer = clients.patientProducer()) {
      latencies(producer, size.warmingRecords(), 10 * RATE);
    }
    clients.create(new NewTopic(WIDE, size.partitions(), (short) 3));
  }

  void measure(Table into) throws Exception {
    try (Admin admin = clients.admin();
        var producer = clients.patientProducer()) {
      setRetention(admin, -1);
      // This opens the connections, and gives every broker time to apply the setting.
      latencies(producer, 3 * RATE, RATE);
      fill();
      // Otherwise the first flushes would also write what the setup has left in the page cache.
      new ProcessBuilder("sync", "-f", brokers.file(1, "").toString()).start().waitFor();
      latencies(producer, 3 * RATE, RATE);
      Queue<Path> segments = segments();

      flushes.switchOn();
      var expiry = new FutureTask<>(() -> secondsToExpire(admin, segments));
      new Thread(expiry).start();
      double[] times = latencies(producer, size.windowSeconds() * RATE, RATE);
      String row = "expiry of %d partitions: ".formatted(size.partitions());
      into.add(row + "until the segments are gone, s", brokers, expiry.get());
      into.add(row + "flushes", brokers, flushes.switchOff());
      row += "%s latency of a quiet topic, ms";
      into.add(row.formatted("p50"), brokers, times[times.length / 2]);
      into.add(row.formatted("p99"), brokers, times[times.length * 99 / 100]);
      into.add(row.formatted("worst"), brokers, times[times.length - 1]);
    }
  }

  private void fill() throws Exception {
    clients.awaitInSync(WIDE);
    List<Future<?>> sent = new ArrayList<>();
    try (var producer = clients.patientProducer()) {
      for (int i = 0; i < 10 * size.partitions(); i++) {
        sent.add(
            producer.send(new ProducerRecord<>(WIDE, i % size.partitions(), null, new byte[100])));
      }
      for (Future<?> acknowledgement : sent) {
        acknowledgement.get();
      }
    }
  }

  private static void setRetention(Admin admin, int ms) throws Exception {
    var topic = new ConfigResource(ConfigResource.Type.TOPIC, WIDE);
    var setting = new ConfigEntry("retention.ms", Integer.toString(ms));
    var change = new AlterConfigOp(setting, AlterConfigOp.OpType.SET);
    admin.incrementalAlterConfigs(Map.of(topic, List.of(change))).all().get();
  }

  /** Returns the segments with records, of which each replica must have at least one. */
  private Queue<Path> segments() throws IOException {
    Queue<Path> segments = new ArrayDeque<>();
    for (int id : Brokers.IDS) {
      for (int partition = 0; partition < size.partitions(); partition++) {
        Path folder = brokers.file(id, "").resolve(WIDE + "-" + partition);
        try (var files = Files.list(folder)) {
          var filled =
              files.filter(file -> file.toString().endsWith(".log") && file.toFile().length() > 0);
          if (!segments.addAll(filled.toList())) {
            throw new IllegalStateException(folder + " has no records before the expiry");
          }
        }
      }
    }
    return segments;
  }

  private double secondsToExpire(Admin admin, Queue<Path> segments) throws Exception {
    long start = System.nanoTime();
    setRetention(admin, 1000);
    while (true) {
      while (!segments.isEmpty() && isGone(segments.peek())) {
        segments.remove();
      }
      double seconds = (System.nanoTime() - start) / 1e9;
      if (seconds > size.windowSeconds()) {
        String message = "the expiry of %s outlasts the window of %d s; the next segment is %s";
        throw new IllegalStateException(
            message.formatted(brokers.name, size.windowSeconds(), segments.peek()));
      }
      if (segments.isEmpty()) {
        return seconds;
      }
      Thread.sleep(100);
    }
  }

  /** A segment that only has a further suffix, such as ".deleted", is not yet gone. */
  private static boolean isGone(Path segment) throws IOException {
    try (var files = Files.list(segment.getParent())) {
      return files.noneMatch(file -> file.toString().startsWith(segment.toString()));
    }
  }

  /** Writes to the quiet topic at a fixed rate, and returns sorted latencies in milliseconds. */
  private static double[] latencies(Producer<byte[], byte[]> producer, int count, int rate)
      throws Exception {
    double[] times = new double[count];
    List<Future<?>> sent = new ArrayList<>();
    long start = System.nanoTime();
    for (int i = 0; i < count; i++) {
      int index = i;
      long due = start + TimeUnit.SECONDS.toNanos(i) / rate;
      while (due - System.nanoTime() > 0) {
        LockSupport.parkNanos(due - System.nanoTime());
      }
      Callback timer = (place, error) -> times[index] = (System.nanoTime() - due) / 1e6;
      sent.add(producer.send(new ProducerRecord<>(QUIET, i % 3, null, new byte[100]), timer));
    }
    for (Future<?> acknowledgement : sent) {
      acknowledgement.get();
    }
    Arrays.sort(times);
    return times;
  }
}
