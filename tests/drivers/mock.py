"""A slow system in memory, for the tests of `conform drill`. Usage: mock.py MODE SEED

Its clock counts requests. Writes land late and out of order, some get no response, and requests
fail. A read may come from a replica that is behind.

  sound     loses nothing
  lags      loses nothing, but every read is several writes behind
  flickers  loses nothing, but its reads omit r1 until a further record is written
  loses     loses r1 when a broker fails
  gone      has an empty log, and takes no writes, once a broker has failed
"""

import json
import random
import sys

MODE, dice = sys.argv[1], random.Random(int(sys.argv[2]))
FAILURES = ("pause", "kill", "stop", "cut")

# The time at which each value lands in the log, and at which it is acknowledged.
lands: dict[str, int] = {}
responses: dict[str, int] = {}
away: set[int] = set()
has_failed = False
flickering: list[str] = []


def write(now: int, value: str) -> None:
    if MODE == "gone" and has_failed:
        return
    lands[value] = now + dice.choice([0, 0, 2, 8, 30])
    if dice.random() < 0.7:
        responses[value] = lands[value] + dice.choice([0, 0, 2, 8, 30])


def read(now: int) -> list[str]:
    visible = now - (80 if MODE == "lags" else dice.choice([0, 3, 10, 40]))
    log = [value for value in sorted(lands, key=lands.__getitem__) if lands[value] < visible]
    later = [value for value in log if value.split("-")[0] != "r1"]
    if MODE == "flickers" and not flickering:
        flickering.append(list(lands)[-1].split("-")[0])
    if list(lands)[-1].split("-")[0] in flickering:
        return later
    return {"loses": later, "gone": []}.get(MODE, log) if has_failed else log


print(json.dumps({"protocol": 2, "system": "Mock", "offers": ["cut", "drop-tail"]}), flush=True)
for now, request in enumerate(map(json.loads, sys.stdin)):
    op, response = request["op"], dict[str, object]()
    if op in ("status", "read", "write") and dice.random() < 0.05:
        response["error"] = "timed out"
    elif op == "status":
        response["leader"] = min({1, 2, 3} - away, default=None)
        response["acknowledged"] = [value for value, at in responses.items() if at < now]
    elif op == "read":
        response["values"] = read(now)
    elif op == "write":
        write(now, request["value"])
    elif op in FAILURES:
        away.add(request["broker"])
        has_failed = True
    elif op in ("resume", "start", "heal"):
        away.discard(request["broker"])
    print(json.dumps(response), flush=True)
