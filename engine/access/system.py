"""Limit events, counts and disk usage to a restricted user's scopes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Final

from api.access.rights import Rights
from engine.access.volumes import VolumeGuard
from engine.containers.env import ContainersEnv
from engine.system.env import DiskUsage, SystemEnv, UsageKind, Version
from engine.system.totals import sum_volumes
from engine.usages import count_objects, measure_containers
from engine.volumes.usage import usage as measure_volumes

_CLUSTER_EVENT_TYPES: Final = frozenset({"cluster", "trust", "signing-key"})


def may_watch(rights: Rights, event_type: str, owner: str) -> bool:
    """Return whether the user may see an event about an object of a stack."""
    if event_type == "node":
        return rights.allows_anywhere("watch", "node")
    if event_type in _CLUSTER_EVENT_TYPES:
        return rights.allows_anywhere("watch", "cluster")
    return ("watch", event_type) in rights.get_permissions(owner).rights


def restrict_system(system: SystemEnv, env: ContainersEnv, rights: Rights) -> SystemEnv:
    """Return an environment that counts and measures only the objects that the user may list."""
    container_stacks = rights.get_stacks("list", "container")

    async def containers(version: Version) -> DiskUsage:
        return await measure_containers(env, version, container_stacks)

    async def volumes(_: Version) -> DiskUsage:
        rows = await measure_volumes(env.volumes, rights.get_stacks("list", "volume"))
        return sum_volumes(VolumeGuard(env.volumes, rights).select(rows, "list"))

    usages: dict[UsageKind, Callable[[Version], Awaitable[DiskUsage]]] = {
        "container": containers,
        "volume": volumes,
    }
    return replace(system, counts=lambda: count_objects(env, container_stacks), usages=usages)
