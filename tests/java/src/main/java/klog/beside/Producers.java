package klog.beside;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.Future;
import klog.lose.Node;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Kafka's producers, and records of every shape for them to write. */
final class Producers implements AutoCloseable {
  static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");

  /** The default number of records in a batch. */
  static final int BATCH = 5;

  private final Node broker;
  private final Random random;
  private final List<Producer<byte[], byte[]>> open = new ArrayList<>();
  private int written;

  Producers(Node broker, int seed) {
    this.broker = broker;
    random = new Random(seed);
  }

  Producer<byte[], byte[]> plain(String codec) {
    return with(Map.of("compression.type", codec, "enable.idempotence", false));
  }

  Producer<byte[], byte[]> idempotent(String codec) {
    return with(Map.of("compression.type", codec));
  }

  /** Returns a producer whose transactions may stay open for as long as a broker allows. */
  Producer<byte[], byte[]> transactional(String id, String codec) {
    Producer<byte[], byte[]> producer =
        with(
            Map.of(
                "compression.type", codec,
                "transactional.id", id,
                "transaction.timeout.ms", 900_000));
    producer.initTransactions();
    return producer;
  }

  private Producer<byte[], byte[]> with(Map<String, Object> settings) {
    Map<String, Object> config = new HashMap<>(settings);
    config.put("bootstrap.servers", broker.address());
    // With these settings, the records between two flushes form one batch.
    config.putAll(Map.of("linger.ms", 60_000, "batch.size", 400_000, "retry.backoff.ms", 20));
    open.add(new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer()));
    return open.get(open.size() - 1);
  }

  /** Writes one batch to partition 0 of each topic. */
  void batch(Producer<byte[], byte[]> producer, String... topics) throws Exception {
    batch(producer, BATCH, topics);
  }

  void batch(Producer<byte[], byte[]> producer, int records, String... topics) throws Exception {
    List<TopicPartition> partitions = new ArrayList<>();
    for (String topic : topics) {
      partitions.add(new TopicPartition(topic, 0));
    }
    batch(producer, records, System.currentTimeMillis(), partitions);
  }

  /** Writes the same batch to each partition, with timestamps at or just before {@code time}. */
  void batch(Producer<byte[], byte[]> producer, int records, long time, List<TopicPartition> to)
      throws Exception {
    List<Future<RecordMetadata>> answers = new ArrayList<>();
    for (int i = 0; i < records; i++) {
      int number = written++;
      long timestamp = time - random.nextInt(20);
      byte[] key = bytes("key-" + (number % 9 == 0 ? "once-" + number : random.nextInt(12)));
      byte[] value = value(number);
      for (TopicPartition each : to) {
        // A compacted topic rejects a record without a key.
        boolean keyless = number % 7 == 3 && !each.topic().startsWith("compact");
        // The topic "plain" gets only text values and no headers, so each record fits a text line.
        boolean plain = each.topic().equals("plain");
        ProducerRecord<byte[], byte[]> record =
            new ProducerRecord<>(
                each.topic(),
                each.partition(),
                timestamp,
                keyless ? null : key,
                plain ? bytes("value-" + number) : value);
        if (number % 4 == 1 && !plain) {
          record.headers().add("twice", bytes("a")).add("twice", new byte[] {-1, 0});
          record.headers().add("null", null).add("empty", new byte[0]);
        }
        answers.add(producer.send(record));
      }
    }
    producer.flush();
    for (Future<RecordMetadata> answer : answers) {
      answer.get();
    }
  }

  private byte[] value(int number) {
    return switch (number % 11) {
      case 2, 9 -> null;
      case 4 -> new byte[0];
      case 6 -> new byte[] {-1, -2, 0, (byte) number, '\n'};
      case 8 -> bytes("zw\u00f6lf \"\u20ac\"\t\n" + number);
      default -> bytes(("value-" + number + ".").repeat(1 + random.nextInt(12)));
    };
  }

  static byte[] bytes(String text) {
    return text.getBytes(UTF_8);
  }

  /** Closes the producers at once, which leaves their open transactions open. */
  @Override
  public void close() {
    open.forEach(producer -> producer.close(Duration.ZERO));
  }
}
