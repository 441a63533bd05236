"""The log broker: subscriptions of readers, and the nodes that publish to them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace

import pytest

from manager.dispatcher.agent_sessions import AgentSessions
from manager.logs import subscription
from manager.logs.broker import LogBroker, PublishedLogs, SubscriptionClosed
from manager.logs.core.merge import BUFFER_BYTES
from manager.logs.core.selection import LogSelector
from manager.logs.merged_lines import read_lines
from manager.raft.proposals import NotLeader
from manager.state.objects.task import Task
from manager.tunnel.broker import NodeBroker, SubscriptionMessage
from skep.api.errors import SkepError, Unavailable
from skep.api.types.logs import LogOptions, LogPosition
from skep.api.types.tasks import TaskState, TaskStatus
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import SmallCluster, small_cluster
from tests.support.waiting import until
from tests.unit.manager.dispatcher.test_agent_sessions import ARRIVAL

WEB = LogSelector(service_ids=frozenset({"web"}))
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


async def test_each_node_is_subscribed_to_its_own_tasks() -> None:
    async with broker_harness() as harness:
        await harness.connect("w1")
        await harness.connect("w2")

        harness.read(WEB, LogOptions())

        assert (await harness.wait_message("w1")).task_ids == ("t1",)
        assert (await harness.wait_message("w2")).task_ids == ("t2",)


async def test_subscription_ends_when_all_nodes_have_finished() -> None:
    async with broker_harness() as harness:
        await harness.connect("w1")
        await harness.connect("w2")
        reader = harness.read(WEB, LogOptions())
        reading_id = (await harness.wait_message("w1")).reading_id
        await harness.wait_message("w2")

        await harness.send("w1", reading_id, b"one ")
        assert not reader.task.done()
        await harness.send("w2", reading_id, b"two")

        await reader.task
        assert reader.text == b"one two"


async def test_merged_log_names_an_unavailable_node() -> None:
    async with broker_harness() as harness:
        logs = SimpleNamespace(
            read=lambda *args: (c.data async for c in harness.broker.read(*args))
        )
        env = SimpleNamespace(store=harness.cluster.store, logs=logs)
        await harness.sessions.register("w2", ARRIVAL)

        text = b"".join([chunk async for chunk in read_lines(env, WEB, LogOptions())]).decode()

        assert "node w2 is not available" in text
        assert "w2 is fresh" in text


async def test_unavailable_node_is_reported_at_the_end() -> None:
    async with broker_harness() as harness:
        await harness.connect("w1")
        reader = harness.read(WEB, LogOptions())

        await harness.send("w1", (await harness.wait_message("w1")).reading_id)

        await reader.task
        assert b"node w2 is not available" in reader.text
        assert reader.text.startswith(b"\3")


async def test_follow_includes_new_tasks() -> None:
    async with broker_harness() as harness:
        await harness.connect("w1")
        await harness.connect("w2")
        harness.read(WEB, FOLLOW)
        await harness.wait_message("w1")

        await harness.add_task("t3", "w1")

        assert (await harness.wait_message("w1", 2)).task_ids == ("t3",)


async def test_reconnected_node_resumes_at_the_last_position() -> None:
    """Late output from its old session is refused."""
    async with broker_harness() as harness:
        session = await harness.connect("w1")
        reader = harness.read(WEB, FOLLOW)
        first = await harness.wait_message("w1")
        old_session = harness.session_ids["w1"]
        await harness.send("w1", first.reading_id, b"one ", b"two ")
        session.cancel()
        await asyncio.gather(session, return_exceptions=True)

        await harness.connect("w1")

        message = await harness.wait_message("w1")
        assert message.positions == {"t1": LogPosition(2000, 1)}
        assert (
            message.options,
            message.task_ids,
        ) == (LogOptions(follow=True, timestamps=True), ("t1",))
        with pytest.raises(SubscriptionClosed):
            await harness.send("w1", first.reading_id, b"late", session=old_session)
        await harness.send("w1", message.reading_id, b"three")
        await until(lambda: reader.text == b"one two three")


async def test_deleted_tasks_are_dropped_from_the_subscription() -> None:
    """A reader may follow a crash-looping service for days."""
    async with broker_harness() as harness:
        await harness.connect("w1")
        harness.read(WEB, FOLLOW)
        await harness.wait_message("w1")
        await harness.add_task("t3", "w1")
        await harness.wait_message("w1", 2)
        await harness.cluster.store.update(lambda tx: tx.tasks.remove("t1"))
        await asyncio.sleep(0.01)

        await harness.connect("w1")

        assert (await harness.wait_message("w1")).task_ids == ("t3",)


async def test_node_that_reconnects_before_its_old_stream_ends_is_resubscribed() -> None:
    async with broker_harness() as harness:
        await harness.connect("w1")
        harness.read(WEB, FOLLOW)
        await harness.wait_message("w1")

        await harness.connect("w1")

        assert (await harness.wait_message("w1")).task_ids == ("t1",)


async def test_interrupted_publish_is_reported_at_the_end() -> None:
    async with broker_harness() as harness:
        await harness.connect("w1")
        reader = harness.read(LogSelector(task_ids=frozenset({"t1"})), LogOptions())
        message = await harness.wait_message("w1")

        async def broken() -> AsyncIterator[PublishedLogs]:
            yield PublishedLogs(message.reading_id, harness.session_ids["w1"], b"one")
            raise Unavailable("the connection broke")

        with pytest.raises(Unavailable):
            await harness.broker.publish("w1", broken())

        await reader.task
        assert b"node w1 stopped sending" in reader.text


async def test_disconnected_reader_closes_the_subscription_on_nodes() -> None:
    async with broker_harness() as harness:
        await harness.connect("w1")
        reader = harness.read(WEB, FOLLOW)
        reading_id = (await harness.wait_message("w1")).reading_id

        reader.task.cancel()

        assert (await harness.wait_message("w1", 2)).is_close
        with pytest.raises(SubscriptionClosed):
            await harness.send("w1", reading_id, b"late")


async def test_stalled_reader_is_dropped_with_a_message(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(subscription, "STALL_TIMEOUT_S", 0.01)
    async with broker_harness() as harness:
        await harness.connect("w1")
        output = harness.broker.read(WEB, FOLLOW)
        first = asyncio.ensure_future(anext(output))
        reading_id = (await harness.wait_message("w1")).reading_id
        await harness.send("w1", reading_id, b"first")
        assert (await first).data == b"first"

        with pytest.raises(SubscriptionClosed):
            await harness.send("w1", reading_id, bytes(BUFFER_BYTES), b"more")

        rest = b"".join([chunk.data async for chunk in output])
        assert b"did not keep up" in rest


async def test_unsubscribed_node_cannot_publish() -> None:
    async with broker_harness() as harness:
        await harness.connect("w1")
        harness.read(LogSelector(task_ids=frozenset({"t1"})), FOLLOW)
        reading_id = (await harness.wait_message("w1")).reading_id

        with pytest.raises(SubscriptionClosed):
            await harness.send("w2", reading_id, b"forged")


async def test_subscription_resumes_after_a_change_of_leader() -> None:
    async with broker_harness() as harness:
        await harness.connect("w1")
        reader = harness.read(WEB, FOLLOW)
        await harness.send("w1", (await harness.wait_message("w1")).reading_id, b"one", b"two")
        await until(lambda: reader.text == b"onetwo")

        harness.broker.close()

        with pytest.raises(NotLeader):
            await reader.task
        assert reader.positions == {"t1": LogPosition(2000, 1)}
        output = harness.broker.read(WEB, FOLLOW, reader.positions)
        resumed = asyncio.ensure_future(anext(output))
        message = await harness.wait_message("w1", 3)
        assert (message.positions, message.task_ids) == (reader.positions, ("t1",))
        resumed.cancel()
        await asyncio.gather(resumed, return_exceptions=True)


async def test_old_node_is_asked_for_each_task_separately() -> None:
    async with broker_harness() as harness:
        await harness.add_task("t3", "w1")
        await harness.connect("w1", is_legacy=True)

        harness.read(WEB, LogOptions())

        await harness.wait_message("w1", 2)
        assert [message.task_ids for message in harness.messages["w1"]] == [("t1",), ("t3",)]


async def test_silent_node_is_passed_over_and_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(subscription, "STALL_TIMEOUT_S", 0.0)
    monkeypatch.setattr(subscription, "_BACKLOG_TIMEOUT_S", 0.01)
    async with broker_harness() as harness:
        await harness.connect("w2")

        reader = harness.read(LogSelector(task_ids=frozenset({"t2"})), LogOptions())

        await reader.task
        assert b"node w2 does not respond" in reader.text
