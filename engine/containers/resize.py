"""Resize the TTY of a container or of an exec instance."""

from __future__ import annotations

import asyncio

from engine.containers.core.container_state import NotRunning
from engine.containers.core.exec_state import ExecPhase
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.exec_instance import get_instance
from skep.api.errors import Conflict, Expired, InvalidArgument

MAX_DIMENSION = 0xFFFF

_START_TIMEOUT_S = 10.0


def check_size(height: int, width: int) -> None:
    """Raise InvalidArgument unless both dimensions fit the 16-bit fields of `struct winsize`."""
    for name, value in (("h", height), ("w", width)):
        if not 0 <= value <= MAX_DIMENSION:
            raise InvalidArgument(f"invalid resize {name} {value}: value out of range")


async def resize(env: ContainersEnv, ref: str, height: int, width: int) -> None:
    """Set the terminal's size in characters; ignored if the container has no TTY.

    Errors:  NoSuchContainer, InvalidArgument, NotRunning.
    """
    record = env.store.resolve(ref)
    check_size(height, width)
    monitored = env.tracker.get_or_create(record.id).monitored
    if monitored is None or not record.state.has_process:
        raise NotRunning(record.id)
    if not record.config.Tty:
        return
    await asyncio.to_thread(env.monitor.resize, monitored.directory, height, width)
    publish_event(env, record, "resize", height=str(height), width=str(width))


async def exec_resize(env: ContainersEnv, exec_id: str, height: int, width: int) -> None:
    """Set an exec's terminal size in characters; ignored if the exec has no TTY.

    Clients send the initial size while the command is still starting, so wait until it has started.
    Errors:  NoSuchExec, InvalidArgument, Conflict if the process is not running.
    """
    check_size(height, width)
    instance = get_instance(env, exec_id)
    if not instance.started.is_set():
        try:
            async with asyncio.timeout(_START_TIMEOUT_S):
                await instance.started.wait()
        except TimeoutError as error:
            raise Expired("timeout waiting for exec session ready") from error
        instance = get_instance(env, exec_id)
    if instance.state.phase is not ExecPhase.RUNNING or instance.directory is None:
        raise Conflict(f"cannot resize a stopped exec instance: {exec_id}")
    if instance.request.Tty:
        await asyncio.to_thread(env.monitor.resize, instance.directory, height, width)
