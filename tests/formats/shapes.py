"""What is stored and sent, as text: each Struct with its fields, their types, and which may lack.

`python -m tests.formats.shapes > tests/data/formats/RELEASE.txt`, run with a release's program,
keeps what that release reads. Such a file never changes afterwards.
"""

from __future__ import annotations

import sys
import types
import typing
from collections.abc import Iterator, Mapping
from enum import Enum
from typing import Any

from msgspec import Struct, structs

from agent.core.migration.journal import MigrationJournal
from agent.core.node_state import SavedNodeState
from api.types.assignments import AssignedConfig, AssignedSecret, AssignedTask
from api.types.cluster_networks import ClusterNetwork
from api.types.nodes import NodeDescription
from api.types.tasks import TaskStatus
from engine.builder.buildkit.history import HistoryRecord
from engine.builder.cache.record import CacheDirRecord, StepRecord
from engine.builder.progress.events import Vertex, VertexLog, VertexStatus, VertexWarning
from engine.containers.record import ContainerRecord
from engine.images.record import ImageRecord, LayerRecord
from engine.networks.record import NetworkRecord, SandboxRecord
from engine.volumes.record import VolumeRecord
from manager.adapters.raft_records import SnapshotRecord, StateRecord
from manager.consensus.roster import Roster
from manager.core.store.tables import TABLES
from pki.keyring import KeyFile

FORMATS: Mapping[str, tuple[type[Struct], ...]] = {
    "engine.db": (
        ContainerRecord, ImageRecord, LayerRecord, NetworkRecord, SandboxRecord, VolumeRecord,
        StepRecord, CacheDirRecord,
    ),
    "build history": (HistoryRecord, Vertex, VertexStatus, VertexLog, VertexWarning),
    "migration journal": (MigrationJournal,),
    "tasks.db": (AssignedTask, TaskStatus, ClusterNetwork),
    "node.json": (SavedNodeState,),
    "keys.json": (KeyFile,),
    "raft.db": (StateRecord, SnapshotRecord, Roster),
    "cluster state": tuple(table.type for table in TABLES.values()),
    "node messages": (
        AssignedTask, AssignedSecret, AssignedConfig, ClusterNetwork, TaskStatus, NodeDescription,
    ),
}  # fmt: skip

# Class names are not stored. This maps a renamed class to its name in tests/data/formats.
RENAMED: Mapping[str, str] = {
    "LifecycleState": "State",
    "CacheDirRecord": "CacheFolderRecord",
    "HistoryRecord": "PastBuild",
    "HistoryExport": "PastExport",
    "HistoryProvenance": "PastProvenance",
    "MemberAddress": "Seat",
    "PortRequest": "Wanted",
    "VxlanTunnel": "Tunnel",
    "Vertex": "StepNews",
    "VertexLog": "LogNews",
    "VertexStatus": "StatusNews",
    "VertexWarning": "WarningNews",
    "MigrationJournal": "Journal",
    "MovedContainer": "Member",
    "SavedNodeState": "NodeState",
    "Switchover": "Switch",
    "WrappedKey": "Wrapped",
}

Shape = dict[str, str]
"""By `Struct.field`: the type, and a `?` behind it where the field may lack."""


def shape_of(roots: tuple[type[Struct], ...]) -> Shape:
    """Return the fields of Structs and of all that they hold; of enumerations the values."""
    found: Shape = {}
    waiting: list[type] = [*roots]
    seen: set[type] = set()
    while waiting:
        kind = waiting.pop()
        if kind in seen:
            continue
        seen.add(kind)
        if issubclass(kind, Enum):
            found[_name(kind)] = " ".join(sorted(str(each.value) for each in kind))
            continue
        for order, field in enumerate(structs.fields(kind)):
            place = f"[{order}]" if kind.__struct_config__.array_like else ""
            name = f"{_name(kind)}{place}.{field.encode_name}"
            found[name] = f"{_name(field.type)}{'' if field.required else '?'}"
            waiting += _within(field.type)
    return found


def _name(kind: Any) -> str:
    """Return a type as text that is the same in every version of Python."""
    kind = getattr(kind, "__value__", kind)
    origin, parts = typing.get_origin(kind), typing.get_args(kind)
    if origin is typing.Annotated:
        return _name(parts[0])
    if origin in (typing.Union, types.UnionType):
        return " | ".join(sorted(_name(part) for part in parts))
    if origin is typing.Literal:
        return " | ".join(sorted(map(repr, parts)))
    if origin is not None:
        return f"{origin.__name__}[{', '.join(_name(part) for part in parts)}]"
    name = getattr(kind, "__name__", str(kind))
    return RENAMED.get(name, name)


def _within(kind: Any) -> Iterator[type]:
    if isinstance(kind, type) and issubclass(kind, Struct | Enum):
        yield kind
    for part in typing.get_args(kind):
        yield from _within(part)


def main() -> None:
    """Print the shapes of this program."""
    for name, roots in FORMATS.items():
        sys.stdout.write(f"# {name}\n")
        for field, kind in sorted(shape_of(roots).items()):
            sys.stdout.write(f"{field}: {kind}\n")


if __name__ == "__main__":
    main()
