"""A machine's containers and volumes, which outlive its daemon.

An image's name and a container's arguments choose its behaviour: `missing` cannot be pulled,
`crashing` fails after a second, `sleep N` ends with 0, and any other container runs until it stops.
The variables EXITS_AFTER and EXIT_CODE end it too; probes.py lists the variables for its ports.
With the variable NEEDS_SECRET, a secret that begins with `fatal` ends it, and one that begins with
`wrong` makes it answer with 500.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from agent.executor.core.task_to_container import LABEL_PREFIX, TaskContainer
from agent.executor.interface import ExitStatus, RunningContainer
from engine.containers.task_restart import RestartChannel
from skep.api.errors import NoSuchContainer, NotFound
from skep.api.previews import read_preview_id
from skep.api.types.data.node_volumes import ReportedVolume
from skep.api.writer_index import WriterIndex
from skep.api.writers import (
    WriteConflict,
    Writer,
    build_accesses,
    check_manual_start,
    iter_writable_mounts,
)
from skep.process.notifier import Notifier
from tests.sim.cluster.disk import Disk
from tests.sim.cluster.scheduler import Process
from tests.stateful.data.steps import Files

MISSING, CRASHING = "missing", "crashing"
FATAL, WRONG = b"fatal", b"wrong"
_MAX_PULL_S, _MAX_START_S, _MAX_STOP_S = 3.0, 0.3, 1.0
_CRASH_S, _HEALTHY_S = 1.0, 2.0
UNKNOWN_EXIT_CODE = 255


@dataclass(eq=False)
class Container:
    """A task's container. `exit` is None until it has run."""

    spec: TaskContainer
    is_running: bool = False
    started_s: float = 0
    requests: int = 0
    is_healthy: bool = False
    was_stopped: bool = False
    exit: ExitStatus | None = None
    restart_channel: RestartChannel | None = None

    def __repr__(self) -> str:
        return f"{self.spec.name} ({self.image})"

    @property
    def image(self) -> str:
        return self.spec.request.Image

    @property
    def variables(self) -> dict[str, str]:
        return dict(entry.partition("=")[::2] for entry in self.spec.request.Env or ())

    @property
    def service(self) -> str:
        return (self.spec.request.Labels or {}).get(f"{LABEL_PREFIX}service.name", "")

    @property
    def task_id(self) -> str:
        return self.spec.request.Labels[f"{LABEL_PREFIX}task.id"]

    @property
    def volumes(self) -> list[str]:
        mounts = self.spec.request.HostConfig.Mounts or ()
        return [mount.Source for mount in mounts if mount.Type == "volume" and mount.Source]

    @property
    def writer(self) -> Writer:
        request = self.spec.request
        mounts = iter_writable_mounts(request.HostConfig.Mounts or ())
        return Writer(
            id=self.spec.name,
            name=self.spec.name,
            stack=self.spec.stack,
            service=self.service,
            image=self.image,
            command=tuple(request.Cmd or ()),
            accesses=build_accesses(self.image, mounts, request.Labels or {}),
        )


class SimulatedEngine:
    """Implements `Executor`. A container's id is its name.

    on_change:   is given each container that has started or ended.
    read_files:  returns the content of a task's secrets and configs.
    """

    def __init__(
        self,
        kernel: Process,
        disk: Disk,
        on_change: Callable[[Container], None],
        read_files: Callable[[str], bytes],
    ) -> None:
        self.containers: dict[str, Container] = {}
        self.volumes: dict[str, Files] = {}
        self.images: set[str] = set()
        self.volumes_changed = Notifier()
        self.writers = WriterIndex()
        self._kernel = kernel
        self._disk = disk
        self._on_change = on_change
        self._read_files = read_files
        self._changed = Notifier()

    def list_running(self) -> list[Container]:
        return [container for container in self.containers.values() if container.is_running]

    def read_secret(self, container: Container) -> bytes:
        """Return the secret that a container needs; b"" if it needs none."""
        return self._read_files(container.task_id) if "NEEDS_SECRET" in container.variables else b""

    def get_status(self, container: Container) -> str:
        """Return the status of a container's responses."""
        is_wrong = self.read_secret(container).startswith((WRONG, FATAL))
        return "500" if is_wrong else container.variables.get("STATUS", "200")

    def list_volumes(self) -> list[ReportedVolume]:
        return [
            ReportedVolume(
                Name=name, Owner=v.owner, CopyOf=v.copy_of, PreviewID=read_preview_id(v.labels)
            )
            for name, v in self.volumes.items()
            if not v.staging_for
        ]

    def end(self, container: Container, code: int) -> None:
        """End a container's process, if it runs."""
        if container.is_running:
            container.is_running = container.is_healthy = False
            container.exit = ExitStatus(code)
            self.writers.discard(container.spec.name)
            self._changed.notify()
            self._on_change(container)

    def lose_power(self) -> None:
        for container in self.list_running():
            self.end(container, UNKNOWN_EXIT_CODE)

    def start_daemon(self) -> None:
        """Forget the starts and restarts that the last daemon had in progress."""
        self.writers = WriterIndex(container.writer for container in self.list_running())
        for container in self.containers.values():
            container.restart_channel = None

    async def start_by_hand(self, container: Container) -> None:
        """Act as `docker start`. Errors: SkepError."""
        check_manual_start(container.writer)
        await self.start(container.spec.name)

    async def restart_by_hand(self, container: Container) -> None:
        """Act as `docker restart` of a task with guarded data. Errors: SkepError."""

        async def stop() -> None:
            self.end(container, 0)

        if container.restart_channel and container.restart_channel.is_open:
            with self.writers.admit(container.writer):
                await container.restart_channel.request(stop)
        else:
            await self.start_by_hand(container)

    # Implementation of `Executor`

    async def ensure_image(self, reference, auth, *_arguments) -> None:
        if reference.startswith(MISSING):
            raise NotFound(f"No such image: {reference}")
        if reference not in self.images:
            await self._pause(_MAX_PULL_S)
            await self._disk.write()
            self.images.add(reference)

    def list_image_volumes(self, *_arguments) -> list[str]:
        return []

    async def has_path(self, _path: str) -> bool:
        return False

    async def has_volume(self, name: str) -> bool:
        return name in self.volumes

    async def recreate_volume_directory(self, name: str) -> None:
        """Do nothing, since these volumes have no directories."""

    def find_volume_labels(self, name: str) -> dict[str, str] | None:
        return self.volumes[name].labels if name in self.volumes else None

    async def label_volume(self, name: str, labels) -> None:
        self.volumes[name].labels.update(labels)

    async def remove_stray_volume(self, name: str) -> None:
        """Keep the volume, as if it had content."""

    def find(self, name: str) -> str | None:
        return name if name in self.containers else None

    async def create(self, container: TaskContainer, *_files) -> str:
        await self._disk.write()
        created = self.containers[container.name] = Container(container)
        for mount in container.request.HostConfig.Mounts or ():
            if mount.Source in created.volumes:
                labels = (mount.VolumeOptions and mount.VolumeOptions.Labels) or {}
                self.volumes.setdefault(mount.Source, Files(container.stack, labels={**labels}))
                self.volumes_changed.notify()
        return container.name

    async def find_write_conflict(self, container_id: str) -> WriteConflict | None:
        return self.writers.find_conflict(self._get(container_id).writer)

    def open_restart_channel(self, container_id: str) -> RestartChannel:
        channel = self._get(container_id).restart_channel = RestartChannel()
        return channel

    async def start(self, container_id: str) -> None:
        if self._get(container_id).is_running:
            return
        with self.writers.admit(self._get(container_id).writer):
            await self._pause(_MAX_START_S)
            await self._disk.write()
            container = self._get(container_id)
            self.writers.put(container.writer)
        request = container.spec.request
        container.is_running, container.is_healthy = True, not request.Healthcheck
        container.started_s = asyncio.get_running_loop().time()
        if lifetime_s := container.variables.get("EXITS_AFTER"):
            code = int(container.variables.get("EXIT_CODE", 1))
            self._kernel.call_later(float(lifetime_s), self.end, container, code)
        elif container.image.startswith(CRASHING) or self.read_secret(container).startswith(FATAL):
            self._kernel.call_later(_CRASH_S, self.end, container, 1)
        elif request.Cmd and request.Cmd[0] == "sleep":
            self._kernel.call_later(float(request.Cmd[1]), self.end, container, 0)
        if request.Healthcheck:
            self._kernel.call_later(_HEALTHY_S, self._pass_health_check, container)
        self._on_change(container)

    async def remount_socket(self, _container_id: str) -> None:
        pass

    def inspect(self, container_id: str) -> RunningContainer:
        container = self._get(container_id)
        return RunningContainer(
            4711 * container.is_running,
            volumes=tuple(container.volumes),
            has_exited=container.exit is not None and not container.is_running,
        )

    async def wait_healthy(self, container_id: str) -> bool:
        container = self._get(container_id)
        await self._changed.wait_for(lambda: container.is_healthy or not container.is_running)
        return True

    async def wait_unhealthy(self, _container_id: str) -> None:
        await asyncio.get_running_loop().create_future()

    async def wait_next_check(self, container_id: str) -> bool:
        await self._pause(_HEALTHY_S)
        return self._get(container_id).is_running

    async def signal(self, container_id: str, _signal: str) -> None:
        self._get(container_id)

    async def wait_exit(self, container_id: str) -> ExitStatus:
        container = self._get(container_id)
        await self._changed.wait_for(lambda: not container.is_running)
        return container.exit or ExitStatus(0)

    async def wait_drained(self, _container_id: str, grace_s: float) -> None:
        await asyncio.sleep(grace_s)

    async def stop(self, container_id: str) -> None:
        container = self._get(container_id)
        if container.is_running:
            container.was_stopped = True
            # The process has its signal, and ends even if the daemon dies now.
            self._kernel.call_later(
                _MAX_STOP_S * self._disk.random.random(), self.end, container, 143
            )
            await self.wait_exit(container_id)

    async def remove(self, container_id: str, **_options) -> None:
        if (container := self.containers.get(container_id)) is not None:
            container.was_stopped = True
            self.end(container, 137)
            await self._disk.read()  # a removal works on a full disk
            self.containers.pop(container_id, None)

    def _pass_health_check(self, container: Container) -> None:
        container.is_healthy = container.is_running
        self._changed.notify()

    async def _pause(self, max_s: float) -> None:
        await asyncio.sleep(max_s * self._disk.random.random())

    def _get(self, container_id: str) -> Container:
        if container_id not in self.containers:
            raise NoSuchContainer(container_id)
        return self.containers[container_id]
