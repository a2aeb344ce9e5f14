package org.apache.kafka.controller;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.OptionalLong;
import kafka.server.KafkaRaftServer;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.config.TopicConfig;
import org.apache.kafka.common.errors.ApiException;
import org.apache.kafka.common.message.BrokerHeartbeatRequestData;
import org.apache.kafka.common.message.BrokerRegistrationRequestData;
import org.apache.kafka.common.message.RequestHeaderData;
import org.apache.kafka.common.metadata.BrokerRegistrationChangeRecord;
import org.apache.kafka.common.metadata.ClearElrRecord;
import org.apache.kafka.common.metadata.ConfigRecord;
import org.apache.kafka.common.metadata.FeatureLevelRecord;
import org.apache.kafka.common.metadata.MetadataRecordType;
import org.apache.kafka.common.metadata.PartitionChangeRecord;
import org.apache.kafka.common.metadata.PartitionRecord;
import org.apache.kafka.common.metadata.RegisterBrokerRecord;
import org.apache.kafka.common.metadata.TopicRecord;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.AlterPartitionRequest;
import org.apache.kafka.common.requests.AlterPartitionResponse;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.metadata.BrokerRegistration;
import org.apache.kafka.metadata.PartitionRegistration;
import org.apache.kafka.metadata.VersionRange;
import org.apache.kafka.server.common.ApiMessageAndVersion;
import org.apache.kafka.server.common.EligibleLeaderReplicasVersion;
import org.apache.kafka.server.common.MetadataVersion;

/**
 * Replaces QuorumController: runs Kafka's control managers over a metadata log that commits at
 * once. This class is in Kafka's package because their methods are not public.
 */
public final class SteppedController {
  /** The only partition in the cluster. */
  public static final TopicIdPartition PARTITION =
      new TopicIdPartition(new Uuid(1, 1), 0, "orders");

  private static final String CLUSTER = "cluster";
  private static final Map<String, VersionRange> FEATURES =
      QuorumFeatures.defaultSupportedFeatureMap(false);

  private final Time clock;
  private final List<ApiMessage> log = new ArrayList<>();
  private final FeatureControlManager features;
  private final ConfigurationControlManager configs;
  private final ClusterControlManager cluster;
  private final ReplicationControlManager replication;

  private SteppedController(Time clock, List<ApiMessage> committed) {
    this.clock = clock;
    features =
        new FeatureControlManager.Builder()
            .setQuorumFeatures(new QuorumFeatures(0, FEATURES, List.of(0)))
            .build();
    configs =
        new ConfigurationControlManager.Builder()
            .setFeatureControl(features)
            .setKafkaConfigSchema(KafkaRaftServer.configSchema())
            .build();
    cluster =
        new ClusterControlManager.Builder()
            .setClusterId(CLUSTER)
            .setTime(clock)
            .setFeatureControlManager(features)
            .setBrokerShutdownHandler(this::endFormerLife)
            .build();
    replication =
        new ReplicationControlManager.Builder()
            .setFeatureControl(features)
            .setConfigurationControl(configs)
            .setClusterControl(cluster)
            .build();
    committed.forEach(this::replay);
    cluster.activate();
  }

  /** Creates a new cluster at the release's newest metadata version. */
  public static SteppedController format(Time clock, boolean hasElr) {
    return new SteppedController(
        clock,
        List.of(
            new FeatureLevelRecord()
                .setName(MetadataVersion.FEATURE_NAME)
                .setFeatureLevel(MetadataVersion.latestProduction().featureLevel()),
            new FeatureLevelRecord()
                .setName(EligibleLeaderReplicasVersion.FEATURE_NAME)
                .setFeatureLevel((short) (hasElr ? 1 : 0))));
  }

  /** Returns another controller, which replays the log and becomes active. */
  public SteppedController successor() {
    return new SteppedController(clock, log);
  }

  /** Creates the topic. The first replica leads, and all replicas are in the ISR. */
  public void createTopic(List<Integer> replicas, int minIsr, boolean mayElectUncleanly) {
    replay(new TopicRecord().setName(PARTITION.topic()).setTopicId(PARTITION.topicId()));
    replay(
        new PartitionRecord()
            .setTopicId(PARTITION.topicId())
            .setPartitionId(PARTITION.partition())
            .setReplicas(replicas)
            .setIsr(replicas)
            .setDirectories(replicas.stream().map(SteppedController::directory).toList())
            .setLeader(replicas.get(0))
            .setLeaderEpoch(0)
            .setPartitionEpoch(0));
    configure(TopicConfig.MIN_IN_SYNC_REPLICAS_CONFIG, minIsr);
    configure(TopicConfig.UNCLEAN_LEADER_ELECTION_ENABLE_CONFIG, mayElectUncleanly);
  }

  /** Changes a setting of the topic. */
  public void configure(String name, Object value) {
    ConfigResource topic = new ConfigResource(ConfigResource.Type.TOPIC, PARTITION.topic());
    Map.Entry<AlterConfigOp.OpType, String> set =
        Map.entry(AlterConfigOp.OpType.SET, value.toString());
    commit(configs.incrementalAlterConfigs(Map.of(topic, Map.of(name, set)), false, true));
  }

  /**
   * Registers a broker with the epoch from its clean shutdown marker, and returns its new epoch.
   */
  public long register(int broker, long marker) {
    long epoch = lastBrokerEpoch() + 1;
    BrokerRegistrationRequestData request =
        new BrokerRegistrationRequestData()
            .setClusterId(CLUSTER)
            .setBrokerId(broker)
            .setIncarnationId(new Uuid(3, epoch))
            .setLogDirs(List.of(directory(broker)))
            .setPreviousBrokerEpoch(marker);
    request
        .listeners()
        .add(
            new BrokerRegistrationRequestData.Listener()
                .setName("PLAINTEXT")
                .setHost("localhost")
                .setPort(1));
    FEATURES.forEach((name, range) ->
        request
            .features()
            .add(
                new BrokerRegistrationRequestData.Feature()
                    .setName(name)
                    .setMinSupportedVersion(range.min())
                    .setMaxSupportedVersion(range.max())));
    return commit(
            cluster.registerBroker(
                request, epoch, features.finalizedFeatures(Long.MAX_VALUE), true))
        .epoch();
  }

  private void endFormerLife(int broker, boolean wasClean, List<ApiMessageAndVersion> records) {
    replication.handleBrokerShutdown(broker, wasClean, records);
  }

  /**
   * Handles the heartbeat of a caught-up broker. A broker in controlled shutdown requests the
   * shutdown again in every heartbeat.
   */
  public void heartbeat(int broker) {
    cluster.trackBrokerHeartbeat(broker, epoch(broker));
    BrokerHeartbeatRequestData request =
        new BrokerHeartbeatRequestData()
            .setBrokerId(broker)
            .setBrokerEpoch(epoch(broker))
            .setCurrentMetadataOffset(log.size())
            .setWantShutDown(cluster.inControlledShutdown(broker));
    commit(
        replication.processBrokerHeartbeat(
            request, cluster.registerBrokerRecordOffset(broker).orElseThrow()));
  }

  /** Backdates a broker's last heartbeat, and lets the controller fence it. */
  public void expireSession(int broker) {
    cluster
        .heartbeatManager()
        .tracker()
        .updateContactTime(new BrokerIdAndEpoch(broker, epoch(broker)), 0);
    commit(replication.maybeFenceOneStaleBroker());
  }

  /**
   * Begins a controlled shutdown as if the broker led a partition. Kafka would immediately fence a
   * broker that leads no partition.
   */
  public void beginShutdown(int broker) {
    List<ApiMessageAndVersion> records = new ArrayList<>();
    replication.handleBrokerInControlledShutdown(broker, epoch(broker), records);
    commit(ControllerResult.of(records, null));
  }

  /** Runs an election that only this broker can win, like a preferred leader election. */
  public void elect(int broker) {
    new PartitionChangeBuilder(
            partition(),
            PARTITION.topicId(),
            PARTITION.partition(),
            candidate -> candidate == broker && cluster.isActive(candidate),
            features.metadataVersionOrThrow(),
            replication.getTopicEffectiveMinIsr(PARTITION.topic()),
            features.isElrFeatureEnabled())
        .setDefaultDirProvider(cluster::defaultDir)
        .build()
        .ifPresent(record -> replay(record.message()));
  }

  /** Handles a leader's AlterPartition request. */
  public AbstractResponse alterPartition(AlterPartitionRequest request) {
    RequestHeaderData header =
        new RequestHeaderData()
            .setRequestApiKey(request.apiKey().id)
            .setRequestApiVersion(request.version());
    ControllerRequestContext context =
        new ControllerRequestContext(header, KafkaPrincipal.ANONYMOUS, OptionalLong.empty());
    try {
      return new AlterPartitionResponse(
          commit(replication.alterPartition(context, request.data().duplicate())));
    } catch (ApiException e) {
      return request.getErrorResponse(e);
    }
  }

  private <T> T commit(ControllerResult<T> result) {
    result.records().forEach(record -> replay(record.message()));
    return result.response();
  }

  private void replay(ApiMessage record) {
    switch (MetadataRecordType.fromId(record.apiKey())) {
      case FEATURE_LEVEL_RECORD -> features.replay((FeatureLevelRecord) record);
      case CONFIG_RECORD -> configs.replay((ConfigRecord) record);
      case REGISTER_BROKER_RECORD -> cluster.replay((RegisterBrokerRecord) record, log.size());
      case BROKER_REGISTRATION_CHANGE_RECORD ->
          cluster.replay((BrokerRegistrationChangeRecord) record);
      case TOPIC_RECORD -> replication.replay((TopicRecord) record);
      case PARTITION_RECORD -> replication.replay((PartitionRecord) record);
      case PARTITION_CHANGE_RECORD -> replication.replay((PartitionChangeRecord) record);
      case CLEAR_ELR_RECORD -> replication.replay((ClearElrRecord) record);
      default -> throw new IllegalStateException("cannot replay the record " + record);
    }
    log.add(record);
  }

  private static Uuid directory(int broker) {
    return new Uuid(2, broker);
  }

  private long epoch(int broker) {
    return brokers().get(broker).epoch();
  }

  /** Returns every record so far. */
  public List<ApiMessage> log() {
    return List.copyOf(log);
  }

  /** Returns the partition's leader, epochs, ISR and ELR. */
  public PartitionRegistration partition() {
    return replication.getPartition(PARTITION.topicId(), PARTITION.partition());
  }

  /** Returns the registrations, by broker. */
  public Map<Integer, BrokerRegistration> brokers() {
    return cluster.brokerRegistrations();
  }

  /**
   * Returns the highest broker epoch. Kafka uses record offsets, but any increasing number works.
   */
  public long lastBrokerEpoch() {
    return brokers().values().stream().mapToLong(BrokerRegistration::epoch).max().orElse(0);
  }

  /** Returns the topic's configured min ISR. */
  public int minIsr() {
    return Integer.parseInt(
        configs.getTopicConfig(PARTITION.topic(), TopicConfig.MIN_IN_SYNC_REPLICAS_CONFIG).value());
  }
}
