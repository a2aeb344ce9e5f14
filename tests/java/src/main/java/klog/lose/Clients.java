package klog.lose;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.PartitionInfo;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Kafka's own producers and consumers. The verdict depends only on what they observe. */
final class Clients {
  private static final Map<String, Object> ONE_TRY =
      Map.of("retries", 0, "enable.idempotence", false, "request.timeout.ms", 100_000);

  private final Map<String, Future<RecordMetadata>> waiting = new TreeMap<>();
  private final Map<Map<String, Object>, KafkaProducer<String, String>> producers = new HashMap<>();
  private final Testimony testimony = new Testimony();

  /** Produces a record and waits for its acknowledgement. */
  void write(Node leader, String value) throws Exception {
    Await.result("'" + value + "' to be acknowledged", produce(leader, value, Map.of()));
    awaitAnswer(value);
  }

  /** Produces a record with the default settings, and waits only until the leader has it. */
  void send(Node leader, String value) throws Exception {
    send(leader, value, Map.of());
  }

  /**
   * Like {@code send}, but with a long timeout and no retries, because a retry could hide the first
   * response.
   */
  void sendOnce(Node leader, String value) throws Exception {
    Narrator.say("The next producer has non-default settings: %s.", new TreeMap<>(ONE_TRY));
    send(leader, value, ONE_TRY);
  }

  private void send(Node leader, String value, Map<String, Object> settings) throws Exception {
    produce(leader, value, settings);
    Await.until(leader + " to append '" + value + "'", () -> leader.stores(value));
    Narrator.say("A producer sends '%s' with acks=all. %s appends it.", value, leader);
  }

  private Future<RecordMetadata> produce(Node leader, String value, Map<String, Object> settings) {
    Map<String, Object> config = new HashMap<>(settings);
    config.put("bootstrap.servers", leader.address());
    config.put("acks", "all");
    // Reuse producers, because a new one might ask a paused broker for its producer id.
    KafkaProducer<String, String> producer =
        producers.computeIfAbsent(
            config,
            key -> new KafkaProducer<>(key, new StringSerializer(), new StringSerializer()));
    Future<RecordMetadata> answer =
        producer.send(new ProducerRecord<>(Cluster.PARTITION.topic(), value));
    waiting.put(value, answer);
    return answer;
  }

  boolean isAnsweredWithin(Duration limit, String value) throws Exception {
    return Await.within(limit, waiting.get(value)::isDone);
  }

  /** Waits for the produce response for a record, and returns whether it was acknowledged. */
  boolean awaitAnswer(String value) throws Exception {
    Future<RecordMetadata> answer = waiting.remove(value);
    Await.until("the produce response for '" + value + "'", answer::isDone);
    try {
      long offset = answer.get().offset();
      testimony.acknowledged(offset, value);
      Narrator.say("'%s' is acknowledged at offset %d (acks=all).", value, offset);
      return true;
    } catch (ExecutionException e) {
      testimony.refused(value);
      Narrator.say("'%s' is rejected: %s.", value, e.getCause().getClass().getSimpleName());
      return false;
    }
  }

  /** Reads from the start of the log to the high watermark with a new consumer. */
  SortedMap<Long, String> read(Node leader) throws Exception {
    SortedMap<Long, String> log = new TreeMap<>();
    try (KafkaConsumer<String, String> consumer = consumerAt(leader)) {
      consumer.assign(List.of(Cluster.PARTITION));
      consumer.seekToBeginning(List.of(Cluster.PARTITION));
      Await.until(
          "a consumer to read all records from " + leader,
          () -> {
            consumer
                .poll(Duration.ofMillis(100))
                .forEach(record -> log.put(record.offset(), record.value()));
            // Ask for the lag only after the first record, because an earlier call would send an
            // extra request. The partition always has at least one record here.
            return !log.isEmpty() && consumer.currentLag(Cluster.PARTITION).orElse(1) == 0;
          });
    }
    log.forEach(testimony::read);
    Narrator.say("A consumer reads from %s: %s.", leader, log);
    return log;
  }

  /**
   * Checks whether a consumer can read a pending record, and if so waits for the produce response.
   */
  void lookFor(Node leader, String value) throws Exception {
    if (read(leader).containsValue(value)) {
      awaitAnswer(value);
    } else {
      Narrator.say("'%s' is not committed.", value);
    }
  }

  /** Notes that the records below an offset may be absent from now on. */
  void allowDeletedBefore(long offset) {
    testimony.deletedBefore(offset);
  }

  /** Compares the new leader's log with every record that was acknowledged or read. */
  Verdict judge(Node leader) throws Exception {
    for (String value : List.copyOf(waiting.keySet())) {
      awaitAnswer(value);
    }
    // Commit one more record, so that a lagging high watermark cannot hide the earlier records.
    write(leader, "later");
    return testimony.judge(read(leader));
  }

  /** Returns whether the broker {@code asked} reports the replica as offline to clients. */
  static boolean isOffline(Node replica, Node asked) {
    try (KafkaConsumer<String, String> consumer = consumerAt(asked)) {
      PartitionInfo partition = consumer.partitionsFor(Cluster.PARTITION.topic()).get(0);
      return Stream.of(partition.offlineReplicas()).anyMatch(node -> node.id() == replica.id());
    }
  }

  private static KafkaConsumer<String, String> consumerAt(Node broker) {
    return new KafkaConsumer<>(
        Map.of("bootstrap.servers", broker.address()),
        new StringDeserializer(),
        new StringDeserializer());
  }
}
