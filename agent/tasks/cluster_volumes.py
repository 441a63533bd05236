"""Load agent/volumes once the node has a CSI plugin, or a task with a cluster volume."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from agent.core.task_to_container import TaskContainer
from agent.ports.dispatcher import DispatcherClient
from agent.volumes.node_volumes import NodeVolumes
from skep.api.types.assignments import AssignedTask
from skep.api.types.nodes import NodeCSIInfo


class LazyNodeVolumes:
    """Stands for `NodeVolumes`, which documents the methods."""

    def __init__(
        self, create: Callable[[], Awaitable[NodeVolumes]], is_needed: Callable[[], bool]
    ) -> None:
        self._create = create
        self._is_needed = is_needed
        self._volumes: NodeVolumes | None = None
        self._is_loaded = asyncio.Event()

    async def describe(self) -> list[NodeCSIInfo]:
        """Return this node's identity for each CSI plugin."""
        if self._volumes is None and not self._is_needed():
            return []
        return await (await self._load()).plugins.describe()

    async def run(self) -> None:
        """Mount and unmount until cancelled."""
        await self._is_loaded.wait()
        await (await self._load()).run()

    async def use_session(self, dispatcher: DispatcherClient) -> None:
        """Exchange publications and reports until cancelled."""
        await self._is_loaded.wait()
        await (await self._load()).use_session(dispatcher)

    async def acquire(self, task: AssignedTask, container: TaskContainer) -> TaskContainer:
        """Wait for a task's volumes, and add them to its container. Errors: Unavailable."""
        return await (await self._load()).acquire(task, container)

    def release(self, task_id: str) -> None:
        """Record that the agent will not start a task's container again."""
        if self._volumes is not None:
            self._volumes.release(task_id)

    def list_holders(self) -> dict[str, list[str]]:
        """Return the tasks that may run on each publication, by its id."""
        return {} if self._volumes is None else self._volumes.list_holders()

    async def _load(self) -> NodeVolumes:
        if self._volumes is None:
            created = await self._create()
            self._volumes = self._volumes or created  # another caller may have been faster
            self._is_loaded.set()
        return self._volumes
