"""The pipe of `conform search` for any Python library.

Copy this file, write a class like `Broker`, and call `serve`. docs/pipe.md has the fields.
"""

import hashlib
import json
import sys
from dataclasses import dataclass, field
from typing import Any, Protocol, Self

Json = dict[str, Any]
FILES: dict[str, bytearray] = {}


class Broker(Protocol):
    """One live broker."""

    def __init__(self, me: int, brokers: list[int]) -> None:
        """Makes a broker with an empty disk. It then gets the input `start`."""

    def take(self, given: Json) -> None:
        """Takes an input, and calls `emit` and `write` for what it does."""

    def show(self) -> Json:
        """Returns the rest of the response: `log`, `hw`, `leads`, a `digest` and so on."""


class Crash(BaseException):
    """Unwinds a step. A library may catch it, but whatever it then sends or writes is dropped."""


@dataclass
class Step:
    crash: int | None = None
    writes: int = 0
    has_crashed: bool = False
    output: Json = field(default_factory=dict)


_step = Step()


def emit(name: str, item: Json) -> None:
    """Adds to the list `send`, `ack` or `served`."""
    if not _step.has_crashed:
        _step.output.setdefault(name, []).append(item)


def write() -> None:
    """Call this before each write to the disk. It does not return if the broker dies here."""
    if _step.writes == _step.crash:
        _step.has_crashed = True
        raise Crash
    _step.writes += 1


class File:
    """Stands in for `open`, and is also its own memory map. Its content is in `FILES`."""

    def __init__(self, path: str, mode: str) -> None:
        if "w" in mode:
            FILES[path] = bytearray()
        self.data, self.at = FILES[path], 0

    def read(self, size: int = sys.maxsize) -> bytes:
        start, self.at = self.at, self.at + size
        return self[start : self.at]

    def write(self, data: bytes) -> None:
        self.data += data

    def __getitem__(self, where: slice) -> bytes:
        return bytes(self.data[where])

    def __setitem__(self, where: slice, data: bytes) -> None:
        write()
        memoryview(self.data)[where] = data

    def size(self) -> int:
        return len(self.data)

    def resize(self, size: int) -> None:
        self.data.resize(size)

    def __enter__(self) -> Self:
        return self

    def close(self, *_: object) -> None:
        pass

    fileno, flush, __exit__ = __enter__, close, close


def rename(old: str, new: str) -> None:
    """Stands in for `os.rename`. A crash can come before it, or before a write to a map."""
    write()
    FILES[new] = FILES.pop(old)


def digest(*values: object) -> str:
    """Returns a digest of values whose `repr` has no address and no set."""
    return hashlib.blake2b(repr(values).encode(), digest_size=8).hexdigest()


def serve(new: type[Broker], greeting: Json) -> None:
    """Greets with these wishes, and answers until the pipe closes."""
    global _step
    print(json.dumps({"protocol": 2, "keeps_state": True, "skips": True, **greeting}), flush=True)

    live: dict[int, Broker] = {}
    for line in sys.stdin:
        question = json.loads(line)
        me, given = question["id"], question["input"]
        _step = Step(question.get("crash"))
        if given["kind"] == "start":
            live[me] = new(me, given["brokers"])
        try:
            live[me].take(given)
        except BaseException:
            if not _step.has_crashed:
                raise
        if question.get("skip"):
            continue

        response = {"log": [], "hw": 0} if _step.has_crashed else live[me].show()
        if greeting.get("writes"):
            response["writes"] = _step.writes
        print(json.dumps(response | _step.output), flush=True)
