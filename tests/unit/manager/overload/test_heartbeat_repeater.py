"""Raft's heartbeats continue while the event loop is blocked."""

from __future__ import annotations

import asyncio
import queue
from collections.abc import Mapping

import pytest

from manager.overload.heartbeat_repeater import MAX_STALL_S, HeartbeatRepeater
from manager.raft.core.messages import Message, MessageKind
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.support.waiting import step_until

HEARTBEAT = Message(kind=MessageKind.HEARTBEAT, sender=1, to=2, term=7)
REPLY = Message(kind=MessageKind.HEARTBEAT_REPLY, sender=2, to=1, term=7)
APPEND = Message(kind=MessageKind.APPEND, sender=1, to=2, term=7)


class RecordingTransport:
    """Records messages in a queue that any thread can read."""

    def __init__(self) -> None:
        self.sent: queue.SimpleQueue[Message] = queue.SimpleQueue()
        self.addresses: Mapping[int, str] = {}
        self.loop_count = 0

    def set_addresses(self, addresses: Mapping[int, str]) -> None:
        self.addresses = addresses

    def send(self, message: Message) -> None:
        self.sent.put(message)

    async def run(self, _events: object) -> None:
        self.loop_count += 1
        await asyncio.Event().wait()


@pytest.mark.parametrize(
    ("message", "leader", "silence_s", "is_repeated"),
    [
        (HEARTBEAT, 1, 0.2, True),
        (REPLY, 1, 0.2, True),
        (APPEND, 1, 0.2, False),
        (HEARTBEAT, 1, 0.1, False),
        (HEARTBEAT, 1, MAX_STALL_S + 1, False),
        (HEARTBEAT, 0, 0.2, False),
        (REPLY, 3, 0.2, False),
    ],
)
def test_only_overdue_heartbeats_of_the_current_leadership_are_repeated(
    message: Message, leader: int, silence_s: float, is_repeated: bool
) -> None:
    clock = FakeClock()
    repeater = HeartbeatRepeater(
        RecordingTransport(), RecordingTransport, lambda: leader, lambda: 0.1, clock.now_s
    )
    repeater.send(message)

    clock.advance(silence_s)

    assert repeater.list_overdue() == [message] * is_repeated


async def test_heartbeat_is_repeated_while_the_event_loop_is_blocked() -> None:
    clock, main, spare = FakeClock(), RecordingTransport(), RecordingTransport()
    repeater = HeartbeatRepeater(main, lambda: spare, lambda: 1, lambda: 0.1, clock.now_s)
    running = asyncio.create_task(repeater.run(None))
    repeater.set_addresses({2: "10.0.0.2:2377"})
    repeater.send(HEARTBEAT)
    await step_until(lambda: main.loop_count == 1)

    clock.advance(1)
    copies = [spare.sent.get(timeout=60) for _ in range(2)]

    assert (copies, spare.addresses) == ([HEARTBEAT] * 2, {2: "10.0.0.2:2377"})
    await cancel(running)
