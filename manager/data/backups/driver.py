"""The steps of a backup: copies of its volumes' files, dumps, or copies during a short stop."""

from __future__ import annotations

from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.data.backups.core.members import choose_source, find_source_volume
from manager.data.backups.core.plan import find_command_container
from manager.data.backups.core.records import record_failure, record_success
from manager.data.backups.core.shrinkage import describe_shrinkage
from manager.data.operations.driver import Cancelled, Driver, OperationRun
from manager.data.operations.steps import StepFailed
from manager.data.repositories.core.access import Repository, load_repository
from manager.data.repositories.core.records import get_writer_id
from manager.data.repositories.open import open_repository, wait_for_turn, warn_of_failed_check
from manager.orchestrator.claims.core.architectures import find_volume_architecture
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import GoodBackup
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.data_owners import get_scope_tag
from manager.state.queries.node_release import has_engine_0_5
from manager.state.queries.previews import get_preview_id
from manager.state.queries.volume_ids import find_backup_record
from manager.state.refs import get_cluster
from skep.api.types.data.volume_steps import (
    SNAPSHOT_LISTING,
    BackUpVolume,
    BackUpVolumes,
    ListSnapshots,
    Snapshot,
)
from skep.process.printable import sanitize_line
from skep.process.times import SECOND_NS, from_api_time, to_api_time

_MAX_WARNINGS: Final = 10


class BackupDriver(Driver):
    """Writes a snapshot of each volume of a set. They count only once all are written."""

    async def prepare(self, run: OperationRun) -> None:
        """Write the snapshots; if the tasks are to stop for them, only upload the data."""
        repository = await wait_for_turn(run, run.operation.repository)
        if choose_source(run.view(), run.operation) != run.operation:
            await run.update(choose_source)
        operation = run.operation
        node_id = operation.source_node_id
        repository = await open_repository(run, repository, node_id, may_create=True)
        await warn_of_failed_check(run, repository)
        stopped = _list_read_in_stop(operation)
        for volume in stopped:
            await run.report("uploading the data, while the tasks still run")
            step = _build_step(run, repository, volume, run.store.now_ns())
            await run.step(node_id, replace(step, IsWarmUp=True), Snapshot)
        await _write_snapshots(run, repository, [v for v in operation.volumes if v not in stopped])

    async def finish(self, run: OperationRun) -> None:
        """Write the snapshots for which the tasks have stopped."""
        if stopped := _list_read_in_stop(run.operation):
            repository = load_repository(run.view(), run.operation.repository)
            await _write_snapshots(run, repository, stopped)

    def describe_result(self, view: View, operation: VolumeOperation) -> str:
        """Name the snapshots."""
        return "; ".join(
            f"{'a dump of ' if result.is_dump else ''}{volume} is in snapshot "
            f"{result.snapshot_id[:8]} of {operation.repository}"
            for volume, parameters in operation.backups.items()
            if (result := parameters.result)
        )

    def on_end(self, tx: Transaction, operation: VolumeOperation) -> None:
        """Record a failure. A whole set counts even if the tasks fail to start again."""
        if operation.is_backed_up or operation.former_scope_id:
            return
        for volume in operation.volumes:
            record_failure(
                tx, volume, operation.owner, operation.message, is_cancelled=operation.is_cancelled
            )


def _list_read_in_stop(operation: VolumeOperation) -> list[str]:
    """Return the volumes that are read while the tasks are stopped. Commands need a task."""
    backups = operation.backups if operation.claim_ids else {}
    return [name for name, part in backups.items() if not (part.is_live and part.has_commands)]


async def _write_snapshots(run: OperationRun, repository: Repository, volumes: list[str]) -> None:
    operation, time_ns = run.operation, run.store.now_ns()
    volumes = [volume for volume in volumes if operation.backups[volume].result is None]
    is_joint = any(operation.backups[v].before or operation.backups[v].after for v in volumes)
    node = run.view().nodes.get(operation.source_node_id)
    if operation.other_backups and node is not None and not has_engine_0_5(node):
        is_joint = False
        await run.add_note(
            f"warning: {node.display_name} runs a release before 0.5.0, which runs hooks for each "
            "volume, and does not record that the snapshots are one set"
        )
    for batch in [volumes] if is_joint else [[volume] for volume in volumes]:
        snapshots = await _write_batch(run, repository, batch, time_ns)
        await run.update(
            partial(_record_snapshots, repository, dict(zip(batch, snapshots, strict=True)))
        )


async def _write_batch(
    run: OperationRun, repository: Repository, volumes: list[str], time_ns: int
) -> list[Snapshot]:
    """Write the snapshots that share a run of the hooks. If one is missing, all are repeated."""
    node_id = run.operation.source_node_id
    earlier = [await _find_earlier_snapshot(run, repository, volume) for volume in volumes]
    if all(earlier):
        return [*filter(None, earlier)]
    steps = [await _begin_snapshot(run, repository, volume, time_ns) for volume in volumes]
    if len(steps) == 1:
        return [await run.step(node_id, steps[0], Snapshot)]
    snapshots = await run.step(
        node_id, BackUpVolumes(OperationID=run.id, Steps=steps), list[Snapshot]
    )
    if [snapshot.Volume for snapshot in snapshots] != volumes:
        raise StepFailed("the node has reported the snapshots of other volumes")
    return snapshots


def _record_snapshots(
    repository: Repository,
    snapshots: dict[str, Snapshot],
    tx: Transaction,
    operation: VolumeOperation,
) -> VolumeOperation:
    """Store the results of volumes. The last one makes the set their last good backup."""
    if operation.former_scope_id:
        raise Cancelled
    notes = [*operation.notes]
    for volume, snapshot in snapshots.items():
        result = GoodBackup(
            time_ns=operation.backups[volume].time_ns,
            snapshot_id=snapshot.ID,
            repository=repository.secret,
            repository_id=repository.access.ID,
            size_bytes=snapshot.SizeBytes,
            file_count=snapshot.FileCount,
            entry_count=snapshot.EntryCount,
            is_dump=snapshot.IsDump,
            set_id=operation.id if operation.other_backups else "",
            set_volumes=tuple(operation.volumes if operation.other_backups else ()),
        )
        operation = _with_parameters(operation, volume, result=result)
        notes += map(sanitize_line, snapshot.Warnings[:_MAX_WARNINGS])
        notes += [f"the backup of {volume} is empty"] if result.is_empty else []
    for volume, parameters in operation.backups.items() if operation.is_backed_up else ():
        assert parameters.result is not None
        record = record_success(
            tx, volume, operation.owner, parameters.result, accepts_size=operation.accepts_size
        )
        notes += [f"warning: {describe_shrinkage(record)}"] if record.last_full else []
    return replace(operation, notes=notes)


async def _find_earlier_snapshot(
    run: OperationRun, repository: Repository, volume: str
) -> Snapshot | None:
    """Return the snapshot of an attempt whose result was lost, as with a change of the leader."""
    operation = run.operation
    if not (time_ns := operation.backups[volume].time_ns):
        return None
    step = ListSnapshots(Repository=repository.access, Volume=volume, MayBePartial=True)
    own = (get_writer_id(run.view()), operation.owner, time_ns // SECOND_NS)
    # An earlier operation may have written a snapshot in the same second.
    record = find_backup_record(run.view(), volume, operation.owner)
    known_id = record.last_good.snapshot_id if record and record.last_good else ""
    listing = await run.step(operation.source_node_id, step, SNAPSHOT_LISTING)
    for snapshot in reversed(listing if isinstance(listing, list) else listing.Snapshots):
        if (snapshot.WriterID, snapshot.Owner, from_api_time(snapshot.Time) // SECOND_NS) == own:
            return None if known_id == snapshot.ID else snapshot
    return None


async def _begin_snapshot(
    run: OperationRun, repository: Repository, volume: str, time_ns: int
) -> BackUpVolume:
    """Store the time of a volume's snapshot, and return the step that writes it."""
    operation, parameters = run.operation, run.operation.backups[volume]
    is_stopped = bool(operation.claim_ids) and not parameters.is_live
    step = replace(_build_step(run, repository, volume, time_ns), IsStopped=is_stopped)
    if not is_stopped and parameters.has_commands:
        if container_id := find_command_container(run.view(), operation, volume):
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
    await run.update(
        lambda _, o: replace(_with_parameters(o, volume, time_ns=time_ns), message=message)
    )
    return step


def _build_step(
    run: OperationRun, repository: Repository, volume: str, time_ns: int
) -> BackUpVolume:
    is_set = bool(run.operation.other_backups)
    return BackUpVolume(
        OperationID=run.id,
        Repository=repository.access,
        Volume=volume,
        MemberVolume=find_source_volume(run.view(), run.operation, volume),
        Owner=run.operation.owner,
        ScopeID=get_scope_tag(run.view(), run.operation.owner),
        PreviewID=get_preview_id(run.view(), run.operation.owner),
        ClusterID=get_cluster(run.view().clusters).id,
        WriterID=get_writer_id(run.view()),
        Architecture=find_volume_architecture(run.view(), volume, run.operation.owner, ()),
        Time=to_api_time(time_ns),
        Sequence=run.operation.sequence,
        SetID=run.id if is_set else "",
        SetVolumes=run.operation.volumes if is_set else [],
    )


def _with_parameters(operation: VolumeOperation, volume: str, **changes: object) -> VolumeOperation:
    backups = operation.backups
    first, *others = (backups | {volume: replace(backups[volume], **changes)}).values()
    return replace(operation, backup=first, other_backups=others)
