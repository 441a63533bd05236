"""The task that a container reference means."""

from __future__ import annotations

import pytest

from manager.state.core.query import View
from manager.state.objects.service import JobRun, Service
from manager.state.objects.task import Task
from manager.tunnel.core.references import find_task
from skep.api.errors import AmbiguousPrefix
from skep.api.ids import get_exec_container_prefix, new_exec_id
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import ContainerStatus, TaskState, TaskStatus
from tests.fakes.small_cluster import small_cluster

CONTAINER = "c0ffee" + "12" * 29
RUNNING, STARTING, READY = TaskState.RUNNING, TaskState.STARTING, TaskState.READY
SHUTDOWN, FAILED, PENDING = TaskState.SHUTDOWN, TaskState.FAILED, TaskState.PENDING


def task(task_id, state=RUNNING, desired=RUNNING, container="ab" * 32, **fields) -> Task:
    status = TaskStatus(State=state, ContainerStatus=ContainerStatus(ContainerID=container))
    fields = {"service_id": "s1", "service_name": "shop_web", "slot": 2, "node_id": "n1", **fields}
    return Task(id=task_id, desired_state=desired, status=status, **fields)


async def view_of(*tasks: Task, job: JobRun | None = None) -> View:
    """Return a view with the service `shop_web`, and these tasks, created in this order."""
    async with small_cluster() as cluster:
        service = Service(id="s1", spec=ServiceSpec(Name="shop_web"), job=job)
        await cluster.store.update(lambda tx: tx.services.create(service))
        for new_task in tasks:
            cluster.now_ns += 1_000_000
            await cluster.store.update(lambda tx, new_task=new_task: tx.tasks.create(new_task))
        return cluster.store.view()


def find(view: View, ref: str) -> str | None:
    found = find_task(view, ref)
    return None if found is None else found.id


@pytest.mark.parametrize(
    "ref",
    [
        "shop_web.2",
        "/shop_web.2",
        "shop_web.2.task0001",
        "shop_web.2.ta",
        "task0001",
        "task00",
        CONTAINER,
        CONTAINER[:6],
        get_exec_container_prefix(new_exec_id(CONTAINER)),
    ],
)
async def test_reference_finds_the_task(ref: str) -> None:
    view = await view_of(task("task0001", container=CONTAINER), task("other001", slot=3))

    assert find(view, ref) == "task0001"


@pytest.mark.parametrize(
    "ref",
    ["", ".", "shop_web", "shop_web.", "shop_web.1", "shop_web.2.x", "web.2", "task0", "c0ffe",
     "shop_web.²", f"shop_web.{'9' * 5000}", f"{CONTAINER[:20]}0"],
)  # fmt: skip
async def test_other_references_find_nothing(ref: str) -> None:
    view = await view_of(task("task0001", container=CONTAINER))

    assert find_task(view, ref) is None


async def test_global_task_is_named_by_its_node() -> None:
    view = await view_of(task("t1", slot=0), task("t2", slot=0, node_id="n2"))

    assert find(view, "shop_web.n2") == "t2"


async def test_job_task_has_the_slot_number_of_its_name() -> None:
    second = task("t2", slot=2, job_iteration=1)
    view = await view_of(task("t1", slot=1, job_iteration=1), second, job=JobRun())

    assert find(view, second.name) == find(view, "shop_web.1") == "t2"


@pytest.mark.parametrize(
    ("slots", "job", "names"),
    [
        ([(1, "n1"), (2, "n1")], None, ["shop_web.1", "shop_web.2"]),
        ([(2, "n1"), (1, "n1")], JobRun(), ["shop_web.1", "shop_web.0"]),
        ([(0, "n1"), (0, "n2")], None, ["shop_web.n1", "shop_web.n2"]),
        ([(0, "n1"), (0, "n2")], JobRun(), ["shop_web.n1", "shop_web.n2"]),
    ],
    ids=["replicated", "replicated job", "global", "global job"],
)
async def test_slot_name_finds_its_task(slots: list, job: JobRun | None, names: list[str]) -> None:
    iteration = None if job is None else job.iteration
    tasks = [
        task(f"t{s}{node}", slot=s, node_id=node, job_iteration=iteration) for s, node in slots
    ]
    view = await view_of(*tasks, job=job)

    assert [created.slot_name for created in tasks] == names
    assert [find(view, name) for name in names] == [created.id for created in tasks]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        pytest.param((RUNNING, RUNNING), (RUNNING, RUNNING), "old", id="canary"),
        pytest.param((RUNNING, RUNNING), (STARTING, RUNNING), "old", id="start-first begins"),
        pytest.param((RUNNING, SHUTDOWN), (RUNNING, RUNNING), "new", id="start-first ends"),
        pytest.param((RUNNING, SHUTDOWN), (READY, READY), "old", id="stop-first"),
        pytest.param((FAILED, SHUTDOWN), (STARTING, RUNNING), "new", id="not healthy yet"),
        pytest.param((FAILED, SHUTDOWN), (READY, READY), "old", id="crash loop"),
        pytest.param((FAILED, SHUTDOWN), (FAILED, SHUTDOWN), "new", id="only stopped tasks"),
        pytest.param((SHUTDOWN, SHUTDOWN), (PENDING, RUNNING, ""), "old", id="no node"),
    ],
)
async def test_slot_with_several_tasks(old: tuple, new: tuple, expected: str) -> None:
    view = await view_of(task("old", *old), task("new", *new))

    assert find(view, "shop_web.2") == expected


@pytest.mark.parametrize("ref", ["task00", "shop_web.2.task", "ababab"])
async def test_ambiguous_prefix_is_refused(ref: str) -> None:
    view = await view_of(task("task0001"), task("task0002"))

    with pytest.raises(AmbiguousPrefix):
        find(view, ref)
