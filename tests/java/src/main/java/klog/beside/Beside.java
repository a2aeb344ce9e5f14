package klog.beside;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.file.Path;
import java.util.Collections;
import java.util.List;

/**
 * Responds to each line {@code [name, argument...]} with a line {@code {"answer": ...}}. The
 * program stops its brokers and exits at the end of its input or at the first failure.
 */
public final class Beside {
  private static final ObjectMapper JSON = new ObjectMapper();

  private final Servers servers;
  private Snapshotted snapshotted;
  private Election election;
  private Neighbour neighbour;

  private Beside(Servers servers) {
    this.servers = servers;
  }

  /** The argument is an empty folder for the brokers' data and logs. */
  public static void main(String[] arguments) {
    PrintStream answers = System.out;
    System.setOut(System.err);
    try (BufferedReader in = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
      Beside beside = new Beside(new Servers(Path.of(arguments[0])));
      for (String line = in.readLine(); line != null; line = in.readLine()) {
        Object answer = beside.answer(JSON.readTree(line));
        answers.println(JSON.writeValueAsString(Collections.singletonMap("answer", answer)));
      }
    } catch (Exception | LinkageError e) {
      e.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  private Object answer(JsonNode request) throws Exception {
    String first = request.path(1).asText();
    JsonNode second = request.path(2);
    switch (request.get(0).asText()) {
      case "write" ->
          new Folders(servers, request.get(3).asBoolean())
              .write(Path.of(first), Path.of(second.asText()));
      case "release" -> {
        return Release.version();
      }
      case "settings" -> {
        return Defaults.ofBrokerAndTopic();
      }
      case "begin snapshots" -> snapshotted = new Snapshotted(servers);
      case "end snapshots" -> snapshotted.moveTo(Path.of(first));
      case "blank" -> Blank.write(servers, Path.of(first), second.asInt());
      case "dump" -> {
        return Dump.of(Path.of(first));
      }
      case "serve" -> {
        return Consumed.fromBrokerOn(servers, Path.of(first));
      }
      case "drop transactions" -> {
        return Folders.dropTransactions(servers, Path.of(first));
      }
      case "consume" -> {
        return Consumed.from(first, "read_committed");
      }
      case "elect uncleanly" -> {
        election = new Election(servers);
        return election.diverge();
      }
      case "bring back" -> {
        return election.bringBackOldLeader();
      }
      case "lead" -> {
        neighbour = new Neighbour(servers);
        return neighbour.lead();
      }
      case "register" -> {
        return neighbour.controller().register(Integer.parseInt(first), second.asInt());
      }
      case "assign" ->
          neighbour.controller().assign(first, List.of(JSON.treeToValue(second, Integer[].class)));
      case "produce" -> neighbour.produce(first);
      case "image" -> {
        return neighbour.controller().image(first);
      }
      default -> throw new IllegalArgumentException("unknown request " + request);
    }
    return null;
  }
}
