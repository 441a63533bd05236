"""The queue of pending tasks."""

from manager.scheduler.core.pending import PendingTasks
from tests.unit.manager.scheduler.core.samples import tasks


def test_version_is_empty_once_its_last_task_is_removed():
    pending, (task,) = PendingTasks(), tasks("web", 1)
    version = task.service_id, task.spec_version
    pending.add(task)
    assert pending.unassigned(version) == [task.id]

    pending.remove(task.id)

    assert (pending.unassigned(version), pending.preassigned(version)) == ([], [])
    assert not pending.has_schedulable
