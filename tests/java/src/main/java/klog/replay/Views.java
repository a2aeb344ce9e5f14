package klog.replay;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.TreeSet;
import kafka.cluster.Partition;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.controller.SteppedController;
import org.apache.kafka.metadata.BrokerRegistration;
import org.apache.kafka.metadata.PartitionRegistration;
import org.apache.kafka.server.partition.PendingPartitionChange;
import org.apache.kafka.server.replica.Replica;
import org.apache.kafka.server.replica.ReplicaState;
import org.apache.kafka.storage.internals.log.LogSegment;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.jdk.javaapi.CollectionConverters;

/** Converts Kafka's state to the trace format (docs/traces.md). */
final class Views {
  private Views() {}

  /**
   * Returns a broker's state. If a clock is given, the state also shows whether each follower has
   * fetched and caught up within the lag limit.
   */
  static Map<String, Object> broker(Broker broker, Clock exact) throws Exception {
    Map<String, Object> view =
        object(
            "life", broker.life,
            "broker_epoch", broker.epoch,
            "hw_checkpoint", broker.disk.checkpointedHighWatermark());
    if (!broker.hasPartition()) {
      view.putAll(broker.disk.recovered());
      view.putAll(object("role", object("is", "none"), "partition_epoch", 0, "waiting", List.of()));
      if (!broker.isUp()) {
        view.put("hw", 0);
      }
      return view;
    }
    Partition partition = broker.partition();
    view.putAll(log(partition.localLogOrException()));
    view.put("role", partition.isLeader() ? leader(broker, exact) : follower(partition));
    view.put("partition_epoch", partition.getPartitionEpoch());
    view.put("waiting", broker.purgatory.waiting());
    view.put("flushing", broker.flush);
    broker
        .channel
        .onWire()
        .map(Messages::proposal)
        .ifPresent(it -> view.put("proposed_at", List.of(it.leaderEpoch(), it.partitionEpoch())));
    return view;
  }

  static Map<String, Object> log(UnifiedLog log) {
    List<List<Long>> epochs =
        log.leaderEpochCache().epochEntries().stream()
            .map(entry -> List.of((long) entry.epoch(), entry.startOffset()))
            .toList();
    return object(
        "log", records(log),
        "log_start", log.logStartOffset(),
        "epochs", epochs,
        "hw", log.highWatermark());
  }

  /** Returns the leader epoch and value at each offset, with zeros below the log start. */
  static List<List<Integer>> records(UnifiedLog log) {
    List<List<Integer>> records =
        new ArrayList<>(Collections.nCopies((int) log.logEndOffset(), List.of(0, 0)));
    for (LogSegment segment : log.logSegments()) {
      for (RecordBatch batch : segment.log().batches()) {
        if (batch.baseOffset() >= log.logStartOffset()) {
          records.set((int) batch.baseOffset(), record(batch));
        }
      }
    }
    return records;
  }

  static List<Integer> record(RecordBatch batch) {
    return List.of(
        batch.partitionLeaderEpoch(), Byte.toUnsignedInt(batch.iterator().next().value().get()));
  }

  private static Map<String, Object> follower(Partition partition) {
    return object(
        "is", "follower",
        "epoch", partition.getLeaderEpoch(),
        "leader", known((Integer) partition.leaderReplicaIdOpt().get()));
  }

  private static Map<String, Object> leader(Broker broker, Clock exact) {
    Partition partition = broker.partition();
    Map<String, Object> pending = null;
    if (partition.partitionState() instanceof PendingPartitionChange change) {
      pending =
          object(
              "isr",
              Messages.members(change.sentLeaderAndIsr().isrWithBrokerEpoch()),
              "outcome",
              broker.channel.awaitsAnswer() ? "open" : "unknown");
    }
    List<Map<String, Object>> followers =
        CollectionConverters.asJavaCollection(partition.remoteReplicas()).stream()
            .sorted(Comparator.comparing(Replica::brokerId))
            .map(replica -> progress(replica, exact))
            .toList();
    return object(
        "is",
        "leader",
        "epoch",
        partition.getLeaderEpoch(),
        "epoch_start",
        partition.leaderEpochStartOffsetOpt().get(),
        "isr",
        new TreeSet<>(partition.partitionState().isr()),
        "pending",
        pending,
        "followers",
        followers,
        "min_isr",
        partition.localLogOrException().config().minInSyncReplicas,
        "known",
        registrations(broker.image().cluster().brokers()));
  }

  private static Map<String, Object> progress(Replica replica, Clock exact) {
    ReplicaState state = replica.stateSnapshot();
    Map<String, Object> heard = null;
    if (exact != null) {
      boolean fetched = exact.isRecent(state.lastFetchTimeMs());
      heard =
          object(
              "caught_up",
              exact.isRecent(state.lastCaughtUpTimeMs()),
              "previous",
              fetched ? state.lastFetchLeaderLogEndOffset() : null);
    }
    return object(
        "broker", replica.brokerId(),
        "leo", known(state.logEndOffset()),
        "broker_epoch", state.brokerEpoch().orElse(null),
        "heard", heard);
  }

  static Map<String, Object> controller(SteppedController active, SteppedController deposed) {
    return object(
        "image", image(active),
        "last_broker_epoch", active.lastBrokerEpoch(),
        "old", deposed == null ? null : image(deposed));
  }

  private static Map<String, Object> image(SteppedController controller) {
    PartitionRegistration partition = controller.partition();
    return object(
        "leader", known(partition.leader),
        "leader_epoch", partition.leaderEpoch,
        "partition_epoch", partition.partitionEpoch,
        "isr", Arrays.stream(partition.isr).sorted().toArray(),
        "elr", Arrays.stream(partition.elr).sorted().toArray(),
        "last_leader", partition.lastKnownElr.length == 0 ? null : partition.lastKnownElr[0],
        "min_isr", controller.minIsr(),
        "brokers", registrations(controller.brokers()));
  }

  private static List<Map<String, Object>> registrations(Map<Integer, BrokerRegistration> brokers) {
    return new TreeMap<>(brokers)
        .values().stream()
            .map(broker -> object("epoch", broker.epoch(), "state", session(broker)))
            .toList();
  }

  private static String session(BrokerRegistration broker) {
    if (broker.fenced()) {
      return "fenced";
    }
    return broker.inControlledShutdown() ? "shutting-down" : "active";
  }

  /** Converts Kafka's -1 to the null of a trace. */
  static Long known(long number) {
    return number < 0 ? null : number;
  }

  /** Builds an object from alternating names and values. */
  static Map<String, Object> object(Object... fields) {
    Map<String, Object> object = new LinkedHashMap<>();
    for (int i = 0; i < fields.length; i += 2) {
      object.put((String) fields[i], fields[i + 1]);
    }
    return object;
  }
}
