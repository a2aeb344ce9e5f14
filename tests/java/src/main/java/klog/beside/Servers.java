package klog.beside;

import java.io.IOException;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import klog.lose.Janitor;
import klog.lose.Node;
import klog.lose.Wire;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.Uuid;

/** Configures, starts and stops the Kafka processes of one test. */
final class Servers {
  /** Overrides of Kafka's defaults that save memory and time without changing any format. */
  private static final Map<String, Object> QUICK =
      Map.of(
          "log.cleaner.dedupe.buffer.size", 2 << 20,
          "log.cleaner.backoff.ms", 100,
          "broker.heartbeat.interval.ms", 200,
          "offsets.topic.num.partitions", 1,
          "offsets.topic.replication.factor", 1,
          "transaction.state.log.num.partitions", 1,
          "transaction.state.log.replication.factor", 1,
          "transaction.state.log.min.isr", 1,
          "auto.create.topics.enable", false);

  final String clusterId = Uuid.randomUuid().toString();
  private final Janitor janitor;
  private final Wire wire = new Wire();

  Servers(Path folder) throws IOException {
    janitor = new Janitor(Optional.of(folder));
  }

  /**
   * Returns a node with formatted storage. Without a given controller, the node is its own
   * controller.
   */
  Node fresh(int id, Optional<Node> controller, Map<String, ?> settings) throws Exception {
    Node node = configured(id, controller, settings);
    node.format(clusterId);
    return node;
  }

  Node configured(int id, Optional<Node> controller, Map<String, ?> settings) throws Exception {
    Node node = new Node(id, janitor, wire);
    Map<String, Object> all = new HashMap<>(QUICK);
    all.putAll(settings);
    node.configure(controller.orElse(node), all);
    return node;
  }

  static void start(Node... nodes) throws Exception {
    for (Node node : nodes) {
      node.start();
    }
    for (Node node : nodes) {
      node.awaitLog("start", "Kafka Server started");
    }
  }

  static void stop(Node node) throws Exception {
    node.signal("TERM");
    node.awaitExit();
  }

  static void kill(Node node) throws Exception {
    node.signal("KILL");
    node.awaitExit();
  }

  static Admin admin(Node broker) {
    return Admin.create(Map.of("bootstrap.servers", broker.address()));
  }
}
