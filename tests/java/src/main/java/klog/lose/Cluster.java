package klog.lose;

import java.io.IOException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Predicate;
import java.util.regex.MatchResult;
import java.util.stream.Stream;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;

/** One controller and its brokers, and the failures that a story can inject. */
final class Cluster {
  static final TopicPartition PARTITION = new TopicPartition("t", 0);

  private static final Gap.Setting SMALL_CLEANER =
      new Gap.Setting("log.cleaner.dedupe.buffer.size", 2 << 20, "to fit a small heap");

  private final Wire wire = new Wire();
  private final Node controller;
  private final List<Node> brokers = new ArrayList<>();
  private final List<Gap.Setting> settings = new ArrayList<>(List.of(SMALL_CLEANER));
  private final Map<Node, Double> pausedAt = new HashMap<>();

  Cluster(Janitor janitor, Gap.Plan plan) throws IOException {
    settings.addAll(plan.settings());
    controller = new Node(Node.CONTROLLER_ID, janitor, wire);
    for (int id = 1; id <= plan.brokers(); id++) {
      brokers.add(new Node(id, janitor, wire));
    }
  }

  Wire wire() {
    return wire;
  }

  Node controller() {
    return controller;
  }

  Node broker(int id) {
    return brokers.get(id - 1);
  }

  List<Node> brokers() {
    return List.copyOf(brokers);
  }

  void start() throws Exception {
    // The run detects progress by reading the nodes' log output, so without the logger every wait
    // would time out.
    if (Cluster.class.getResource("/org/slf4j/impl/SimpleLogger.class") == null) {
      throw new NoClassDefFoundError("slf4j-simple 1.7");
    }
    Narrator.say(
        "One controller and %d brokers start on loopback, each behind a relay. A relay changes no"
            + " message, and holds one back only where this output says so.",
        brokers.size());
    Narrator.say("Their JVMs are tuned for a quick start, and two classes log at level DEBUG.");
    for (Gap.Setting setting : settings) {
      Narrator.say(
          "Non-default setting: %s=%d, %s.", setting.name(), setting.value(), setting.reason());
    }
    String clusterId = Uuid.randomUuid().toString();
    List<Node> nodes = Stream.concat(Stream.of(controller), brokers.stream()).toList();
    Map<String, Integer> byName = new HashMap<>();
    settings.forEach(setting -> byName.put(setting.name(), setting.value()));
    for (Node node : nodes) {
      node.configure(controller, byName);
      node.format(clusterId);
      node.start();
    }
    String release = controller.awaitLog("start", "Kafka version: (\\S+)\\s").group(1);
    for (Node node : nodes) {
      node.awaitLog("start", "Kafka Server started");
    }
    Narrator.say("All nodes are up and running Apache Kafka %s.", release);
  }

  /** Pauses a broker's process, so that it learns nothing of what happens from now on. */
  void pause(Node broker) throws Exception {
    broker.signal("STOP");
    pausedAt.put(broker, Narrator.seconds());
    Narrator.say("%s is paused (SIGSTOP).", broker);
    // Wait for the broker's pending fetches to complete. Otherwise their responses would deliver
    // the next update into the paused broker's socket buffer.
    Predicate<Message> fetches = Message.replicaFetch(broker).or(Message.metadataFetch(broker));
    Await.until("the last fetches of " + broker + " to end", () -> !wire.owesAnswer(fetches));
  }

  void resume(Node broker) throws Exception {
    broker.signal("CONT");
    Narrator.say(
        "%s resumes (SIGCONT) after %.1f s.", broker, Narrator.seconds() - pausedAt.remove(broker));
  }

  /** Holds a follower's fetches, while the follower keeps running and keeps its session. */
  void holdFetches(Node follower) throws Exception {
    wire.holdRequests(Message.replicaFetch(follower)).awaitCaught("a fetch of " + follower);
    Narrator.say("The relay holds %s's fetches.", follower);
  }

  void shutDown(Node broker) throws Exception {
    broker.signal("TERM");
    Narrator.say("%s begins a controlled shutdown (SIGTERM).", broker);
  }

  /** Kills the leader, and drops all held messages. */
  void kill(Node leader) throws Exception {
    controller.skipLog();
    leader.signal("KILL");
    leader.awaitExit();
    wire.dropHeld();
    Narrator.say("%s is killed (SIGKILL), and its connections drop. Its files are intact.", leader);
  }

  void restart(Node broker) throws Exception {
    broker.start();
    Narrator.say("%s is restarted.", broker);
  }

  /** Waits until the controller has elected a leader, and that broker has taken over. */
  Node awaitNewLeader() throws Exception {
    MatchResult change =
        controller.awaitLog("elect a leader", "Replayed partition change .* leader=(\\d)");
    Node leader = broker(Integer.parseInt(change.group(1)));
    leader.awaitLog("lead", "Leader " + PARTITION + " .* starts at leader epoch");
    Narrator.say("The controller has elected %s.", leader);
    return leader;
  }
}
