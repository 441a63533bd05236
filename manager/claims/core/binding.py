"""The life of a claim. Each step runs in the transaction that changes the slot's task.

               task assigned               container created
    no claim ────────────────► reserved ─────────────────────► bound
       ▲ ▲                        │                              │
       │ └────────────────────────┘                              │
       │     task ended without a container                      │
       └─────────────────────────────────────────────────────────┘
                            skep claim release

A reserved claim has a node but no volumes. It holds the slot too, because a node that has gone
silent may have started the task. A slot that ran before its service got the label is bound at once.
"""

from __future__ import annotations

from msgspec.structs import replace

from api.errors import SkepError
from api.types.claims import CLAIMED_VOLUMES_LABEL
from api.types.tasks import TaskState
from manager.claims.core.labels import is_stateful_task, list_slot_volumes
from manager.core.dispatcher.network_members import is_member
from manager.core.objects.claim import Claim, claim_id
from manager.core.objects.owners import get_owner
from manager.core.objects.task import Task
from manager.core.store.additions import KINDS
from manager.core.store.query import View
from manager.core.store.tables import CLAIMS, slot_key
from manager.core.store.transaction import Transaction

# Earlier volumes stay in the claim, for rollbacks.
_MAX_EARLIER_VOLUMES = 50


def find_claim(state: View | Transaction, task: Task) -> Claim | None:
    """Return the claim that binds a task; None if its slot has none, or it is not stateful."""
    if not is_stateful_task(task):
        return None
    return state.claims.get(claim_id(task.service_name, task.slot))


def has_container(task: Task) -> bool:
    """Return whether a task's node has created its container, and therefore its volumes."""
    return task.status.ContainerStatus is not None


def adopt_slot(tx: Transaction, task: Task) -> None:
    """Before a task is created: bind its slot to the node where it ran without the label."""
    if not _uses_claims(tx, task) or find_claim(tx, task) is not None:
        return
    predecessors = _list_slot_tasks(tx, task)
    if any(map(is_stateful_task, predecessors)):
        return  # the claim was released, or its task never started
    started = [other for other in predecessors if has_container(other)]
    if started:
        # During a rollout the slot has two running tasks. The older one has the data.
        running = [other for other in started if other.status.State <= TaskState.RUNNING]
        owner = running[0] if running else started[-1]
        tx.claims.create(_with_volumes(_new_claim(tx, owner), owner))


def reserve_node(tx: Transaction, task: Task) -> Task | None:
    """Claim the node that a task is being assigned to, and return the task to store.

    Returns None if the slot is bound to another node: the scheduler's decision is then outdated.
    """
    if not _uses_claims(tx, task):
        return task
    claim = find_claim(tx, task) or tx.claims.create(_new_claim(tx, task))
    if claim.node_id != task.node_id:
        return None
    labels = {**task.service_labels, CLAIMED_VOLUMES_LABEL: ",".join(claim.volumes)}
    return replace(task, service_labels=labels)


def record_status(tx: Transaction, old: Task, task: Task) -> None:
    """After a status report: bind the task's volumes, or drop a reservation that was not used."""
    claim = find_claim(tx, task)
    if claim is None or claim.node_id != task.node_id or has_container(old):
        return
    if has_container(task):
        bound = _with_volumes(claim, task)
        if bound != claim:
            tx.claims.update(bound)
    elif not claim.volumes and not any(map(is_member, _list_slot_tasks(tx, task))):
        tx.claims.remove(claim.id)


def _uses_claims(tx: Transaction, task: Task) -> bool:
    # An older leader may have stored the label before all managers could read claims.
    return is_stateful_task(task) and tx.schema >= KINDS[CLAIMS.kind]


def _list_slot_tasks(tx: Transaction, task: Task) -> list[Task]:
    """Return the stored tasks of a task's slot, oldest first."""
    tasks = tx.tasks.by(slot=slot_key(task.service_id, task.slot))
    return sorted(tasks, key=lambda other: other.meta.created_ns)


def _new_claim(tx: Transaction, task: Task) -> Claim:
    node = tx.nodes.get(task.node_id)
    return Claim(
        id=claim_id(task.service_name, task.slot),
        service_name=task.service_name,
        slot=task.slot,
        node_id=task.node_id,
        hostname=task.node_id if node is None else node.description.Hostname,
        owner=get_owner(tx.services.get(task.service_id)),
    )


def _with_volumes(claim: Claim, task: Task) -> Claim:
    """Return a claim with the volumes of a task, followed by its earlier volumes."""
    try:
        volumes = list_slot_volumes(task.spec, task.service_name, task.service_labels, task.slot)
    except SkepError:  # a spec from before the label may need other placeholders
        return claim
    earlier = [name for name in claim.volumes if name not in volumes]
    return replace(claim, volumes=[*volumes, *earlier[:_MAX_EARLIER_VOLUMES]])
