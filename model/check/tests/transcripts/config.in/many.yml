services:
  the-only-broker:
    image: confluentinc/cp-kafka:7.3.2
    environment:
      KAFKA_ZOOKEEPER_CONNECT: z
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_UNCLEAN_LEADER_ELECTION_ENABLE: true
  z:
    image: confluentinc/cp-zookeeper
