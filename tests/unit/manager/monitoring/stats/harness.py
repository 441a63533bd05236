"""A cluster with two services, whose nodes' reports a test supplies."""

from __future__ import annotations

import json
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlencode

from manager.monitoring.stats.loop import StatsLoop
from manager.reporting.stats_store import StatsStore
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.traffic import TaskTraffic, TrafficReport
from skep.api.types.monitoring.usage import Usage, UsageReport, UsageSample
from skep.api.types.networking.gateway import RequestCount
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import SmallCluster
from tests.support.api_harness import ApiHarness

RESOURCES = {
    "Reservations": {"NanoCPUs": 250_000_000, "MemoryBytes": 8 << 20},
    "Limits": {"NanoCPUs": 1_000_000_000},
}


def sample(cpu: float = 0, memory: float = 0, receive: float = 0) -> UsageSample:
    """Return a sample of five seconds."""
    return UsageSample(Usage(cpu, memory, receive), 5)


def requests(ok: int = 0, failed: int = 0, bucket: int = 5) -> RequestCount:
    """Return responses with 200 and 500 in one latency bucket, by default 7 to 10 ms."""
    total = ok + failed
    return RequestCount(total, failed, (0,) * bucket + (total,), 0, (ok, 0, 0, 0, 0, failed))


class StatsHarness(ApiHarness):
    """`web` has task1 on w1 and task2 on w2; `shop_db`, of the stack `shop`, has task3 on w1."""

    def __init__(self, cluster: SmallCluster) -> None:
        self.clock = FakeClock()
        self.stats = StatsStore(self.clock.now_s())
        self.loop = StatsLoop(cluster.store, self.clock, self.stats)
        cluster.env = replace(cluster.env, stats=lambda: self.stats)
        super().__init__(cluster)
        self.app.app.state.manager_env = SimpleNamespace(clock=self.clock)
        self.web_id = ""
        self._sequence = 0

    async def populate(self) -> None:
        """Create the services and their tasks."""
        template = {"ContainerSpec": {"Image": "busybox"}}
        web = {"Name": "web", "TaskTemplate": {**template, "Resources": RESOURCES}}
        database = {
            "Name": "shop_db",
            "TaskTemplate": template,
            "Labels": {NAMESPACE_LABEL: "shop"},
        }
        web["Labels"] = {"skep.http.port": "80"}
        self.web_id = await self.create("services", web)
        await self.create_task(self.web_id, 1)
        await self.create_task(self.web_id, 2, node_id="w2")
        await self.create_task(await self.create("services", database), 3)

    def record(self, node_id: str, report: UsageReport | None) -> None:
        """Record a heartbeat's report."""
        self.stats.record(self.cluster.store.view(), node_id, report, self.clock.now_s())

    def report(self, node_id: str, node: UsageSample | None = None, **tasks: UsageSample) -> None:
        """Record samples of a node and its tasks."""
        self.record(node_id, UsageReport(node=node or sample(), tasks=tasks))

    def report_requests(
        self, node_id: str = "w1", window_s: float = 5, **tasks: RequestCount
    ) -> None:
        """Record a gateway's requests to tasks of `web`."""
        self._sequence += 1
        report = TrafficReport(
            services={self.web_id: sum(tasks.values(), RequestCount())},
            tasks=tuple(TaskTraffic(self.web_id, *item) for item in tasks.items()),
            window_s=window_s,
            sequence=self._sequence,
        )
        self.stats.record_traffic(self.cluster.store.view(), node_id, [report], self.clock.now_s())

    async def list_stats(self, kind: str, **query: Any) -> dict[str, Any]:
        """Return the listed objects by name, in the response's order."""
        if "filters" in query:
            query["filters"] = json.dumps(query["filters"])
        page = await self.app.get(f"/cluster/stats/{kind}?{urlencode(query)}")
        return {item["Name"]: item for item in page["Items"]}
