package klog.bench;

import java.lang.ProcessBuilder.Redirect;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.Future;
import klog.clients.Tool;
import klog.lose.Janitor;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Benchmarks Kafka and klog in turn, and prints a table of the results. */
public final class Bench {
  private record Workload(int bytes, int partitions, int records) {
    @Override
    public String toString() {
      return "%d B, %d partition%s".formatted(bytes, partitions, partitions == 1 ? "" : "s");
    }
  }

  private static final List<Workload> WORKLOADS =
      List.of(
          new Workload(100, 1, 600_000),
          new Workload(100, 64, 600_000),
          new Workload(1024, 1, 100_000),
          new Workload(1024, 64, 100_000));

  /**
   * Records per second for the latency test. At saturation the test would measure the client's
   * queue.
   */
  private static final int RATE = 1000;

  /** How often kcat reads a topic, because one pass takes too little of the brokers' time. */
  private static final int PASSES = 5;

  private static final String METHOD =
      """

      Each system has three brokers with acks=all, min ISR 2, no flush and sessions of 9 s.
      Kafka has the JVM flags of its start script, and a heap of 1 GiB.
      A cell with a range is the median of %d rounds, after %d rounds that warm up the JVMs. Other
      cells are measured once. The systems take turns to go first, and each waits until the rest
      are idle. All clients run in one JVM, on the brokers' cores, and producers are idempotent.
      Memory and CPU are summed over the three brokers.
      Produce rates and latencies come from ProducerPerformance, which counts whole milliseconds.
      Round trips send one record at a time, and use a finer clock.
      Consume rates come from the fetch time of ConsumerPerformance, and those of librdkafka from
      the whole run time of kcat, which discards the records.
      The start time ends at the first acknowledgement on an automatically created topic. It does
      not include formatting Kafka's storage.
      The time without a leader runs from the signal to the next acknowledgement, for a producer
      with a request timeout of 500 ms. This run used %s of the full number of records.
      """;

  private final Janitor janitor = new Janitor(Optional.empty());
  private final List<Brokers> systems = new ArrayList<>();
  private final Table table = new Table();
  private final double scale;
  private int topics;

  private Bench(double scale) throws Exception {
    this.scale = scale;
  }

  /**
   * The arguments are klog's binary, the scale factor for record counts, the numbers of warm-up and
   * measured rounds, the systems to measure, the benchmarks to run, and optionally an earlier klog
   * binary.
   */
  public static void main(String[] arguments) {
    // ProducerPerformance prints its numbers in the default locale.
    Locale.setDefault(Locale.ROOT);
    try {
      Bench bench = new Bench(Double.parseDouble(arguments[1]));
      int warm = Integer.parseInt(arguments[2]);
      int rounds = Integer.parseInt(arguments[3]);
      bench.start(arguments[0], arguments[4]);
      if (arguments.length > 6) {
        bench.start(Brokers.klog(Table.BEFORE, bench.janitor, arguments[6]));
      }
      try {
        bench.measure(warm, rounds, arguments[5]);
      } finally {
        bench.table.print();
      }
      System.out.print(METHOD.formatted(rounds, warm, arguments[1]));
      if (arguments[5].contains("expiry")) {
        System.out.print(Expiry.Size.scaled(bench.scale).method());
      }
      if (arguments[5].contains("idle")) {
        System.out.print(Idle.method());
      }
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  private void start(String binary, String names) throws Exception {
    // Run the client against a throwaway cluster, so that no measurement includes class loading.
    Brokers spare = Brokers.klog("klog", janitor, binary);
    secondsToFirstRecord(spare);
    spare.killAll();
    for (String name : names.split(",")) {
      start(name.equals("klog") ? Brokers.klog(name, janitor, binary) : Brokers.kafka(janitor));
    }
  }

  private void start(Brokers brokers) throws Exception {
    awaitIdle();
    table.add("start, s", brokers, secondsToFirstRecord(brokers));
    table.add("memory after start, MiB", brokers, brokers.memoryMiB());
    systems.add(brokers);
  }

  private static double secondsToFirstRecord(Brokers brokers) throws Exception {
    try (var producer = new Clients(brokers).eagerProducer(20)) {
      long start = System.nanoTime();
      brokers.start(Brokers.IDS);
      producer.send(new ProducerRecord<>("first", new byte[100])).get();
      return (System.nanoTime() - start) / 1e9;
    }
  }

  private void measure(int warm, int rounds, String parts) throws Exception {
    for (int round = -warm; round < rounds; round++) {
      System.err.println(round < 0 ? "warming up" : "round " + (round + 1));
      for (Workload workload : WORKLOADS) {
        for (Brokers brokers : systems) {
          load(brokers, workload, parts, round < 0 ? new Table() : table);
        }
      }
      Collections.reverse(systems);
    }
    for (int round = 0; round < rounds && parts.contains("partitions"); round++) {
      for (Brokers brokers : systems) {
        table.add("failover of 1,000 partitions under load, s", brokers, wideFailover(brokers));
      }
      Collections.reverse(systems);
    }
    if (parts.contains("failover")) {
      failover();
    }
    // These come last, because one changes the brokers' settings, and the other ends them.
    if (parts.contains("expiry")) {
      expiry(warm, rounds);
    }
    if (parts.contains("idle")) {
      for (Brokers brokers : systems) {
        Idle.scaled(brokers, scale).measure(table);
        brokers.killAll();
      }
    }
  }

  private void expiry(int warm, int rounds) throws Exception {
    List<Expiry> expiries = new ArrayList<>();
    for (Brokers brokers : systems) {
      expiries.add(new Expiry(brokers, Expiry.Size.scaled(scale)));
    }
    for (int round = -warm; round < rounds; round++) {
      System.err.println(round < 0 ? "expiry: warming up" : "expiry: round " + (round + 1));
      for (Expiry expiry : expiries) {
        awaitIdle();
        expiry.measure(round < 0 ? new Table() : table);
      }
      Collections.reverse(expiries);
    }
  }

  private void failover() throws Exception {
    // Measure SIGSTOP before SIGKILL, because a restarted JVM is no longer warmed up.
    for (String signal : List.of("STOP", "KILL")) {
      for (boolean isController : List.of(false, true)) {
        for (Brokers brokers : systems) {
          String row = "without a leader after SIG%s of %s, s";
          row = row.formatted(signal, isController ? "the active controller" : "another broker");
          table.add(row, brokers, secondsWithoutLeader(brokers, signal, isController));
        }
      }
    }
  }

  private void load(Brokers brokers, Workload workload, String parts, Table into) throws Exception {
    if (!parts.contains("throughput") && !parts.contains("latency")) {
      return;
    }
    Clients clients = new Clients(brokers);
    String topic = "load-" + ++topics;
    clients.create(new NewTopic(topic, workload.partitions(), (short) 3));
    if (parts.contains("throughput")) {
      throughput(brokers, topic, workload, into);
      if (parts.contains("librdkafka") && workload.partitions() == 1) {
        consumeWithKcat(brokers, topic, workload, into);
      }
    }
    if (parts.contains("latency")) {
      latency(brokers, topic, workload, into);
    }
    clients.delete(topic);
  }

  private void throughput(Brokers brokers, String topic, Workload workload, Table into)
      throws Exception {
    int count = scaled(workload.records());
    awaitIdle();
    double before = brokers.cpuSeconds();
    String printed = produce(brokers, topic, workload, count, "--throughput -1");
    double between = brokers.cpuSeconds();
    double clientBefore = clientCpuSeconds();
    double seconds = consume(brokers, topic, count);
    double client = clientCpuSeconds() - clientBefore;
    double after = brokers.cpuSeconds();
    double rate = Table.number("sent, ([\\d.]+) records/sec", printed);
    into.add(workload + ": produce, records/s", brokers, rate);
    into.add(workload + ": CPU per produced record, µs", brokers, (between - before) * 1e6 / count);
    into.add(workload + ": consume, records/s", brokers, count / seconds);
    into.add(workload + ": CPU per consumed record, µs", brokers, (after - between) * 1e6 / count);
    into.add(workload + ": the consumer's own CPU per record, µs", brokers, client * 1e6 / count);
    into.add(workload + ": memory, MiB", brokers, brokers.memoryMiB());
  }

  private void consumeWithKcat(Brokers brokers, String topic, Workload workload, Table into)
      throws Exception {
    int count = scaled(workload.records());
    // With its default queue, librdkafka would pause for a second whenever that is full.
    String command =
        "kcat -C -q -b %s -t %s -p 0 -o beginning -c %d -f %%R"
            + " -X queued.min.messages=10000000 -X queued.max.messages.kbytes=2000000";
    var kcat = new ProcessBuilder(command.formatted(brokers.servers(), topic, count).split(" "));
    kcat.redirectOutput(Redirect.DISCARD).redirectError(Redirect.INHERIT);

    awaitIdle();
    double before = brokers.cpuSeconds();
    long start = System.nanoTime();
    for (int pass = 0; pass < PASSES; pass++) {
      if (kcat.start().waitFor() != 0) {
        throw new IllegalStateException("kcat could not read from " + brokers.name);
      }
    }
    double seconds = (System.nanoTime() - start) / 1e9;
    double cpu = brokers.cpuSeconds() - before;

    double records = (double) PASSES * count;
    double gigabytes = records * workload.bytes() / 1e9;
    into.add(workload + ": librdkafka consumes, records/s", brokers, records / seconds);
    into.add(workload + ": CPU per GB that librdkafka consumes, s", brokers, cpu / gigabytes);
  }

  private static double clientCpuSeconds() {
    return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos() / 1e9;
  }

  private void latency(Brokers brokers, String topic, Workload workload, Table into)
      throws Exception {
    int count = scaled(2 * RATE);
    awaitIdle();
    String options = "--throughput %d --warmup-records %d".formatted(RATE, count / 10);
    String printed = produce(brokers, topic, workload, count, "linger.ms=0 " + options);
    for (int percent : List.of(50, 99)) {
      String row = "%s: p%d latency at %d records/s, ms".formatted(workload, percent, RATE);
      into.add(row, brokers, Table.number("(\\d+) ms " + percent + "th", printed));
    }
    double[] times = new Clients(brokers).roundTrips(topic, scaled(500), workload.bytes());
    for (int percent : List.of(50, 99)) {
      String row = "%s: p%d round trip, ms".formatted(workload, percent);
      into.add(row, brokers, times[times.length * percent / 100]);
    }
  }

  /**
   * Runs ProducerPerformance, and returns its output. {@code more} holds any producer settings,
   * followed by options for the tool.
   */
  private String produce(Brokers brokers, String topic, Workload workload, int count, String more)
      throws Exception {
    // Use a payload file. With --record-size the tool would generate every byte at random, which
    // takes CPU time from the brokers.
    Path payload = janitor.folder().resolve("payload");
    Files.writeString(payload, "x".repeat(workload.bytes()));
    String arguments =
        "--bootstrap-server %s --topic %s --num-records %d --payload-file %s"
            + " --command-property acks=all %s";
    arguments = arguments.formatted(brokers.servers(), topic, count, payload, more);
    String printed = Tool.run("ProducerPerformance", arguments, "");
    // The tool counts only acknowledged records, and exits with 0 even if some failed.
    if (printed.lines().noneMatch(line -> line.startsWith(count + " records sent"))) {
      throw new IllegalStateException(
          "%s did not accept all records:%n%s".formatted(brokers.name, printed));
    }
    return printed;
  }

  /** Runs ConsumerPerformance, and returns its fetch time in seconds, excluding the rebalance. */
  private double consume(Brokers brokers, String topic, int count) throws Exception {
    String arguments =
        "--bootstrap-server %s --topic %s --group %s --num-records %d --timeout 60000";
    arguments = arguments.formatted(brokers.servers(), topic, topic, count);
    String printed = Tool.run("ConsumerPerformance", arguments + " --hide-header", "");
    String[] cells = printed.strip().split(", ");
    if (cells.length != 10 || Long.parseLong(cells[4]) < count) {
      throw new IllegalStateException(
          "%s did not serve all records:%n%s".formatted(brokers.name, printed));
    }
    return Math.max(Long.parseLong(cells[7]), 1) / 1e3;
  }

  private double secondsWithoutLeader(Brokers brokers, String signal, boolean isController)
      throws Exception {
    Clients clients = new Clients(brokers);
    List<Integer> replicas = new ArrayList<>(Brokers.IDS);
    Collections.rotate(replicas, -replicas.indexOf(clients.activeController()));
    Collections.rotate(replicas, isController ? 0 : -1);
    int leader = replicas.get(0);
    String topic = "failover-" + ++topics;
    clients.create(new NewTopic(topic, Map.of(0, replicas)));
    var record = new ProducerRecord<byte[], byte[]>(topic, new byte[100]);
    awaitIdle();
    double seconds;
    // Use a long reconnect back-off, because a producer asks no other broker for metadata while it
    // is connecting to the dead leader.
    try (var producer = clients.eagerProducer(1000)) {
      producer.send(record).get();
      if (producer.partitionsFor(topic).get(0).leader().id() != leader) {
        throw new IllegalStateException("the first replica of " + topic + " does not lead it");
      }
      long start = System.nanoTime();
      brokers.signal(leader, signal);
      producer.send(record).get();
      seconds = (System.nanoTime() - start) / 1e9;
    }
    if (signal.equals("KILL")) {
      brokers.start(List.of(leader));
    } else {
      brokers.signal(leader, "CONT");
    }
    // Wait for the old leader to rejoin the ISR. It must have left the ISR, because a record was
    // acknowledged after the signal.
    clients.awaitInSync(topic);
    return seconds;
  }

  /** Kills the leader of 1,000 busy partitions, and times a further write to each of them. */
  private double wideFailover(Brokers brokers) throws Exception {
    Clients clients = new Clients(brokers);
    List<Integer> replicas = new ArrayList<>(Brokers.IDS);
    Collections.rotate(replicas, -1 - replicas.indexOf(clients.activeController()));
    Map<Integer, List<Integer>> assignment = new TreeMap<>();
    for (int partition = 0; partition < 1000; partition++) {
      assignment.put(partition, replicas);
    }
    String topic = "wide-" + ++topics;
    clients.create(new NewTopic(topic, assignment));
    long start = 0;
    double seconds;
    try (var producer = clients.eagerProducer(1000)) {
      List<Future<?>> sent = new ArrayList<>();
      for (int sweep = 0; sweep <= 20; sweep++) {
        if (sweep == 20) {
          start = System.nanoTime();
          brokers.signal(replicas.get(0), "KILL");
        } else {
          producer.flush();
        }
        for (int partition : assignment.keySet()) {
          sent.add(producer.send(new ProducerRecord<>(topic, partition, null, new byte[100])));
        }
      }
      for (Future<?> acknowledgement : sent) {
        acknowledgement.get();
      }
      seconds = (System.nanoTime() - start) / 1e9;
    }
    brokers.start(List.of(replicas.get(0)));
    clients.awaitInSync(topic);
    clients.delete(topic);
    awaitIdle();
    return seconds;
  }

  private int scaled(int count) {
    return Math.max((int) (count * scale), 100);
  }

  /** Waits for at most 3 s until the brokers use less than a fifth of a core, JIT included. */
  private void awaitIdle() throws Exception {
    for (int i = 0; i < 20; i++) {
      double before = cpuSeconds();
      Thread.sleep(150);
      if (cpuSeconds() - before < 0.025) {
        return;
      }
    }
  }

  private double cpuSeconds() throws Exception {
    double seconds = 0;
    for (Brokers brokers : systems) {
      seconds += brokers.cpuSeconds();
    }
    return seconds;
  }
}
