"""The steps of a volume's backup: a copy of its files, a dump, or a copy during a short stop."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.data.backups.core.plan import find_command_container
from manager.data.backups.core.records import record_failure, record_success
from manager.data.operations.driver import Driver, OperationRun
from manager.data.repositories.core.access import Repository, load_repository
from manager.data.repositories.core.records import get_writer_id
from manager.data.repositories.open import open_repository, wait_for_turn
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import GoodBackup, backup_record_id
from manager.state.objects.volume_operation import BackupParameters, VolumeOperation
from manager.state.refs import get_cluster
from skep.api.types.volume_steps import BackUpVolume, ListSnapshots, Snapshot
from skep.process.printable import sanitize_line
from skep.process.times import SECOND_NS, from_api_time, to_api_time

_MAX_WARNINGS: Final = 10


class BackupDriver(Driver):
    """Writes one snapshot of an operation's volume."""

    async def prepare(self, run: OperationRun) -> None:
        """Write the snapshot; if the tasks are to stop for it, only upload the data."""
        operation = run.operation
        repository = await wait_for_turn(run, operation.repository)
        node_id = operation.source_node_id
        repository = await open_repository(run, repository, node_id, may_create=True)
        if not operation.claim_ids:
            await _write_snapshot(run, repository)
            return
        await run.report("uploading the data, while the tasks still run")
        step = _build_step(run, repository, run.store.now_ns())
        await run.step(node_id, replace(step, IsWarmUp=True), Snapshot)

    async def finish(self, run: OperationRun) -> None:
        """Write the snapshot of a volume whose tasks have stopped."""
        if run.operation.claim_ids:
            await _write_snapshot(run, load_repository(run.view(), run.operation.repository))

    def describe_result(self, view: View, operation: VolumeOperation) -> str:
        """Name the snapshot."""
        result = _get_parameters(operation).result
        assert result is not None
        subject = f"a dump of {operation.volumes[0]}" if result.is_dump else operation.volumes[0]
        return f"{subject} is in snapshot {result.snapshot_id[:8]} of {operation.repository}"

    def on_end(self, tx: Transaction, operation: VolumeOperation) -> None:
        """Record a failure. A snapshot counts even if the tasks fail to start again."""
        if _get_parameters(operation).result is None:
            record_failure(
                tx,
                operation.volumes[0],
                operation.owner,
                operation.message,
                is_cancelled=operation.is_cancelled,
            )


async def _write_snapshot(run: OperationRun, repository: Repository) -> None:
    if _get_parameters(run.operation).result is not None:
        return
    snapshot = await _find_earlier_snapshot(run, repository) or await _back_up(run, repository)
    parameters = _get_parameters(run.operation)
    result = GoodBackup(
        time_ns=parameters.time_ns,
        snapshot_id=snapshot.ID,
        repository=repository.secret,
        repository_id=repository.access.ID,
        size_bytes=snapshot.SizeBytes,
        file_count=snapshot.FileCount,
        entry_count=snapshot.EntryCount,
        is_dump=snapshot.IsDump,
    )

    def change(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        record_success(tx, operation.volumes[0], operation.owner, result)
        notes = [*operation.notes, *map(sanitize_line, snapshot.Warnings[:_MAX_WARNINGS])]
        notes += [f"the backup of {operation.volumes[0]} is empty"] if result.is_empty else []
        return replace(operation, backup=replace(parameters, result=result), notes=notes)

    await run.update(change)


async def _find_earlier_snapshot(run: OperationRun, repository: Repository) -> Snapshot | None:
    """Return the snapshot of an attempt whose result was lost, as with a change of the leader."""
    operation = run.operation
    if not (time_ns := _get_parameters(operation).time_ns):
        return None
    step = ListSnapshots(Repository=repository.access, Volume=operation.volumes[0])
    own = (get_writer_id(run.view()), operation.owner, time_ns // SECOND_NS)
    # An earlier operation may have written a snapshot in the same second.
    record = run.view().volume_backups.get(backup_record_id(operation.volumes[0]))
    known_id = record.last_good.snapshot_id if record and record.last_good else ""
    for snapshot in reversed(await run.step(operation.source_node_id, step, list[Snapshot])):
        if (snapshot.WriterID, snapshot.Owner, from_api_time(snapshot.Time) // SECOND_NS) == own:
            return None if known_id == snapshot.ID else snapshot
    return None


async def _back_up(run: OperationRun, repository: Repository) -> Snapshot:
    operation, time_ns = run.operation, run.store.now_ns()
    parameters = replace(_get_parameters(operation), time_ns=time_ns)
    step = replace(_build_step(run, repository, time_ns), IsStopped=bool(operation.claim_ids))
    if not step.IsStopped and (parameters.dump or parameters.before or parameters.after):
        if container_id := find_command_container(run.view(), operation):
            step = replace(
                step,
                ContainerID=container_id,
                Dump=parameters.dump,
                Before=parameters.before,
                After=parameters.after,
            )
        else:
            step = replace(step, IsStopped=True)
            await run.add_note(
                f"{parameters.service_name} is not running, so its files were copied without its "
                "commands"
            )
    message = "backing up a dump" if step.Dump else "backing up the files"
    await run.update(lambda _, stored: replace(stored, backup=parameters, message=message))
    return await run.step(operation.source_node_id, step, Snapshot)


def _build_step(run: OperationRun, repository: Repository, time_ns: int) -> BackUpVolume:
    return BackUpVolume(
        OperationID=run.id,
        Repository=repository.access,
        Volume=run.operation.volumes[0],
        Owner=run.operation.owner,
        ClusterID=get_cluster(run.view().clusters).id,
        WriterID=get_writer_id(run.view()),
        Time=to_api_time(time_ns),
    )


def _get_parameters(operation: VolumeOperation) -> BackupParameters:
    assert operation.backup is not None
    return operation.backup
