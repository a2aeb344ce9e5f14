package klog.beside;

import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.IntStream;
import klog.lose.NotSetUp;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.TopicPartition;

/**
 * The log cleaner's segment swap, interrupted at a different step in each partition.
 *
 * <p>Kafka's cleaner merges three segments into one. Until the old files are removed, the folder
 * has both the old and the new files, so this class can undo the last renames.
 */
final class Swap {
  static final String TOPIC = "compact-swap";
  private static final int OLD_SEGMENTS = 3;
  private static final Duration SEGMENT = Duration.ofMinutes(5);

  /** The extensions, in the order in which a segment renames its files. */
  private static final List<String> KINDS = List.of(".log", ".index", ".timeindex", ".txnindex");

  /**
   * The new segment's four files are renamed twice. Ten old files and two snapshots are renamed
   * once.
   */
  private static final int RENAMES = 4 + 10 + 4 + 2;

  /**
   * There is a partition for the state before the first rename, for the state after each rename,
   * and for a half-written new segment.
   */
  private static final int PARTITIONS = RENAMES + 2;

  private record Rename(String from, String to) {}

  private Swap() {}

  /** Fills all partitions with the same batches, and waits until each has been compacted. */
  static void clean(Topics topics, Producers producers) throws Exception {
    topics.create(TOPIC, PARTITIONS, Topics.DENSE_INDEX + "segment.ms=" + SEGMENT.toMillis());
    List<TopicPartition> all =
        IntStream.range(0, PARTITIONS).mapToObj(it -> new TopicPartition(TOPIC, it)).toList();
    Producer<byte[], byte[]> plain = producers.idempotent("lz4");
    Producer<byte[], byte[]> aborting = producers.transactional("swap", "none");
    long now = System.currentTimeMillis();
    for (int segment = 0; segment <= OLD_SEGMENTS; segment++) {
      // Advance the timestamps to roll a segment, because Kafka measures a segment's age by the
      // timestamps of its records.
      long time = now + 2 * segment * SEGMENT.toMillis();
      producers.batch(plain, Producers.BATCH, time, all);
      if (segment == 1) {
        aborting.beginTransaction();
        producers.batch(aborting, Producers.BATCH, time, all);
        aborting.abortTransaction();
        topics.awaitMarkers();
      }
      producers.batch(plain, Producers.BATCH, time, all);
      producers.batch(plain, Producers.BATCH, time, all);
    }
    topics.set(TOPIC, Topics.COMPACT);
    for (TopicPartition each : all) {
      topics.awaitCleaned(TOPIC, each.partition());
    }
  }

  /** In a stopped broker's data folder, leaves partition n as it was after n renames. */
  static void interrupt(Path data) throws Exception {
    for (int partition = 0; partition < PARTITIONS; partition++) {
      Path folder = data.resolve(TOPIC + "-" + partition);
      List<Rename> renames = renames(folder);
      boolean halfWritten = partition > RENAMES;
      for (int last = RENAMES - 1; last >= (halfWritten ? 0 : partition); last--) {
        Rename rename = renames.get(last);
        Files.move(folder.resolve(rename.to()), folder.resolve(rename.from()));
      }
      if (halfWritten) {
        Path cleaned = folder.resolve(renames.get(0).from());
        try (FileChannel file = FileChannel.open(cleaned, StandardOpenOption.WRITE)) {
          file.truncate(file.size() / 2);
        }
      }
    }
  }

  /** Returns the renames that LocalLog.replaceSegments and then its caller made in this folder. */
  private static List<Rename> renames(Path folder) throws Exception {
    String merged = "0".repeat(20);
    List<Rename> renames = new ArrayList<>();
    KINDS.forEach(
        kind -> renames.add(new Rename(merged + kind + ".cleaned", merged + kind + ".swap")));
    for (String old : Topics.names(folder, "\\d+\\.log\\.deleted")) {
      for (String kind : KINDS) {
        String name = old.replace(".log.deleted", kind);
        if (Files.exists(folder.resolve(name + ".deleted"))) {
          renames.add(new Rename(name, name + ".deleted"));
        }
      }
    }
    KINDS.forEach(kind -> renames.add(new Rename(merged + kind + ".swap", merged + kind)));
    for (String snapshot : Topics.names(folder, "\\d+\\.snapshot\\.deleted")) {
      renames.add(new Rename(snapshot.replace(".deleted", ""), snapshot));
    }
    if (renames.size() != RENAMES) {
      throw new NotSetUp("the cleaner left unexpected files: " + Topics.names(folder, ".*"));
    }
    return renames;
  }
}
