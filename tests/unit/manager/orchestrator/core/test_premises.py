"""A plan that stops a starting task at once is outdated when that task has begun to serve."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.orchestrator.core.actions import SetDesiredState
from manager.orchestrator.core.premises import build_premises
from manager.orchestrator.service_views import build_service_view
from manager.state.core.query import View
from skep.api.types.tasks import TaskState, TaskStatus
from tests.unit.manager.state.core.builders import service, state_after, task

S = TaskState
UNHEALTHY = TaskStatus(State=S.RUNNING, Err="unhealthy container")


@pytest.mark.parametrize(
    ("planned", "committed", "desired", "holds"),
    [
        (S.STARTING, S.STARTING, S.RUNNING, True),
        (S.STARTING, S.FAILED, S.RUNNING, True),
        (S.STARTING, S.RUNNING, S.RUNNING, False),
        (S.STARTING, S.RUNNING, S.SHUTDOWN, True),  # an earlier part of the plan has stopped it
        (S.RUNNING, S.RUNNING, S.RUNNING, True),
        (UNHEALTHY, S.RUNNING, S.RUNNING, False),
    ],
)
def test_plan_holds_unless_a_stopped_task_has_begun_to_serve(planned, committed, desired, holds):
    web = service("s1", "web")
    status = planned if planned is UNHEALTHY else TaskStatus(State=planned)
    old = replace(task("t1", web, slot=1), node_id="n1", desired_state=S.RUNNING, status=status)
    steps = (lambda tx: tx.services.create(web), lambda tx: tx.tasks.create(old))
    view, results = View(state_after(*steps)), []
    actions = [SetDesiredState("t1", S.SHUTDOWN)]
    premises = build_premises(view, build_service_view(view, "s1", {}), actions)

    def report(tx):
        stored = tx.tasks.require("t1")
        tx.tasks.update(replace(stored, desired_state=desired, status=TaskStatus(State=committed)))

    state_after(*steps, report, lambda tx: results.append(premises.hold(tx)))

    assert results == [holds]
