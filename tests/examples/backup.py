"""A leader sends its whole log to the backups, and commits what the whole ISR has."""

import json
import sys
from typing import Any

Json = dict[str, Any]


def step(me: int, state: Json, given: Json) -> Json:
    kind, send = given["kind"], []
    if kind == "start":
        state = {"epoch": -1, "log": [], "hw": 0}
    if kind in ("start", "restart"):
        state.update(isr=None, ends={})  # Only a leader has an ISR, and only in memory.
    elif kind == "metadata" and given["epoch"] >= state["epoch"]:
        state.update(epoch=given["epoch"], ends={})
        state["isr"] = given["isr"] if given["leader"] == me else None
    elif kind == "produce":
        state["log"].append(given["record"])
    elif kind == "message":
        body = given["body"]
        if "log" in body and body["epoch"] >= state["epoch"]:
            state.update(body, isr=None)
            end = {"epoch": body["epoch"], "end": len(body["log"])}
            send.append({"to": given["from"], "body": end})
        elif "end" in body and body["epoch"] == state["epoch"]:
            state["ends"][str(given["from"])] = body["end"]

    log, hw, leads = state["log"], state["hw"], state["isr"] is not None
    if leads:
        backups = [broker for broker in state["isr"] if broker != me]
        ends = [state["ends"].get(str(backup), 0) for backup in backups]
        state["hw"] = max(hw, min([len(log), *ends]))
        if kind in ("metadata", "produce", "disconnected"):
            copy = {key: state[key] for key in ("epoch", "log", "hw")}
            send += [{"to": backup, "body": copy} for backup in backups]

    ack = [{"record": log[at], "offset": at} for at in range(hw, state["hw"]) if leads]
    view = {"log": log, "hw": state["hw"], "leads": state["epoch"] if leads else None}
    return {"state": state, "send": send, "ack": ack, **view}


print(json.dumps({"protocol": 2}), flush=True)
for line in sys.stdin:
    question = json.loads(line)
    print(json.dumps(step(question["id"], question["state"], question["input"])), flush=True)
