"""Interface to the node's task database, which lets tasks resume while managers are unreachable."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from msgspec import Struct

from skep.api.types.assignments import AssignedTask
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

    async def probe_disk(self) -> None:
        """Check that the disk is writable by writing and deleting a small file."""
        ...

    async def close(self) -> None:
        """Close the file, if it is open."""
        ...
