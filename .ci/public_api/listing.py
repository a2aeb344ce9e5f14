"""The list of an API: its text, and how it differs from that of a release.

An item starts with a line that has all its paths. The first is its name in signatures. A name that
starts with `_` is of a type that a signature reaches, but no public path. The item's facts follow.
A path or a fact can have these marks:

    #const      the function can be called in a constant
    #hidden     rustdoc does not show it
    #mutants    it exists only with that feature
    #required   each implementation of the trait must define it
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass

Marks = frozenset[str]

EXHAUSTIVE = "exhaustive"
DECLARATION = re.compile(r"(struct|enum|trait|unsafe trait)\b")
# The implementations of traits share a line, unless they have conditions or several arguments.
PLAIN_TRAIT = r"[\w:]+(<[\w:']+>)?"
PLAIN_IMPLS = re.compile(f"impl ({PLAIN_TRAIT}(, {PLAIN_TRAIT})*)")


@dataclass
class Entry:
    paths: dict[str, Marks]
    facts: dict[str, Marks]


Api = dict[str, Entry]


def marks(**applies: bool) -> Marks:
    return frozenset(mark for mark in applies if applies[mark])


def marked(text: str, found: Marks) -> str:
    return " #".join([text, *sorted(found)])


def unmarked(line: str) -> tuple[str, Marks]:
    text, *found = re.split(r" #(?=[a-z])", line)
    return text, frozenset(found)


def order(line: str) -> tuple[bool, bool, str]:
    padded = re.sub(r"\d+", lambda number: number[0].zfill(4), line)
    return not DECLARATION.match(line), line.startswith("impl"), padded


def write(api: Api) -> str:
    lines = []
    for name, entry in sorted(api.items()):
        paths = [name, *sorted(entry.paths.keys() - {name})]
        lines.append(" = ".join(marked(path, entry.paths[path]) for path in paths))
        facts = sorted((marked(*fact) for fact in entry.facts.items()), key=order)
        lines += [f"  {fact}" for fact in facts if not PLAIN_IMPLS.fullmatch(fact)]
        if traits := [match[1] for match in map(PLAIN_IMPLS.fullmatch, facts) if match]:
            lines.append(f"  impl {', '.join(traits)}")
    return "".join(f"{line}\n" for line in lines)


def read(text: str) -> Api:
    api = {}
    entry = Entry({}, {})
    for line in text.splitlines():
        if line.startswith("#"):
            continue
        if not line.startswith(" "):
            entry = Entry(dict(map(unmarked, line.split(" = "))), {})
            api[next(iter(entry.paths))] = entry
        elif match := PLAIN_IMPLS.fullmatch(line.strip()):
            entry.facts.update((f"impl {trait}", marks()) for trait in match[1].split(", "))
        else:
            entry.facts.update([unmarked(line.strip())])
    return api


def add_mutants(api: Api, with_feature: Api) -> None:
    """Adds what exists only with the feature `mutants`."""
    for name, extended in with_feature.items():
        entry = api.setdefault(name, Entry({}, dict(extended.facts)))
        for known, found in ((entry.paths, extended.paths), (entry.facts, extended.facts)):
            for text in found.keys() - known.keys():
                known[text] = found[text] | {"mutants"}


def by_path(api: Api) -> Api:
    return {path: entry for entry in api.values() for path in entry.paths}


def is_kept(before: Marks, now: Marks | None) -> bool:
    if now is None:
        return False
    return "const" not in before - now and not (now - before) & {"mutants", "required"}


def implied(fact: str) -> list[str]:
    """A variant offers all that it would offer if it were `#[non_exhaustive]`."""
    match = re.fullmatch(r"(variant \d+ (\w+)(?:\(| \{ ))(.*)(\)| \})", fact)
    if not match:
        return []
    opening, name, content, closing = match.groups()
    fields = re.split(r", (?=\w+: )", content)
    return [f"{opening}..{closing}", *(f"in {name}, field {field}" for field in fields)]


def broken_facts(before: Entry, now: Entry) -> Iterator[str]:
    offered = {text: found for fact, found in now.facts.items() for text in (fact, *implied(fact))}
    for fact, found in before.facts.items():
        if not is_kept(found, offered.get(fact)):
            yield f"removed or changed `{marked(fact, found)}`"
    for fact in sorted(now.facts.keys() - before.facts.keys()):
        if "required" in now.facts[fact]:
            yield f"the trait requires `{fact}`"
        is_member = fact.startswith(("field ", "variant "))
        is_new = before.facts.keys().isdisjoint(implied(fact))
        if is_member and is_new and EXHAUSTIVE in before.facts:
            yield f"the exhaustive type gains `{fact}`"


def breaks(release: Api, today: Api) -> Iterator[str]:
    """Yields a line for each change that can break a program that was written for the release."""
    entries = by_path(today)
    for name, before in release.items():
        has_identity = any(map(DECLARATION.match, before.facts))
        compared: list[Entry] = []
        for path, found in before.paths.items():
            now = entries.get(path)
            if now is None or not is_kept(found, now.paths[path]):
                yield f"{path}: removed"
            elif now not in compared:
                if compared and has_identity:
                    yield f"{path}: no longer the same type as {name}"
                compared.append(now)
                yield from (f"{path}: {change}" for change in broken_facts(before, now))


def gained(before: dict[str, Marks], now: dict[str, Marks]) -> dict[str, Marks]:
    """Hiding something adds nothing, but showing it does."""
    return {
        text: found
        for text, found in now.items()
        if before.get(text) not in (found, found - {"hidden"})
    }


def additions(release: Api, today: Api) -> Api:
    entries = by_path(release)
    released_paths = {path: entry.paths[path] for path, entry in entries.items()}
    added = {}
    for name, now in today.items():
        paths = gained(released_paths, now.paths)
        facts = gained(entries[name].facts if name in entries else {}, now.facts)
        if paths or facts:
            added[name] = Entry({name: now.paths[name]} | paths, facts)
    return added
