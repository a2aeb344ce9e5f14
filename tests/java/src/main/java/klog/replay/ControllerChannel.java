package klog.replay;

import java.util.Optional;
import org.apache.kafka.clients.ClientResponse;
import org.apache.kafka.clients.NodeApiVersions;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AlterPartitionRequest;
import org.apache.kafka.common.requests.AlterPartitionResponse;
import org.apache.kafka.server.common.ControllerRequestCompletionHandler;
import org.apache.kafka.server.common.NodeToControllerChannelManager;

/**
 * A broker's connection to the controller. Like Kafka's NodeToControllerRequestThread it keeps a
 * request whose connection broke, or that got NOT_CONTROLLER, without notifying the sender.
 */
final class ControllerChannel implements NodeToControllerChannelManager {
  private final int broker;
  private final Wire wire;
  private final Tasks tasks;
  private ControllerRequestCompletionHandler sender;
  private boolean isOnWire;
  private boolean isRetry;

  /** The pending request. Kafka's AlterPartitionManager has at most one. */
  private AlterPartitionRequest request;

  ControllerChannel(int broker, Wire wire, Tasks tasks) {
    this.tasks = tasks;
    this.broker = broker;
    this.wire = wire;
  }

  @Override
  public void sendRequest(
      AbstractRequest.Builder<? extends AbstractRequest> builder,
      ControllerRequestCompletionHandler handler) {
    request = (AlterPartitionRequest) builder.build();
    sender = handler;
    if (!isRetry) {
      wire.send(attempt());
    }
  }

  void resend() {
    if (request == null || isOnWire) {
      throw new Refused("b" + broker + " has no proposal to send again");
    }
    wire.send(attempt());
  }

  /**
   * Returns a retry of the pending request, if that request is not in flight and has an older
   * partition epoch than the given one.
   */
  Optional<Wire.Exchange> takeOlderThan(int partitionEpoch) {
    if (request == null
        || isOnWire
        || Messages.proposal(request).partitionEpoch() >= partitionEpoch) {
      return Optional.empty();
    }
    return Optional.of(attempt());
  }

  private Wire.Exchange attempt() {
    isOnWire = true;
    return new Wire.Exchange(broker, Wire.CONTROLLER, request, this::read);
  }

  private void read(Optional<Wire.Reply> reply) {
    isOnWire = false;
    if (reply.isPresent()
        && !reply.get().response().errorCounts().containsKey(Errors.NOT_CONTROLLER)) {
      ClientResponse response = Wire.received(request, reply.get().response());
      request = null;
      sender.onComplete(response);
      // After a top-level error, Kafka rebuilds the request in a scheduled task. The rebuilt
      // request waits for a `resend` step.
      if (((AlterPartitionResponse) response.responseBody()).data().errorCode() != 0) {
        isRetry = true;
        tasks.run("send-alter-partition");
        isRetry = false;
      }
    }
  }

  boolean awaitsAnswer() {
    return request != null;
  }

  Optional<AlterPartitionRequest> onWire() {
    return isOnWire ? Optional.of(request) : Optional.empty();
  }

  @Override
  public Optional<NodeApiVersions> controllerApiVersions() {
    return Optional.empty();
  }

  @Override
  public long getTimeoutMs() {
    return Long.MAX_VALUE;
  }

  @Override
  public void start() {}

  @Override
  public void shutdown() {}
}
