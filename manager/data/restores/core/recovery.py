"""Plan the recovery of a lost node's data, for one group of volumes at a time."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import partial

from msgspec import Struct, field
from msgspec.structs import replace

from manager.data.core.copies import (
    MovedCopy,
    explain_other_version,
    get_operation_prefix,
    list_moved_copies,
)
from manager.data.core.groups import DataGroup, list_written_together
from manager.data.core.locations import DataLocation
from manager.data.core.targets import Demand, choose_node, map_architectures
from manager.data.restores.core.choice import (
    SnapshotChoice,
    choose_snapshot,
    explain_newer_left_behind,
)
from manager.data.restores.core.doubts import explain_refusal, list_standby_doubts
from manager.data.restores.core.lost_nodes import is_gone
from manager.data.restores.core.order import find_taken_ns
from manager.data.restores.core.points import select_valid
from manager.data.restores.core.snapshots import NoSuchSnapshot, StoredSnapshot
from manager.data.restores.core.standby import (
    StandbyOffer,
    define_from_standby,
    get_volume_owner,
    list_losses,
)
from manager.data.restores.core.start import start_restore
from manager.data.restores.core.volumes import check_no_other_users, define_volume, list_loaders
from manager.orchestrator.claims.core.consumers import State, VolumeConsumer, get_service_consumer
from manager.orchestrator.claims.core.member_data import check_not_dissolving
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node, node_volume_id
from manager.state.objects.owners import get_owner
from manager.state.objects.restore import Restore, RestoredVolume, RestorePoint
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.scopes import has_volume_access, may_use_volume
from manager.state.queries.volume_ids import find_backup_record, find_valid_backup
from manager.state.queries.volume_operations import are_backups_paused
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.behavior_changes.v0_5_data import OUTDATED_BACKUPS
from skep.api.behavior_changes.v0_6 import REJOINED_HOMES
from skep.api.errors import Conflict
from skep.api.types.data.claims import describe_data
from skep.api.types.data.node_volumes import VolumeStorage
from skep.api.types.data.restores import RestorePlan, VolumeRestoreRequest
from skep.process.times import format_whole_seconds


class NodeData(Struct, frozen=True, kw_only=True):
    """The data of a lost node that a recovery takes care of, and the volumes that it leaves."""

    locations: list[DataLocation] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


class GroupRequest(Struct, frozen=True, kw_only=True):
    """The recovery of one group.

    snapshots:   the snapshots of each volume, or the reason why they could not be listed.
    use_copies:  as `RecoveryRequest.UseCopies`.
    arrivals:    the replicas that earlier groups bring, by the node's id.
    is_takeover:  no user can choose, so only the standby copies count.
    """

    operation_id: str
    node_name: str
    group: DataGroup
    owner: str
    snapshots: Mapping[str, Sequence[StoredSnapshot] | str]
    target: Node | None
    without: Collection[str]
    use_copies: bool | None
    is_forced: bool
    arrivals: Mapping[str, Sequence[VolumeConsumer]]
    standby_offers: Mapping[str, StandbyOffer] = field(default_factory=dict)
    is_takeover: bool = False


def list_node_data(
    state: State, rights: Rights | Unrestricted, node_id: str, without: Collection[str]
) -> NodeData:
    """Return the data on a node that the user may restore."""

    def is_permitted(owner: str) -> bool:
        return rights is UNRESTRICTED or rights.allows("update", "claim", owner)

    data, left = NodeData(), []
    for claim in sorted(state.claims, key=lambda claim: claim.name):
        if claim.node_id == node_id and is_permitted(claim.owner):
            name = next(iter(claim.sources), claim.name)
            data.locations.append(
                DataLocation(name=name, owner=claim.owner, node_id=node_id, claims=[claim])
            )
    for copy in sorted(state.node_volumes.by(node=node_id), key=lambda copy: copy.name):
        name, is_local = copy.name, copy.storage == VolumeStorage.LOCAL
        # Another scope may have a volume of the same name.
        is_same = partial(may_use_volume, state, copy.owner, name)
        has_home = any(is_same(claim.owner) for claim in state.claims.by(source=name))
        is_settled = copy.copy_of or name in without or has_home
        if is_settled or not is_local or not is_permitted(copy.owner):
            continue
        record = find_backup_record(state, name, copy.owner)
        copies = [other for other in state.node_volumes.by(volume=name) if is_same(other.owner)]
        others = [c for c in copies if c.node_id != node_id and is_up(state.nodes.get(c.node_id))]
        has_backup = record is not None and record.last_good is not None
        if has_backup and others:
            data.problems.append(_explain_duplicate(name, get_node_name(state, others[0].node_id)))
        elif has_backup:
            data.locations.append(
                DataLocation(name=name, owner=copy.owner, node_id=node_id, claims=[])
            )
        elif _is_written(state, name, copy.owner):
            data.problems.append(
                f"the volume {name} had no home and has no backup, so its service may be running "
                f"on an empty one; `--without {name}` gives it up"
            )
        else:
            left.append(name)
    if left:
        data.warnings.append(
            f"these volumes of {get_node_name(state, node_id)} have neither a home nor a backup, "
            f"so no service waits for them, and they are not restored: {', '.join(left)}"
        )
    return data


def list_wanted_volumes(group: DataGroup, without: Collection[str]) -> list[str]:
    """Return the group's volumes that have had data, and are not given up."""
    return [
        source
        for source in _list_data(group)
        if not source.startswith("/") and source not in without
    ]


def plan_group(tx: Transaction, request: GroupRequest) -> tuple[RestorePlan, str]:
    """Store the restore of a group, unless its services would start without some of their data.

    Returns the plan, and the id of the target node.
    Errors:  Conflict, PermissionDenied.
    """
    group = request.group
    _check_unchanged(tx, request)
    check_not_dissolving(tx, group.claims)
    volumes, copies, plan = _choose_volumes(tx, request)
    given_up = [source for source in group.sources if source in request.without]
    if plan.Problems or not (volumes or given_up or group.slots):
        return plan, ""
    names = [volume.name for volume in volumes]
    demand = Demand(
        volumes=names,
        owner=request.owner,
        source_id=group.node_id,
        slots=group.slots,
        loaders=list_loaders(tx, volumes),
        architectures=map_architectures(volumes),
        arrivals=request.arrivals,
    )
    target = _find_copy_node(tx, copies, request.target) if copies else request.target
    nodes = [target] if target else tx.nodes
    node = choose_node(tx, demand, [node for node in nodes if node.id != group.node_id])
    check_no_other_users(tx, node.id, names)
    restore = Restore(
        volumes=volumes,
        given_up=given_up,
        recovered_node=request.node_name,
        is_source_lost=not request.is_forced,
        is_takeover=request.is_takeover,
    )
    started = start_restore(tx, request.operation_id, restore, group, node)
    return replace(started, Warnings=[*plan.Warnings, *started.Warnings]), node.id


def _check_unchanged(tx: Transaction, request: GroupRequest) -> None:
    group = request.group
    if not request.is_forced and not is_gone(tx.nodes.get(group.node_id)):
        raise Conflict(f"{request.node_name} has come back")
    for claim in group.claims:
        if claim.node_id != group.node_id:
            raise Conflict(
                f"its services also need {claim.name}, whose home is {claim.hostname}: restore "
                "each volume with `skep volume restore`"
            )
        if tx.claims.get(claim.id) != claim:
            raise Conflict(f"the claim {claim.name} has just changed: try again")


def _choose_volumes(
    state: State, request: GroupRequest
) -> tuple[list[RestoredVolume], list[MovedCopy], RestorePlan]:
    """Return the volumes to restore, the copies that they use, and the warnings and problems."""
    group, volumes, copies = request.group, [], []
    plan = RestorePlan(Services=sorted({slot.name for slot in group.slots}))
    for source in _list_data(group):
        if source in request.without:
            effect = ", and starts empty" if _is_needed(group, source) else ""
            plan.Warnings.append(f"{describe_data(source)} is given up{effect}")
        elif _check_rejoined(state, request, source, plan):
            continue
        elif choice := _choose_source(state, request, source, plan):
            volumes.append(replace(choice[0], may_replace=True))
            copies += [choice[1]] if choice[1] else []
    _check_moments(state, group, volumes, plan)
    _check_doubts(state, request, volumes, plan)
    return volumes, copies, plan


def _check_rejoined(state: State, request: GroupRequest, source: str, plan: RestorePlan) -> bool:
    """Refuse a backup if the lost node's machine is back with the volume; return whether it is.

    Only the host name ties the new node to the lost one, so the user decides.
    """
    owner = get_volume_owner(request.group, source, request.owner)
    claim = next((claim for claim in request.group.claims if source in claim.sources), None)
    if claim is None or request.use_copies is False or request.is_takeover:
        return False
    for copy in state.node_volumes.by(volume=source):
        node = state.nodes.get(copy.node_id)
        is_same_machine = node is not None and node.display_name == claim.hostname
        is_same_volume = may_use_volume(state, owner, source, copy.owner)
        if is_same_machine and is_same_volume and copy.node_id != claim.node_id:
            is_refused = not is_change_disabled(state, REJOINED_HOMES)
            (plan.Problems if is_refused else plan.Warnings).append(
                f"{claim.hostname} has joined again, and has a volume {source}: `skep volume "
                f"set-home {claim.name} {copy.node_id}` uses it, and `--from-backups` ignores it"
            )
            return is_refused
    return False


def _choose_source(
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
        messages = plan.Problems if stored or _is_needed(group, source) else plan.Warnings
        messages.append(_offer_copy(state, request, copy, backup))
    elif standby:
        plan.Warnings.extend(list_losses(source, standby, request.node_name))
        plan.Warnings.extend(list_standby_doubts(state, source, owner))
        place = MovedCopy(f"the standby copy of {source}", standby.node_id, standby.source.time_ns)
        return define_from_standby(state, group, source, owner, standby), place
    elif stored and not (stored.snapshot.IsDump and _can_stay_behind(group)):
        plan.Warnings.extend(warnings)
        return define_volume(state, source, owner, group, stored), None
    elif _is_needed(group, source):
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


def _describe_newer_backup(state: State, source: str, owner: str, offer: StandbyOffer) -> str:
    """Return a clause for a backup that the managers know to be newer than the standby copy."""
    backup = find_valid_backup(state, find_backup_record(state, source, owner))
    if backup is None or backup.time_ns <= offer.source.time_ns:
        return ""
    backup_time, copy_time = map(format_whole_seconds, (backup.time_ns, offer.source.time_ns))
    return f"; its backup of {backup_time} has writes that its standby copy of {copy_time} lacks"


def _can_stay_behind(group: DataGroup) -> bool:
    """Return whether a group is one unused volume, whose home keeps a later service waiting."""
    return not group.slots and bool(group.claims) and len(group.sources) == 1


def _offer_outdated_copy(state: State, group: DataGroup, source: str, owner: str) -> list[str]:
    """Return clauses on a move's copy that only the user may choose, since it undoes a restore."""
    replaced_ns = _get_point(group, source).copies_ns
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
    point = _get_point(request.group, volume)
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


def _get_point(group: DataGroup, volume: str) -> RestorePoint:
    return next((c.restores[volume] for c in group.claims if volume in c.restores), RestorePoint())


def _check_doubts(
    state: State, request: GroupRequest, volumes: Sequence[RestoredVolume], plan: RestorePlan
) -> None:
    """Refuse a failed or shrunken snapshot, unless the user asks for it or has restored it."""
    for volume in () if request.use_copies is False else volumes:
        chosen_id = _get_point(request.group, volume.name).snapshot_id
        is_chosen = volume.snapshot is not None and chosen_id == volume.snapshot.ID
        if not is_chosen and (doubts := explain_refusal(state, [volume])):
            plan.Problems.append(
                f"{doubts}: `skep volume restore {volume.name} --replace --snapshot ID` restores "
                f"another snapshot, and `skep node recover {request.node_name} --from-backups` "
                "restores this one anyway"
            )


def _check_moments(
    state: State, group: DataGroup, volumes: Sequence[RestoredVolume], plan: RestorePlan
) -> None:
    """Warn of a service's volumes from different backups, and refuse copies of only some."""
    rest = {volume.name: volume for volume in volumes}
    while rest:
        first = rest.pop(next(iter(rest)))
        names = list_written_together(state, group, first.name)
        for other in [rest.pop(name) for name in names if name in rest]:
            if _get_moment(first) == _get_moment(other):
                continue
            subject = f"{first.name} and {other.name}"
            if first.copy or other.copy:
                plan.Problems.append(f"{subject} have no copies from one move: use --from-backups")
            else:
                plan.Warnings.append(f"{subject} are from different backups, and may not match")


def _get_moment(volume: RestoredVolume) -> str:
    if volume.standby is not None:
        return volume.standby.copy_id
    snapshot = volume.snapshot
    return (snapshot.SetID or snapshot.Time) if snapshot else get_operation_prefix(volume.copy)


def _list_newer_copies(
    state: State, request: GroupRequest, volume: str, owner: str, stored: StoredSnapshot | None
) -> list[MovedCopy]:
    """Return the copies that moves have left on other nodes since a snapshot, newest first."""
    copies = [] if request.use_copies is False else list_moved_copies(state, volume, owner)
    time_ns = find_taken_ns(state, stored.snapshot) if stored else -1
    time_ns = max(time_ns, _get_point(request.group, volume).copies_ns or -1)
    return [c for c in copies if c.time_ns > time_ns and c.node_id != request.group.node_id]


def _describe_copy(state: State, copy: MovedCopy) -> str:
    return (
        f"a move has left {copy.name} on {get_node_name(state, copy.node_id)}, with data from "
        f"{format_whole_seconds(copy.time_ns)} that no backup has"
    )


def _find_copy_node(state: State, copies: Sequence[MovedCopy], named: Node | None) -> Node:
    """Return the node that has a group's copies. Errors: Conflict."""
    node = state.nodes.require(copies[0].node_id)
    place = f"{copies[0].name} is on {node.display_name}"
    if other := next((copy for copy in copies if copy.node_id != node.id), None):
        raise Conflict(
            f"{place}, but {other.name} is on {get_node_name(state, other.node_id)}: use "
            "--from-backups, or give up a volume with --without"
        )
    if named is not None and named.id != node.id:
        raise Conflict(f"{place}, and can be restored only there: omit --to, and move it later")
    return node


def _list_data(group: DataGroup) -> list[str]:
    """Return the group's sources, except those that no container has mounted yet."""
    bound = {source for claim in group.claims for source in claim.volumes}
    slot_names = {claim.name for claim in group.claims if not claim.source}
    return [
        s for s in group.sources if s in bound or (s in group.unclaimed and s not in slot_names)
    ]


def _is_needed(group: DataGroup, source: str) -> bool:
    """Return whether a source has services, and is more than an earlier volume of their slot."""
    return bool(group.slots) and (
        any(claim.source == source for claim in group.claims)
        or any(mount.source == source for slot in group.slots for mount in slot.mounts)
    )


def _explain_duplicate(volume: str, node_name: str) -> str:
    return (
        f"the volume {volume} had no home, and {node_name} has another of that name, perhaps an "
        f"empty one: to replace that, use `skep volume adopt {volume} {node_name}` and "
        f"`skep volume restore {volume} --replace`"
    )


def _is_written(state: State, volume: str, owner: str) -> bool:
    """Return whether a service keeps data in a volume, other than a cache or one for each node."""
    consumers = (
        get_service_consumer(state, service)
        for service in state.services.by(mount=volume)
        if has_volume_access(state, get_owner(service), volume, owner)
    )
    mounts = (mount for consumer in consumers if consumer for mount in consumer.mounts)
    return any(mount.source == volume and mount.is_written for mount in mounts)
