"""The database for a node's tasks."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path

import msgspec

from agent.ports.task_records import Kept, TaskRecord
from api.errors import Internal
from api.types.assignments import AssignedTask
from api.types.cluster_networks import ClusterNetwork
from api.types.tasks import TaskStatus
from engine.adapters.database import DatabaseRecords, open_records
from engine.ports.records import RecordChange

_TRIAL_BYTES = 1 << 20


class _Row(msgspec.Struct):
    task: AssignedTask
    status: TaskStatus


class TaskDatabase:
    """Fulfils `TaskRecords`. The file is created on first use."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._opened: DatabaseRecords | None = None

    async def load(self) -> Kept:
        """Return all records."""
        records = await self._records()
        rows = await records.load("task")
        networks = await records.load("cluster network")
        try:
            tasks = {id_: msgspec.json.decode(raw, type=_Row) for id_, raw in rows.items()}
            return Kept(
                tasks={id_: TaskRecord(row.task, row.status) for id_, row in tasks.items()},
                networks={
                    id_: msgspec.json.decode(raw, type=ClusterNetwork)
                    for id_, raw in networks.items()
                },
            )
        except msgspec.MsgspecError as error:
            raise Internal(
                f"{self._path} has content that this version cannot read: {error}"
            ) from error

    async def put(
        self, tasks: Sequence[TaskRecord], networks: Sequence[ClusterNetwork] = ()
    ) -> None:
        """Store these records."""
        await (await self._records()).apply(
            [
                *(
                    RecordChange(
                        "task", each.task.ID, msgspec.json.encode(_Row(each.task, each.status))
                    )
                    for each in tasks
                ),
                *(
                    RecordChange("cluster network", each.ID, msgspec.json.encode(each))
                    for each in networks
                ),
            ]
        )

    async def remove(self, task_ids: Sequence[str], network_ids: Sequence[str] = ()) -> None:
        """Delete these records."""
        await (await self._records()).apply(
            [
                *(RecordChange("task", each, None) for each in task_ids),
                *(RecordChange("cluster network", each, None) for each in network_ids),
            ]
        )

    async def try_disk(self) -> None:
        """Test the disk: write as much as a small task needs, and delete it again."""
        await asyncio.to_thread(self._try_disk)

    async def close(self) -> None:
        """Close the file, if it is open."""
        if self._opened is not None:
            opened, self._opened = self._opened, None
            await opened.close()

    def _try_disk(self) -> None:
        trial = self._path.with_suffix(".trial")
        try:
            try:
                with trial.open("wb") as file:
                    file.write(bytes(_TRIAL_BYTES))
                    file.flush()
                    os.fsync(file.fileno())
            finally:
                trial.unlink(missing_ok=True)
        except OSError as error:
            raise Internal(f"cannot write to {self._path.parent}: {error.strerror}") from error

    async def _records(self) -> DatabaseRecords:
        if self._opened is None:
            self._opened = await open_records(self._path)
        return self._opened
