package klog.replay;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.stream.Stream;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.TopicConfig;
import org.apache.kafka.common.record.internal.FileRecords;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.controller.SteppedController;
import org.apache.kafka.metadata.ConfigRepository;
import org.apache.kafka.storage.internals.checkpoint.CleanShutdownFileHandler;
import org.apache.kafka.storage.internals.checkpoint.OffsetCheckpointFile;
import org.apache.kafka.storage.internals.log.CleanerConfig;
import org.apache.kafka.storage.internals.log.LogCleaner;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.LogDirFailureChannel;
import org.apache.kafka.storage.internals.log.LogFileUtils;
import org.apache.kafka.storage.internals.log.LogManager;
import org.apache.kafka.storage.internals.log.ProducerStateManagerConfig;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import org.apache.kafka.storage.log.metrics.BrokerTopicStats;

/** A broker's log directory: real files, written and recovered by Kafka's LogManager. */
final class Disk {
  static final BrokerTopicStats STATS = new BrokerTopicStats();

  /** Kafka's defaults, but with small index files, because each crash copies the files. */
  private static final LogConfig DEFAULTS =
      new LogConfig(Map.of(TopicConfig.SEGMENT_INDEX_BYTES_CONFIG, 1024));

  private static final TopicPartition PARTITION = SteppedController.PARTITION.topicPartition();

  /** The period of tasks. {@link Tasks} runs them by name, never by time. */
  private static final int PERIOD_MS = 60_000;

  private final Path folder;
  private Map<String, Object> recovered;

  private Disk(Path folder) {
    this.folder = folder;
  }

  static Disk empty(Path within) throws IOException {
    return new Disk(Files.createTempDirectory(within, "disk-"));
  }

  LogManager open(ConfigRepository configs, Tasks tasks, Clock clock) throws IOException {
    return new LogManager(
        List.of(folder.toFile()),
        List.of(),
        configs,
        DEFAULTS,
        new CleanerConfig(false),
        1,
        PERIOD_MS,
        PERIOD_MS,
        PERIOD_MS,
        PERIOD_MS,
        PERIOD_MS,
        new ProducerStateManagerConfig(PERIOD_MS, false),
        PERIOD_MS,
        tasks,
        STATS,
        new LogDirFailureChannel(1),
        clock,
        false,
        PERIOD_MS,
        LogCleaner::new);
  }

  /** Returns the broker epoch that a clean shutdown left, or -1. */
  long marker() {
    return new CleanShutdownFileHandler(folder.toString()).read().orElse(-1);
  }

  long checkpointedHighWatermark() throws IOException {
    File file = folder.resolve(ReplicaManager.HighWatermarkFilename()).toFile();
    return new OffsetCheckpointFile(file, null).read().getOrDefault(PARTITION, 0L);
  }

  /**
   * Returns the log and high watermark that the next start will find, by letting Kafka recover a
   * copy of this disk.
   */
  Map<String, Object> recovered() throws Exception {
    if (recovered == null) {
      LogManager logs = copy().open(resource -> new Properties(), new Tasks(), new Clock());
      logs.startup(Set.of(PARTITION.topic()));
      UnifiedLog log = logs.getLog(PARTITION).orElseThrow();
      log.updateHighWatermark(checkpointedHighWatermark());
      recovered = Views.log(log);
      logs.shutdown(-1);
    }
    return recovered;
  }

  Disk copy() throws IOException {
    Disk copy = empty(folder.getParent());
    for (Path path : files()) {
      Files.copy(path, copy.folder.resolve(folder.relativize(path)));
    }
    return copy;
  }

  /** Simulates a power loss that keeps only the records below this offset. */
  void cutLog(long end) throws IOException {
    recovered = null;
    for (Path path : files()) {
      if (LogFileUtils.isLogFile(path.toFile())) {
        try (FileRecords segment = FileRecords.open(path.toFile())) {
          FileRecords.LogOffsetPosition first = segment.searchForOffsetFromPosition(end, 0);
          if (first != null) {
            segment.truncateTo(first.position);
          }
        }
      }
    }
  }

  private List<Path> files() throws IOException {
    try (Stream<Path> all = Files.walk(folder)) {
      return all.skip(1).filter(path -> !path.endsWith(".lock")).toList();
    }
  }

  static void remove(Path folder) {
    try {
      Utils.delete(folder.toFile());
    } catch (IOException e) {
      System.err.println(folder + " could not be removed: " + e);
    }
  }
}
