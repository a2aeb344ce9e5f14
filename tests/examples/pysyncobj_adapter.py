"""Puts PySyncObj behind the pipe of `conform search`, with a new network, clock and disk."""

import io
import json
import pickle
import sys
from typing import Any

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, journal, replicated, syncobj
from pysyncobj.node import Node
from pysyncobj.transport import Transport

Json = dict[str, Any]
NO_OP = b"\1"
DISK: dict[str, Any] = {}


class File:
    """The journal's file. All that is written survives a restart."""

    def __init__(self, path: str, defaultContent: bytes) -> None:
        self.data: io.BytesIO = DISK.setdefault(path, io.BytesIO(defaultContent))

    def write(self, offset: int, values: bytes) -> None:
        self.data.seek(offset)
        self.data.write(values)

    def read(self, offset: int, size: int) -> bytes:
        return self.data.getvalue()[offset : offset + size]


class MetaFile:
    """The small file beside the journal, which is replaced as a whole."""

    def __init__(self, path: str) -> None:
        self.path = path

    def getMeta(self) -> Json:
        return dict(DISK.get(self.path, {}))

    def storeMeta(self, meta: Json) -> None:
        DISK[self.path] = dict(meta)


def record_of(command: bytes) -> int:
    return 0 if command == NO_OP else int(pickle.loads(command[1:])[1][0])


def command_of(record: int) -> bytes:
    return b"\0" + pickle.dumps((0, (record,)), 2) if record else NO_OP


def with_entries(message: Json, convert: Any) -> Json:
    if "entries" not in message:
        return message
    return {**message, "entries": [(convert(one), *rest) for one, *rest in message["entries"]]}


class Broker:
    def __init__(self, me: int, brokers: list[int]) -> None:
        self.me, self.brokers = me, brokers
        self.sent: list[Json] = []
        self.acks: list[Json] = []
        peers = [Node(peer) for peer in brokers if peer != me]
        self.network = Transport(None, None, None)
        self.network.send = self.send

        # Two writes fill a batch.
        conf = SyncObjConf(autoTick=False, journalFile=str(me))
        conf.appendEntriesBatchSizeBytes = 2 * len(command_of(1))
        self.raft = Log(Node(me), peers, conf, transport=self.network)
        for peer in peers:
            self.network._onNodeConnected(peer)

    def send(self, node: Any, message: Json) -> bool:
        self.sent.append({"to": node.id, "body": with_entries(message, record_of)})
        return True

    def acknowledge(self, result: Json, error: int) -> None:
        if error == FAIL_REASON.SUCCESS:
            self.acks.append(result)

    def private(self, name: str) -> Any:
        return getattr(self.raft, f"_SyncObj__{name}")

    def take(self, given: Json) -> Json:
        self.sent, self.acks = [], []
        if given["kind"] == "message":
            message = with_entries(given["body"], command_of)
            self.network._onMessageReceived(Node(given["from"]), message)
        elif given["kind"] == "produce":
            self.raft.write(given["record"], callback=self.acknowledge)
        elif given["kind"] == "timer":
            due = "newAppendEntriesTime" if self.raft._isLeader() else "raftElectionDeadline"
            setattr(self.raft, f"_SyncObj__{due}", -1)
        self.raft.doTick()

        return {
            "send": self.sent,
            "ack": self.acks,
            "log": [record_of(command) for command, _, _ in self.private("raftLog")[:]],
            "hw": self.raft.raftCommitIndex,
            "leads": self.raft._getTerm() if self.raft._isLeader() else None,
            "digest": self.digest(),
        }

    def digest(self) -> list[Any]:
        names = ["raftState", "raftCurrentTerm", "votedForNodeId", "raftLastApplied"]
        digest = [self.private(name) for name in names]
        digest.append([term for _, _, term in self.private("raftLog")[:]])
        digest.append({"raftCommitIndex": 1, **DISK.get(f"{self.me}.meta", {})})
        waiting = self.private("commandsWaitingCommit")
        digest.append([(index, term) for index in sorted(waiting) for term, _ in waiting[index]])

        if self.raft._isLeader():
            for name in ("raftNextIndex", "raftMatchIndex"):
                digest.append(sorted((node.id, at) for node, at in self.private(name).items()))
        elif self.private("raftState") == syncobj._RAFT_STATE.CANDIDATE:
            digest.append(self.private("votesCount"))
        return digest


class Log(SyncObj):  # type: ignore[misc]
    @replicated  # type: ignore[untyped-decorator]
    def write(self, record: int) -> Json:
        return {"record": record, "offset": self.raftLastApplied}


# Time stands still, so only the timer makes something due: a leader's next batch, or an election.
syncobj.monotonicTime = lambda: 0
journal.ResizableFile, journal.MetaStorer = File, MetaFile
live: dict[int, Broker] = {}

greeting = {"protocol": 2, "keeps_state": True, "controller": False, "timers": ["timeout"]}
print(json.dumps(greeting), flush=True)
for line in sys.stdin:
    question = json.loads(line)
    me, given = question["id"], question["input"]
    if given["kind"] == "start":
        DISK.pop(str(me), None)
        DISK.pop(f"{me}.meta", None)
        live[me] = Broker(me, given["brokers"])
    elif given["kind"] == "restart":
        live[me] = Broker(me, live[me].brokers)
    print(json.dumps(live[me].take(given)), flush=True)
