package klog.lose;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.PrintStream;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import kafka.tools.StorageTool;

/** Starts and signals servers whose command ends with the name of a configuration file. */
public record Launcher(List<String> command) {
  /** Returns the launcher of stock Kafka, with this JVM's program and class path. */
  public static Launcher kafka(List<String> jvmOptions, List<String> logOptions) {
    return java(System.getProperty("java.class.path"), "kafka.Kafka", jvmOptions, logOptions);
  }

  public static Launcher java(
      String classPath, String mainClass, List<String> jvmOptions, List<String> logOptions) {
    List<String> command = new ArrayList<>();
    command.add(Path.of(System.getProperty("java.home"), "bin", "java").toString());
    command.addAll(jvmOptions);
    logOptions.forEach(option -> command.add("-Dorg.slf4j.simpleLogger." + option));
    command.addAll(List.of("-cp", classPath, mainClass));
    return new Launcher(command);
  }

  /** Formats Kafka's storage, as {@code kafka-storage.sh} does. Returns whether that worked. */
  public static boolean format(String clusterId, Path config, Path log) throws IOException {
    String[] arguments = {"format", "--cluster-id=" + clusterId, "--config=" + config};
    try (PrintStream out = new PrintStream(log.toFile(), UTF_8)) {
      return StorageTool.execute(arguments, out) == 0;
    }
  }

  public ProcessBuilder builder(Path config) {
    ProcessBuilder builder = new ProcessBuilder(new ArrayList<>(command));
    builder.command().add(config.toString());
    return builder;
  }

  /** Starts a server, and appends all that it prints to the log. */
  public Process start(Janitor janitor, Path config, Path log) throws Exception {
    var output = ProcessBuilder.Redirect.appendTo(log.toFile());
    return janitor.start(builder(config).redirectErrorStream(true).redirectOutput(output));
  }

  /** Sends a signal, named without "SIG". Java itself has no way to send STOP and CONT. */
  public static void signal(String server, Process process, String name) throws Exception {
    ProcessBuilder kill = new ProcessBuilder("sh", "-c", "kill -s " + name + " " + process.pid());
    if (!process.isAlive() || kill.start().waitFor() != 0) {
      throw new NotSetUp(server + " exited before it could be sent SIG" + name);
    }
  }
}
