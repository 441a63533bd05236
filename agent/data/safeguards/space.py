"""Keep staging volumes from filling the disk that the node's tasks write to."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from typing import Final, NoReturn, TypeVar

import structlog
from msgspec.structs import replace

from agent.data.env import DataEnv
from agent.data.safeguards.core.reserve import (
    BACKGROUND_RESERVE,
    OLD_COPY_RESERVE,
    RESERVE,
    Reserve,
)
from agent.health.disks import read_space
from engine.containers.stop import kill
from engine.volumes.record import VolumeRecord
from engine.volumes.staging import discard_staging
from skep.api.behavior_changes.v0_5_data import DISK_RESERVE
from skep.api.errors import Internal, NoSpaceLeft, SkepError
from skep.api.labels.table.services import VOLUME_BACKGROUND
from skep.api.types.data.volume_steps import STAGING_PREFIX, STANDBY_PREFIX
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

T = TypeVar("T")

_IDLE_POLL_S: Final = 0.05
_UNGUARDED_POLL_S: Final = 0.25


async def check_space(
    env: DataEnv, name: str, needed_bytes: int = 0, needed_inodes: int = 0
) -> None:
    """Check that more data fits into a staging volume. Errors: NoSpaceLeft, OSError."""
    await _check(env, name, _choose_reserve(env, name), max(needed_bytes, 0), max(needed_inodes, 0))


async def check_copy_space(env: DataEnv, name: str, needed_bytes: int, needed_inodes: int) -> None:
    """As `check_space`, for a copy from another node, which is checked at every level."""
    reserve = _choose_reserve(env, name) or OLD_COPY_RESERVE
    await _check(env, name, reserve, max(needed_bytes, 0), max(needed_inodes, 0))


async def stop_at_reserve(env: DataEnv, name: str, work: Awaitable[T]) -> T:
    """Await work that writes to a staging volume; cancel it at the reserve. Errors: NoSpaceLeft."""

    async def watch() -> NoReturn:
        reserve = _choose_reserve(env, name)
        while True:
            delay_s = await _check(env, name, reserve)
            await asyncio.sleep(delay_s)

    try:
        result = await wait_first(work, watch())
    except Internal:
        await check_space(env, name)  # a program may have met the full disk between two checks
        raise
    await check_space(env, name)
    return result


async def guard_staging_tasks(env: DataEnv) -> NoReturn:
    """End the tasks that mount staging volumes once the disk is at its reserve."""
    while True:
        await env.volumes.store.changed.wait_for(lambda: bool(_list_staging(env)))
        delays_s = [await _guard_volume(env, record) for record in _list_staging(env)]
        await asyncio.sleep(min(delays_s, default=_IDLE_POLL_S))


async def _guard_volume(env: DataEnv, volume: VolumeRecord) -> float:
    """Check one staging volume, and return the time until its next check."""
    containers = map(env.containers.store.find, env.volumes.store.active_mounts(volume.name))
    if task_ids := [c.id for c in containers if c and c.is_task and c.state.has_process]:
        try:
            return await _check(env, volume.name, _choose_reserve(env, volume.name))
        except NoSpaceLeft as error:
            if all([await _end_task(env, task_id, error.message) for task_id in task_ids]):
                # The operation has failed, and there may be no leader to free its space.
                with suppress(SkepError):
                    await discard_staging(env.volumes, volume.staging_for)
        except FileNotFoundError:
            pass  # the volume was installed or discarded meanwhile
    return _IDLE_POLL_S


async def _end_task(env: DataEnv, container_id: str, reason: str) -> bool:
    """Kill a task's container, with a reason for its status; return whether the task has failed."""
    store = env.containers.store
    try:
        record = store.get(container_id)
        if not record.state.has_process:
            return False
        # Only in memory, so that the kill does not wait for the disk. The exit saves the record.
        store.set(replace(record, state=replace(record.state, error=reason)))
        log.warning("volumes.task_at_reserve", container_id=container_id, reason=reason)
        await kill(env.containers, container_id)
        if teardown := env.containers.tracker.get_or_create(container_id).teardown:
            await asyncio.wait([teardown])
        return store.get(container_id).state.exit_code != 0
    except SkepError as error:
        log.info("volumes.task_not_ended", container_id=container_id, reason=error.message)
        return False


async def _check(
    env: DataEnv, name: str, reserve: Reserve | None, needed_bytes: int = 0, needed_inodes: int = 0
) -> float:
    """Check a volume's disk, and return the time until the next check."""
    if reserve is None:
        return _UNGUARDED_POLL_S
    space = await asyncio.to_thread(read_space, env.volumes.disk.mountpoint(name))
    if shortage := reserve.explain_shortage(space, needed_bytes, needed_inodes):
        raise NoSpaceLeft(f"{shortage}; free some space on this node, or choose another node")
    return reserve.compute_poll_s(space)


def _choose_reserve(env: DataEnv, name: str) -> Reserve | None:
    """Return a volume's reserve, if any. One background volume decides for its whole operation."""
    volumes = _list_staging(env)
    background_ids = {v.staging_for for v in volumes if VOLUME_BACKGROUND.name in (v.labels or {})}
    is_background = any(v.name == name and v.staging_for in background_ids for v in volumes)
    if is_background or name.startswith(STANDBY_PREFIX):
        return BACKGROUND_RESERVE
    level = env.containers.settings.compatibility_level
    return None if DISK_RESERVE.is_disabled_at(level) else RESERVE


def _list_staging(env: DataEnv) -> list[VolumeRecord]:
    records = env.volumes.store.list_by_prefix(STAGING_PREFIX)
    return [record for record in records if record.staging_for]
