"""List, move and release claims."""

from __future__ import annotations

from msgspec.structs import replace

from api.errors import Conflict, NotFound
from api.types.claims import ClaimState, ClaimStatus
from api.types.tasks import TaskState
from manager.claims.core.binding import has_container
from manager.claims.core.labels import is_stateful
from manager.cluster.env import ClusterEnv
from manager.cluster.refs import resolve
from manager.core.dispatcher.network_members import is_member
from manager.core.objects.claim import Claim, claim_id
from manager.core.objects.task import Task
from manager.core.orchestrator.actions import SetDesiredState
from manager.core.orchestrator.apply_actions import apply_action
from manager.core.orchestrator.replicated import get_replicas
from manager.core.orchestrator.view import is_up
from manager.core.store.query import View
from manager.core.store.tables import NODES, slot_key
from manager.core.store.transaction import Transaction

_MAX_SLOT_DIGITS = 9


class NoSuchClaim(NotFound):
    """No slot with this name has a claim."""

    def __init__(self, name: str) -> None:
        super().__init__(f"claim {name} not found: a claim is named SERVICE.SLOT, such as db.1")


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
    claims = sorted(view.claims, key=lambda claim: (claim.service_name, claim.slot))
    return [render_claim(view, claim) for claim in claims]


async def move_claim(env: ClusterEnv, name: str, node_ref: str) -> None:
    """Bind a slot to another node. Its task starts there only if that node has its volumes.

    Errors:  NoSuchClaim, ClaimInUse, NoSuchNode, AmbiguousRef.
    """

    def change(tx: Transaction) -> None:
        claim, node = _vacate_slot(tx, name), resolve(NODES, tx.nodes, node_ref)
        tx.claims.update(replace(claim, node_id=node.id, hostname=node.description.Hostname))

    await env.store.update(change)


async def release_claim(env: ClusterEnv, name: str) -> None:
    """Let a slot start on any node, with new volumes. The old volumes are not deleted.

    Errors:  NoSuchClaim, ClaimInUse.
    """
    await env.store.update(lambda tx: tx.claims.remove(_vacate_slot(tx, name).id))


def resolve_claim(state: View | Transaction, name: str) -> Claim:
    """Return the claim with the name `SERVICE.SLOT`. Errors: NoSuchClaim."""
    service_name, _, slot = name.rpartition(".")
    is_slot = slot.isdecimal() and len(slot) <= _MAX_SLOT_DIGITS
    claim = state.claims.get(claim_id(service_name, int(slot))) if is_slot else None
    if claim is None:
        raise NoSuchClaim(name)
    return claim


def render_claim(view: View, claim: Claim) -> ClaimStatus:
    """Return a claim with the state of its slot."""
    node = view.nodes.get(claim.node_id)
    state, reason = _describe_slot(view, claim)
    return ClaimStatus(
        Name=claim.name,
        Service=claim.service_name,
        Slot=claim.slot,
        NodeID=claim.node_id,
        Hostname=claim.hostname if node is None else node.description.Hostname,
        Volumes=claim.volumes,
        State=state,
        Reason=reason,
    )


def _describe_slot(view: View, claim: Claim) -> tuple[ClaimState, str]:
    service = view.services.find(name=claim.service_name)
    if service is None:
        return ClaimState.UNUSED, "the service was removed"
    if not is_stateful(service.spec):
        return ClaimState.UNUSED, "the service is no longer stateful"
    if claim.slot > get_replicas(service.spec):
        return ClaimState.UNUSED, "the service was scaled down"
    tasks = sorted(_list_tasks(view, claim), key=lambda task: -task.meta.created_ns)
    if tasks and tasks[0].status.State is TaskState.RUNNING:
        if is_up(view.nodes.get(tasks[0].node_id)):
            return ClaimState.RUNNING, ""
        return ClaimState.WAITING, "its node is down"
    # A task that is being restarted has no error yet, but its predecessor has.
    errors = (task.status.Err for task in tasks[:2] if task.status.Err)
    return ClaimState.WAITING, next(errors, "its task is not running yet")


def _vacate_slot(tx: Transaction, name: str) -> Claim:
    """Shut down the tasks that a claim has placed, and return the claim.

    Otherwise a task on a down node would continue there later, without its claim.
    """
    claim = resolve_claim(tx, name)
    for task in filter(is_member, _list_tasks(tx, claim)):
        if has_container(task) and is_up(tx.nodes.get(task.node_id)):
            raise ClaimInUse(claim)
        apply_action(tx, SetDesiredState(task.id, TaskState.SHUTDOWN))
    return claim


def _list_tasks(state: View | Transaction, claim: Claim) -> list[Task]:
    service = state.services.find(name=claim.service_name)
    return [] if service is None else state.tasks.by(slot=slot_key(service.id, claim.slot))
