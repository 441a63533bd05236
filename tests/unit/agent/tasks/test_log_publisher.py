"""A node publishes the logs of its tasks for subscriptions."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any, cast

from agent.executor.interface import ContainerLogChunk
from agent.tasks.log_messages import LogSubscriptionMessage, PublishLogsMessage
from agent.tasks.log_publisher import LogPublisher
from agent.tasks.runner import TaskRunner
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.monitoring.kept_logs import KeptLogSelector
from skep.api.types.monitoring.logs import LIVE_WATERMARK_NS, LogOptions, LogPosition
from skep.api.types.tasks import TaskState, TaskStatus
from skep.process.notifier import Notifier
from tests.fakes.dispatchers import FakeManager
from tests.fakes.task_logs import START, FakeTaskLogs
from tests.support.waiting import until


class PublisherHarness:
    """A log publisher with fake tasks and a fake manager."""

    def __init__(self) -> None:
        self.logs = FakeTaskLogs()
        self.manager = FakeManager()
        self.task_changed = Notifier()
        self.runners: dict[str, Any] = {}
        self.publisher = LogPublisher(self.logs, self._runner, self.task_changed)

    def add(self, task_id: str, container_id: str | None, state: TaskState) -> None:
        self.runners[task_id] = SimpleNamespace(
            task=AssignedTask(ID=task_id, ServiceID="s", NodeID="n"),
            container_id=container_id,
            status=TaskStatus(State=state),
        )
        self.task_changed.notify()

    def _runner(self, task_id: str) -> TaskRunner | None:
        return cast("TaskRunner | None", self.runners.get(task_id))

    async def sent(self, reading_id: str, number: int) -> list[PublishLogsMessage | None]:
        await until(lambda: len(self.manager.published.get(reading_id, [])) >= number)
        return self.manager.published[reading_id]


@asynccontextmanager
async def running_publisher() -> AsyncIterator[PublisherHarness]:
    harness = PublisherHarness()
    subscriptions = harness.manager.listen_for_requests()
    task = asyncio.ensure_future(harness.publisher.run(harness.manager.link(), subscriptions))
    try:
        yield harness
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


LIVE = PublishLogsMessage(watermark_ns=LIVE_WATERMARK_NS)


def of_task(data: bytes) -> PublishLogsMessage:
    return PublishLogsMessage(data, task_id="t1", position=START)


async def test_log_resumes_after_subscribers_position() -> None:
    async with running_publisher() as harness:
        harness.logs.chunks["c1"] = [b"three"]
        harness.add("t1", "c1", TaskState.RUNNING)
        options = LogOptions(follow=True, tail=2)
        position = LogPosition(5000, 3)

        harness.manager.subscriptions.put_nowait(
            LogSubscriptionMessage("r1", options, ("t1",), positions={"t1": position})
        )

        await harness.sent("r1", 1)
        assert harness.logs.reads[0][1] == LogOptions(follow=True, since_ns=5000, skip=3)


async def test_whole_log_is_sent_with_its_context() -> None:
    async with running_publisher() as harness:
        harness.logs.chunks["c1"] = [b"one", b"two"]
        harness.add("t1", "c1", TaskState.RUNNING)

        harness.manager.subscriptions.put_nowait(
            LogSubscriptionMessage("r1", LogOptions(), ("t1",))
        )

        assert [of_task(b"one"), of_task(b"two"), None] == await harness.sent("r1", 3)
        context = harness.logs.reads[0][2]
        assert context == (
            "com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t1"
        )


async def test_task_without_a_container_has_no_log() -> None:
    async with running_publisher() as harness:
        harness.add("t1", None, TaskState.REJECTED)

        harness.manager.subscriptions.put_nowait(
            LogSubscriptionMessage("r1", LogOptions(), ("t1", "unknown"))
        )

        assert await harness.sent("r1", 1) == [None]


async def test_unreadable_log_is_reported_and_others_continue() -> None:
    async with running_publisher() as harness:
        harness.logs.chunks["c2"] = [b"two"]
        harness.add("t1", "gone", TaskState.RUNNING)
        harness.add("t2", "c2", TaskState.RUNNING)

        harness.manager.subscriptions.put_nowait(
            LogSubscriptionMessage("r1", LogOptions(), ("t1", "t2"))
        )

        messages = [message for message in await harness.sent("r1", 3) if message is not None]
        assert sorted(message.data for message in messages) == [b"", b"two"]
        assert any("t1" in message.problem for message in messages)


async def test_follow_waits_until_task_runs() -> None:
    async with running_publisher() as harness:
        harness.logs.chunks["c1"] = [b"begun"]
        harness.add("t1", None, TaskState.PREPARING)
        harness.manager.subscriptions.put_nowait(
            LogSubscriptionMessage("r1", LogOptions(follow=True), ("t1",))
        )
        await harness.sent("r1", 1)  # the empty backlog has ended
        assert not harness.logs.reads

        harness.add("t1", "c1", TaskState.RUNNING)

        assert [LIVE, of_task(b"begun")] == await harness.sent("r1", 2)


async def test_closing_subscription_stops_publishing() -> None:
    async with running_publisher() as harness:
        harness.logs.chunks["c1"] = [b"x"]
        harness.add("t1", "c1", TaskState.RUNNING)
        harness.manager.subscriptions.put_nowait(
            LogSubscriptionMessage("r1", LogOptions(follow=True), ("t1",))
        )
        await harness.sent("r1", 2)

        harness.manager.subscriptions.put_nowait(
            LogSubscriptionMessage("r1", LogOptions(), is_close=True)
        )
        harness.manager.subscriptions.put_nowait(
            LogSubscriptionMessage("r2", LogOptions(), ("t1",))
        )

        await harness.sent("r2", 2)
        assert [of_task(b"x"), LIVE] == harness.manager.published["r1"]


async def test_log_that_is_furthest_behind_is_read_next() -> None:
    async with running_publisher() as harness:
        for number, times_ns in ((1, (10, 20, 50)), (2, (30, 40))):
            chunks = [ContainerLogChunk(b"%d" % ns, LogPosition(ns, 1)) for ns in times_ns]
            harness.logs.chunks[f"c{number}"] = [*chunks]
            harness.add(f"t{number}", f"c{number}", TaskState.RUNNING)

        harness.manager.subscriptions.put_nowait(
            LogSubscriptionMessage("r1", LogOptions(), ("t1", "t2"))
        )

        sent = [(m.data, m.watermark_ns) for m in await harness.sent("r1", 6) if m is not None]
        assert sent == [(b"10", 0), (b"30", 10), (b"20", 20), (b"50", 30), (b"40", 40)]


async def test_kept_logs_cover_the_tasks_whose_containers_are_gone() -> None:
    async with running_publisher() as harness:
        harness.logs.chunks["c1"] = [b"one"]
        harness.logs.kept_chunks = [ContainerLogChunk(b"old", START)]
        harness.add("t1", "c1", TaskState.RUNNING)
        harness.add("t2", None, TaskState.FAILED)
        kept = KeptLogSelector(stack="shop")

        harness.manager.subscriptions.put_nowait(
            LogSubscriptionMessage("r1", LogOptions(), ("t1", "t2", "kept:n"), kept=kept)
        )

        sent = await harness.sent("r1", 3)
        assert sent == [
            of_task(b"one"),
            PublishLogsMessage(b"old", task_id="kept:n", position=START),
            None,
        ]
        assert harness.logs.kept_reads == [(kept, LogOptions(), {"t1"})]


async def test_long_search_keeps_its_stream_alive(monkeypatch) -> None:
    monkeypatch.setattr("agent.tasks.log_publisher._KEEPALIVE_S", 0.001)
    async with running_publisher() as harness:
        harness.logs.search_done = asyncio.Event()

        harness.manager.subscriptions.put_nowait(
            LogSubscriptionMessage(
                "r1", LogOptions(search="x"), ("kept:n",), kept=KeptLogSelector()
            )
        )

        assert (await harness.sent("r1", 2))[:2] == [PublishLogsMessage()] * 2
