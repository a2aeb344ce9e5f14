"""Runs a soak test of three brokers, with retention, compaction, kills and rolling restarts.

The clients use confluent-kafka. No record may be lost or appended twice. The only client errors
allowed are NOT_COORDINATOR and failed offset commits. Broker 1 stays up between the first rolling
restart and the last, and its resource usage must not grow.
"""

import argparse
import json
import random
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

BROKERS = (1, 2, 3)
PARTITIONS = {"events": 6, "state": 3}
KEYS = 3000
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
GAUGES = {
    "MiB": ("process_resident_memory_bytes", 1 << 20, 4),
    "open files": ("process_open_fds", 1, 20),
    "threads": ("process_threads", 1, 8),
    "MiB of logs": ("klog_log_bytes", 1 << 20, 8),
}

counts: Counter[str] = Counter()
failures: list[str] = []


def expect(holds: bool, what: str) -> None:
    if not holds:
        failures.append(what)


class Cluster:
    def __init__(self, program: str, folder: Path, speed: int = 1) -> None:
        self.program, self.folder, self.speed = program, folder, speed
        self.origin = int(time.time() * 1000)
        # Reserve the ports, so that no other socket gets one while its broker is down.
        self.held = [socket.socket() for _ in range(9)]
        for held in self.held:
            held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            held.bind(("127.0.0.1", 0))
        at = [f"127.0.0.1:{it.getsockname()[1]}" for it in self.held]
        self.servers, self.metrics = ",".join(at[:3]), at[6]
        for n in BROKERS:
            settings = {
                "node.id": n,
                "listeners": f"PLAINTEXT://{at[n - 1]},CONTROLLER://{at[n + 2]}",
                "controller.quorum.voters": ",".join(f"{v}@{at[v + 2]}" for v in BROKERS),
                "log.dirs": folder / str(n),
                "default.replication.factor": 3,
                "min.insync.replicas": 2,
                "auto.create.topics.enable": "false",
                "group.initial.rebalance.delay.ms": 0,
                "offsets.topic.num.partitions": 3,
                "offsets.topic.segment.bytes": 64 << 10,
                "log.retention.check.interval.ms": 2000,
                "log.cleaner.backoff.ms": 2000,
                "leader.imbalance.check.interval.seconds": 7,
                "klog.metrics.listener": at[n + 5],
                "klog.log.format": "json",
                "klog.fast.clock": f"{self.speed}@{self.origin}",
            }
            (folder / f"{n}.properties").write_text(
                "".join(f"{k}={v}\n" for k, v in settings.items())
            )
        self.processes = {n: self.start(n) for n in BROKERS}

    def now_ms(self) -> int:
        return self.origin + int((time.time() * 1000 - self.origin) * self.speed)

    def start(self, n: int) -> subprocess.Popen[bytes]:
        command = [
            self.program,
            "serve",
            "--supervised",
            "--config",
            f"{self.folder}/{n}.properties",
        ]
        with open(self.folder / f"{n}.jsonl", "a") as log:
            return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log)

    def klog(self, *arguments: str) -> str:
        command = [self.program, *arguments, "--bootstrap-server", self.servers]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        expect(done.returncode == 0, f"klog {' '.join(arguments)}: {done.stdout}{done.stderr}")
        return done.stdout

    def await_all(self) -> None:
        for _ in range(600):
            asked = [self.program, "describe", "brokers", "--format", "json"]
            asked += ["--bootstrap-server", self.servers]
            text = subprocess.run(asked, capture_output=True, check=False).stdout or b"{}"
            states = [
                (it["state"], it["out_of_sync"]) for it in json.loads(text).get("brokers", [])
            ]
            if states == [("active", 0)] * len(BROKERS):
                return
            time.sleep(0.2)
        expect(False, "some brokers did not catch up")

    def restart(self, n: int, how: signal.Signals, pause: float = 0) -> None:
        self.klog("may-stop", str(n), "--wait", "120")
        expect(self.processes[n].poll() is None, f"broker {n} exited unexpectedly")
        self.processes[n].send_signal(how)
        code = self.processes[n].wait()
        expect(code == 0 or how == signal.SIGKILL, f"broker {n} exited with code {code}")
        counts["kills" if how == signal.SIGKILL else "clean restarts"] += 1
        time.sleep(pause)
        self.processes[n] = self.start(n)

    def scrape(self) -> Counter[str]:
        """Returns broker 1's metrics, each summed over its labels."""
        sums: Counter[str] = Counter()
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for line in opener.open(f"http://{self.metrics}/metrics").read().decode().splitlines():
            if not line.startswith("#"):
                sums[line.split("{")[0].split()[0]] += int(float(line.split()[-1]))
        return sums


class Load:
    """Each partition has one idempotent producer, so the n-th record must get offset n."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.random = cluster, random.Random(1)
        self.client: dict[str, Any] = {"bootstrap.servers": cluster.servers, "log_level": 0}
        self.sent: Counter[tuple[str, int]] = Counter()
        # The offset and value of each key's last record; tombstones have no value.
        self.state: dict[bytes, tuple[int, bytes | None]] = {}
        self.read, self.committed = [0] * 6, [0] * 6
        self.producers = {topic: self.producer() for topic in PARTITIONS}
        self.consumer = self.member()

    def producer(self) -> Producer:
        settings = {"enable.idempotence": True, "compression.type": self.random.choice(CODECS)}
        return Producer(self.client | settings | {"linger.ms": 20, "reconnect.backoff.max.ms": 500})

    def member(self) -> Consumer:
        settings: dict[str, Any] = {
            "group.id": "soak",
            "enable.auto.commit": False,
            "check.crcs": True,
        }
        # Use static membership. librdkafka does not retry a failed LeaveGroup, so a new dynamic
        # member could have to wait for the old member's session to expire.
        settings |= {"group.instance.id": "member", "auto.offset.reset": "earliest"}
        made = Consumer(self.client | settings)
        made.subscribe(["events"])
        self.positions: dict[int, int] = {}
        return made

    def close_member(self) -> None:
        # librdkafka can wait for itself forever if an assignment is queued when a member closes.
        closing = threading.Thread(target=self.consumer.close, daemon=True)
        closing.start()
        closing.join(30)
        counts["members that librdkafka never closed"] += closing.is_alive()

    def replace_member(self) -> None:
        self.close_member()
        self.consumer = self.member()

    def send(self, topic: str, partition: int, key: bytes | None, value: bytes | None) -> None:
        def delivered(offset: int, error: Any, message: Any) -> None:
            expect(error is None, f"a producer reports {error}")
            expect(
                message.offset() == offset,
                f"{topic}-{partition}: {offset} is at {message.offset()}",
            )
            counts["records acknowledged"] += 1

        report, now = partial(delivered, self.sent[topic, partition]), self.cluster.now_ms()
        self.producers[topic].produce(
            topic, value, key, partition, on_delivery=report, timestamp=now
        )
        self.sent[topic, partition] += 1

    def put(self, number: int, value: bytes | None) -> None:
        self.state[b"%d" % number] = (self.sent["state", number % 3], value)
        self.send("state", number % 3, b"%d" % number, value)

    def produce(self, count: int) -> None:
        for nth in range(count):
            if nth % 4:
                # Skew the load: partition 0 reaches retention.bytes, and the last partitions reach
                # retention.ms.
                partition = self.random.choice((0, 0, 0, 0, 1, 1, 2, 3, 4, 5))
                head = b"%d " % self.sent["events", partition]
                self.send(
                    "events", partition, None, head + self.random.randbytes(100).hex().encode()
                )
            else:
                # Pick the key from a sliding window, so that keys behind the window keep their last
                # value.
                number = (self.sent["state", 0] // 500 + self.random.randrange(KEYS // 3)) % KEYS
                value = self.random.randbytes(50).hex().encode()
                self.put(number, None if self.random.random() < 0.1 else value)
        for producer in self.producers.values():
            producer.poll(0)

    def consume(self, timeout: float) -> None:
        messages: list[Any] = self.consumer.consume(100_000, timeout)
        for it in messages:
            if it.error() and it.error().code() == KafkaError.NOT_COORDINATOR:
                # The coordinator has moved just before an OffsetFetch. librdkafka does not retry
                # that request and never begins to fetch (its issue 5586), so start another member.
                counts["members replaced after an OffsetFetch that librdkafka gave up"] += 1
                self.replace_member()
                return
            if it.error():
                expect(False, f"the consumer reports {it.error()}")
                continue
            partition, offset = it.partition(), it.offset()
            expect(
                it.value().startswith(b"%d " % offset),
                f"events-{partition}: wrong data at {offset}",
            )
            expect(offset <= self.read[partition], f"events-{partition}: a gap before {offset}")
            expect(offset >= self.committed[partition], f"events-{partition}: a commit is lost")
            counts["records read again"] += offset < self.read[partition]
            self.positions[partition] = offset + 1
            self.read[partition] = max(self.read[partition], offset + 1)

    def commit(self) -> None:
        """Commits offsets. If that fails, as in a coordinator failover, a later call retries."""
        offsets = [TopicPartition("events", n, at) for n, at in self.positions.items()]
        if not offsets:
            return
        try:
            done: Any = self.consumer.commit(offsets=offsets, asynchronous=False)
        except KafkaException as error:
            counts[f"commits to retry ({error.args[0].name()})"] += 1
            return
        counts["commits"] += 1
        for it in done:
            if it.error is None:
                self.committed[it.partition] = it.offset

    def audit(self) -> None:
        """Checks the whole compacted topic, then replaces its producer and the group's consumer."""
        for n in range(3):
            # End each partition with a value. If the last record were a tombstone, compaction might
            # remove it, and the reader below would never reach the last offset.
            self.put(n, b"end")
        expect(all(it.flush(120) == 0 for it in self.producers.values()), "a produce timed out")
        reader = Consumer(self.client | {"group.id": "none", "enable.auto.commit": False})
        reader.assign([TopicPartition("state", n, OFFSET_BEGINNING) for n in range(3)])
        found: dict[bytes, tuple[int, bytes | None]] = {}
        ends, deadline = [0] * 3, time.time() + 120
        while ends != [self.sent["state", n] for n in range(3)] and time.time() < deadline:
            messages: list[Any] = reader.consume(100_000, 0.1)
            for it in messages:
                found[it.key()] = (it.offset(), it.value())
                ends[it.partition()] = it.offset() + 1
        reader.close()
        self.compare("the leaders", found)
        self.producers["state"] = self.producer()
        self.replace_member()
        counts["audits"] += 1

    def finish(self) -> None:
        self.audit()
        deadline = time.time() + 60
        while self.read != [self.sent["events", n] for n in range(6)] and time.time() < deadline:
            self.consume(0.1)
        expect(time.time() < deadline, "the consumer did not catch up")
        expect(counts["records acknowledged"] == self.sent.total(), "a record is not acknowledged")
        self.close_member()

    def compare(self, whose: str, found: dict[bytes, tuple[int, bytes | None]]) -> None:
        for key, last in self.state.items():
            is_gone = last[1] is None and key not in found
            expect(
                is_gone or found.get(key) == last,
                f"{whose}: key {key!r} is {found.get(key)}, not {last}",
            )
            counts["tombstones removed"] += is_gone

    def compare_folder(self, n: int) -> None:
        found: dict[bytes, tuple[int, bytes | None]] = {}
        for partition in range(3):
            command = [self.cluster.program, "dump-log", "--records", "--format", "json"]
            text = subprocess.check_output(
                [*command, f"{self.cluster.folder}/{n}/state-{partition}"]
            )
            for it in (
                record for batch in json.loads(text)["batches"] for record in batch["contents"]
            ):
                found[it["key"].encode()] = (it["offset"], it["value"] and it["value"].encode())
        self.compare(f"the folder of broker {n}", found)


def disturb(cluster: Cluster, end: float, period: float, samples: list[Counter[str]]) -> None:
    dice = random.Random(2)
    for n in BROKERS:
        cluster.restart(n, signal.SIGTERM)
    while time.time() + period < end and not failures:
        time.sleep(period)
        cluster.await_all()
        samples.append(cluster.scrape())
        if dice.random() < 0.6:
            cluster.restart(dice.choice((2, 3)), signal.SIGKILL, dice.random() * period / 2)
        else:
            cluster.restart(2, signal.SIGTERM)
            cluster.restart(3, signal.SIGTERM)
    for n in BROKERS:
        cluster.restart(n, signal.SIGTERM)
    cluster.await_all()


def judge_growth(samples: list[Counter[str]], is_level: bool) -> None:
    """Prints each gauge's peak in each quarter of the run.

    If `is_level` is set, the last quarter's peak may exceed the second quarter's by at most 20%
    plus the gauge's slack.
    """
    size = len(samples) // 4
    for name, (metric, unit, slack) in GAUGES.items() if size else ():
        peaks = [max(it[metric] for it in samples[n * size :][:size]) / unit for n in range(4)]
        print(
            f"broker 1, {name}, the peak in each quarter:", ", ".join(f"{it:.0f}" for it in peaks)
        )
        expect(not is_level or peaks[3] <= peaks[1] * 1.2 + slack, f"broker 1 grows in {name}")


def every(seconds: float, work: Callable[[], None]) -> Callable[[], None]:
    due = time.time() + seconds

    def tick() -> None:
        nonlocal due
        if time.time() >= due:
            work()
            due = time.time() + seconds

    return tick


def create_topics(cluster: Cluster, kept_ms: float) -> None:
    both = ["segment.bytes=1048588", f"segment.ms={kept_ms / 6:.0f}"]
    cluster.await_all()
    for topic, settings in {
        "events": [f"retention.ms={kept_ms:.0f}", f"retention.bytes={12 << 20}"],
        "state": ["cleanup.policy=compact", f"delete.retention.ms={kept_ms / 6:.0f}"],
    }.items():
        configs = [word for it in both + settings for word in ("--config", it)]
        cluster.klog("topic", "create", topic, "--partitions", str(PARTITIONS[topic]), *configs)


def run(options: argparse.Namespace, cluster: Cluster) -> None:
    seconds = options.minutes * 60
    samples: list[Counter[str]] = []
    # Choose the retention time so that the logs stop growing early in the run. Multiply it by
    # --speed, because records age that many times as fast.
    period, kept = min(20, seconds / 12), max(20, min(300, seconds / 8)) * 1000 * options.speed
    create_topics(cluster, kept)
    load, began = Load(cluster), time.time()
    faults = threading.Thread(
        target=disturb, args=(cluster, began + seconds, period, samples), daemon=True
    )
    faults.start()
    chores = [every(0.5, load.commit), every(period * 3, load.audit)]
    while faults.is_alive() and not failures:
        due = int((time.time() - began) * options.rate) - load.sent.total()
        load.produce(max(0, min(due, options.rate)))
        load.consume(0.05)
        for chore in chores:
            chore()
    # After a failure the thread may still be restarting brokers.
    faults.join()
    load.finish()
    hours = (cluster.now_ms() - cluster.origin) / 3_600_000
    print(f"{(time.time() - began) / 60:.1f} minutes, which were {hours:.1f} hours to the brokers")
    for process in cluster.processes.values():
        process.terminate()
    for n, process in cluster.processes.items():
        process.wait()
        load.compare_folder(n)
    counts["compactions on broker 1"] = samples[-1]["klog_cleanings_total"] if samples else 0
    counts["records deleted on broker 1"] = samples[-1]["klog_log_start_offset"] if samples else 0
    expect(counts["compactions on broker 1"] > 0, "nothing was compacted; run it for longer")
    judge_growth(samples, options.minutes >= 5)


def conclude(folder: Path) -> None:
    """Prints the counts. After a failure it exits, and keeps the folder."""
    print("\n".join(f"{count:,} {name}" for name, count in sorted(counts.items())))
    if failures:
        sys.exit("\n".join([*failures[:10], f"{len(failures)} failures; see {folder}"]))
    subprocess.run(["rm", "-r", folder], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--klog", required=True, help="the program")
    parser.add_argument("--minutes", type=float, default=120)
    parser.add_argument("--speed", type=int, default=1, help="how many times as fast records age")
    parser.add_argument("--rate", type=int, default=2000, help="records a second")
    options, folder = parser.parse_args(), Path(tempfile.mkdtemp(prefix="klog-soak-"))
    cluster = Cluster(options.klog, folder, options.speed)
    run(options, cluster)
    conclude(folder)
    print("nothing lost, nothing appended twice")


if __name__ == "__main__":
    main()
