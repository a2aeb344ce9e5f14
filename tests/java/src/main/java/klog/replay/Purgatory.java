package klog.replay;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import kafka.cluster.Partition;
import org.apache.kafka.server.purgatory.DelayedOperation;
import org.apache.kafka.server.purgatory.DelayedOperationKey;
import org.apache.kafka.server.purgatory.DelayedOperationPurgatory;
import org.apache.kafka.server.purgatory.DelayedProduce;
import org.apache.kafka.server.util.timer.Timer;
import org.apache.kafka.server.util.timer.TimerTask;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;

/**
 * Kafka's purgatory of acks=all produces, changed so that the completion check is a separate step.
 *
 * <p>This class defers the checks that Kafka requests until {@link #release}, and adds no checks of
 * its own. If Kafka omits a check, the produce keeps waiting.
 */
final class Purgatory extends DelayedOperationPurgatory<DelayedProduce> {
  /** A produce that was appended in this leader epoch and has no response yet. */
  record Waiting(long offset, int value, int epoch) {}

  private final Supplier<Partition> partition;
  private final Map<DelayedProduce, Waiting> produces = new LinkedHashMap<>();
  private final List<Runnable> looks = new ArrayList<>();

  Purgatory(int broker, Supplier<Partition> partition) {
    super("Produce", new NoTimer(), broker, Integer.MAX_VALUE, false, false);
    this.partition = partition;
  }

  /**
   * Returns a purgatory for fetches, deletions and other operations that never wait in a replay.
   */
  static <T extends DelayedOperation> Option<DelayedOperationPurgatory<T>> unused() {
    return Option.apply(new DelayedOperationPurgatory<>("Unused", new NoTimer(), 0, false));
  }

  @Override
  public <K extends DelayedOperationKey> boolean tryCompleteElseWatch(
      DelayedProduce produce, List<K> keys) {
    UnifiedLog log = partition.get().localLogOrException();
    long offset = log.logEndOffset() - 1;
    List<Integer> appended = Views.records(log).get((int) offset);
    produces.put(produce, new Waiting(offset, appended.get(1), appended.get(0)));
    if (offset >= log.highWatermark()) {
      return super.tryCompleteElseWatch(produce, keys);
    }
    looks.add(() -> super.tryCompleteElseWatch(produce, keys));
    return false;
  }

  @Override
  public <K extends DelayedOperationKey> int checkAndComplete(K key) {
    looks.add(() -> super.checkAndComplete(key));
    if (!partition.get().isLeader()) {
      release();
    }
    return 0;
  }

  void release() {
    looks.forEach(Runnable::run);
    looks.clear();
  }

  /** Times out the produces that the high watermark has not passed. */
  void expire() {
    long highWatermark = partition.get().localLogOrException().highWatermark();
    produces.forEach((produce, waiting) -> {
      if (waiting.offset() >= highWatermark) {
        produce.run();
      }
    });
  }

  List<Waiting> waiting() {
    produces.keySet().removeIf(DelayedProduce::isCompleted);
    return List.copyOf(produces.values());
  }

  private static final class NoTimer implements Timer {
    @Override
    public void add(TimerTask task) {}

    @Override
    public boolean advanceClock(long ms) {
      return false;
    }

    @Override
    public int size() {
      return 0;
    }

    @Override
    public void close() {}
  }
}
