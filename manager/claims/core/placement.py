"""Keep the pending task of a claimed slot on its node, and explain why it waits."""

from __future__ import annotations

from msgspec.structs import replace

from api.types.nodes import NodeAvailability, NodeState
from api.types.tasks import TaskState
from manager.claims.core.binding import find_claim
from manager.core.objects.claim import Claim
from manager.core.objects.node import Node
from manager.core.objects.task import Task
from manager.core.store.query import View
from manager.core.store.transaction import Transaction


def pin_to_claim(state: View | Transaction, task: Task) -> Task:
    """Return a task as the scheduler must see it: if pending, preassigned to its claim's node.

    The stored task keeps no node until it is assigned, so it follows a claim that is moved.
    """
    claim = find_claim(state, task) if task.status.State is TaskState.PENDING else None
    return task if claim is None else replace(task, node_id=claim.node_id)


def explain_pending(state: View | Transaction, task: Task, reason: str) -> str:
    """Return the scheduler's reason for not placing a task, in terms of its claim if it has one."""
    claim = find_claim(state, task)
    if claim is None:
        return reason
    node = state.nodes.get(claim.node_id)
    hostname = claim.hostname if node is None else node.description.Hostname
    cause = _describe_absence(claim, node) or f"cannot take the task: {reason}"
    data = f"the volume {claim.volumes[0]}" if claim.volumes else "its volume"
    return f"waits for {data} on {hostname}, which {cause}"


def _describe_absence(claim: Claim, node: Node | None) -> str:
    """Return why a claim's node takes no tasks; "" if it does."""
    if node is None:
        return (
            f"has left the swarm: use `skep claim move {claim.name} NODE` if NODE has the data, "
            f"or `skep claim release {claim.name}` to start without it"
        )
    if node.status.State != NodeState.READY:
        return "is down"
    if node.spec.Availability == NodeAvailability.DRAIN:
        return "is drained"
    return "is paused" if node.spec.Availability == NodeAvailability.PAUSE else ""
