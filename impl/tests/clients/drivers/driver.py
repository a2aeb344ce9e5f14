"""What the drivers in Python share. The requests are described in ../driver.rs."""

import json
import sys
from collections.abc import Iterable
from typing import Any, TypedDict


class Record(TypedDict):
    partition: int
    key: str
    value: str
    headers: list[tuple[str, str]]


Read = tuple[int, Record]
PARTITIONS = range(3)


def encoded(record: Record) -> dict[str, Any]:
    """The keywords by which all three libraries take a record."""
    return {
        "partition": record["partition"],
        "key": record["key"].encode(),
        "value": record["value"].encode(),
        "headers": [(name, value.encode()) for name, value in record["headers"]],
    }


def read(
    partition: int, offset: int, key: bytes, value: bytes, headers: Iterable[tuple[str, bytes]]
) -> Read:
    texts = [(name, data.decode()) for name, data in headers]
    return offset, Record(
        partition=partition, key=key.decode(), value=value.decode(), headers=texts
    )


def serve(client: object) -> None:
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        print(json.dumps({"answer": getattr(client, name)(*arguments)}), flush=True)
