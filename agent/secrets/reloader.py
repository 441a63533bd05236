"""Reload a running task's secrets and configs: replace its files, signal it, and check its health.

The managers request a *reload* by sending the task with new references and a new `ReloadNumber`.
The node reports twice: when the task was signalled, and when it has stayed healthy afterwards,
and answers as it did before.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import TypeAlias

import structlog

from agent.executor.core.task_files import TaskFile
from agent.executor.core.task_to_container import task_name
from agent.executor.interface import Executor
from agent.executor.task_storage import TaskFiles
from skep.api.errors import NoSuchContainer, SkepError
from skep.api.labels.change_mode import get_change_signal
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.tasks import ReloadStatus
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

# The time that a process gets to install its signal handler, and to act on a signal.
SETTLE_S = 1.0

ReloadCallback: TypeAlias = Callable[[ReloadStatus], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class ReloaderEnv:
    """The dependencies of reloaders.

    `wait_for_secrets` waits until the node has a task's secrets. They can arrive later than the
    task after a daemon restart, or if a new leader has to query a secret driver again.
    """

    executor: Executor
    files: TaskFiles
    clock: Clock
    build_files: Callable[[AssignedTask], Awaitable[Sequence[TaskFile]]]
    wait_for_secrets: Callable[[AssignedTask], Awaitable[None]]


class Reloader:
    """Keeps one task's secret and config files up to date.

    find_regression:  takes the container's id, and returns how it answers worse than before, or "".
    """

    def __init__(
        self, env: ReloaderEnv, task: AssignedTask, find_regression: Callable[[str], Awaitable[str]]
    ) -> None:
        self._find_regression = find_regression
        self._env = env
        self._task = task
        self._changed = Notifier()
        self._may_signal = asyncio.Event()
        self._switch_lock = asyncio.Lock()
        self._signal_lock = asyncio.Lock()

    def update(self, task: AssignedTask) -> None:
        """Replace the task with its newest assignment."""
        self._task = task
        self._changed.notify()

    async def run(self, last: ReloadStatus | None, report: ReloadCallback) -> None:
        """Perform the requested reloads while the container runs, until cancelled.

        last:  the last report, which may be from before a restart of the daemon.
        """
        await self._env.clock.sleep(SETTLE_S)
        self._may_signal.set()
        try:
            # The daemon may have been killed after it replaced the files, but before the signal.
            await self._signal_if_changed()
        except SkepError as error:
            log.warning("task.not_signalled", task=task_name(self._task), error=error.message)
        if last is None or last.IsHealthy or last.Err:
            await self._wait_for_reload_request(0 if last is None else last.Number)
        while True:
            number = self._task.ReloadNumber
            await wait_first(self._reload(number, report), self._wait_for_reload_request(number))
            await self._wait_for_reload_request(number)

    async def refresh(self) -> None:
        """Rebuild and replace the task's files, and signal the task if they have changed.

        The signal is deferred until the task is running. Errors: SkepError.
        """
        async with self._switch_lock:
            await self._env.files.switch(self._task.ID, await self._env.build_files(self._task))
        await self._may_signal.wait()
        await self._signal_if_changed()

    async def _wait_for_reload_request(self, last_number: int) -> None:
        # Accept any different number: it decreases if the managers are restored from a backup.
        await self._changed.wait_for(lambda: self._task.ReloadNumber != last_number)

    async def _reload(self, number: int, report: ReloadCallback) -> None:
        await self._env.wait_for_secrets(self._task)
        try:
            # After a revocation, the managers request a reload without new content for this step.
            async with self._switch_lock:
                await self._env.files.remove_previous(self._task.ID)
            await self.refresh()
            log.info("task.reloaded", task=task_name(self._task), number=number)
            await report(ReloadStatus(Number=number))
            await self._env.clock.sleep(SETTLE_S)
            if await self._env.executor.wait_next_check(self._require_container()):
                fault = await self._find_regression(self._require_container())
                await report(ReloadStatus(Number=number, IsHealthy=not fault, Err=fault))
        except NoSuchContainer:
            return  # the task's controller reports the missing container
        except SkepError as error:
            log.warning("task.not_reloaded", task=task_name(self._task), error=error.message)
            await report(ReloadStatus(Number=number, Err=error.message))

    async def _signal_if_changed(self) -> None:
        """Signal the task if its files changed since the last signal. Delivery is at-least-once."""
        signal = get_change_signal(self._task.ServiceLabels)
        if not signal:
            return
        async with self._signal_lock:
            generation = await self._env.files.find_pending_generation(self._task.ID)
            if generation is not None:
                await self._env.executor.signal(self._require_container(), signal)
                await self._env.files.mark_notified(self._task.ID, generation)

    def _require_container(self) -> str:
        name = task_name(self._task)
        container_id = self._env.executor.find(name)
        if container_id is None:
            raise NoSuchContainer(name)
        return container_id
