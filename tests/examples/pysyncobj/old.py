"""Runs the adapter, which is the first argument, on a PySyncObj from before 0.3.8."""

import runpy
import sys
from operator import attrgetter
from pathlib import Path

from pysyncobj import SyncObj

for name in ("otherNodes", "raftCommitIndex", "raftCurrentTerm", "raftLastApplied"):
    setattr(SyncObj, name, property(attrgetter(f"_SyncObj__{name}")))
SyncObj.isNodeConnected = lambda raft, node: node in raft._SyncObj__connectedNodes

del sys.argv[0]
sys.path.insert(0, str(Path(sys.argv[0]).parent))
runpy.run_path(sys.argv[0])
