"""Drives confluent-kafka, and so librdkafka."""

import sys
from functools import cache, partial
from typing import Any

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
)

from driver import LIBRDKAFKA, Read, Record, encoded, read, serve

SERVERS: dict[str, Any] = {"bootstrap.servers": sys.argv[1]} | LIBRDKAFKA


@cache
def producer(codec: str) -> Producer:
    return Producer(SERVERS | {"enable.idempotence": True, "compression.type": codec})


@cache
def consumer(topic: str) -> Consumer:
    settings = {"group.id": topic, "auto.offset.reset": "earliest", "check.crcs": True}
    made = Consumer(SERVERS | settings | {"auto.commit.interval.ms": 200})
    made.subscribe([topic])
    return made


class Confluent:
    admin = AdminClient(SERVERS)

    def create(self, topic: str, name: str, value: str) -> None:
        self.admin.create_topics([NewTopic(topic, 3, 3, config={name: value})])[topic].result()

    def delete(self, topic: str) -> None:
        self.admin.delete_topics([topic])[topic].result()

    def topics(self) -> list[str]:
        return list(self.admin.list_topics().topics)

    def describe(self, topic: str) -> list[tuple[int, int]]:
        partitions = self.admin.list_topics(topic).topics[topic].partitions
        return [(it.leader, len(it.isrs)) for it in partitions.values()]

    def alter(self, topic: str, name: str, value: str) -> None:
        entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource("topic", topic, incremental_configs=[entry])
        self.admin.incremental_alter_configs([resource])[resource].result()

    def setting(self, topic: str, name: str) -> str:
        resource = ConfigResource("topic", topic)
        return str(self.admin.describe_configs([resource])[resource].result()[name].value)

    def produce(self, topic: str, codec: str, records: list[Record]) -> list[int]:
        offsets = {}

        def delivered(index: int, error: Any, message: Any) -> None:
            assert error is None, error
            offsets[index] = message.offset()

        for index, record in enumerate(records):
            producer(codec).produce(topic, on_delivery=partial(delivered, index), **encoded(record))
        producer(codec).flush()
        return [offsets[index] for index in range(len(records))]

    def consume(self, topic: str, count: int) -> list[Read]:
        messages: list[Any] = consumer(topic).consume(count)
        assert not any(it.error() for it in messages), [it.error() for it in messages]
        return [read(m.partition(), m.offset(), m.key(), m.value(), m.headers()) for m in messages]


serve(Confluent())
