"""The part of `skep status` that is about backups, moves, restores and data copies."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.data.core.copies import CopyKind, map_leading_copies
from manager.data.core.groups import is_slot_mounting
from manager.data.status.core.problems import get_subject, is_stuck, list_problems
from manager.orchestrator.claims.core.member_data import iter_all_members, map_group_volumes
from manager.reporting.finding import join_names
from manager.services.core.backup_mounts import iter_labelled_mounts
from manager.services.core.backup_settings import group_by_volume, merge_labels, select_own_mounts
from manager.state.core.query import View
from manager.state.objects.claim import Claim
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import get_node_name
from manager.state.queries.previews import get_preview_id
from manager.state.queries.stacks import find_latest
from manager.state.queries.volume_ids import VolumeID, find_volume_owner
from skep.api.behavior_changes.v0_4 import BACKUP_ADVICE
from skep.api.behavior_changes.v0_6 import GROUPS_AS_ONE_VOLUME, UNCLEANED_COPIES
from skep.api.labels.table.backups import BACKUP_SCHEDULE
from skep.api.types.data.volume_operations import VolumeOperationKind
from skep.api.types.monitoring.overview import Finding, StatusAdvice
from skep.api.types.monitoring.overview import FindingLevel as Level

_MAX_NAMES: Final = 100
_PROGRESS_REASONS: Final = {
    VolumeOperationKind.MOVE: "moving",
    VolumeOperationKind.RESTORE: "restoring",
}


def check_data(view: View, now_ns: int) -> Iterator[Finding]:
    """Yield the problems of backups, and the moves and restores in progress."""
    yield from list_problems(view, now_ns)
    yield from _check_copies(view)
    for operation in view.volume_operations:
        reason = _PROGRESS_REASONS.get(operation.kind)
        if reason and operation.volumes and operation.is_active and not is_stuck(operation, now_ns):
            message = f"the {operation.noun} is {operation.phase}"
            message += f": {operation.message}" if operation.message else ""
            subject = get_subject(operation.volumes[0], operation.owner)
            yield subject.report(Level.PROGRESS, reason, message, "skep volume operations")


def _check_copies(view: View) -> Iterator[Finding]:
    """Yield the data copies that are uncleaned, and that no deploy is cleaning."""
    if is_change_disabled(view, UNCLEANED_COPIES):
        return
    for claim in view.claims.by(copy="unready"):
        latest = find_latest(view, claim.owner)
        if claim.is_uncleaned and (latest is None or latest.state.is_final):
            message = (
                "it is an uncleaned copy of another stack's data: deploy its cleaning job, or "
                "delete it"
            )
            subject = get_subject(claim.source, claim.owner)
            command = f"skep volume rm {claim.source}"
            yield subject.report(Level.WARNING, "uncleaned-copy", message, command)


def list_advice(view: View) -> list[StatusAdvice]:
    """Return the advice about the copies of returned nodes, and about missing backups."""
    return [*_advise_on_lost_copies(view), *_advise_on_backups(view)]


def _advise_on_lost_copies(view: View) -> list[StatusAdvice]:
    copies = [c for c in view.node_volumes if c.copy_of and CopyKind.LOST.matches(c.name)]
    if not copies:
        return []
    if not is_change_disabled(view, GROUPS_AS_ONE_VOLUME):
        kept = [(VolumeID(copy.copy_of, copy.owner), copy.name) for copy in copies]
        followers = map_leading_copies(map_group_volumes(view), kept)
        copies = [copy for copy in copies if VolumeID(copy.name, copy.owner) not in followers]
    places = [f"{copy.name} on {get_node_name(view, copy.node_id)}" for copy in copies]
    advice = StatusAdvice(
        Reason="lost-copy",
        Names=sorted(copy.name for copy in copies)[:_MAX_NAMES],
        Message=f"{join_names(places)} may have writes that were missing when a lost node's data "
        "was restored. Read such a copy on its node, or delete it with `skep volume prune COPY`. "
        "`skep volume restore VOLUME --from-copy COPY --replace` restores the copy, which lacks "
        "the volume's later writes",
        Command="skep volume ls --filter copies=true",
    )
    return [advice]


def _advise_on_backups(view: View) -> list[StatusAdvice]:
    """Return one piece of advice for all volumes that have a home and no backup schedule."""
    if is_change_disabled(view, BACKUP_ADVICE) or not (names := _list_unprotected(view)):
        return []
    advice = StatusAdvice(
        Reason="no-backup",
        Names=sorted(names)[:_MAX_NAMES],
        Message=f"{join_names(names)} {'has' if len(names) == 1 else 'have'} a home node and no "
        f"backup schedule. Set the label {BACKUP_SCHEDULE} on the volume or its service, or set it "
        "to off if the data needs no backup",
        Command="skep volume ls --filter home=true",
    )
    return [advice]


def _list_unprotected(view: View) -> list[str]:
    """Return the volumes in use without a schedule label, even if they have an old snapshot."""
    volumes = {
        VolumeID(name, find_volume_owner(view, name, claim.owner) or "")
        for claim in view.claims
        if not get_preview_id(view, claim.owner)  # its data is meant to expire
        for name in claim.volumes
        if claim.node_id and not name.startswith("/") and _is_mounted(view, claim, name)
    }
    whole = view.unfiltered
    groups = group_by_volume(whole, iter_labelled_mounts(whole)) if volumes else {}
    scheduled = {
        volume
        for volume, mounts in groups.items()
        if BACKUP_SCHEDULE.is_set(merge_labels(select_own_mounts(whole, volume, mounts)))
    }
    replicas = {
        VolumeID(name, member.consumer.stack)
        for member in iter_all_members(view)
        for name in member.volumes
        if name not in member.replicated
    }
    return [*{volume.name for volume in volumes - scheduled - replicas}]


def _is_mounted(view: View, claim: Claim, name: str) -> bool:
    """Return whether a service mounts a claimed volume, and so can carry its labels."""
    services = view.services.by(mount=name)
    return is_slot_mounting(view, claim) or any(not service.is_removed for service in services)
