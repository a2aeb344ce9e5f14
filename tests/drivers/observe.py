#!/usr/bin/env python3
"""Runs every drill on every system, which takes hours, and prints model/drill/observed.csv.

tests/drivers/observe.py CONFORM
"""

import json
import subprocess
import sys

KAFKA = ["--jobs=3", "--system=kafka", "--release"]
SYSTEMS = {
    "klog": ["--jobs=3", "--system=klog"],
    "Fluss 0.9.1": ["--jobs=3", "--system=fluss"],
    "Kafka 0.10.2": [*KAFKA, "0.10.2.2"],
    "Kafka 0.11": [*KAFKA, "0.11.0.3"],
    "Kafka 3.9": [*KAFKA, "3.9.1"],
    "Kafka 4.4": [*KAFKA, "4.4.0"],
    "NATS": ["--jobs=6", "--driver=tests/drivers/jetstream.py"],
    "Valkey": ["--jobs=6", "--driver=tests/drivers/valkey.py"],
}
WORDS = {
    "lost": "lost",
    "kept": "kept",
    "kept-off-course": "off course",
    "did-not-recover": "stuck",
    "not-set-up": "\N{EN DASH}",
}


def outcomes(conform: str, flags: list[str]) -> dict[str, str]:
    """Returns each drill's outcome. A drill is missing if the driver lacks one of its steps."""
    command = [conform, "drill", "--repeat=3", "--format=json", *flags]
    report = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)
    if report["unfinished"]:
        sys.exit(f"the driver of {report['system']} has failed")
    return {trial["drill"]: trial["outcome"] for trial in report["drills"]}


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    columns = [outcomes(sys.argv[1], flags) for flags in SYSTEMS.values()]
    print("drill", *SYSTEMS, sep=",")
    for drill in columns[0]:
        print(drill, *(WORDS[column.get(drill, "not-set-up")] for column in columns), sep=",")


if __name__ == "__main__":
    main()
