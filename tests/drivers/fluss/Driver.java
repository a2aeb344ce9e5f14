import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import org.apache.fluss.cluster.ServerNode;
import org.apache.fluss.cluster.ServerType;
import org.apache.fluss.config.Configuration;
import org.apache.fluss.memory.UnmanagedPagedOutputView;
import org.apache.fluss.metadata.Schema;
import org.apache.fluss.metadata.TableDescriptor;
import org.apache.fluss.metrics.registry.NOPMetricRegistry;
import org.apache.fluss.record.ChangeType;
import org.apache.fluss.record.LogRecordReadContext;
import org.apache.fluss.record.MemoryLogRecords;
import org.apache.fluss.record.MemoryLogRecordsCompactedBuilder;
import org.apache.fluss.row.BinaryString;
import org.apache.fluss.row.encode.CompactedRowEncoder;
import org.apache.fluss.rpc.GatewayClientProxy;
import org.apache.fluss.rpc.RpcClient;
import org.apache.fluss.rpc.RpcGateway;
import org.apache.fluss.rpc.gateway.CoordinatorGateway;
import org.apache.fluss.rpc.gateway.TabletServerGateway;
import org.apache.fluss.rpc.messages.CreateTableRequest;
import org.apache.fluss.rpc.messages.FetchLogRequest;
import org.apache.fluss.rpc.messages.ProduceLogRequest;
import org.apache.fluss.rpc.metrics.ClientMetricGroup;
import org.apache.fluss.types.DataType;
import org.apache.fluss.types.DataTypes;
import org.apache.fluss.utils.FileUtils;
import org.apache.zookeeper.ZooKeeper;

/**
 * A driver of `conform drill` for stock Apache Fluss: ZooKeeper, a coordinator and tablet servers
 * on loopback. docs/drivers.md describes the protocol.
 *
 * <p>It sends Fluss's requests to one server at a time. The stock client would retry a write, and
 * would ask a paused server for metadata.
 */
public final class Driver {
  private static final String HOST = "127.0.0.1";
  private static final int ZOOKEEPER = -1;
  private static final int COORDINATOR = 0;
  private static final int SCHEMA_ID = 1;
  private static final Schema SCHEMA = Schema.newBuilder().column("v", DataTypes.STRING()).build();
  private static final ObjectMapper JSON = new ObjectMapper();

  private final Map<Integer, Process> processes = new HashMap<>();
  private final Map<Integer, Socket[]> ports = new HashMap<>();
  private final List<String> acknowledged = new CopyOnWriteArrayList<>();
  private RpcClient client;
  private JsonNode cluster;
  private ZooKeeper zooKeeper;
  private long table;

  private Driver() {}

  public static void main(String[] arguments) throws IOException {
    Driver driver = new Driver();
    print(Map.of("protocol", 1, "system", "Fluss 0.9.1", "declines", List.of("move")));
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      try {
        print(driver.handle(JSON.readTree(line)));
      } catch (Exception error) {
        print(Map.of("error", error.toString()));
      }
    }
    driver.processes.values().forEach(Process::destroyForcibly);
    Runtime.getRuntime().halt(0);
  }

  private static void print(Map<String, ?> line) throws IOException {
    System.out.println(JSON.writeValueAsString(line));
  }

  private Map<String, ?> handle(JsonNode request) throws Exception {
    int broker = request.path("broker").asInt();
    switch (request.get("op").asText()) {
      case "create" -> create(request);
      case "status" -> {
        return status();
      }
      case "write" -> write(broker, request.get("value").asText());
      case "read" -> {
        return Map.of("values", read(broker));
      }
      case "pause" -> signal(broker, "STOP");
      case "resume" -> signal(broker, "CONT");
      case "kill" -> processes.get(broker).destroyForcibly().waitFor();
      case "stop" -> signal(broker, "TERM");
      case "start" -> {
        await(COORDINATOR, () -> !processes.get(broker).isAlive() && !isRegistered(broker));
        startServer(broker);
        await(broker, () -> isRegistered(broker));
      }
      case "replace-disk" -> FileUtils.deleteDirectory(home(broker).resolve("data").toFile());
      default -> {
        return Map.of("declined", "Fluss has no such operation");
      }
    }
    return Map.of();
  }

  // ---- The cluster ----

  private void create(JsonNode request) throws Exception {
    cluster = request;
    int brokers = request.get("brokers").asInt();
    var metrics = new ClientMetricGroup(NOPMetricRegistry.INSTANCE, "drill");
    client = RpcClient.create(new Configuration(), metrics, false);
    startZooKeeper();
    startServer(COORDINATOR);
    await(COORDINATOR, () -> zooKeeper.exists("/fluss/metadata/databases/fluss", false) != null);
    for (int broker = 1; broker <= brokers; broker++) {
      startServer(broker);
    }
    for (int broker : List.copyOf(processes.keySet())) {
      await(broker, () -> broker <= COORDINATOR || isRegistered(broker));
    }
    var descriptor =
        TableDescriptor.builder()
            .schema(SCHEMA)
            .distributedBy(1)
            .property("table.replication.factor", Integer.toString(brokers))
            .property("table.log.format", "COMPACTED");
    var create = new CreateTableRequest().setIgnoreIfExists(true);
    create.setTableJson(descriptor.build().toJsonBytes());
    create.setTablePath().setDatabaseName("fluss").setTableName("drill");
    var coordinator = gateway(COORDINATOR, CoordinatorGateway.class);
    await(COORDINATOR, () -> coordinator.createTable(create).get(10, TimeUnit.SECONDS) != null);
    table = Long.parseLong(zooKeeper.getChildren("/fluss/tabletservers/tables", false).get(0));
    await(COORDINATOR, () -> status().get("leader") != null);
  }

  private boolean isRegistered(int broker) throws Exception {
    return zooKeeper.exists("/fluss/tabletservers/ids/" + broker, false) != null;
  }

  private Map<String, ?> status() throws Exception {
    String bucket = "/fluss/tabletservers/tables/" + table + "/buckets/0/leader_isr";
    JsonNode state = JSON.readTree(zooKeeper.getData(bucket, false, null));
    int leader = state.get("leader").asInt();
    Map<String, Object> status = new HashMap<>();
    status.put("leader", leader < 0 ? null : leader);
    status.put("isr", state.get("isr"));
    status.put("acknowledged", acknowledged);
    return status;
  }

  // ---- The clients ----

  private <T extends RpcGateway> T gateway(int id, Class<T> type) throws IOException {
    ServerType role = id == COORDINATOR ? ServerType.COORDINATOR : ServerType.TABLET_SERVER;
    ServerNode node = new ServerNode(id, HOST, port(id), role);
    return GatewayClientProxy.createGatewayProxy(() -> node, client, type);
  }

  private void write(int broker, String value) throws Exception {
    var row = new CompactedRowEncoder(new DataType[] {DataTypes.STRING()});
    row.startNewRow();
    row.encodeField(0, BinaryString.fromString(value));
    var pages = new UnmanagedPagedOutputView(1024);
    var batch = MemoryLogRecordsCompactedBuilder.builder(SCHEMA_ID, 1024, pages, true);
    batch.append(ChangeType.APPEND_ONLY, row.finishRow());
    batch.close();
    var produce = new ProduceLogRequest().setTableId(table).setAcks(-1).setTimeoutMs(600_000);
    produce.addBucketsReq().setBucketId(0).setRecordsBytesView(batch.build());
    gateway(broker, TabletServerGateway.class)
        .produceLog(produce)
        .thenAccept(response -> {
          if (!response.getBucketsRespAt(0).hasErrorCode()) {
            acknowledged.add(value);
          }
        });
  }

  /** A response has the records of one segment, and each record has an offset of its own. */
  private List<String> read(int broker) throws Exception {
    var context =
        LogRecordReadContext.createCompactedRowReadContext(SCHEMA.getRowType(), SCHEMA_ID);
    List<String> values = new ArrayList<>();
    for (byte[] bytes = fetch(broker, 0); bytes.length > 0; bytes = fetch(broker, values.size())) {
      for (var batch : MemoryLogRecords.pointToBytes(bytes).batches()) {
        batch.records(context).forEachRemaining(row -> values.add(row.getRow().getString(0) + ""));
      }
    }
    return values;
  }

  private byte[] fetch(int broker, long offset) throws Exception {
    int consumer = -1;
    var fetch = new FetchLogRequest().setFollowerServerId(consumer).setMaxBytes(1 << 20);
    var ofTable = fetch.addTablesReq().setTableId(table).setProjectionPushdownEnabled(false);
    ofTable.addBucketsReq().setBucketId(0).setFetchOffset(offset).setMaxFetchBytes(1 << 20);
    var response = gateway(broker, TabletServerGateway.class).fetchLog(fetch);
    var bucket = response.get(10, TimeUnit.SECONDS).getTablesRespAt(0).getBucketsRespAt(0);
    if (bucket.hasErrorCode()) {
      throw new IOException("the server responds with error " + bucket.getErrorCode());
    }
    return bucket.hasRecords() ? bucket.getRecords() : new byte[0];
  }

  // ---- The processes ----

  private void startZooKeeper() throws Exception {
    Path settings = home(ZOOKEEPER).resolve("zoo.cfg");
    Files.write(
        settings,
        List.of(
            "dataDir=./data",
            "clientPortAddress=" + HOST,
            "clientPort=" + port(ZOOKEEPER),
            "admin.enableServer=false",
            "tickTime=250",
            "maxSessionTimeout=600000",
            "forceSync=no",
            "preAllocSize=1024"));
    launch(ZOOKEEPER, "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg");
    zooKeeper = new ZooKeeper(HOST + ":" + port(ZOOKEEPER), 600_000, event -> {});
    await(ZOOKEEPER, () -> zooKeeper.getState().isConnected());
  }

  private void startServer(int id) throws IOException {
    // ZooKeeper's client is silent for up to a third of its session even without a pause.
    long session = id == COORDINATOR ? 600_000 : cluster.get("session_ms").asLong() * 5 / 4;
    Files.write(
        home(id).resolve("server.yaml"),
        List.of(
            "tablet-server.id: " + id,
            "bind.listeners: FLUSS://" + HOST + ":" + port(id),
            "data.dir: data",
            "remote.data.dir: " + home(id).resolveSibling("remote"),
            "zookeeper.address: " + HOST + ":" + port(ZOOKEEPER),
            "zookeeper.client.session-timeout: " + session + "ms",
            "log.replica.max-lag-time: " + Math.max(2 * session, 30_000) + "ms",
            "log.replica.min-in-sync-replicas-number: " + cluster.get("min_isr")));
    String type = id == COORDINATOR ? "coordinator.CoordinatorServer" : "tablet.TabletServer";
    launch(id, "org.apache.fluss.server." + type, "--configDir", ".");
  }

  private void launch(int id, String... arguments) throws IOException {
    List<String> command = new ArrayList<>();
    command.add(Path.of(System.getProperty("java.home"), "bin", "java").toString());
    command.addAll(List.of("-Xmx700m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"));
    command.addAll(List.of("-XX:-UsePerfData", "-Dorg.slf4j.simpleLogger.showDateTime=true"));
    command.add("--add-opens=java.base/java.nio=ALL-UNNAMED");
    command.addAll(List.of("-cp", System.getProperty("java.class.path")));
    command.addAll(List.of(arguments));
    ProcessBuilder builder = new ProcessBuilder(command).directory(home(id).toFile());
    builder.environment().put("FLUSS_PLUGINS_DIR", home(id).resolve("plugins").toString());
    builder.redirectOutput(ProcessBuilder.Redirect.appendTo(home(id).resolve("log").toFile()));
    processes.put(id, builder.redirectErrorStream(true).start());
  }

  private void signal(int id, String name) throws Exception {
    String kill = "kill -s " + name + " " + processes.get(id).pid();
    if (!processes.get(id).isAlive()
        || new ProcessBuilder("sh", "-c", kill).start().waitFor() != 0) {
      throw new IOException("server " + id + " has ended");
    }
  }

  /** Tries a condition for two minutes, as long as this process runs. */
  private void await(int id, Callable<Boolean> condition) throws Exception {
    Exception problem = null;
    long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(2);
    while (processes.get(id).isAlive() && System.nanoTime() < deadline) {
      try {
        if (condition.call()) {
          return;
        }
      } catch (Exception error) {
        problem = error;
      }
      Thread.sleep(100);
    }
    throw new IOException("server " + id + " did not get ready; last problem: " + problem);
  }

  private Path home(int id) throws IOException {
    String name = id == ZOOKEEPER ? "zookeeper" : "server-" + id;
    return Files.createDirectories(Path.of(cluster.get("folder").asText(), name));
  }

  /** An idle connection holds each port, so that nothing takes it while its server is down. */
  private int port(int id) throws IOException {
    if (!ports.containsKey(id)) {
      try (ServerSocket listener = new ServerSocket(0, 1, InetAddress.getByName(HOST))) {
        ports.put(id, new Socket[] {new Socket(HOST, listener.getLocalPort()), listener.accept()});
      }
    }
    return ports.get(id)[0].getPort();
  }
}
