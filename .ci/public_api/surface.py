"""Collects the items that a user can reach, and gives each of them one name."""

import sys
from collections.abc import Container, Iterator
from dataclasses import replace

from . import facts
from .exports import Export, walk
from .listing import Api, Entry, Marks, marks
from .rustdoc import Crate, Item, Json, Workspace, crates_in
from .signatures import Writer, outside_name

PUBLIC_CRATES = (
    "klog",
    "klog_conform",
    "klog_core",
    "klog_model",
    "klog_trace",
    "levelwise",
    "levelwise_timely",
)


class Surface:
    """An item keeps the name that the release's list gives it, wherever it is defined today."""

    def __init__(self, workspace: Workspace, released_names: Container[str]) -> None:
        self.workspace = workspace
        self.released_names = released_names
        self.api: Api = {}
        self.names: dict[Item, str] = {}
        self.reached_crates: set[str] = set()
        self.pending: list[Item] = []

    def collect(self) -> Api:
        paths: dict[Item, dict[str, Marks]] = {}
        for path, (target, is_hidden) in self.public_paths():
            found = {path: marks(hidden=is_hidden)}
            if isinstance(target, Item):
                paths.setdefault(target, {}).update(found)
            else:
                self.api[path] = Entry(found, {f"use {outside_name(target)}": marks()})
        for item, found in paths.items():
            # An item that only signatures reached in the release may have got a path since.
            if unnamed(item) in self.released_names:
                found[unnamed(item)] = marks()
            self.add(item, found)
        blocks: dict[Crate, set[Item]] = {}
        # A signature can lead to a type that has no public path, and its methods to further ones.
        while self.pending:
            item = self.pending.pop()
            self.api[self.names[item]].facts.update(facts.of_item(self.writer(item), item))
            if item.crate not in blocks:
                blocks[item.crate] = set(filter(is_own_impl, item.crate.items.values()))
            if not self.pending:
                for waiting in blocks.values():
                    self.add_reachable(waiting)
        return self.api

    def public_paths(self) -> Iterator[tuple[str, Export]]:
        for name in PUBLIC_CRATES:
            if name in self.workspace.commands:
                root = self.workspace.crate(name).root
                yield from walk(self.workspace, name, Export(root, False))

    def writer(self, item: Item) -> Writer:
        return Writer(self.workspace, item.crate, self.name_of)

    def add(self, item: Item, paths: dict[str, Marks]) -> None:
        def rank(path: str) -> tuple[Json, ...]:
            is_new = path not in self.released_names
            is_renamed = not path.rstrip("()!").endswith(f"::{item.name}")
            is_facade = tuple(path.split("::")[1:2]) not in (("open",), item.defined_at[1:2])
            return is_new, "hidden" in paths[path], is_renamed, is_facade, len(path), path

        name = min(paths, key=rank)
        if name in self.api:
            sys.exit(f"two items would be listed as {name}; rename {'::'.join(item.defined_at)}")
        self.names[item] = name
        self.api[name] = Entry(paths, {})
        self.reached_crates.add(item.crate.root.name)
        self.pending.append(item)

    def name_of(self, item: Item) -> str:
        if item not in self.names:
            self.add(item, {unnamed(item): marks()})
        return self.names[item]

    def owner(self, block: Item) -> str | None:
        """Returns the first item that an `impl` line names, if all of them have been reached."""
        # This guard saves running rustdoc on a crate that the API does not reach.
        crates = set(crates_in(block.crate, [block.inner["for"], block.inner["trait"]]))
        if any(map(self.workspace.follows, crates - self.reached_crates)):
            return None
        subjects = []

        def note(item: Item) -> str:
            subjects.append(self.names.get(item))
            return item.name

        writer = replace(self.writer(block), name_of=note)
        writer.type(block.inner["for"])
        if block.inner["trait"]:
            writer.path(block.inner["trait"])
        return subjects[0] if subjects and all(subjects) else None

    def add_reachable(self, waiting: set[Item]) -> None:
        for block in list(waiting):
            if owner := self.owner(block):
                waiting.remove(block)
                self.api[owner].facts.update(facts.of_impl(self.writer(block), block, owner))


def unnamed(item: Item) -> str:
    """The name of an item that has no public path."""
    return "::".join(["_", *item.defined_at[-2:]])


def is_own_impl(item: Item) -> bool:
    return item.kind == "impl" and not (item.inner["blanket_impl"] or item.inner["is_negative"])
