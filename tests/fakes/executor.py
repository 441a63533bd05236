"""A fake executor whose containers a test controls."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from agent.executor.core.task_files import TaskFileMount
from agent.executor.core.task_to_container import TaskContainer
from agent.executor.interface import ExitStatus, RunningContainer
from engine.containers.task_restart import RestartChannel
from skep.api.errors import NoSuchContainer, SkepError
from skep.api.types.cluster.assignments import Confinement
from skep.api.writers import WriteConflict


@dataclass
class FakeContainer:
    """A container; tests change its state by `finish`, `health` and `unhealthy`."""

    name: str
    files: Sequence[TaskFileMount] = ()
    started: int = 0
    stops: int = 0
    signals: list[str] = field(default_factory=list)
    passes_check: asyncio.Event = field(default_factory=asyncio.Event)
    drained_before_stop: bool = False
    drain_grace_s: float | None = None
    is_probed: bool = False
    health: asyncio.Future[bool] = field(
        default_factory=lambda: asyncio.get_running_loop().create_future()
    )
    unhealthy: asyncio.Event = field(default_factory=asyncio.Event)
    exit: asyncio.Future[ExitStatus] = field(
        default_factory=lambda: asyncio.get_running_loop().create_future()
    )

    def finish(self, code: int, error: str = "") -> None:
        """Make the container exit."""
        if not self.exit.done():
            self.exit.set_result(ExitStatus(code, error))


@dataclass
class FakeExecutor:
    """Implements `Executor`. `pulls` records requested images; the `*_error` fields are raised."""

    containers: dict[str, FakeContainer] = field(default_factory=dict)
    pulls: list[tuple[str, str]] = field(default_factory=list)
    pull_error: SkepError | None = None
    start_error: SkepError | None = None
    remove_errors: list[SkepError] = field(default_factory=list)
    pulling: asyncio.Event | None = None
    probed: bool = False
    stop_exit_code: int = 143
    remounted: list[str] = field(default_factory=list)
    removed: list[str] = field(default_factory=list)
    removed_without_volumes: list[str] = field(default_factory=list)
    volume_labels: dict[str, dict[str, str]] = field(default_factory=dict)
    image_volumes: list[str] = field(default_factory=list)
    paths: set[str] = field(default_factory=set)

    def list_image_volumes(self, reference: str, owner: str, confinement: Confinement) -> list[str]:
        """Return `image_volumes`, for any image."""
        return self.image_volumes

    async def has_path(self, path: str) -> bool:
        """Return whether the path is in `paths`."""
        return path in self.paths

    async def has_volume(self, name: str) -> bool:
        """Return whether the volume has an entry in `volume_labels`."""
        return name in self.volume_labels

    async def recreate_volume_directory(self, name: str) -> None:
        """Do nothing, since these volumes have no directories."""

    def find_volume_labels(self, name: str) -> dict[str, str] | None:
        """Return the labels of a volume; None if the node has no record of it."""
        return self.volume_labels.get(name)

    async def label_volume(self, name: str, labels: dict[str, str]) -> None:
        """Add labels to a volume."""
        self.volume_labels.setdefault(name, {}).update(labels)

    async def remove_stray_volume(self, name: str) -> None:
        """Delete a volume without labels."""
        if not self.volume_labels.get(name):
            self.volume_labels.pop(name, None)

    async def ensure_image(
        self,
        reference: str,
        auth: str,
        owner: str = "",
        confinement: Confinement = Confinement.NONE,
        set_notice: Callable[[str], None] = print,
    ) -> None:
        """Record the pull, and block on `pulling` if it is set."""
        self.pulls.append((reference, auth))
        self.set_pull_notice = set_notice
        if self.pulling is not None:
            await self.pulling.wait()
        if self.pull_error is not None:
            raise self.pull_error

    def find(self, name: str) -> str | None:
        """Return the name, which is the id here."""
        return name if name in self.containers else None

    async def create(
        self,
        container: TaskContainer,
        files: Sequence[TaskFileMount],
        secret_env: Mapping[str, str] | None = None,
        secret_env_files: Mapping[str, str] | None = None,
        secret_files: Sequence[str] = (),
    ) -> str:
        """Create a fake container."""
        self.containers[container.name] = FakeContainer(
            container.name, files, is_probed=self.probed
        )
        return container.name

    async def find_write_conflict(self, container_id: str) -> WriteConflict | None:
        """Return the conflict with another writer that keeps the container from starting."""
        return None

    def open_restart_channel(self, container_id: str) -> RestartChannel:
        """Receive the next `docker restart` of the container, if its data is guarded."""
        return RestartChannel()

    async def start(self, container_id: str) -> None:
        """Count the start."""
        if self.start_error is not None:
            raise self.start_error
        self._get(container_id).started += 1

    async def remount_socket(self, container_id: str) -> None:
        """Record the container in `remounted`, if it runs."""
        if self.inspect(container_id).pid:
            self.remounted.append(container_id)

    def inspect(self, container_id: str) -> RunningContainer:
        """Return a fixed pid while the container runs."""
        container = self._get(container_id)
        return RunningContainer(4711 if container.started and not container.exit.done() else 0)

    async def wait_healthy(self, container_id: str) -> bool:
        """Wait for the test's health result; True without a health check, or after an exit."""
        container = self._get(container_id)
        if not container.is_probed:
            return True
        await asyncio.wait({container.health, container.exit}, return_when=asyncio.FIRST_COMPLETED)
        return container.exit.done() or container.health.result()

    async def wait_unhealthy(self, container_id: str) -> None:
        """Wait until the test sets `unhealthy`."""
        await self._get(container_id).unhealthy.wait()

    async def wait_next_check(self, container_id: str) -> bool:
        """Wait until the test sets `passes_check`, if the container has a health check."""
        container = self._get(container_id)
        if container.is_probed:
            await container.passes_check.wait()
        return not container.exit.done()

    async def signal(self, container_id: str, signal: str) -> None:
        """Record the signal."""
        self._get(container_id).signals.append(signal)

    async def wait_exit(self, container_id: str) -> ExitStatus:
        """Wait until the test, or a stop, makes the container exit."""
        return await asyncio.shield(self._get(container_id).exit)

    async def wait_drained(self, container_id: str, grace_s: float) -> None:
        """Record whether the drain came before the stop."""
        container = self._get(container_id)
        container.drained_before_stop = container.stops == 0
        container.drain_grace_s = grace_s

    async def stop(self, container_id: str) -> None:
        """Make the container exit as by SIGTERM."""
        container = self._get(container_id)
        container.stops += 1
        container.finish(self.stop_exit_code)

    async def remove(self, container_id: str, *, keeps_volumes: bool = False) -> None:
        """Remove the container, or raise the next prepared error."""
        if self.remove_errors:
            raise self.remove_errors.pop(0)
        self.removed.append(container_id)
        if keeps_volumes:
            self.removed_without_volumes.append(container_id)
        self.remove_externally(container_id)

    def remove_externally(self, container_id: str) -> None:
        """Remove the container as `docker rm` would."""
        container = self.containers.pop(container_id, None)
        if container is not None and not container.exit.done():
            container.exit.set_exception(NoSuchContainer(container_id))
            container.exit.exception()

    def _get(self, container_id: str) -> FakeContainer:
        if container_id not in self.containers:
            raise NoSuchContainer(container_id)
        return self.containers[container_id]
