package klog.beside;

import static klog.beside.Producers.BATCH;
import static klog.beside.Topics.COMPACT;
import static klog.beside.Topics.SMALL;

import java.util.Map;
import java.util.Optional;
import klog.lose.Node;
import org.apache.kafka.clients.producer.Producer;

/** A stock broker and controller for klog to replicate with. */
final class Neighbour {
  private static final String[] TOPICS = {
    "codecs", "compacted", "starts-later", "starts-in-a-batch", "transactions"
  };

  private final Node broker;
  private final Controller controller;
  private final Producers producers;
  private Producer<byte[], byte[]> producer;

  Neighbour(Servers servers) throws Exception {
    broker = servers.fresh(1, Optional.empty(), Map.of("replica.fetch.backoff.ms", 100));
    Servers.start(broker);
    controller = new Controller(broker, servers.clusterId);
    producers = new Producers(broker, 0);
  }

  /**
   * Fills topics whose only replica is this broker. Returns the node's addresses, its data folder
   * and the records that a consumer reads.
   */
  Map<String, Object> lead() throws Exception {
    try (Topics topics = new Topics(broker)) {
      for (String topic : TOPICS) {
        topics.create(topic, 1, SMALL);
      }
      Producer<byte[], byte[]> transactional = producers.transactional("first", "lz4");
      for (String codec : Producers.CODECS) {
        producer = producers.idempotent(codec);
        transactional.beginTransaction();
        for (int i = 0; i < 6; i++) {
          producers.batch(producer, TOPICS);
          producers.batch(transactional, "transactions");
        }
        producers.batch(producer, 1, "compacted");
        if (codec.equals("gzip")) {
          transactional.abortTransaction();
        } else {
          transactional.commitTransaction();
        }
      }
      topics.awaitMarkers();
      topics.trim("starts-later", 11 * BATCH);
      topics.trim("starts-in-a-batch", 11 * BATCH + 2);
      topics.set("compacted", COMPACT);
      topics.awaitCleaned("compacted", 0);
      // Stop further compaction, so that the replicas can be compared.
      topics.set("compacted", "min.compaction.lag.ms=3600000");
    }
    return Map.of(
        "broker", broker.address(),
        "controller", controller.address(),
        "data", broker.file("-data").toString(),
        "partitions", Consumed.from(broker.address(), "read_uncommitted"));
  }

  Controller controller() {
    return controller;
  }

  /** Writes a batch with acks=all, through a producer that contacts no other broker. */
  void produce(String topic) throws Exception {
    producers.batch(producer, topic);
  }
}
