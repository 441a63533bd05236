"""POST /exec/{id}/resize: resize the TTY of an exec instance."""

from __future__ import annotations

import asyncio

from engine.containers.env import ContainersEnv
from engine.containers.exec_instance import ExecInstance, get_instance
from engine.containers.resize import check_size
from engine.core.containers.exec_state import ExecPhase
from skep.api.errors import Conflict, Expired

_START_TIMEOUT_S = 10.0


async def exec_resize(env: ContainersEnv, exec_id: str, height: int, width: int) -> None:
    """Set the size in characters; a process without a terminal ignores it.

    Clients send the initial size while the command is still starting, so wait until it has started.
    Errors:  NoSuchExec, InvalidArgument, Conflict if the process is not running.
    """
    check_size(height, width)
    instance = get_instance(env, exec_id)
    if not instance.started.is_set():
        await _wait_until_started(instance)
        instance = get_instance(env, exec_id)
    if instance.state.phase is not ExecPhase.RUNNING or instance.directory is None:
        raise Conflict(f"cannot resize a stopped exec instance: {exec_id}")
    if instance.request.Tty:
        await asyncio.to_thread(env.monitor.resize, instance.directory, height, width)


async def _wait_until_started(instance: ExecInstance) -> None:
    try:
        async with asyncio.timeout(_START_TIMEOUT_S):
            await instance.started.wait()
    except TimeoutError as error:
        raise Expired("timeout waiting for exec session ready") from error
