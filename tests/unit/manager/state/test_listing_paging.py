"""Lists over HTTP, in pages and as long streams."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest

from manager.raft.leadership import ApiRequest
from manager.routing.local_call import serve_local
from manager.services import queries as service_list
from manager.state import listing
from manager.state.objects.task import Task
from manager.tasks.queries import TaskFilters
from skep.api.http import lists
from skep.api.paging import parse_page_request
from tests.fakes.small_cluster import small_cluster
from tests.support.api_harness import DATA, WEB, ApiHarness

TASK_IDS = [f"{number * 37 % 60:02}x" for number in range(60)]


@pytest.fixture(params=["sorted", "buckets"])
async def api(request: Any, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[ApiHarness]:
    """Yield a cluster with two services of 30 tasks, which count as small or as large."""
    if request.param == "buckets":
        monkeypatch.setattr(listing, "_MAX_SORTED_ROWS", 0)
        monkeypatch.setattr(listing, "_MAX_SORTED_INDEX_IDS", 0)
    async with small_cluster(workers=2) as cluster:
        api = ApiHarness(cluster)
        services = []
        for name in ("a", "b"):
            spec = {"Name": name, "TaskTemplate": WEB["TaskTemplate"], "Mode": {"Global": {}}}
            services.append(await api.create("services", spec))
            for kind in ("secrets", "configs"):
                await api.create(kind, {"Name": name, "Data": DATA})
        for number, task_id in enumerate(TASK_IDS):
            await api.create_task(services[number % 2], number + 1, id=task_id)
        yield api


async def get_page(api: ApiHarness, target: str) -> tuple[list[str], str]:
    path, _, query = target.partition("?")
    response = await serve_local(api.app.app, ApiRequest("GET", path, query.encode(), (), b""))
    assert response.status == 200, response.body
    cursor = dict(response.headers).get(b"skep-continue", b"").decode()
    return [item["ID"] for item in msgspec.json.decode(response.body)], cursor


async def list_pages(api: ApiHarness, target: str, cursor: str = "") -> list[list[str]]:
    ids, cursor = await get_page(api, f"{target}&continue={cursor}")
    return [ids, *(await list_pages(api, target, cursor) if cursor else ())]


@pytest.mark.parametrize(
    ("target", "limit", "sizes"),
    [
        ("/tasks?", 25, [25, 25, 10]),
        ('/tasks?filters={"service":["b"]}', 15, [15, 15]),
        ('/tasks?filters={"service":["b","a"],"id":["1","3"]}', 15, [15, 5]),
        ("/nodes?", 2, [2, 1]),
        ("/services?status=true", 1, [1, 1]),
        ("/secrets?", 1, [1, 1]),
        ('/configs?filters={"name":["c"]}', 1, [0]),
    ],
)
async def test_pages_add_up_to_the_list(
    api: ApiHarness, target: str, limit: int, sizes: list[int]
) -> None:
    whole, cursor = await get_page(api, target)

    pages = await list_pages(api, f"{target}&limit={limit}")

    assert cursor == ""
    assert [len(page) for page in pages] == sizes
    assert [id_ for page in pages for id_ in page] == sorted(whole)


async def test_cursor_outlives_its_object_and_other_changes(api: ApiHarness) -> None:
    first, cursor = await get_page(api, "/tasks?limit=10")
    await api.cluster.store.update(lambda tx: tx.tasks.remove(first[-1]))
    for task_id in ("00a", "99a"):
        await api.cluster.store.update(lambda tx, id_=task_id: tx.tasks.create(Task(id=id_)))

    rest, _ = await get_page(api, f"/tasks?continue={cursor}")

    assert [*first, *rest] == [*sorted(TASK_IDS), "99a"]


async def test_page_visits_only_its_tasks_and_the_next(
    api: ApiHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, cursor = await get_page(api, "/tasks?limit=30")
    visited = []
    monkeypatch.setattr(TaskFilters, "_matches", lambda _, task: not visited.append(task.id))

    await get_page(api, f"/tasks?limit=5&continue={cursor}")

    assert visited == sorted(TASK_IDS)[30:36]


async def test_invalid_limit_and_cursor_are_refused(api: ApiHarness) -> None:
    _, cursor = await get_page(api, "/nodes?limit=1")
    assert parse_page_request("node", 0, cursor).after == "m1"

    for target in (
        f"/tasks?continue={cursor}",
        f"/nodes?continue={cursor[:-2]}",
        "/nodes?continue=é",
    ):
        status, message = await api.expect_error("GET", target)
        assert (status, "is not a cursor of the list" in message) == (400, True)
    for limit in ("-1", "many"):
        status, message = await api.expect_error("GET", f"/tasks?limit={limit}")
        assert (status, message.partition(":")[0]) == (400, "invalid value for limit")


async def test_work_in_small_steps_gives_the_same_responses(
    api: ApiHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    targets = "/tasks", "/services?status=true"
    expected = [await api.app.get(target) for target in targets]
    monkeypatch.setattr(lists, "MAX_HELD_BYTES", 1000)
    monkeypatch.setattr(lists, "_ITEMS_PER_CHUNK", 7)
    monkeypatch.setattr(service_list, "_TASKS_PER_STEP", 7)

    assert [await api.app.get(target) for target in targets] == expected
    assert expected[1][0]["ServiceStatus"]["DesiredTasks"] == 30
