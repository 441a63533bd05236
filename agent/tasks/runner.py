"""Drive one task to its desired state, and report each step.

A reload updates the secrets and configs of a running task without replacing its container.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Protocol

import structlog
from msgspec.structs import replace

from agent.databases.passwords import PasswordSetter
from agent.databases.settings import SettingsMonitor
from agent.executor.core.task_to_container import task_name
from agent.executor.interface import RunningContainer
from agent.readiness.monitor import ReadinessMonitor
from agent.replication.monitor import RoleMonitor
from agent.secrets.reloader import Reloader
from agent.tasks.controller import NonZeroExit
from agent.tasks.core.task_step import (
    ControllerCall,
    TaskStep,
    get_failure_state,
    is_terminal,
    next_step,
    should_stop,
)
from skep.api.databases import find_declared_server
from skep.api.errors import SkepError
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.data.database_settings import SettingsReport
from skep.api.types.deploys.readiness import ReadinessReport
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.tasks import (
    STOPPED_WITH_NODE,
    UNHEALTHY,
    ContainerStatus,
    PortStatus,
    ReloadStatus,
    TaskState,
    TaskStatus,
)
from skep.process.notifier import Notifier
from skep.process.tasks import race, wait_first

log = structlog.get_logger(__name__)

# Error messages from registries and runtimes can be arbitrarily long, so they are truncated.
_MAX_ERROR_LENGTH = 4000

_SELF_TERMINATED_STATES = (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)

# Stores and reports a task's status.
StatusCallback = Callable[[AssignedTask, TaskStatus], Awaitable[None]]


class RuntimeController(Protocol):
    """Runs a task as a container or as a plugin. Every method is idempotent."""

    was_stopped_with_node: bool

    @property
    def container_id(self) -> str | None:
        """The id of the task's container while it exists."""

    def inspect(self) -> RunningContainer | None:
        """Return the container's pid and ports; None if there is no container."""

    def list_unnamed_volumes(self) -> list[str]:
        """Return the anonymous volumes that carry over to the next task of the same slot."""

    async def prepare(self) -> None:
        """Do the setup that can run before the previous task has ended."""

    async def start(self) -> None:
        """Start the task."""

    async def wait(self, on_unhealthy: Callable[[], Awaitable[None]]) -> None:
        """Wait until the task ends; raise a SkepError if it has failed."""

    async def shut_down(self) -> int | None:
        """Stop the task, and return its exit code if it has one."""

    async def remove_files(self) -> None:
        """Delete the secrets and configs of a task that has ended."""

    async def remove(self, *, keeps_volumes: bool = False) -> None:
        """Stop the task, and remove its resources, by default also its anonymous volumes."""


class TaskRunner:
    """Drives one task through its state machine; `update` changes the desired state."""

    def __init__(
        self,
        task: AssignedTask,
        status: TaskStatus,
        controller: RuntimeController,
        now: Callable[[], str],
        on_status: StatusCallback,
        reloader: Reloader | None = None,
        readiness: ReadinessMonitor | None = None,
    ) -> None:
        self.task = task
        self._readiness = readiness
        self.reloader = reloader
        self.role_monitor: RoleMonitor | None = None
        self.password_setter: PasswordSetter | None = None
        self.settings_monitor: SettingsMonitor | None = None
        self.status = status
        self._controller = controller
        self.is_forgotten = False
        self._now = now
        self._on_status = on_status
        self._changed = Notifier()

    @property
    def container_id(self) -> str | None:
        """The id of the task's container while it exists."""
        return self._controller.container_id

    def has_unnoticed_exit(self) -> bool:
        """Return whether the status says RUNNING although the container's process is gone."""
        if self.status.State is not TaskState.RUNNING:
            return False
        container = self._controller.inspect()
        return container is not None and not container.pid

    def update(self, task: AssignedTask) -> None:
        """Update the task's desired state. The spec is only updated for a reload."""
        if self.reloader is not None and task.ReloadNumber != self.task.ReloadNumber:
            self.task = replace(self.task, Spec=task.Spec, ReloadNumber=task.ReloadNumber)
            self.reloader.update(self.task)
        self.task = replace(self.task, DesiredState=max(self.task.DesiredState, task.DesiredState))
        self._changed.notify()

    async def run(self) -> None:
        """Drive the task until it has ended."""
        while not is_terminal(self.status.State):
            step = next_step(self.status.State, self.task.DesiredState)
            if step is None:
                await self._changed.wait()
                continue
            try:
                is_done, exit_code = await self._perform(step)
            except SkepError as error:
                await self._fail(error)
            else:
                if is_done:
                    await self._advance(step, exit_code)

    async def remove(self) -> None:
        """Remove the task's container and files. Errors: SkepError."""
        await self._controller.remove(keeps_volumes=self.is_forgotten)

    async def abort(self, reason: str) -> None:
        """Fail a task that cannot continue."""
        await self._fail(SkepError(reason))

    async def _perform(self, step: TaskStep) -> tuple[bool, int | None]:
        """Execute a step; return whether it ran to completion, and the exit code if known.

        The step is interrupted if the desired state requires the task to stop.
        """
        if step.call is ControllerCall.TRANSITION:
            return True, None
        async with race(self._call(step.call), self._wait_for_interruption(step)) as (call, _):
            pass
        if call.cancelled():
            return False, None
        return True, call.result()

    async def _wait_for_interruption(self, step: TaskStep) -> None:
        if step.call is ControllerCall.SHUT_DOWN:
            await asyncio.get_running_loop().create_future()  # a shutdown is never interrupted
        await self._changed.wait_for(lambda: should_stop(self.task.DesiredState))

    async def _call(self, call: ControllerCall) -> int | None:
        match call:
            case ControllerCall.PREPARE:
                await self._controller.prepare()
            case ControllerCall.START:
                await self._controller.start()
                if self.password_setter is not None and (container_id := self.container_id):
                    await self.password_setter.attempt(container_id)
                if self.settings_monitor is not None and (container_id := self.container_id):
                    await self.settings_monitor.check(container_id)
            case ControllerCall.WAIT:
                await self._wait()
                return 0
            case ControllerCall.SHUT_DOWN:
                if self.role_monitor is not None:
                    self.role_monitor.clear()
                return await self._controller.shut_down()
            case _:
                raise AssertionError(call)
        return None

    async def _wait(self) -> None:
        """Wait until the container exits; meanwhile, apply reloads, and watch ports and role."""
        waits: list[Awaitable[None]] = [self._controller.wait(self._report_unhealthy)]
        if self.reloader is not None:
            waits.append(self.reloader.run(self.status.Reload, self._report_reload))
        if self._readiness is not None and (container_id := self.container_id):
            waits.append(self._readiness.watch(container_id, self._report_readiness))
        if self.role_monitor is not None and (container_id := self.container_id):
            waits.append(self.role_monitor.watch(container_id))
        if (setter := self.password_setter) and (container_id := self.container_id):
            waits.append(setter.watch(container_id, self.role_monitor, self._report_password))
        if self.settings_monitor is not None and (container_id := self.container_id):
            waits.append(self.settings_monitor.watch(container_id, self._report_settings))
        await (wait_first(*waits) if len(waits) > 1 else waits[0])

    async def _advance(self, step: TaskStep, exit_code: int | None) -> None:
        message = STOPPED_WITH_NODE if self._controller.was_stopped_with_node else step.message
        status = replace(self.status, State=step.state, Message=message)
        # The problem is stored with the status, so that no report has the task running without it.
        if (setter := self.password_setter) and status.Err != UNHEALTHY:
            status = replace(status, Err=setter.problem if step.state is TaskState.RUNNING else "")
        await self._set_status(status, exit_code)

    async def _fail(self, error: SkepError) -> None:
        state = get_failure_state(self.status.State)
        log.warning(
            "task.failed",
            task=task_name(self.task),
            container=self._controller.container_id,
            state=state,
            error=error.message,
        )
        code = error.exit_code if isinstance(error, NonZeroExit) else None
        await self._set_status(
            replace(self.status, State=state, Err=error.message[:_MAX_ERROR_LENGTH]), code
        )

    async def _report_unhealthy(self) -> None:
        """Report that the container is unhealthy: it still runs, but gets no new connections."""
        self.status = replace(self.status, Timestamp=self._now(), Err=UNHEALTHY)
        await self._on_status(self.task, self.status)

    async def _report_password(self, problem: str) -> None:
        if self.status.Err not in (problem, UNHEALTHY):
            self.status = replace(self.status, Err=problem)
            await self._on_status(self.task, self.status)

    async def _report_settings(self, report: SettingsReport) -> None:
        if report != self.status.Settings:
            self.status = replace(self.status, Settings=report)
            await self._on_status(self.task, self.status)

    async def _report_reload(self, reload: ReloadStatus) -> None:
        # Keep the timestamp: clients display it as the time when the task started running.
        reload = replace(reload, Err=reload.Err[:_MAX_ERROR_LENGTH])
        if self.settings_monitor is not None and (container_id := self.container_id):
            await self.settings_monitor.check(container_id)  # a new file may need a restart
            self.status = replace(self.status, Settings=self.settings_monitor.report)
        self.status = replace(self.status, Reload=reload)
        await self._on_status(self.task, self.status)

    async def _report_readiness(self, report: ReadinessReport | None) -> None:
        self.status = replace(self.status, Readiness=report)
        await self._on_status(self.task, self.status)

    async def _set_status(self, status: TaskStatus, exit_code: int | None) -> None:
        assert status.State > self.status.State, "an observed state only moves forward"
        if status.State in _SELF_TERMINATED_STATES:
            await self._controller.remove_files()
        is_running = status.State is TaskState.RUNNING
        self.status = replace(
            status,
            Timestamp=self._now(),
            ContainerStatus=self._build_container_status(exit_code),
            PortStatus=self._build_port_status(status.State),
            Readiness=self._readiness.report if self._readiness and is_running else None,
            Settings=self.settings_monitor.report if self.settings_monitor and is_running else None,
            UnnamedVolumes=self._controller.list_unnamed_volumes() or self.status.UnnamedVolumes,
            Image=self.status.Image or self._describe_database_image(),
        )
        await self._on_status(self.task, self.status)

    def _describe_database_image(self) -> ImageSettings | None:
        is_due = self._controller.container_id and find_declared_server(self.task.ServiceLabels)
        container = self._controller.inspect() if is_due else None
        return None if container is None else container.image

    def _build_container_status(self, exit_code: int | None) -> ContainerStatus | None:
        previous = self.status.ContainerStatus
        container_id = self._controller.container_id
        if container_id is None and previous is None:
            return None
        container = self._controller.inspect() if container_id is not None else None
        previous_or_empty = previous or ContainerStatus()
        return ContainerStatus(
            ContainerID=container_id or previous_or_empty.ContainerID,
            PID=container.pid if container is not None else 0,
            ExitCode=previous_or_empty.ExitCode if exit_code is None else exit_code,
        )

    def _build_port_status(self, state: TaskState) -> PortStatus:
        if state is not TaskState.RUNNING:
            return PortStatus()
        container = self._controller.inspect()
        return PortStatus(list(container.ports)) if container is not None else PortStatus()
