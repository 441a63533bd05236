"""One autoscaled service under load, on the manager's real loops in virtual time."""

from __future__ import annotations

import random
from collections.abc import Callable
from itertools import count, pairwise
from typing import Any

from msgspec.structs import replace

from manager.autoscale.core.resources import get_limit
from manager.autoscale.status import inspect_autoscaler
from manager.rollouts.core.traffic import compute_target_weights
from manager.services.create import create_service
from manager.services.update import update_service
from manager.state.objects.service import Service
from manager.state.queries.targets import is_target
from skep.api.types.cluster.autoscale import AutoscalerStatus
from skep.api.types.monitoring.usage import Usage, UsageReport, UsageSample
from skep.api.types.networking.gateway import GatewayReport, ServiceRequests
from skep.api.types.resources import Limit, ResourceObject, ResourceRequirements
from skep.api.types.services import ReplicatedService, ServiceMode, ServiceSpec
from tests.stateful.cluster import NODES, Cluster
from tests.stateful.gateway import routes_of
from tests.unit.manager.orchestrator.core.world import spec

MIB = 2**20
QUERY = {"prometheus": "http://prometheus", "query": "backlog", "query.target": "10"}
ROUTE = {"skep.http.port": "80", "skep.http.host": "shop.test"}
_TICK_S = 0.5
_TICKS_PER_SAMPLE = 10


def stack_spec(
    autoscale: dict[str, Any],
    labels: dict[str, str] | None = None,
    *,
    replicas: int | None = None,
    cpu_limit: float = 0,
    **changes: Any,
) -> ServiceSpec:
    """Return a spec as `docker stack deploy` sends it. Tasks reserve 1 core and 100 MiB."""
    resources = ResourceRequirements(
        Reservations=ResourceObject(NanoCPUs=10**9, MemoryBytes=100 * MIB),
        Limits=Limit(NanoCPUs=int(cpu_limit * 1e9)),
    )
    mode = ServiceMode(Replicated=ReplicatedService(Replicas=replicas))
    prefixed = {f"skep.autoscale.{key}": str(value) for key, value in autoscale.items()}
    return replace(spec(mode, Resources=resources, **changes), Labels=prefixed | (labels or {}))


class Simulation:
    """The service `web`. Its nodes report as real ones do: usage every 5 s, requests every 0.5 s.

    work:        the cores that the tasks share by their weights; also the requests a second.
    idle_cores:  the usage of each task without any work.
    noise:       returns the factor for the work of one tick.
    counts:      each replica count that the service has had, with the time at which it began.
    """

    def __init__(self, node_cores: int = 1000) -> None:
        self.cluster = Cluster(ResourceObject(NanoCPUs=node_cores * 10**9, MemoryBytes=2**40))
        self.work = self.idle_cores = 0.0
        self.memory_bytes = 10 * MIB
        self.noise: Callable[[], float] = lambda: 1.0
        self.silent_nodes: set[str] = set()
        self.counts: list[tuple[float, int]] = []
        self._requests = 0.0
        self._used: dict[str, list[float]] = {}
        self._ticks = count(1)

    @property
    def service(self) -> Service:
        return self.cluster.services[0]

    @property
    def replicas(self) -> int:
        return self.service.spec.Mode.Replicated.Replicas

    @property
    def running(self) -> int:
        return sum(map(is_target, self.cluster.view.tasks.by(service=self.service.id)))

    @property
    def history(self) -> list[int]:
        return [replicas for _, replicas in self.counts]

    @property
    def status(self) -> AutoscalerStatus:
        return inspect_autoscaler(self.cluster.env, "web")

    def deploy(self, service_spec: ServiceSpec, version: int | None = None) -> list[str]:
        """Create or update the service; return the warnings."""
        env = self.cluster.env
        if not self.cluster.services:
            return self.cluster.call(create_service(env, service_spec)).Warnings or []
        version = version or self.service.meta.version_index
        return self.cluster.call(update_service(env, "web", version, service_spec)).Warnings or []

    def run(self, seconds: float, until: Callable[[], object] = bool) -> float:
        """Apply the load for some time, or until a condition holds; return the time taken."""
        started_s = self.cluster.clock.now_s()
        while (elapsed_s := self.cluster.clock.now_s() - started_s) < seconds and not until():
            if self.history[-1:] != [self.replicas]:
                self.counts.append((self.cluster.clock.now_s(), self.replicas))
            self.cluster.wait(_TICK_S)
            self._tick(self.work * self.noise())
        return elapsed_s

    def _tick(self, work: float) -> None:
        view, service, tick = self.cluster.view, self.service, next(self._ticks)
        tasks = [*filter(is_target, view.tasks.by(service=service.id))]
        weights = compute_target_weights(view, service, tasks)
        for task in tasks:
            cores = self.idle_cores + work * weights[task.id] / (sum(weights.values()) or 1)
            limit = get_limit(task.spec, "cpu") or cores
            self._used.setdefault(task.id, []).append(min(cores, limit))
        self._requests += work * _TICK_S
        for position, node_id in enumerate(NODES):
            if node_id not in self.silent_nodes:
                self._report_requests(node_id, int(self._requests) if position == 0 else 0)
                if (tick + 3 * position) % _TICKS_PER_SAMPLE == 0:
                    self._report_usage(node_id, [t.id for t in tasks if t.node_id == node_id])

    def _report_requests(self, node_id: str, started: int) -> None:
        routes = routes_of(self.cluster.agents[node_id])
        requests = tuple(ServiceRequests(r.id, started) for r in routes if r.http.is_counted)
        self.cluster.leader.reports.add(node_id, GatewayReport(instance="1", requests=requests))

    def _report_usage(self, node_id: str, task_ids: list[str]) -> None:
        samples = {}
        for task_id in task_ids:
            used = self._used.pop(task_id)
            usage = Usage(cpu_cores=sum(used) / len(used), memory_bytes=self.memory_bytes)
            samples[task_id] = UsageSample(usage, window_s=len(used) * _TICK_S)
        self.cluster.leader.sessions.stats.record(
            self.cluster.view, node_id, UsageReport(tasks=samples), self.cluster.clock.now_s()
        )


def make_noise(seed: int, deviation: float) -> Callable[[], float]:
    """Return normally distributed factors that each last 5 s, so that no sample averages them."""
    generator = random.Random(seed)
    factors = (
        f for _ in count() for f in [max(generator.gauss(1, deviation), 0)] * _TICKS_PER_SAMPLE
    )
    return lambda: next(factors)


def count_reversals(history: list[int]) -> int:
    """Return how often the count changed its direction."""
    directions = [new > old for old, new in pairwise(history)]
    return sum(first != second for first, second in pairwise(directions))
