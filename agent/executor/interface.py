"""Interfaces through which the agent runs the containers of tasks, and reads their logs."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection, Mapping, Sequence
from typing import Final, Protocol

from msgspec import Struct

from agent.executor.core.task_files import TaskFileMount
from agent.executor.core.task_to_container import TaskContainer
from engine.containers.task_restart import RestartChannel
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.monitoring.kept_logs import KeptLogSelector
from skep.api.types.monitoring.logs import LogOptions, LogPosition
from skep.api.writers import WriteConflict


class ExitStatus(Struct, frozen=True):
    """A container's exit code, and the engine's error message, if any.

    was_interrupted:  the container exited with 0 in response to a command such as `docker stop`.
    """

    code: int
    error: str = ""
    was_interrupted: bool = False


class RunningContainer(Struct, frozen=True):
    """A container's pid, the ports that it publishes on the host, and its volumes.

    has_exited:  it has run, and has no process now.
    image:       the settings of its image, unless that was removed.
    """

    pid: int
    ports: tuple[PortConfig, ...] = ()
    volumes: tuple[str, ...] = ()
    has_exited: bool = False
    image: ImageSettings | None = None


class Executor(Protocol):
    """Runs one container per task. Any method may raise a SkepError, such as NoSuchContainer."""

    async def ensure_image(
        self,
        reference: str,
        auth: str,
        owner: str = "",
        confinement: Confinement = Confinement.NONE,
        set_notice: Callable[[str], None] = ...,
    ) -> None:
        """Pull the image if it is missing or outdated. `auth` is an X-Registry-Auth value.

        owner:       the stack on whose behalf the image is looked up and pulled.
        set_notice:  called with the reason when the pull stalls, and with "" afterwards.
        """
        ...

    def list_image_volumes(self, reference: str, owner: str, confinement: Confinement) -> list[str]:
        """Return the volume paths that an image declares. Call `ensure_image` first."""
        ...

    async def has_path(self, path: str) -> bool:
        """Return whether the source of a bind mount exists on the node."""
        ...

    async def has_volume(self, name: str) -> bool:
        """Return whether the node, or one of its plugins, has this volume."""
        ...

    async def recreate_volume_directory(self, name: str) -> None:
        """Give a volume whose directory was lost an empty one."""
        ...

    def find_volume_labels(self, name: str) -> Mapping[str, str] | None:
        """Return the labels of a volume; None if the node has no record of it."""
        ...

    async def label_volume(self, name: str, labels: Mapping[str, str]) -> None:
        """Add labels to an existing volume."""
        ...

    async def remove_stray_volume(self, name: str) -> None:
        """Delete a volume if it has no claim's label, no container and no content."""
        ...

    def find(self, name: str) -> str | None:
        """Return the id of the container with this name; None if there is none."""
        ...

    async def create(
        self,
        container: TaskContainer,
        files: Sequence[TaskFileMount],
        secret_env: Mapping[str, str] | None = None,
        secret_env_files: Mapping[str, str] | None = None,
        secret_files: Sequence[str] = (),
    ) -> str:
        """Create the container with these files; return its id.

        secret_env: maps each secret variable to the host file that holds its value.
        secret_env_files: maps each variable from an env-file secret to that file on the host.
        secret_files: the host files of all secrets.
        """
        ...

    async def find_write_conflict(self, container_id: str) -> WriteConflict | None:
        """Return the conflict with another writer that keeps the container from starting."""
        ...

    def open_restart_channel(self, container_id: str) -> RestartChannel:
        """Receive the next `docker restart` of the container, if its data is guarded."""
        ...

    async def start(self, container_id: str) -> None:
        """Start the container; do nothing if it is already running."""
        ...

    async def remount_socket(self, container_id: str) -> None:
        """Remount a recreated restricted API socket in a running container."""
        ...

    def inspect(self, container_id: str) -> RunningContainer:
        """Return the container's pid (0 if it is not running) and its published ports."""
        ...

    async def wait_healthy(self, container_id: str) -> bool:
        """Wait for the result of the health check; return False if the container is unhealthy.

        Returns True immediately if the container has no health check. Also returns True if the
        container exits before there is a result.
        """
        ...

    async def wait_unhealthy(self, container_id: str) -> None:
        """Wait until the container becomes unhealthy, which may never happen."""
        ...

    async def wait_next_check(self, container_id: str) -> bool:
        """Wait until a health check that started after this call has passed.

        Returns False if the container exits first. Returns immediately if it has no health check.
        """
        ...

    async def signal(self, container_id: str, signal: str) -> None:
        """Send a signal, by name or number, to the container's main process, if it is running."""
        ...

    async def wait_exit(self, container_id: str) -> ExitStatus:
        """Wait until the container exits, and return its status."""
        ...

    async def wait_drained(self, container_id: str, grace_s: float) -> None:
        """Wait briefly until pending connections are accepted and short requests are done.

        Call it after the container was removed from load balancing, and before stopping it.
        New connections may arrive for another `grace_s`.
        """
        ...

    async def stop(self, container_id: str) -> None:
        """Stop the container, and kill it if it is still running after its grace period."""
        ...

    async def remove(self, container_id: str, *, keeps_volumes: bool = False) -> None:
        """Force-remove the container, if it exists, and by default its anonymous volumes."""
        ...


class ContainerLogChunk(Struct, frozen=True):
    """A chunk of a log, and the position after it, if that is known."""

    data: bytes
    position: LogPosition | None = None


END_OF_BACKLOG: Final = ContainerLogChunk(b"")
"""Marks the end of the entries written before the request, when following a log."""


class TaskLogReader(Protocol):
    """Reads logs by container id."""

    def read(
        self, container_id: str, options: LogOptions, context: str
    ) -> AsyncIterator[ContainerLogChunk]:
        """Yield whole multiplexed frames, or raw text for a TTY container, until the log ends.

        A followed log includes END_OF_BACKLOG, and ends when the container exits. `context` is
        `key=value,...`, and prefixes each line if details are requested.

        Errors:  NoSuchContainer; LogsUnreadable if the log driver stores nothing locally.
        """
        ...

    def read_kept(
        self, selector: KeptLogSelector, options: LogOptions, skipped_task_ids: Collection[str]
    ) -> AsyncGenerator[ContainerLogChunk, None]:
        """Yield the selected tasks' logs as one log, in frames with timestamps and details.

        This covers kept logs and containers alike, and never follows. Errors: Internal.
        """
        ...
