"""Plants changes in a copy of two inner crates. The check must name each by its released path."""

import shutil
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from . import listing
from .rustdoc import Workspace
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


def planted_api(workspace: Workspace, release: listing.Api) -> listing.Api:
    commands = dict(workspace.commands)
    with tempfile.TemporaryDirectory() as scratch:
        for crate, folder in FOLDERS.items():
            shutil.copytree(commands[crate].folder / folder, Path(scratch, folder))
            commands[crate] = replace(commands[crate], folder=Path(scratch))
        for plant in (*BREAKS, *ADDITIONS):
            file = Path(scratch, plant.file)
            text = file.read_text()
            if text.count(plant.before) != 1:
                sys.exit(f"{plant.file} must have `{plant.before}` once; update {__file__}")
            file.write_text(text.replace(plant.before, plant.after))
        return Surface(Workspace(commands), release).collect()


def check(workspace: Workspace, release: listing.Api) -> None:
    planted = planted_api(workspace, release)
    breaks = "\n".join(listing.breaks(release, planted))
    missed = [plant for plant in BREAKS if plant.report not in breaks]
    added = listing.write(listing.additions(release, planted))
    missed += [plant for plant in ADDITIONS if plant.report not in added]
    if missed:
        sys.exit("\n".join(f"a control failed: no report says {plant.report}" for plant in missed))
    print(f"The controls passed: {len(BREAKS)} breaks and {len(ADDITIONS)} additions are named.")
