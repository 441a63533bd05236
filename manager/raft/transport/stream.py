"""A queue of outgoing Raft messages for one peer, and the gRPC stream that sends them."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from contextlib import AbstractAsyncContextManager
from typing import NoReturn

from manager.raft.core.messages import Message
from manager.raft.transport.wire import estimate_size, to_wire
from protos.skep.v1.raft_pb2 import Greeting, StepRequest
from skep.process.streams import timeout_without_progress
from skep.transport.channel import Channel, ClientCall, Stub

_MAX_QUEUE_BYTES = 16 << 20
_MAX_QUEUE_MESSAGES = 4096
_MAX_REQUEST_BYTES = 256 << 10  # a soft limit: the last message of a request may exceed it
_GREETING_TIMEOUT_S = 3.0
_STALL_TIMEOUT_S = 10.0


class StreamEnded(Exception):
    """The peer closed the stream, or has a new address."""


class Outbox:
    """A bounded queue of messages to one member."""

    def __init__(self, raft_id: int, address: str) -> None:
        self.raft_id = raft_id
        self.address = address
        self._messages: deque[Message] = deque()
        self._bytes = 0
        self._changed = asyncio.Event()
        self.idle_call: ClientCall | None = None
        """The open stream, set only while the sender task is idle so that `put` can write to it."""
        self.connected_s: float | None = None
        """When the greeting was sent; None while connecting."""

    def put(self, message: Message) -> bool:
        """Send a message at once if possible, or queue it; return False if the queue is full."""
        call = self.idle_call
        if call is not None and call.try_write(StepRequest(messages=[to_wire(message)])):
            return True
        self.idle_call = None
        size = estimate_size(message)
        if self._bytes + size > _MAX_QUEUE_BYTES or len(self._messages) >= _MAX_QUEUE_MESSAGES:
            return False
        self._bytes += size
        self._messages.append(message)
        self._changed.set()
        return True

    def take(self) -> list[Message]:
        """Dequeue the messages for the next request, in order; [] if there are none."""
        batch: list[Message] = []
        size = 0
        while self._messages and size < _MAX_REQUEST_BYTES:
            batch.append(self._messages.popleft())
            size += estimate_size(batch[-1])
        self._bytes -= size
        return batch

    def clear(self) -> None:
        """Drop all messages: after a reconnection they would be outdated."""
        self.drop_messages()
        self._changed.clear()

    def drop_messages(self) -> None:
        """Drop the queued messages, and leave the stream open."""
        self._messages.clear()
        self._bytes = 0

    def set_address(self, address: str) -> None:
        """Change the peer's address, which makes the current stream reconnect."""
        self.address, self.idle_call = address, None
        self._changed.set()

    def wake(self) -> None:
        """Make `wait_changed` return."""
        self._changed.set()

    async def wait_changed(self) -> None:
        """Wait until a message is enqueued, the address changes, or `wake` is called."""
        await self._changed.wait()
        self._changed.clear()


async def stream_messages(outbox: Outbox, channel: Channel, greeting: Greeting) -> NoReturn:
    """Send a greeting with this member's address, then queued messages until the stream ends.

    Errors:  the stream's SkepError, StreamEnded, TimeoutError. Messages already taken
             from the queue are lost.
    """
    address, outbox.connected_s = outbox.address, None
    call = Stub(channel, "skep.v1.Raft").Step()
    call.add_done_callback(lambda _: outbox.wake())
    try:
        await write_request(channel, call, StepRequest(greeting=greeting), _GREETING_TIMEOUT_S)
        outbox.connected_s = time.monotonic()
        call.connection.limit_kernel_backlog()
        while True:
            while not (messages := outbox.take()) and not call.done():
                outbox.idle_call = call
                await outbox.wait_changed()
                if outbox.address != address:
                    raise StreamEnded("the peer's address has changed")
            if call.done():
                await call
                raise StreamEnded("the peer closed the stream")
            request = StepRequest(messages=[to_wire(message) for message in messages])
            await write_request(channel, call, request, _STALL_TIMEOUT_S)
    finally:
        outbox.idle_call = None
        call.cancel()


def timeout_without_delivery(
    channel: Channel, period_s: float
) -> AbstractAsyncContextManager[None]:
    """Return a timeout that expires if delivery to the peer stalls for `period_s`."""
    return timeout_without_progress(period_s, lambda: channel.read_sender_info().delivered_bytes)


async def write_request(
    channel: Channel, call: ClientCall, request: object, timeout_s: float
) -> None:
    """Write one request to a stream; time out only if delivery to the peer stalls.

    Errors:  the stream's SkepError; StreamEnded if it was closed normally; TimeoutError.
    """
    async with timeout_without_delivery(channel, timeout_s):
        await call.write(request)
    if call.done():
        raise StreamEnded("the peer closed the stream")
