"""Drives kcat, which has no admin calls. Each partition is written by a separate run of kcat."""

import atexit
import json
import re
import sys
from subprocess import PIPE, Popen, check_output

from driver import CA, PARTITIONS, Read, Record, serve

# Without -E, kcat exits when it loses a connection.
KCAT = ["kcat", "-E", "-b", sys.argv[1]]
if CA:
    # Authenticate with a client certificate. Before 2.6.1, librdkafka sends its SCRAM nonce twice,
    # which both klog and Kafka 4 reject.
    own = CA.replace("ca.pem", "keystore.pem")
    KCAT += ["-Xsecurity.protocol=SSL", f"-Xssl.ca.location={CA}"]
    KCAT += [f"-Xssl.certificate.location={own}", f"-Xssl.key.location={own}"]


class Kcat:
    consumer: Popen[str] | None = None

    def describe(self, topic: str) -> list[tuple[int, int]]:
        [found] = json.loads(check_output([*KCAT, "-L", "-J", "-t", topic]))["topics"]
        return [(it["leader"], len(it["isrs"])) for it in found["partitions"]]

    def produce(self, topic: str, codec: str, records: list[Record]) -> list[int]:
        command = [*KCAT, "-P", "-vv", "-K=", "-t", topic, "-Xenable.idempotence=true"]
        command += [f"-Xcompression.codec={codec}"]
        command += [f"-H{name}={value}" for name, value in records[0]["headers"]]
        offsets = []
        for partition in PARTITIONS:
            lines = [
                f"{it['key']}={it['value']}\n" for it in records if it["partition"] == partition
            ]
            run = Popen([*command, f"-p{partition}"], stdin=PIPE, stderr=PIPE, encoding="utf-8")
            _, said = run.communicate("".join(lines))
            assert run.returncode == 0, said
            offsets += [int(it) for it in re.findall(r"delivered .*\(offset (\d+)\)", said)]
        return offsets

    def consume(self, topic: str, count: int) -> list[Read]:
        if self.consumer is None:
            command = [*KCAT, "-J", "-u", "-q", "-Xcheck.crcs=true", "-Xauto.offset.reset=earliest"]
            command += ["-Xauto.commit.interval.ms=200", "-G", topic, topic]
            self.consumer = Popen(command, stdout=PIPE, encoding="utf-8")
            atexit.register(self.consumer.kill)
        assert self.consumer.stdout
        records = []
        for _ in range(count):
            it = json.loads(self.consumer.stdout.readline())
            headers = list(zip(it["headers"][::2], it["headers"][1::2], strict=True))
            record = Record(
                partition=it["partition"], key=it["key"], value=it["payload"], headers=headers
            )
            records.append((it["offset"], record))
        return records


serve(Kcat())
