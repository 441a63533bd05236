"""A dispatcher with agents' sessions."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from manager.dispatcher.agent_sessions import AgentSessions
from manager.state.queries.node_status import (
    Registration,
    is_schedulable,
    may_get_traffic,
    may_keep_tasks,
)
from skep.api.types.nodes import NodeDescription
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import SmallCluster, small_cluster
from tests.support.waiting import until

ARRIVAL = Registration(description=NodeDescription(Hostname="fresh"), address="10.0.1.9")


class SessionHarness:
    """The sessions of one term, and their clock."""

    def __init__(self, cluster: SmallCluster) -> None:
        self.cluster = cluster
        self.clock = FakeClock()
        self.unreachable_managers: set[str] = set()
        self.hosts_up: set[str] = set()
        self.sessions = AgentSessions(
            "m1", cluster.store, self.clock, lambda: self.unreachable_managers, self.is_host_up
        )

    async def is_host_up(self, address: str) -> bool:
        return address in self.hosts_up

    def state(self, node_id: str) -> str:
        return self.cluster.node(node_id).status.State

    def answers(self, node_id: str) -> tuple[bool, bool, bool]:
        """Return whether a node gets new tasks, gets traffic, and keeps its tasks."""
        node = self.cluster.node(node_id)
        return is_schedulable(node), may_get_traffic(node), may_keep_tasks(node)

    async def advance(self, seconds: float, step_s: float = 0.5) -> None:
        for _ in range(round(seconds / step_s)):
            self.clock.advance(step_s)
            await asyncio.sleep(0.001)
            for _ in range(20):  # on a busy machine, that millisecond is one turn of the loop
                await asyncio.sleep(0)


@asynccontextmanager
async def session_harness(workers: int = 1) -> AsyncIterator[SessionHarness]:
    async with small_cluster(workers=workers) as cluster:
        harness = SessionHarness(cluster)
        running = asyncio.create_task(harness.sessions.run())
        await until(lambda: harness.state("m1") == "unknown")
        try:
            yield harness
        finally:
            running.cancel()
            with suppress(asyncio.CancelledError):
                await running
