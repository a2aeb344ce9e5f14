package klog.replay;

import java.util.HashSet;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.Consumer;
import kafka.server.BlockingSend;
import kafka.server.FailedPartitions;
import kafka.server.KafkaConfig;
import kafka.server.RemoteLeaderEndPoint;
import kafka.server.ReplicaFetcherThread;
import kafka.server.ReplicaManager;
import org.apache.kafka.clients.ClientResponse;
import org.apache.kafka.clients.FetchSessionHandler;
import org.apache.kafka.common.errors.DisconnectException;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.utils.internals.LogContext;
import org.apache.kafka.controller.SteppedController;
import org.apache.kafka.server.PartitionFetchState;
import org.apache.kafka.server.network.BrokerEndPoint;
import org.apache.kafka.server.quota.ReplicationQuotaManager;
import scala.Option;

/**
 * Kafka's ReplicaFetcherThread for one leader, run round by round.
 *
 * <p>A round is one call of {@code doWork}, which blocks until its response arrives. Each round
 * therefore has its own thread, which never runs concurrently with the thread that executes the
 * steps.
 */
final class Fetcher implements BlockingSend {
  private static final ExecutorService THREADS = Executors.newCachedThreadPool();

  private static final class Round {
    final CompletableFuture<AbstractRequest> asked = new CompletableFuture<>();
    final CompletableFuture<Optional<Wire.Reply>> answered = new CompletableFuture<>();
  }

  final ReplicaFetcherThread thread;
  private final int follower;
  private final BrokerEndPoint leader;
  private final Wire wire;

  /**
   * The leader epochs in which a round awaits its response. A round of an older epoch does not
   * block a round of a newer epoch.
   */
  private final Set<Integer> waiting = new HashSet<>();

  private volatile Round running;

  Fetcher(
      ReplicaManager replicas,
      BrokerEndPoint leader,
      FailedPartitions failed,
      ReplicationQuotaManager quota,
      Wire wire) {
    this.leader = leader;
    this.wire = wire;
    KafkaConfig config = replicas.config();
    follower = config.nodeId();
    RemoteLeaderEndPoint endPoint =
        new RemoteLeaderEndPoint(
            "",
            this,
            new FetchSessionHandler(new LogContext(), leader.id()),
            config,
            replicas,
            quota,
            replicas.metadataCache()::metadataVersion,
            replicas.brokerEpochSupplier());
    thread =
        new ReplicaFetcherThread("fetcher", endPoint, config, failed, replicas, quota, "") {
          @Override
          public void start() {}
        };
  }

  /** Begins a round, if the fetcher has the partition and no round of its epoch is waiting. */
  void ask() {
    Option<PartitionFetchState> state =
        thread.fetchState(SteppedController.PARTITION.topicPartition());
    if (state.isEmpty() || !waiting.add(state.get().currentLeaderEpoch())) {
      return;
    }
    Round round = new Round();
    running = round;
    CompletableFuture<Void> done = CompletableFuture.runAsync(thread::doWork, THREADS);
    CompletableFuture.anyOf(round.asked, done).join();
    Consumer<Optional<Wire.Reply>> finish =
        reply -> {
          running = round;
          round.answered.complete(reply);
          done.join();
          waiting.remove(state.get().currentLeaderEpoch());
        };
    if (round.asked.isDone()) {
      wire.send(new Wire.Exchange(follower, leader.id(), round.asked.join(), finish));
    } else {
      finish.accept(Optional.empty());
    }
  }

  @Override
  public ClientResponse sendRequest(AbstractRequest.Builder<? extends AbstractRequest> builder) {
    AbstractRequest request = builder.build();
    Round round = running;
    round.asked.complete(request);
    Wire.Reply reply = round.answered.join().orElseThrow(DisconnectException::new);
    if (request instanceof ListOffsetsRequest offsets) {
      long timestamp = offsets.topics().get(0).partitions().get(0).timestamp();
      return Wire.received(request, reply.offsets().get(timestamp));
    }
    return Wire.received(request, reply.response());
  }

  @Override
  public BrokerEndPoint brokerEndPoint() {
    return leader;
  }

  @Override
  public void initiateClose() {}

  @Override
  public void close() {}
}
