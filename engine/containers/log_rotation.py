"""Keep a running container's log within its bounds.

The monitor writes the log, also while no daemon runs. The size is only checked after the log has
grown, and more often the nearer it is to its limit.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import structlog

from api.errors import SkepError
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.core.logs.log_options import Rotation, rotation_of
from engine.ports.runtime import MonitoredProcess

log = structlog.get_logger(__name__)

# Faster than a monitor writes: the rest of the limit, divided by this, is a safe time to sleep.
_BYTES_PER_S = 100_000_000
_SHORTEST_S = 0.01
_LONGEST_S = 1.0
_REOPEN_POLL_S = 0.01
_REOPEN_LOOKS = 1000
# After this time a monitor has carried out the orders that it has read.
_CARRY_OUT_S = 0.5
_AFTER_FAILURE_S = 10.0


@contextmanager
def rotate_in_background(
    env: ContainersEnv, container_id: str, monitored: MonitoredProcess
) -> Iterator[None]:
    """Rotate the log during the block; does nothing for a log without limits."""
    record = env.store.find(container_id)
    rotation = rotation_of(record.host_config.LogConfig) if record is not None else None
    if record is None or rotation is None or not record.log_path:
        yield
        return
    work = run_rotation_loop(env, record, rotation, monitored)
    task = env.live.spawn(work, f"rotate:{container_id}")
    try:
        yield
    finally:
        task.cancel()


async def finish_rotation(env: ContainersEnv, record: ContainerRecord) -> None:
    """Clean up after a rotation that the container's end interrupted. Errors: Internal."""
    rotation = rotation_of(record.host_config.LogConfig)
    if rotation is not None and record.log_path:
        await env.log_rotator.finish(Path(record.log_path), rotation.max_files)


async def run_rotation_loop(
    env: ContainersEnv, record: ContainerRecord, rotation: Rotation, monitored: MonitoredProcess
) -> None:
    """Rotate the log whenever it reaches its limit, until cancelled."""
    path = Path(record.log_path)
    while True:
        try:
            await _finish_what_was_cut(env, path, rotation, monitored)
            while True:
                await _wait_for_bound(env, path, rotation)
                await _rotate(env, path, rotation, monitored)
        except SkepError as error:
            log.warning("log.not_rotated", container_id=record.id, reason=error.message)
            await env.clock.sleep(_AFTER_FAILURE_S)


async def _wait_for_bound(env: ContainersEnv, path: Path, rotation: Rotation) -> None:
    files = env.log_rotator
    while True:
        # Requested before the check, so that writes in between are not missed.
        grown = files.watch_growth(path)
        try:
            left = rotation.max_bytes - await files.size(path)
            if left <= 0:
                return
            await grown
        finally:
            grown.cancel()
        await env.clock.sleep(min(max(left / _BYTES_PER_S, _SHORTEST_S), _LONGEST_S))


async def _rotate(
    env: ContainersEnv, path: Path, rotation: Rotation, monitored: MonitoredProcess
) -> None:
    await env.log_rotator.rotate(path)
    await _reopen(env, path, monitored)
    await _settle(env, path, rotation)


async def _reopen(env: ContainersEnv, path: Path, monitored: MonitoredProcess) -> None:
    """Order the monitor to open a new log; it may take long on a busy machine."""
    env.monitor.reopen_log(monitored.directory)
    await _until_reopened(env, path)


async def _until_reopened(env: ContainersEnv, path: Path) -> None:
    for _ in range(_REOPEN_LOOKS):
        if not await env.log_rotator.is_reopen_pending(path):
            return
        await env.clock.sleep(_REOPEN_POLL_S)


async def _settle(env: ContainersEnv, path: Path, rotation: Rotation) -> None:
    files = env.log_rotator
    # The monitor writes to the renamed file until it has opened the new one.
    if not await files.is_reopen_pending(path):
        await files.prune(path, rotation.max_files - 1, compress=rotation.compress)


async def _finish_what_was_cut(
    env: ContainersEnv, path: Path, rotation: Rotation, monitored: MonitoredProcess
) -> None:
    """Finish the rotation that an earlier daemon began.

    The monitor must not get the order to reopen twice: the second would replace the new log by an
    empty one. So it is only sent when no earlier order is pending.
    """
    files, monitor = env.log_rotator, env.monitor
    if await files.is_reopen_pending(path):
        for _ in range(_REOPEN_LOOKS):
            if not monitor.has_unread_commands(monitored.directory):
                break
            await env.clock.sleep(_REOPEN_POLL_S)
        await env.clock.sleep(_CARRY_OUT_S)
        if await files.is_reopen_pending(path):
            await _reopen(env, path, monitored)
    await _settle(env, path, rotation)
