"""Keep tasks available to *outdated* nodes, which still route traffic but receive no updates.

A node whose daemon is down or disconnected keeps routing connections to the tasks in its last
update. The leader therefore lets these tasks *linger*: it stops them late (dispatcher/overlays.py).
It also keeps their addresses reserved after they end (manager/allocator/core/allocation.py).
"""

from __future__ import annotations

from typing import Final

from manager.orchestrator.core.immediate import is_immediate
from manager.state.core.query import View
from manager.state.core.tables import TASKS
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.types.tasks import TaskState

LINGER_S: Final = 60.0
"""How long replaced tasks keep running after a node that routes to them becomes outdated."""


def may_route_to(view: View, node: Node, task: Task) -> bool:
    """Return whether an outdated node may send connections to a task."""
    if task.meta.created_ns > node.meta.updated_ns:
        return False  # the task was created after the node lost its session
    network_ids = {network.network_id for network in task.networks if network.addresses}
    own_tasks = view.tasks.by(node=node.id)
    attachments = [*node.networks, *node.gateway_networks]
    attachments += [n for t in own_tasks if t.status.State <= TaskState.RUNNING for n in t.networks]
    return any(attachment.network_id in network_ids for attachment in attachments)


def may_linger(view: View, task: Task, now_ns: int) -> bool:
    """Return whether stopping a task can be delayed without blocking another task or a drain."""
    service, node = view.services.get(task.service_id), view.nodes.get(task.node_id)
    if service is None or service.is_removed or is_immediate(service) or node is None:
        return False
    if task.one_off or service.job is not None or task.desired_state <= TaskState.RUNNING:
        return False
    drain = node.drain
    if drain is not None and not drain.ended_ns and 0 < drain.deadline_ns <= now_ns:
        return False
    memo = view.get_memo(TASKS, service.id)  # cached: every stopping task needs the same result
    if "allows_lingering" not in memo:
        memo["allows_lingering"] = _allows_lingering(view.tasks.by(service=service.id))
    return bool(memo["allows_lingering"])


def _allows_lingering(tasks: list[Task]) -> bool:
    """Return whether a service has tasks that should run, none of them blocked by an old task."""
    desired_tasks = [other for other in tasks if other.desired_state <= TaskState.RUNNING]
    return bool(desired_tasks) and not any(
        other.desired_state < TaskState.RUNNING or is_refused_by_scheduler(other)
        for other in desired_tasks
    )
