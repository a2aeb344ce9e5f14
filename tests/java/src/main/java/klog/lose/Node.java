package klog.lose;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.regex.MatchResult;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** One stock Kafka process, broker or controller: its files, its signals, and what it logs. */
public final class Node {
  public static final int CONTROLLER_ID = 100;

  // These options let four short-lived JVMs start quickly on a small machine.
  private static final List<String> JVM_OPTIONS =
      List.of(
          "-Xms128m",
          "-Xmx256m",
          "-XX:+UseSerialGC",
          "-XX:TieredStopAtLevel=1",
          "-XX:-UsePerfData",
          "-XX:+UnlockDiagnosticVMOptions",
          "-XX:-BytecodeVerificationRemote");
  private static final List<String> LOG_OPTIONS =
      List.of(
          "showDateTime=true",
          "dateTimeFormat=HH:mm:ss.SSS",
          "log.kafka.cluster.Partition=debug",
          "log.org.apache.kafka.controller.ReplicationControlManager=debug");

  private final int id;
  private final Janitor janitor;
  private final ReservedPort reservation;
  private final ReservedPort secondReservation = ReservedPort.reserve();
  private final int relayPort;
  private Process process;
  private boolean paused;
  private int logPosition;

  public Node(int id, Janitor janitor, Wire wire) throws IOException {
    this.id = id;
    this.janitor = janitor;
    reservation = ReservedPort.reserve();
    relayPort = wire.relayTo(this, reservation.number());
  }

  public int id() {
    return id;
  }

  /** Returns the port of the relay through which clients and other nodes reach this node. */
  int port() {
    return relayPort;
  }

  public String address() {
    return Wire.HOST + ":" + relayPort;
  }

  /** Returns the port on which this node listens if it is a controller. */
  public int controllerPort() {
    return id == CONTROLLER_ID ? relayPort : secondReservation.number();
  }

  /** Writes the configuration. A broker that is its own controller plays both roles. */
  public void configure(Node controller, Map<String, ?> settings) throws Exception {
    String listener = id == CONTROLLER_ID ? "CONTROLLER://" : "PLAINTEXT://";
    String quorum = Wire.HOST + ":" + controller.controllerPort();
    boolean both = this == controller && id != CONTROLLER_ID;
    String own = listener + Wire.HOST + ":" + reservation.number();
    Properties config = new Properties();
    config.put("node.id", Integer.toString(id));
    config.put(
        "process.roles", both ? "broker,controller" : this == controller ? "controller" : "broker");
    config.put("listeners", both ? own + ",CONTROLLER://" + quorum : own);
    config.put("advertised.listeners", listener + address());
    config.put("controller.listener.names", "CONTROLLER");
    config.put("controller.quorum.voters", controller.id + "@" + quorum);
    config.put("log.dirs", file("-data").toString());
    settings.forEach((name, value) -> config.put(name, value.toString()));
    janitor.guard(() -> {
      try (OutputStream out = Files.newOutputStream(file(".properties"))) {
        config.store(out, null);
      }
      return Files.writeString(file(".log"), "");
    });
  }

  /** Formats the configured storage, as {@code kafka-storage.sh} does. */
  public void format(String clusterId) throws Exception {
    if (!janitor.guard(() -> Launcher.format(clusterId, file(".properties"), file(".log")))) {
      throw new NotSetUp("the storage of " + this + " could not be formatted");
    }
  }

  public void start() throws Exception {
    skipLog();
    Launcher launcher = Launcher.kafka(JVM_OPTIONS, LOG_OPTIONS);
    process = launcher.start(janitor, file(".properties"), file(".log"));
  }

  /** Sends a signal, named without "SIG". */
  public void signal(String name) throws Exception {
    Launcher.signal(toString(), process, name);
    paused = name.equals("STOP");
  }

  boolean isPaused() {
    return paused;
  }

  public void awaitExit() throws Exception {
    Await.until(this + " to exit", () -> !process.isAlive());
  }

  /** Makes {@link #awaitLog} ignore everything that was logged so far. */
  void skipLog() throws IOException {
    logPosition = (int) Files.size(file(".log"));
  }

  /**
   * Waits for a log line that matches the regex, starting after the previous match. On failure,
   * {@code what} completes a message such as "waited for b1 to ...".
   */
  public MatchResult awaitLog(String what, String regex) throws Exception {
    Matcher matcher = Pattern.compile(regex).matcher("");
    Await.until(
        this + " to " + what,
        () -> {
          boolean alive = process.isAlive();
          boolean found = matcher.reset(unreadLog()).find();
          if (!found && !alive) {
            throw new NotSetUp("waited for " + this + " to " + what + ", but it exited");
          }
          return found;
        });
    logPosition += matcher.end();
    return matcher.toMatchResult();
  }

  private String unreadLog() throws IOException {
    try (InputStream log = Files.newInputStream(file(".log"))) {
      log.skipNBytes(logPosition);
      return new String(log.readAllBytes(), ISO_8859_1);
    }
  }

  /**
   * Waits until this broker leads in the given epoch, and returns the previous epoch that it knew.
   */
  int awaitLeading(int epoch) throws Exception {
    String line = "Leader " + Cluster.PARTITION + " .* starts at leader epoch " + epoch;
    return Integer.parseInt(
        awaitLog("lead in epoch " + epoch, line + " .* epoch was (-?\\d+)").group(1));
  }

  void awaitFollowing(int epoch) throws Exception {
    awaitLog(
        "follow in epoch " + epoch,
        "Follower " + Cluster.PARTITION + " starts at leader epoch " + epoch);
  }

  /** Waits until this leader has noted that the follower has everything below the offset. */
  void awaitFetch(Node follower, long offset) throws Exception {
    awaitLog(
        "see " + follower + " fetch offset " + offset,
        "Recorded replica " + follower.id + " log end offset \\(LEO\\) position " + offset);
  }

  /**
   * Waits until this leader applies metadata with the given ISR, such as "1,3", within its current
   * leader epoch.
   */
  void awaitIsrFromMetadata(String isr) throws Exception {
    awaitLog("apply metadata with the ISR " + isr, "already the leader .* ISR \\[" + isr + "\\]");
  }

  /** Returns whether the value is in this broker's segment file, committed or not. */
  boolean stores(String value) throws IOException {
    Path segment = file("-data").resolve(Cluster.PARTITION + "/00000000000000000000.log");
    return Files.readString(segment, ISO_8859_1).contains(value);
  }

  /** Returns the node's ".log" file, ".properties" file or "-data" folder. */
  public Path file(String suffix) {
    return janitor.folder().resolve((id == CONTROLLER_ID ? "controller" : "b" + id) + suffix);
  }

  @Override
  public String toString() {
    return id == CONTROLLER_ID ? "the controller" : "b" + id;
  }
}
