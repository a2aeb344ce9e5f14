package klog.clients;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.List;
import org.apache.kafka.common.utils.internals.Exit;

/** Runs the {@code main} of one of Kafka's tools in this JVM, to avoid a cold start. */
public final class Tool {
  private Tool() {}

  /** Returns what the tool printed. The name is relative to {@code org.apache.kafka.tools}. */
  public static String run(String name, String arguments, String input) throws Exception {
    List<Integer> codes = new ArrayList<>();
    List<Runnable> hooks = new ArrayList<>();
    Exit.setShutdownHookAdder((unused, hook) -> hooks.add(hook));
    Exit.setExitProcedure((code, message) -> codes.add(code));
    PrintStream out = System.out;
    ByteArrayOutputStream printed = new ByteArrayOutputStream();
    System.setIn(new ByteArrayInputStream(input.getBytes(UTF_8)));
    System.setOut(new PrintStream(printed, true, UTF_8));
    try {
      Class<?> tool = Class.forName("org.apache.kafka.tools." + name);
      tool.getMethod("main", String[].class).invoke(null, (Object) arguments.split(" "));
    } finally {
      hooks.forEach(Runnable::run);
      System.setOut(out);
    }
    if (codes.stream().anyMatch(code -> code != 0)) {
      throw new IllegalStateException(name + " failed: " + printed.toString(UTF_8));
    }
    return printed.toString(UTF_8);
  }
}
