"""Services that wait for others: tasks are ready, and start when their time has come."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from api.cluster_errors import InvalidSpec
from api.types.services import ServiceSpec
from api.types.tasks import TaskState
from manager.core.dependencies import (
    Condition,
    Dependency,
    check_dependencies,
    dependencies_of,
    has_new_spelling,
)
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.core.orchestrator.world import job, replicas, spec

S = TaskState


def named(name: str, depends_on: str = "", **changes: object) -> ServiceSpec:
    labels = {"skep.depends_on": depends_on} if depends_on else {}
    return replace(spec(replicas(1), image=name), Name=name, Labels=labels, **changes)


def states(cluster: ServiceCluster, service_id: str) -> list[tuple[TaskState, str]]:
    return [(task.status.State, task.status.Err) for task in cluster.tasks(service_id)]


async def test_a_task_waits_ready_until_the_other_service_runs() -> None:
    async with service_cluster() as cluster:
        web = await cluster.create(named("web", "db"))
        expected = [(S.READY, "waits for db to be healthy")]
        await cluster.settle(lambda: states(cluster, web) == expected)

        await cluster.create(named("db"))
        await cluster.settle(lambda: len(cluster.running(web)) == 1)


async def test_a_job_has_to_be_complete() -> None:
    async with service_cluster() as cluster:
        for agent in cluster.agents.values():
            agent.outcome = lambda task: S.COMPLETE if task.ServiceName == "migrate" else S.RUNNING
        web = await cluster.create(named("web", "migrate:complete"))
        await cluster.settle(lambda: [S.READY] == [state for state, _ in states(cluster, web)])

        await cluster.create(named("migrate", Mode=job(1)))

        await cluster.settle(lambda: len(cluster.running(web)) == 1)


async def test_services_of_one_stack_are_found_by_their_short_names() -> None:
    stack = {"com.docker.stack.namespace": "shop"}
    async with service_cluster() as cluster:
        await cluster.create(replace(named("shop_db"), Labels=stack))
        labels = {**stack, "skep.depends_on": "db:started"}

        web = await cluster.create(replace(named("shop_web"), Labels=labels))

        await cluster.settle(lambda: len(cluster.running(web)) == 1)


async def test_circles_and_nonsense_are_refused() -> None:
    async with service_cluster() as cluster:
        await cluster.create(named("a", "b"))
        with pytest.raises(InvalidSpec, match="depend on one another: b -> a -> b"):
            await cluster.create(named("b", "a"))
        with pytest.raises(InvalidSpec, match="'db:soon' is not a dependency"):
            await cluster.create(named("c", "db:soon"))
        with pytest.raises(InvalidSpec, match="put a colon before healthy"):
            await cluster.create(named("c", "db healthy"))
        with pytest.raises(InvalidSpec, match="depend on one another: c -> c"):
            await cluster.create(named("c", "c"))


@pytest.mark.parametrize(
    ("text", "is_new"),
    [
        ("db, migrate:complete", False),
        ("db migrate:complete", True),
        ("db: healthy, migrate : Complete,", True),
        ('"db,migrate:complete"', True),
        ('["db", "migrate:complete"]', True),
        ("db:service_healthy,migrate:service_completed_successfully", True),
    ],
)
def test_spellings_of_dependencies_are_understood(text: str, is_new: bool) -> None:
    wanted = named("web", text)

    check_dependencies(wanted)

    assert dependencies_of(wanted) == [
        Dependency("db", Condition.HEALTHY),
        Dependency("migrate", Condition.COMPLETE),
    ]
    assert has_new_spelling(wanted) == is_new


async def test_search_for_cycles_visits_each_service_once() -> None:
    """With every path followed, 40 services that depend on all earlier ones would never end."""
    async with service_cluster() as cluster:
        await cluster.depose()
        for number in range(40):
            await cluster.create(named(f"s{number}", ",".join(f"s{n}" for n in range(number))))
