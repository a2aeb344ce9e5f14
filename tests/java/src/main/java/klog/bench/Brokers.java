package klog.bench;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Collectors;
import java.util.zip.CRC32C;
import klog.lose.Janitor;
import klog.lose.Launcher;
import klog.lose.ReservedPort;
import klog.lose.Wire;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.utils.Utils;

/** A cluster of Kafka or klog processes, each of which is both broker and controller. */
final class Brokers {
  static final List<Integer> IDS = List.of(1, 2, 3);

  /**
   * The settings of both systems. The three timers are Kafka's defaults, and neither system
   * flushes.
   */
  private static final String SETTINGS =
      """
      node.id=%d
      process.roles=broker,controller
      listeners=PLAINTEXT://%s,CONTROLLER://%s
      controller.listener.names=CONTROLLER
      controller.quorum.voters=%s
      log.dirs=%s
      default.replication.factor=3
      min.insync.replicas=2
      offsets.topic.num.partitions=12
      group.initial.rebalance.delay.ms=0
      broker.session.timeout.ms=9000
      broker.heartbeat.interval.ms=2000
      replica.lag.time.max.ms=30000
      """;

  /** Overrides for a cluster of one broker. */
  private static final String ALONE =
      """
      default.replication.factor=1
      min.insync.replicas=1
      offsets.topic.replication.factor=1
      """;

  /** The options of Kafka's start script. */
  private static final String JVM_OPTIONS =
      "-Xms1G -Xmx1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20"
          + " -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent"
          + " -XX:MaxInlineLevel=15 -Djava.awt.headless=true";

  final String name;
  private final List<Integer> members;
  private final Janitor janitor;
  private Launcher launcher;
  private final Path folder;
  private final Uuid cluster = Uuid.randomUuid();
  private final Map<Integer, String> addresses = new TreeMap<>();
  private final Map<Integer, String> controllers = new TreeMap<>();
  private final Map<Integer, Process> processes = new TreeMap<>();
  private final List<ReservedPort> reservations = new ArrayList<>();

  private Brokers(
      String name, Janitor janitor, List<Integer> members, Launcher launcher, String more)
      throws IOException {
    this.name = name;
    this.members = members;
    this.janitor = janitor;
    this.launcher = launcher;
    folder = Files.createTempDirectory(janitor.folder(), name);
    for (int id : members) {
      addresses.put(id, reserve());
      controllers.put(id, reserve());
    }
    String voters =
        members.stream().map(id -> id + "@" + controllers.get(id)).collect(Collectors.joining(","));
    for (int id : members) {
      String text =
          SETTINGS.formatted(id, addresses.get(id), controllers.get(id), voters, file(id, ""));
      Files.writeString(file(id, ".properties"), text + (members.size() == 1 ? ALONE : "") + more);
    }
  }

  static Brokers klog(String name, Janitor janitor, String binary) throws IOException {
    return klog(name, janitor, binary, IDS);
  }

  static Brokers klog(String name, Janitor janitor, String binary, List<Integer> members)
      throws IOException {
    Launcher launcher = new Launcher(List.of(binary, "serve", "--config"));
    return new Brokers(name, janitor, members, launcher, "");
  }

  static Brokers kafka(Janitor janitor) throws IOException {
    return kafka(janitor, IDS);
  }

  static Brokers kafka(Janitor janitor, List<Integer> members) throws IOException {
    var launcher = Launcher.kafka(List.of(JVM_OPTIONS.split(" ")), List.of("defaultLogLevel=warn"));
    // By default the files of a deleted topic would stay for a minute.
    Brokers kafka =
        new Brokers("Kafka", janitor, members, launcher, "log.segment.delete.delay.ms=0\n");
    for (int id : members) {
      kafka.format(id);
    }
    return kafka;
  }

  private void format(int id) throws IOException {
    if (!Launcher.format(cluster.toString(), file(id, ".properties"), file(id, ".formatted"))) {
      throw new IOException("the storage of broker " + id + " could not be formatted");
    }
  }

  /** Copies the folders of the dead brokers. */
  void saveDisks() throws IOException {
    for (int id : members) {
      copy(file(id, ""), file(id, ".saved"));
    }
  }

  void restoreDisks() throws IOException {
    for (int id : members) {
      Utils.delete(file(id, "").toFile());
      copy(file(id, ".saved"), file(id, ""));
    }
  }

  /** Gives a dead broker an empty folder, and formats it if the broker is Kafka. */
  void replaceDisk(int id) throws IOException {
    Utils.delete(file(id, "").toFile());
    if (name.equals("Kafka")) {
      format(id);
    }
  }

  /** Takes from a stopped broker what a reboot would. Only klog keeps anything in memory. */
  void reboot(int id) throws IOException {
    if (name.equals("Kafka")) {
      return;
    }
    CRC32C address = new CRC32C();
    address.update(controllers.get(id).getBytes(StandardCharsets.UTF_8));
    Object user = Files.getAttribute(folder, "unix:uid");
    Files.delete(Path.of("/dev/shm/klog-%s/voter-%d-%08x".formatted(user, id, address.getValue())));
  }

  private static void copy(Path from, Path to) throws IOException {
    try (var all = Files.walk(from)) {
      for (Path it : all.toList()) {
        Files.copy(it, to.resolve(from.relativize(it)));
      }
    }
  }

  private String reserve() throws IOException {
    ReservedPort port = ReservedPort.reserve();
    reservations.add(port);
    return Wire.HOST + ":" + port.number();
  }

  Path file(int id, String suffix) {
    return folder.resolve("broker-" + id + suffix);
  }

  Path sharedFile(String name) {
    return folder.resolve(name);
  }

  /** Returns the log file, which the brokers share so that their lines are in order. */
  private Path log() {
    return sharedFile("brokers.log");
  }

  String address(int id) {
    return addresses.get(id);
  }

  String servers() {
    return String.join(",", addresses.values());
  }

  void start(List<Integer> ids) throws Exception {
    for (int id : ids) {
      processes.put(id, launcher.start(janitor, file(id, ".properties"), log()));
    }
  }

  /** Sends a signal, named without "SIG". */
  void signal(int id, String signal) throws Exception {
    Launcher.signal("broker " + id + " of " + name, processes.get(id), signal);
    if (signal.equals("KILL") || signal.equals("TERM")) {
      processes.remove(id).waitFor();
    }
  }

  /** Shuts these brokers down at the same time, so that each still finds a quorum. */
  void shutDown(List<Integer> ids) throws Exception {
    for (int id : ids) {
      Launcher.signal("broker " + id + " of " + name, processes.get(id), "TERM");
    }
    for (int id : ids) {
      processes.remove(id).waitFor();
    }
  }

  /** Kills all brokers. They are paused first, so that no broker reacts to another's death. */
  void killAll() throws Exception {
    for (String signal : List.of("STOP", "KILL")) {
      for (int id : members) {
        signal(id, signal);
      }
    }
  }

  /** Returns the id of the klog broker that logged this message last. */
  int lastToLog(String what) throws IOException {
    return (int) Table.number("broker (\\d): " + what, Files.readString(log()));
  }

  /** Returns the total user and system time of the brokers, with a resolution of 10 ms. */
  double cpuSeconds() throws IOException {
    double seconds = 0;
    for (int id : members) {
      seconds += alive(id).info().totalCpuDuration().orElseThrow().toMillis() / 1e3;
    }
    return seconds;
  }

  /**
   * Returns the brokers' proportional set size: shared pages count once, and the page cache is
   * excluded.
   */
  double memoryMiB() throws IOException {
    double mib = 0;
    for (int id : members) {
      String rollup = Files.readString(Path.of("/proc/" + alive(id).pid() + "/smaps_rollup"));
      mib += Table.number("\nPss: +(\\d+) kB", rollup) / 1024;
    }
    return mib;
  }

  long openFiles(int id) throws IOException {
    try (var all = Files.list(Path.of("/proc/" + alive(id).pid() + "/fd"))) {
      return all.count();
    }
  }

  /** Returns how much a broker has read through system calls, which excludes mapped files. */
  double readMegabytes(int id) throws IOException {
    return Table.number(
            "rchar: (\\d+)", Files.readString(Path.of("/proc/" + alive(id).pid() + "/io")))
        / 1e6;
  }

  /** Adds a setting for the broker's next start. */
  void set(int id, String line) throws IOException {
    Files.writeString(file(id, ".properties"), line + "\n", StandardOpenOption.APPEND);
  }

  /** Adds variables, each as NAME=VALUE, for every broker's next start. */
  void setEnvironment(String... variables) {
    List<String> command = new ArrayList<>(List.of("env"));
    command.addAll(List.of(variables));
    command.addAll(launcher.command());
    launcher = new Launcher(command);
  }

  private Process alive(int id) throws IOException {
    if (!processes.get(id).isAlive()) {
      String log = Files.readString(log());
      throw new IllegalStateException("broker %d of %s has exited:%n%s".formatted(id, name, log));
    }
    return processes.get(id);
  }
}
