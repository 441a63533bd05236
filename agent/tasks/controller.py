"""The controller of one task's container: prepare, start, wait, shut down, remove.

Every method is idempotent: after a cancellation or a daemon restart, it continues from the
container's current state.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, closing
from dataclasses import dataclass
from functools import partial

import structlog

from agent.executor.core.host_access import build_principal
from agent.executor.core.task_files import TaskFile, TaskFileMount, find_env_file_targets
from agent.executor.core.task_to_container import TaskContainer, task_name
from agent.executor.interface import Executor, ExitStatus, RunningContainer
from agent.executor.task_storage import TaskFiles, TaskSockets
from agent.readiness.monitor import ReadinessMonitor
from agent.secrets.credentials import TaskCredentials
from agent.tasks.claimed_volumes import (
    check_claimed_volumes,
    label_claimed_volumes,
    select_required,
    with_image_volumes,
    with_staged_image_volumes,
)
from agent.tasks.first_starts import mark_first_start
from agent.tasks.preview_volumes import with_preview_labels
from agent.volumes.node_volumes import NodeVolumes
from engine.containers.task_restart import StopContainer
from skep.api.anonymous_volumes import is_anonymous_volume_name
from skep.api.errors import NotFound, SkepError
from skep.api.image_mounts import iter_mounted_images
from skep.api.labels.change_mode import is_reloadable
from skep.api.labels.limited_socket import parse_socket
from skep.api.labels.secret_variables import find_sources, list_sources
from skep.api.labels.table.privileges import SOCKET_ROLE
from skep.api.labels.table.services import MAY_EXIT, STOP_DELAY, VOLUME_CLAIM
from skep.api.references import parse_normalized
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.cluster.runs import ONE_OFF_LABEL
from skep.api.types.cluster_networks import PublishMode
from skep.api.types.data.claims import KEEPS_ANONYMOUS_LABEL
from skep.api.types.tasks import NODE_RESTARTED, NOT_READY_PREFIX, UNHEALTHY
from skep.api.writers import SecondWriter
from skep.process.clock import Clock
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

# Clients of a host port find it in the list of tasks, and cannot confirm that they saw it leave.
# This covers the time from their last look-up to their connection.
_HOST_PORT_GRACE_S = 0.1
_WRITER_POLL_S = 0.5


class TaskFailed(SkepError):
    """A task's container failed; `docker service ps` shows the message."""


class NonZeroExit(TaskFailed):
    """The container exited with a non-zero code, or was stopped because it was unhealthy."""

    def __init__(self, exit_status: ExitStatus, cause: str = "") -> None:
        reason = f": {cause or exit_status.error}" if cause or exit_status.error else ""
        code = f": non-zero exit ({exit_status.code})" if exit_status.code else ""
        super().__init__(f"task{code}{reason}")
        self.exit_code = exit_status.code


class TaskContainerRemoved(TaskFailed):
    """The container was removed outside the agent."""

    def __init__(self) -> None:
        super().__init__("task: the container was removed")


@dataclass(frozen=True, slots=True)
class ControllerEnv:
    """The dependencies of task controllers.

    `build_container` and `build_files` return a task's container configuration and its secret and
    config files, respectively.

    `wait_for_drain` waits, with a timeout, until all nodes have removed the task from load
    balancing. `pin_networks` is a context manager that prevents the removal of the task's networks.
    """

    executor: Executor
    clock: Clock
    files: TaskFiles
    sockets: TaskSockets
    credentials: TaskCredentials
    build_container: Callable[[AssignedTask], TaskContainer]
    build_files: Callable[[AssignedTask], Awaitable[Sequence[TaskFile]]]
    wait_for_drain: Callable[[AssignedTask], Awaitable[None]]
    pin_networks: Callable[[AssignedTask], AbstractAsyncContextManager[None]]
    volumes: NodeVolumes | None = None


class TaskController:
    """Manages the container of one task."""

    def __init__(
        self, env: ControllerEnv, task: AssignedTask, readiness: ReadinessMonitor | None = None
    ) -> None:
        self.was_stopped_with_node = False
        self._env = env
        self._readiness = readiness
        self._task = task
        self._volumes = env.volumes if task.Volumes else None
        self._has_started = False
        self._is_one_off = ONE_OFF_LABEL in task.ServiceLabels
        self._runs_once = self._is_one_off or task.JobIteration is not None

    @property
    def container_id(self) -> str | None:
        """The container's id while it exists."""
        return self._env.executor.find(task_name(self._task))

    def inspect(self) -> RunningContainer | None:
        """Return the container's pid and ports; None if it does not exist."""
        container_id = self.container_id
        return None if container_id is None else self._env.executor.inspect(container_id)

    async def prepare(self) -> None:
        """Create the container. Errors: SkepError, with a message for the user."""
        container = self._env.build_container(self._task)
        if self.container_id is None:
            await self._create(container)
        await label_claimed_volumes(self._env.executor, self._task, container)
        await self._label_volumes(select_required(self._task, self.list_unnamed_volumes()))

    async def _label_volumes(self, unnamed: list[str]) -> None:
        for volume in unnamed:
            await self._env.executor.label_volume(volume, {VOLUME_CLAIM.name: volume})

    def list_unnamed_volumes(self) -> list[str]:
        """Return the anonymous volumes that carry over to the next task of the same slot."""
        task = self._task
        container = self.inspect() if KEEPS_ANONYMOUS_LABEL in task.ServiceLabels else None
        volumes = () if container is None else container.volumes
        return [
            name for name in volumes if is_anonymous_volume_name(task.ServiceName, task.Slot, name)
        ]

    async def _create(self, container: TaskContainer) -> None:
        await self._env.executor.ensure_image(
            container.request.Image,
            self._task.RegistryAuth,
            container.owner,
            container.confinement,
            partial(self._env.credentials.set_notice, self._task.ID, "task.pull_hangs"),
        )
        await self._fetch_mounted_images(container)
        container = with_image_volumes(self._env.executor, self._task, container)
        container = with_staged_image_volumes(self._env.executor, self._task, container)
        container = mark_first_start(self._task, container)
        container = with_preview_labels(self._env.executor, self._task, container)
        await check_claimed_volumes(self._env.executor, self._task, container)
        if self._volumes is not None:
            container = await self._volumes.acquire(self._task, container)
        # Fetch credentials after the pull, so that a slow pull does not use up their lifetime.
        token_mounts = await self._env.credentials.prepare_token(self._task)
        files = await self._env.build_files(self._task)
        mounts = [*await self._write_files(files), *token_mounts, *await self._open_socket()]
        async with self._env.pin_networks(self._task):
            await self._env.executor.create(container, mounts, *self._locate_secrets(files))

    async def _fetch_mounted_images(self, container: TaskContainer) -> None:
        for image in iter_mounted_images(self._task.Spec):
            # The credentials belong to the registry of the task's own image.
            registry = parse_normalized(container.request.Image).domain
            await self._env.executor.ensure_image(
                image,
                self._task.RegistryAuth if parse_normalized(image).domain == registry else "",
                container.owner,
                container.confinement,
                partial(self._env.credentials.set_notice, self._task.ID, "task.pull_hangs"),
            )

    async def start(self) -> None:
        """Start the container, and wait until it is healthy or has exited with code 0.

        Without a health check, a running container is healthy. Its ports must be ready too.
        Errors:  SkepError; NonZeroExit if the container failed, or was stopped as unhealthy.
        """
        container_id = self._require_container()
        if self._runs_once and self._env.executor.inspect(container_id).has_exited:
            return  # an earlier daemon has started it, and `wait` reports its result
        if not await self._env.files.exists(self._task.ID):  # cleared by a reboot
            await self._rewrite_files()
        await self._reopen_socket(container_id)
        while not await self._try_launch(container_id):
            await self._env.clock.sleep(_WRITER_POLL_S)
        if not await self._env.executor.wait_healthy(container_id):
            await self._env.executor.stop(container_id)
            raise NonZeroExit(await self._env.executor.wait_exit(container_id), UNHEALTHY)
        await self._wait_ready(container_id)
        self._has_started = True
        if not self._env.executor.inspect(container_id).pid:
            exit_status = await self._env.executor.wait_exit(container_id)
            if exit_status.code != 0:
                raise NonZeroExit(exit_status)
        # Once the task is reported as running, the managers require its volumes.
        await self._label_volumes(self.list_unnamed_volumes())

    async def _try_launch(self, container_id: str) -> bool:
        """Start the container's process; return False if another writer has just started first."""
        if not self._env.executor.inspect(container_id).pid:
            if not self._is_one_off:  # its client gets the refusal instead
                await self._wait_for_other_writers(container_id)
            if self._volumes is not None:  # the node may have restarted since `prepare`
                await self._volumes.acquire(self._task, self._env.build_container(self._task))
            await self._env.credentials.prepare_start(self._task, self._rewrite_files)
        try:
            async with self._env.pin_networks(self._task):
                await self._env.executor.start(container_id)
        except SkepError as error:
            if isinstance(error, SecondWriter) and not self._is_one_off:
                return False
            raise TaskFailed(f"starting container failed: {error.message}") from error
        return True

    async def _wait_for_other_writers(self, container_id: str) -> None:
        set_notice = partial(
            self._env.credentials.set_notice, self._task.ID, "task.waits_for_writer"
        )
        try:
            while conflict := await self._env.executor.find_write_conflict(container_id):
                set_notice(f"waits for {conflict.describe()}")
                await self._env.clock.sleep(_WRITER_POLL_S)
        finally:
            set_notice("")

    async def wait(self, on_unhealthy: Callable[[], Awaitable[None]]) -> None:
        """Wait until the container exits; return normally only for exit code 0.

        If it becomes unhealthy, call `on_unhealthy`, drain it, and stop it.
        Errors:  NonZeroExit; TaskContainerRemoved.
        """
        container_id = self._require_container()
        executor = self._env.executor
        cause = ""
        try:
            if not self._has_started and not executor.inspect(container_id).pid:
                await self._check_exit_during_downtime(container_id)
                return
            if not self._has_started:
                await self._reopen_socket(container_id)
            if (exit_status := await self._watch(container_id)) is None:
                cause = UNHEALTHY
                await on_unhealthy()
                await self._drain(container_id)
                await executor.stop(container_id)
                exit_status = await executor.wait_exit(container_id)
        except NotFound as error:
            raise TaskContainerRemoved from error
        if exit_status.code != 0 or cause:
            raise NonZeroExit(exit_status, cause)
        if exit_status.was_interrupted and MAY_EXIT.read(self._task.ServiceLabels):
            # The task was interrupted before finishing, so report a failure to the restart policy.
            raise TaskFailed("task: its container was stopped, as by `docker stop`")

    async def _watch(self, container_id: str) -> ExitStatus | None:
        """Serve `docker restart` until the container exits; return None if it turns unhealthy."""
        executor = self._env.executor
        while True:
            with closing(executor.open_restart_channel(container_id)) as channel:
                if self._runs_once:
                    channel.close()
                event: ExitStatus | StopContainer | None = await wait_first(
                    executor.wait_exit(container_id),
                    executor.wait_unhealthy(container_id),
                    channel.receive(),
                )
                if event is None or isinstance(event, ExitStatus):
                    return event
                await event()
                await self.start()

    async def _wait_ready(self, container_id: str) -> None:
        """Wait until the container is ready for clients; else stop it. Errors: TaskFailed."""
        executor = self._env.executor
        set_notice = partial(self._env.credentials.set_notice, self._task.ID, "task.not_ready")
        fault = self._readiness and await self._readiness.wait_ready(container_id, set_notice)
        if not fault:
            return
        has_exited = not executor.inspect(container_id).pid
        await executor.stop(container_id)
        exit_status = await executor.wait_exit(container_id)
        if has_exited and exit_status.code != 0:
            raise NonZeroExit(exit_status)
        raise TaskFailed(": ".join(filter(None, (NOT_READY_PREFIX, fault, exit_status.error))))

    async def _check_exit_during_downtime(self, container_id: str) -> None:
        """Check a container that exited while the daemon was down; raise TaskFailed on failure."""
        exit_status = await self._env.executor.wait_exit(container_id)
        if exit_status.code == 0 and exit_status.error and MAY_EXIT.read(self._task.ServiceLabels):
            # Servers exit cleanly on node shutdown. Report a failure so the task is restarted.
            raise TaskFailed(f"task: {exit_status.error}: {NODE_RESTARTED}")
        if exit_status.code != 0:
            raise NonZeroExit(
                exit_status, ": ".join(filter(None, (exit_status.error, NODE_RESTARTED)))
            )
        self.was_stopped_with_node = bool(exit_status.error) and not self._runs_once

    async def shut_down(self) -> int | None:
        """Stop the container, remove its files, and return its exit code.

        Returns None if there is no container.
        """
        exit_code = None
        container_id = self.container_id
        if container_id is not None:
            try:
                await self._drain(container_id)
                await self._env.executor.stop(container_id)
                exit_code = (await self._env.executor.wait_exit(container_id)).code
            except NotFound:
                log.info("task.container_gone", task=task_name(self._task))
        self._release_volumes()
        await self._close_socket()
        await self._env.files.remove(self._task.ID)
        return exit_code

    async def remove_files(self) -> None:
        """Delete the files and the socket of a task that has ended; a failure is only logged."""
        self._release_volumes()
        await self._close_socket()
        try:
            await self._env.files.remove(self._task.ID)
        except SkepError as error:
            log.warning("task.files_not_removed", task=task_name(self._task), error=error.message)

    async def _drain(self, container_id: str) -> None:
        """Remove a running container from load balancing, and let its connections finish."""
        has_overlay_address = any(attachment.Addresses for attachment in self._task.Networks)
        has_host_port = any(port.PublishMode == PublishMode.HOST for port in self._task.Ports)
        has_clients = (
            has_overlay_address or has_host_port or STOP_DELAY.is_set(self._task.ServiceLabels)
        )
        if has_clients and self._env.executor.inspect(container_id).pid:
            await self._env.wait_for_drain(self._task)
            grace_s = _HOST_PORT_GRACE_S if has_host_port else 0.0
            await self._env.executor.wait_drained(container_id, grace_s)

    async def remove(self, *, keeps_volumes: bool = False) -> None:
        """Stop the task, and remove its container and files, if they exist."""
        await self.shut_down()
        container_id = self.container_id
        if container_id is not None:
            volumes = self.list_unnamed_volumes()
            await self._env.executor.remove(container_id, keeps_volumes=keeps_volumes)
            for volume in volumes:
                await self._env.executor.remove_stray_volume(volume)

    def _require_container(self) -> str:
        container_id = self.container_id
        if container_id is None:
            raise TaskContainerRemoved
        return container_id

    async def _open_socket(self) -> list[TaskFileMount]:
        """Serve the task's restricted API socket, if it has one; return its mount."""
        socket = parse_socket(self._task.ServiceLabels)
        if socket is None:
            return []
        path = await self._env.sockets.open(self._task.ID, build_principal(self._task, socket))
        return [TaskFileMount(path, socket.path)]

    async def _reopen_socket(self, container_id: str) -> None:
        """Reopen the task's API socket, since the container may predate a daemon restart.

        A failure is only logged, since it must not fail a task whose container is running.
        """
        try:
            if await self._open_socket():
                await self._env.executor.remount_socket(container_id)
        except SkepError as error:
            log.warning("task.socket_not_served", task=task_name(self._task), error=error.message)

    def _release_volumes(self) -> None:
        if self._volumes is not None:
            self._volumes.release(self._task.ID)

    async def _close_socket(self) -> None:
        if SOCKET_ROLE.is_set(self._task.ServiceLabels):
            await self._env.sockets.close(self._task.ID)

    async def _rewrite_files(self) -> None:
        await self._write_files(await self._env.build_files(self._task))

    async def _write_files(self, files: Sequence[TaskFile]) -> list[TaskFileMount]:
        is_switchable = is_reloadable(self._task.ServiceLabels)
        return await self._env.files.write(self._task.ID, files, is_switchable=is_switchable)

    def _locate_secrets(
        self, files: Sequence[TaskFile]
    ) -> tuple[dict[str, str], dict[str, str], list[str]]:
        """Return the host paths of secret variables, of env-file variables, and of all secrets."""
        task = self._task
        sources = find_sources(task.Spec, task.ServiceLabels)
        is_switchable = is_reloadable(task.ServiceLabels)
        configs = {source.path for source in list_sources(task.Spec) if source.kind == "config"}
        paths = self._env.files.locate(task.ID, files, is_switchable=is_switchable)
        return (
            {name: paths[source.path] for name, source in sources.items()},
            {name: paths[target] for name, target in find_env_file_targets(task, files).items()},
            [path for target, path in paths.items() if target not in configs],
        )
