"""Raft transport over gRPC: one stream per member, and separate calls for snapshots."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncIterator, Callable, Mapping

import structlog

from api.errors import SkepError
from manager.adapters.raft_stream import Outbox, StreamEnded, stream_messages, write_request
from manager.core.raft.messages import Message
from manager.ports.raft_storage import LogDamaged
from manager.ports.transport import MemberRemoved, SnapshotNotSent, TransportEvents
from manager.rpc.raft_wire import to_wire
from process.backoff import Backoff
from protos.skep.v1.raft_pb2 import Greeting, SnapshotChunk
from transport.channel import Channel, Stub

log = structlog.get_logger(__name__)

OpenChannel = Callable[[str], Channel]

_BACKOFF = Backoff(initial_s=0.05, max_s=1.0)
_STABLE_AFTER_S = 2.0
_CHUNK_TIMEOUT_S = 15.0
_STORE_TIMEOUT_S = 60.0


class GrpcRaftTransport:
    """Implements `RaftTransport`. Each new connection uses the current credentials."""

    def __init__(self, raft_id: int, address: str, open_channel: OpenChannel) -> None:
        self._raft_id = raft_id
        self._address = address
        self._open_channel = open_channel
        self._outboxes: dict[int, Outbox] = {}
        self._senders: dict[int, asyncio.Task[None]] = {}
        self._group: asyncio.TaskGroup | None = None
        self._events: TransportEvents | None = None

    def set_addresses(self, addresses: Mapping[int, str]) -> None:
        """Replace all peer addresses, and stop sending to peers that are not in `addresses`."""
        for raft_id in set(self._outboxes) - set(addresses):
            del self._outboxes[raft_id]
            if sender_task := self._senders.pop(raft_id, None):
                sender_task.cancel()
        for raft_id, address in addresses.items():
            self.set_address(raft_id, address)

    def set_address(self, raft_id: int, address: str) -> None:
        """Set the address of one member."""
        if raft_id == self._raft_id:
            return
        outbox = self._outboxes.get(raft_id)
        if outbox is None:
            outbox = self._outboxes[raft_id] = Outbox(raft_id, address)
            self._start_sender(outbox)
        elif outbox.address != address:
            outbox.set_address(address)

    def send(self, message: Message) -> None:
        """Enqueue a message. If the peer is unknown or its queue is full, report it unreachable."""
        outbox = self._outboxes.get(message.to)
        if (outbox is None or not outbox.put(message)) and self._events:
            self._events.on_unreachable(message.to)

    async def send_snapshot(self, message: Message, chunks: AsyncIterator[bytes]) -> None:
        """Send a snapshot over its own connection."""
        outbox = self._outboxes.get(message.to)
        if outbox is None:
            raise SnapshotNotSent(f"raft member {message.to} has no address")
        channel = self._open_channel(outbox.address)
        try:
            await self._stream_snapshot(Stub(channel, "skep.v1.Raft"), message, chunks)
        except LogDamaged:  # from `chunks`: this member must stop, since no retry can succeed
            raise
        except SkepError as error:
            raise SnapshotNotSent(error.message) from error
        except (TimeoutError, StreamEnded) as error:
            raise SnapshotNotSent(f"raft member {message.to} takes too long") from error
        finally:
            await channel.close()

    async def run(self, events: TransportEvents) -> None:
        """Send messages until cancelled."""
        self._events = events
        try:
            async with asyncio.TaskGroup() as group:
                self._group = group
                for outbox in self._outboxes.values():
                    self._start_sender(outbox)
                await asyncio.Event().wait()
        finally:
            self._group = None

    def _start_sender(self, outbox: Outbox) -> None:
        if self._group is not None:
            coroutine = self._run_sender(outbox)
            name = f"raft.peer.{outbox.raft_id:x}"
            self._senders[outbox.raft_id] = self._group.create_task(coroutine, name=name)

    async def _run_sender(self, outbox: Outbox) -> None:
        """Stream messages to one peer, and reconnect with back-off when there are more to send.

        The first message is a greeting with this member's address. A learner that restarts at a new
        address sends nothing else, so without the greeting no peer would learn that address.
        """
        failures, has_greeted = 0, False
        while True:
            if has_greeted:
                await outbox.wait_changed()
            address, channel = outbox.address, self._open_channel(outbox.address)
            started_s = time.monotonic()
            try:
                await stream_messages(
                    outbox, Stub(channel, "skep.v1.Raft"), self._build_greeting(outbox.raft_id)
                )
            except (SkepError, StreamEnded, TimeoutError) as error:
                # A stream that ends immediately may have been refused, so it counts as a failure.
                was_stable = time.monotonic() - started_s > _STABLE_AFTER_S
                has_greeted = has_greeted or was_stable
                failures = 1 if was_stable else failures + 1
                self._on_stream_lost(outbox, address, error, failures)
            finally:
                await channel.close()
            await asyncio.sleep(_BACKOFF.delay_s(failures, random.random()))  # noqa: S311 - only jitter

    def _on_stream_lost(
        self, outbox: Outbox, address: str, error: Exception, failures: int
    ) -> None:
        if failures == 1:
            log.info("raft.peer_lost", peer=outbox.raft_id, address=address, reason=str(error))
        outbox.clear()
        assert self._events is not None
        self._events.on_unreachable(outbox.raft_id)
        if isinstance(error, MemberRemoved):
            self._events.on_removed()

    async def _stream_snapshot(
        self, stub: Stub, message: Message, chunks: AsyncIterator[bytes]
    ) -> None:
        call = stub.SendSnapshot()
        try:
            greeting = self._build_greeting(message.to)
            first = SnapshotChunk(greeting=greeting, message=to_wire(message))
            await write_request(call, first, _CHUNK_TIMEOUT_S)
            count = 0
            async for chunk in chunks:
                await write_request(call, SnapshotChunk(piece=chunk), _CHUNK_TIMEOUT_S)
                count += 1
            # The final message carries only the chunk count, so that truncation is detected.
            await write_request(call, SnapshotChunk(pieces=count), _CHUNK_TIMEOUT_S)
            await call.done_writing()
            async with asyncio.timeout(_STORE_TIMEOUT_S):
                await call
        finally:
            call.cancel()

    def _build_greeting(self, receiver: int) -> Greeting:
        return Greeting(sender=self._raft_id, receiver=receiver, address=self._address)
