"""The tasks that wait for another writer of their data."""

import pytest
from msgspec.structs import replace

from manager.orchestrator.claims.core.placement import explain_pending
from skep.api.types.tasks import TaskState, TaskStatus
from tests.stateful.invariants import live_tasks
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.harness import stack


@pytest.mark.parametrize(("name", "waits"), [("worker", True), ("web", False)])
def test_only_another_service_waits_for_the_last_task_of_a_stopped_service(shop, name, waits):
    """The orchestrator orders the tasks of one service."""
    files = volume("uploads")
    shop.deploy(stack(app("web", files, image="web:1"), app("worker", files, image="worker:1")))
    web, (task,) = shop.get("web"), live_tasks(shop.view, shop.get(name))
    pending = replace(task, id="new", node_id="", status=TaskStatus(State=TaskState.PENDING))

    def stop_web(tx):
        tx.services.update(replace(web, spec=replace(web.spec, Mode=replicas(0))))
        return explain_pending(tx, pending, "no suitable node")

    reason = shop.call(shop.leader.store.update(stop_web))

    assert reason.startswith("waits for the task shop_web.1 to stop") is waits
