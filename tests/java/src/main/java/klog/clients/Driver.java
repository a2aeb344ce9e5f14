package klog.clients;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.security.scram.ScramLoginModule;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Responds to the requests that {@code impl/tests/clients/driver.rs} describes. */
public final class Driver {
  private static final ObjectMapper JSON = new ObjectMapper();

  private final String servers;
  private final Admin admin;
  private final Map<String, Producer<String, String>> producers = new HashMap<>();
  private Consumer<String, String> consumer;

  private Driver(String servers) {
    this.servers = servers;
    admin = Admin.create(with(Map.of()));
  }

  /** The argument is the list of bootstrap servers. */
  public static void main(String[] arguments) {
    PrintStream answers = new PrintStream(System.out, true, UTF_8);
    try (BufferedReader in = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
      Driver driver = new Driver(arguments[0]);
      for (String line = in.readLine(); line != null; line = in.readLine()) {
        Object answer = driver.answer(JSON.readTree(line));
        answers.println(JSON.writeValueAsString(Collections.singletonMap("answer", answer)));
      }
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  private Object answer(JsonNode request) throws Exception {
    String topic = request.path(1).asText();
    String first = request.path(2).asText();
    String second = request.path(3).asText();
    ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
    return switch (request.get(0).asText()) {
      case "create" -> {
        NewTopic created = new NewTopic(topic, 3, (short) 3).configs(Map.of(first, second));
        yield admin.createTopics(List.of(created)).all().get();
      }
      case "delete" -> admin.deleteTopics(List.of(topic)).all().get();
      case "topics" -> admin.listTopics().names().get();
      case "describe" ->
          admin
              .describeTopics(List.of(topic))
              .allTopicNames()
              .get()
              .get(topic)
              .partitions()
              .stream()
              .map(it -> List.of(it.leader() == null ? -1 : it.leader().id(), it.isr().size()))
              .toList();
      case "alter" -> {
        var set = new AlterConfigOp(new ConfigEntry(first, second), AlterConfigOp.OpType.SET);
        yield admin.incrementalAlterConfigs(Map.of(resource, List.of(set))).all().get();
      }
      case "setting" ->
          admin.describeConfigs(List.of(resource)).all().get().get(resource).get(first).value();
      case "produce" -> produce(topic, first, request.get(3));
      case "consume" -> consume(topic, request.get(2).asInt());
      case "tool" -> Tool.run(topic, "--bootstrap-server " + servers + " " + first, second);
      default -> throw new IllegalArgumentException("unknown request " + request);
    };
  }

  private List<Long> produce(String topic, String codec, JsonNode records) throws Exception {
    Map<String, ?> settings = Map.of("compression.type", codec);
    var producer = producers.computeIfAbsent(codec, unused -> producer(settings));
    List<Future<RecordMetadata>> sent = new ArrayList<>();
    for (JsonNode it : records) {
      var record =
          new ProducerRecord<>(
              topic, it.get("partition").asInt(), it.get("key").asText(), it.get("value").asText());
      for (JsonNode header : it.get("headers")) {
        record.headers().add(header.get(0).asText(), header.get(1).asText().getBytes(UTF_8));
      }
      sent.add(producer.send(record));
    }
    List<Long> offsets = new ArrayList<>();
    for (Future<RecordMetadata> it : sent) {
      offsets.add(it.get().offset());
    }
    return offsets;
  }

  private List<Object> consume(String topic, int count) {
    if (consumer == null) {
      consumer = consumer(Map.of("group.id", topic, "auto.offset.reset", "earliest"));
      consumer.subscribe(List.of(topic));
    }
    List<Object> read = new ArrayList<>();
    while (read.size() < count) {
      consumer.poll(Duration.ofSeconds(1)).forEach(it -> read.add(described(it)));
    }
    consumer.commitSync();
    return read;
  }

  private static Object described(ConsumerRecord<String, String> it) {
    List<Object> headers = new ArrayList<>();
    it.headers().forEach(one -> headers.add(List.of(one.key(), new String(one.value(), UTF_8))));
    return List.of(
        it.offset(),
        Map.of(
            "partition", it.partition(), "key", it.key(), "value", it.value(), "headers", headers));
  }

  private Producer<String, String> producer(Map<String, ?> settings) {
    return new KafkaProducer<>(with(settings), new StringSerializer(), new StringSerializer());
  }

  private Consumer<String, String> consumer(Map<String, ?> settings) {
    return new KafkaConsumer<>(with(settings), new StringDeserializer(), new StringDeserializer());
  }

  private Map<String, Object> with(Map<String, ?> settings) {
    Map<String, Object> all = new HashMap<>(settings);
    all.put("bootstrap.servers", servers);
    String authority = System.getenv("KLOG_CA");
    if (authority != null) {
      all.put("security.protocol", "SASL_SSL");
      all.put("ssl.truststore.type", "PEM");
      all.put("ssl.truststore.location", authority);
      all.put("sasl.mechanism", "SCRAM-SHA-512");
      all.put(
          "sasl.jaas.config",
          ScramLoginModule.class.getName() + " required username=app password=\"app secret\";");
    }
    return all;
  }
}
