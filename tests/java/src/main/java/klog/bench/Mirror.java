package klog.bench;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import klog.lose.Await;
import klog.lose.Janitor;
import klog.lose.Launcher;
import org.apache.kafka.clients.admin.ConfigEntry.ConfigSource;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.utils.Utils;

/**
 * Copies old records from Kafka to klog with MirrorMaker, and compares them after retention has
 * run.
 */
public final class Mirror {
  /** The settings of each topic. With the default settings, retention would delete the records. */
  private static final List<String> TOPICS =
      List.of(
          "retention.ms=-1",
          "cleanup.policy=compact compression.type=lz4",
          "cleanup.policy=compact,delete retention.ms=31536000000 min.compaction.lag.ms=60000",
          "cleanup.policy=",
          "retention.ms=-1 compression.type=zstd compression.zstd.level=9",
          "retention.ms=-1 compression.type=gzip segment.ms=3600000 segment.jitter.ms=1000",
          "retention.ms=-1 max.message.bytes=2147483647 message.timestamp.after.max.ms=0",
          "retention.ms=-1 index.interval.bytes=8192 segment.index.bytes=65536 preallocate=false",
          "retention.ms=-1 local.retention.ms=-2 flush.messages=1 min.insync.replicas=2",
          "message.timestamp.type=LogAppendTime compression.type=snappy file.delete.delay.ms=0");

  private static final int RECORDS = 500;
  private static final Duration AGE = Duration.ofDays(30);

  /**
   * MirrorMaker's configuration. It copies all topic settings, including those that are excluded by
   * default, such as the timestamp type.
   */
  private static final String SETTINGS =
      """
      clusters=a,b
      a.bootstrap.servers=%s
      b.bootstrap.servers=%s
      a->b.enabled=true
      b->a.emit.heartbeats.enabled=false
      config.properties.exclude=none
      replication.factor=3
      offset-syncs.topic.replication.factor=1
      plugin.discovery=service_load
      """;

  private Mirror() {}

  /** The arguments are klog's binary and MirrorMaker's class path. */
  public static void main(String[] arguments) throws Exception {
    Janitor janitor = new Janitor(Optional.empty());
    Clients kafka = new Clients(Brokers.kafka(janitor, List.of(1)));
    Clients klog = new Clients(Brokers.klog("klog", janitor, arguments[0]));
    for (int id : Brokers.IDS) {
      klog.brokers().set(id, "log.retention.check.interval.ms=500");
    }
    kafka.brokers().start(List.of(1));
    klog.brokers().start(Brokers.IDS);
    for (int n = 0; n < TOPICS.size(); n++) {
      fill(kafka, "t" + n, 1, TOPICS.get(n));
    }
    Path file = janitor.folder().resolve("mirror.properties");
    Files.writeString(
        file, SETTINGS.formatted(kafka.brokers().servers(), klog.brokers().servers()));
    var mirror =
        Launcher.java(
            arguments[1],
            "org.apache.kafka.connect.mirror.MirrorMaker",
            List.of("-XX:TieredStopAtLevel=1"),
            List.of("defaultLogLevel=error"));
    janitor.start(mirror.builder(file).inheritIO());
    for (int n = 0; n < TOPICS.size(); n++) {
      String copy = "a.t" + n;
      Await.until("the records of " + copy, () -> read(klog, copy).size() >= RECORDS);
    }
    // Ensure that retention has run since the copy: write expired records to one control topic per
    // broker, and wait until they are deleted.
    for (int id : Brokers.IDS) {
      fill(klog, "control" + id, id, "cleanup.policy=delete min.insync.replicas=1");
      Await.until("retention", () -> read(klog, "control" + id).isEmpty());
    }
    System.out.println("| settings | same settings | same records |\n|---|---|---|");
    boolean isWhole = true;
    for (int n = 0; n < TOPICS.size(); n++) {
      boolean hasSettings =
          settings(klog, "a.t" + n)
              .entrySet()
              .containsAll(Utils.parseMap(TOPICS.get(n), "=", " ").entrySet());
      List<String> copied = read(klog, "a.t" + n);
      boolean hasRecords = copied.size() == RECORDS && copied.equals(read(kafka, "t" + n));
      System.out.printf("| %s | %s | %s |%n", TOPICS.get(n), hasSettings, hasRecords);
      isWhole &= hasSettings && hasRecords;
    }
    System.exit(isWhole ? 0 : 1);
  }

  /** Creates a topic whose only replica is on the given broker, and writes old records to it. */
  private static void fill(Clients clients, String name, int broker, String settings)
      throws Exception {
    try (var admin = clients.admin();
        var producer = clients.bulkProducer()) {
      var topic = new NewTopic(name, Map.of(0, List.of(broker)));
      admin.createTopics(List.of(topic.configs(Utils.parseMap(settings, "=", " ")))).all().get();
      long first = System.currentTimeMillis() - AGE.toMillis();
      for (int n = 0; n < RECORDS; n++) {
        byte[] text = (name + " " + n).getBytes(UTF_8);
        var sent = producer.send(new ProducerRecord<>(name, 0, first + n * 60_000L, text, text));
        if (n % 100 == 0) {
          sent.get();
        }
      }
    }
  }

  private static List<String> read(Clients clients, String topic) {
    var partition = new TopicPartition(topic, 0);
    List<String> all = new ArrayList<>();
    try (var consumer = clients.consumer()) {
      consumer.assign(List.of(partition));
      long end = consumer.endOffsets(List.of(partition)).get(partition);
      while (consumer.position(partition) < end) {
        for (var it : consumer.poll(Duration.ofMillis(100))) {
          long time = it.timestampType() == TimestampType.CREATE_TIME ? it.timestamp() : -1;
          all.add(it.key() + "=" + it.value() + " at " + time);
        }
      }
    }
    return all;
  }

  /**
   * Returns a topic's config overrides. In a mirrored topic they also include settings from the
   * source broker's properties file.
   */
  private static Map<String, String> settings(Clients clients, String topic) throws Exception {
    var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
    Map<String, String> own = new TreeMap<>();
    try (var admin = clients.admin()) {
      for (var it : admin.describeConfigs(List.of(resource)).all().get().get(resource).entries()) {
        if (it.source() == ConfigSource.DYNAMIC_TOPIC_CONFIG) {
          own.put(it.name(), it.value());
        }
      }
    }
    return own;
  }
}
