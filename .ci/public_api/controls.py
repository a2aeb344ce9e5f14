"""Plants changes in a copy of two inner crates. The check must name each by its released path."""

import os
import shutil
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from . import lengths, listing
from .rustdoc import Command, Workspace
from .surface import Surface


class Plant(NamedTuple):
    file: str
    before: str
    after: str
    report: str


FOLDERS = {"klog_core": "impl/core", "klog_terms": "traces/terms"}
LEADER = "impl/core/src/replica/leader.rs"
# rustdoc does not check the bodies of functions, so a plant need not update the item's users.
BREAKS = (
    Plant(
        "traces/terms/src/action.rs",
        "pub enum Acks {",
        "pub enum Acks { Planted,",
        "klog_trace::open::Acks: the exhaustive type gains `variant 0 Planted`",
    ),
    Plant(
        "traces/terms/src/action.rs",
        "pub enum Action {",
        "pub enum Action { Planted,",
        "klog_trace::open::Action: removed or changed `variant 0 ",
    ),
    Plant(
        "traces/terms/src/diff.rs",
        "pub struct Difference {",
        "pub struct Difference { pub planted: u8,",
        "klog_trace::open::diff::Difference: the exhaustive type gains `field planted: u8`",
    ),
    Plant(
        "traces/terms/src/compat/view.rs",
        "pub trait World {",
        "pub trait World { fn planted();",
        "klog_trace::World: the trait requires `fn planted()`",
    ),
    # The open twin takes the place of a closed type.
    Plant(
        "traces/terms/src/compat/acks.rs",
        "pub fn losses_in(trace: &Trace)",
        "pub fn losses_in(trace: &crate::Trace)",
        "klog_trace::acks::losses_in(): removed or changed `fn(&klog_trace::Trace)",
    ),
    Plant(
        LEADER,
        "pub fn refusal(&self, acks: i16)",
        "pub fn refusal(&self, acks: i32)",
        "removed or changed `fn refusal(&self, i16)",
    ),
    Plant(
        LEADER,
        "pub fn advance_hw(",
        "pub(crate) fn advance_hw(",
        "klog::replica::watermark::advance_hw(): removed",
    ),
    Plant(
        "impl/core/src/replica.rs",
        "pub struct Replica {",
        "pub struct Replica { planted: std::rc::Rc<u8>,",
        "klog::replica::Replica: removed or changed `impl Send`",
    ),
)
# The compiler must evaluate this one, so it gets a copy of its own.
LONGER_LIST = Plant(
    "traces/terms/src/compat/action.rs",
    '"roll-back",',
    '"roll-back", "planted",',
    "klog_trace::open::Action: removed or changed `length of KINDS is 41`",
)
ADDITIONS = (
    Plant(
        "traces/terms/src/compat/view.rs",
        "impl World for ClusterView {",
        "impl World for ClusterView { fn planted() {}",
        "fn planted() #required",
    ),
    Plant(
        LEADER,
        "pub fn check_epoch(",
        "#[doc(hidden)] pub fn planted() {} pub fn check_epoch(",
        "klog::replica::leader::planted() #hidden",
    ),
)


def copy_with(workspace: Workspace, scratch: Path, plants: tuple[Plant, ...]) -> Workspace:
    commands = dict(workspace.commands)
    for crate, folder in FOLDERS.items():
        shutil.copytree(commands[crate].folder / folder, scratch / folder)
        commands[crate] = replace(commands[crate], folder=scratch)

    for plant in plants:
        file = scratch / plant.file
        text = file.read_text()
        if text.count(plant.before) != 1:
            sys.exit(f"{plant.file} must have `{plant.before}` once; update {__file__}")
        file.write_text(text.replace(plant.before, plant.after))
    return Workspace(commands)


def planted_api(workspace: Workspace, release: listing.Api) -> listing.Api:
    with tempfile.TemporaryDirectory() as scratch:
        planted = copy_with(workspace, Path(scratch), (*BREAKS, *ADDITIONS))
        return Surface(planted, release).collect()


def compile_metadata(command: Command, file: Path, terms: Path | None = None) -> Path:
    """Runs rustc with the arguments of rustdoc, and with another `klog_terms` if one is given."""
    arguments = []
    words = iter(command.arguments)
    for word in words:
        if word in ("-o", "--crate-version"):
            next(words)
        elif word.startswith("klog_terms="):
            arguments.append(f"klog_terms={terms}")
        else:
            arguments.append(word)

    rustc = ["rustc", *arguments, "--cap-lints=allow", "--emit=metadata", "-o", str(file)]
    subprocess.run(rustc, cwd=command.folder, env=os.environ | dict(command.variables), check=True)
    return file


def api_with_longer_list(workspace: Workspace, release: listing.Api, deps: Path) -> listing.Api:
    api = Surface(workspace, release).collect()
    with tempfile.TemporaryDirectory() as scratch:
        commands = copy_with(workspace, Path(scratch), (LONGER_LIST,)).commands
        terms = compile_metadata(commands["klog_terms"], Path(scratch, "libklog_terms.rmeta"))
        trace = compile_metadata(commands["klog_trace"], Path(scratch, "libtrace.rmeta"), terms)
        lengths.add(api, {"klog_trace": trace}, deps)
    return api


def check(workspace: Workspace, release: listing.Api, deps: Path) -> None:
    planted = planted_api(workspace, release)
    breaks = "\n".join(listing.breaks(release, planted))
    missed = [plant for plant in BREAKS if plant.report not in breaks]
    added = listing.write(listing.additions(release, planted))
    missed += [plant for plant in ADDITIONS if plant.report not in added]

    longer = api_with_longer_list(workspace, release, deps)
    has_grown = "length of KINDS is 42" in longer["klog_trace::open::Action"].facts
    if not has_grown or LONGER_LIST.report not in listing.breaks(release, longer):
        missed.append(LONGER_LIST)

    if missed:
        sys.exit("\n".join(f"a control failed: no report says {plant.report}" for plant in missed))
    counts = f"{len(BREAKS)} breaks, a longer list and {len(ADDITIONS)} additions"
    print(f"The controls passed: {counts} are named.")
