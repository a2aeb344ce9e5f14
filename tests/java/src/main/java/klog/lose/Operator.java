package klog.lose;

import java.io.ByteArrayOutputStream;
import java.io.DataOutputStream;
import java.net.Socket;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.AlterConfigsOptions;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.FinalizedVersionRange;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.UpdateFeaturesOptions;
import org.apache.kafka.common.config.ConfigResource;

/** Runs admin operations on the cluster, and waits for the controller's decisions. */
final class Operator {
  private static final String TOPIC = Cluster.PARTITION.topic();
  private static final ConfigResource CONFIG = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
  private static final String MIN_ISR = "min.insync.replicas";
  private static final String ELR = "eligible.leader.replicas.version";
  private static final int ELECTION_TIMEOUT_MS = 30_000;

  private final Cluster cluster;
  private final Admin controller;

  Operator(Cluster cluster) {
    this.cluster = cluster;
    controller = Admin.create(Map.of("bootstrap.controllers", cluster.controller().address()));
  }

  /** Returns a new client, because an old one may remember a broker that has since been paused. */
  private static Admin adminAt(Node broker) {
    return Admin.create(Map.of("bootstrap.servers", broker.address()));
  }

  void createTopic(int minIsr) throws Exception {
    List<Integer> replicas = cluster.brokers().stream().map(Node::id).toList();
    NewTopic topic =
        new NewTopic(TOPIC, Map.of(0, replicas)).configs(Map.of(MIN_ISR, Integer.toString(minIsr)));
    try (Admin admin = adminAt(cluster.broker(1))) {
      Await.result("the topic to be created", admin.createTopics(List.of(topic)).all());
    }
    // This call also opens the connection to the controller. Connecting later would use up part of
    // a paused broker's session timeout.
    awaitCommit();
    cluster.broker(1).awaitLeading(0);
    Narrator.say(
        "A topic has one partition on %s, with %s=%d. b1 leads.",
        cluster.brokers(), MIN_ISR, minIsr);
  }

  /** Enables eligible leader replicas, unless this Kafka release enables them by default. */
  void requireElr() throws Exception {
    FinalizedVersionRange level =
        Await.result("the features", controller.describeFeatures().featureMetadata())
            .finalizedFeatures()
            .get(ELR);
    if (level != null && level.maxVersionLevel() > 0) {
      Narrator.say("Eligible leader replicas (ELR) are on by default in this release.");
      return;
    }
    FeatureUpdate on = new FeatureUpdate((short) 1, FeatureUpdate.UpgradeType.UPGRADE);
    Await.result(
        ELR + "=1", controller.updateFeatures(Map.of(ELR, on), new UpdateFeaturesOptions()).all());
    Narrator.say("An operator sets %s=1. The gap needs it, and it is off by default.", ELR);
  }

  /** Puts a broker first among the replicas, which moves neither data nor the leadership. */
  void prefer(Node broker) throws Exception {
    List<Integer> order =
        Stream.concat(Stream.of(broker), cluster.brokers().stream())
            .distinct()
            .map(Node::id)
            .toList();
    Optional<NewPartitionReassignment> target = Optional.of(new NewPartitionReassignment(order));
    try (Admin admin = adminAt(broker)) {
      Await.result(
          "the reassignment",
          admin.alterPartitionReassignments(Map.of(Cluster.PARTITION, target)).all());
    }
    Narrator.say("An operator makes %s the preferred leader. b1 still leads.", broker);
  }

  /**
   * Asks the controller for a preferred leader election. The request is written by hand because
   * {@link Admin#electLeaders} goes through a broker chosen at random, which may be the paused one.
   */
  void electPreferred() throws Exception {
    ByteArrayOutputStream frame = new ByteArrayOutputStream();
    DataOutputStream request = new DataOutputStream(frame);
    request.writeShort(Message.ELECT_LEADERS);
    request.writeShort(1); // version
    request.writeInt(0); // correlation id
    request.writeUTF("operator");
    request.writeByte(0); // election type: preferred
    request.writeInt(-1); // all partitions
    request.writeInt(ELECTION_TIMEOUT_MS);
    try (Socket socket = new Socket(Wire.HOST, cluster.controller().port())) {
      socket.setSoTimeout(ELECTION_TIMEOUT_MS);
      Link.writeFrame(socket, frame.toByteArray());
      Link.readFrame(socket);
    }
    Narrator.say("An operator runs a preferred leader election.");
  }

  void setMinIsr(int minIsr) throws Exception {
    alterMinIsr(minIsr, new AlterConfigsOptions());
    Narrator.say("An operator sets the topic's %s to %d.", MIN_ISR, minIsr);
  }

  /** Waits until a broker acts on the new min ISR. */
  void awaitMinIsr(Node broker, int minIsr) throws Exception {
    broker.awaitLog(
        "apply the new min ISR", "Updating topic " + TOPIC + " .*" + MIN_ISR + "\\W+" + minIsr);
    Narrator.say("%s applies the new min ISR.", broker);
  }

  void deleteBefore(Node leader, long offset) throws Exception {
    try (Admin admin = adminAt(leader)) {
      Await.result(
          "the deletion",
          admin
              .deleteRecords(Map.of(Cluster.PARTITION, RecordsToDelete.beforeOffset(offset)))
              .all());
    }
    Narrator.say("An operator deletes the records before offset %d.", offset);
  }

  /** Waits until the controller has committed a change of the ISR to these brokers. */
  void awaitIsr(Node... members) throws Exception {
    String ids =
        Stream.of(members)
            .map(member -> Integer.toString(member.id()))
            .collect(Collectors.joining());
    String inAnyOrder = "([" + ids + "](, )?){" + members.length + "}";
    cluster
        .controller()
        .awaitLog(
            "change the ISR to " + List.of(members),
            "Replayed partition change .* isr=\\[" + inAnyOrder + "\\]");
    awaitCommit();
    Narrator.say("At the controller the ISR is now %s.", List.of(members));
  }

  /** Waits until a broker's session has expired, and the leader sees that broker as fenced. */
  void awaitFenced(Node broker, Node leader) throws Exception {
    cluster.controller().awaitLog("fence " + broker, "Fencing broker " + broker.id() + " ");
    Await.until(leader + " to see " + broker + " fenced", () -> Clients.isOffline(broker, leader));
    Narrator.say("%s is fenced because its session expired, and %s knows.", broker, leader);
  }

  /** Waits until a broker has a session again, and the leader sees that broker as unfenced. */
  void awaitUnfenced(Node broker, Node leader) throws Exception {
    cluster
        .controller()
        .awaitLog("unfence " + broker, "broker " + broker.id() + " to unfence has been granted");
    Await.until(
        leader + " to see " + broker + " unfenced", () -> !Clients.isOffline(broker, leader));
    Narrator.say("%s is unfenced, and %s knows.", broker, leader);
  }

  /**
   * Waits until every change that the controller has logged is committed. The controller responds
   * to a write, even a validate-only write, only after all earlier writes are committed.
   */
  private void awaitCommit() throws Exception {
    alterMinIsr(1, new AlterConfigsOptions().validateOnly(true));
  }

  private void alterMinIsr(int minIsr, AlterConfigsOptions options) throws Exception {
    AlterConfigOp set =
        new AlterConfigOp(
            new ConfigEntry(MIN_ISR, Integer.toString(minIsr)), AlterConfigOp.OpType.SET);
    Await.result(
        "the controller to respond",
        controller.incrementalAlterConfigs(Map.of(CONFIG, List.of(set)), options).all());
  }
}
