apiVersion: kafka.strimzi.io/v1beta2
kind: Kafka
metadata:
  name: shop
spec:
  kafka:
    version: 3.9.0
    replicas: 5
    config:
      default.replication.factor: 2
---
apiVersion: v1
kind: List
items:
  - apiVersion: apps/v1
    kind: Deployment
    spec: {replicas: 4}
  - apiVersion: kafka.strimzi.io/v1beta2
    kind: KafkaTopic
    metadata:
      name: orders
      labels: {strimzi.io/cluster: shop}
  - apiVersion: kafka.strimzi.io/v1beta2
    kind: KafkaTopic
    metadata: {name: audit-resource}
    spec:
      topicName: audit
      replicas: 3
      config:
        min.insync.replicas: "2"
        flush.messages: 1
