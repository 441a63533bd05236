"""Consecutive new tasks are prepared together, each as it would be alone."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.actions import CreateTask, SetDesiredState
from manager.orchestrator.core.apply_actions import apply_action, apply_actions
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.tasks import TaskState
from tests.unit.manager.state.core.builders import service, state_after, task


def test_run_of_new_tasks_equals_tasks_created_one_by_one() -> None:
    web = service("s1", "web")
    on_overlay = replace(web.spec.TaskTemplate, Networks=[NetworkAttachmentConfig(Target="net1")])
    actions = [
        CreateTask(task("t1", web, slot=1)),
        CreateTask(replace(task("t2", web, slot=2), attempt=3)),
        CreateTask(replace(task("t3", web, slot=3), spec=on_overlay)),
        SetDesiredState("t1", TaskState.SHUTDOWN),
        CreateTask(replace(task("t4", web, slot=4), service_labels={"side": "canary"})),
        CreateTask(task("t5", service("gone", "gone"))),
    ]

    def apply_each(tx: Transaction) -> None:
        for action in actions:
            apply_action(tx, action)

    together = state_after(
        lambda tx: tx.services.create(web), lambda tx: apply_actions(tx, actions)
    )

    assert together == state_after(lambda tx: tx.services.create(web), apply_each)
    states = [stored.status.State.value for stored in View(together).tasks]
    assert states == ["pending", "pending", "new", "pending"]
