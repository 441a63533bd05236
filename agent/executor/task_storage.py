"""Interfaces to the storage of tasks: the node's task database, and the files that tasks mount."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from msgspec import Struct

from agent.executor.core.task_files import TaskFile, TaskFileMount
from skep.api.access.principal import Principal
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.tasks import TaskStatus


class TaskRecord(Struct, frozen=True):
    """A task, and its last observed status."""

    task: AssignedTask
    status: TaskStatus


@dataclass(frozen=True, slots=True)
class StoredRecords:
    """All stored records."""

    tasks: Mapping[str, TaskRecord] = field(default_factory=dict)
    networks: Mapping[str, ClusterNetwork] = field(default_factory=dict)


class TaskRecordStore(Protocol):
    """The task store. Completed writes survive a process crash. Records never include secrets.

    All calls raise Internal on failure.
    """

    async def load(self) -> StoredRecords:
        """Return all records."""
        ...

    async def put(
        self, tasks: Sequence[TaskRecord], networks: Sequence[ClusterNetwork] = ()
    ) -> None:
        """Store these records, replacing older versions."""
        ...

    async def remove(self, task_ids: Sequence[str], network_ids: Sequence[str] = ()) -> None:
        """Delete these records."""
        ...

    @property
    def probed_directory(self) -> str:
        """The directory of the current or last probe."""
        ...

    async def probe_disk(self, *, needs_space: bool) -> None:
        """Make a synced write to each of the node's disks.

        Errors:  NoSpaceLeft, with `needs_space` or if a disk looks full; OSError if the probe could
                 not run.
        """
        ...

    async def close(self) -> None:
        """Close the database, if it is open."""
        ...


class TaskFiles(Protocol):
    """Stores the secret and config files of each task in memory."""

    async def write(
        self, task_id: str, files: Sequence[TaskFile], *, is_switchable: bool = False
    ) -> list[TaskFileMount]:
        """Write a task's files, replacing existing ones; return their mounts. Errors: Internal.

        If `is_switchable` is set, `switch` can replace the files while the task is running.
        """
        ...

    def locate(
        self, task_id: str, files: Sequence[TaskFile], *, is_switchable: bool = False
    ) -> dict[str, str]:
        """Map the target of each file to the host path at which `write` stores it."""
        ...

    async def switch(self, task_id: str, files: Sequence[TaskFile]) -> None:
        """Atomically replace the files that were written with `is_switchable`. Errors: Internal.

        This starts a new *generation* of the files, unless their content is unchanged.
        """
        ...

    async def remove_previous(self, task_id: str) -> None:
        """Delete the generation that the last switch has replaced. Errors: Internal."""
        ...

    async def find_pending_generation(self, task_id: str) -> int | None:
        """Return the generation that the task has yet to be notified of, if any.

        Errors:  Internal.
        """
        ...

    async def mark_notified(self, task_id: str, generation: int) -> None:
        """Record that a task was notified of a generation. Errors: Internal."""
        ...

    async def remove(self, task_id: str) -> None:
        """Delete a task's files, if there are any."""
        ...

    async def exists(self, task_id: str) -> bool:
        """Return whether a task has files."""
        ...

    async def list_task_ids(self) -> set[str]:
        """Return the ids of the tasks that have files."""
        ...


class CredentialFiles(Protocol):
    """In-memory files that survive a daemon restart. All calls raise Internal on failure.

    An entry is a top-level file or directory, so a path has the form `ENTRY` or `ENTRY/NAME`.
    Only root can read an entry, unless a container mounts it.
    """

    async def write(self, path: str, content: bytes) -> None:
        """Replace a file atomically."""
        ...

    async def read(self, path: str) -> bytes | None:
        """Return a file's content; None if it does not exist."""
        ...

    async def remove(self, entry: str) -> None:
        """Delete a file or directory, if it exists."""
        ...

    async def list_entries(self) -> list[str]:
        """Return the names of all entries."""
        ...

    def locate(self, entry: str) -> str:
        """Return an entry's path on the host."""
        ...


class TaskSockets(Protocol):
    """Serves the daemon's API on one Unix socket for each task whose service requests one."""

    async def open(self, task_id: str, principal: Principal) -> str:
        """Serve a task's socket, if not already served; return its path. Errors: Internal."""
        ...

    async def close(self, task_id: str) -> None:
        """Close a task's socket and its connections, and delete the file, if it exists."""
        ...

    async def close_all(self) -> None:
        """Close all sockets, and delete stale socket files from previous daemon runs."""
        ...
