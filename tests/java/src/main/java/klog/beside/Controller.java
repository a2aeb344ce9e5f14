package klog.beside;

import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import klog.lose.Await;
import klog.lose.Link;
import klog.lose.Node;
import klog.lose.NotSetUp;
import klog.lose.Wire;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.AlterPartitionReassignmentsRequestData;
import org.apache.kafka.common.message.AlterPartitionReassignmentsRequestData.ReassignablePartition;
import org.apache.kafka.common.message.AlterPartitionReassignmentsRequestData.ReassignableTopic;
import org.apache.kafka.common.message.BrokerHeartbeatRequestData;
import org.apache.kafka.common.message.BrokerRegistrationRequestData;
import org.apache.kafka.common.metadata.BeginTransactionRecord;
import org.apache.kafka.common.metadata.EndTransactionRecord;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.AlterPartitionReassignmentsRequest;
import org.apache.kafka.common.requests.BrokerHeartbeatRequest;
import org.apache.kafka.common.requests.BrokerHeartbeatResponse;
import org.apache.kafka.common.requests.BrokerRegistrationRequest;
import org.apache.kafka.common.requests.BrokerRegistrationResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.image.TopicImage;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.metadata.PartitionRegistration;

/**
 * Registers a klog node with Kafka's controller, sends its heartbeats, and reads the metadata log
 * for it. Kafka's Admin client cannot be used, because it might send its requests to the klog node.
 */
final class Controller {
  private static final int TIMEOUT_MS = 30_000;

  private final Node node;
  private final String clusterId;
  private final ScheduledExecutorService heartbeats = Executors.newSingleThreadScheduledExecutor();

  Controller(Node node, String clusterId) {
    this.node = node;
    this.clusterId = clusterId;
  }

  String address() {
    return Wire.HOST + ":" + node.controllerPort();
  }

  /** Registers a broker that listens at a loopback port, and returns its epoch once unfenced. */
  long register(int id, int port) throws Exception {
    BrokerRegistrationRequestData data =
        new BrokerRegistrationRequestData()
            .setBrokerId(id)
            .setClusterId(clusterId)
            .setIncarnationId(Uuid.randomUuid())
            .setLogDirs(List.of(Uuid.randomUuid()));
    var listener = new BrokerRegistrationRequestData.Listener();
    data.listeners().add(listener.setName("PLAINTEXT").setHost(Wire.HOST).setPort(port));
    // Claim the stock broker's features, so that Kafka treats the node as the same release.
    for (var it : metadata().cluster().broker(node.id()).supportedFeatures().entrySet()) {
      data.features()
          .add(
              new BrokerRegistrationRequestData.Feature()
                  .setName(it.getKey())
                  .setMinSupportedVersion(it.getValue().min())
                  .setMaxSupportedVersion(it.getValue().max()));
    }
    var answer = (BrokerRegistrationResponse) ask(new BrokerRegistrationRequest.Builder(data));
    long epoch = answer.data().brokerEpoch();
    Await.until("broker " + id + " to be unfenced", () -> heartbeat(id, epoch));
    heartbeats.scheduleWithFixedDelay(() -> heartbeat(id, epoch), 1, 1, TimeUnit.SECONDS);
    return epoch;
  }

  private boolean heartbeat(int id, long epoch) {
    BrokerHeartbeatRequestData data =
        new BrokerHeartbeatRequestData()
            .setBrokerId(id)
            .setBrokerEpoch(epoch)
            .setCurrentMetadataOffset(epoch);
    var answer = (BrokerHeartbeatResponse) ask(new BrokerHeartbeatRequest.Builder(data));
    return !answer.data().isFenced();
  }

  /** Begins a reassignment of the topic's partition. */
  void assign(String topic, List<Integer> replicas) {
    ReassignableTopic target = new ReassignableTopic().setName(topic);
    target.partitions().add(new ReassignablePartition().setReplicas(replicas));
    var data = new AlterPartitionReassignmentsRequestData().setTimeoutMs(TIMEOUT_MS);
    ask(new AlterPartitionReassignmentsRequest.Builder(data.setTopics(List.of(target))));
  }

  /** Returns the state of the topic's partition and of all brokers, from the metadata log. */
  Map<String, Object> image(String name) throws IOException {
    MetadataImage image = metadata();
    TopicImage topic = image.topics().getTopic(name);
    PartitionRegistration partition = topic.partitions().get(0);
    Map<Integer, Object> brokers = new TreeMap<>();
    image
        .cluster()
        .brokers()
        .forEach((id, it) -> brokers.put(id, Map.of("epoch", it.epoch(), "fenced", it.fenced())));
    HexFormat hex = HexFormat.of();
    Uuid id = topic.id();
    return Map.of(
        "topic_id",
            hex.toHexDigits(id.getMostSignificantBits())
                + hex.toHexDigits(id.getLeastSignificantBits()),
        "leader", partition.leader,
        "leader_epoch", partition.leaderEpoch,
        "partition_epoch", partition.partitionEpoch,
        "replicas", partition.replicas,
        "isr", partition.isr,
        "brokers", brokers);
  }

  /**
   * Reads the metadata log. With a single voter, every record in it can be treated as committed.
   */
  private MetadataImage metadata() throws IOException {
    Path log = node.file("-data").resolve("__cluster_metadata-0/" + "0".repeat(20) + ".log");
    MetadataDelta delta = new MetadataDelta.Builder().setImage(MetadataImage.EMPTY).build();
    ByteBuffer bytes = ByteBuffer.wrap(Files.readAllBytes(log));
    for (RecordBatch batch : MemoryRecords.readableRecords(bytes).batches()) {
      if (!batch.isControlBatch()) {
        for (Record record : batch) {
          ByteBufferAccessor value = new ByteBufferAccessor(record.value());
          var message = MetadataRecordSerde.INSTANCE.read(value, record.valueSize()).message();
          // Skip the transaction markers, which only enclose the bootstrap records.
          if (!(message instanceof BeginTransactionRecord
              || message instanceof EndTransactionRecord)) {
            delta.replay(message);
          }
        }
      }
    }
    return delta.apply(MetadataProvenance.EMPTY);
  }

  private AbstractResponse ask(AbstractRequest.Builder<?> builder) {
    AbstractRequest request = builder.build();
    RequestHeader header = new RequestHeader(request.apiKey(), request.version(), "beside", 0);
    try (Socket socket = new Socket(Wire.HOST, node.controllerPort())) {
      socket.setSoTimeout(TIMEOUT_MS);
      Link.writeFrame(socket, Utils.toArray(request.serializeWithHeader(header)));
      AbstractResponse answer =
          AbstractResponse.parseResponse(ByteBuffer.wrap(Link.readFrame(socket)), header);
      if (answer.errorCounts().keySet().stream().anyMatch(error -> error != Errors.NONE)) {
        throw new NotSetUp("the controller rejected " + request + ": " + answer);
      }
      return answer;
    } catch (IOException e) {
      throw new NotSetUp("the controller did not respond to " + request + ": " + e);
    }
  }
}
