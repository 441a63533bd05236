"""POST /containers/{id}/resize: resize a container's TTY."""

from __future__ import annotations

import asyncio

from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.core.containers.container_state import NotRunning
from skep.api.errors import InvalidArgument

MAX_DIMENSION = 0xFFFF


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
    monitored = env.live.get_or_create(record.id).monitored
    if monitored is None or not record.state.has_process:
        raise NotRunning(record.id)
    if not record.config.Tty:
        return
    await asyncio.to_thread(env.monitor.resize, monitored.directory, height, width)
    publish_event(env, record, "resize", height=str(height), width=str(width))
