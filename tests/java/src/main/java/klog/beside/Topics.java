package klog.beside;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import klog.lose.Await;
import klog.lose.Node;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;

/** Admin operations on the topics of a single broker. */
final class Topics implements AutoCloseable {
  static final String DENSE_INDEX = "segment.index.bytes=4096 index.interval.bytes=100 ";

  /**
   * Settings for segments that hold only a few batches. From Kafka 4.1 on, segment.bytes must be at
   * least 1 MiB, so the internal setting is used.
   */
  static final String SMALL =
      DENSE_INDEX
          + (Release.version().startsWith("4.0.") ? "" : "internal.")
          + "segment.bytes=2000 ";

  static final String COMPACT = "cleanup.policy=compact min.cleanable.dirty.ratio=0 ";

  private final Admin admin;
  private final Path data;

  Topics(Node broker) {
    admin = Servers.admin(broker);
    data = broker.file("-data");
  }

  /** Creates a topic with settings such as "a=1 b=2". */
  void create(String topic, int partitions, String settings) throws Exception {
    NewTopic wanted = new NewTopic(topic, partitions, (short) 1).configs(parse(settings));
    Await.result("the topic " + topic, admin.createTopics(List.of(wanted)).all());
  }

  void set(String topic, String settings) throws Exception {
    List<AlterConfigOp> changes =
        parse(settings).entrySet().stream()
            .map(it -> new ConfigEntry(it.getKey(), it.getValue()))
            .map(entry -> new AlterConfigOp(entry, AlterConfigOp.OpType.SET))
            .toList();
    ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
    admin.incrementalAlterConfigs(Map.of(resource, changes)).all().get();
  }

  private static Map<String, String> parse(String settings) {
    Map<String, String> parsed = new HashMap<>();
    for (String setting : settings.split(" ")) {
      if (!setting.isEmpty()) {
        parsed.put(setting.split("=")[0], setting.split("=")[1]);
      }
    }
    return parsed;
  }

  /** Deletes a topic, and waits until its folder is marked for removal. */
  void delete(String topic) throws Exception {
    admin.deleteTopics(List.of(topic)).all().get();
    Await.until(topic + " to be deleted", () -> !Files.exists(data.resolve(topic + "-0")));
  }

  /** Deletes all but the last {@code kept} offsets. */
  void trim(String topic, int kept) throws Exception {
    TopicPartition partition = new TopicPartition(topic, 0);
    var ends = admin.listOffsets(Map.of(partition, OffsetSpec.latest()));
    long end = ends.partitionResult(partition).get().offset();
    admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(end - kept))).all().get();
  }

  /** Waits until the cleaner has been through all segments but the active one. */
  void awaitCleaned(String topic, int partition) throws Exception {
    Path checkpoint = data.resolve("cleaner-offset-checkpoint");
    List<String> segments = names(data.resolve(topic + "-" + partition), "\\d+\\.log");
    long active = Long.parseLong(segments.get(segments.size() - 1).replace(".log", ""));
    String line = topic + " " + partition + " " + active;
    Await.until("the checkpoint of " + line, () -> Files.readAllLines(checkpoint).contains(line));
  }

  void awaitDeletedSegment(String topic) throws Exception {
    Await.until(
        "retention to delete from " + topic,
        () -> !names(data.resolve(topic + "-0"), "\\d+\\.log\\.deleted").isEmpty());
  }

  /** Waits until all transaction markers are written. A producer gets its response before that. */
  void awaitMarkers() throws Exception {
    List<TransactionState> unsettled =
        List.of(TransactionState.PREPARE_ABORT, TransactionState.PREPARE_COMMIT);
    Await.until(
        "the markers of all transactions",
        () ->
            admin.listTransactions().all().get().stream()
                .noneMatch(it -> unsettled.contains(it.state())));
  }

  /** Returns the sorted names of the folder's entries that match the regex. */
  static List<String> names(Path folder, String regex) throws IOException {
    try (Stream<Path> files = Files.list(folder)) {
      return files
          .map(file -> file.getFileName().toString())
          .filter(name -> name.matches(regex))
          .sorted()
          .toList();
    }
  }

  @Override
  public void close() {
    admin.close();
  }
}
