"""Reuse network sandboxes (network namespaces and their endpoints) across a build's RUN steps."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import structlog

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.sandbox import open_network
from engine.events.bus import EventBus
from engine.networks.close_sandbox import close_sandbox
from engine.networks.sandbox import Sandbox
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)


class SandboxPool:
    """Pool of network sandboxes for one build's RUN steps, opened on demand.

    A sandbox serves one step at a time. It can be reused because a step leaves nothing in it: its
    processes have exited, and an unprivileged step cannot change the network configuration. The
    sandbox of a privileged step is closed instead.
    """

    def __init__(self, env: ContainersEnv) -> None:
        # Publish no network events: the containers of steps are not visible to clients.
        networks = replace(env.networks, events=EventBus(env.clock))
        self._env = replace(env, networks=networks)
        self._free: dict[str, list[tuple[str, Sandbox]]] = {}

    @asynccontextmanager
    async def lease(self, container: ContainerRecord) -> AsyncIterator[Sandbox | None]:
        """Yield a sandbox on the container's network, or None for the host network.

        Errors:  NoSuchNetwork, InvalidArgument, Internal: see `open_network`.
        """
        mode = container.host_config.NetworkMode
        free = self._free.setdefault(mode, [])
        if free:
            sandbox_id, sandbox = free.pop()
        else:
            new_sandbox = await open_network(self._env, container)
            if new_sandbox is None:
                yield None
                return
            sandbox_id, sandbox = container.id, new_sandbox
        if container.host_config.Privileged:
            try:
                yield sandbox
            finally:
                await self._close(sandbox_id)
            return
        try:
            yield sandbox
        finally:
            free.append((sandbox_id, sandbox))

    async def close(self) -> None:
        """Close all sandboxes. No sandbox may still be leased."""
        sandbox_ids = [sandbox_id for free in self._free.values() for sandbox_id, _ in free]
        self._free.clear()
        await asyncio.gather(*map(self._close, sandbox_ids))

    async def _close(self, sandbox_id: str) -> None:
        try:
            await close_sandbox(self._env.networks, sandbox_id)
        except SkepError as error:
            log.warning("build.sandbox_left", sandbox=sandbox_id, reason=error.message)
