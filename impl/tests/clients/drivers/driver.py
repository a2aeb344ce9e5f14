"""Shared code of the Python drivers. The requests are described in ../driver.rs."""

import json
import os
import ssl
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

# If KLOG_CA names a CA certificate, the driver authenticates over TLS.
CA = os.environ.get("KLOG_CA")
USER, PASSWORD = "app", "app secret"
LIBRDKAFKA: dict[str, Any] = {}
KEYWORDS: dict[str, Any] = {"bootstrap_servers": sys.argv[1].split(",")}
if CA:
    LIBRDKAFKA |= {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-256"}
    LIBRDKAFKA |= {"ssl.ca.location": CA, "sasl.username": USER, "sasl.password": PASSWORD}
    KEYWORDS |= {"security_protocol": "SASL_SSL", "sasl_mechanism": "SCRAM-SHA-512"}
    KEYWORDS |= {"sasl_plain_username": USER, "sasl_plain_password": PASSWORD}
    KEYWORDS |= {"ssl_context": ssl.create_default_context(cafile=CA)}


def encoded(record: Record) -> dict[str, Any]:
    """Returns the keyword arguments with which all three libraries produce a record."""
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
