"""Recover lost nodes: start a restore for each group of their volumes."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Final, TypeAlias

from msgspec.structs import replace

from manager.data.core.groups import DataGroup, find_group, index_slots
from manager.data.core.locations import DataLocation, may_list
from manager.data.repositories.core.access import Repository
from manager.data.restores.core.lost_data import list_node_data
from manager.data.restores.core.lost_nodes import find_lost_nodes, is_gone, select_nodes
from manager.data.restores.core.recovery import plan_group
from manager.data.restores.core.recovery_request import GroupRequest, list_wanted_volumes
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.data.restores.core.standby import is_newest_data
from manager.data.restores.core.start import describe_restore
from manager.data.restores.recover_members import clone_member, recover_members
from manager.data.restores.snapshots import find_repository, read_snapshots
from manager.data.restores.standby import read_offers
from manager.orchestrator.claims.core.consumers import VolumeConsumer
from manager.orchestrator.claims.core.member_data import find_volume_member, iter_all_members
from manager.routing.env import ClusterEnv
from manager.services.core.backup_settings import find_backup_settings
from manager.state.core.query import View
from manager.state.core.tables import NODES
from manager.state.objects.node import Node
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import is_down_but_serving
from manager.state.queries.previews import get_preview_id
from manager.state.queries.standby_copies import list_standby_copies
from manager.state.queries.volume_ids import VolumeID, find_backup_record
from manager.state.refs import resolve
from manager.tunnel.tunnels import OpenStream
from skep.api.behavior_changes.v0_5_data import PARTIAL_RESTORES
from skep.api.errors import Conflict, InvalidArgument, NotFound, PermissionDenied, SkepError
from skep.api.ids import new_object_id
from skep.api.types.data.restores import RecoveryPlan, RecoveryRequest, RestorePlan

_MAX_GIVEN_UP: Final = 1000

NodeProbe: TypeAlias = Callable[[Node], Awaitable[bool]]


async def recover_nodes(
    env: ClusterEnv, open_stream: OpenStream, is_running: NodeProbe, request: RecoveryRequest
) -> RecoveryPlan:
    """Start the restores that have not started yet, and return them with those in progress.

    A group that cannot be restored is reported in the plan, and does not hold up the others.
    Errors:  InvalidArgument, NotFound, Conflict.
    """
    if request.Member:
        return await clone_member(env, request)
    if bool(request.Node) == request.All:
        raise InvalidArgument("name the lost node, or use --all")
    if len(request.Without) > _MAX_GIVEN_UP:
        raise InvalidArgument(f"give up at most {_MAX_GIVEN_UP} volumes at a time")
    view = await env.store.read_current()
    lost = find_lost_nodes(view, request, await _find_silent_nodes(view, is_running, request))
    if lost.undecided:
        return RecoveryPlan(Undecided=lost.undecided)
    target = _resolve_target(view, request.To) if request.To else None
    plan = RecoveryPlan(Nodes=sorted({*lost.names.values()}), Problems=[*lost.problems])
    running = _list_running(env, view, lost.names)
    plan.Groups.extend(describe_restore(view, o, env.store.now_ns()) for o in running)
    read = partial(_read_all, env, open_stream, named=request.Repository)
    members = await recover_members(env, request, lost.names, target, read)
    plan.Groups.extend(m for m in members if all(m.OperationID != o.id for o in running))
    groups = _find_groups(env, view, lost.names, running, request, plan)
    offers = [
        {} if request.UseCopies is False else await read_offers(open_stream, view, group, at.owner)
        for at, group in groups
    ]
    # A repository may be lost with the node, so it is read only if it can have the newest data.
    volumes = [
        VolumeID(name, location.owner)
        for (location, group), offered in zip(groups, offers, strict=True)
        for name in list_wanted_volumes(group, request.Without)
        if request.Repository or not is_newest_data(view, name, location.owner, offered.get(name))
    ]
    warnings = plan.Warnings if is_change_disabled(view, PARTIAL_RESTORES) else None
    snapshots = await _read_all(env, open_stream, volumes, request.Repository, warnings)
    arrivals = defaultdict[str, list[VolumeConsumer]](list)
    for (location, group), offered in zip(groups, offers, strict=True):
        group_request = GroupRequest(
            operation_id=new_object_id(),
            node_name=lost.names[group.node_id],
            group=group,
            owner=location.owner,
            snapshots={
                v.name: listed for v, listed in snapshots.items() if v.owner == location.owner
            },
            target=target,
            without=request.Without,
            use_copies=request.UseCopies,
            is_forced=not is_gone(view.nodes.get(group.node_id)),
            arrivals=arrivals,
            standby_offers=offered,
        )
        group_plan, node_id = await _start_group(env, group_request, is_dry_run=request.DryRun)
        arrivals[node_id] += group.slots
        plan.Groups.append(group_plan)
    return plan


async def _find_silent_nodes(
    view: View, is_running: NodeProbe, request: RecoveryRequest
) -> set[str]:
    """Return the ids of the request's nodes that count as serving, but may have just died."""
    nodes = [] if request.Force else [*filter(is_down_but_serving, select_nodes(view, request))]
    answers = await asyncio.gather(*(is_running(node) for node in nodes))
    return {node.id for node, is_up in zip(nodes, answers, strict=True) if not is_up}


def _resolve_target(view: View, ref: str) -> Node:
    """Return the named node; of several with that name, the one that is not lost."""
    nodes = [node for node in view.nodes.by(name=ref) if not is_gone(node)]
    return nodes[0] if len(nodes) == 1 else resolve(NODES, view.nodes, ref)


def _list_running(env: ClusterEnv, view: View, node_ids: Iterable[str]) -> list[VolumeOperation]:
    return [
        operation
        for operation in sorted(view.volume_operations, key=lambda operation: operation.sequence)
        if operation.is_active and operation.restore and operation.source_node_id in node_ids
        if may_list(env.rights, operation.owner)
    ]


def _find_groups(
    env: ClusterEnv,
    view: View,
    node_ids: Iterable[str],
    running: Sequence[VolumeOperation],
    request: RecoveryRequest,
    plan: RecoveryPlan,
) -> list[tuple[DataLocation, DataGroup]]:
    """Return the groups that no restore works on, and add the other data's problems to `plan`."""
    groups, index = [], index_slots(view)
    seen_claim_ids = {claim_id for operation in running for claim_id in operation.claim_ids}
    seen_claim_ids |= {claim.id for member in iter_all_members(view) for claim in member.claims}
    for node_id in node_ids:
        data, seen = list_node_data(view, env.rights, node_id, request.Without), set[str]()
        for location in data.locations:
            ids = {claim.id for claim in location.claims}
            is_seen = ids <= seen_claim_ids if ids else location.name in seen
            if not is_seen and not find_volume_member(view, location.name, location.owner):
                group = find_group(view, location, index)
                if _is_disposable(view, location.owner, group, request):
                    plan.Warnings.append(
                        f"the preview {location.owner} has no backup of {location.name}, and stays "
                        f"down: run `skep stack rm {location.owner}`, and deploy it again"
                    )
                else:
                    groups.append((location, group))
                seen.update(group.sources)
                seen_claim_ids.update(claim.id for claim in group.claims)
        plan.Problems.extend(data.problems)
        plan.Warnings.extend(data.warnings)
    return groups


def _is_disposable(view: View, stack: str, group: DataGroup, request: RecoveryRequest) -> bool:
    """Return whether only a preview needs a group's data, and nothing could bring it back."""
    preview_id = get_preview_id(view, stack)
    if not preview_id or request.Repository or request.UseCopies:
        return False
    return all(slot.stack == stack for slot in group.slots) and all(
        {copy.preview_id for copy in view.node_volumes.by(volume=name)} == {preview_id}
        and name not in request.Without
        and not (find_backup_record(view, name, stack) or list_standby_copies(view, name, stack))
        for name in group.sources
    )


async def _read_all(
    env: ClusterEnv,
    open_stream: OpenStream,
    volumes: Sequence[VolumeID],
    named: str,
    warnings: list[str] | None = None,
) -> dict[VolumeID, Sequence[StoredSnapshot] | str]:
    """Return each volume's snapshots or an error message. Each repository is listed once.

    warnings:  accept a partial listing, and append a message about it here.
    """
    view, results = env.store.view(), dict[VolumeID, Sequence[StoredSnapshot] | str]()
    repositories, users = dict[str, Repository](), defaultdict[str, list[VolumeID]](list)
    for volume in volumes:
        if named or _has_repository(view, volume):
            try:
                repository = find_repository(view, env.rights, volume.name, named, volume.owner)
            except SkepError as error:
                results[volume] = error.message
            else:
                repositories[repository.secret] = repository
                users[repository.secret].append(volume)

    async def read(repository: Repository) -> None:
        ids = users[repository.secret]
        try:
            snapshots = await read_snapshots(env, open_stream, repository, "", "export", warnings)
        except Conflict as error:
            results.update(dict.fromkeys(ids, error.message))
        else:
            results.update({v: [s for s in snapshots if s.snapshot.Volume == v.name] for v in ids})

    await asyncio.gather(*map(read, repositories.values()))
    return results


def _has_repository(view: View, volume: VolumeID) -> bool:
    record = find_backup_record(view, *volume)
    return bool((record and record.last_good) or find_backup_settings(view, *volume).repository)


async def _start_group(
    env: ClusterEnv, request: GroupRequest, *, is_dry_run: bool
) -> tuple[RestorePlan, str]:
    """Return a group's plan, and the id of its target node; "" if it has problems."""
    try:
        write = env.store.dry_run if is_dry_run else env.store.update
        plan, node_id = await write(partial(plan_group, request=request))
    except (Conflict, NotFound, PermissionDenied) as error:
        problem = f"cannot restore {', '.join(request.group.sources)}: {error.message}"
        services = sorted({slot.name for slot in request.group.slots})
        return RestorePlan(Services=services, Problems=[problem]), ""
    return (replace(plan, OperationID="") if is_dry_run else plan), node_id
