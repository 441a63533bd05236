"""Tasks over HTTP."""

from __future__ import annotations

from msgspec.structs import replace

from api.types.tasks import TaskSpec, TaskState
from tests.unit.manager.routes.harness import WEB, ApiHarness


async def test_filters_choose_tasks(bed: ApiHarness) -> None:
    service_id = await bed.make("services", {**WEB, "Labels": {"a": "b"}})
    await bed.make_task(service_id, 1)
    await bed.make_task(service_id, 2, node_id="w2", desired_state=TaskState.SHUTDOWN)

    async def ids(filters: str) -> list[str]:
        return [task["ID"] for task in await bed.app.get(f"/tasks?filters={filters}")]

    assert ["task1", "task2"] == await ids('{"service":["web"]}')
    assert ["task2"] == await ids('{"node":["host-w2"]}')
    assert ["task1"] == await ids('{"desired-state":["running"],"service":["web"]}')
    assert ["task1", "task2"] == await ids('{"label":["a"]}')
    assert ["task2"] == await ids('{"id":["task2"]}')
    assert ["task2"] == await ids('{"name":["web.2"]}')
    assert ["task1", "task2"] == await ids('{"name":["web"]}')
    refused = await bed.refusal("GET", '/tasks?filters={"desired-state":["asleep"]}')
    assert (400, "Invalid desired-state filter: 'asleep'") == refused
    assert 404 == (await bed.refusal("GET", '/tasks?filters={"service":["none"]}'))[0]


async def test_task_that_waits_for_a_node_that_is_down_shows_as_pending_and_why(
    bed: ApiHarness,
) -> None:
    """A dashboard that counts running tasks would call a dead database well."""
    await bed.make_task(await bed.make("services", WEB), 1)

    await bed.cluster.change_node(
        "w1", lambda node: replace(node, status=replace(node.status, State="down"))
    )

    status = (await bed.app.get("/tasks/task1"))["Status"]
    assert ("pending", "node host-w1 is down, and the task fits no other node") == (
        status["State"], status["Err"]
    )  # fmt: skip


async def test_task_is_found_by_the_name_that_its_container_has(bed: ApiHarness) -> None:
    """Source: docker service logs, which asks for a task by what `docker ps` shows."""
    await bed.make_task(await bed.make("services", WEB), 1)

    assert "task1" == (await bed.app.get("/tasks/web.1.task1"))["ID"]
    assert 404 == (await bed.refusal("GET", "/tasks/web.2.task1"))[0]


async def test_tasks_of_an_older_spec_are_not_up_to_date(bed: ApiHarness) -> None:
    """The docker command asks for this filter while it shows the progress of an update."""
    service_id = await bed.make("services", WEB)
    await bed.make_task(service_id, 1)
    await bed.make_task(service_id, 2, spec=TaskSpec(Runtime="container"), spec_version=99)

    found = await bed.app.get('/tasks?filters={"service":["web"],"_up-to-date":["true"]}')

    assert ["task1"] == [task["ID"] for task in found]
