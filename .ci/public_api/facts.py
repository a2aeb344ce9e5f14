"""States what a user's code can rely on in an item, as one line for each fact."""

from collections.abc import Iterator
from dataclasses import replace

from .listing import EXHAUSTIVE, Marks, marks
from .rustdoc import Item, tagged
from .signatures import Writer, listed

Facts = Iterator[tuple[str, Marks]]

# Stable Rust cannot name these.
UNSTABLE_TRAITS = ("Freeze", "TrivialClone", "UnsafeUnpin")


def of_item(writer: Writer, item: Item) -> Facts:
    inner = item.inner
    for attribute, layout in item.attributes:
        if attribute == "repr":
            parts = (f"{key} {value}" for key, value in layout.items() if value)
            yield listed("repr(", parts, ")"), marks()
    match item.kind:
        case "module":
            yield "mod", marks()
        case "struct":
            yield from of_struct(writer, item)
        case "enum":
            yield from of_enum(writer, item)
        case "trait":
            yield from of_trait(writer, item)
        case "variant":
            owner = item.crate.definitions["enum", item.defined_at[:-1]]
            yield f"use {writer.name_of(owner)}::{item.name}", marks()
        case "macro":
            rules = " ".join(inner.partition("{")[2].split())
            for matcher in rules.split("=> { ... };")[:-1]:
                yield f"macro {matcher.strip()}", marks()
        case _:
            yield declaration(writer, item, ""), marks(const=is_const(item))


def is_const(item: Item) -> bool:
    return item.kind == "function" and item.inner["header"]["is_const"]


def declaration(writer: Writer, item: Item, name: str) -> str:
    inner = item.inner
    match item.kind:
        case "function":
            return writer.function(name, inner)
        case "constant" | "assoc_const":
            return f"const {name}".strip() + f": {writer.type(inner['type'])}"
        case "static":
            return f"static{' mut' * inner['is_mutable']}: {writer.type(inner['type'])}"
        case "type_alias" | "assoc_type":
            bounds = listed(": ", [writer.bounds(inner.get("bounds", []))])
            value = f" = {writer.type(inner['type'])}" if inner["type"] else ""
            return writer.generic(f"type {name}".strip(), inner, bounds + value)
    raise NotImplementedError(f"an item of the kind {item.kind}")


def fields_of(item: Item) -> list[Item]:
    shape, inner = tagged(item.inner["kind"])
    return item.parts(inner if shape == "tuple" else inner["fields"]) if inner else []


def of_struct(writer: Writer, item: Item) -> Facts:
    yield writer.generic("struct", item.inner), marks()
    fields = fields_of(item)
    if item.is_exhaustive and all(field.is_public for field in fields):
        yield EXHAUSTIVE, marks()
        shape = tagged(item.inner["kind"])[0]
        if shape != "plain":
            yield f"{shape} constructor", marks()
    for field in fields:
        if field.is_public:
            yield f"field {field.name}: {writer.type(field.inner)}", marks(hidden=field.is_hidden)


def of_enum(writer: Writer, item: Item) -> Facts:
    yield writer.generic("enum", item.inner), marks()
    variants = item.parts(item.inner["variants"])
    if item.is_exhaustive:
        yield EXHAUSTIVE, marks()
    elif not any(map(fields_of, variants)):
        yield "castable", marks()
    # The position decides a cast, a derived order and a derived hash.
    for position, variant in enumerate(variants):
        fields = [f"{field.name}: {writer.type(field.inner)}" for field in fields_of(variant)]
        content = ", ".join(fields) if variant.is_exhaustive else ".."
        shapes = {"plain": content, "tuple": f"({content})", "struct": f" {{ {content} }}"}
        text = f"variant {position} {variant.name}{shapes[tagged(variant.inner['kind'])[0]]}"
        if discriminant := variant.inner["discriminant"]:
            text += f" = {discriminant['value']}"
        yield text, marks(hidden=variant.is_hidden)
        if not variant.is_exhaustive:
            yield from ((f"in {variant.name}, field {field}", marks()) for field in fields)


def of_trait(writer: Writer, item: Item) -> Facts:
    inner = item.inner
    supertraits = listed(": ", [writer.bounds(inner["bounds"])])
    yield writer.generic("unsafe " * inner["is_unsafe"] + "trait", inner, supertraits), marks()
    if inner["is_dyn_compatible"]:
        yield "dyn compatible", marks()
    defaults = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}
    for member in item.parts(inner["items"]):
        is_required = not member.inner[defaults[member.kind]]
        text = declaration(writer, member, member.name)
        yield text, marks(hidden=member.is_hidden, required=is_required)


def of_impl(writer: Writer, block: Item, owner: str) -> Facts:
    """Yields the facts of an `impl` block, which are listed under the item of the name `owner`."""
    inner = block.inner
    own_type = writer.type(inner["for"])
    writer = replace(writer, own_type=own_type)
    members = block.parts(inner["items"])
    name, bracket, arguments = own_type.partition("<")
    subject = f"Self{bracket}{arguments}" if name == owner else own_type
    # Parameters that are only passed on to the type say nothing.
    if subject == writer.generic("Self", inner):
        subject = "Self"
        inner = inner | {"generics": {}}
    if not inner["trait"]:
        context = "" if subject == "Self" else writer.generic(" in impl", inner, f" {subject}")
        for member in members:
            if member.is_public:
                found = marks(hidden=member.is_hidden or block.is_hidden, const=is_const(member))
                yield declaration(writer, member, member.name) + context, found
        return
    trait = writer.path(inner["trait"])
    if trait in UNSTABLE_TRAITS:
        return
    tail = f" {trait}" if subject == "Self" else f" {trait} for {subject}"
    types = [member for member in members if member.kind == "assoc_type"]
    assigned = sorted(declaration(writer, member, member.name) for member in types)
    yield writer.generic("impl", inner, tail) + listed(" { ", assigned, " }"), marks()
