"""Create the executor of a build, which holds the state that its RUN steps share."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.executor.limits import limit_resources
from engine.builder.executor.sandboxes import SandboxPool
from engine.builder.executor.step_container import create_host_config
from engine.builder.fileops.file_tree import FileTree
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.steps import Source
from skep.api.types.containers import HostConfig
from skep.process.tasks import run_to_completion


@dataclass(frozen=True, slots=True)
class RunExecutor:
    """The host configuration, network sandboxes and inputs of one build's RUN steps.

    `open_source` returns the files of a local context, download, Git checkout or here-document.
    They stay valid until the build ends. `reset_cache_ids` lists the cache mounts that `--no-cache`
    has emptied in this build. `warnings` name the limits that the kernel cannot apply.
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
