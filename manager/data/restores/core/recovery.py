"""Plan the recovery of a lost node's data, for one group of volumes at a time."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from manager.data.core.copies import (
    MovedCopy,
    get_operation_prefix,
)
from manager.data.core.groups import DataGroup, list_written_together
from manager.data.core.targets import Demand, choose_node, map_architectures
from manager.data.restores.core.doubts import explain_refusal
from manager.data.restores.core.lost_nodes import is_gone
from manager.data.restores.core.recovery_request import (
    GroupRequest,
    get_restore_point,
    is_needed,
    list_data,
)
from manager.data.restores.core.recovery_sources import choose_source
from manager.data.restores.core.standby import (
    get_volume_owner,
)
from manager.data.restores.core.start import start_restore
from manager.data.restores.core.volumes import check_no_other_users, list_loaders
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import check_not_dissolving
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.restore import Restore, RestoredVolume
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import get_node_name
from manager.state.queries.scopes import may_use_volume
from skep.api.behavior_changes.v0_6 import REJOINED_HOMES
from skep.api.errors import Conflict
from skep.api.types.data.claims import describe_data
from skep.api.types.data.restores import RestorePlan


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
    for source in list_data(group):
        if source in request.without:
            effect = ", and starts empty" if is_needed(group, source) else ""
            plan.Warnings.append(f"{describe_data(source)} is given up{effect}")
        elif _check_rejoined(state, request, source, plan):
            continue
        elif choice := choose_source(state, request, source, plan):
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


def _check_doubts(
    state: State, request: GroupRequest, volumes: Sequence[RestoredVolume], plan: RestorePlan
) -> None:
    """Refuse a failed or shrunken snapshot, unless the user asks for it or has restored it."""
    for volume in () if request.use_copies is False else volumes:
        chosen_id = get_restore_point(request.group, volume.name).snapshot_id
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
