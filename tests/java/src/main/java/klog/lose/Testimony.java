package klog.lose;

import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.stream.Stream;

/**
 * Records what the clients observed. This class knows neither which gap is tested nor whether the
 * run is a control run.
 */
final class Testimony {
  private record Entry(long offset, String value) {}

  private final List<Entry> acknowledged = new ArrayList<>();
  private final List<Entry> read = new ArrayList<>();
  private final List<String> refused = new ArrayList<>();
  private long logStart;

  void acknowledged(long offset, String value) {
    acknowledged.add(new Entry(offset, value));
  }

  void read(long offset, String value) {
    read.add(new Entry(offset, value));
  }

  void refused(String value) {
    refused.add(value);
  }

  void deletedBefore(long offset) {
    logStart = offset;
  }

  /** Looks in the final log for each record that was acknowledged or read. */
  Verdict judge(Map<Long, String> log) {
    for (Entry entry : Stream.concat(acknowledged.stream(), read.stream()).toList()) {
      String now = log.get(entry.offset());
      boolean deleted = now == null && entry.offset() < logStart;
      if (!deleted && !entry.value().equals(now)) {
        return new Verdict(true, describe(entry, now));
      }
    }
    return new Verdict(
        false,
        "NOTHING LOST: every record that was acknowledged or read is at its offset"
            + (logStart > 0 ? ", or was deleted on request." : "."));
  }

  private String describe(Entry entry, String now) {
    boolean replaced = refused.contains(now);
    return String.format(
        Locale.ROOT,
        "%s: '%s' was %s and %s at offset %d. That offset now holds %s%s.",
        replaced ? "REPLACED" : "LOST",
        entry.value(),
        acknowledged.contains(entry) ? "acknowledged" : "not acknowledged",
        read.contains(entry) ? "read" : "not read",
        entry.offset(),
        now == null ? "nothing" : "'" + now + "'",
        replaced ? ", which was rejected" : "");
  }
}
