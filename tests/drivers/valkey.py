#!/usr/bin/env -S python3 -B
"""Valkey, with one Sentinel as the controller. A write is RPUSH and WAIT, and is flushed.

Usage: conform drill --driver 'python3 valkey.py [VALKEY_SERVER]'
"""

import re
import socket
import subprocess
import sys
from typing import Any, BinaryIO

from common import BROKERS, CONTROLLER, HOST, Driver, program, until

SERVER = program(sys.argv[1] if sys.argv[1:] else "valkey-server")


def receive(wire: BinaryIO) -> Any:
    line = wire.readline().decode().strip()
    match line[:1], line[1:]:
        case "*", count:
            return [receive(wire) for _ in range(int(count))]
        case "$", length:
            return wire.read(int(length) + 2)[:-2].decode()
        case "+" | ":", text:
            return text
    raise OSError(line or "the server has closed the connection")


class Valkey(Driver):
    def begin(self) -> None:
        self.public = {
            broker: self.relay(broker, self.port(broker), self.caller) for broker in BROKERS
        }
        self.by_port = {port: broker for broker, port in self.public.items()}
        for broker in BROKERS:
            self.configure(
                broker,
                f"dir {self.data(broker).name}",
                "appendonly yes",
                "appendfsync always",
                f"min-replicas-to-write {self.min_isr - 1}",
                "repl-diskless-sync-delay 0",
                f"replica-announce-port {self.public[broker]}",
                f"replicaof {HOST} {self.public[1]}" if broker > 1 else "",
            )
            self.launch(broker)
        until(lambda: self.ask(1, "INFO replication").count("state=online") == 2)
        self.configure(
            CONTROLLER,
            f"sentinel monitor drill {HOST} {self.public[1]} 1",
            f"sentinel down-after-milliseconds drill {self.session_ms}",
            f"sentinel failover-timeout drill {self.session_ms}",
        )
        self.spawn(CONTROLLER, SERVER, f"{CONTROLLER}.conf", "--sentinel")
        until(lambda: len(self.ask(CONTROLLER, "SENTINEL REPLICAS drill")) == 2)

    def launch(self, broker: int) -> None:
        self.data(broker).mkdir(exist_ok=True)
        self.spawn(broker, SERVER, f"{broker}.conf")
        until(lambda: self.ask(broker, "PING"))

    def leader(self) -> int | None:
        words = self.ask(CONTROLLER, "SENTINEL MASTER drill")
        primary = dict(zip(words[::2], words[1::2], strict=True))
        if "s_down" not in primary["flags"]:
            return self.by_port[int(primary["port"])]
        # Clients get the promoted replica's address before the failover has ended.
        port = self.ask(CONTROLLER, "SENTINEL GET-MASTER-ADDR-BY-NAME drill")[1]
        return self.by_port[int(port)] if port != primary["port"] else None

    def send(self, broker: int, value: str) -> bool:
        copies = self.min_isr - 1
        return (
            int(self.ask(broker, f"RPUSH log {value}", f"WAIT {copies} 0", timeout=None)) >= copies
        )

    def values(self, broker: int) -> list[str]:
        return list(self.ask(broker, "LRANGE log 0 -1"))

    def caller(self, greeting: bytes) -> int | None:
        if replica := re.search(rb"listening-port\r\n\$\d+\r\n(\d+)\r", greeting):
            return self.by_port[int(replica[1])]
        return CONTROLLER if b"sentinel-" in greeting else None

    def configure(self, node: int, *settings: str) -> None:
        lines = [f"bind {HOST}", f"port {self.port(node)}", *settings, ""]
        (self.folder / f"{node}.conf").write_text("\n".join(lines))

    def ask(self, node: int, *commands: str, timeout: float | None = 3) -> Any:
        with socket.create_connection((HOST, self.port(node)), timeout) as connection:
            wire = connection.makefile("rb")
            for command in commands:
                connection.sendall(f"{command}\r\n".encode())
                response = receive(wire)
            return response


release = subprocess.check_output([SERVER, "-v"], text=True).split("v=")[1].split()[0]
# Sentinel pings once a second.
Valkey().serve(
    system=f"Valkey {release}",
    declines=["move"],
    offers=["cut", "drop-tail"],
    pushes=True,
    min_session_ms=2000,
)
