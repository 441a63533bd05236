"""The events of reloads."""

from __future__ import annotations

from itertools import pairwise

import pytest
from msgspec.structs import replace

from manager.orchestrator.core.reload_progress import request_reload
from manager.secrets.core.events import to_reload_event
from manager.state.objects.task import Task
from skep.api.types.tasks import ReloadStatus, TaskState, TaskStatus


@pytest.mark.parametrize(
    ("reports", "actions"),
    [
        ([ReloadStatus(Number=2), ReloadStatus(Number=2, IsHealthy=True)], ["reloaded"]),
        ([ReloadStatus(Number=2, IsHealthy=True)], ["reloaded"]),
        ([ReloadStatus(Number=1), ReloadStatus(Number=2, Err="no")], ["reload_failed"]),
    ],
)
def test_each_reload_has_one_event(reports: list[ReloadStatus], actions: list[str]) -> None:
    task = Task(id="t", status=TaskStatus(State=TaskState.RUNNING))
    for version in (1, 2):
        task = request_reload(task, task.spec, version, 0)
    states = [task, *(replace(task, status=replace(task.status, Reload=r)) for r in reports)]

    events = [to_reload_event(new, old) for old, new in pairwise(states)]

    assert [event.Action for event in events if event is not None] == actions
