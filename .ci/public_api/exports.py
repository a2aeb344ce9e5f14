"""Finds every path by which a user can name an item."""

from collections.abc import Iterator
from typing import NamedTuple

from .rustdoc import Item, Workspace, tagged

# A module, a function and a macro can share a name.
SUFFIXES = {"function": "()", "macro": "!"}


class Export(NamedTuple):
    target: Item | tuple[str, ...]
    is_hidden: bool


def renamed_struct(workspace: Workspace, alias: Item) -> Item | None:
    """Returns the struct for which this type alias is as good as a re-export, if there is one.

    An alias does not bring the variants of an enum, nor the constructor of a tuple struct.
    """
    kind, path = tagged(alias.inner["type"])
    if kind != "resolved_path":
        return None
    target = workspace.resolve(alias.crate, path["id"])
    if not isinstance(target, Item) or target.kind != "struct":
        return None
    if tagged(target.inner["kind"])[0] != "plain":
        return None
    own, expected = (
        [(each["name"], tagged(each["kind"])[1].get("default")) for each in generics["params"]]
        for generics in (alias.inner["generics"], target.inner["generics"])
    )
    passed = path["args"]["angle_bracketed"]["args"] if path["args"] else []
    unchanged = [
        {"lifetime": name} if name.startswith("'") else {"type": {"generic": name}}
        for name, _ in own
    ]
    return target if own == expected and passed == unchanged else None


def exports(workspace: Workspace, module: Item, within: tuple[Item, ...] = ()) -> dict[str, Export]:
    """Returns the public names of a module. `within` has the modules whose globs led to it."""
    if module in within:
        return {}
    named: dict[str, Export | None] = {}
    globbed: dict[str, list[Export]] = {}
    for item in module.parts(module.inner["variants" if module.kind == "enum" else "items"]):
        is_use = item.kind == "use"
        name = item.inner["name"] if is_use else item.name
        if not name or (is_use and not item.is_public):
            continue
        target = workspace.resolve(item.crate, item.inner["id"]) if is_use else item
        if is_use and item.inner["is_glob"]:
            found = (
                exports(workspace, target, (*within, module))
                if isinstance(target, Item)
                else {f"{name}::*": Export(target, False)}
            )
            for name, (target, is_hidden) in found.items():
                globbed.setdefault(name, []).append(Export(target, is_hidden or item.is_hidden))
            continue
        is_hidden = item.is_hidden
        if isinstance(target, Item):
            # `pub use` of a function also imports a private module of the same name.
            if is_use and not target.is_public:
                continue
            is_hidden |= target.is_hidden
            name += SUFFIXES.get(target.kind, "")
            if target.kind == "type_alias" and item.is_public:
                target = renamed_struct(workspace, target) or target
        # Even a private item shadows a glob.
        named[name] = Export(target, is_hidden) if item.is_public else None
    for name, candidates in globbed.items():
        is_ambiguous = len({export.target for export in candidates}) > 1
        if not is_ambiguous:
            named.setdefault(name, min(candidates, key=lambda export: export.is_hidden))
    return {name: export for name, export in named.items() if export}


def walk(
    workspace: Workspace, path: str, export: Export, within: tuple[Item, ...] = ()
) -> Iterator[tuple[str, Export]]:
    """Yields this path, and all paths below it."""
    yield path, export
    module = export.target
    if not isinstance(module, Item) or module.kind != "module" or module in within:
        return
    for name, (target, is_hidden) in exports(workspace, module).items():
        child = Export(target, is_hidden or export.is_hidden)
        yield from walk(workspace, f"{path}::{name}", child, (*within, module))
