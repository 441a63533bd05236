"""Persist the node's assigned tasks and their networks in SQLite (tasks.db)."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path

import msgspec

from agent.executor.task_storage import StoredRecords, TaskRecord
from engine.adapters.database import DatabaseRecords, open_records
from engine.ports.records import RecordChange
from skep.api.errors import Internal
from skep.api.types.assignments import AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.tasks import TaskStatus

_PROBE_BYTES = 1 << 20


class _Row(msgspec.Struct):
    task: AssignedTask
    status: TaskStatus


class TaskDatabase:
    """Implements `TaskRecordStore`. The file is created on first use."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._database: DatabaseRecords | None = None

    async def load(self) -> StoredRecords:
        """Return all records."""
        database = await self._open()
        task_rows = await database.load("task")
        network_rows = await database.load("cluster network")
        try:
            tasks = {id_: msgspec.json.decode(raw, type=_Row) for id_, raw in task_rows.items()}
            return StoredRecords(
                tasks={id_: TaskRecord(row.task, row.status) for id_, row in tasks.items()},
                networks={
                    id_: msgspec.json.decode(raw, type=ClusterNetwork)
                    for id_, raw in network_rows.items()
                },
            )
        except msgspec.MsgspecError as error:
            raise Internal(
                f"{self._path} has content that this version cannot read: {error}"
            ) from error

    async def put(
        self, tasks: Sequence[TaskRecord], networks: Sequence[ClusterNetwork] = ()
    ) -> None:
        """Insert or replace the records of tasks and networks."""
        database, encode = await self._open(), msgspec.json.encode
        changes = [RecordChange("task", r.task.ID, encode(_Row(r.task, r.status))) for r in tasks]
        changes += [RecordChange("cluster network", n.ID, encode(n)) for n in networks]
        await database.apply(changes)

    async def remove(self, task_ids: Sequence[str], network_ids: Sequence[str] = ()) -> None:
        """Delete the records of tasks and networks."""
        database = await self._open()
        changes = [RecordChange("task", task_id, None) for task_id in task_ids]
        changes += [RecordChange("cluster network", network_id, None) for network_id in network_ids]
        await database.apply(changes)

    async def probe_disk(self) -> None:
        """Check that the disk is writable by writing, syncing and deleting a 1 MiB file."""
        await asyncio.to_thread(self._probe_disk)

    async def close(self) -> None:
        """Close the file, if it is open."""
        if self._database is not None:
            database, self._database = self._database, None
            await database.close()

    def _probe_disk(self) -> None:
        probe = self._path.with_suffix(".trial")
        try:
            try:
                with probe.open("wb") as file:
                    file.write(bytes(_PROBE_BYTES))
                    file.flush()
                    os.fsync(file.fileno())
            finally:
                probe.unlink(missing_ok=True)
        except OSError as error:
            raise Internal(f"cannot write to {self._path.parent}: {error.strerror}") from error

    async def _open(self) -> DatabaseRecords:
        if self._database is None:
            self._database = await open_records(self._path)
        return self._database
