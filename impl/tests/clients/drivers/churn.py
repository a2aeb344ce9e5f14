"""Runs a soak test of three healthy brokers on Linux, with topics that come and go.

Each round creates topics, half of them with names that were used before. An idempotent producer
writes to them, a group reads them and commits, and they are deleted. Meanwhile the load of soak.py
keeps retention and compaction at work. No write may fail, no broker may warn, and each broker's
resources must stay level past several snapshots of the metadata log.
"""

import argparse
import json
import os
import tempfile
import time
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from soak import BROKERS, Cluster, Load, conclude, counts, create_topics, every, expect, failures

ROUND_SECONDS = 5
RECORDS = 10
LEAST_SNAPSHOTS = 4
# The metadata remembers the ids of the latest deleted topics, so a snapshot grows up to a limit.
REMEMBERED_TOPICS, BYTES_PER_ID = 10_000, 25
SNAPSHOT = "KiB of snapshot"
NET_SNAPSHOT = "KiB of snapshot without the ids of deleted topics"
SLACK: dict[str, float] = {
    "MiB resident": 2,
    "descriptors": 10,
    "threads": 4,
    "files and folders": 30,
    "KiB of metadata log": 16,
}
# A snapshot may have all topics of a round, or none.
SNAPSHOT_KIB_PER_TOPIC = 1.5


class Churn:
    def __init__(self, client: dict[str, Any], width: int) -> None:
        self.client, self.width = client, width
        self.admin = AdminClient(client)
        self.replace_producer()

    def replace_producer(self) -> None:
        settings = {"enable.idempotence": True, "message.timeout.ms": 60_000}
        self.producer = Producer(self.client | settings)

    def run_round(self, number: int) -> None:
        names = [f"reused-{n}" if n % 2 else f"new-{number}-{n}" for n in range(self.width)]
        for created in self.admin.create_topics([NewTopic(name, 1) for name in names]).values():
            created.result()
        values = [b"%d %d" % (number, offset) for offset in range(RECORDS)]
        self.write(names, values)
        self.read(names, values)
        for deleted in self.admin.delete_topics(names).values():
            deleted.result()
        counts["topics deleted"] += len(names)

    def write(self, names: list[str], values: list[bytes]) -> None:
        def delivered(error: Any, message: Any) -> None:
            expect(error is None, f"a write to {message.topic()} fails: {error}")

        for name in names:
            for value in values:
                self.producer.produce(name, value, b"key", on_delivery=delivered)
        expect(self.producer.flush(90) == 0, "a produce timed out")

    def read(self, names: list[str], values: list[bytes]) -> None:
        settings = {"group.id": "churn", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100}
        member = Consumer(self.client | settings | {"enable.auto.commit": False})
        member.subscribe(names)
        messages: list[Any] = member.consume(len(names) * len(values), 60)
        for name in names:
            found = [message.value() for message in messages if message.topic() == name]
            expect(found == values, f"the group reads {found} from {name}, not {values}")
        if not failures:
            member.commit(asynchronous=False)
        member.close()


class Watch:
    """Samples the resources of one broker."""

    def __init__(self, cluster: Cluster, broker: int) -> None:
        self.name, self.data = f"broker {broker}", cluster.folder / str(broker)
        self.process = Path(f"/proc/{cluster.processes[broker].pid}")
        self.samples: list[dict[str, float]] = []
        # For each snapshot's time, the number of deleted topics that it remembers.
        self.snapshots: dict[int, int] = {}

    def snapshot_sizes(self) -> dict[str, float]:
        file = self.data / "__klog_quorum/snapshot"
        if not file.exists():
            return {SNAPSHOT: 0, NET_SNAPSHOT: 0}
        stat, remembered = file.stat(), min(counts["topics deleted"], REMEMBERED_TOPICS)
        id_bytes = self.snapshots.setdefault(stat.st_mtime_ns, remembered) * BYTES_PER_ID
        return {SNAPSHOT: stat.st_size / 1024, NET_SNAPSHOT: (stat.st_size - id_bytes) / 1024}

    def sample(self) -> None:
        pages = int((self.process / "statm").read_text().split()[1])
        gauges = {
            "MiB resident": pages * os.sysconf("SC_PAGE_SIZE") / (1 << 20),
            "descriptors": len(os.listdir(self.process / "fd")),
            "threads": len(os.listdir(self.process / "task")),
            "files and folders": sum(1 + len(files) for _, _, files in os.walk(self.data)),
            "KiB of metadata log": (self.data / "__klog_quorum/log").stat().st_size / 1024,
        }
        self.samples.append(gauges | self.snapshot_sizes())

    def judge(self, slack: dict[str, float]) -> None:
        """The last quarter's peak may exceed the first half's by 10% plus the gauge's slack."""
        log = self.data.with_suffix(".jsonl").read_text()
        for line in log.splitlines():
            if line.startswith(f"{self.name} serves "):
                continue
            is_calm = line.startswith("{") and json.loads(line)["level"] not in ("warn", "error")
            expect(is_calm, f"{self.name} warns: {line}")
        counts[f"snapshots on {self.name}"] = taken = len(self.snapshots)
        expect(taken >= LEAST_SNAPSHOTS, f"{self.name} took {taken} snapshots; run it for longer")
        size = len(self.samples)
        if size < 4:
            return
        quarters = [self.samples[n * size // 4 : (n + 1) * size // 4] for n in range(4)]
        for gauge in self.samples[0]:
            peaks = [max(sample[gauge] for sample in quarter) for quarter in quarters]
            shown = ", ".join(f"{round(peak, 1):g}" for peak in peaks)
            print(f"{self.name}, {gauge}, the peak in each quarter: {shown}")
            is_level = gauge == SNAPSHOT or peaks[3] <= max(peaks[:2]) * 1.1 + slack[gauge]
            expect(is_level, f"{self.name} grows in {gauge}")


def run(cluster: Cluster, seconds: float, width: int) -> None:
    create_topics(cluster, max(20, min(120, seconds / 8)) * 1000)
    load = Load(cluster)
    churn, watches = Churn(load.client, width), [Watch(cluster, broker) for broker in BROKERS]
    chores = [every(30, churn.replace_producer), every(300, load.audit)]
    end = time.monotonic() + seconds
    while time.monotonic() < end and not failures:
        due = time.monotonic() + ROUND_SECONDS
        churn.run_round(counts["rounds"])
        counts["rounds"] += 1
        load.produce(200)
        load.consume(max(0.5, due - time.monotonic()))
        load.commit()
        for watch in watches:
            watch.sample()
        for chore in chores:
            chore()
    load.finish()
    metrics = cluster.scrape()
    for name, metric in {
        "compactions on broker 1": "klog_cleanings_total",
        "records deleted on broker 1": "klog_log_start_offset",
    }.items():
        counts[name] = metrics[metric]
        expect(counts[name] > 0, f"there were no {name}")
    for watch in watches:
        watch.judge(SLACK | {NET_SNAPSHOT: width * SNAPSHOT_KIB_PER_TOPIC})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--klog", required=True, help="the program")
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--topics", type=int, default=8, help="topics in each round of 5 s")
    options, folder = parser.parse_args(), Path(tempfile.mkdtemp(prefix="klog-churn-"))
    print(f"the brokers' files are in {folder}", flush=True)
    cluster = Cluster(options.klog, folder)
    try:
        run(cluster, options.minutes * 60, options.topics)
    finally:
        for broker, process in cluster.processes.items():
            expect(process.poll() is None, f"broker {broker} exited unexpectedly")
            process.kill()
            process.wait()
    conclude(folder)
    print("every resource stayed level, no write failed, and no broker warned")


if __name__ == "__main__":
    main()
