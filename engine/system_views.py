"""Limit events, counts and disk usage to the stacks that a restricted user may see."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Final, cast

from engine.access.stores import restrict_containers, restrict_volumes
from engine.access.volumes import VolumeGuard
from engine.builder.access.views import restrict_builds
from engine.builder.env import BuildEnv
from engine.images.access.views import restrict_images
from engine.system.env import DiskUsage, SystemEnv, UsageKind, Version
from engine.system.totals import sum_volumes
from engine.usages import count_objects, measure_build_cache, measure_containers, measure_images
from engine.volumes.inspect import measure_volumes
from skep.api.access.operation import Resource
from skep.api.access.redactor import redact_owned
from skep.api.access.rights import Rights
from skep.api.types.events import EventMessage

_CLUSTER_EVENT_TYPES: Final = frozenset({"cluster", "trust", "signing-key"})


def may_watch(rights: Rights, event_type: str, owner: str) -> bool:
    """Return whether the user may see an event about an object that belongs to `owner`."""
    if event_type == "node":
        return rights.allows_anywhere("watch", "node")
    if event_type in _CLUSTER_EVENT_TYPES:
        return rights.allows_anywhere("watch", "cluster")
    kind = "build" if event_type == "builder" else event_type
    return ("watch", kind) in rights.get_permissions(owner).rights


def redact_event(rights: Rights, event: EventMessage, owner: str) -> EventMessage | None:
    """Return the event redacted for the user, or None if it is not visible to them."""
    if not may_watch(rights, event.Type, owner):
        return None
    kind = cast("Resource", "build" if event.Type == "builder" else event.Type)
    return redact_owned(event, rights, kind, [owner])


def restrict_system(system: SystemEnv, build: BuildEnv, rights: Rights) -> SystemEnv:
    """Return an environment that counts and measures only the objects that the user may list."""
    env = restrict_containers(build.containers, rights, "list")
    images = restrict_images(build.images, rights, "list")

    async def volumes(_: Version) -> DiskUsage:
        rows = await measure_volumes(restrict_volumes(env.volumes, rights, "list"))
        return sum_volumes(VolumeGuard(env.volumes, rights).select(rows, "list"))

    usages: dict[UsageKind, Callable[[Version], Awaitable[DiskUsage]]] = {
        "container": partial(measure_containers, env),
        "volume": volumes,
    }
    if rights.allows_anywhere("list", "image"):
        usages["image"] = partial(measure_images, images)
    if rights.allows_anywhere("list", "build"):
        usages["build-cache"] = lambda _: measure_build_cache(
            restrict_builds(build, rights, "list")
        )
    return replace(
        system, counts=partial(count_objects, replace(env, images=images)), usages=usages
    )
