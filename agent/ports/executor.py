"""Runs the containers of tasks on the engine."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Protocol

from agent.core.task_files import PlacedFile
from agent.core.task_to_container import TaskContainer
from api.types.cluster_networks import PortConfig


@dataclass(frozen=True, slots=True)
class ExitStatus:
    """A container's exit code; `error` is the engine's own message, usually ""."""

    code: int
    error: str = ""


@dataclass(frozen=True, slots=True)
class RunningContainer:
    """A container's process and its ports on the host."""

    pid: int
    ports: tuple[PortConfig, ...] = ()


class Executor(Protocol):
    """Runs one container per task. All calls raise SkepError; NoSuchContainer if it was removed."""

    async def ensure_image(self, reference: str, auth: str) -> None:
        """Pull the image if it is missing; `auth` has the form of X-Registry-Auth."""
        ...

    def find(self, name: str) -> str | None:
        """Return the id of the container with this name; None if there is none."""
        ...

    async def create(self, container: TaskContainer, files: Sequence[PlacedFile]) -> str:
        """Create the container with these files; return its id."""
        ...

    async def start(self, container_id: str) -> None:
        """Start the container unless it runs."""
        ...

    def inspect(self, container_id: str) -> RunningContainer:
        """Return the container's pid, 0 unless it runs, and its published ports."""
        ...

    async def wait_healthy(self, container_id: str) -> bool:
        """Wait for the result of the health check; return False if the container is unhealthy.

        Returns True immediately without a health check, and if the container exits before a result.
        """
        ...

    async def wait_listening(
        self, container_id: str, ports: Collection[int], timeout_s: float
    ) -> None:
        """Wait until the container listens on these TCP ports, exits, or the timeout expires.

        Without ports, wait for any that it exposes. Returns immediately if it has a health check.
        """
        ...

    async def wait_unhealthy(self, container_id: str) -> None:
        """Wait until the container becomes unhealthy, possibly for ever."""
        ...

    async def wait_exit(self, container_id: str) -> ExitStatus:
        """Wait until the container exits, and return its status."""
        ...

    async def wait_drained(self, container_id: str) -> None:
        """Wait briefly until pending connections are accepted and short requests are done.

        For a container that receives no new connections, before it is stopped. Does nothing if it
        has exited.
        """
        ...

    async def stop(self, container_id: str) -> None:
        """Stop the container, and kill it after its own grace period."""
        ...

    async def remove(self, container_id: str) -> None:
        """Remove the container and its anonymous volumes, running or not, if it exists."""
        ...
