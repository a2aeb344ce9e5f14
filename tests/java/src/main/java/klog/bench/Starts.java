package klog.bench;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import klog.lose.Await;
import klog.lose.Janitor;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** Measures the startup of a single broker with a large log or many partitions. */
public final class Starts {
  private static final List<Integer> ONE = List.of(1);
  private static final int RECORD_BYTES = 4000;
  private static final int TOPIC_PARTITIONS = 1000;

  private record Size(String name, int partitions, int records) {}

  /** The large logs come last, because writing them keeps the disk busy for minutes afterwards. */
  private static final List<Size> SIZES =
      List.of(
          new Size("1,000 partitions", 1000, 1000),
          new Size("10,000 partitions", 10_000, 10_000),
          new Size("1 GB", 1, 250_000),
          new Size("10 GB", 1, 2_500_000));

  private Starts() {}

  /** The arguments are klog's binary and a comma-separated list of the systems to measure. */
  public static void main(String[] arguments) throws Exception {
    Janitor janitor = new Janitor(Optional.empty());
    Table table = new Table();
    for (Size size : SIZES) {
      for (String name : arguments[1].split(",")) {
        measure(
            name.equals("klog")
                ? Brokers.klog(name, janitor, arguments[0], ONE)
                : Brokers.kafka(janitor, ONE),
            size,
            table);
      }
    }
    table.print();
    System.out.println(
        "\nA start lasts until a client has every partition's end offset. The page cache is warm.");
  }

  private static void measure(Brokers broker, Size size, Table table) throws Exception {
    broker.set(1, "log.flush.offset.checkpoint.interval.ms=5000");
    broker.set(1, "log.initial.task.delay.ms=0");
    broker.start(ONE);
    Clients clients = new Clients(broker);
    List<TopicPartition> all = fill(clients, size);
    // Give the broker time to checkpoint its recovery points.
    Thread.sleep(8000);
    for (String signal : List.of("KILL", "TERM")) {
      broker.signal(1, signal);
      long began = System.nanoTime();
      broker.start(ONE);
      try (var consumer = clients.consumer()) {
        Await.until(
            "all records",
            () ->
                consumer.endOffsets(all).values().stream().mapToLong(it -> it).sum()
                    == size.records);
      }
      String row = size.name + ", after SIG" + signal;
      table.add(row + ": seconds", broker, (System.nanoTime() - began) / 1e9);
      table.add(row + ": MB read", broker, broker.readMegabytes(1));
    }
    table.add(size.name + ": MiB of memory", broker, broker.memoryMiB());
    table.add(size.name + ": open files", broker, broker.openFiles(1));
    broker.killAll();
    broker.replaceDisk(1);
  }

  private static List<TopicPartition> fill(Clients clients, Size size) throws Exception {
    List<TopicPartition> all = new ArrayList<>();
    try (var admin = clients.admin();
        var consumer = clients.consumer();
        var producer = clients.bulkProducer()) {
      while (all.size() < size.partitions) {
        var topic =
            new NewTopic("t" + all.size(), Math.min(size.partitions, TOPIC_PARTITIONS), (short) 1);
        admin.createTopics(List.of(topic)).all().get();
        for (int index = 0; index < topic.numPartitions(); index++) {
          all.add(new TopicPartition(topic.name(), index));
        }
        consumer.endOffsets(all);
      }
      byte[] value = new byte[RECORD_BYTES];
      for (int number = 0; number < size.records; number++) {
        TopicPartition to = all.get(number % all.size());
        producer.send(new ProducerRecord<>(to.topic(), to.partition(), null, value));
      }
    }
    return all;
  }
}
