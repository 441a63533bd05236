"""The log broker: subscriptions of readers, and the nodes that publish to them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from types import SimpleNamespace

import pytest

from manager.logs import subscription
from manager.logs.broker import PublishedLogs, SubscriptionClosed
from manager.logs.core.merge import BUFFER_BYTES
from manager.logs.core.selection import LogSelector
from manager.logs.merged_lines import read_lines
from manager.raft.proposals import NotLeader
from skep.api.errors import Unavailable
from skep.api.types.monitoring.logs import LogOptions, LogPosition
from tests.support.waiting import until
from tests.unit.manager.dispatcher.harness import ARRIVAL
from tests.unit.manager.logs.harness import FOLLOW, broker_harness

WEB = LogSelector(service_ids=frozenset({"web"}))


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
