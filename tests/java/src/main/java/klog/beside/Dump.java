package klog.beside;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.file.Path;
import java.util.Map;
import java.util.TreeMap;

/** Kafka's DumpLogSegments, run in this JVM. */
final class Dump {
  private static final ByteArrayOutputStream TEXT = new ByteArrayOutputStream();

  /**
   * All dumps share this stream, because in older Kafka releases the tool keeps writing to the
   * first {@code System.out} that it sees.
   */
  private static final PrintStream CAPTURE = new PrintStream(TEXT, true, UTF_8);

  private Dump() {}

  /** Returns the tool's output for each file of a partition, including its error if it failed. */
  static Map<String, String> of(Path partition) throws Exception {
    Map<String, String> printed = new TreeMap<>();
    for (String name : Topics.names(partition, ".*\\.(log|index|timeindex|txnindex|snapshot)")) {
      printed.put(name, print(partition.resolve(name)));
    }
    return printed;
  }

  private static String print(Path file) throws Exception {
    String hex = Hex.class.getName();
    String[] arguments = {
      "--deep-iteration",
      "--print-data-log",
      "--key-decoder-class=" + hex,
      "--value-decoder-class=" + hex,
      "--files=" + file
    };
    PrintStream out = System.out;
    PrintStream err = System.err;
    TEXT.reset();
    System.setOut(CAPTURE);
    // Discard stderr, where the tool warns about compaction gaps and about unused index space that
    // it misreads as entries.
    System.setErr(new PrintStream(OutputStream.nullOutputStream()));
    try {
      tool().getMethod("main", String[].class).invoke(null, (Object) arguments);
    } catch (InvocationTargetException e) {
      CAPTURE.println("Gave up: " + e.getCause());
    } finally {
      System.setOut(out);
      System.setErr(err);
    }
    return TEXT.toString(UTF_8);
  }

  private static Class<?> tool() throws ClassNotFoundException {
    try {
      return Class.forName("org.apache.kafka.tools.DumpLogSegments");
    } catch (ClassNotFoundException olderRelease) {
      return Class.forName("kafka.tools.DumpLogSegments");
    }
  }
}
