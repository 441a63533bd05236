"""The steps of a restore: fetch into staging volumes, load dumps, and install the volumes."""

from __future__ import annotations

from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from manager.data.operations.cleanups import describe_kept_copy
from manager.data.operations.core.machine import build_kept_name
from manager.data.operations.driver import Driver, OperationRun
from manager.data.operations.steps import StepFailed
from manager.data.restores.core.doubts import record_failed_loads
from manager.data.restores.core.group_recovery import check_clone
from manager.data.restores.core.group_restore import check_no_members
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
from manager.data.restores.core.standby import settle_standby_copies
from manager.data.restores.stage import stage_volumes
from manager.data.restores.standby import seal_copies
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.restore import Fallback, GroupRestore, RestoredVolume
from manager.state.objects.volume_operation import Cleanup, VolumeOperation
from manager.state.queries.node_status import get_node_name, is_up
from skep.api.errors import Conflict, Unavailable
from skep.api.types.data.volume_steps import (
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
        await seal_copies(run)
        await stage_volumes(run)
        await _retire_old_data(run)
        await _check_installs(run, is_final=False)
        check_source(run.view(), run.operation)

    def on_stop(self, tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        """Record the state to which a rollback returns."""
        _check_members(tx, operation)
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
            stale = {
                describe_kept_copy(tx, operation, _get_node_id(operation, v), v.name, v.copy)
                for v in get_restore(operation).volumes
            }
            return replace(operation, notes=[note for note in operation.notes if note not in stale])
        # Members that only clone keep the group's data, for which its backups stay valid.
        if not operation.group or not all(v.is_empty for v in get_restore(operation).volumes):
            record_points(tx, operation)
        return settle_claims(tx, settle_standby_copies(tx, operation))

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
        node_name = ", ".join(get_node_name(view, id_) for id_ in operation.target_node_ids)
        if operation.rollback_cause:
            return f"the old data is back on {node_name}"
        if operation.group is not None:
            return _describe_members(view, operation.group, node_name)
        if not operation.volumes:
            return f"the services are now on {node_name}, without their data"
        verb = "is" if len(operation.volumes) == 1 else "are"
        result = "taken over by" if get_restore(operation).is_takeover else "restored on"
        return f"{', '.join(operation.volumes)} {verb} {result} {node_name}"

    def on_end(self, tx: Transaction, operation: VolumeOperation) -> None:
        """Record failed loads, and remove the new claims of a restore that has replaced no data."""
        record_failed_loads(tx, get_restore(operation))
        for claim_id in () if operation.is_irreversible else get_restore(operation).new_claim_ids:
            if claim_id in tx.claims:
                tx.claims.remove(claim_id)


def _describe_members(view: View, group: GroupRestore, node_names: str) -> str:
    service = view.services.get(group.service_id)
    name = service.spec.Name if service else group.service_id
    if group.is_whole:
        return f"the group {name} is restored on {node_names}"
    members = ", ".join(f"{name}.{slot}" for slot in group.slots)
    return f"{members} {'has' if len(group.slots) == 1 else 'have'} new volumes on {node_names}"


def _check_members(tx: Transaction, operation: VolumeOperation) -> None:
    """Check again what the plan has assumed about replication groups."""
    if operation.group is not None and operation.is_clone:
        try:
            check_clone(tx, operation.group.service_id, operation.group.slots)
        except Conflict as error:  # the roles are unknown for a moment after an election
            raise Unavailable(error.message) from error
    elif not operation.rollback_cause:
        check_no_members(tx, get_restore(operation))


def _get_node_id(operation: VolumeOperation, volume: RestoredVolume) -> str:
    return volume.node_id or operation.target_node_id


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
    if operation.group and (fallback := get_restore(operation).fallback) and fallback.volumes:
        await _install_group(run, fallback)
        return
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


async def _install_group(run: OperationRun, fallback: Fallback) -> None:
    """Install the volumes of all members, or put the old ones back on the nodes that answer."""
    installed, cause = [], ""
    # Go on after a failure: only an answer shows what an earlier attempt has installed.
    for index, volume in enumerate(get_restore(run.operation).volumes):
        if not is_up(run.view().nodes.get(volume.node_id)):
            cause = f"{get_node_name(run.view(), volume.node_id)} is down"
            continue
        try:
            await _install(run, index)
            installed.append(volume.name)
        except StepFailed as error:
            cause = error.message
    if cause:
        names = [name for name in installed if name in fallback.volumes]
        await run.update(partial(roll_back, names=names, cause=cause))
        await _install_all(run)


async def _install(run: OperationRun, index: int) -> None:
    operation = run.operation
    volume = get_restore(operation).volumes[index]
    target_id = _get_node_id(operation, volume)
    step = InstallVolume(
        Source=volume.copy or build_staging_name(run.id, index),
        Volume=VolumeDefinition(Name=volume.name, Owner=volume.owner, Labels=volume.labels),
        Sequence=operation.sequence,
        KeptName=build_kept_name(operation, volume.name, target_id),
    )
    kept = await run.step(target_id, step, KeptCopy)
    if note := describe_kept_copy(run.view(), operation, target_id, volume.name, kept.Name):
        await run.add_note(note)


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
        await run.step(_get_node_id(run.operation, volume), step, StepDone)


def _begin_install(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """Record that volumes may be installed. While the old home is elsewhere, that can be undone."""
    check_source(tx, operation)
    _check_members(tx, operation)
    target_id, restore = operation.target_node_id, get_restore(operation)
    operation = replace(operation, restore=replace(restore, is_installing=True))
    if operation.source_node_id in ("", target_id) or (restore.group and restore.group.is_whole):
        return replace(operation, is_irreversible=True)
    retirements = [
        Cleanup(node_id=_get_node_id(operation, v), volume=v.name) for v in restore.volumes
    ]
    return replace(operation, cleanups=[*operation.cleanups, *retirements])
