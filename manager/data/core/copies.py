"""The kinds of kept copies, which their names show, and the copies that moves have left."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum

from msgspec import Struct

from manager.orchestrator.claims.core.consumers import State
from manager.state.objects.node import NodeVolume
from manager.state.queries.database_versions import find_spec_version
from manager.state.queries.scopes import may_use_volume
from manager.state.queries.volume_ids import VolumeID
from skep.api.labels.table.databases import DATABASE
from skep.api.recipes.recipe import RECIPES
from skep.api.recipes.versions import MajorVersion
from skep.api.types.data.node_volumes import CLONED_COPY_KIND
from skep.api.types.data.volume_operations import VolumeOperationPhase
from skep.process.times import from_api_time


class CopyKind(StrEnum):
    """Why a node keeps a copy, whose name is `VOLUME.KIND-ID`."""

    MOVED = "moved"
    """A move has taken the same data to another node."""
    REPLACED = "replaced"
    """Other data has taken its place."""
    UNUSED = "unused"
    """An operation has failed after it had installed this data, so no service has used it."""
    LOST = "lost"
    """The volume was restored without its node, so only the copy may have the last writes."""
    FAILED = "failed"
    """A restore has installed this data, and was rolled back. A service may have written to it."""
    CLONED = CLONED_COPY_KIND
    """The machine was a clone of the volume's home, and has joined as a new node."""

    def matches(self, copy_name: str) -> bool:
        """Return whether a kept copy is of this kind."""
        return copy_name.rpartition(".")[2].startswith(f"{self}-")


def may_have_own_writes(copy_name: str) -> bool:
    """Return whether a kept copy may have writes that no user has given up."""
    return any(
        kind.matches(copy_name) for kind in (CopyKind.LOST, CopyKind.FAILED, CopyKind.CLONED)
    )


def get_operation_prefix(copy_name: str) -> str:
    """Return the beginning of the id of the operation that has kept a copy."""
    return copy_name.rpartition("-")[2]


def map_leading_copies(
    group_volumes: Mapping[VolumeID, str], copies: Iterable[tuple[VolumeID, str]]
) -> dict[VolumeID, str]:
    """Map kept copies of groups to the first copy that the same operation has kept of the group.

    copies:  volumes, each with the name of a copy. The leading copies are not among the keys.
    """
    ranks = {volume: rank for rank, volume in enumerate(group_volumes)}
    leaders: dict[tuple[str, str, str], str] = {}
    followers = {}
    for volume, name in sorted((c for c in copies if c[0] in ranks), key=lambda c: ranks[c[0]]):
        key = group_volumes[volume], volume.owner, name.rpartition(".")[2]
        if leaders.setdefault(key, name) != name:
            followers[VolumeID(name, volume.owner)] = leaders[key]
    return followers


class MovedCopy(Struct, frozen=True):
    """A copy that a move has left, with the data as it was at `time_ns`."""

    name: str
    node_id: str
    time_ns: int


def list_moved_copies(state: State, volume: str, owner: str) -> list[MovedCopy]:
    """Return the copies that moves of a volume have left, newest first."""
    copies = [
        MovedCopy(copy.name, copy.node_id, _find_time_ns(state, copy))
        for copy in state.node_volumes
        if copy.copy_of == volume
        and CopyKind.MOVED.matches(copy.name)
        and may_use_volume(state, owner, volume, copy.owner)
    ]
    return sorted(copies, key=lambda copy: (-copy.time_ns, copy.name))


def explain_other_version(state: State, copy: NodeVolume) -> str:
    """Return a warning if a copy's major version is not its database's; else "".

    No copy records its version, so the evidence is the upgrades that the managers still list.
    """
    upgrades = [
        (operation.stopped_ns, operation.upgrade.plan)
        for operation in state.volume_operations.by(volume=copy.copy_of)
        if operation.upgrade and operation.phase is VolumeOperationPhase.COMPLETED
        if may_use_volume(state, operation.owner, copy.copy_of, copy.owner)
    ]
    if not upgrades:
        return ""
    upgrades.sort(key=lambda upgrade: upgrade[0])
    # The other kinds can have data that is younger or older than the operation that kept them.
    is_dated = CopyKind.MOVED.matches(copy.name) or CopyKind.REPLACED.matches(copy.name)
    time_ns = _find_time_ns(state, copy)
    later = [plan for stopped_ns, plan in upgrades if is_dated and stopped_ns >= time_ns]
    plan = later[0] if later else upgrades[-1][1]
    version = plan.old_version if later else plan.new_version
    service = state.services.find(name=plan.service)
    recipe = service and RECIPES.get(DATABASE.read(service.spec.Labels))
    present = find_spec_version(state, recipe, service.spec) if service and recipe else None
    if present is None or not present.differs_from(MajorVersion((version,))):
        return ""
    return (
        f"{copy.name} {'has' if later else 'may have'} the files of PostgreSQL {version}, on which "
        f"{plan.service} cannot start until you deploy that version in place of {present}"
    )


def _find_time_ns(state: State, copy: NodeVolume) -> int:
    # A node that was down at the end of the move has renamed its volume only later.
    prefix = get_operation_prefix(copy.name)
    moves = (o for o in state.volume_operations.by(volume=copy.copy_of) if o.id.startswith(prefix))
    return next((move.stopped_ns for move in moves), 0) or from_api_time(copy.created_at)
