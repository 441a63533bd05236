"""One build on its way: what its steps share."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from api.types.containers import HostConfig
from engine.builder.env import BuildEnv
from engine.builder.executor.limits import in_own_group, in_time
from engine.builder.executor.sandboxes import Sandboxes
from engine.builder.executor.step_container import host_config_of
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.steps import Source
from engine.builder.ports.client import BuildClient
from engine.builder.ports.files import FileTree
from engine.builder.progress.journal import Journal
from engine.builder.solver.import_cache import ImportedCache
from process.tasks import run_to_completion

Tree = tuple[str, ...]
"""Layers, base first: chain ids of images, and ids of the build cache's records."""


@dataclass(frozen=True, slots=True)
class Course:
    """A build. `directory` lends the files of a source that is no step's until the build ends.

    `host_config` is what all its commands have of the host. `emptied` are the ids of the cache
    directories that it began anew, `used` the layers that it keeps from being removed. `imported`
    is what others offer.
    """

    env: BuildEnv
    options: BuildOptions
    client: BuildClient
    journal: Journal
    host_config: HostConfig
    sandboxes: Sandboxes
    directory: Callable[[Source], Awaitable[FileTree]]
    imported: ImportedCache | None = None
    emptied: set[str] = field(default_factory=set)
    used: list[str] = field(default_factory=list)

    def now_ns(self) -> int:
        """Return the present time, since the epoch."""
        return self.env.containers.clock.now_ns()


@asynccontextmanager
async def under_way(
    env: BuildEnv,
    options: BuildOptions,
    client: BuildClient,
    journal: Journal,
    directory: Callable[[Source], Awaitable[FileTree]],
    imported: ImportedCache | None = None,
) -> AsyncIterator[Course]:
    """Yield a new build; in the end its sandboxes are closed, and its layers free for others.

    Errors:  InvalidArgument (limits, hosts), Forbidden (rights that the client did not allow),
             Expired (the operator's limit).
    """
    sandboxes = Sandboxes(env.containers)
    asked = host_config_of(env.containers, options)
    with env.running.counting():
        async with in_own_group(env, asked) as host:
            course = Course(env, options, client, journal, host, sandboxes, directory, imported)
            try:
                async with in_time(env):
                    yield course
            finally:
                env.cache.end_use(course.used)
                await run_to_completion(sandboxes.close())
