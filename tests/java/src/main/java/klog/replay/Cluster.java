package klog.replay;

import com.fasterxml.jackson.databind.JsonNode;
import com.yammer.metrics.core.MetricsRegistry;
import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.kafka.common.config.TopicConfig;
import org.apache.kafka.common.errors.DuplicateBrokerRegistrationException;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.AlterPartitionRequest;
import org.apache.kafka.common.requests.FetchRequest;
import org.apache.kafka.controller.SteppedController;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** Executes each kind of step on the brokers, the controller and the network. */
final class Cluster {
  private final Clock clock = new Clock();
  private final Wire wire = new Wire();
  private final Producer producer = new Producer();
  private final Path folder;
  private final boolean clockIsExact;
  private final Map<Integer, Broker> brokers = new TreeMap<>();
  private SteppedController controller;

  /** The previous controller, until it learns that it was replaced. */
  private SteppedController deposed;

  Cluster(JsonNode script, Path folder) throws Exception {
    this.folder = folder;
    clockIsExact = script.get("clock").asText().equals("exact");
    int size = script.get("brokers").asInt();
    controller = SteppedController.format(clock, script.get("elr").asText().equals("on"));
    for (int id = 1; id <= size; id++) {
      start(id, Disk.empty(folder));
      controller.heartbeat(id);
    }
    controller.createTopic(
        List.copyOf(brokers.keySet()),
        script.get("min_isr").asInt(),
        script.get("unclean").asText().equals("allowed"));
    for (Broker broker : brokers.values()) {
      broker.publish(controller.log());
      broker.applyMetadata(1);
    }
    settle();
  }

  void take(JsonNode step) throws Exception {
    if (!clockIsExact) {
      clock.jump();
    }
    JsonNode action = step.get("action");
    act(action);
    if (step.hasNonNull("idle")) {
      wire.take(action.path("to").asInt(), step.get("idle").asInt(), Wire.Kind.ANSWER).read();
    }
    for (JsonNode id : step.get("published_to")) {
      running(id.asInt()).publish(controller.log());
    }
    settle();
    for (JsonNode message : step.get("discarded")) {
      wire.discard(message).ifPresent(this::drain);
    }
    settle();
  }

  private void act(JsonNode action) throws Exception {
    String kind = action.get("kind").asText();
    int id = action.path("broker").asInt();
    int from = action.path("from").asInt();
    int to = action.path("to").asInt();
    boolean isBroken = action.path("connection").asText().equals("broken");
    Wire.Kind request = isBroken ? Wire.Kind.ORPHANED_REQUEST : Wire.Kind.REQUEST;
    switch (kind) {
      case "produce" -> producer.produce(running(id), action.get("acks").asText());
      case "verdict" -> running(id).purgatory.release();
      case "time-out" -> running(id).purgatory.expire();
      case "deliver-fetch", "deliver-alter-partition" -> {
        Wire.Exchange exchange = wire.take(from, to, request);
        wire.answer(exchange, serve(exchange));
      }
      case "deliver-fetch-answer", "deliver-alter-partition-answer" ->
          wire.take(from, to, Wire.Kind.ANSWER).read();
      case "truncate" -> throw new Refused("Kafka's fetcher truncates as it reads the response");
      case "complete-reassignment" -> throw new Refused("Kafka does not wait for a flush");
      case "force-election" -> throw new Refused("Kafka has no election among reported logs");
      case "elect-by-logs" -> throw new Refused("Kafka does not compare logs to elect a leader");
      case "reset" -> wire.reset(action.get("one").asInt(), action.get("other").asInt());
      case "resend" -> running(id).channel.resend();
      case "apply-metadata" -> running(id).applyMetadata(action.get("records").asInt());
      case "lag-check", "tick" -> running(id).tasks.run("isr-expiration");
      case "clock-jump" -> clock.jump();
      case "clock-setback" -> clock.setBack();
      case "checkpoint" -> running(id).tasks.run("highwatermark-checkpoint");
      case "flush" -> running(id).flush();
      case "delete-records" -> running(id).deleteRecords(to);
      case "crash" -> disconnect(running(id)).crash();
      case "power-loss" -> disconnect(brokers.get(id)).losePower(action.get("keep").asInt());
      case "stop" -> disconnect(running(id)).stop();
      case "restart" -> start(id, brokers.get(id).remains());
      case "fence", "fence-running" -> controller.expireSession(id);
      case "unfence" -> controller.heartbeat(id);
      case "shut-down" -> controller.beginShutdown(id);
      case "move" -> controller.elect(to);
      case "change-min-isr" -> controller.configure(TopicConfig.MIN_IN_SYNC_REPLICAS_CONFIG, to);
      case "controller-failover" -> {
        deposed = controller;
        controller = deposed.successor();
      }
      case "ask-old-controller" -> askDeposed(wire.take(from, Wire.CONTROLLER, request));
      case "step-down" -> deposed = null;
      default -> throw new IllegalArgumentException("unknown step " + kind);
    }
  }

  /**
   * Starts a broker, and registers it with the epoch from its clean shutdown marker. Does nothing
   * if the controller rejects the registration because the old session has not expired.
   */
  private void start(int id, Disk disk) throws IOException {
    try {
      long epoch = controller.register(id, disk.marker());
      brokers.put(id, new Broker(id, epoch, disk, clock, wire));
    } catch (DuplicateBrokerRegistrationException e) {
      // Leave the broker down. A real broker would only keep retrying the registration.
    }
  }

  private Broker running(int id) {
    if (id == Wire.CONTROLLER) {
      throw new Refused("the controller does not elect by logs");
    }
    if (!isUp(id)) {
      throw new Refused("b" + id + " is not running");
    }
    return brokers.get(id);
  }

  private boolean isUp(int node) {
    return node == Wire.CONTROLLER || brokers.containsKey(node) && brokers.get(node).isUp();
  }

  private Broker disconnect(Broker broker) {
    wire.cutOff(broker.id, this::isUp);
    return broker;
  }

  private Wire.Reply serve(Wire.Exchange exchange) {
    if (exchange.request instanceof AlterPartitionRequest proposal) {
      return new Wire.Reply(controller.alterPartition(proposal));
    }
    return FetchApi.serve(running(exchange.server).replicas, (FetchRequest) exchange.request);
  }

  /**
   * Sends a request to the deposed controller. If the request makes that controller write a record,
   * the controller resigns, because the quorum would reject the record.
   */
  private void askDeposed(Wire.Exchange exchange) {
    if (deposed == null) {
      throw new Refused("there is no deposed controller");
    }
    int committed = deposed.log().size();
    AbstractResponse response = deposed.alterPartition((AlterPartitionRequest) exchange.request);
    if (deposed.log().size() > committed) {
      deposed = null;
      response = exchange.request.getErrorResponse(Errors.NOT_CONTROLLER.exception());
    }
    wire.answer(exchange, new Wire.Reply(response));
  }

  /**
   * Delivers a message that the model discards, and its response. The model assumes that they have
   * no effect, so any effect in Kafka shows up as a difference.
   */
  private void drain(Wire.Exchange exchange) {
    if (exchange.reply == null && isUp(exchange.server)) {
      exchange.reply = serve(exchange);
    }
    exchange.read();
  }

  /** Runs every thread until it waits for a message. */
  private void settle() {
    for (Broker broker : brokers.values()) {
      if (broker.isUp()) {
        broker.settle();
        broker.takeOutdatedProposal().ifPresent(this::drain);
      }
    }
  }

  /**
   * Returns the state of every node, and the messages and produce responses since the last call.
   */
  Map<String, Object> observe() throws Exception {
    List<Map<String, Object>> views = new ArrayList<>();
    for (Broker broker : brokers.values()) {
      views.add(Views.broker(broker, clockIsExact ? clock : null));
    }
    return Views.object(
        "brokers", views,
        "controller", Views.controller(controller, deposed),
        "sent", wire.takeSent(),
        "discarded", wire.takeDiscarded(),
        "answers", producer.takeAnswers());
  }

  void close() throws Exception {
    for (Broker broker : brokers.values()) {
      if (broker.isUp()) {
        disconnect(broker).close();
      }
    }
    Disk.remove(folder);
    // Kafka's gauges are global, and some outlive a shutdown: they would keep every broker alive.
    MetricsRegistry gauges = KafkaYammerMetrics.defaultRegistry();
    List.copyOf(gauges.allMetrics().keySet()).forEach(gauges::removeMetric);
  }
}
