"""Tasks stored on a node, so that it can run them without its managers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from api.types.assignments import AssignedTask
from api.types.cluster_networks import ClusterNetwork
from api.types.tasks import TaskStatus


@dataclass(frozen=True, slots=True)
class TaskRecord:
    """A task, and its last observed status."""

    task: AssignedTask
    status: TaskStatus


@dataclass(frozen=True, slots=True)
class StoredRecords:
    """All stored records."""

    tasks: Mapping[str, TaskRecord] = field(default_factory=dict)
    networks: Mapping[str, ClusterNetwork] = field(default_factory=dict)


class TaskRecords(Protocol):
    """The task store. Completed writes survive a kill. Records never include secrets.

    All calls raise Internal.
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
        """Test the disk: write as much as a small task needs, and delete it again."""
        ...

    async def close(self) -> None:
        """Close the file, if it is open."""
        ...
