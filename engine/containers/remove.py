"""Remove containers, for `docker rm` and `docker container prune`."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from engine.containers.core.container_filters import check_prune_filters
from engine.containers.core.container_state import LifecycleEvent, apply_event, transition_error
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.removal import delete_files, unregister
from engine.containers.stop import terminate
from engine.core.timestamps import parse_until
from skep.api.errors import Conflict, NoSuchContainer, SkepError
from skep.api.filters import passes_label_filters
from skep.api.signals import KILL

_KILL_TIMEOUT_S = 10


class CannotRemove(Conflict):
    """The container's state does not permit a removal."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f'cannot remove container "/{name}": {reason}')


async def remove(
    env: ContainersEnv, ref: str, *, force: bool = False, volumes: bool = False
) -> None:
    """Remove a container. `force` kills it first; `volumes` also removes its anonymous volumes.

    Errors:  NoSuchContainer, CannotRemove, Internal (which leaves a dead container).
    """
    record = env.store.resolve(ref)
    if record.state.is_running:
        if not force:
            reason = transition_error(record.state.status, LifecycleEvent.REMOVE, record.id).message
            raise CannotRemove(record.name, reason)
        await terminate(env, record, KILL, _KILL_TIMEOUT_S)
    tracked = env.tracker.get_or_create(record.id)
    async with tracked.lock:
        current = env.store.find(record.id)  # AutoRemove may have removed it already
        has_started = force and current and current.state.is_running and not record.state.is_running
        if current and not has_started:
            try:
                unregistered = await unregister(env, current, volumes=volumes)
            except Conflict as error:
                raise CannotRemove(current.name, error.message) from error
            await _delete_or_mark_dead(env, unregistered)
    if has_started:  # a start held the lock
        with suppress(NoSuchContainer):
            await remove(env, record.id, force=True, volumes=volumes)
    await env.networks.drivers.wait_for_release(record.id, tracked.teardown)


async def _delete_or_mark_dead(env: ContainersEnv, record: ContainerRecord) -> None:
    try:
        await delete_files(env, record)
    except SkepError as error:
        state = apply_event(
            record.state, LifecycleEvent.REMOVE_FAILED, record.id, error=error.message
        )
        env.store.reserve_name(record.name, record.id)
        await env.store.put(replace(record, state=state))
        raise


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
