"""The queue of outgoing Raft messages for one peer, and the gRPC stream that sends them."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import NoReturn

from manager.core.raft.messages import Message
from manager.rpc.raft_wire import size_of, to_wire
from protos.skep.v1.raft_pb2 import Greeting, StepRequest
from transport.channel import ClientCall, Stub

_MAX_QUEUE_BYTES = 16 << 20
_MAX_QUEUE_MESSAGES = 4096
_MAX_REQUEST_BYTES = 1 << 20  # a soft limit: the last message of a request may exceed it
_WRITE_TIMEOUT_S = 3.0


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
        """The stream, while its task has nothing to send."""

    def put(self, message: Message) -> bool:
        """Send a message at once if possible, or queue it; return False if the queue is full."""
        call = self.idle_call
        if call is not None and call.try_write(StepRequest(messages=[to_wire(message)])):
            return True
        self.idle_call = None
        size = size_of(message)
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
            size += size_of(batch[-1])
        self._bytes -= size
        return batch

    def clear(self) -> None:
        """Drop all messages: after a reconnection they would be outdated."""
        self._messages.clear()
        self._bytes = 0
        self._changed.clear()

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


async def stream_messages(outbox: Outbox, stub: Stub, greeting: Greeting) -> NoReturn:
    """Send a greeting with this member's address, then queued messages until the stream ends.

    Errors:  the stream's SkepError, StreamEnded, TimeoutError. Messages already taken
             from the queue are lost.
    """
    address = outbox.address
    call = stub.Step()
    call.add_done_callback(lambda _: outbox.wake())
    try:
        request = StepRequest(greeting=greeting)
        while True:
            if call.done():
                await call
                raise StreamEnded("the peer closed the stream")
            await write_request(call, request, _WRITE_TIMEOUT_S)
            while not (messages := outbox.take()) and not call.done():
                outbox.idle_call = call
                await outbox.wait_changed()
                if outbox.address != address:
                    raise StreamEnded("the peer's address has changed")
            request = StepRequest(messages=[to_wire(message) for message in messages])
    finally:
        outbox.idle_call = None
        call.cancel()


async def write_request(call: ClientCall, request: object, timeout_s: float) -> None:
    """Write one request to a stream.

    Errors:  the stream's SkepError; StreamEnded if it was closed normally; TimeoutError.
    """
    async with asyncio.timeout(timeout_s):
        await call.write(request)
    if call.done():
        raise StreamEnded("the peer closed the stream")
