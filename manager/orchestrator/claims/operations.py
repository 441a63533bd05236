"""List, move and release claims, which pin volumes and stateful slots to nodes."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.architectures import explain_other_architecture
from manager.orchestrator.claims.core.binding import has_container, store_claim
from manager.orchestrator.claims.core.consumers import (
    State,
    get_service_consumer,
    get_task_consumer,
    list_claim_services,
    list_consumer_claims,
    uses_claim,
)
from manager.orchestrator.claims.core.discards import record_discard
from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.claims.core.member_data import (
    MemberData,
    check_not_dissolving,
    explain_no_clone,
    find_claim_member,
    iter_all_members,
    list_member_data,
)
from manager.orchestrator.claims.core.placement import (
    describe_serving,
    find_serving_task,
    get_hostname,
)
from manager.orchestrator.claims.core.setbacks import accept_data
from manager.orchestrator.core.actions import SetDesiredState
from manager.orchestrator.core.apply_actions import apply_action
from manager.orchestrator.core.replicated import get_replicas
from manager.routing.env import ClusterEnv
from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.core.tables import NODES, slot_key
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim, claim_id, source_claim_id
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from manager.state.queries.replication import is_replication_group
from manager.state.queries.targets import is_live_task
from manager.state.queries.volume_ids import list_volume_claims
from manager.state.queries.volume_operations import VolumeBusy, list_claim_operations
from manager.state.refs import resolve
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, NotFound
from skep.api.types.data.claims import ClaimState, ClaimStatus
from skep.api.types.tasks import TaskState

_MAX_SLOT_DIGITS = 9


class NoSuchClaim(NotFound):
    """No slot, volume or host directory with this name has a claim."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"claim {name} not found: a claim is named SERVICE.SLOT, such as db.1, or as its volume"
        )


class ClaimInUse(Conflict):
    """A task still writes to the claim's volumes."""

    def __init__(self, claim: Claim) -> None:
        super().__init__(
            f"claim {claim.name} is in use by a task on {claim.hostname}: drain that node or scale "
            "the service down, and wait until the task has stopped"
        )


def list_claims(env: ClusterEnv) -> list[ClaimStatus]:
    """Return all claims, sorted by service and slot."""
    view = env.store.view()
    claims = [claim for claim in view.claims if claim.node_id]
    claims.sort(key=lambda claim: (claim.service_name, claim.slot, claim.source))
    names = {c.id: [*member.replicated] for member in iter_all_members(view) for c in member.claims}
    return [replace(render_claim(view, c), GroupVolumes=names.get(c.id, [])) for c in claims]


async def move_claim(env: ClusterEnv, name: str, node_ref: str) -> list[str]:
    """Pin a slot or a volume to another node, and return any warnings.

    The data is not copied, and tasks start on the new node only if their volumes exist there.
    The present node may be named too, which accepts data that was set back.
    Errors:  NoSuchClaim, ClaimInUse, NoSuchNode, AmbiguousRef.
    """

    def change(tx: Transaction) -> list[str]:
        claims = _resolve_or_claim(tx, name, env.rights)
        warnings = move_claims(tx, claims, resolve(NODES, tx.nodes, node_ref))
        accept_data(tx, [tx.claims.require(claim.id) for claim in claims])
        return warnings

    return await env.store.update(change)


def move_claims(tx: Transaction, claims: Iterable[Claim], node: Node) -> list[str]:
    """Move claims, along with any other claims on the same volumes, and return warnings.

    Errors:  ClaimInUse.
    """
    # Skip claims already on the node: they may have moved with another claim in the same command.
    moved = {claim.id: claim for claim in claims if claim.node_id != node.id}
    for claim in (queue := [*moved.values()]):
        for other in (c for source in claim.sources for c in tx.claims.by(source=source)):
            # The slots of one stateful service can be moved independently.
            is_sibling = not (claim.source or other.source) and (
                other.service_name == claim.service_name
            )
            if other.node_id == claim.node_id and other.id not in moved and not is_sibling:
                queue.append(moved.setdefault(other.id, other))
    if member := find_claim_member(tx, moved.values()):
        _check_own_node(tx, member, node)
        moved |= {claim.id: claim for claim in member.claims}
    warnings = [warning for claim in moved.values() for warning in _stop_claim_tasks(tx, claim)]
    for claim in moved.values():
        if reason := explain_other_architecture(tx, claim.name, claim.architecture, node):
            warnings.append(f"{reason}, so do not start it on copied files")
        hostname = node.description.Hostname
        tx.claims.update(replace(claim, node_id=node.id, hostname=hostname, setback=None))
    return warnings


def _check_own_node(state: State, member: MemberData, node: Node) -> None:
    for other in list_member_data(state, member.service):
        if other.slot != member.slot and other.node_id == node.id:
            raise Conflict(
                f"{node.display_name} is the home of {other.name}, and two members of a "
                "replication group would be lost together there: choose another node"
            )


async def release_claim(env: ClusterEnv, name: str) -> list[str]:
    """Release a claim, and return any warnings.

    Its tasks may then start on any node, with new volumes. No volume is deleted.
    Errors:  NoSuchClaim, ClaimInUse.
    """

    def change(tx: Transaction) -> list[str]:
        claims = _resolve_or_claim(tx, name, env.rights)
        check_not_dissolving(tx, claims)
        member = find_claim_member(tx, claims)
        is_replicated = member is not None and get_replicas(member.service.spec) > 0
        if member is not None and is_replicated:
            _check_release(tx, member)
            claims = member.claims
        warnings = [warning for claim in claims for warning in _stop_claim_tasks(tx, claim)]
        for claim in claims:
            tx.claims.remove(claim.id)
        for claim in claims:
            _record_release(tx, claim, is_replicated=is_replicated)
        return warnings

    return await env.store.update(change)


def _check_release(state: State, member: MemberData) -> None:
    if reason := explain_no_clone(state, member.service, [member.slot]):
        raise Conflict(
            f"{member.name} may have the last copy of acknowledged writes, since {reason}. If its "
            f"node is lost, `skep node recover {get_hostname(state, member.claims[0])}` shows the "
            "choices; to start without any data, first remove the service"
        )


def resolve_claims(state: State, name: str, rights: Rights | Unrestricted) -> list[Claim]:
    """Return the named claim; for `SERVICE.SLOT`, the claims on all data that the slot mounts.

    Errors:  NoSuchClaim; Conflict if the name matches volumes in several of the user's scopes.
    """
    claims = _list_slot_claims(state, name)
    if claims:
        return claims
    claims = [claim for claim in state.claims.by(source_name=name) if claim.node_id]
    claims = claims or [c for c in state.claims.by(source=name) if find_claim_member(state, [c])]
    claims = [claim for claim in claims if _may_update(rights, claim.owner)] or claims[:1]
    if len(claims) > 1:
        raise Conflict(f"several claims are named {name}: name a slot instead, as SERVICE.SLOT")
    if not claims:
        raise NoSuchClaim(name)
    return claims


def render_claim(view: View, claim: Claim) -> ClaimStatus:
    """Return a claim with the state of its tasks."""
    state, reason = _get_source_state(view, claim) if claim.source else _get_slot_state(view, claim)
    service = view.services.find(name=claim.service_name) if claim.service_name else None
    return ClaimStatus(
        Name=claim.name,
        Service=claim.service_name,
        Slot=claim.slot,
        NodeID=claim.node_id,
        Hostname=get_hostname(view, claim),
        Volumes=claim.volumes,
        State=state,
        Reason=reason,
        IsUncleaned=claim.is_uncleaned,
        IsMember=service is not None and is_replication_group(service.spec),
    )


def _list_slot_claims(state: State, name: str) -> list[Claim]:
    service_name, _, digits = name.rpartition(".")
    if not service_name or not digits.isdecimal() or len(digits) > _MAX_SLOT_DIGITS:
        return []
    slot, service = int(digits), state.services.find(name=service_name)
    consumer = None if service is None else get_service_consumer(state, service)
    if consumer is None:
        claims = state.claims.by(unnamed=f"{service_name}.{slot}")
    else:
        claims = list_consumer_claims(state, consumer.in_slot(slot))
    slot_claim = state.claims.get(claim_id(service_name, slot))
    return [*filter(None, [slot_claim]), *(claim for claim in claims if claim.source)]


def _may_update(rights: Rights | Unrestricted, stack: str) -> bool:
    return rights is UNRESTRICTED or rights.allows("update", "claim", stack)


def _resolve_or_claim(tx: Transaction, name: str, rights: Rights | Unrestricted) -> list[Claim]:
    """Resolve the name to existing claims, or create a claim for an adoptable volume."""
    try:
        return resolve_claims(tx, name, rights)
    except NoSuchClaim:
        copies = tx.node_volumes.by(volume=name)
        if not copies or list_volume_claims(tx, name, copies[0].owner):
            raise
    owner, node = copies[0].owner, tx.nodes.require(copies[0].node_id)
    claim = Claim(
        id=source_claim_id(owner, name),
        node_id=node.id,
        hostname=node.description.Hostname,
        owner=owner,
        source=name,
        volumes=[name],
    )
    return [store_claim(tx, claim)]


def _record_release(tx: Transaction, claim: Claim, *, is_replicated: bool) -> None:
    """Store tombstones, so that the next deploy does not adopt the volumes just released."""
    if tx.schema < FIELDS[Claim]["source"]:
        return
    for volume in claim.volumes:
        if not volume.startswith("/") and not list_volume_claims(tx, volume, claim.owner):
            tombstone_id = source_claim_id(claim.realm, volume)
            store_claim(tx, Claim(id=tombstone_id, owner=claim.owner, source=volume))
            # If the volume is within reach, the tasks may well start on it again.
            is_missing = has_volume(tx, claim.node_id, volume) is False
            if not is_replicated and (is_missing or not is_up(tx.nodes.get(claim.node_id))):
                record_discard(tx, volume, claim.owner)


def _get_slot_state(view: View, claim: Claim) -> tuple[ClaimState, str]:
    service = view.services.find(name=claim.service_name)
    if service is None:
        return ClaimState.UNUSED, "the service was removed"
    if not is_stateful(service.spec):
        return ClaimState.UNUSED, "the service is no longer stateful"
    if claim.slot > get_replicas(service.spec):
        return ClaimState.UNUSED, "the service was scaled down"
    return _get_tasks_state(view, _list_tasks(view, claim))


def _get_source_state(view: View, claim: Claim) -> tuple[ClaimState, str]:
    tasks = _list_tasks(view, claim)
    live_tasks = [
        task
        for task in tasks
        if task.desired_state <= TaskState.COMPLETE and task.status.State <= TaskState.RUNNING
    ]
    if not live_tasks:
        return ClaimState.UNUSED, "no task mounts it"
    running = [
        task
        for task in live_tasks
        if task.status.State is TaskState.RUNNING and is_up(view.nodes.get(task.node_id))
    ]
    return _get_tasks_state(view, running or tasks)


def _get_tasks_state(view: View, tasks: list[Task]) -> tuple[ClaimState, str]:
    tasks = sorted(tasks, key=lambda task: -task.meta.created_ns)
    if serving := find_serving_task(view, tasks):
        return ClaimState.RUNNING, f"its node is down, {describe_serving(serving)}"
    if tasks and tasks[0].status.State is TaskState.RUNNING:
        if is_up(view.nodes.get(tasks[0].node_id)):
            return ClaimState.RUNNING, ""
        return ClaimState.WAITING, "its node is down"
    # A task that is being restarted has no error yet, but its predecessor has.
    errors = (task.status.Err for task in tasks[:2] if task.status.Err)
    return ClaimState.WAITING, next(errors, "its task is not running yet")


def _stop_claim_tasks(tx: Transaction, claim: Claim) -> list[str]:
    """Shut down the tasks that a claim has placed, and return warnings.

    Without this, a task on a down node would keep running unclaimed when the node reconnects.
    Errors:  ClaimInUse, VolumeBusy.
    """
    if operations := list_claim_operations(tx, claim):
        raise VolumeBusy(operations[0])
    if claim.has_unready_copy:
        raise Conflict(
            f"the data copy in {claim.name} is not ready: deploy its stack, or delete it with "
            f"`skep volume rm {claim.name}`"
        )
    one_offs = (
        task
        for service in list_claim_services(tx, claim)
        for task in tx.tasks.by(one_off=service.id)
        if uses_claim(tx, task, claim)
    )
    stopped = []
    for task in filter(is_live_task, [*_list_tasks(tx, claim), *one_offs]):
        if has_container(task) and not _has_mounted(tx, task, claim):
            continue
        if has_container(task) and is_up(tx.nodes.get(task.node_id)):
            raise ClaimInUse(claim)
        apply_action(tx, SetDesiredState(task.id, TaskState.SHUTDOWN))
        stopped.append(task)
    if (serving := find_serving_task(tx, stopped)) is None:
        return []
    hostname = get_hostname(tx, claim)
    return [
        f"{serving.slot_name} still serves with its data on {hostname}, which has only lost its "
        f"daemon or its link to the managers: the task now loses its traffic, and all that it has "
        f"written stays on {hostname}"
    ]


def _has_mounted(state: State, task: Task, claim: Claim) -> bool:
    """Return whether a task mounts the claim's data.

    False for an anonymous volume from an earlier spec or image, which only affects placement.
    """
    if not (claim.source and claim.slot) or claim.source in (task.status.UnnamedVolumes or ()):
        return True
    consumer = get_task_consumer(state, task)
    return consumer is not None and any(mount.source == claim.source for mount in consumer.mounts)


def _list_tasks(state: State, claim: Claim) -> list[Task]:
    services = list_claim_services(state, claim)
    if claim.slot:
        keys = (slot_key(service.id, claim.slot) for service in services)
        return [task for key in keys for task in state.tasks.by(slot=key)]
    return [
        task
        for service in services
        for task in state.tasks.by(service=service.id)
        if uses_claim(state, task, claim)
    ]
