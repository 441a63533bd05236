"""Choose the tasks that leave a node whose disk is full, fails or hangs.

Running tasks stay, since many need no disk. A task that does not run yet may wait there for ever,
so it is replaced. The node may still start it when the disk returns, just before it reads the
order to stop. So jobs stay, and so do tasks that may have data.
"""

from __future__ import annotations

from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.failover import has_claim
from manager.state.objects.task import Task
from manager.state.queries.mounts import may_mount_data
from manager.state.queries.node_status import has_disk_fault
from skep.api.types.tasks import TaskState


def may_leave_faulty_disk(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task waits for a faulty disk, and can safely run on another node."""
    node = draft.nodes.get(task.node_id)
    if task.status.State >= TaskState.RUNNING or node is None or not has_disk_fault(node):
        return False
    if not task.slot or draft.service.job is not None or has_claim(draft, task):
        return False
    return not may_mount_data(task.spec)


def is_abandoned(draft: ServiceDraft, task: Task) -> bool:
    """Return whether such a task has no process, so that its replacement need not wait for it."""
    return task.status.State < TaskState.STARTING and may_leave_faulty_disk(draft, task)
