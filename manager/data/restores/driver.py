"""The steps of a restore: fetch into staging volumes, load dumps, and install the volumes."""

from __future__ import annotations

from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from manager.data.operations.cleanups import describe_kept_copy
from manager.data.operations.core.machine import build_kept_name
from manager.data.operations.driver import Driver, OperationRun
from manager.data.operations.steps import StepFailed
from manager.data.restores.core.points import record_points
from manager.data.restores.core.progress import (
    check_source,
    get_restore,
    settle_claims,
)
from manager.data.restores.core.rollback import (
    block_rollback,
    may_be_mixed,
    record_fallback,
    roll_back,
    settle_failed_start,
    settle_rollback,
)
from manager.data.restores.stage import stage_volumes
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import Cleanup, VolumeOperation
from manager.state.queries.node_status import get_node_name
from skep.api.errors import Unavailable
from skep.api.types.volume_steps import (
    CheckInstall,
    DiscardStaging,
    InstallVolume,
    KeptCopy,
    RetireVolume,
    StepDone,
    VolumeDefinition,
    build_staging_name,
)


class RestoreDriver(Driver):
    """Replaces or creates the volumes of an operation on its target node."""

    async def prepare(self, run: OperationRun) -> None:
        """Fill the staging volumes, and check that the node can install them."""
        await stage_volumes(run)
        await _retire_old_data(run)
        await _check_installs(run, is_final=False)
        check_source(run.view(), run.operation)

    def on_stop(self, tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        """Record the state to which a rollback returns."""
        return record_fallback(tx, operation)

    async def finish(self, run: OperationRun) -> None:
        """Give the staging volumes their names: all of them, or none."""
        try:
            await _install_all(run)
        except StepFailed as error:
            if not may_be_mixed(run.view(), run.operation):
                raise
            # A start on the mix could damage the old data too.
            await run.update(block_rollback)
            raise Unavailable(
                f"{error.message}; the tasks stay stopped until all their old data is back. "
                f"`skep volume cancel {run.id[:12]}` would start them on a mix of old and new data"
            ) from error

    def on_switch(self, tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        """Bind the claims to the restored volumes, unless the old node may still write."""
        check_source(tx, operation)
        if operation.rollback_cause:
            settle_rollback(tx, operation)
            node_name = get_node_name(tx, operation.target_node_id)
            volumes = get_restore(operation).volumes
            stale = {describe_kept_copy(node_name, volume.name, volume.copy) for volume in volumes}
            return replace(operation, notes=[note for note in operation.notes if note not in stale])
        record_points(tx, operation)
        return settle_claims(tx, operation)

    async def confirm_start(self, run: OperationRun) -> None:
        """Wait for the node and for the log, since either may hold back the report of a crash."""
        with suppress(StepFailed):  # any answer will do, and this step has no effect by now
            await run.step(
                run.operation.target_node_id, DiscardStaging(OperationID=run.id), StepDone
            )
        await run.report("confirming the result")

    def on_failed_start(
        self, tx: Transaction, operation: VolumeOperation, cause: str
    ) -> VolumeOperation:
        """Go back to the old data, if the services have worked on it."""
        return settle_failed_start(tx, operation, cause)

    def describe_result(self, view: View, operation: VolumeOperation) -> str:
        """Name the volumes and their home."""
        node_name = get_node_name(view, operation.target_node_id)
        if operation.rollback_cause:
            return f"the old data is back on {node_name}"
        if not operation.volumes:
            return f"the services are now on {node_name}, without their data"
        verb = "is" if len(operation.volumes) == 1 else "are"
        return f"{', '.join(operation.volumes)} {verb} restored on {node_name}"

    def on_end(self, tx: Transaction, operation: VolumeOperation) -> None:
        """Remove the claims of a restore that has failed before it could replace any data."""
        for claim_id in () if operation.is_irreversible else get_restore(operation).new_claim_ids:
            if claim_id in tx.claims:
                tx.claims.remove(claim_id)


async def _retire_old_data(run: OperationRun) -> None:
    """Make the copies that a rollback to another node installs, if the cleanups have not."""
    operation = run.operation
    if operation.rollback_cause and operation.source_node_id != operation.target_node_id:
        for volume in get_restore(operation).volumes:
            # With the sequence of the way forward, a late step cannot undo the install.
            step = RetireVolume(
                Name=volume.name, Sequence=operation.sequence - 1, KeptName=volume.copy
            )
            await run.step(operation.target_node_id, step, KeptCopy)


async def _install_all(run: OperationRun) -> None:
    if not get_restore(run.operation).is_installing:
        await _check_installs(run, is_final=True)
        await run.update(_begin_install)
    operation = run.operation
    for index in range(len(get_restore(operation).volumes)):
        try:
            await _install(run, index)
        except StepFailed as error:
            fallback, installed = get_restore(operation).fallback, operation.volumes[:index]
            names = [name for name in installed if fallback and name in fallback.volumes]
            if not (names and operation.is_irreversible):
                raise
            # The tasks must not start on a mix of old and new data.
            await run.update(partial(roll_back, names=names, cause=error.message))
            await _install_all(run)
            return


async def _install(run: OperationRun, index: int) -> None:
    operation = run.operation
    target_id, volume = operation.target_node_id, get_restore(operation).volumes[index]
    step = InstallVolume(
        Source=volume.copy or build_staging_name(run.id, index),
        Volume=VolumeDefinition(Name=volume.name, Owner=volume.owner, Labels=volume.labels),
        Sequence=operation.sequence,
        KeptName=build_kept_name(operation, volume.name, target_id),
    )
    if kept_name := (await run.step(target_id, step, KeptCopy)).Name:
        node_name = get_node_name(run.view(), target_id)
        await run.add_note(describe_kept_copy(node_name, volume.name, kept_name))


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
    check_source(tx, operation)
    target_id, restore = operation.target_node_id, get_restore(operation)
    operation = replace(operation, restore=replace(restore, is_installing=True))
    if operation.source_node_id in ("", target_id):
        return replace(operation, is_irreversible=True)
    retirements = [Cleanup(node_id=target_id, volume=name) for name in operation.volumes]
    return replace(operation, cleanups=[*operation.cleanups, *retirements])
