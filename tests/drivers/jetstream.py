#!/usr/bin/env -S python3 -B
"""NATS JetStream: one stream in files, with three replicas. The servers elect by Raft.

Usage: conform drill --driver 'python3 jetstream.py [NATS_SERVER [SYNC_INTERVAL]]'
"""

import base64
import contextlib
import json
import re
import socket
import subprocess
import sys
import uuid
from typing import Any

from common import BROKERS, CONTROLLER, HOST, Declined, Driver, program, until

SERVER = program(sys.argv[1] if sys.argv[1:] else "nats-server")
SYNC = {"sync_interval": sys.argv[2]} if sys.argv[2:] else {}
NO_MESSAGE = 10037


def caller(greeting: bytes) -> int | None:
    name = re.search(rb'"server_name":"b(\d)"', greeting)
    return int(name[1]) if name else None


class JetStream(Driver):
    def begin(self) -> None:
        public = {
            broker: f"{HOST}:{self.relay(broker, self.port(broker, 'routes'), caller)}"
            for broker in BROKERS
        }
        for broker in BROKERS:
            settings = {
                "server_name": f"b{broker}",
                "listen": f"{HOST}:{self.port(broker)}",
                "http": f"{HOST}:{self.port(broker, 'monitoring')}",
                "jetstream": {"store_dir": self.data(broker).name, **SYNC},
                "cluster": {
                    "name": "drill",
                    "listen": f"{HOST}:{self.port(broker, 'routes')}",
                    "advertise": public[broker],
                    "routes": [f"nats://{public[peer]}" for peer in BROKERS if peer != broker],
                },
            }
            (self.folder / f"{broker}.conf").write_text(json.dumps(settings, indent=2))
            self.launch(broker)
        until(lambda: self.api(1, "CREATE", name="log", num_replicas=3, storage="file")["config"])
        until(
            lambda: sum(peer["current"] for peer in self.api(1, "INFO")["cluster"]["replicas"]) == 2
        )

    def launch(self, broker: int) -> None:
        self.spawn(broker, SERVER, "-c", f"{broker}.conf")
        until(lambda: self.state(broker))

    def leader(self) -> int | None:
        """Prefers a server that says that it leads to one that the others name."""
        named = None
        for broker in sorted(self.running):
            if self.is_cut(broker):
                continue
            with contextlib.suppress(OSError, LookupError):
                group = self.state(broker)["account_details"][0]["stream_detail"][0]["cluster"]
                # A server that has not joined its group yet names itself, and no replicas.
                named = int(group["leader"][1]) if group["replicas"] else named
                if named == broker:
                    break
        return named

    def send(self, broker: int, value: str) -> bool:
        return "error" not in self.request(broker, "log", value, None)

    def values(self, broker: int) -> list[str]:
        values, sequence = [], 1
        while "message" in (got := self.api(broker, "MSG.GET", seq=sequence, next_by_subj="log")):
            values.append(base64.b64decode(got["message"]["data"]).decode())
            sequence = got["message"]["seq"] + 1
        if got["error"]["err_code"] != NO_MESSAGE:
            raise OSError(got["error"]["description"])
        return values

    def cut(self, broker: int, peer: int | None = None) -> None:
        if peer == CONTROLLER:
            raise Declined("there is no controller")
        super().cut(broker, peer)

    def state(self, broker: int) -> Any:
        with socket.create_connection((HOST, self.port(broker, "monitoring")), 2) as connection:
            connection.sendall(b"GET /jsz?streams=1 HTTP/1.0\r\n\r\n")
            return json.loads(connection.makefile("rb").read().split(b"\r\n\r\n", 1)[1])

    def api(self, broker: int, verb: str, **fields: object) -> Any:
        return self.request(broker, f"$JS.API.STREAM.{verb}.log", json.dumps(fields), 1)

    def request(self, broker: int, subject: str, body: str, timeout: float | None) -> Any:
        inbox = f"_INBOX.{uuid.uuid4().hex}"
        lines = [
            'CONNECT {"verbose":false}',
            f"SUB {inbox} 1",
            f"PUB {subject} {inbox} {len(body)}",
        ]
        with socket.create_connection((HOST, self.port(broker)), timeout) as connection:
            connection.sendall("\r\n".join([*lines, body, ""]).encode())
            for line in (wire := connection.makefile("rb")):
                if line.startswith(b"PING"):
                    connection.sendall(b"PONG\r\n")
                if line.startswith(b"MSG"):
                    return json.loads(wire.read(int(line.split()[-1])))
        raise OSError("the server has closed the connection")


release = subprocess.check_output([SERVER, "-v"], text=True).split()[-1].lstrip("v")
# An election begins after 4 to 9 s, which cannot be set. Only a leader that runs can hand over.
JetStream().serve(
    system=f"NATS JetStream {release}",
    declines=["move"],
    offers=["cut", "drop-tail"],
    pushes=True,
    needs_majority=True,
    min_session_ms=9000,
)
