"""Runs rustdoc on the crates of a workspace, and resolves references from one to another."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

Json = Any

FORMAT = 57
TOOLCHAIN = "1.95"
FLAGS = (
    "-Zunstable-options",
    "--output-format=json",
    "--cap-lints=allow",
    "--document-private-items",
    "--document-hidden-items",
)
# Cargo runs this in place of rustdoc. The commands that it records can then be run for only the
# crates that the API reaches, and on a copy of the sources.
RECORDER = """#!/usr/bin/env python3
import json, os, pathlib, sys
ignored = os.environ["IGNORED"].split()
variables = [pair for pair in sorted(os.environ.items()) if pair[0] not in ignored]
file = pathlib.Path(sys.argv[0]).with_name(os.environ["CARGO_CRATE_NAME"] + ".json")
file.write_text(json.dumps([sys.argv[1:], variables]))
"""


@dataclass(frozen=True)
class Command:
    """How rustdoc is run for one crate."""

    folder: Path
    arguments: tuple[str, ...]
    variables: tuple[tuple[str, str], ...]


def record_commands(folder: Path, *flags: str) -> dict[str, Command]:
    """Has cargo check the dependencies of each library, and returns its command by its name."""
    with tempfile.TemporaryDirectory() as scratch:
        recorder = Path(scratch, "rustdoc")
        recorder.write_text(RECORDER)
        recorder.chmod(0o755)
        # A flag that differs in each run keeps cargo from taking earlier documentation as fresh.
        unique = f"-L{scratch}"
        variables = {"RUSTDOC": str(recorder), "CARGO_ENCODED_RUSTDOCFLAGS": unique}
        # Only the variables that cargo and the build scripts set for the crate are recorded.
        variables["IGNORED"] = " ".join([*os.environ, *variables, "CARGO_MAKEFLAGS"])
        cargo = ["cargo", "doc", "--quiet", "--no-deps", "--lib", "--workspace", *flags]
        subprocess.run(cargo, cwd=folder, env=os.environ | variables, check=True)
        commands = {}
        for file in Path(scratch).glob("*.json"):
            arguments, pairs = json.loads(file.read_text())
            arguments[arguments.index("-o") + 1] = "-"
            dropped = (unique, "--error-format", "--json")
            kept = tuple(word for word in arguments if not word.startswith(dropped))
            commands[file.stem] = Command(folder, kept, tuple(map(tuple, pairs)))
        return commands


def tagged(value: Json) -> tuple[str, Json]:
    """Returns the variant and the content of a serialised Rust enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


class Item:
    def __init__(self, crate: Crate, data: Json) -> None:
        self.crate = crate
        self.name: str = data["name"]
        self.kind, self.inner = tagged(data["inner"])
        self.attributes = [tagged(attribute) for attribute in data["attrs"]]
        self.is_public = data["visibility"] in ("public", "default")
        self.is_hidden = ("other", "#[doc(hidden)]") in self.attributes
        self.is_exhaustive = ("non_exhaustive", None) not in self.attributes
        self.defined_at: tuple[str, ...] = ()

    def parts(self, numbers: list[int]) -> list[Item]:
        return [self.crate.items[number] for number in numbers]


class Crate:
    def __init__(self, data: Json) -> None:
        version = data.get("format_version")
        if version != FORMAT:
            sys.exit(f"rustdoc writes JSON of format {version}, not {FORMAT}; use Rust {TOOLCHAIN}")
        self.items = {item["id"]: Item(self, item) for item in data["index"].values()}
        self.paths = {int(number): entry for number, entry in data["paths"].items()}
        self.root = self.items[data["root"]]
        self.definitions: dict[tuple[str, tuple[str, ...]], Item] = {}
        self.define(self.root, ())

    def define(self, item: Item, parent: tuple[str, ...]) -> None:
        item.defined_at = (*parent, item.name)
        self.definitions[item.kind, item.defined_at] = item
        if item.kind not in ("module", "enum"):
            return
        for child in item.parts(item.inner["items" if item.kind == "module" else "variants"]):
            if child.name:
                self.define(child, item.defined_at)


@cache
def document(command: Command) -> Crate:
    # The format is unstable. Only rustdoc is unlocked, so that no dependency is built again.
    variables = os.environ | dict(command.variables) | {"RUSTC_BOOTSTRAP": "1"}
    rustdoc = ["rustdoc", *command.arguments, *FLAGS]
    return Crate(json.loads(subprocess.check_output(rustdoc, cwd=command.folder, env=variables)))


def unmutated(path: tuple[str, ...]) -> tuple[str, ...]:
    """Takes an item of klog-mutated for the item of which it is a copy."""
    if path[0] != "klog_mutated" or path[1:2] == ("mutant",):
        return path
    return path[1:] if path[1:2] == ("klog_core",) else ("klog", *path[1:])


def crates_in(crate: Crate, value: Json) -> Iterator[str]:
    """Yields the crate of each item that this part of a crate's JSON refers to."""
    if isinstance(value, dict):
        if value.get("id") in crate.paths:
            yield unmutated(tuple(crate.paths[value["id"]]["path"]))[0]
        value = list(value.values())
    if isinstance(value, list):
        for part in value:
            yield from crates_in(crate, part)


@dataclass
class Workspace:
    commands: dict[str, Command]

    def follows(self, name: str) -> bool:
        # `klog_conform::explore` names a few types of `check`, whose own API was never released.
        return name in self.commands and name != "klog_check"

    def crate(self, name: str) -> Crate:
        return document(self.commands[name])

    def resolve(self, crate: Crate, number: int) -> Item | tuple[str, ...]:
        """Returns the item that a crate refers to, or its path if it is not of this workspace."""
        entry = crate.paths.get(number)
        if entry is None or entry["crate_id"] == 0:
            return crate.items[number]
        path = unmutated(tuple(entry["path"]))
        if not self.follows(path[0]):
            return path
        return self.crate(path[0]).definitions[entry["kind"], path]
