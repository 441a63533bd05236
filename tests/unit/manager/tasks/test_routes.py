"""Tasks over HTTP."""

from __future__ import annotations

from msgspec.structs import replace

from skep.api.types.tasks import TaskSpec, TaskState
from tests.support.api_harness import WEB, ApiHarness


async def test_filters_select_tasks(api: ApiHarness) -> None:
    service_id = await api.create("services", {**WEB, "Labels": {"a": "b"}})
    await api.create_task(service_id, 1)
    await api.create_task(service_id, 2, node_id="w2", desired_state=TaskState.SHUTDOWN)

    async def ids(filters: str) -> list[str]:
        return [task["ID"] for task in await api.app.get(f"/tasks?filters={filters}")]

    assert await ids('{"service":["web"]}') == ["task1", "task2"]
    assert await ids('{"node":["host-w2"]}') == ["task2"]
    assert await ids('{"desired-state":["running"],"service":["web"]}') == ["task1"]
    assert await ids('{"label":["a"]}') == ["task1", "task2"]
    assert await ids('{"id":["task2"]}') == ["task2"]
    assert await ids('{"name":["web.2"]}') == ["task2"]
    assert await ids('{"name":["web"]}') == ["task1", "task2"]
    refused = await api.expect_error("GET", '/tasks?filters={"desired-state":["asleep"]}')
    assert refused == (400, "Invalid desired-state filter: 'asleep'")
    assert (await api.expect_error("GET", '/tasks?filters={"service":["none"]}'))[0] == 404


async def test_task_on_a_down_node_shows_as_pending_with_the_reason(
    api: ApiHarness,
) -> None:
    """Otherwise a dashboard that counts running tasks would show a dead database as healthy."""
    await api.create_task(await api.create("services", WEB), 1)

    await api.cluster.change_node(
        "w1", lambda node: replace(node, status=replace(node.status, State="down"))
    )

    status = (await api.app.get("/tasks/task1"))["Status"]
    assert (
        status["State"], status["Err"]
    ) == ("pending", "node host-w1 is down, and the task fits no other node")  # fmt: skip


async def test_task_is_found_by_its_container_name(api: ApiHarness) -> None:
    """Source: docker service logs, which asks for a task by what `docker ps` shows."""
    await api.create_task(await api.create("services", WEB), 1)

    assert (await api.app.get("/tasks/web.1.task1"))["ID"] == "task1"
    assert (await api.expect_error("GET", "/tasks/web.2.task1"))[0] == 404


async def test_tasks_of_an_older_spec_are_not_up_to_date(api: ApiHarness) -> None:
    """The docker command asks for this filter while it shows the progress of an update."""
    service_id = await api.create("services", WEB)
    await api.create_task(service_id, 1)
    await api.create_task(service_id, 2, spec=TaskSpec(Runtime="container"), spec_version=99)

    tasks = await api.app.get('/tasks?filters={"service":["web"],"_up-to-date":["true"]}')

    assert [task["ID"] for task in tasks] == ["task1"]
