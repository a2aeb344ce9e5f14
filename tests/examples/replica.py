"""A replica for `conform replay --exec 'python3 tests/examples/replica.py'`.

It follows the rules in docs/protocol.md, whose codes the comments cite, and speaks the protocol in
docs/replicas.md. It leaves out deletions, reassignments and the exact clock.
"""

import json
import sys
from typing import Any

Json = dict[str, Any]

CONTROLLER = 0
OUT_OF_RANGE, NOT_LEADER, TIMED_OUT, TOO_FEW, TOO_FEW_AFTER_APPEND = 1, 6, 7, 19, 20
FENCED_EPOCH, UNKNOWN_EPOCH, INELIGIBLE = 74, 75, 107


class DeclinedError(Exception):
    """The replica does not implement this."""


class Replica:
    def __init__(self, me: int) -> None:
        self.me = me
        self.broker_epoch = me
        self.log: list[list[int]] = []  # [epoch, value]
        self.epochs: list[list[int]] = []  # [epoch, start offset]
        self.checkpoint = 0
        self.sent: list[Json] = []
        self.answers: list[Json] = []
        self.forget()

    def forget(self) -> None:
        """Drops what a process has in memory."""
        self.epoch, self.partition_epoch, self.hw = -1, 0, 0
        self.image: Json = {"leader": None}
        self.isr: list[int] = []
        self.fetched: dict[int, Json] = {}  # each follower's last valid fetch
        self.waiting: list[Json] = []
        self.proposal: Json | None = None
        self.is_proposal_in_flight = False

    def take(self, event: Json) -> None:
        match event["kind"], event.get("message", {}).get("type"):
            case "metadata", _:
                self.on_metadata(event["image"])
            case "produce", _:
                self.on_produce(event["value"], event["acks"])
            case "answer-produces", _:
                is_enough = len(self.maximal_isr()) >= self.min_isr()
                self.respond(0 if is_enough else TOO_FEW_AFTER_APPEND, range(self.hw))
            case "time-out", _:
                self.respond(TIMED_OUT, range(self.hw, len(self.log)))
            case "message", "fetch":
                self.send(
                    event["from"], "fetch-answer", self.serve(event["from"], event["message"])
                )
            case "message", "fetch-answer":
                self.on_fetch_response(event["message"])
            case "message", "alter-partition-answer":
                self.on_proposal_response(event["message"])
            case "check-lag", _:  # S1
                self.propose(
                    [member for member in self.isr if self.leo_of(member) == len(self.log)]
                )
            case "resend", _:  # R4
                self.send_proposal()
            case "disconnected", _:
                self.is_proposal_in_flight &= event["from"] != CONTROLLER
                if event["from"] == self.image["leader"]:
                    self.fetch()
            case "checkpoint", _:
                self.checkpoint = self.hw
            case "crash" | "power-loss" | "stop" as end, _:  # D3, D5
                self.checkpoint = self.hw if end == "stop" else self.checkpoint
                self.truncate(event.get("keep", len(self.log)))
                self.forget()
            case "restart", _:  # D1
                self.broker_epoch, self.hw = event["broker_epoch"], self.checkpoint
            case other, _:
                raise DeclinedError(other)

    def send(self, to: int, kind: str, fields: Json) -> None:
        self.sent.append({"to": to, "message": {"type": kind, **fields}})

    def on_metadata(self, image: Json) -> None:
        if "assignment" in image:
            raise DeclinedError("reassignment")
        self.image = image
        if image["partition_epoch"] > self.partition_epoch or image["leader_epoch"] > self.epoch:
            self.partition_epoch, self.isr, self.proposal = (
                image["partition_epoch"],
                image["isr"],
                None,
            )
        if image["leader_epoch"] > self.epoch:
            self.respond(NOT_LEADER, range(len(self.log)))  # V1
            self.epoch, self.fetched = image["leader_epoch"], {}
            if self.leads():
                self.begin_epoch(self.epoch)  # L3
            elif image["leader"] is not None:
                self.follow()
        self.advance_hw()

    # ---- The log ----

    def begin_epoch(self, epoch: int) -> None:  # G2
        if not self.epochs or self.epochs[-1][0] != epoch:
            earlier = [old for old in self.epochs if old[0] < epoch and old[1] < len(self.log)]
            self.epochs = [*earlier, [epoch, len(self.log)]]

    def end_of(self, epoch: int) -> list[int] | None:
        """Returns the largest cached epoch that is not above this one, and where it ends."""
        if not self.epochs or epoch > self.epochs[-1][0]:
            return None
        floor = max((cached for cached, _ in self.epochs if cached <= epoch), default=epoch)
        end = min((start for cached, start in self.epochs if cached > epoch), default=len(self.log))
        return [floor, end]

    def truncate(self, end: int) -> None:  # T6, D8
        del self.log[end:]
        self.epochs = [entry for entry in self.epochs if entry[1] < end]
        self.hw, self.checkpoint = min(self.hw, end), min(self.checkpoint, end)

    # ---- The leader ----

    def leads(self) -> bool:
        return bool(self.image["leader"] == self.me)

    def min_isr(self) -> int:
        return int(min(self.image["min_isr"], len(self.image["brokers"])))

    def on_produce(self, value: int, acks: str) -> None:
        if acks == "all" and len(self.isr) < self.min_isr():  # A3
            self.answers.append({"value": value, "error": TOO_FEW, "offset": None})
            return
        produce = {"value": value, "offset": len(self.log)}
        self.log.append([self.epoch, value])
        if acks == "all":
            self.waiting.append(produce)
        elif acks == "leader":
            self.answers.append({**produce, "error": 0})
        self.advance_hw()

    def respond(self, error: int, offsets: range) -> None:
        self.answers += [
            {**done, "error": error} for done in self.waiting if done["offset"] in offsets
        ]
        self.waiting = [produce for produce in self.waiting if produce["offset"] not in offsets]

    def serve(self, follower: int, fetch: Json) -> Json:
        offset, last = fetch["offset"], fetch["last_epoch"]
        empty = {"of_epoch": fetch["epoch"], "of_offset": offset, "error": 0, "hw": 0}
        empty |= {"records": [], "diverging": None}
        if fetch["epoch"] != self.epoch:  # F1
            return empty | {"error": FENCED_EPOCH if fetch["epoch"] < self.epoch else UNKNOWN_EPOCH}
        end = None if last is None else self.end_of(last)
        if end and (end[0] < last or end[1] < offset):  # F5
            return empty | {"hw": self.hw, "diverging": end}
        if offset > len(self.log) or (last is not None and end is None):
            return empty | {"error": OUT_OF_RANGE}
        if fetch["broker_epoch"] < self.image["brokers"][follower - 1]["epoch"]:  # U1
            return empty | {"error": NOT_LEADER}
        self.fetched[follower] = fetch
        if self.is_eligible(follower) and offset >= max(self.hw, self.epochs[-1][1]):  # E1
            self.propose(sorted({*self.isr, follower}))
        self.advance_hw()
        return empty | {"hw": self.hw, "records": self.log[offset:]}

    def leo_of(self, broker: int) -> int | None:
        return len(self.log) if broker == self.me else self.fetched.get(broker, {}).get("offset")

    def is_eligible(self, follower: int) -> bool:
        wanted = {"epoch": self.fetched[follower]["broker_epoch"], "state": "active"}
        return bool(self.image["brokers"][follower - 1] == wanted)

    def maximal_isr(self) -> set[int]:  # I1
        return {*self.isr, *(member for member, _ in (self.proposal or {}).get("isr", []))}

    def advance_hw(self) -> None:  # H1 to H4
        ends = [self.leo_of(member) for member in self.maximal_isr()]
        if self.leads() and len(self.isr) >= self.min_isr() and None not in ends:
            self.hw = max(self.hw, min(end or 0 for end in ends))

    def propose(self, isr: list[int]) -> None:
        if isr == self.isr or self.proposal or self.is_proposal_in_flight:  # S3
            return
        epochs = {broker: fetch["broker_epoch"] for broker, fetch in self.fetched.items()}
        epochs[self.me] = self.broker_epoch
        self.proposal = {"broker_epoch": self.broker_epoch, "leader_epoch": self.epoch}
        self.proposal["partition_epoch"] = self.partition_epoch
        self.proposal["isr"] = [[member, epochs.get(member)] for member in isr]
        self.send_proposal()

    def send_proposal(self) -> None:
        self.is_proposal_in_flight = True
        self.send(CONTROLLER, "alter-partition", self.proposal or {})

    def on_proposal_response(self, response: Json) -> None:  # R0 to R3
        self.is_proposal_in_flight = False
        if not self.proposal or response["of_partition_epoch"] != self.partition_epoch:
            return
        if response["error"] == 0:
            self.isr, self.partition_epoch = response["isr"], response["partition_epoch"]
        if response["error"] in (0, INELIGIBLE):
            self.proposal = None
            self.advance_hw()

    # ---- The follower ----

    def follow(self) -> None:
        end = len(self.log)  # M4. Before KIP-101, Kafka had `end = self.hw`.
        if end < len(self.log):
            self.truncate(end)
        self.fetch()

    def fetch(self) -> None:  # Q1
        last = self.epochs[-1][0] if self.epochs else None
        fetch = {"epoch": self.epoch, "offset": len(self.log), "last_epoch": last}
        if not self.leads():
            self.send(self.image["leader"], "fetch", fetch | {"broker_epoch": self.broker_epoch})

    def on_fetch_response(self, response: Json) -> None:
        if (response["of_epoch"], response["of_offset"]) != (self.epoch, len(self.log)):  # Q2
            return
        if response["diverging"]:  # T3 to T5
            epoch, end = response["diverging"]
            own_epoch, own_end = self.end_of(epoch) or [epoch, end]
            self.truncate(min(own_end, end) if own_epoch == epoch else own_end)
        elif response["error"] == 0:  # Q4
            for record in response["records"]:
                self.begin_epoch(record[0])
                self.log.append(record)
            self.hw = max(self.hw, min(response["hw"], len(self.log)))
        self.fetch()


def handle(replicas: dict[int, Replica], request: Json) -> Json:
    if request["op"] == "reset":
        replicas[request["broker"]] = Replica(request["broker"])
        return {} if request["clock"] == "slow" else {"declined": "the exact clock"}
    replica = replicas[request["broker"]]
    replica.sent, replica.answers = [], []
    try:
        replica.take(request["input"])
    except DeclinedError as what:
        return {"declined": str(what)}
    view = {"log": replica.log, "epochs": replica.epochs, "hw": replica.hw}
    return {"sent": replica.sent, "answers": replica.answers, "view": view}


if __name__ == "__main__":
    print(json.dumps({"protocol": 1, "keeps": ["log", "epochs", "hw"]}), flush=True)
    brokers: dict[int, Replica] = {}
    for line in sys.stdin:
        print(json.dumps(handle(brokers, json.loads(line))), flush=True)
