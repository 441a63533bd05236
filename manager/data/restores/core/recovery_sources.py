"""Choose a lost volume's newest data: a backup, a standby copy, or a copy that a move has left."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from msgspec.structs import replace

from manager.data.core.copies import (
    MovedCopy,
    explain_other_version,
    list_moved_copies,
)
from manager.data.core.groups import DataGroup
from manager.data.restores.core.choice import (
    SnapshotChoice,
    choose_snapshot,
    explain_newer_left_behind,
)
from manager.data.restores.core.doubts import explain_refusal, list_standby_doubts
from manager.data.restores.core.order import find_taken_ns
from manager.data.restores.core.points import select_valid
from manager.data.restores.core.recovery_request import (
    GroupRequest,
    get_restore_point,
    is_needed,
    list_wanted_volumes,
)
from manager.data.restores.core.snapshots import NoSuchSnapshot, StoredSnapshot
from manager.data.restores.core.standby import (
    StandbyOffer,
    define_from_standby,
    get_volume_owner,
    list_losses,
)
from manager.data.restores.core.volumes import define_volume
from manager.orchestrator.claims.core.consumers import State
from manager.state.objects.node import node_volume_id
from manager.state.objects.restore import RestoredVolume, RestorePoint
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.volume_ids import find_backup_record, find_valid_backup
from manager.state.queries.volume_operations import are_backups_paused
from skep.api.behavior_changes.v0_5_data import OUTDATED_BACKUPS
from skep.api.types.data.claims import describe_data
from skep.api.types.data.restores import RestorePlan, VolumeRestoreRequest
from skep.process.times import format_whole_seconds


def choose_source(
    state: State, request: GroupRequest, source: str, plan: RestorePlan
) -> tuple[RestoredVolume, MovedCopy | None] | None:
    """Return a volume with its newest data, and the copy that has it. Add messages to `plan`."""
    group, snapshots = request.group, request.snapshots.get(source, ())
    owner = get_volume_owner(group, source, request.owner)
    if isinstance(snapshots, str):
        problem, snapshots = f"the backups of {source} cannot be listed: {snapshots}", ()
        offer = request.standby_offers.get(source)
        problem += _describe_newer_backup(state, source, owner, offer) if offer else ""
        if not (offer and request.use_copies):
            plan.Problems.append(problem + "; `--from-copies` takes its standby copy" * bool(offer))
            return None
        plan.Warnings.append(problem)
    stored, warnings, lack = None, list[str](), ""
    takes_outdated = is_change_disabled(state, OUTDATED_BACKUPS) and not request.is_takeover
    backup_request = replace(request, use_copies=False) if takes_outdated else request
    try:
        choice = choose_backup(state, backup_request, source, owner, snapshots)
        stored, warnings = choice.stored, choice.warnings
    except NoSuchSnapshot as error:
        lack = error.message if snapshots else f"{describe_data(source)} has no backup"
    backup = RestoredVolume(name=source, snapshot=stored.snapshot if stored else None)
    standby = _choose_standby(state, request, backup, plan)
    newer = [] if request.is_takeover else _list_newer_copies(state, request, source, owner, stored)
    newer = [copy for copy in newer if standby is None or copy.time_ns > standby.source.time_ns]
    copy = next((copy for copy in newer if is_up(state.nodes.get(copy.node_id))), None)
    if newer and newer[0] != copy:
        plan.Warnings.append(f"{_describe_copy(state, newer[0])}, but that node is down")
    if copy and request.use_copies:
        plan.Warnings.append(
            f"{source} gets its data as it was at {format_whole_seconds(copy.time_ns)}"
        )
        return replace(define_volume(state, source, owner, group, None), copy=copy.name), copy
    if copy:
        messages = plan.Problems if stored or is_needed(group, source) else plan.Warnings
        messages.append(_offer_copy(state, request, copy, backup))
    elif standby:
        plan.Warnings.extend(list_losses(source, standby, request.node_name))
        plan.Warnings.extend(list_standby_doubts(state, source, owner))
        place = MovedCopy(f"the standby copy of {source}", standby.node_id, standby.source.time_ns)
        return define_from_standby(state, group, source, owner, standby), place
    elif stored and not (stored.snapshot.IsDump and _can_stay_behind(group)):
        plan.Warnings.extend(warnings)
        return define_volume(state, source, owner, group, stored), None
    elif is_needed(group, source):
        outdated = _offer_outdated_copy(state, group, source, owner)
        plan.Problems.append("; ".join([lack, *outdated, _suggest_without(group, source)]))
    else:
        plan.Warnings.append(
            f"{source} is not restored, because no service is left to load its dump: if you need "
            "it, run `skep deploy --detach`, and repeat this command"
            if stored
            else f"{lack}; no service mounts it any more"
        )
    return None


def choose_backup(
    state: State,
    request: GroupRequest,
    volume: str,
    owner: str,
    snapshots: Sequence[StoredSnapshot],
) -> SnapshotChoice:
    """Choose the newest backup of the data that the volume had last. Errors: NoSuchSnapshot."""
    choose = partial(choose_snapshot, state, VolumeRestoreRequest(Volume=volume), owner=owner)
    wanted = list_wanted_volumes(request.group, request.without)
    snapshots = [replace(s, missing=tuple(v for v in s.missing if v in wanted)) for s in snapshots]
    record = find_backup_record(state, volume, owner)
    last_good_id = record.last_good.snapshot_id if record and record.last_good else ""
    point = get_restore_point(request.group, volume)
    reason = f"a restore has replaced the data of {volume} since its last backup"
    if record and record.last_good and not find_valid_backup(state, record):
        point = RestorePoint(backups_ns=record.last_good.time_ns, outdated_id=last_good_id)
        reason = f"{volume} was deleted or released since its last backup"
    try:
        return choose(select_valid(snapshots, point, last_good_id))
    except NoSuchSnapshot:
        outdated = choose(snapshots)
    if request.use_copies is not False:
        newer = explain_newer_left_behind(state, snapshots, outdated.stored)
        remedy = f"`skep node recover {request.node_name} --from-backups` takes that backup"
        raise NoSuchSnapshot("; ".join([f"{reason}: {remedy}", *newer]))
    return replace(outdated, warnings=[reason, *outdated.warnings])


def _choose_standby(
    state: State, request: GroupRequest, backup: RestoredVolume, plan: RestorePlan
) -> StandbyOffer | None:
    """Return a volume's standby copy, if it is within reach and newer than the backup."""
    name, offer = backup.name, request.standby_offers.get(backup.name)
    if offer is None:
        return None
    subject = f"the standby copy of {name}, of {format_whole_seconds(offer.source.time_ns)},"
    if backup.snapshot and find_taken_ns(state, backup.snapshot) > offer.source.time_ns:
        if not explain_refusal(state, [backup]):
            return None
        if not request.use_copies:
            plan.Warnings.append(f"{subject} is older than its backup: `--from-copies` takes it")
            return None
    if offer.is_available:
        return offer
    absence = f"{subject} is on {get_node_name(state, offer.node_id)}, which does not answer"
    if are_backups_paused(state):  # the cluster was restored, and has lost all its nodes
        plan.Warnings.append(absence)
    else:
        plan.Problems.append(f"{absence}: bring that node back, or use --from-backups")
    return None


def _list_newer_copies(
    state: State, request: GroupRequest, volume: str, owner: str, stored: StoredSnapshot | None
) -> list[MovedCopy]:
    """Return the copies that moves have left on other nodes since a snapshot, newest first."""
    copies = [] if request.use_copies is False else list_moved_copies(state, volume, owner)
    time_ns = find_taken_ns(state, stored.snapshot) if stored else -1
    time_ns = max(time_ns, get_restore_point(request.group, volume).copies_ns or -1)
    return [c for c in copies if c.time_ns > time_ns and c.node_id != request.group.node_id]


def _can_stay_behind(group: DataGroup) -> bool:
    """Return whether a group is one unused volume, whose home keeps a later service waiting."""
    return not group.slots and bool(group.claims) and len(group.sources) == 1


def _describe_newer_backup(state: State, source: str, owner: str, offer: StandbyOffer) -> str:
    """Return a clause for a backup that the managers know to be newer than the standby copy."""
    backup = find_valid_backup(state, find_backup_record(state, source, owner))
    if backup is None or backup.time_ns <= offer.source.time_ns:
        return ""
    backup_time, copy_time = map(format_whole_seconds, (backup.time_ns, offer.source.time_ns))
    return f"; its backup of {backup_time} has writes that its standby copy of {copy_time} lacks"


def _describe_copy(state: State, copy: MovedCopy) -> str:
    return (
        f"a move has left {copy.name} on {get_node_name(state, copy.node_id)}, with data from "
        f"{format_whole_seconds(copy.time_ns)} that no backup has"
    )


def _offer_copy(
    state: State, request: GroupRequest, copy: MovedCopy, backup: RestoredVolume
) -> str:
    """Describe the choice between a newer copy and a backup, with any doubts about the backup."""
    other = "--from-backups" if backup.snapshot else f"--without {backup.name}"
    doubts = explain_refusal(state, [backup])
    return (
        f"{_describe_copy(state, copy)}: `skep node recover {request.node_name} --from-copies` "
        f"restores that copy, and `{other}` ignores it" + (doubts and f", although {doubts}")
    )


def _offer_outdated_copy(state: State, group: DataGroup, source: str, owner: str) -> list[str]:
    """Return clauses on a move's copy that only the user may choose, since it undoes a restore."""
    replaced_ns = get_restore_point(group, source).copies_ns
    for copy in list_moved_copies(state, source, owner):
        if copy.time_ns <= replaced_ns and copy.node_id != group.node_id:
            offer = (
                f"a move has left {copy.name} on {get_node_name(state, copy.node_id)}, with data "
                f"from {format_whole_seconds(copy.time_ns)} that a restore or an upgrade has since "
                f"replaced: `skep volume restore {source} --from-copy {copy.name} --replace` "
                "restores that copy"
            )
            stored = state.node_volumes.require(node_volume_id(copy.node_id, copy.name))
            return [offer, *filter(None, [explain_other_version(state, stored)])]
    return []


def _suggest_without(group: DataGroup, source: str) -> str:
    remedy = f"`--without {source}` gives it up"
    for claim in group.claims:
        if claim.source == source and claim.data_copy:
            return (
                f"it began as a copy of {claim.data_copy.volume}: for a new copy, remove the stack "
                f"{claim.owner} and its volumes, and deploy it with --data-from. {remedy}, and "
                "leaves it empty"
            )
    return remedy
