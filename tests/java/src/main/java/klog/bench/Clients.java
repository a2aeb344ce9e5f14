package klog.bench;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import klog.lose.Await;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartitionInfo;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The parts of the benchmark that need Kafka's Java client, because its tools cannot do them. */
record Clients(Brokers brokers) {
  /** Returns a producer with no linger and short back-offs, so that timings reflect the brokers. */
  Producer<byte[], byte[]> eagerProducer(int reconnectMs) {
    Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", brokers.servers()));
    settings.putAll(Map.of("acks", "all", "linger.ms", 0));
    settings.putAll(Map.of("request.timeout.ms", 500, "max.block.ms", 180_000));
    settings.putAll(Map.of("retry.backoff.ms", 20, "retry.backoff.max.ms", 20));
    settings.put("reconnect.backoff.ms", reconnectMs);
    settings.put("reconnect.backoff.max.ms", reconnectMs);
    return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
  }

  /** Returns a producer with no linger and the default timeouts, so that it waits out a stall. */
  Producer<byte[], byte[]> patientProducer() {
    Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", brokers.servers()));
    settings.putAll(Map.of("acks", "all", "enable.idempotence", true, "linger.ms", 0));
    return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
  }

  /** Returns a producer whose buffer has room for a batch of each of many partitions. */
  Producer<byte[], byte[]> scatteringProducer() {
    Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", brokers.servers()));
    settings.putAll(Map.of("batch.size", 1024, "delivery.timeout.ms", 600_000));
    return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
  }

  Producer<byte[], byte[]> bulkProducer() {
    Map<String, Object> settings =
        Map.of(
            "bootstrap.servers",
            brokers.servers(),
            "batch.size",
            65_536,
            "delivery.timeout.ms",
            600_000,
            "max.block.ms",
            600_000);
    return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
  }

  /** Returns a consumer with short back-offs. */
  Consumer<String, String> consumer() {
    Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", brokers.servers()));
    settings.putAll(Map.of("retry.backoff.ms", 50, "retry.backoff.max.ms", 200));
    settings.putAll(Map.of("reconnect.backoff.ms", 20, "reconnect.backoff.max.ms", 20));
    settings.putAll(Map.of("default.api.timeout.ms", 600_000, "allow.auto.create.topics", false));
    settings.putAll(Map.of("auto.offset.reset", "earliest", "fetch.max.wait.ms", 10));
    return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
  }

  Admin admin() {
    return Admin.create(Map.of("bootstrap.servers", brokers.servers(), "request.timeout.ms", 5000));
  }

  /** Creates a topic, waits for full ISRs, and writes one record to each partition. */
  void create(NewTopic topic) throws Exception {
    try (Admin admin = admin();
        var producer = eagerProducer(20)) {
      admin.createTopics(List.of(topic)).all().get();
      awaitInSync(topic.name());
      for (var it : producer.partitionsFor(topic.name())) {
        producer.send(new ProducerRecord<>(topic.name(), it.partition(), null, new byte[1]));
      }
    }
  }

  void delete(String topic) throws Exception {
    try (Admin admin = admin()) {
      admin.deleteTopics(List.of(topic)).all().get();
    }
  }

  /** Returns the partitions, once each of them has three replicas in sync. */
  List<TopicPartitionInfo> awaitInSync(String topic) throws Exception {
    List<TopicPartitionInfo> partitions = new ArrayList<>();
    try (Admin admin = admin()) {
      Await.until(
          "all replicas of " + topic + " to be in sync",
          () -> {
            try {
              var found = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic);
              return found.partitions().stream().allMatch(it -> it.isr().size() == 3)
                  && partitions.addAll(found.partitions());
            } catch (ExecutionException e) {
              if (e.getCause() instanceof RetriableException) {
                return false;
              }
              throw e;
            }
          });
    }
    return partitions;
  }

  int activeController() throws Exception {
    if (!brokers.name.equals("Kafka")) {
      return brokers.lastToLog("is the active controller");
    }
    try (Admin admin = admin()) {
      return admin.describeMetadataQuorum().quorumInfo().get().leaderId();
    }
  }

  /** Sends records one at a time, and returns their sorted latencies in milliseconds. */
  double[] roundTrips(String topic, int count, int bytes) throws Exception {
    double[] times = new double[count];
    try (var producer = eagerProducer(20)) {
      // The extra records at the start open the connections, and are not measured.
      for (int i = -count / 10; i < count; i++) {
        long start = System.nanoTime();
        producer.send(new ProducerRecord<>(topic, new byte[bytes])).get();
        times[Math.max(i, 0)] = (System.nanoTime() - start) / 1e6;
      }
    }
    Arrays.sort(times);
    return times;
  }
}
