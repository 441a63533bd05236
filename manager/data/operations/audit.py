"""Name the volumes and the stacks of volume operations in the audit log."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from starlette.types import Scope

from manager.data.core.locations import locate_data
from manager.routing.env import ClusterEnv
from skep.api.access.request import AuditedObject, Detail
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import SkepError
from skep.api.http.principals import annotate, annotate_objects, get_annotations
from skep.api.types.data.volume_operations import VolumeOperationStatus

_MAX_VOLUMES: Final = 100  # a request for more is invalid


def annotate_request(scope: Scope, env: ClusterEnv, volumes: Sequence[str]) -> None:
    """Name the requested volumes, for the case that the request fails.

    The record has a stack only if all volumes share it, since the error may name any of them.
    """
    if get_annotations(scope) is not None:
        stacks = {_find_stack(env, name) for name in volumes[:_MAX_VOLUMES]}
        stack = stacks.pop() if len(stacks) == 1 else ""
        annotate(scope, name=", ".join(volumes)[:255], stack=stack)


def annotate_operations(
    scope: Scope, env: ClusterEnv, statuses: Sequence[VolumeOperationStatus]
) -> None:
    """Record each volume of the operations, or else their repository, in its own stack."""
    annotate_objects(scope, (item for status in statuses for item in _list_objects(env, status)))


def _list_objects(env: ClusterEnv, status: VolumeOperationStatus) -> Iterator[AuditedObject]:
    operation = env.store.view().volume_operations.get(status.ID)  # a dry run stores none
    nodes = {"from": status.SourceNode, "to": status.TargetNode}
    details: dict[str, Detail] = {key: node for key, node in nodes.items() if node}
    for name in status.Volumes or [status.Repository]:
        yield AuditedObject(name, operation.owner if operation else _find_stack(env, name), details)


def _find_stack(env: ClusterEnv, volume: str) -> str:
    """Return the owner of the user's volume, else of another's, else the stack in the name."""
    for rights in (env.rights, UNRESTRICTED):
        with suppress(SkepError):
            return locate_data(env.store.view(), volume, rights).owner
    return "" if env.rights is UNRESTRICTED else env.rights.scopes.find_reserving_stack(volume)
