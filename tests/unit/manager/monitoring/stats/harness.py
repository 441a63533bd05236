"""A cluster with two services, whose nodes' reports a test supplies."""

from __future__ import annotations

import json
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlencode

from manager.monitoring.stats.loop import StatsLoop
from manager.reporting.stats_store import StatsStore
from skep.api.types.stacks import NAMESPACE_LABEL
from skep.api.types.usage import Usage, UsageReport, UsageSample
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

    async def populate(self) -> None:
        """Create the services and their tasks."""
        template = {"ContainerSpec": {"Image": "busybox"}}
        web = {"Name": "web", "TaskTemplate": {**template, "Resources": RESOURCES}}
        database = {
            "Name": "shop_db",
            "TaskTemplate": template,
            "Labels": {NAMESPACE_LABEL: "shop"},
        }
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

    async def list_stats(self, kind: str, **query: Any) -> dict[str, Any]:
        """Return the listed objects by name, in the response's order."""
        if "filters" in query:
            query["filters"] = json.dumps(query["filters"])
        page = await self.app.get(f"/cluster/stats/{kind}?{urlencode(query)}")
        return {item["Name"]: item for item in page["Items"]}
