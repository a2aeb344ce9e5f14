"""What Python drivers share: the protocol of docs/drivers.md, processes, links and disks.

A driver fills in the abstract methods of Driver. Copy valkey.py, and keep this file beside it.
"""

import abc
import contextlib
import ctypes
import json
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"
CONTROLLER = 0
BROKERS = (1, 2, 3)
CACHESTAT = 451


class Declined(Exception):
    """The system cannot take this step."""


def until(holds: Callable[[], object], seconds: float = 60) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError, LookupError):
            if holds():
                return
        time.sleep(0.1)
    raise TimeoutError(f"not ready after {seconds} s; --keep saves the logs")


def in_background(work: Callable[..., object], *arguments: object) -> None:
    def quietly() -> None:
        with contextlib.suppress(OSError):
            work(*arguments)

    threading.Thread(target=quietly, daemon=True).start()


def program(name: str) -> str:
    """Returns a path that is valid in the cluster's folder too."""
    path = shutil.which(name) or sys.exit(f"there is no {name}; install it, or give its path")
    return os.path.abspath(path)


def is_dirty(path: Path) -> bool:
    """Asks Linux whether a file has pages that have not reached the disk."""
    everything, pages = (ctypes.c_uint64 * 2)(), (ctypes.c_uint64 * 5)()
    with path.open("rb") as file:
        if sys.platform != "linux" or ctypes.CDLL(None).syscall(
            CACHESTAT, file.fileno(), everything, pages, 0
        ):
            raise Declined("it needs Linux 6.5")
    return bool(pages[1])


class Driver(abc.ABC):
    stop_signal = signal.SIGTERM

    def __init__(self) -> None:
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.running: set[int] = set()
        self.acknowledged: list[str] = []
        self.cuts: set[tuple[int, int | None]] = set()
        self.reserved: dict[tuple[int, str], socket.socket] = {}
        self.flushed: dict[Path, bytes] = {}

    # ---- What differs between systems ----

    @abc.abstractmethod
    def begin(self) -> None:
        """Starts the cluster, and returns once its replicas are in sync."""

    @abc.abstractmethod
    def launch(self, broker: int) -> None:
        """Starts a broker with `spawn`, and returns once it responds."""

    @abc.abstractmethod
    def leader(self) -> int | None:
        """Asks the controller, or else the brokers that are in `running`."""

    @abc.abstractmethod
    def send(self, broker: int, value: str) -> bool:
        """Writes once, without a timeout. Returns whether the write was acknowledged."""

    @abc.abstractmethod
    def values(self, broker: int) -> list[str]:
        """Reads the log as a consumer."""

    # ---- Tools for those methods ----

    def data(self, broker: int) -> Path:
        return self.folder / f"data-{broker}"

    def port(self, node: int, purpose: str = "clients") -> int:
        """Returns a port that no other cluster gets, even while its server is down."""
        if (node, purpose) not in self.reserved:
            holder = self.reserved[node, purpose] = socket.socket()
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind((HOST, 0))
        return int(self.reserved[node, purpose].getsockname()[1])

    def spawn(self, node: int, *command: str) -> None:
        with (self.folder / f"{node}.log").open("ab") as log:
            self.processes[node] = subprocess.Popen(
                command, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self.running.add(node)

    def relay(self, owner: int, port: int, caller: Callable[[bytes], int | None]) -> int:
        """Returns the port that other nodes must dial instead of `port`, so that a cut stops them.

        `caller` recognises a node by the first bytes that it sends.
        """
        if not self.has_links:
            return port
        listener = socket.create_server((HOST, 0))

        def carry(near: socket.socket) -> None:
            with near, socket.create_connection((HOST, port)) as far:
                peer, greeting, has_gap = None, b"", False
                # A connection that has dropped bytes is closed when its link is healed.
                while not has_gap or self.is_cut(owner, peer):
                    for source in select.select([near, far], [], [], 0.1)[0]:
                        if not (data := source.recv(1 << 16)):
                            return
                        if peer is None and source is near:
                            peer = caller(greeting := (greeting + data)[: 1 << 16])
                        has_gap = has_gap or self.is_cut(owner, peer)
                        if not has_gap:
                            (far if source is near else near).sendall(data)

        def accept() -> None:
            while True:
                in_background(carry, listener.accept()[0])

        in_background(accept)
        return int(listener.getsockname()[1])

    def is_cut(self, one: int, other: int | None = None) -> bool:
        return bool(self.cuts & {(one, None), (other, None), (one, other), (other, one)})

    # ---- The requests ----

    def create(
        self, brokers: int, min_isr: int, session_ms: int, folder: str, links: bool = False
    ) -> None:
        self.min_isr, self.session_ms = min_isr, session_ms
        self.folder, self.has_links = Path(folder), links
        self.begin()

    def status(self) -> dict[str, object]:
        self.note_flushed(*self.running)
        return {"leader": self.leader(), "acknowledged": list(self.acknowledged)}

    def write(self, broker: int, value: str) -> None:
        def produce() -> None:
            if self.send(broker, value):
                self.acknowledged.append(value)

        self.note_flushed(*self.running)
        if self.flushed:
            self.renew_probe()
        in_background(produce)

    def read(self, broker: int) -> dict[str, object]:
        return {"values": self.values(broker)}

    def pause(self, broker: int) -> None:
        self.silence(broker, signal.SIGSTOP)

    def resume(self, broker: int) -> None:
        self.processes[broker].send_signal(signal.SIGCONT)
        self.running.add(broker)

    def kill(self, broker: int) -> None:
        self.silence(broker, signal.SIGKILL)
        self.processes[broker].wait()
        self.note_flushed(broker)

    def stop(self, broker: int) -> None:
        self.silence(broker, self.stop_signal)

    def silence(self, broker: int, how: signal.Signals) -> None:
        self.running.discard(broker)
        self.processes[broker].send_signal(how)

    def start(self, broker: int) -> None:
        self.processes[broker].wait(50)
        self.launch(broker)

    def move(self, broker: int) -> None:
        raise Declined("it cannot choose a leader")

    def cut(self, broker: int, peer: int | None = None) -> None:
        self.cuts.add((broker, peer))

    def heal(self, broker: int, peer: int | None = None) -> None:
        self.cuts.discard((broker, peer))

    def replace_disk(self, broker: int) -> None:
        self.processes[broker].wait(50)
        shutil.rmtree(self.data(broker))

    def flush(self) -> None:
        self.renew_probe()
        if not is_dirty(self.folder / "probe"):
            raise Declined(
                "this file system shows no dirty pages; set TMPDIR to a folder on a disk"
            )
        for path in self.files(*BROKERS):
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                self.flushed[path] = file.read()
                os.fsync(file)

    def drop_tail(self, broker: int) -> None:
        """Cuts each dirty file that has only grown back to where it was last seen flushed."""
        if self.processes[broker].wait(50) != -signal.SIGKILL:
            self.note_flushed(broker)
        if not is_dirty(self.folder / "probe"):
            raise OSError("the machine has flushed all files by itself, so none has a tail")
        for path in filter(self.has_grown, self.files(broker)):
            os.truncate(path, len(self.flushed[path]))

    def renew_probe(self) -> None:
        """Writes a file that no broker flushes. Once it is clean, something else has flushed."""
        (self.folder / "probe").unlink(missing_ok=True)
        (self.folder / "probe").write_text("dirty")

    def has_grown(self, path: Path) -> bool:
        content = path.read_bytes()
        flushed = self.flushed.get(path, content)
        return content != flushed and content.startswith(flushed)

    def note_flushed(self, *brokers: int) -> None:
        if not self.flushed:
            return
        for path in self.files(*brokers):
            with contextlib.suppress(FileNotFoundError):
                content = path.read_bytes()
                if not is_dirty(path):
                    self.flushed[path] = content

    def files(self, *brokers: int) -> list[Path]:
        return [
            path for broker in brokers for path in self.data(broker).rglob("*") if path.is_file()
        ]

    # ---- The protocol ----

    def respond(self, op: str, **fields: Any) -> object:
        try:
            return getattr(self, op.replace("-", "_"))(**fields) or {}
        except Declined as why:
            return {"declined": str(why)}
        except Exception as error:
            return {"error": f"{type(error).__name__}: {error}"}

    def serve(self, **greeting: object) -> None:
        print(json.dumps({"protocol": 2, **greeting}), flush=True)
        try:
            for line in sys.stdin:
                print(json.dumps(self.respond(**json.loads(line))), flush=True)
        finally:
            for process in self.processes.values():
                process.kill()
                process.wait()
