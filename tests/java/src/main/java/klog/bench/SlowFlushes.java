package klog.bench;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;

/** Delays and counts the flushes of a cluster, with the library in {@code slow_flushes.c}. */
record SlowFlushes(Path tally) {
  static final int DELAY_MS = 5;

  /** Compiles the library, which the brokers load at their next start. The delay is still off. */
  static SlowFlushes install(Brokers brokers) throws Exception {
    Path source = brokers.sharedFile("slow_flushes.c");
    try (var text = SlowFlushes.class.getResourceAsStream("slow_flushes.c")) {
      Files.copy(text, source);
    }
    String library = brokers.sharedFile("slow_flushes.so").toString();
    String[] command = {
      "cc",
      "-std=gnu23",
      "-shared",
      "-fPIC",
      "-DDELAY_MS=" + DELAY_MS,
      "-o",
      library,
      source.toString()
    };
    if (new ProcessBuilder(command).inheritIO().start().waitFor() != 0) {
      throw new IOException("cc could not compile " + source);
    }
    Path tally = brokers.sharedFile("flushes");
    brokers.setEnvironment("LD_PRELOAD=" + library, "FLUSH_TALLY=" + tally);
    return new SlowFlushes(tally);
  }

  void switchOn() throws IOException {
    Files.createFile(tally);
  }

  /** Returns how many flushes were delayed. */
  long switchOff() throws IOException {
    long count = Files.size(tally);
    Files.delete(tally);
    if (count == 0) {
      throw new IllegalStateException("no flush was delayed; is the program linked statically?");
    }
    return count;
  }
}
