"""Start, observe and disturb rollouts in a cluster with simulated agents."""

from __future__ import annotations

from collections import Counter

from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import control_rollout
from manager.services.update import update_service
from manager.state.objects.node import Node
from manager.state.objects.rollout import Rollout, RolloutState
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import RestartPolicy, TaskState
from tests.fakes.service_cluster import ServiceCluster
from tests.unit.manager.orchestrator.core.world import replicas, spec

SECOND = 10**9
NO_DELAY = RestartPolicy(Delay=0)
ANALYSED = {
    "strategy": "canary", "steps": "25:10s,100", "bake": "10s", "interval": "1s",
    "prometheus": "http://metrics:9090", "check.errors": 'sum(errors{task=~"$canary"}) < 2',
}  # fmt: skip
S = TaskState
GATED = {"strategy": "canary", "steps": "25:pause,50:pause,100"}


def rollout_spec(image: str, number: int = 4, **labels: str) -> ServiceSpec:
    """Return a service's spec with labels for its rollout."""
    named = {f"skep.rollout.{key.replace('_', '-')}": text for key, text in labels.items()}
    return replace(spec(replicas(number), image=image, restart=NO_DELAY), Labels=named)


def images(cluster: ServiceCluster, service_id: str) -> Counter[str]:
    return Counter(task.spec.ContainerSpec.Image for task in cluster.running(service_id))


def rollout(cluster: ServiceCluster, service_id: str) -> Rollout:
    return cluster.store.view().rollouts.require(service_id)


async def start_rollout(cluster: ServiceCluster, **labels: str) -> str:
    """Run the old image, then update to the new one."""
    service_id = await cluster.create(rollout_spec("old", **labels))
    await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
    await cluster.change(service_id, rollout_spec("new", **labels))
    return service_id


async def wait_for_state(cluster: ServiceCluster, service_id: str, state: RolloutState) -> None:
    await cluster.settle(lambda: rollout(cluster, service_id).state is state)


async def send_command(
    cluster: ServiceCluster, service_id: str, command: RolloutCommand, step: int = 0
) -> None:
    await control_rollout(cluster.cluster.env, service_id, command, step=step)


def fail_new(cluster: ServiceCluster, state: TaskState = S.FAILED) -> None:
    """Make new tasks end up in this state from now on."""
    for agent in cluster.agents.values():
        agent.outcome = lambda task: state if task.Spec.ContainerSpec.Image == "new" else S.RUNNING


def down(node: Node) -> Node:
    return replace(node, status=replace(node.status, State="down"))


async def update(cluster: ServiceCluster, service_id: str, spec: ServiceSpec) -> list[str] | None:
    version = cluster.service(service_id).meta.version_index
    return (await update_service(cluster.cluster.env, service_id, version, spec)).Warnings
