"""Hold a task back while its exposed volume is on a node that serves without its daemon.

Elsewhere it would start with an empty volume, while the old task still takes writes. The wait ends
when the node reconnects, becomes unreachable, or is drained or removed.
"""

from __future__ import annotations

from manager.inventory.core.locations import list_slot_tasks
from manager.inventory.core.mounts import has_named_volumes, list_data_volumes
from manager.orchestrator.core.anchors import may_wait_for_volumes
from manager.orchestrator.data_loss.core.exposure import list_exposed_volumes
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.task import Task
from manager.state.queries.node_status import has_session, may_get_traffic
from skep.api.types.nodes import NodeAvailability
from skep.api.types.tasks import TaskState


def explain_wait_for_volume(state: View | Transaction, task: Task) -> str:
    """Return why a pending task waits for the node of its slot's last task; "" if it does not."""
    if not task.slot or task.one_off is not None or not has_named_volumes(task.spec):
        return ""
    writers = [
        other
        for other in list_slot_tasks(state, task)
        if other.job_iteration == task.job_iteration and _may_have_written(other)
    ]
    last = max(writers, key=lambda other: other.meta.created_ns, default=None)
    node = None if last is None else state.nodes.get(last.node_id)
    service = state.services.get(task.service_id)
    if last is None or node is None or service is None or has_session(node):
        return ""
    if not may_get_traffic(node) or node.spec.Availability == NodeAvailability.DRAIN:
        return ""
    volumes = {*list_exposed_volumes(state, service, task.api_slot)} & {*list_data_volumes(last)}
    if not volumes or not may_wait_for_volumes(state, service):
        return ""
    return (
        f"waits for the volume {min(volumes)} on {node.display_name}, whose daemon is away: start "
        f"it, or use `docker node update --availability drain {node.display_name}` to go on "
        "without the data"
    )


def _may_have_written(task: Task) -> bool:
    """Return whether a task has run, or may have started without a report."""
    is_on_node = TaskState.ASSIGNED <= task.status.State <= TaskState.RUNNING
    return bool(task.running_ns) or (is_on_node and task.desired_state > TaskState.READY)
