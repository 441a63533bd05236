"""Send a signal to a container, for `docker kill`."""

from __future__ import annotations

import asyncio

from engine.containers.env import ContainersEnv
from engine.containers.stop import cancel_restart, get_stop_signal, send_signal
from skep.api.errors import Conflict, Internal
from skep.api.signals import KILL, parse_signal

_KILL_TIMEOUT_S = 10.0


class CannotKill(Conflict):
    """The container is not running."""

    def __init__(self, ref: str, container_id: str) -> None:
        super().__init__(f"cannot kill container: {ref}: container {container_id} is not running")


class KillFailed(Internal):
    """The container is still running after SIGKILL."""

    def __init__(self, ref: str) -> None:
        super().__init__(
            f"cannot kill container: {ref}: tried to kill container, "
            "but did not receive an exit event"
        )


async def kill(env: ContainersEnv, ref: str, signal: str = "") -> None:
    """Signal a container's init process; with KILL (the default), wait until it has exited.

    The stop signal and KILL count as a stop by the user: the restart policy does not apply.
    Errors:  NoSuchContainer, InvalidArgument, CannotKill, KillFailed.
    """
    signal_number = parse_signal(signal) if signal else KILL
    record = env.store.resolve(ref)
    if not record.state.is_running:
        raise CannotKill(ref, record.id)
    live = env.live.get_or_create(record.id)
    if signal_number in {KILL, get_stop_signal(record)}:
        live.stop_requested = True
        if await cancel_restart(env, record.id):
            return
    exited = live.exited.subscribe()
    try:
        await send_signal(env, record.id, signal_number)
        if signal_number == KILL and not (await asyncio.wait({exited}, timeout=_KILL_TIMEOUT_S))[0]:
            raise KillFailed(ref)
    finally:
        exited.cancel()
    await env.networks.drivers.wait_for_release(record.id, live.teardown)
