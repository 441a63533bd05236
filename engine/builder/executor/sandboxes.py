"""The network sandboxes of a build's commands."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import structlog

from api.errors import SkepError
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.sandbox import open_network
from engine.events.bus import EventBus
from engine.networks.close_sandbox import close_sandbox
from engine.networks.sandbox import Sandbox

log = structlog.get_logger(__name__)


class Sandboxes:
    """Opened when a command needs one, lent to one at a time, closed at the build's end.

    Nothing of a command is left in a sandbox: its processes are gone, and without rights over the
    network it could not change anything. Clients hear of no connection: they know no container.
    """

    def __init__(self, env: ContainersEnv) -> None:
        networks = replace(env.networks, events=EventBus(env.clock))
        self._env = replace(env, networks=networks)
        self._free: dict[str, list[tuple[str, Sandbox]]] = {}

    @asynccontextmanager
    async def lend(self, container: ContainerRecord) -> AsyncIterator[Sandbox | None]:
        """Lend a sandbox on the network that a command asks for; None is the host's.

        Errors:  NoSuchNetwork, InvalidArgument, Internal, as `open_network` has them.
        """
        mode = container.host_config.NetworkMode
        free = self._free.setdefault(mode, [])
        if free:
            key, sandbox = free.pop()
        else:
            opened = await open_network(self._env, container)
            if opened is None:
                yield None
                return
            key, sandbox = container.id, opened
        if container.host_config.Privileged:
            try:
                yield sandbox
            finally:
                await self._close(key)
            return
        try:
            yield sandbox
        finally:
            free.append((key, sandbox))

    async def close(self) -> None:
        """Close all; those who have one gave it back before."""
        keys = [key for free in self._free.values() for key, _ in free]
        self._free.clear()
        await asyncio.gather(*map(self._close, keys))

    async def _close(self, key: str) -> None:
        try:
            await close_sandbox(self._env.networks, key)
        except SkepError as error:
            log.warning("build.sandbox_left", sandbox=key, reason=error.message)
