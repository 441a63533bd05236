"""Remove all stopped containers, for `docker container prune`."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec import Struct

from engine.containers.env import ContainersEnv
from engine.containers.remove import remove
from engine.core.containers.container_filters import check_prune_filters
from engine.core.timestamps import parse_until
from skep.api.errors import SkepError
from skep.api.filters import passes_label_filters


class ContainerPruneResponse(Struct, frozen=True):
    """The removed containers and the reclaimed bytes."""

    ContainersDeleted: list[str] | None = None
    SpaceReclaimed: int = 0


async def prune(
    env: ContainersEnv,
    filters: Mapping[str, Collection[str]] | None = None,
) -> ContainerPruneResponse:
    """Remove the stopped containers that match the `label`, `label!` and `until` filters.

    Errors:  InvalidFilter.
    """
    filters = filters or {}
    check_prune_filters(filters)
    now_ns = env.clock.now_ns()
    before_ns = min(
        (parse_until(text, now_ns) for text in filters.get("until", ())), default=now_ns
    )
    removed_ids: list[str] = []
    reclaimed_bytes = 0
    for record in env.store.all():
        labels = record.config.Labels or {}
        if (
            record.state.is_running
            or record.created_ns > before_ns
            or not passes_label_filters(labels, filters)
        ):
            continue
        try:
            size_bytes = await env.images.snapshotter.usage(record.id)
            await remove(env, record.id)
        except SkepError:
            continue  # a concurrent request has started or removed the container
        removed_ids.append(record.id)
        reclaimed_bytes += size_bytes
    env.events.publish("container", "prune", "", {"reclaimed": str(reclaimed_bytes)})
    return ContainerPruneResponse(removed_ids or None, reclaimed_bytes)
