"""Drives kafka-python."""

from functools import cache
from itertools import islice

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer
from kafka.admin import ConfigResource

from driver import KEYWORDS, Read, Record, encoded, read, serve


@cache
def producer(codec: str) -> KafkaProducer:
    compression = None if codec == "none" else codec
    return KafkaProducer(**KEYWORDS, compression_type=compression)


@cache
def consumer(topic: str) -> KafkaConsumer:
    return KafkaConsumer(topic, **KEYWORDS, group_id=topic, auto_offset_reset="earliest")


class KafkaPython:
    admin = KafkaAdminClient(**KEYWORDS)

    def create(self, topic: str, name: str, value: str) -> None:
        options = {"num_partitions": 3, "replication_factor": 3, "configs": {name: value}}
        self.admin.create_topics({topic: options})

    def delete(self, topic: str) -> None:
        self.admin.delete_topics([topic])

    def topics(self) -> list[str]:
        return list(self.admin.list_topics())

    def describe(self, topic: str) -> list[tuple[int, int]]:
        [found] = self.admin.describe_topics([topic])
        return [(it["leader_id"], len(it["isr_nodes"])) for it in found["partitions"]]

    def alter(self, topic: str, name: str, value: str) -> None:
        result = self.admin.alter_configs([ConfigResource("topic", topic, {name: value})])
        assert result["topic"][topic] == "OK", result

    def setting(self, topic: str, name: str) -> str:
        found = self.admin.describe_configs([ConfigResource("topic", topic)])
        return str(found["topic"][topic][name]["value"])

    def produce(self, topic: str, codec: str, records: list[Record]) -> list[int]:
        sent = [producer(codec).send(topic, **encoded(it)) for it in records]
        return [it.get().offset for it in sent]

    def consume(self, topic: str, count: int) -> list[Read]:
        records = list(islice(consumer(topic), count))
        consumer(topic).commit()
        return [read(it.partition, it.offset, it.key, it.value, it.headers) for it in records]


serve(KafkaPython())
