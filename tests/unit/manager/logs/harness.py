"""A log broker with agents' sessions and readers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from manager.dispatcher.agent_sessions import AgentSessions
from manager.logs.broker import LogBroker, PublishedLogs
from manager.logs.core.selection import LogSelector
from manager.state.objects.task import Task
from manager.tunnel.broker import NodeBroker, SubscriptionMessage
from skep.api.errors import SkepError
from skep.api.types.monitoring.logs import LogOptions, LogPosition
from skep.api.types.tasks import TaskState, TaskStatus
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import SmallCluster, small_cluster
from tests.support.waiting import until
from tests.unit.manager.dispatcher.harness import ARRIVAL

FOLLOW = LogOptions(follow=True)


class BrokerHarness:
    """A broker, with listening nodes and readers."""

    def __init__(self, cluster: SmallCluster) -> None:
        self.cluster = cluster
        self.clock = FakeClock()
        self.sessions = AgentSessions("m1", cluster.store, self.clock)
        self.nodes = NodeBroker(self.sessions)
        self.broker = LogBroker(cluster.store, self.clock, self.nodes)
        self.messages: dict[str, list[SubscriptionMessage]] = {}
        self.session_ids: dict[str, str] = {}
        self.tasks = [asyncio.create_task(self.broker.run())]

    async def add_task(self, task_id: str, node_id: str, service_id: str = "web") -> None:
        status = TaskStatus(State=TaskState.RUNNING)
        task = Task(id=task_id, service_id=service_id, node_id=node_id, status=status)
        await self.cluster.store.update(lambda tx: tx.tasks.create(task))

    async def connect(self, node_id: str, *, is_legacy: bool = False) -> asyncio.Task[None]:
        session_id = self.session_ids[node_id] = await self.sessions.register(node_id, ARRIVAL)
        received = self.messages[node_id] = []

        async def listen() -> None:
            with suppress(SkepError):
                async for message in self.nodes.listen(node_id, session_id, can_dial=not is_legacy):
                    received.append(message)

        listener = asyncio.create_task(listen())
        self.tasks.append(listener)
        await asyncio.sleep(0.01)
        return listener

    async def send(self, node_id: str, reading_id: str, *data: bytes, session: str = "") -> None:
        """Publish lines of the task t1 and close the stream, as a node does."""
        session = session or self.session_ids.get(node_id, "")

        async def messages() -> AsyncIterator[PublishedLogs]:
            yield PublishedLogs(reading_id, session)
            for number, line in enumerate(data, start=1):
                position = LogPosition(number * 1000, 1)
                yield PublishedLogs(reading_id, session, line, task_id="t1", position=position)

        await self.broker.publish(node_id, messages())

    def read(self, selection: LogSelector, options: LogOptions) -> LogReader:
        reader = LogReader(self.broker, selection, options)
        self.tasks.append(reader.task)
        return reader

    async def wait_message(self, node_id: str, number: int = 1) -> SubscriptionMessage:
        await until(lambda: len(self.messages[node_id]) >= number)
        return self.messages[node_id][number - 1]


class LogReader:
    """Collects the output of one subscription."""

    def __init__(self, broker: LogBroker, selection: LogSelector, options: LogOptions) -> None:
        self.text = b""
        self.positions: dict[str, LogPosition] = {}
        self.task = asyncio.create_task(self._run(broker, selection, options))

    async def _run(self, broker: LogBroker, selection: LogSelector, options: LogOptions) -> None:
        async for chunk in broker.read(selection, options):
            self.text += chunk.data
            self.positions.update(chunk.positions)


@asynccontextmanager
async def broker_harness() -> AsyncIterator[BrokerHarness]:
    async with small_cluster(workers=2) as cluster:
        harness = BrokerHarness(cluster)
        await harness.add_task("t1", "w1")
        await harness.add_task("t2", "w2")
        await harness.add_task("other", "w1", "db")
        try:
            yield harness
        finally:
            for listener in harness.tasks:
                listener.cancel()
            await asyncio.gather(*harness.tasks, return_exceptions=True)
