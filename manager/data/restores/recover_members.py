"""Recover the members of replication groups, which `core/group_recovery.py` plans."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Container, Mapping, Sequence
from functools import partial
from typing import TypeAlias

from msgspec.structs import replace

from manager.data.restores.core.group_recovery import (
    MemberRecovery,
    plan_member_recovery,
    plan_new_clone,
)
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.data.restores.core.start import describe_restore
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import (
    MemberData,
    explain_no_clone,
    explain_no_quorum,
    iter_all_members,
    list_member_data,
)
from manager.routing.env import ClusterEnv
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.queries.volume_ids import VolumeID
from manager.state.queries.volume_operations import list_claim_operations
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Conflict, InvalidArgument, NotFound, PermissionDenied
from skep.api.ids import new_object_id
from skep.api.types.data.restores import RecoveryPlan, RecoveryRequest, RestorePlan
from skep.process.printable import sanitize_line

ReadSnapshots: TypeAlias = Callable[
    [Sequence[VolumeID]], Awaitable[Mapping[VolumeID, Sequence[StoredSnapshot] | str]]
]


async def recover_members(
    env: ClusterEnv,
    request: RecoveryRequest,
    node_ids: Container[str],
    target: Node | None,
    read: ReadSnapshots,
) -> list[RestorePlan]:
    """Start or follow one restore for each group with members on these nodes. Errors: NotFound."""
    members = _list_permitted(env, env.store.view())
    names = {name for member in members for name in (member.name, member.consumer.name)}
    if unknown := sorted({*(request.Rebuild or ())} - names):
        raise NotFound(f"--rebuild: {sanitize_line(unknown[0][:64])} is not a replication group")
    groups: dict[str, list[MemberData]] = {}
    for member in members:
        if member.node_id in node_ids:
            groups.setdefault(member.service.id, []).append(member)
    return [
        _find_running(env, lost[0]) or await _recover_group(env, request, lost, target, read)
        for lost in groups.values()
    ]


async def clone_member(env: ClusterEnv, request: RecoveryRequest) -> RecoveryPlan:
    """Give one member empty volumes at its home. Errors: InvalidArgument, NotFound, Conflict."""
    if request != RecoveryRequest(Member=request.Member, DryRun=request.DryRun):
        raise InvalidArgument("--member takes neither a node nor a choice of data")

    def find(state: State) -> MemberData:
        for member in _list_permitted(env, state):
            if member.name == request.Member:
                return member
        name = sanitize_line(str(request.Member)[:64])
        raise NotFound(f"{name} is not a member of a replication group: write SERVICE.SLOT")

    operation_id = new_object_id()
    plan = _find_running(env, find(await env.store.read_current())) or await _store(
        env, request, lambda tx: plan_new_clone(tx, find(tx), operation_id)
    )
    return RecoveryPlan(Groups=[plan])


async def _recover_group(
    env: ClusterEnv,
    request: RecoveryRequest,
    lost: Sequence[MemberData],
    target: Node | None,
    read: ReadSnapshots,
) -> RestorePlan:
    view, service, stack = env.store.view(), lost[0].service, lost[0].consumer.stack
    name = service.spec.Name
    rebuild = next((r for r in request.Rebuild or () if r.partition(".")[0] == name), "")
    first, slots = list_member_data(view, service)[0], [member.slot for member in lost]
    needs_backups = rebuild or explain_no_quorum(view, service, slots)
    snapshots = await read([VolumeID(v, stack) for v in first.replicated]) if needs_backups else {}
    recovery = MemberRecovery(
        operation_id=new_object_id(),
        service_id=service.id,
        node_ids=[member.node_id for member in lost],
        is_forced=request.Force,
        target=target,
        rebuild=rebuild,
        is_from_backups=request.UseCopies is False,
        snapshots={volume.name: listed for volume, listed in snapshots.items()},
    )
    try:
        return await _store(env, request, partial(plan_member_recovery, request=recovery))
    except (Conflict, NotFound, PermissionDenied) as error:
        is_down = explain_no_clone(view, service, slots)
        problem = f"cannot replace {', '.join(member.name for member in lost)}: {error.message}"
        return RestorePlan(Services=[name] if is_down else [], Problems=[problem])


def _list_permitted(env: ClusterEnv, state: State) -> list[MemberData]:
    return [
        member
        for member in iter_all_members(state)
        if env.rights is UNRESTRICTED or env.rights.allows("update", "claim", member.consumer.stack)
    ]


def _find_running(env: ClusterEnv, member: MemberData) -> RestorePlan | None:
    view = env.store.view()
    operations = (o for claim in member.claims for o in list_claim_operations(view, claim))
    return next(
        (describe_restore(view, o, env.store.now_ns()) for o in operations if o.group), None
    )


async def _store(
    env: ClusterEnv, request: RecoveryRequest, change: Callable[[Transaction], RestorePlan]
) -> RestorePlan:
    if request.DryRun:
        return replace(await env.store.dry_run(change), OperationID="")
    return await env.store.update(change)
