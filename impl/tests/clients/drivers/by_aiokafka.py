"""Drives aiokafka."""

import asyncio
from collections.abc import Callable, Coroutine
from threading import Thread
from typing import Any

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.errors import KafkaConnectionError, NodeNotReadyError

from driver import KEYWORDS, Read, Record, encoded, read, serve

LOOP = asyncio.new_event_loop()
Thread(target=LOOP.run_forever, daemon=True).start()


def blocking[**P, T](call: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, T]:
    return lambda *args, **kw: asyncio.run_coroutine_threadsafe(call(*args, **kw), LOOP).result()


class Aiokafka:
    def __init__(self) -> None:
        self.producers: dict[str, AIOKafkaProducer] = {}
        self.consumer: AIOKafkaConsumer | None = None
        self.connect()

    @blocking
    async def connect(self) -> None:
        self.admin = AIOKafkaAdminClient(**KEYWORDS)
        await self.admin.start()

    @blocking
    async def create(self, topic: str, name: str, value: str) -> None:
        await self.admin.create_topics([NewTopic(topic, 3, 3, topic_configs={name: value})])

    @blocking
    async def delete(self, topic: str) -> None:
        await self.admin.delete_topics([topic])

    @blocking
    async def topics(self) -> list[str]:
        return list(await self.admin.list_topics())

    @blocking
    async def describe(self, topic: str) -> list[tuple[int, int]]:
        try:
            [found] = await self.admin.describe_topics([topic])
        except KafkaConnectionError, NodeNotReadyError:
            # The admin client picks any known broker, even a dead one, and does not retry.
            return []
        return [(it["leader"], len(it["isr"])) for it in found["partitions"]]

    @blocking
    async def alter(self, topic: str, name: str, value: str) -> None:
        resource = ConfigResource(ConfigResourceType.TOPIC, topic, {name: value})
        await self.admin.alter_configs([resource])

    @blocking
    async def setting(self, topic: str, name: str) -> str | None:
        resource = ConfigResource(ConfigResourceType.TOPIC, topic)
        [response] = await self.admin.describe_configs([resource])
        [found] = response.to_object()["resources"]
        values = {it["config_names"]: it["config_value"] for it in found["config_entries"]}
        return values.get(name)

    @blocking
    async def produce(self, topic: str, codec: str, records: list[Record]) -> list[int]:
        if codec not in self.producers:
            self.producers[codec] = AIOKafkaProducer(
                **KEYWORDS,
                enable_idempotence=True,
                compression_type=None if codec == "none" else codec,
            )
            await self.producers[codec].start()
        sent = [await self.producers[codec].send(topic, **encoded(it)) for it in records]
        return [(await it).offset for it in sent]

    @blocking
    async def consume(self, topic: str, count: int) -> list[Read]:
        if self.consumer is None:
            self.consumer = AIOKafkaConsumer(
                topic,
                **KEYWORDS,
                group_id=topic,
                auto_offset_reset="earliest",
                auto_commit_interval_ms=200,
            )
            await self.consumer.start()
        records = [await self.consumer.getone() for _ in range(count)]
        return [read(it.partition, it.offset, it.key, it.value, it.headers) for it in records]


serve(Aiokafka())
