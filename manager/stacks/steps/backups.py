"""The backups that a deploy takes before it runs a job or changes a service."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from manager.data.backups.core.members import locate_backup_source
from manager.data.backups.core.plan import build_backup
from manager.data.backups.core.sets import SetMember, find_backup_set
from manager.data.core.locations import UnknownVolume, locate_data
from manager.data.operations.core.machine import find_conflict, start_operation
from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import find_current_member, find_volume_member
from manager.services.core.backup_mounts import iter_labelled_mounts
from manager.services.core.backup_settings import (
    BackupSettings,
    find_backup_settings,
    group_by_volume,
    list_backup_settings,
    select_settings,
)
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.service_progress import ServiceProgress, overlay_progress
from manager.stacks.steps.kind import StepKind
from manager.state.core.transaction import Transaction
from manager.state.objects.meta import derive_id
from manager.state.objects.stack import DeployBackup, DeployStep, StackRevision, StackSnapshot
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name
from manager.state.queries.stacks import find_latest
from manager.state.queries.volume_ids import list_volume_claims
from skep.api.errors import Conflict, SkepError
from skep.api.labels.table.backups import BACKUP_ON_DEPLOY
from skep.api.types.data.volume_operations import VolumeOperationKind, VolumeOperationPhase
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployPhase, FailedTask, ServiceState


def _plan_step(changeset: Changeset, baseline: StackSnapshot) -> list[DeployStep]:
    if not baseline.services or not changeset.changes:
        return []
    backups = _plan_backups(changeset.tx, changeset.stack, changeset.list_pruned_services())
    return [DeployStep(DeployPhase.BACKUPS, [], backups=backups)] if backups else []


def _plan_backups(tx: Transaction, stack: str, removed_names: list[str]) -> list[DeployBackup]:
    """Return the backups before a deploy, whose services are written tentatively."""
    removed = dict.fromkeys(removed_names)
    own = {
        volume
        for volume, mounts in group_by_volume(tx, iter_labelled_mounts(tx, removed)).items()
        if any(mount.spec.Labels.get(NAMESPACE_LABEL) == stack for mount in mounts)
    }
    return [
        DeployBackup(
            volume=volume.name, service=settings.service_name, repository=settings.repository
        )
        for volume, settings in sorted(list_backup_settings(tx, removed).items())
        if volume in own and settings.is_on_deploy and _may_exist(tx, settings)
    ]


def _has_unstarted_backups(state: State, stack: str) -> bool:
    """Return whether a backup of the current step has yet to start, and its volumes are free."""
    revision = find_latest(state, stack)
    return revision is not None and any(_iter_startable(state, revision))


def _start_backups(tx: Transaction, stack: str) -> None:
    """Start the backups of a deploy's current step, by the labels that the deploy will store."""
    revision = find_latest(tx, stack)
    for operation in _iter_startable(tx, revision) if revision else ():
        start_operation(tx, replace(operation, is_for_deploy=True))


def _cancel_backups(tx: Transaction, revision: StackRevision) -> None:
    """Cancel the backups of a deploy that gives up. Their commands may hold a database's locks."""
    for backup in revision.backups:
        operation = _find_operation(tx, revision, backup)
        if operation is not None and operation.is_active and not operation.is_cancelled:
            notes = [*operation.notes, "its deploy has ended"]
            tx.volume_operations.update(replace(operation, is_cancelled=True, notes=notes))


def _iter_startable(state: State, revision: StackRevision) -> Iterator[VolumeOperation]:
    """Yield the backups that can start. One that the caller stores covers the rest of its set."""
    if all(_find_operation(state, revision, backup) for backup in revision.backups):
        return
    pruned = filter(None, map(state.services.get, revision.pruned_ids))
    planned = {name: saved.spec for name, saved in revision.snapshot.services.items()}
    labelled = list_backup_settings(state, {**{s.spec.Name: None for s in pruned}, **planned})
    for volume_id, settings in labelled.items():
        if state.services.find(name=settings.service_name) is None:  # the deploy renames it
            former_name = find_backup_settings(state, *volume_id).service_name
            labelled[volume_id] = replace(settings, service_name=former_name)
    for backup in revision.backups:
        if _find_operation(state, revision, backup):
            continue
        operation_id, volume = _get_operation_id(revision, backup), backup.volume
        settings = select_settings(state, labelled, volume, revision.stack)
        try:
            first = SetMember(settings, locate_backup_source(state, volume, owner=settings.owner))
            operation = build_backup(state, find_backup_set(state, first, labelled), operation_id)
        except SkepError as error:
            operation = VolumeOperation(
                id=operation_id,
                kind=VolumeOperationKind.BACKUP,
                phase=VolumeOperationPhase.FAILED,
                owner=settings.owner,
                volumes=[volume],
                message=error.message,
            )
        if find_conflict(state, operation) is None:
            yield operation


def _assess(
    state: State, revision: StackRevision, services: list[ServiceProgress], _now_ns: int
) -> list[ServiceProgress]:
    """Show each unfinished backup as the state of its service, which the deploy need not change."""
    work = []
    for name, service_state, message in _iter_progress(state, revision):
        service = state.services.find(name=name)
        work.append(ServiceProgress(service.id if service else "", name, service_state, message))
    return overlay_progress(services, work)


def _iter_progress(
    state: State, revision: StackRevision
) -> Iterator[tuple[str, ServiceState, str]]:
    """Yield (service, state, message) for each backup of the current step that is not done."""
    for backup in revision.backups:
        operation = _find_operation(state, revision, backup)
        subject = f"the backup of {backup.volume}"
        if operation is None:
            yield backup.service, ServiceState.BACKING_UP, f"{subject} waits for its turn"
        elif operation.is_active:
            detail = f": {operation.message}" if operation.message else " starts"
            yield backup.service, ServiceState.BACKING_UP, subject + detail
        elif not operation.is_backed_up:
            remedy = f"to deploy without it, set the label {BACKUP_ON_DEPLOY}=false"
            message = f"{subject} has failed: {operation.message}; {remedy}"
            yield backup.service, ServiceState.FAILED, message


def _list_failed_commands(state: State, revision: StackRevision) -> list[FailedTask]:
    """Return the output of each dump command or hook that has failed a deploy's backup."""
    ids = (_get_operation_id(revision, backup) for backup in revision.backups)
    return [
        FailedTask(
            Name=f"the {operation.title}",
            Node=get_node_name(state, operation.source_node_id),
            Log="\n".join(operation.output),
        )
        for operation in filter(None, map(state.unfiltered.volume_operations.get, ids))
        if operation.output
    ]


def _may_exist(state: State, settings: BackupSettings) -> bool:
    """Return False for a volume that the deploy will create. In doubt, the backup must be tried."""
    if any(claim.has_unready_copy for claim in list_volume_claims(state, *settings.volume_id)):
        return False
    member = find_volume_member(state, settings.volume, settings.owner)
    if member is not None and find_current_member(state, member.service):
        return True
    try:
        location = locate_data(state, settings.volume, owner=settings.owner)
    except UnknownVolume:
        return False
    except Conflict:
        return True
    is_mounted = any(location.name in claim.volumes for claim in location.claims)
    return is_mounted or has_volume(state, location.node_id, location.name) is not False


def _find_operation(
    state: State, revision: StackRevision, backup: DeployBackup
) -> VolumeOperation | None:
    """Return the deploy's operation for a volume, which may have the id of another in its set."""
    ids = {_get_operation_id(revision, other) for other in revision.backups}
    operations = state.unfiltered.volume_operations.by(volume=backup.volume)
    return next((operation for operation in operations if operation.id in ids), None)


def _get_operation_id(revision: StackRevision, backup: DeployBackup) -> str:
    key = f"{revision.id}/{revision.meta.created_ns}/{backup.volume}"
    return derive_id(key)


STEP: Final = StepKind(
    plan=_plan_step,
    assess=_assess,
    cancel=_cancel_backups,
    has_work=_has_unstarted_backups,
    do_work=_start_backups,
    list_failures=_list_failed_commands,
)
