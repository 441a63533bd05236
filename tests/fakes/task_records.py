"""A fake task store, in memory."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from agent.executor.task_storage import StoredRecords, TaskRecord
from skep.api.errors import SkepError
from skep.api.types.cluster_networks import ClusterNetwork


class FakeTaskRecords:
    """Implements `TaskRecordStore`. Writes wait for `may_write`, and raise `error` if set."""

    probed_directory = "/data"

    def __init__(self) -> None:
        self.tasks: dict[str, TaskRecord] = {}
        self.networks: dict[str, ClusterNetwork] = {}
        self.error: SkepError | None = None
        self.may_write = asyncio.Event()
        self.may_write.set()

    async def load(self) -> StoredRecords:
        """Return all records."""
        return StoredRecords(dict(self.tasks), dict(self.networks))

    async def put(
        self, tasks: Sequence[TaskRecord], networks: Sequence[ClusterNetwork] = ()
    ) -> None:
        """Store these records."""
        await self.may_write.wait()
        if self.error is not None:
            raise self.error
        self.tasks.update({record.task.ID: record for record in tasks})
        self.networks.update({network.ID: network for network in networks})

    async def remove(self, task_ids: Sequence[str], network_ids: Sequence[str] = ()) -> None:
        """Delete these records."""
        for task_id in task_ids:
            self.tasks.pop(task_id, None)
        for network_id in network_ids:
            self.networks.pop(network_id, None)

    async def probe_disk(self, *, needs_space: bool) -> None:
        """Fail as a write would."""
        if self.error is not None:
            raise self.error

    async def close(self) -> None:
        """Do nothing: there is no file."""
