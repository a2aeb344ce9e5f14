x-shared: &shared
  KAFKA_DEFAULT_REPLICATION_FACTOR: 2
  KAFKA_MIN_INSYNC_REPLICAS: ${MIN_ISR:-${OTHER-2}}
  KAFKA_BROKER_RACK: east
services:
  one:
    image: confluentinc/cp-kafka:${TAG:-7.8.1}
    environment:
      KAFKA_BROKER_RACK: west
      <<: *shared
      KAFKA_NODE_ID: 1
  two:
    image: docker.io/bitnami/kafka:4.1.0-debian-12
    environment:
      - KAFKA_CFG_NODE_ID=2
      - KAFKA_CFG_BROKER_RACK=east
      - KAFKA_CFG_DEFAULT_REPLICATION_FACTOR=2
      - KAFKA_CFG_MIN_INSYNC_REPLICAS=2
      - KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR=2
  tool:
    image: confluentinc/cp-kafka:5.0.0
    command: kafka-topics --list
  shop:
    deploy: {replicas: 4}
    environment:
      SPRING_KAFKA_PRODUCER_ACKS: 1
