package klog.bench;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Future;
import klog.lose.Await;
import klog.lose.Janitor;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;

/**
 * Measures how long acks=all stays unavailable after a reboot, while one of three brokers is off.
 *
 * <p>The time runs from the start of the processes until a running producer has written to every
 * partition. Each round has a new cluster, and the systems take turns.
 */
public final class Reboots {
  /** Each broker leads one partition. */
  private static final Map<Integer, List<Integer>> REPLICAS =
      Map.of(0, List.of(1, 2, 3), 1, List.of(2, 3, 1), 2, List.of(3, 1, 2));

  private static final String TOPIC = "orders";
  private static final int ROUNDS = 3;
  private static final String ROW = "| %-6s | %-28s | %-28s |%n";

  /** The seconds that each round has measured. */
  private record Times(String system, List<Double> ofOne, List<Double> ofTwo) {}

  private Reboots() {}

  /** The arguments are klog's binary and a comma-separated list of the systems to test. */
  public static void main(String[] arguments) {
    List<Times> all = new ArrayList<>();
    for (String system : arguments[1].split(",")) {
      all.add(new Times(system, new ArrayList<>(), new ArrayList<>()));
    }
    try {
      Janitor janitor = new Janitor(Optional.empty());
      for (int round = 0; round < ROUNDS; round++) {
        for (Times times : all) {
          boolean isKlog = times.system.equals("klog");
          measure(
              isKlog ? Brokers.klog("klog", janitor, arguments[0]) : Brokers.kafka(janitor), times);
        }
      }
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(1);
    }

    System.out.printf(ROW, "system", "one is off, another reboots", "two of three return");
    System.out.println("|---|---|---|");
    for (Times times : all) {
      System.out.printf(ROW, times.system, summary(times.ofOne), summary(times.ofTwo));
    }
    System.exit(0);
  }

  private static void measure(Brokers brokers, Times times) throws Exception {
    Clients clients = new Clients(brokers);
    brokers.start(Brokers.IDS);
    try (var producer = clients.eagerProducer(20)) {
      create(clients);
      write(producer);

      brokers.signal(3, "TERM");
      write(producer);
      times.ofOne.add(reboot(brokers, List.of(1), producer));

      brokers.start(List.of(3));
      clients.awaitInSync(TOPIC);
      brokers.signal(3, "TERM");
      times.ofTwo.add(reboot(brokers, List.of(1, 2), producer));
    }
    brokers.signal(1, "KILL");
    brokers.signal(2, "KILL");
    System.err.printf("%s: %s, %s%n", times.system, times.ofOne, times.ofTwo);
  }

  private static void create(Clients clients) throws Exception {
    try (Admin admin = clients.admin()) {
      Await.until("three brokers", () -> admin.describeCluster().nodes().get().size() == 3);
      admin.createTopics(List.of(new NewTopic(TOPIC, REPLICAS))).all().get();
    }
    clients.awaitInSync(TOPIC);
  }

  /** Stops these brokers cleanly, starts them again, and returns the seconds until writes work. */
  private static double reboot(
      Brokers brokers, List<Integer> ids, Producer<byte[], byte[]> producer) throws Exception {
    brokers.shutDown(ids);
    for (int id : ids) {
      brokers.reboot(id);
    }
    long start = System.nanoTime();
    brokers.start(ids);
    write(producer);
    return (System.nanoTime() - start) / 1e9;
  }

  private static void write(Producer<byte[], byte[]> producer) throws Exception {
    List<Future<?>> sent = new ArrayList<>();
    for (int partition : REPLICAS.keySet()) {
      sent.add(producer.send(new ProducerRecord<>(TOPIC, partition, null, new byte[1])));
    }
    for (Future<?> acknowledgement : sent) {
      acknowledgement.get();
    }
  }

  /** Returns the median, the least and the greatest. */
  private static String summary(List<Double> seconds) {
    List<Double> sorted = seconds.stream().sorted().toList();
    return "%.1f s (%.1f to %.1f)"
        .formatted(sorted.get(ROUNDS / 2), sorted.get(0), sorted.get(ROUNDS - 1));
  }
}
