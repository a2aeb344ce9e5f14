package klog.replay;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;
import org.apache.kafka.common.requests.ProduceResponse;
import org.apache.kafka.controller.SteppedController;
import org.apache.kafka.server.common.RequestLocal;
import org.apache.kafka.server.common.TransactionVersion;
import org.apache.kafka.storage.internals.log.AppendOrigin;
import org.apache.kafka.storage.internals.log.VerificationGuard;
import scala.jdk.javaapi.CollectionConverters;
import scala.runtime.BoxedUnit;

/** Produces the values 1, 2, 3 and so on, and records the responses. */
final class Producer {
  /** The response for a value. The offset is null if the value was not appended. */
  record Answer(int value, short error, Long offset) {}

  private static final int MOST = 31;
  private static final Map<String, Integer> ACKS = Map.of("none", 0, "leader", 1, "all", -1);

  private final List<Answer> answers = new ArrayList<>();
  private int produced;

  void produce(Broker broker, String acks) {
    if (produced == MOST) {
      throw new Refused("properties can be checked for at most " + MOST + " records");
    }
    int value = ++produced;
    MemoryRecords records =
        MemoryRecords.withRecords(Compression.NONE, new SimpleRecord(new byte[] {(byte) value}));
    broker.replicas.appendRecords(
        Integer.MAX_VALUE,
        ACKS.get(acks).shortValue(),
        false,
        AppendOrigin.CLIENT,
        CollectionConverters.asScala(Map.of(SteppedController.PARTITION, records)),
        responses -> {
          if (!acks.equals("none")) {
            hear(value, responses.get(SteppedController.PARTITION));
          }
          return BoxedUnit.UNIT;
        },
        statistics -> BoxedUnit.UNIT,
        RequestLocal.noCaching(),
        CollectionConverters.asScala(Map.<TopicPartition, VerificationGuard>of()),
        TransactionVersion.TV_UNKNOWN);
    broker.replicas.tryCompleteActions();
  }

  private void hear(int value, ProduceResponse.PartitionResponse response) {
    answers.add(new Answer(value, response.error.code(), Views.known(response.baseOffset)));
    if (response.baseOffset < 0) {
      // The produce was rejected before the append, so the next one reuses its value.
      produced--;
    }
  }

  /**
   * Takes the responses, sorted by value. Each produce stands for a separate client, so the
   * responses within a step have no order.
   */
  List<Answer> takeAnswers() {
    List<Answer> all = answers.stream().sorted(Comparator.comparing(Answer::value)).toList();
    answers.clear();
    return all;
  }
}
