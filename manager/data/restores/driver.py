"""The steps of a restore: fetch into staging volumes, load dumps, and install the volumes."""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from manager.data.operations.cleanups import describe_kept_copy
from manager.data.operations.core.machine import build_kept_name
from manager.data.operations.driver import Driver, OperationRun
from manager.data.repositories.open import wait_for_turn
from manager.data.restores.core.progress import (
    check_source_lost,
    get_restore,
    settle_claims,
    update_volume,
)
from manager.data.restores.core.snapshots import SHORT_ID_LENGTH
from manager.data.restores.load import load_dump
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.volume_operation import Cleanup, VolumeOperation
from manager.state.queries.node_status import get_node_name
from skep.api.types.volume_steps import (
    CheckInstall,
    FetchSnapshot,
    InstallVolume,
    KeptCopy,
    StepDone,
    VolumeDefinition,
    build_staging_name,
)


class RestoreDriver(Driver):
    """Replaces or creates the volumes of an operation on its target node.

    The nth volume is prepared in the nth staging volume. Those of the dumps follow.
    """

    async def prepare(self, run: OperationRun) -> None:
        """Fill the staging volumes that an earlier leader has not filled."""
        for index, volume in enumerate(get_restore(run.operation).volumes):
            check_source_lost(run.view(), run.operation)
            if volume.snapshot is not None and not volume.is_staged:
                await _stage(run, index)
                await run.update(partial(update_volume, index=index, is_staged=True))
        await _check_installs(run, is_final=False)
        check_source_lost(run.view(), run.operation)

    async def finish(self, run: OperationRun) -> None:
        """Give the staging volumes their names."""
        if not get_restore(run.operation).is_installing:
            await _check_installs(run, is_final=True)
            await run.update(_begin_install)
        operation = run.operation
        target_id = operation.target_node_id
        for index, volume in enumerate(get_restore(operation).volumes):
            step = InstallVolume(
                Source=volume.copy or build_staging_name(run.id, index),
                Volume=VolumeDefinition(Name=volume.name, Owner=volume.owner, Labels=volume.labels),
                Sequence=operation.sequence,
                KeptName=build_kept_name(operation, volume.name, target_id),
            )
            if kept_name := (await run.step(target_id, step, KeptCopy)).Name:
                node_name = get_node_name(run.view(), target_id)
                await run.add_note(describe_kept_copy(node_name, volume.name, kept_name))

    def on_switch(self, tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        """Bind the claims to the restored volumes, unless the lost node has come back."""
        check_source_lost(tx, operation)
        return settle_claims(tx, operation)

    def describe_result(self, view: View, operation: VolumeOperation) -> str:
        """Name the volumes and their home."""
        node_name = get_node_name(view, operation.target_node_id)
        if not operation.volumes:
            return f"the services are now on {node_name}, without their data"
        verb = "is" if len(operation.volumes) == 1 else "are"
        return f"{', '.join(operation.volumes)} {verb} restored on {node_name}"

    def on_end(self, tx: Transaction, operation: VolumeOperation) -> None:
        """Remove the claims of a restore that has failed before it could replace any data."""
        for claim_id in () if operation.is_irreversible else get_restore(operation).new_claim_ids:
            if claim_id in tx.claims:
                tx.claims.remove(claim_id)


async def _stage(run: OperationRun, index: int) -> None:
    volumes = get_restore(run.operation).volumes
    volume, dump_index = volumes[index], len(volumes) + index
    if volume.load is None:
        await _fetch(run, index, index, volume.owner)
        return
    # The task may mount only the volumes of its own scope.
    owner = get_owner(run.view().services.get(volume.load.service_id))
    if not volume.load.task_id:
        await _fetch(run, index, dump_index, owner)
    await load_dump(run, index, dump_index, owner)


async def _fetch(run: OperationRun, index: int, staging_index: int, owner: str) -> None:
    volume = get_restore(run.operation).volumes[index]
    assert volume.snapshot is not None
    repository = await wait_for_turn(run, volume.repository)
    await run.report(f"fetching the snapshot {volume.snapshot.ID[:SHORT_ID_LENGTH]}")
    step = FetchSnapshot(
        OperationID=run.id,
        Index=staging_index,
        Owner=owner,
        Repository=repository.access,
        Snapshot=volume.snapshot,
    )
    for warning in (await run.step(run.operation.target_node_id, step, StepDone)).Warnings:
        await run.add_note(f"{volume.name}: {warning}")


async def _check_installs(run: OperationRun, *, is_final: bool) -> None:
    """Ask the node about all that could fail an install, while a failure still changes nothing."""
    for index, volume in enumerate(get_restore(run.operation).volumes):
        step = CheckInstall(
            OperationID=run.id,
            Source=volume.copy or build_staging_name(run.id, index),
            Name=volume.name,
            MayReplace=volume.may_replace,
            IsFinal=is_final,
        )
        await run.step(run.operation.target_node_id, step, StepDone)


def _begin_install(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """Record that volumes may be installed. While the old home is elsewhere, that can be undone."""
    check_source_lost(tx, operation)
    target_id, restore = operation.target_node_id, get_restore(operation)
    operation = replace(operation, restore=replace(restore, is_installing=True))
    if operation.source_node_id in ("", target_id):
        return replace(operation, is_irreversible=True)
    retirements = [Cleanup(node_id=target_id, volume=name) for name in operation.volumes]
    return replace(operation, cleanups=[*operation.cleanups, *retirements])
