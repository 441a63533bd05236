"""The dry run of a rotation."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.rotate import plan_rotation
from skep.api.errors import InvalidArgument
from skep.api.types.deploys.contents import PlannedUpdate, UpdateAction
from skep.api.types.tasks import TaskState
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.secrets.harness import CANARY, rotate, start, wait_for_tasks


@pytest.mark.parametrize(("labels", "strategy"), [({}, ""), (CANARY, "canary")])
async def test_plan_names_the_restarts_and_writes_nothing(labels: dict, strategy: str) -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Mode=replicas(2), Labels=labels)
        await wait_for_tasks(cluster, service_id, {("a", b"one"): 2})
        version = cluster.store.view().version

        plan = await plan_rotation(cluster.cluster.env, SECRET, "key", b"two")

        update = PlannedUpdate(
            Service="web", Action=UpdateAction.RESTART, Tasks=2, Strategy=strategy
        )
        assert (plan.Version, plan.Unchanged, plan.Updates) == (2, False, [update])
        assert cluster.store.view().version == version


async def test_unchanged_value_restarts_nothing() -> None:
    async with service_cluster() as cluster:
        await start(cluster)
        version = cluster.store.view().version

        plan = await plan_rotation(cluster.cluster.env, SECRET, "key", b"one")

        assert (plan.Version, plan.Unchanged, plan.Updates) == (1, True, [])
        assert await rotate(cluster, b"one") == []
        assert cluster.store.view().version == version


@pytest.mark.parametrize(("data", "message"), [(b"", "larger than 0"), (None, "name a file")])
async def test_plan_is_refused_as_the_rotation_would_be(data: bytes | None, message: str) -> None:
    async with service_cluster() as cluster:
        await start(cluster)

        with pytest.raises(InvalidArgument, match=message):
            await plan_rotation(cluster.cluster.env, SECRET, "key", data)


async def test_plan_does_not_count_a_task_that_is_stopping() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Mode=replicas(2))
        await wait_for_tasks(cluster, service_id, {("a", b"one"): 2})
        await cluster.depose()  # no loop replaces the task
        stopping = replace(cluster.running(service_id)[0], desired_state=TaskState.SHUTDOWN)
        await cluster.store.update(lambda tx: tx.tasks.update(stopping))

        plan = await plan_rotation(cluster.cluster.env, SECRET, "key", b"two")

        assert plan.Updates[0].Tasks == 1
