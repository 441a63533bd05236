"""Run the service `web` with the secret `key` in an in-memory cluster, and change both."""

from __future__ import annotations

from collections import Counter

from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.queries import list_history
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.update import roll_back_service
from manager.state.objects.rollout import RolloutState
from manager.state.objects.secret import Secret
from skep.api.access.principal import SYSTEM
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.deploys.contents import RotateResponse
from skep.api.types.secrets import FileTarget, SecretReference, SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState
from tests.fakes.access import user
from tests.fakes.service_cluster import ServiceCluster
from tests.unit.manager.orchestrator.core.world import replicas, spec


def with_secret(secret_id: str) -> ServiceSpec:
    service_spec = spec(replicas(1))
    reference = SecretReference(SecretID=secret_id, SecretName="key", File=FileTarget(Name="key"))
    container = replace(service_spec.TaskTemplate.ContainerSpec, Secrets=[reference])
    return replace(
        service_spec, TaskTemplate=replace(service_spec.TaskTemplate, ContainerSpec=container)
    )


def secret_values(cluster: ServiceCluster, service_id: str) -> list[bytes]:
    """Return the secret values of the running tasks."""
    secrets = cluster.store.view().secrets
    return [
        secrets.require(reference.SecretID).spec.Data
        for task in cluster.running(service_id)
        for reference in task.spec.ContainerSpec.Secrets
    ]


CANARY = {"skep.rollout.strategy": "canary", "skep.rollout.steps": "0:pause,100"}


async def start(cluster: ServiceCluster, **changes: object) -> str:
    """Run the service `web` with the secret `key`, whose value is `one`."""
    secret = await create_object(cluster.cluster.env, SECRET, SecretSpec(Name="key", Data=b"one"))
    service_id = await cluster.create(replace(with_secret(secret.ID), **changes))
    await cluster.settle(lambda: set(secret_values(cluster, service_id)) == {b"one"})
    return service_id


async def rotate(cluster: ServiceCluster, data: bytes) -> list[str]:
    return (
        await rotate_secret_or_config(cluster.cluster.env, SECRET, "key", data, SYSTEM)
    ).Services


async def change_container(cluster: ServiceCluster, service_id: str, **changes: object) -> None:
    current = cluster.service(service_id).spec
    container = replace(current.TaskTemplate.ContainerSpec, **changes)
    template = replace(current.TaskTemplate, ContainerSpec=container)
    await cluster.change(service_id, replace(current, TaskTemplate=template))


async def roll_back(cluster: ServiceCluster, service_id: str) -> list[str] | None:
    version = cluster.service(service_id).meta.version_index
    return (await roll_back_service(cluster.cluster.env, service_id, version)).Warnings


async def wait_for_pause(cluster: ServiceCluster, service_id: str) -> None:
    await cluster.settle(
        lambda: cluster.store.view().rollouts.require(service_id).state is RolloutState.PAUSED
    )


async def wait_for_tasks(
    cluster: ServiceCluster, service_id: str, expected: dict[tuple[str, bytes], int]
) -> None:
    """Wait until the running tasks have these images and values."""

    def count() -> Counter[tuple[str, bytes]]:
        images = [task.spec.ContainerSpec.Image for task in cluster.running(service_id)]
        return Counter(zip(images, secret_values(cluster, service_id), strict=True))

    await cluster.settle(lambda: count() == expected)


async def roll_back_secret(cluster: ServiceCluster, number: int = 0) -> RotateResponse:
    return await roll_back_secret_or_config(cluster.cluster.env, SECRET, "key", number, user("bob"))


def numbers(cluster: ServiceCluster) -> list[int]:
    """Return the numbers in the history of `key`, oldest first."""
    return [entry.Version for entry in reversed(list_history(cluster.cluster.env, SECRET, "key"))]


def fail_tasks_with(cluster: ServiceCluster, value: bytes) -> None:
    """Make every task fail that gets this value."""

    def choose_state(task: AssignedTask) -> TaskState:
        secret = cluster.store.view().secrets.require(task.Spec.ContainerSpec.Secrets[0].SecretID)
        return TaskState.FAILED if secret.spec.Data == value else TaskState.RUNNING

    for agent in cluster.agents.values():
        agent.outcome = choose_state


async def store_unnumbered_versions(cluster: ServiceCluster, count: int) -> None:
    """Store versions of `key` as release 0.2 did. Their values count up, and their ids down."""
    for number in range(1, count + 1):
        id_, is_older = f"id{1000 - number}", number < count
        secret_spec = SecretSpec(
            Name=f"key.{id_}" if is_older else "key",
            Data=b"%d" % number,
            Labels={"skep.version-of": "key"} if is_older else {},
        )
        secret = Secret(id=id_, spec=secret_spec)
        await cluster.store.update(lambda tx, secret=secret: tx.secrets.create(secret))
        cluster.advance(1)
