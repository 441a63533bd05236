"""`python -m bench.access.lists`: time a viewer's lists in a small and in a large cluster.

The viewer's scope has 10 services, among 10 and among 10,000. Each has two tasks and a config. The
requests pass the manager's access check and routes in this process, without a socket.
"""

from __future__ import annotations

import asyncio
import statistics
import sys
import time
from functools import partial

import msgspec

from bench.managers.store import Report
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.service import Service
from skep.api.ids import new_object_id
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.api.types.configs import ConfigSpec
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec
from tests.fakes.scoped_app import ScopedApp
from tests.fakes.small_cluster import SmallCluster, small_cluster
from tests.unit.manager.state.core.builders import task

_SERVICES_PER_STACK = 10
_LARGE = 10_000
_RUNS = 200
_MAX_RATIO = 1.5
_LISTS = {
    "services with status": "/services?status=true",
    "services by label": f'/services?filters={{"label":["{NAMESPACE_LABEL}"]}}',
    "tasks": "/tasks",
    "tasks by node": '/tasks?filters={"node":["w1"]}',
    "configs": "/configs",
    "stacks": "/stacks",
}


def _add_service(number: int, tx: Transaction) -> None:
    stack = f"team{number // _SERVICES_PER_STACK}"
    name, labels = f"{stack}_app{number}", {NAMESPACE_LABEL: stack}
    template = TaskSpec(ContainerSpec=ContainerSpec(Image="app", Env=[f"NUMBER={number}"]))
    spec = ServiceSpec(Name=name, Labels=labels, TaskTemplate=template)
    service = tx.services.create(Service(id=new_object_id(), spec=spec, owner=stack))
    tx.configs.create(Config(id=new_object_id(), spec=ConfigSpec(Name=name, Labels=labels)))
    for slot in (1, 2):
        tx.tasks.create(task(new_object_id(), service, slot, "w1"))


async def _fill(cluster: SmallCluster, services: int) -> ScopedApp:
    await cluster.store.batch(partial(_add_service, number) for number in range(services))
    scopes = [AccessScope(Name=f"team{n}") for n in range(services // _SERVICES_PER_STACK)]
    grant = Grant(User="unix:ann", Role="viewer", Scope="team0")
    app = ScopedApp(cluster)
    await app.set_policy(AccessPolicy(Scopes=scopes, Grants=[grant]))
    return app


async def _time_us(app: ScopedApp, target: str) -> float:
    start_s = time.perf_counter()
    response = await app.send("ann", "GET", target)
    elapsed_s = time.perf_counter() - start_s
    assert response.status == 200
    assert 0 < len(msgspec.json.decode(response.body)) <= 2 * _SERVICES_PER_STACK
    return elapsed_s * 1e6


async def _measure(report: Report) -> None:
    async with small_cluster(workers=1) as small, small_cluster(workers=1) as large:
        apps = await _fill(small, _SERVICES_PER_STACK), await _fill(large, _LARGE)
        for title, target in _LISTS.items():
            runs = [[await _time_us(app, target) for app in apps] for _ in range(_RUNS)]
            small_us, large_us = map(statistics.median, zip(*runs, strict=True))
            report.add_info(f"{title}, among 10,000", large_us, "µs")
            report.add(f"{title}, ratio to 10", large_us / small_us, "x", _MAX_RATIO, least=False)


def main() -> int:
    """Print the median times and their ratios; return 1 if a ratio misses its target."""
    report = Report()
    asyncio.run(_measure(report))
    return 1 if report.missed else 0


if __name__ == "__main__":
    sys.exit(main())
