"""Advance a rollout to the gate at which its result is decided."""

from __future__ import annotations

from manager.rollouts.operations import inspect_rollout
from manager.state.objects.rollout import RolloutState
from skep.api.types.deploys.rollouts import RolloutStatus
from tests.fakes.gateway_traffic import FakeGateway
from tests.fakes.service_cluster import ServiceCluster
from tests.unit.manager.rollouts.analysis.http_rollouts import start_http_rollout
from tests.unit.manager.rollouts.harness import rollout


def status(cluster: ServiceCluster) -> RolloutStatus:
    return inspect_rollout(cluster.cluster.env, "web")


async def advance_to_gate(cluster: ServiceCluster, **labels: str) -> str:
    """Bring a rollout to a gate at 25 %, and report 4000 requests."""
    service_id = await start_http_rollout(cluster, steps="25:pause,100", **labels)
    await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)
    gateway = FakeGateway()
    gateway.serve(rollout(cluster, service_id), 4000)
    cluster.reports.add("w1", gateway.report())
    await cluster.settle(lambda: bool(status(cluster).Sides[0].Requests))
    return service_id
