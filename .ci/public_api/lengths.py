"""Adds the length of each public array and slice to an API, since a program can rely on it.

rustdoc does not evaluate a constant, but it does evaluate a discriminant. So a probe defines an
enum for each list, with the list's length as its discriminant.
"""

import json
import re
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from .listing import Api, Entry, Marks
from .rustdoc import Command, document

# The compiled metadata of each library, by the name of its crate.
Libraries = dict[str, Path]

LIST = re.compile(r"(?:const|static) ?(\w*): (?:&(?:'static )?)?\[")


class Listed(NamedTuple):
    entry: Entry
    path: str
    subject: str
    marks: Marks


def check_libraries(folder: Path, *flags: str) -> Libraries:
    cargo = ["cargo", "check", "--quiet", "--lib", "--workspace", *flags]
    cargo.append("--message-format=json-render-diagnostics")
    messages = map(json.loads, subprocess.check_output(cargo, cwd=folder).splitlines())
    return {
        message["target"]["name"]: Path(message["filenames"][0])
        for message in messages
        if message["reason"] == "compiler-artifact" and message["target"]["kind"] == ["lib"]
    }


def lists_in(api: Api) -> Iterator[Listed]:
    for name, entry in api.items():
        # Each implementation of a trait chooses the value of its constants.
        if any(fact.startswith("trait") for fact in entry.facts):
            continue
        for fact, marks in entry.facts.items():
            if not (match := LIST.match(fact)):
                continue
            if name.startswith("_::") or " in impl" in fact:
                raise NotImplementedError(f"a list that the probe cannot name, in {name}")
            if member := match[1]:
                yield Listed(entry, f"{name}::{member}", f"length of {member}", marks)
            else:
                yield Listed(entry, name, "length", marks)


def add(api: Api, libraries: Libraries, dependencies: Path) -> None:
    """Adds the lengths of the lists that these libraries export."""
    lists = [listed for listed in lists_in(api) if listed.path.split("::")[0] in libraries]
    probes = [
        f"pub enum List{number} {{ Length = {listed.path}.len() as isize }}"
        for number, listed in enumerate(lists)
    ]

    crates = sorted({listed.path.split("::")[0] for listed in lists})
    arguments = ["probe.rs", "--edition=2024", "-o", "-", f"-Ldependency={dependencies}"]
    arguments += [f"--extern={crate}={libraries[crate]}" for crate in crates]
    arguments += sorted({f"-Ldependency={libraries[crate].parent}" for crate in crates})
    with tempfile.TemporaryDirectory() as scratch:
        Path(scratch, "probe.rs").write_text("\n".join(probes))
        probe = document(Command(Path(scratch), tuple(arguments), ()))

    for number, listed in enumerate(lists):
        variant = probe.definitions["variant", ("probe", f"List{number}", "Length")]
        length = variant.inner["discriminant"]["value"]
        listed.entry.facts[f"{listed.subject} is {length}"] = listed.marks
