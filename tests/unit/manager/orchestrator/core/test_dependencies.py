"""Service dependencies: a task waits in READY until its dependencies are met."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.orchestrator.core.dependencies import (
    parse_dependencies,
    uses_new_syntax,
)
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.services import DEPENDS_ON, Condition, Dependency
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import job, replicas, spec

S = TaskState


def named_spec(name: str, depends_on: str = "", **changes: object) -> ServiceSpec:
    labels = {"skep.depends_on": depends_on} if depends_on else {}
    return replace(spec(replicas(1), image=name), Name=name, Labels=labels, **changes)


def states(cluster: ServiceCluster, service_id: str) -> list[tuple[TaskState, str]]:
    return [(task.status.State, task.status.Err) for task in cluster.tasks(service_id)]


async def test_task_waits_in_ready_until_dependency_runs() -> None:
    async with service_cluster() as cluster:
        web = await cluster.create(named_spec("web", "db"))
        expected = [(S.READY, "waits for db to be healthy")]
        await cluster.settle(lambda: states(cluster, web) == expected)

        await cluster.create(named_spec("db"))
        await cluster.settle(lambda: len(cluster.running(web)) == 1)


async def test_task_waits_until_job_dependency_completes() -> None:
    async with service_cluster() as cluster:
        for agent in cluster.agents.values():
            agent.outcome = lambda task: S.COMPLETE if task.ServiceName == "migrate" else S.RUNNING
        web = await cluster.create(named_spec("web", "migrate:complete"))
        await cluster.settle(lambda: [state for state, _ in states(cluster, web)] == [S.READY])

        await cluster.create(named_spec("migrate", Mode=job(1)))

        await cluster.settle(lambda: len(cluster.running(web)) == 1)


async def test_services_of_one_stack_are_found_by_their_short_names() -> None:
    stack = {"com.docker.stack.namespace": "shop"}
    async with service_cluster() as cluster:
        await cluster.create(replace(named_spec("shop_db"), Labels=stack))
        labels = {**stack, "skep.depends_on": "db:started"}

        web = await cluster.create(replace(named_spec("shop_web"), Labels=labels))

        await cluster.settle(lambda: len(cluster.running(web)) == 1)


async def test_cycles_and_invalid_labels_are_rejected() -> None:
    async with service_cluster() as cluster:
        await cluster.create(named_spec("a", "b"))
        with pytest.raises(InvalidSpec, match="depend on one another: b -> a -> b"):
            await cluster.create(named_spec("b", "a"))
        with pytest.raises(InvalidSpec, match="'db:soon' is not a dependency"):
            await cluster.create(named_spec("c", "db:soon"))
        with pytest.raises(InvalidSpec, match="put a colon before healthy"):
            await cluster.create(named_spec("c", "db healthy"))
        with pytest.raises(InvalidSpec, match="depend on one another: c -> c"):
            await cluster.create(named_spec("c", "c"))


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
def test_alternative_label_spellings_are_accepted(text: str, is_new: bool) -> None:
    service_spec = named_spec("web", text)

    DEPENDS_ON.parse_service(service_spec)

    assert parse_dependencies(service_spec) == [
        Dependency("db", Condition.HEALTHY),
        Dependency("migrate", Condition.COMPLETE),
    ]
    assert uses_new_syntax(service_spec) == is_new


async def test_search_for_cycles_visits_each_service_once() -> None:
    """Following every path would take exponential time for 40 densely connected services."""
    async with service_cluster() as cluster:
        await cluster.depose()
        for number in range(40):
            await cluster.create(named_spec(f"s{number}", ",".join(f"s{n}" for n in range(number))))
