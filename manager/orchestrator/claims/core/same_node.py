"""Find the one node of a stack's services with `skep.same-node`, which are its *members*.

The node is not stored. It is the first of these that exists:

    the home of the members' data
    the node of their oldest task, unless it is down or drained, or another suits them better
    the least busy node that suits all of them

A task's own claims always win, so the label never separates a task from its data.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    build_consumer,
    get_task_consumer,
    has_auto_claims,
    list_colocation_group,
    list_group_claims,
)
from manager.orchestrator.claims.core.labels import is_claim_exempt
from manager.orchestrator.claims.core.node_choice import choose_group_node, list_suitable_nodes
from manager.scheduler.core.constraint import is_met, parse_constraints
from manager.scheduler.core.place import NO_NODE
from manager.state.objects.claim import Claim
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.task import Task
from manager.state.queries.mounts import list_mounts
from manager.state.queries.node_status import has_disk_fault, may_keep_tasks
from manager.state.queries.stacks import find_latest, list_services
from manager.state.queries.targets import is_live_task
from skep.api.labels.table.services import SAME_NODE
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState

LEAVE_HINT = f"give a service that may run elsewhere the label {SAME_NODE}=false"


def is_member(spec: ServiceSpec) -> bool:
    """Return whether a service runs on the same node as the other members of its stack."""
    return SAME_NODE.read(spec.Labels) and spec.Mode.Global is None and spec.Mode.GlobalJob is None


def is_member_task(task: Task) -> bool:
    """Return whether a task was created from the spec of a member."""
    return task.slot > 0 and task.one_off is None and SAME_NODE.read(task.service_labels)


def list_members(state: State, stack: str) -> list[VolumeConsumer]:
    """Return a stack's members, including those that a later phase of its deploy creates."""
    specs = {s.spec.Name: s.spec for s in list_services(state, stack) if get_owner(s) == stack}
    revision = find_latest(state, stack)
    if revision is not None and revision.has_pending_writes:
        specs |= {name: saved.spec for name, saved in revision.snapshot.services.items()}
    has_homes = has_auto_claims(state, stack)
    return [
        build_consumer(spec, stack, has_auto_claims=has_homes)
        or VolumeConsumer(spec=spec, stack=stack, has_auto_claims=False, slot=0, mounts=[])
        for spec in filter(is_member, specs.values())
    ]


def list_followed_members(state: State, task: Task) -> list[VolumeConsumer]:
    """Return the members whose node a task needs: it is one, or shares data with one."""
    if not is_member_task(task) and not (task.slot and list_mounts(task.spec)):
        return []
    service, slot = state.services.get(task.service_id), get_task_consumer(state, task)
    if service is None or task.one_off or not (stack := get_owner(service)):
        return []
    if slot and not slot.has_auto_claims and any(mount.is_written for mount in slot.mounts):
        return []  # it would leave its data behind, since that gets no home
    if not is_member_task(task):
        group = list_colocation_group(state, slot) if slot else []
        if not any(other.stack == stack and is_member(other.spec) for other in group):
            return []
    return list_members(state, stack)


def list_member_claims(state: State, members: Sequence[VolumeConsumer]) -> list[Claim]:
    """Return the claims on the members' data. The first decides the node."""
    claims = list_group_claims(state, (m for m in members if not is_claim_exempt(m.spec.Labels)))
    # During a recovery, some homes are still on the lost node.
    return sorted(claims, key=lambda c: (not may_keep_tasks(state.nodes.get(c.node_id)), c.name))


def iter_member_tasks(state: State, members: Sequence[VolumeConsumer]) -> Iterator[Task]:
    """Yield the members' tasks that have a node, and are meant to run."""
    for service in (s for member in members for s in state.services.by(name=member.name)):
        for task in state.tasks.by(service=service.id):
            is_wanted = task.desired_state <= TaskState.COMPLETE
            if is_wanted and is_live_task(task) and is_member_task(task):
                yield task


def find_member_node(state: State, members: Sequence[VolumeConsumer]) -> str:
    """Return the id of the node that the members' data or tasks have settled; "" if none."""
    if claims := list_member_claims(state, members):
        return claims[0].node_id
    tasks = sorted(iter_member_tasks(state, members), key=lambda t: (t.meta.created_ns, t.id))
    for node in filter(None, map(state.nodes.get, dict.fromkeys(t.node_id for t in tasks))):
        is_usable = may_keep_tasks(node) and not has_disk_fault(node)
        if is_usable and (_is_allowed(members, node) or not list_suitable_nodes(state, members)):
            return node.id
    return ""


def choose_member_node(state: State, members: Sequence[VolumeConsumer]) -> str:
    """Return the id of the members' node, or of the best new one; NO_NODE if none suits them."""
    if node_id := find_member_node(state, members):
        return node_id

    def rank(node: Node) -> tuple[int, str]:
        # Pulls do not count, so that the tasks start on the node that has pulled their images.
        tasks = state.tasks.by(node=node.id)
        return sum(is_live_task(task) and not task.pull_for for task in tasks), node.id

    nodes = sorted(state.nodes.scan(), key=rank)
    return choose_group_node(state, members, [*(node.id for node in nodes), NO_NODE])


def explain_no_member_node(members: Sequence[VolumeConsumer], requirement: str) -> str:
    """Return the reason and the remedy when no single node suits all members."""
    names = ", ".join(sorted(member.name for member in members))
    return (
        f"the tasks of {names} must run on one node, but no node {requirement}: change their "
        f"placement; or {LEAVE_HINT}"
    )


def _is_allowed(members: Sequence[VolumeConsumer], node: Node) -> bool:
    placements = filter(None, (member.spec.TaskTemplate.Placement for member in members))
    return all(is_met(parse_constraints(placement.Constraints), node) for placement in placements)
