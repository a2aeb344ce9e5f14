"""Writes types and signatures in a form that does not depend on where the items are defined."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace

from .rustdoc import Crate, Item, Json, Workspace, tagged

# The items of these modules of the standard library are known without their module.
FAMILIAR = "boxed clone cmp convert default hash marker ops option panic result string vec".split()


def outside_name(path: tuple[str, ...]) -> str:
    """Leaves out the inner modules of another project, which an update of it may rename."""
    if path[0] not in ("alloc", "core", "std"):
        return f"{path[0]}::{path[-1]}"
    return path[-1] if path[1] in FAMILIAR else f"{path[1]}::{path[-1]}"


def listed(opening: str, parts: Iterable[str], closing: str = "") -> str:
    """Returns the parts between these delimiters, or nothing if there are none."""
    text = ", ".join(filter(None, parts))
    return f"{opening}{text}{closing}" if text else ""


@dataclass(frozen=True)
class Writer:
    workspace: Workspace
    crate: Crate
    name_of: Callable[[Item], str]
    own_type: str = ""
    # The arguments of the type alias that is being expanded.
    substitutes: dict[str, str] = field(default_factory=dict)

    def type(self, value: Json) -> str:
        kind, inner = tagged(value)
        match kind:
            case "resolved_path":
                text = self.path(inner)
                return "Self" if text == self.own_type else text
            case "generic" | "primitive":
                return self.variable(inner)
            case "tuple":
                return f"({', '.join(map(self.type, inner))}{',' * (len(inner) == 1)})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {self.variable(inner['len'])}]"
            case "borrowed_ref":
                lifetime = listed("", [self.variable(inner["lifetime"] or "")], " ")
                return f"&{lifetime}{'mut ' * inner['is_mutable']}{self.type(inner['type'])}"
            case "raw_pointer":
                return f"*{'mut' if inner['is_mutable'] else 'const'} {self.type(inner['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                traits = [{"trait_bound": trait} for trait in inner["traits"]]
                lifetime = listed(" + ", [self.variable(inner["lifetime"] or "")])
                return f"dyn {self.bounds(traits)}{lifetime}"
            case "function_pointer":
                return self.binder(inner) + self.function("", inner)
            case "qualified_path":
                trait = f" as {self.path(inner['trait'])}" if inner["trait"] else ""
                arguments = self.arguments(inner["args"])
                return f"<{self.type(inner['self_type'])}{trait}>::{inner['name']}{arguments}"
        raise NotImplementedError(f"a type of the kind {kind}")

    def variable(self, name: str) -> str:
        return self.substitutes.get(name, name)

    def path(self, path: Json) -> str:
        target = self.workspace.resolve(self.crate, path["id"])
        if not isinstance(target, Item):
            return outside_name(target) + self.arguments(path["args"])
        if target.kind == "type_alias":
            return self.expanded(target, path["args"])
        return self.name_of(target) + self.arguments(path["args"])

    def expanded(self, alias: Item, arguments: Json) -> str:
        given = list(map(self.term, arguments["angle_bracketed"]["args"])) if arguments else []
        writer = replace(self, crate=alias.crate, substitutes={})
        for parameter in alias.inner["generics"]["params"]:
            kind, inner = tagged(parameter["kind"])
            if kind == "lifetime" and not (given and given[0].startswith("'")):
                given.insert(0, "'_")
            value = given.pop(0) if given else writer.type(inner["default"])
            writer.substitutes[parameter["name"]] = value
        return writer.type(alias.inner["type"])

    def term(self, term: Json) -> str:
        kind, inner = tagged(term)
        if kind == "type":
            return self.type(inner)
        return self.variable(inner if isinstance(inner, str) else inner["expr"])

    def arguments(self, arguments: Json) -> str:
        if not arguments:
            return ""
        kind, inner = tagged(arguments)
        if kind == "parenthesized":
            return f"({', '.join(map(self.type, inner['inputs']))}){self.output(inner)}"
        parts = [*map(self.term, inner["args"]), *map(self.constraint, inner["constraints"])]
        return listed("<", parts, ">")

    def constraint(self, constraint: Json) -> str:
        kind, inner = tagged(constraint["binding"])
        binding = f" = {self.term(inner)}" if kind == "equality" else f": {self.bounds(inner)}"
        return f"{constraint['name']}{self.arguments(constraint['args'])}{binding}"

    def bounds(self, bounds: Json) -> str:
        return " + ".join(sorted(map(self.bound, bounds)))

    def bound(self, bound: Json) -> str:
        kind, inner = tagged(bound)
        if kind == "outlives":
            return self.variable(inner)
        if kind == "use":
            return f"use<{', '.join(map(self.term, inner))}>"
        maybe = "?" if inner.get("modifier") == "maybe" else ""
        return self.binder(inner) + maybe + self.path(inner["trait"])

    def binder(self, owner: Json) -> str:
        return listed("for<", map(self.parameter, owner["generic_params"]), "> ")

    def parameter(self, parameter: Json) -> str:
        name: str = parameter["name"]
        kind, inner = tagged(parameter["kind"])
        if kind == "lifetime":
            return name + listed(": ", [" + ".join(inner["outlives"])])
        if kind == "const":
            return f"const {name}: {self.type(inner['type'])}" + listed(" = ", [inner["default"]])
        if inner["is_synthetic"]:
            return ""
        default = f" = {self.type(inner['default'])}" if inner["default"] else ""
        return name + listed(": ", [self.bounds(inner["bounds"])]) + default

    def predicate(self, predicate: Json) -> str:
        kind, inner = tagged(predicate)
        if kind == "lifetime_predicate":
            return f"{inner['lifetime']}: {' + '.join(inner['outlives'])}"
        if kind == "eq_predicate":
            return f"{self.type(inner['lhs'])} = {self.term(inner['rhs'])}"
        return f"{self.binder(inner)}{self.type(inner['type'])}: {self.bounds(inner['bounds'])}"

    def generic(self, head: str, owner: Json, tail: str = "") -> str:
        """Puts the owner's parameters after the head, and its `where` clause after the tail."""
        generics = owner.get("generics", {})
        parameters = listed("<", map(self.parameter, generics.get("params", [])), ">")
        predicates = sorted(map(self.predicate, generics.get("where_predicates", [])))
        return head + parameters + tail + listed(" where ", predicates)

    def output(self, signature: Json) -> str:
        return f" -> {self.type(signature['output'])}" if signature["output"] else ""

    def input(self, name: str, value: Json) -> str:
        text = self.type(value)
        return text.replace("Self", "self") if name == "self" else text

    def function(self, name: str, function: Json) -> str:
        header, signature = function["header"], function["sig"]
        words = [word for word in ("async", "unsafe") if header[f"is_{word}"]]
        if header["abi"] != "Rust":
            words.append(f"extern {tagged(header['abi'])[0]}")
        inputs = ", ".join(self.input(*pair) for pair in signature["inputs"])
        head = " ".join([*words, "fn", name]).strip()
        return self.generic(head, function, f"({inputs}){self.output(signature)}")
