"""Describe stored and transmitted Structs as text: their fields, types, and which are optional.

`python -m tests.formats.shapes > tests/data/formats/RELEASE.txt`, run on a release, records the
formats of that release. Such a file never changes afterwards.
"""

from __future__ import annotations

import sys
import types
import typing
from collections.abc import Iterator, Mapping
from enum import Enum
from typing import Any

from msgspec import Struct, structs

from agent.migration.core.journal import MigrationJournal
from agent.swarm.core.node_state import SavedNodeState
from engine.builder.buildkit.history import HistoryRecord
from engine.builder.cache.record import CacheDirRecord, StepRecord
from engine.builder.progress.events import Vertex, VertexLog, VertexStatus, VertexWarning
from engine.containers.record import ContainerRecord
from engine.images.record import ImageRecord, LayerRecord
from engine.networks.record import NetworkRecord, SandboxRecord
from engine.volumes.record import VolumeRecord
from engine.wireguard.state_files import LearnedPaths
from manager.raft.members import MemberTable
from manager.raft.storage.record_codec import SnapshotRecord, StateRecord
from manager.state.core.tables import TABLES
from manager.unlock.auto_unlock import UnlockFile
from skep.api.types.cluster.assignments import AssignedConfig, AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.networking.wireguard import WireGuardConfig
from skep.api.types.nodes import NodeDescription
from skep.api.types.tasks import TaskStatus
from skep.pki.keyring import KeyFile

FORMATS: Mapping[str, tuple[type[Struct], ...]] = {
    "engine.db": (
        ContainerRecord, ImageRecord, LayerRecord, NetworkRecord, SandboxRecord, VolumeRecord,
        StepRecord, CacheDirRecord,
    ),
    "build history": (HistoryRecord, Vertex, VertexStatus, VertexLog, VertexWarning),
    "migration journal": (MigrationJournal,),
    "tasks.db": (AssignedTask, TaskStatus, ClusterNetwork),
    "wireguard": (WireGuardConfig, LearnedPaths),
    "node.json": (SavedNodeState,),
    "keys.json": (KeyFile,),
    "unlock.json": (UnlockFile,),
    "raft.db": (StateRecord, SnapshotRecord, MemberTable),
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
    "LastAllocated": "LastGiven",
    "MemberAddress": "Seat",
    "MemberTable": "Roster",
    "NetworkConfigReference": "ConfigReference",
    "PortMapping": "Publication",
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
"""Maps `Struct.field` to its type, followed by `?` if the field is optional."""


def shape_of(roots: tuple[type[Struct], ...]) -> Shape:
    """Return the fields of these Structs and of all nested ones, and the values of enums."""
    shape: Shape = {}
    pending: list[type] = [*roots]
    seen: set[type] = set()
    while pending:
        kind = pending.pop()
        if kind in seen:
            continue
        seen.add(kind)
        if issubclass(kind, Enum):
            shape[_type_name(kind)] = " ".join(sorted(str(member.value) for member in kind))
            continue
        for index, field in enumerate(structs.fields(kind)):
            position = f"[{index}]" if kind.__struct_config__.array_like else ""
            name = f"{_type_name(kind)}{position}.{field.encode_name}"
            shape[name] = f"{_type_name(field.type)}{'' if field.required else '?'}"
            pending += _nested_types(field.type)
    return shape


def _type_name(kind: Any) -> str:
    """Return a type as text that is the same in every version of Python."""
    kind = getattr(kind, "__value__", kind)
    origin, parts = typing.get_origin(kind), typing.get_args(kind)
    if origin is typing.Annotated:
        return _type_name(parts[0])
    if origin in (typing.Union, types.UnionType):
        return " | ".join(sorted(_type_name(part) for part in parts))
    if origin is typing.Literal:
        return " | ".join(sorted(map(repr, parts)))
    if origin is not None:
        return f"{origin.__name__}[{', '.join(_type_name(part) for part in parts)}]"
    name = getattr(kind, "__name__", str(kind))
    return RENAMED.get(name, name)


def _nested_types(kind: Any) -> Iterator[type]:
    if isinstance(kind, type) and issubclass(kind, Struct | Enum):
        yield kind
    for part in typing.get_args(kind):
        yield from _nested_types(part)


def main() -> None:
    """Print the shapes of this version."""
    for name, roots in FORMATS.items():
        sys.stdout.write(f"# {name}\n")
        for field, kind in sorted(shape_of(roots).items()):
            sys.stdout.write(f"{field}: {kind}\n")


if __name__ == "__main__":
    main()
