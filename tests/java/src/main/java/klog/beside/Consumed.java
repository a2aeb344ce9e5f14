package klog.beside;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.TreeMap;
import klog.lose.Await;
import klog.lose.Node;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.utils.Utils;

/** What Kafka's consumer reads from a partition. Keys and values are in {@link Hex}. */
record Consumed(long start, long end, List<Map<String, Object>> records) {
  private static final int AN_HOUR = 3_600_000;

  /** Returns settings under which a broker compacts, deletes and aborts nothing. */
  private static Map<String, Object> onlyServing(Path data) {
    return Map.of(
        "log.dirs", data,
        "log.cleaner.enable", false,
        "log.initial.task.delay.ms", AN_HOUR,
        "transaction.abort.timed.out.transaction.cleanup.interval.ms", AN_HOUR,
        // A broker that was killed registers only once its old session is over.
        "broker.session.timeout.ms", 2000);
  }

  static Node brokerOn(Servers servers, Path data) throws Exception {
    Properties meta = Utils.loadProps(data.resolve("meta.properties").toString());
    int id = Integer.parseInt(meta.getProperty("node.id"));
    Node broker = servers.configured(id, Optional.empty(), onlyServing(data));
    Servers.start(broker);
    return broker;
  }

  /** Starts a broker on a data folder, and reads all partitions at both isolation levels. */
  static Map<String, Map<String, Consumed>> fromBrokerOn(Servers servers, Path data)
      throws Exception {
    Node broker = brokerOn(servers, data);
    Map<String, Map<String, Consumed>> byLevel = new TreeMap<>();
    for (String level : List.of("read_uncommitted", "read_committed")) {
      byLevel.put(level, from(broker.address(), level));
    }
    Servers.kill(broker);
    return byLevel;
  }

  /** Reads every partition of the cluster, from its start to its end. */
  static Map<String, Consumed> from(String address, String isolation) throws Exception {
    Map<String, Object> config =
        Map.of(
            "bootstrap.servers",
            address,
            "isolation.level",
            isolation,
            "auto.offset.reset",
            "none",
            "fetch.max.wait.ms",
            20);
    ByteArrayDeserializer bytes = new ByteArrayDeserializer();
    try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(config, bytes, bytes)) {
      List<TopicPartition> all =
          consumer.listTopics().values().stream()
              .flatMap(List::stream)
              .map(info -> new TopicPartition(info.topic(), info.partition()))
              .toList();
      if (all.isEmpty()) {
        return Map.of();
      }
      Map<TopicPartition, Long> starts = consumer.beginningOffsets(all);
      Map<TopicPartition, Long> ends = consumer.endOffsets(all);
      Map<String, Consumed> read = new TreeMap<>();
      consumer.assign(all);
      for (TopicPartition each : all) {
        consumer.seek(each, starts.get(each));
        read.put(
            each.toString(), new Consumed(starts.get(each), ends.get(each), new ArrayList<>()));
      }
      Await.until(
          "a consumer to read all records from " + address,
          () -> {
            for (ConsumerRecord<byte[], byte[]> it : consumer.poll(Duration.ofMillis(50))) {
              read.get(it.topic() + "-" + it.partition()).records().add(describe(it));
            }
            return all.stream().allMatch(each -> consumer.position(each) >= ends.get(each));
          });
      return read;
    }
  }

  private static Map<String, Object> describe(ConsumerRecord<byte[], byte[]> record) {
    Map<String, Object> fields = new TreeMap<>();
    fields.put("offset", record.offset());
    fields.put("epoch", record.leaderEpoch().orElse(-1));
    fields.put("timestamp", record.timestamp());
    fields.put("timestamp_type", record.timestampType().name);
    fields.put("key", Hex.of(record.key()));
    fields.put("value", Hex.of(record.value()));
    fields.put(
        "headers",
        Arrays.stream(record.headers().toArray())
            .map(header -> Arrays.asList(header.key(), Hex.of(header.value())))
            .toList());
    return fields;
  }
}
