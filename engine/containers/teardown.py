"""Release a stopped container's runtime resources: network, cgroup, mounts and bundle."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable

import structlog

from engine.containers.env import ContainersEnv
from engine.containers.log_rotation import finish_rotation
from engine.containers.mounts import release_mounts
from engine.containers.record import ContainerRecord
from engine.networks.close_sandbox import close_sandbox
from engine.settings import RuntimeBinary
from engine.volumes.mount import unmount as unmount_volume
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)


def get_runtime(env: ContainersEnv, name: str) -> RuntimeBinary:
    """Return the named runtime, or the default runtime if that name is no longer configured."""
    settings = env.settings.current
    return settings.runtimes.get(name) or settings.runtimes[settings.default_runtime]


async def teardown(
    env: ContainersEnv, record: ContainerRecord, exit_recorded: asyncio.Event | None = None
) -> None:
    """Undo a complete or partial launch. Every step is tried; failures are logged.

    Published ports and addresses are released first, before any wait, so that they are free when
    clients learn of the exit. The bundle, with the monitor's exit file, is removed last, and not
    before `exit_recorded` is set.
    """
    await asyncio.gather(
        _try_step("sandbox", record.id, close_sandbox(env.networks, record.id)),
        _release_resources(env, record, exit_recorded),
    )


async def _release_resources(
    env: ContainersEnv, record: ContainerRecord, exit_recorded: asyncio.Event | None
) -> None:
    runtime = get_runtime(env, record.runtime)
    await _try_step("runtime", record.id, env.runtime.delete(runtime, record.id))
    for mount in record.mounts:
        if mount.volume:
            work = unmount_volume(env.volumes, mount.volume, record.id)
            await _try_step("volume", record.id, work)
    if record.host_config.IpcMode == "shareable":
        await _try_step("shm", record.id, env.files.unmount_shm(record.id))
    await _try_step("root", record.id, env.images.snapshotter.unmount(record.id))
    await _try_step("mounts", record.id, release_mounts(env, record))
    await _try_step("log", record.id, finish_rotation(env, record))
    if exit_recorded is not None:
        await exit_recorded.wait()
    await _try_step("bundle", record.id, env.bundles.remove(record.id))


async def _try_step(step: str, container_id: str, work: Awaitable[None]) -> None:
    try:
        await work
    except SkepError as error:
        log.warning(
            "container.teardown_failed", part=step, container_id=container_id, reason=error.message
        )
