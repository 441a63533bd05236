"""Interface for launching and stopping the local manager process."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from skep.api.errors import SkepError


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerArguments:
    """The arguments with which a manager is started.

    `init` is the JSON input that creates a new cluster, and `join` lists managers of a cluster to
    join. If neither is set, the manager resumes from `state_dir`; with `force_new_cluster`, it
    resumes as the only manager.
    """

    state_dir: Path
    listen: str
    advertise: str
    init: bytes = b""
    join: tuple[str, ...] = ()
    force_new_cluster: bool = False


class ManagerReady(Struct, frozen=True):
    """The status line that a manager writes once its socket accepts requests."""

    node_id: str
    locked: bool


class ManagerFailed(SkepError):
    """The manager exited before it was ready; the message comes from the manager."""

    def __init__(self, message: str, http: int = 500) -> None:
        super().__init__(message)
        self.http = http  # type: ignore[misc] # the manager reports the status per instance


class ManagerExit(Struct, frozen=True):
    """A manager's exit code, negative for a signal, and its last error message, if any."""

    code: int
    reason: str = ""


class ManagerProcess(Protocol):
    """A started manager."""

    async def wait_ready(self) -> ManagerReady:
        """Wait until the manager accepts requests. Errors: ManagerFailed if it exits first."""
        ...

    def follow_auto_unlock(self) -> AsyncIterator[str]:
        """Yield why a locked manager fails to unlock itself, and "" once it is unlocked.

        Yields nothing if automatic unlocking is off, and ends if the manager exits.
        """
        ...

    async def wait_exit(self) -> ManagerExit:
        """Wait until the manager exits, and return its status."""
        ...

    async def stop(self) -> None:
        """Terminate the manager, kill it after a grace period, and wait until it exits."""
        ...


class ManagerLauncher(Protocol):
    """Starts managers, all with the same socket."""

    async def launch(self, arguments: ManagerArguments) -> ManagerProcess:
        """Start a manager. Errors: ManagerFailed if the process cannot be created."""
        ...
