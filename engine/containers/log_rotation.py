"""Rotate a running container's log when it reaches its size limit.

The container's monitor (conmon) writes the log, even while the daemon is down. The daemon checks
the size only after a write, at intervals that shrink as the log approaches `max-size`.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import structlog

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.logs.core.log_options import Rotation, parse_rotation
from engine.runtime.ports.runtime import MonitoredProcess
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)

# An upper bound on the monitor's write rate, used to compute how long it is safe to sleep.
_MAX_BYTES_PER_S = 100_000_000
_MIN_SLEEP_S = 0.01
_MAX_SLEEP_S = 1.0
_REOPEN_POLL_S = 0.01
_MAX_REOPEN_POLLS = 1000
# Upper bound on the time that the monitor takes to execute a command after reading it.
_COMMAND_DELAY_S = 0.5
_RETRY_DELAY_S = 10.0


@contextmanager
def rotate_in_background(
    env: ContainersEnv, container_id: str, monitored: MonitoredProcess
) -> Iterator[None]:
    """Run the rotation loop until the `with` block exits, if the log has a size limit."""
    record = env.store.find(container_id)
    rotation = parse_rotation(record.host_config.LogConfig) if record is not None else None
    if record is None or rotation is None or not record.log_path:
        yield
        return
    work = run_rotation_loop(env, record, rotation, monitored)
    task = env.tracker.spawn(work, f"rotate:{container_id}")
    try:
        yield
    finally:
        task.cancel()


async def finish_rotation(env: ContainersEnv, record: ContainerRecord) -> None:
    """Clean up after a rotation that the container's exit interrupted. Errors: Internal."""
    rotation = parse_rotation(record.host_config.LogConfig)
    if rotation is not None and record.log_path:
        await _wait_for_json_copy(env, record)
        await env.log_rotator.finish(Path(record.log_path), rotation.max_files)


async def run_rotation_loop(
    env: ContainersEnv, record: ContainerRecord, rotation: Rotation, monitored: MonitoredProcess
) -> None:
    """Rotate the log whenever it reaches its limit, until cancelled."""
    path = Path(record.log_path)
    while True:
        try:
            await _resume_interrupted_rotation(env, path, monitored)
            while True:
                await _prune(env, record, rotation)
                await _wait_for_limit(env, path, rotation)
                await env.log_rotator.rotate(path)
                await _reopen(env, path, monitored)
        except SkepError as error:
            log.warning("log.not_rotated", container_id=record.id, reason=error.message)
            await env.clock.sleep(_RETRY_DELAY_S)


async def _wait_for_limit(env: ContainersEnv, path: Path, rotation: Rotation) -> None:
    rotator = env.log_rotator
    while True:
        # Start watching before checking the size, so that no write is missed.
        log_written = rotator.watch_next_write(path)
        try:
            remaining_bytes = rotation.max_bytes - await rotator.size(path)
            if remaining_bytes <= 0:
                return
            await log_written
        finally:
            log_written.cancel()
        await env.clock.sleep(
            min(max(remaining_bytes / _MAX_BYTES_PER_S, _MIN_SLEEP_S), _MAX_SLEEP_S)
        )


async def _reopen(env: ContainersEnv, path: Path, monitored: MonitoredProcess) -> None:
    """Make the monitor open a new log file; this may be slow on a busy host."""
    env.monitor.reopen_log(monitored.directory)
    for _ in range(_MAX_REOPEN_POLLS):
        if not await env.log_rotator.is_reopen_pending(path):
            return
        await env.clock.sleep(_REOPEN_POLL_S)


async def _prune(env: ContainersEnv, record: ContainerRecord, rotation: Rotation) -> None:
    rotator, path = env.log_rotator, Path(record.log_path)
    # The monitor writes to the renamed file until it has opened the new one.
    if not await rotator.is_reopen_pending(path):
        await _wait_for_json_copy(env, record)
        await rotator.prune(path, rotation.max_files - 1, compress=rotation.compress)


async def _wait_for_json_copy(env: ContainersEnv, record: ContainerRecord) -> None:
    """Wait until the rotated files are copied to the JSON log, so that they can be deleted."""
    if env.tracker.json_logs is not None:
        env.tracker.json_logs.update(record)
        await env.tracker.json_logs.catch_up(record.id)


async def _resume_interrupted_rotation(
    env: ContainersEnv, path: Path, monitored: MonitoredProcess
) -> None:
    """Finish a rotation that an earlier daemon started.

    The monitor must not receive the reopen command twice: the second would replace the new log with
    an empty file. The command is therefore sent only if the previous daemon did not send it.
    """
    rotator, monitor = env.log_rotator, env.monitor
    if await rotator.is_reopen_pending(path):
        for _ in range(_MAX_REOPEN_POLLS):
            if not monitor.has_unread_commands(monitored.directory):
                break
            await env.clock.sleep(_REOPEN_POLL_S)
        await env.clock.sleep(_COMMAND_DELAY_S)
        if await rotator.is_reopen_pending(path):
            await _reopen(env, path, monitored)
