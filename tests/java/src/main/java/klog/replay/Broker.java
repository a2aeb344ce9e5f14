package klog.replay;

import java.io.IOException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Queue;
import java.util.Set;
import kafka.cluster.Partition;
import kafka.server.KafkaConfig;
import kafka.server.ReplicaFetcherManager;
import kafka.server.ReplicaFetcherThread;
import kafka.server.ReplicaManager;
import kafka.server.TopicConfigHandler;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.controller.SteppedController;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.server.DelayedActionQueue;
import org.apache.kafka.server.common.DirectoryEventHandler;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.server.network.BrokerEndPoint;
import org.apache.kafka.server.partition.DefaultAlterPartitionManager;
import org.apache.kafka.server.quota.QuotaFactory;
import org.apache.kafka.server.quota.ReplicationQuotaManager;
import org.apache.kafka.storage.internals.log.LogDirFailureChannel;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;

/** One incarnation of a broker: Kafka's ReplicaManager, its LogManager and its disk. */
final class Broker {
  /** All brokers share the quota managers, because they start threads and no quota is set. */
  private static final QuotaFactory.QuotaManagers QUOTAS =
      QuotaFactory.instantiate(config(1), new Metrics(), Time.SYSTEM, "", "broker");

  /**
   * A flush in progress. {@code upto} is the log end offset when the flush began, and {@code uncut}
   * is that offset, lowered by any later truncation.
   */
  record Flush(long upto, long uncut) {}

  final int id;
  final long epoch;
  final Tasks tasks = new Tasks();
  final ControllerChannel channel;
  final Purgatory purgatory;
  final ReplicaManager replicas;
  private final List<Fetcher> fetchers = new ArrayList<>();
  private final KRaftMetadataCache cache;

  /** The prefixes of the metadata log that were published but not yet applied. */
  private final Queue<List<ApiMessage>> published = new ArrayDeque<>();

  private int applied;
  private long checkpointedStart;

  /** The broker's status, in the trace format. */
  String life = "up";

  Disk disk;
  Flush flush;

  Broker(int id, long epoch, Disk disk, Clock clock, Wire wire) throws IOException {
    this.id = id;
    this.epoch = epoch;
    this.disk = disk;
    cache = new KRaftMetadataCache(id, () -> KRaftVersion.LATEST_PRODUCTION);
    channel = new ControllerChannel(id, wire, tasks);
    purgatory = new Purgatory(id, this::partition);
    KafkaConfig config = config(id);
    replicas =
        new ReplicaManager(
            config,
            new Metrics(),
            clock,
            tasks,
            disk.open(cache, tasks, clock),
            Option.empty(),
            QUOTAS,
            cache,
            new LogDirFailureChannel(1),
            new DefaultAlterPartitionManager(channel, tasks, id, () -> epoch),
            Disk.STATS,
            Option.apply(purgatory),
            Purgatory.unused(),
            Purgatory.unused(),
            Purgatory.unused(),
            Purgatory.unused(),
            Purgatory.unused(),
            () -> epoch,
            Option.empty(),
            DirectoryEventHandler.NOOP,
            new DelayedActionQueue()) {
          @Override
          public ReplicaFetcherManager createReplicaFetcherManager(
              Metrics metrics, Time time, ReplicationQuotaManager quota) {
            return new ReplicaFetcherManager(
                config, this, metrics, time, quota, cache::metadataVersion, () -> epoch) {
              @Override
              public ReplicaFetcherThread createFetcherThread(int number, BrokerEndPoint leader) {
                Fetcher fetcher = new Fetcher(replicas, leader, failedPartitions(), quota, wire);
                fetchers.add(fetcher);
                return fetcher.thread;
              }
            };
          }
        };
  }

  /** Returns Kafka's defaults, without the fetch back-off. The voter's address is never used. */
  private static KafkaConfig config(int id) {
    return new KafkaConfig(
        Map.of(
            "process.roles", "broker",
            "node.id", String.valueOf(id),
            "controller.quorum.voters", "0@localhost:0",
            "controller.listener.names", "CONTROLLER",
            "replica.fetch.backoff.ms", "0"),
        false);
  }

  boolean isUp() {
    return life.equals("up");
  }

  /**
   * Returns whether the broker is up and has applied metadata. Only then does Kafka load its logs.
   */
  boolean hasPartition() {
    return isUp() && applied > 0;
  }

  Partition partition() {
    return replicas.getPartitionOrException(SteppedController.PARTITION.topicPartition());
  }

  MetadataImage image() {
    return cache.currentImage();
  }

  void publish(List<ApiMessage> log) {
    published.add(log);
  }

  /** Applies one delta, in BrokerMetadataPublisher's order: the cache, topics, configurations. */
  void applyMetadata(int publications) throws Exception {
    if (publications < 1 || publications > published.size()) {
      throw new Refused("b" + id + " has " + published.size() + " metadata records to apply");
    }
    List<ApiMessage> log = List.of();
    for (int i = 0; i < publications; i++) {
      log = published.remove();
    }
    String topic = SteppedController.PARTITION.topic();
    Properties configured = cache.topicConfig(topic);
    MetadataDelta delta = new MetadataDelta.Builder().setImage(image()).build();
    log.subList(applied, log.size()).forEach(delta::replay);
    cache.setImage(delta.apply(new MetadataProvenance(log.size() - 1, 0, 0, true)));
    if (applied == 0) {
      replicas.logManager().startup(Set.of(topic));
      replicas.startup();
    }
    if (delta.topicsDelta() != null) {
      replicas.applyDelta(delta.topicsDelta(), image());
    }
    if (delta.configsDelta() != null) {
      // Run the deferred purgatory checks first. In Kafka, the metadata thread completes them
      // before it applies the configuration change.
      if (!cache.topicConfig(topic).equals(configured)) {
        purgatory.release();
      }
      new TopicConfigHandler(replicas, replicas.config(), QUOTAS)
          .processConfigChanges(topic, cache.topicConfig(topic));
    }
    replicas.startHighWatermarkCheckPointThread();
    applied = log.size();
  }

  /**
   * Deletes records, unless a produce below the offset is still waiting. A real broker would
   * already have responded to that produce, which waits here only because of {@link Purgatory}.
   */
  void deleteRecords(long below) {
    if (purgatory.waiting().stream().anyMatch(produce -> produce.offset() < below)) {
      throw new Refused("a produce below offset " + below + " has no response yet");
    }
    partition().deleteRecordsOnLeader(below);
  }

  void flush() {
    UnifiedLog log = partition().localLogOrException();
    log.flush(false);
    flush = new Flush(log.logEndOffset(), log.recoveryPoint());
  }

  /** Runs each fetcher until it waits for a response, and then runs the tasks that are due. */
  void settle() {
    if (!hasPartition()) {
      return;
    }
    fetchers.forEach(Fetcher::ask);
    tasks.runDue();
    UnifiedLog log = partition().localLogOrException();
    // Checkpoint the log start offset whenever it changes, because the model persists it at once.
    if (log.logStartOffset() != checkpointedStart) {
      checkpointedStart = log.logStartOffset();
      tasks.run("kafka-log-start-offset-checkpoint");
    }
    if (flush != null) {
      flush = new Flush(flush.upto(), Math.min(flush.uncut(), log.recoveryPoint()));
    }
  }

  /** Takes the AlterPartition that waits for a retry, if its partition epoch is outdated. */
  Optional<Wire.Exchange> takeOutdatedProposal() {
    return hasPartition()
        ? channel.takeOlderThan(partition().getPartitionEpoch())
        : Optional.empty();
  }

  /**
   * Simulates a crash. The disk is copied first, so that the writes of the shutdown are discarded.
   */
  void crash() throws Exception {
    Disk left = disk.copy();
    close();
    disk = left;
    life = "crashed";
  }

  void losePower(int keep) throws Exception {
    if (isUp()) {
      crash();
    }
    disk.cutLog(keep);
    life = life.equals("stopped") ? life : "power-lost";
  }

  void stop() throws Exception {
    close();
    disk = disk.copy();
    life = "stopped";
  }

  /** Returns the disk for the next incarnation. */
  Disk remains() {
    if (isUp()) {
      throw new Refused("b" + id + " is already running");
    }
    return disk;
  }

  /** Shuts down cleanly: writes the checkpoints, flushes, and writes the clean shutdown marker. */
  void close() throws Exception {
    replicas.shutdown(true);
    replicas.logManager().shutdown(epoch);
  }
}
