"""One-off tasks in the random sequences. All other invariants must hold beside them."""

from __future__ import annotations

from manager.orchestrator.claims.core.labels import is_stateful
from manager.runs.operations import create_one_off, start_one_off
from manager.state.objects.service import Service
from skep.api.cluster_errors import NoSuchService
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.cluster.runs import LEASE_S, OneOffRequest
from tests.stateful.cluster import Cluster

REFUSALS = (Conflict, InvalidArgument, NoSuchService)


async def start(cluster: Cluster, service: Service) -> None:
    """Start a one-off task that nobody renews."""
    request = OneOffRequest(Cmd=["sh"], Slot="1" if is_stateful(service.spec) else "")
    task = await create_one_off(cluster.env, service.id, request)
    await start_one_off(cluster.env, task.ID)


def wait_for_leases(cluster: Cluster) -> None:
    """Let the leases of all one-off tasks expire."""
    if any(task.one_off for task in cluster.view.tasks):
        cluster.wait(LEASE_S)


def check_none_is_left(cluster: Cluster) -> None:
    """At rest, the managers have removed every one-off task."""
    assert [task.name for task in cluster.view.tasks if task.one_off] == []
