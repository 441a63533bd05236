"""The state machine of a node's drain.

    moving ──► stopping ──► complete
      │           │  └────► forced      the deadline stopped tasks
      └───────────┴───────► cancelled   the node became active or paused

In `moving`, replicated tasks leave the node. In `stopping`, all remaining tasks stop. Tasks of
global services therefore stop last: they often serve the other tasks, as proxies or log collectors.
The drain ends only once the node has also unmounted its cluster volumes, because they would stay
attached if the node were powered off before that. For the same reason, `moving` lasts until other
nodes have the node's local images (`images.py`).

A member of a replication group stops only when its group can spare it, even after the deadline.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from manager.state.objects.image import LocalImage
from manager.state.objects.node import Node, NodeDrain
from manager.state.objects.task import Task
from manager.state.objects.volume import Volume
from manager.state.queries.node_status import is_up
from manager.state.queries.replication import is_group_task
from manager.state.queries.task_state import keeps_running
from skep.api.reasons.tasks import TaskReason
from skep.api.types.cluster_volumes import PublishState
from skep.api.types.nodes import DrainRequest, DrainState, NodeAvailability
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS

DEFAULT_DEADLINE_NS: Final = 5 * MINUTE_NS
_MAX_FORCED_NAMES: Final = 100


def start_drain(now_ns: int) -> NodeDrain:
    """Return a new drain with the default deadline."""
    return NodeDrain(started_ns=now_ns, deadline_ns=now_ns + DEFAULT_DEADLINE_NS)


def request_drain(
    node: Node, request: DrainRequest, now_ns: int, tasks: Iterable[Task] = ()
) -> Node:
    """Apply a `skep node drain` request to a node, and return the updated node.

    If a drain is already in progress, only its deadline can change. A deadline of 0 also stops
    the members of replication groups among the node's `tasks`.
    """
    drain = node.drain
    if node.spec.Availability != NodeAvailability.DRAIN:
        drain = replace(start_drain(now_ns), waits_for_jobs=True)
    if drain is not None and drain.state is DrainState.MOVING and request.Deadline is not None:
        drain = replace(drain, deadline_ns=now_ns + request.Deadline)
    members = [task.name for task in tasks if is_group_task(task) and keeps_running(task)]
    if drain is not None and request.Deadline == 0 and members:
        forced = sorted({*drain.forced, *members})[:_MAX_FORCED_NAMES]
        drain = replace(drain, stops_members=True, forced=forced)
    if drain == node.drain:
        return node
    spec = replace(node.spec, Availability=NodeAvailability.DRAIN.value)
    return replace(node, spec=spec, drain=drain)


def apply_availability_change(node: Node, availability: str, now_ns: int) -> NodeDrain | None:
    """Return the drain record that results from setting a node's availability."""
    was_drained = node.spec.Availability == NodeAvailability.DRAIN
    if was_drained == (availability == NodeAvailability.DRAIN):
        return node.drain
    if not was_drained:
        return start_drain(now_ns)
    if node.drain is None or not node.drain.state.is_active:
        return None
    return replace(node.drain, state=DrainState.CANCELLED, ended_ns=now_ns)


def advance_drain(
    node: Node,
    tasks: Iterable[Task],
    volumes: Iterable[Volume],
    now_ns: int,
    images: Sequence[LocalImage] = (),
) -> NodeDrain | None:
    """Return a node's drain, advanced according to its tasks, its volumes and the deadline.

    The drain of a down node ends at once, since the node cannot report that its tasks have stopped.
    `images` are the node's local images that are still being copied.
    """
    drain = node.drain
    if drain is None or not drain.state.is_active:
        return drain
    remaining = list_remaining_tasks(node, tasks)
    if drain.state is DrainState.MOVING:
        awaited = [
            task
            for task in remaining
            if task.slot or task.one_off or task.job_iteration is not None
        ]
        if (awaited or images) and now_ns < drain.deadline_ns:
            return drain
        running = (task for task in awaited if task.desired_state <= TaskState.COMPLETE)
        forced = sorted({*drain.forced, *(t.name for t in running if not waits_for_group(t, node))})
        forced += [f"the wait for a copy of {image.display_name}" for image in images]
        drain = replace(drain, state=DrainState.STOPPING, forced=forced[:_MAX_FORCED_NAMES])
    if remaining or list_mounted_volumes(node, volumes):
        return drain
    state = DrainState.FORCED if drain.forced else DrainState.COMPLETE
    return replace(drain, state=state, ended_ns=now_ns)


def list_remaining_tasks(node: Node, tasks: Iterable[Task]) -> list[Task]:
    """Return the tasks of a node that have not ended; [] if the node is down."""
    return [
        task
        for task in (tasks if is_up(node) else ())
        if task.service_id and TaskState.ASSIGNED <= task.status.State <= TaskState.RUNNING
    ]


def list_mounted_volumes(node: Node, volumes: Iterable[Volume]) -> list[Volume]:
    """Return the cluster volumes that a node has not yet released; [] if the node is down."""
    return [
        volume
        for volume in (volumes if is_up(node) else ())
        if volume.publications[node.id].state is not PublishState.PENDING_CONTROLLER_UNPUBLISH
    ]


def is_moving_tasks(node: Node | None) -> bool:
    """Return whether a node is up and its drain is still moving tasks away gradually."""
    return (
        node is not None
        and node.drain is not None
        and node.drain.state is DrainState.MOVING
        and is_up(node)
    )


def may_stay_during_drain(task: Task, node: Node | None) -> bool:
    """Return whether a task may keep running on a drained node for now.

    A task that is still starting or unhealthy serves no client, so it leaves at once.
    """
    if node is None or node.drain is None or not is_moving_tasks(node):
        return False
    return is_healthy(task) and (task.job_iteration is None or node.drain.waits_for_jobs)


def waits_for_group(task: Task, node: Node | None) -> bool:
    """Return whether a member stays on a drained node until its replication group can spare it."""
    if node is None or node.spec.Availability != NodeAvailability.DRAIN or are_members_forced(node):
        return False
    return is_group_task(task) and is_healthy(task) and (is_up(node) or node.is_serving)


def are_members_forced(node: Node) -> bool:
    """Return whether a node's drain stops members regardless of their replication groups."""
    return node.drain is not None and node.drain.stops_members


def is_healthy(task: Task) -> bool:
    """Return whether a task is running, and passes its health check if it has one."""
    return (
        task.status.State is TaskState.RUNNING and TaskReason.FAILS_HEALTH_CHECK not in task.reasons
    )


def is_drain_replacement(task: Task, slot: Iterable[Task], nodes: Mapping[str, Node]) -> bool:
    """Return whether a task was started to replace a task that still runs on a drained node."""
    return bool(task.drained_node_id) and any(
        other.node_id == task.drained_node_id != task.node_id
        and other.desired_state is TaskState.RUNNING
        and may_stay_during_drain(other, nodes.get(other.node_id))
        for other in slot
    )
