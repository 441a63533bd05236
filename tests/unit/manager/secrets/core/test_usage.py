"""Which task, service and label uses which version."""

from __future__ import annotations

from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.queries import list_all_usage, list_usage
from skep.api.types.secrets import SecretSpec
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.secrets.harness import CANARY, rotate, start, wait_for_pause, with_secret


def summarize(cluster: ServiceCluster) -> list[tuple[int, str, str, str]]:
    uses = list_usage(cluster.cluster.env, SECRET, "key")
    return [(use.Version, use.Service, use.Use, use.State) for use in uses]


async def test_sides_of_a_canary_are_shown_with_their_versions() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Labels=CANARY)
        await rotate(cluster, b"two")
        await wait_for_pause(cluster, service_id)

        assert summarize(cluster) == [
            (2, "web", "canary", "running"),
            (1, "web", "stable", "running"),
        ]


async def test_task_that_is_stopping_still_uses_its_version() -> None:
    async with service_cluster() as cluster:
        await start(cluster)
        for agent in cluster.agents.values():
            agent.holds_stops = True

        await rotate(cluster, b"two")

        expected = [(2, "web", "service", "ready"), (1, "web", "service", "stopping")]
        await cluster.settle(lambda: summarize(cluster) == expected)


async def test_service_without_tasks_and_labels_are_uses() -> None:
    async with service_cluster() as cluster:
        env, label = cluster.cluster.env, "skep.rollout.webhook.secret"
        secret = await create_object(env, SECRET, SecretSpec(Name="key", Data=b"token"))
        await create_object(env, SECRET, SecretSpec(Name="unused", Data=b"x"))
        labels = {**CANARY, "skep.rollout.webhook": "http://hooks.test", label: "key"}
        await cluster.create(replace(with_secret(secret.ID), Mode=replicas(0), Labels=labels))

        assert summarize(cluster) == [(1, "web", f"label {label}", ""), (1, "web", "service", "")]
        assert await list_all_usage(env, SECRET) == list_usage(env, SECRET, "key")
