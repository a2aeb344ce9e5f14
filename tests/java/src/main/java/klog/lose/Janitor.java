package klog.lose;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.stream.Collectors;

/** Starts processes, and ensures that neither they nor the temporary folder outlive the run. */
public final class Janitor {
  // No shutdown hook runs after SIGKILL, and a paused broker cannot notice that its parent is gone.
  // This shell script kills the brokers when its input closes, which happens when the JVM exits.
  // Each input line lists the live processes.
  private static final String WATCHDOG =
      """
      trap '' INT TERM HUP QUIT
      alive=
      while read -r line; do alive=$line; done
      if [ -n "$alive" ]; then kill -s KILL $alive; sleep 1; fi
      if [ -n "$1" ]; then rm -rf -- "$1"; fi
      """;

  private static volatile boolean cleaningUp;

  private final List<Process> processes = new ArrayList<>();
  private final Path folder;
  private final Process watchdog;
  private final PrintStream toWatchdog;

  public Janitor(Optional<Path> keep) throws IOException {
    folder =
        keep.isPresent()
            ? Files.createDirectories(keep.get())
            : Files.createTempDirectory("kafka-lose-");
    watchdog =
        new ProcessBuilder(
                "sh", "-c", WATCHDOG, "janitor", keep.isPresent() ? "" : folder.toString())
            .start();
    toWatchdog = new PrintStream(watchdog.getOutputStream(), true, UTF_8);
    Runtime.getRuntime().addShutdownHook(new Thread(this::cleanUp));
  }

  /** Returns whether cleanup has begun, after which failures are not worth reporting. */
  static boolean isCleaningUp() {
    return cleaningUp;
  }

  public Path folder() {
    return folder;
  }

  /** Runs work that creates files or processes, either entirely before cleanup or not at all. */
  synchronized <T> T guard(Callable<T> work) throws Exception {
    if (cleaningUp) {
      throw new NotSetUp("interrupted");
    }
    return work.call();
  }

  public synchronized Process start(ProcessBuilder builder) throws Exception {
    Process process = guard(builder::start);
    processes.add(process);
    tellWatchdog();
    // Remove the pid from the watchdog's list on exit, because another process may reuse it.
    process.onExit().thenRunAsync(this::tellWatchdog);
    return process;
  }

  private synchronized void tellWatchdog() {
    toWatchdog.println(
        processes.stream()
            .filter(Process::isAlive)
            .map(process -> Long.toString(process.pid()))
            .collect(Collectors.joining(" ")));
  }

  private synchronized void cleanUp() {
    cleaningUp = true;
    processes.forEach(Process::destroyForcibly);
    try {
      for (Process process : processes) {
        process.waitFor();
      }
      tellWatchdog();
      toWatchdog.close();
      watchdog.waitFor();
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }
}
