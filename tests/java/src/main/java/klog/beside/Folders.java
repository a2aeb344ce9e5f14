package klog.beside;

import static klog.beside.Producers.BATCH;
import static klog.beside.Producers.CODECS;
import static klog.beside.Topics.COMPACT;
import static klog.beside.Topics.DENSE_INDEX;
import static klog.beside.Topics.SMALL;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.stream.Stream;
import klog.lose.Await;
import klog.lose.Node;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Makes one broker write data folders of every kind, over three runs and thus three leader epochs.
 */
final class Folders {
  private static final Map<String, Object> BROKER =
      Map.of(
          "log.initial.task.delay.ms", 0,
          "log.retention.check.interval.ms", 200,
          // Keep the files that are marked as deleted until they are copied, even on a slow
          // machine.
          "log.segment.delete.delay.ms", 3_600_000,
          // The metadata log gets snapshots too.
          "metadata.log.max.record.bytes.between.snapshots", 8192);

  private static final String PREALLOCATED = DENSE_INDEX + "preallocate=true segment.bytes=1048576";

  /** The topics that get batches of every codec, with their settings. */
  private static final Map<String, String> MIXED =
      new TreeMap<>(
          Map.of(
              "defaults",
              "",
              "append-time",
              SMALL + "message.timestamp.type=LogAppendTime",
              "recompressed",
              SMALL + "compression.type=zstd",
              "compact",
              SMALL + COMPACT,
              "compact-and-delete",
              SMALL + COMPACT + "cleanup.policy=compact,delete retention.bytes=3000",
              "retention",
              SMALL + "retention.bytes=4000",
              "preallocated",
              PREALLOCATED,
              "trimmed-in-a-batch",
              DENSE_INDEX,
              "trimmed-in-a-segment",
              SMALL,
              "trimmed-to-the-end",
              SMALL));

  private static final String[] TRANSACTIONAL = {
    "transactions", "transactions-trimmed", "compact-transactions"
  };

  private final Node broker;
  private final boolean legacy;

  /**
   * If {@code legacy} is set, the folders include records of magic 0 and 1. That does not work with
   * older Kafka releases, which have MemoryRecordsBuilder in another package.
   */
  Folders(Servers servers, boolean legacy) throws Exception {
    broker = servers.fresh(1, Optional.empty(), BROKER);
    this.legacy = legacy;
  }

  /** Writes one data folder after a clean shutdown, and one after kill -9. */
  void write(Path clean, Path killed) throws Exception {
    Path data = broker.file("-data");
    live(0);
    Servers.stop(broker);
    for (byte magic = 0; legacy && magic <= 1; magic++) {
      Legacy.write(data.resolve("magic-" + magic + "-0"), magic);
      Legacy.write(data.resolve("upgraded-" + magic + "-0"), magic);
    }
    live(1);
    Servers.stop(broker);
    try (Stream<Path> files = Files.walk(data)) {
      for (Path file : files.toList()) {
        Files.copy(file, clean.resolve(data.relativize(file)));
      }
    }
    live(2);
    Servers.kill(broker);
    Swap.interrupt(data);
    Files.move(data, killed);
  }

  /**
   * Deletes the topics with transactions, commits an offset, reads everything, and kills the
   * broker.
   */
  static Map<String, Consumed> dropTransactions(Servers servers, Path data) throws Exception {
    Node broker = Consumed.brokerOn(servers, data);
    try (Admin admin = Servers.admin(broker)) {
      List<String> doomed =
          Stream.concat(Stream.of(TRANSACTIONAL), Stream.of(Swap.TOPIC, "__consumer_offsets"))
              .toList();
      admin.deleteTopics(doomed).all().get();
      Await.until("the deletion", () -> !Files.exists(data.resolve("__consumer_offsets-0")));
      var offsets = Map.of(new TopicPartition("defaults", 0), new OffsetAndMetadata(7));
      admin.alterConsumerGroupOffsets("kept", offsets).all().get();
    }
    Map<String, Consumed> served = Consumed.from(broker.address(), "read_committed");
    Servers.kill(broker);
    return served;
  }

  private void live(int life) throws Exception {
    Servers.start(broker);
    try (Topics topics = new Topics(broker);
        Producers producers = new Producers(broker, life)) {
      if (life == 0) {
        create(topics);
      }
      produce(producers, life);
      transact(producers, life);
      topics.awaitMarkers();
      if (life > 0) {
        remove(topics, producers, life);
      }
      if (life == 2) {
        preallocate(topics, producers);
        Swap.clean(topics, producers);
      }
      for (String topic : List.of("compact", "compact-and-delete", "compact-transactions")) {
        topics.awaitCleaned(topic, 0);
      }
    }
  }

  private void create(Topics topics) throws Exception {
    for (Map.Entry<String, String> topic : MIXED.entrySet()) {
      topics.create(topic.getKey(), 1, topic.getValue());
    }
    for (String topic : List.of("empty", "transactions", "transactions-trimmed")) {
      topics.create(topic, 1, SMALL);
    }
    for (String codec : CODECS) {
      topics.create("codec-" + codec, 1, SMALL);
    }
    // This topic's tombstones and markers expire at once.
    topics.create("compact-transactions", 1, SMALL + COMPACT + "delete.retention.ms=0");
    for (int magic = 0; legacy && magic <= 1; magic++) {
      topics.create("magic-" + magic, 1, DENSE_INDEX + "retention.ms=-1");
      topics.create("upgraded-" + magic, 1, DENSE_INDEX + "retention.ms=-1");
    }
  }

  private void produce(Producers producers, int life) throws Exception {
    for (String codec : CODECS) {
      // The cleaner keeps the last batch of an idempotent producer, even if that batch is empty.
      Producer<byte[], byte[]> producer =
          life == 1 ? producers.plain(codec) : producers.idempotent(codec);
      String own = "codec-" + codec;
      String[] to = Stream.concat(MIXED.keySet().stream(), Stream.of(own)).toArray(String[]::new);
      for (int i = 0; i < 4; i++) {
        producers.batch(producer, to);
      }
      producers.batch(producer, 1, "compact", own);
      if (life == 0) {
        // This batch spans several snappy or lz4 blocks.
        producers.batch(producer, 1500, "defaults");
      } else if (legacy) {
        producers.batch(producer, "upgraded-0", "upgraded-1");
      }
    }
  }

  /** Interleaves transactions that commit and abort with other records, and leaves one open. */
  private void transact(Producers producers, int life) throws Exception {
    Producer<byte[], byte[]> first = producers.transactional("first", "none");
    Producer<byte[], byte[]> second = producers.transactional("second", "zstd");
    Producer<byte[], byte[]> plain = producers.plain("gzip");
    // This aborts the transaction that the previous run left open.
    Producer<byte[], byte[]> unfinished = producers.transactional("unfinished", "snappy");
    for (int i = 0; i < 3; i++) {
      first.beginTransaction();
      second.beginTransaction();
      producers.batch(first, TRANSACTIONAL);
      producers.batch(second, TRANSACTIONAL);
      producers.batch(plain, TRANSACTIONAL);
      producers.batch(first, TRANSACTIONAL);
      first.sendOffsetsToTransaction(
          Map.of(new TopicPartition("defaults", 0), new OffsetAndMetadata(life + i)), group());
      (i == 1 ? first : second).commitTransaction();
      (i == 1 ? second : first).abortTransaction();
    }
    unfinished.beginTransaction();
    producers.batch(unfinished, "transactions");
    first.beginTransaction();
    producers.batch(first, "transactions");
    first.commitTransaction();
  }

  private ConsumerGroupMetadata group() {
    Map<String, Object> config = Map.of("bootstrap.servers", broker.address(), "group.id", "group");
    ByteArrayDeserializer bytes = new ByteArrayDeserializer();
    try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(config, bytes, bytes)) {
      return consumer.groupMetadata();
    }
  }

  private void remove(Topics topics, Producers producers, int life) throws Exception {
    topics.awaitDeletedSegment("retention");
    String topic = "deleted-" + life;
    topics.create(topic, 1, SMALL);
    producers.batch(producers.plain("none"), topic);
    topics.delete(topic);
    // All log start offsets are checkpointed at this point. In the last run, the broker is killed
    // before it checkpoints the changes below.
    topics.trim("trimmed-in-a-batch", BATCH - 2);
    topics.trim("trimmed-in-a-segment", 11 * BATCH);
    topics.trim("trimmed-to-the-end", 0);
    // Move the log start into the first batch of the last aborted transaction.
    topics.trim("transactions-trimmed", 4 * BATCH);
  }

  /**
   * Creates preallocated segments. A clean shutdown trims such segments, so they keep their
   * trailing zeros only in the last run, which is killed.
   */
  private void preallocate(Topics topics, Producers producers) throws Exception {
    topics.create("preallocated-empty", 1, PREALLOCATED);
    topics.create("preallocated-open", 1, PREALLOCATED);
    Producer<byte[], byte[]> producer = producers.idempotent("none");
    for (int i = 0; i < 4; i++) {
      producers.batch(producer, "preallocated-open");
    }
  }
}
