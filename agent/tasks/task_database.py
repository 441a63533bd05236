"""Persist the node's assigned tasks and their networks in SQLite (tasks.db)."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import msgspec

from agent.executor.task_storage import StoredRecords, TaskRecord
from engine.adapters.database import DatabaseRecords, DatabaseTexts, open_records
from engine.ports.records import RecordChange
from skep.api.errors import Internal, NoSpaceLeft
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.tasks import TaskStatus
from skep.process.disk_probe import NO_SPACE_ERRNOS, PROCESS_ERRNOS, DiskProbe

_TEXTS = DatabaseTexts(
    name="the node's task database",
    recovery="restart the daemon. The managers then send the node's tasks again; its images, "
    "volumes and containers stay",
)


class _Row(msgspec.Struct):
    task: AssignedTask
    status: TaskStatus


class TaskDatabase:
    """Implements `TaskRecordStore`. The file is created on first use.

    data_directories:  more directories to probe, which may be on other disks than the file.
    """

    def __init__(self, path: Path, data_directories: Sequence[Path] = ()) -> None:
        self._probe = DiskProbe([*data_directories, path.parent])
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

    @property
    def probed_directory(self) -> str:
        """The directory of the current or last probe."""
        return str(self._probe.directory)

    async def probe_disk(self, *, needs_space: bool) -> None:
        """Make a synced write to each of the node's disks."""
        try:
            await self._probe.write(needs_space=needs_space)
        except OSError as error:
            if error.errno in PROCESS_ERRNOS:
                raise
            if error.errno in NO_SPACE_ERRNOS:
                raise NoSpaceLeft(f"cannot write to {self.probed_directory}") from error
            raise Internal(str(error.strerror)) from error

    async def close(self) -> None:
        """Close the file, if it is open."""
        await self._probe.close()
        if self._database is not None:
            database, self._database = self._database, None
            await database.close()

    async def _open(self) -> DatabaseRecords:
        if self._database is None:
            self._database = await open_records(self._path, texts=_TEXTS)
        return self._database
