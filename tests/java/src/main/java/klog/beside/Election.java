package klog.beside;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.nio.file.Files;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.function.Predicate;
import java.util.function.ToIntFunction;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import klog.lose.Await;
import klog.lose.Node;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.ElectionType;
import org.apache.kafka.common.TopicPartitionInfo;

/** An unclean election: b1 leads alone and stops, and b2 is elected without b1's last records. */
final class Election {
  /**
   * A topic and its batch counts. Both brokers have the {@code common} batches, only b1 has the
   * {@code old} batches, and only b2 has the {@code fresh} batches.
   */
  private record Shape(String topic, int common, int old, int fresh) {}

  private static final List<Shape> SHAPES =
      List.of(
          new Shape("fewer-new", 3, 5, 2),
          new Shape("more-new", 3, 2, 5),
          new Shape("as-many-new", 3, 2, 2),
          new Shape("nothing-new", 3, 2, 0),
          new Shape("nothing-common", 0, 3, 2),
          new Shape("plain", 3, 2, 2),
          new Shape("nothing-lost", 3, 0, 2));

  private static final List<String> TOPICS = SHAPES.stream().map(Shape::topic).toList();

  private final Node old;
  private final Node elected;

  Election(Servers servers) throws Exception {
    Node controller = servers.fresh(Node.CONTROLLER_ID, Optional.empty(), Map.of());
    Map<String, Object> settings = Map.of("log.index.size.max.bytes", 4096);
    old = servers.fresh(1, Optional.of(controller), settings);
    elected = servers.fresh(2, Optional.of(controller), settings);
    Servers.start(controller, old, elected);
  }

  /** Returns both data folders, and what a consumer read before and after the election. */
  Map<String, Object> diverge() throws Exception {
    try (Admin admin = Servers.admin(old)) {
      List<NewTopic> topics =
          TOPICS.stream().map(name -> new NewTopic(name, Map.of(0, List.of(1, 2)))).toList();
      Await.result("the topics", admin.createTopics(topics).all());
    }
    write(old, 0, Shape::common);
    Servers.stop(elected);
    write(old, 1, Shape::old);
    Map<String, Consumed> before = Consumed.from(old.address(), "read_uncommitted");
    Servers.stop(old);

    Servers.start(elected);
    try (Admin admin = Servers.admin(elected)) {
      Await.result("the election", admin.electLeaders(ElectionType.UNCLEAN, null).all());
    }
    awaitAll("b2 to lead", it -> it.leader() != null && it.leader().id() == elected.id());
    write(elected, 2, Shape::fresh);
    return Map.of(
        "old", old.file("-data").toString(),
        "elected", elected.file("-data").toString(),
        "before", before,
        "after", Consumed.from(elected.address(), "read_uncommitted"));
  }

  /** Restarts b1, and returns the truncation offset that it logs for each partition. */
  Map<String, Long> bringBackOldLeader() throws Exception {
    int known = (int) Files.size(old.file(".log"));
    Servers.start(old);
    awaitAll("b1 to be in sync", it -> it.isr().size() == 2);
    Map<String, Long> cuts = new TreeMap<>();
    Pattern.compile("Log partition=(\\S+), .* Truncating to offset (\\d+)")
        .matcher(Files.readString(old.file(".log"), ISO_8859_1).substring(known))
        .results()
        .forEach(line -> cuts.merge(line.group(1), Long.parseLong(line.group(2)), Math::min));
    return cuts;
  }

  private static void write(Node leader, int seed, ToIntFunction<Shape> batches) throws Exception {
    try (Producers producers = new Producers(leader, seed)) {
      for (int i = 0; i < Producers.CODECS.size(); i++) {
        int written = i;
        Stream<Shape> due = SHAPES.stream().filter(shape -> batches.applyAsInt(shape) > written);
        Producer<byte[], byte[]> producer = producers.idempotent(Producers.CODECS.get(i));
        producers.batch(producer, due.map(Shape::topic).toArray(String[]::new));
      }
    }
  }

  private void awaitAll(String what, Predicate<TopicPartitionInfo> condition) throws Exception {
    try (Admin admin = Servers.admin(elected)) {
      Await.until(
          what,
          () ->
              admin.describeTopics(TOPICS).allTopicNames().get().values().stream()
                  .allMatch(topic -> condition.test(topic.partitions().get(0))));
    }
  }
}
