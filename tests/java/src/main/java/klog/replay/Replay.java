package klog.replay;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.ReentrantLock;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.errors.ApiException;
import org.apache.kafka.common.utils.internals.AppInfoParser;

/**
 * Runs scripts on Kafka's own classes. Each input line is a script, and each output line has the
 * observed states.
 *
 * <p>A script holds the cluster's size, its settings and the steps, but no expected states. The
 * calling program compares the results.
 */
public final class Replay {
  private static final ObjectMapper JSON = new ObjectMapper();

  /**
   * This lock is held while a script runs, so that the shutdown hook does not remove disks that are
   * being written.
   */
  private static final ReentrantLock WRITING = new ReentrantLock(true);

  private Replay() {}

  /** Runs scripts until the input ends. The argument is a folder for the brokers' disks. */
  public static void main(String[] arguments) throws IOException {
    Path disks = Files.createTempDirectory(Path.of(arguments[0]), "klog-kafka-");
    Runtime.getRuntime()
        .addShutdownHook(
            new Thread(() -> {
              WRITING.lock();
              Disk.remove(disks);
            }));
    System.out.println(JSON.writeValueAsString(Map.of("release", AppInfoParser.getVersion())));
    BufferedReader scripts =
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    try {
      for (String line = scripts.readLine(); line != null; line = scripts.readLine()) {
        WRITING.lock();
        try {
          System.out.println(JSON.writeValueAsString(run(JSON.readTree(line), disks)));
        } finally {
          WRITING.unlock();
        }
      }
    } catch (Exception | Error e) {
      e.printStackTrace();
      // Exit explicitly, or Kafka's threads would keep the process alive and the caller waiting.
      System.exit(1);
    }
    System.exit(0);
  }

  /** Returns the state at the start and after each step, until a step cannot be taken. */
  private static Map<String, Object> run(JsonNode script, Path disks) throws Exception {
    Cluster cluster = new Cluster(script, Files.createTempDirectory(disks, "cluster-"));
    List<Map<String, Object>> seen = new ArrayList<>(List.of(cluster.observe()));
    String refused = null;
    try {
      for (JsonNode step : script.get("steps")) {
        cluster.take(step);
        seen.add(cluster.observe());
      }
    } catch (Refused | ApiException | ConfigException e) {
      refused = e.getMessage();
    }
    cluster.close();
    return Views.object("seen", seen, "refused", refused);
  }
}
