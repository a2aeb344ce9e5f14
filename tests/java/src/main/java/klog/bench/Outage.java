package klog.bench;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.function.Predicate;
import klog.lose.Await;
import klog.lose.Janitor;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionInfo;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Kills three brokers, empties one broker's disk, restarts them, and prints what data is left.
 *
 * <p>Each broker loses its disk in turn. In Kafka, the broker whose disk matters differs from
 * cluster to cluster, so all three runs start from copies of the same disks. klog would detect a
 * copied folder, so each of its runs uses a new cluster.
 */
public final class Outage {
  /** Each broker leads one partition. */
  private static final Map<Integer, List<Integer>> REPLICAS =
      Map.of(0, List.of(1, 2, 3), 1, List.of(2, 3, 1), 2, List.of(3, 1, 2));

  private static final String TOPIC = "orders";
  private static final String OFFSETS = "__consumer_offsets";
  private static final Duration PATIENCE = Duration.ofSeconds(60);
  private static final int RECORDS = 100;

  /**
   * The names differ in the last letter, so each group has its own partition of the offsets topic.
   */
  private static final List<String> GROUPS =
      "abcdefghijkl".chars().mapToObj(it -> "group-" + (char) it).toList();

  private static final TopicPartition CONSUMED = new TopicPartition(TOPIC, 0);
  private static final String ROW = "| %-6s | %-10s | %-11s | %-14s | %-13s | %-8s | %-15s |%n";

  private final Brokers brokers;
  private final Clients clients;

  private Outage(Brokers brokers) {
    this.brokers = brokers;
    clients = new Clients(brokers);
  }

  /** The arguments are klog's binary and a comma-separated list of the systems to test. */
  public static void main(String[] arguments) {
    StringBuilder table = new StringBuilder();
    table.append(
        ROW.formatted(
            "system",
            "empty disk",
            "after",
            "records served",
            "group offsets",
            "full ISR",
            "in intact logs"));
    table.append("|---|---|---|---|---|---|---|\n");
    int status = 0;
    try {
      Janitor janitor = new Janitor(Optional.empty());
      for (String name : arguments[1].split(",")) {
        Outage outage = null;
        for (int empty : Brokers.IDS) {
          if (name.equals("klog")) {
            outage = new Outage(Brokers.klog(name, janitor, arguments[0]));
            outage.strike();
          } else if (outage == null) {
            outage = new Outage(Brokers.kafka(janitor));
            outage.strike();
            outage.brokers.saveDisks();
          } else {
            outage.brokers.restoreDisks();
          }
          outage.recover(empty, table);
        }
      }
    } catch (Exception e) {
      e.printStackTrace();
      status = 1;
    }
    System.out.print(table);
    System.exit(status);
  }

  private void strike() throws Exception {
    brokers.start(Brokers.IDS);
    fill();
    if (records() != RECORDS * REPLICAS.size() || offsets() != GROUPS.size()) {
      throw new IllegalStateException(brokers.name + " is missing data before the outage");
    }
    brokers.killAll();
  }

  private void recover(int empty, StringBuilder table) throws Exception {
    System.err.printf("%s, with an empty disk in b%d%n", brokers.name, empty);
    brokers.replaceDisk(empty);
    List<Integer> others = Brokers.IDS.stream().filter(it -> it != empty).toList();
    brokers.start(others);
    Await.until("two brokers to serve", () -> serve(others));
    describe("without it");
    if (!start(empty, others, "its start", table)) {
      // An operator would first try a restart.
      brokers.signal(empty, "TERM");
      start(empty, others, "its restart", table);
    }
    brokers.killAll();
  }

  /**
   * Starts the broker whose disk was replaced, and adds a row to the table. Returns whether all
   * ISRs become full.
   */
  private boolean start(int empty, List<Integer> others, String step, StringBuilder table)
      throws Exception {
    brokers.start(List.of(empty));
    Await.until("all brokers to serve", () -> serve(Brokers.IDS));
    boolean isInSync;
    String records = "no leader";
    String offsets = records;
    try (Admin admin = clients.admin()) {
      isInSync = Await.within(PATIENCE, () -> all(admin, it -> it.isr().size() == 3));
      describe("after " + step);
      if (all(admin, it -> it.leader() != null && it.leader().id() > 0)) {
        records = records() + " of " + RECORDS * REPLICAS.size();
        offsets = offsets() + " of " + GROUPS.size();
      }
    }
    String stored = stored(others.get(0)) + " and " + stored(others.get(1));
    table.append(
        ROW.formatted(
            brokers.name, "b" + empty, step, records, offsets, isInSync ? "yes" : "no", stored));
    return isInSync;
  }

  /** Returns whether a condition holds for each partition of the data and offsets topics. */
  private static boolean all(Admin admin, Predicate<TopicPartitionInfo> holds) throws Exception {
    Thread.sleep(500);
    var topics = admin.describeTopics(List.of(TOPIC, OFFSETS)).allTopicNames().get().values();
    return topics.stream().flatMap(it -> it.partitions().stream()).allMatch(holds);
  }

  /** Returns how many records this broker has in its segments, served or not. */
  private int stored(int id) throws IOException {
    int count = 0;
    for (int partition : REPLICAS.keySet()) {
      var segment = brokers.file(id, "/%s-%d/%020d.log".formatted(TOPIC, partition, 0));
      for (var batch :
          MemoryRecords.readableRecords(ByteBuffer.wrap(Files.readAllBytes(segment))).batches()) {
        count += batch.countOrNull();
      }
    }
    return count;
  }

  private void fill() throws Exception {
    Await.until("all brokers to serve", () -> serve(Brokers.IDS));
    try (Admin admin = clients.admin();
        var producer = clients.eagerProducer(20)) {
      var settings = Map.of("unclean.leader.election.enable", "false", "flush.messages", "1");
      admin.createTopics(List.of(new NewTopic(TOPIC, REPLICAS).configs(settings))).all().get();
      clients.awaitInSync(TOPIC);
      List<Future<?>> sent = new ArrayList<>();
      for (int offset = 0; offset < RECORDS; offset++) {
        for (int partition : REPLICAS.keySet()) {
          byte[] value = value(partition, offset).getBytes(UTF_8);
          sent.add(producer.send(new ProducerRecord<>(TOPIC, partition, null, value)));
        }
      }
      for (Future<?> acknowledgement : sent) {
        acknowledgement.get();
      }
      var offset = Map.of(CONSUMED, new OffsetAndMetadata(RECORDS));
      for (String group : GROUPS) {
        admin.alterConsumerGroupOffsets(group, offset).all().get();
      }
    }
    clients.awaitInSync(TOPIC);
    clients.awaitInSync(OFFSETS);
    // Both systems checkpoint their high watermarks every five seconds.
    Thread.sleep(6000);
  }

  private static String value(int partition, long offset) {
    return "record " + offset + " of partition " + partition;
  }

  /** Returns whether each of these brokers responds, and lists exactly these brokers as alive. */
  private boolean serve(List<Integer> ids) throws Exception {
    for (int id : ids) {
      Map<String, Object> settings =
          Map.of(
              "bootstrap.servers", brokers.address(id),
              "request.timeout.ms", 3000,
              "default.api.timeout.ms", 3000);
      try (Admin admin = Admin.create(settings)) {
        if (!ids(admin.describeCluster().nodes().get()).equals(ids)) {
          Thread.sleep(500);
          return false;
        }
      } catch (ExecutionException e) {
        if (e.getCause() instanceof RetriableException) {
          return false;
        }
        throw e;
      }
    }
    return true;
  }

  private static List<Integer> ids(Collection<Node> nodes) {
    return nodes.stream().map(Node::id).sorted().toList();
  }

  private void describe(String when) throws Exception {
    try (Admin admin = clients.admin()) {
      var topic = admin.describeTopics(List.of(TOPIC)).allTopicNames().get().get(TOPIC);
      for (var it : topic.partitions()) {
        String leader = it.leader() == null ? "none" : it.leader().idString();
        String elr = it.elr() == null ? "" : ", ELR " + ids(it.elr());
        System.err.printf(
            "  %s, %s-%d: leader %s, ISR %s%s%n",
            when, TOPIC, it.partition(), leader, ids(it.isr()), elr);
      }
    }
  }

  /** Returns how many records a consumer still finds at their original offsets. */
  private int records() throws Exception {
    int kept = 0;
    Map<String, Object> settings = Map.of("bootstrap.servers", brokers.servers());
    var text = new StringDeserializer();
    try (var consumer = new KafkaConsumer<>(settings, text, text)) {
      for (int index = 0; index < REPLICAS.size(); index++) {
        var partition = new TopicPartition(TOPIC, index);
        consumer.assign(Set.of(partition));
        consumer.seekToBeginning(Set.of(partition));
        long end = consumer.endOffsets(Set.of(partition)).get(partition);
        Set<Long> found = new HashSet<>();
        Await.until(
            "the records of " + partition,
            () -> {
              for (var it : consumer.poll(Duration.ofMillis(200))) {
                if (it.value().equals(value(it.partition(), it.offset()))) {
                  found.add(it.offset());
                }
              }
              return consumer.position(partition) >= end;
            });
        kept += found.size();
      }
    }
    return kept;
  }

  /** Returns how many groups still have the offset that they committed. */
  private int offsets() throws Exception {
    int kept = 0;
    try (Admin admin = clients.admin()) {
      for (String group : GROUPS) {
        var all = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
        kept += all.get(CONSUMED) != null && all.get(CONSUMED).offset() == RECORDS ? 1 : 0;
      }
    }
    return kept;
  }
}
