kind: Kafka
spec:
  kafka:
    version: 4.1.0
    config: {default.replication.factor: 3, min.insync.replicas: 2}
---
kind: KafkaNodePool
spec: {roles: [broker], storage: {type: persistent-claim}}
---
kind: KafkaNodePool
spec: {roles: [controller], storage: {type: persistent-claim}}
