"""The executor of a build, which holds the state and the network sandboxes of its RUN steps."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace

import structlog

from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.executor.limits import limit_resources
from engine.builder.executor.step_container import create_host_config
from engine.builder.fileops.file_tree import FileTree
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.steps import Source
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.sandbox import open_network
from engine.events.bus import EventBus
from engine.networks.close_sandbox import close_sandbox
from engine.networks.sandbox import Sandbox
from skep.api.errors import SkepError
from skep.api.types.containers import HostConfig
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class RunExecutor:
    """The host configuration, network sandboxes and inputs of one build's RUN steps.

    `open_source` returns the files of a local context, download, Git checkout or here-document.
    The files stay valid until the build ends. `reset_cache_ids` lists the cache mounts that
    `--no-cache` has emptied in this build. `warnings` reports limits that the kernel cannot apply.
    """

    env: BuildEnv
    options: BuildOptions
    client: BuildClient
    open_source: Callable[[Source], Awaitable[FileTree]]
    host_config: HostConfig
    sandboxes: SandboxPool
    warnings: list[str]
    reset_cache_ids: set[str] = field(default_factory=set)


@asynccontextmanager
async def start_executor(
    env: BuildEnv,
    options: BuildOptions,
    client: BuildClient,
    open_source: Callable[[Source], Awaitable[FileTree]],
) -> AsyncIterator[RunExecutor]:
    """Yield an executor for one build, then close its sandboxes and remove its cgroup.

    Errors:  InvalidArgument (limits, extra hosts), Forbidden (a missing entitlement), Internal.
    """
    sandboxes = SandboxPool(env.containers)
    step_config, warnings = create_host_config(env.containers, options)
    async with limit_resources(env, step_config) as host_config:
        try:
            yield RunExecutor(env, options, client, open_source, host_config, sandboxes, warnings)
        finally:
            await run_to_completion(sandboxes.close())


class SandboxPool:
    """Pool of network sandboxes for one build's RUN steps, opened on demand.

    A sandbox serves one step at a time. It can be reused because a step leaves nothing in it: its
    processes have exited, and an unprivileged step cannot change the network configuration. The
    sandbox of a privileged step is closed instead.
    """

    def __init__(self, env: ContainersEnv) -> None:
        # Discard network events, because build containers are not visible to clients.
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
        try:
            yield sandbox
        finally:
            if container.host_config.Privileged:
                await self._close(sandbox_id)
            else:
                free.append((sandbox_id, sandbox))

    async def close(self) -> None:
        """Close all sandboxes. All leases must have ended before this is called."""
        sandbox_ids = [sandbox_id for free in self._free.values() for sandbox_id, _ in free]
        self._free.clear()
        await asyncio.gather(*map(self._close, sandbox_ids))

    async def _close(self, sandbox_id: str) -> None:
        try:
            await close_sandbox(self._env.networks, sandbox_id)
        except SkepError as error:
            log.warning("build.sandbox_left", sandbox=sandbox_id, reason=error.message)
