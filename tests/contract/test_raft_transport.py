"""The Raft transport over real gRPC: ordered delivery, loss reports, and non-blocking sends."""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractContextManager, asynccontextmanager, nullcontext
from functools import partial
from types import SimpleNamespace
from typing import Any

import grpc.aio
import pytest
import pytest_asyncio
from structlog.testing import capture_logs

from manager.raft.core.messages import Entry, Message, MessageKind, Snapshot, SnapshotMeta
from manager.raft.rpc import RaftService
from manager.raft.storage.interface import LogDamaged
from manager.raft.transport import grpc_transport, stream
from manager.raft.transport.grpc_transport import GrpcRaftTransport
from manager.raft.transport.interface import MemberRemoved, SnapshotNotSent
from manager.raft.transport.stream import Outbox
from protos.errors import to_status_code, to_status_details, to_trailing_metadata
from skep.api.errors import InvalidArgument
from skep.pki.manager_channel import open_manager_channel
from skep.transport.methods import find_methods
from tests.rpc.servers import (
    new_manager_credentials,
    serve_grpcio,
)
from tests.support.waiting import until

CREDENTIALS = new_manager_credentials()
STREAMS_PER_PEER = 2
GRPCIO_CALL: Any = SimpleNamespace(received=b"")  # grpcio shows no parts of messages


class FakeReceiver:
    """A member that records its messages, or refuses streams with `refusal`."""

    def __init__(self) -> None:
        self.received: list[Message] = []
        self.handshakes: list[tuple[int, int, str]] = []
        self.chunks: list[bytes] = []
        self.refusal: Exception | None = None
        self.streams = 0

    def accept_stream(self, sender: int, receiver: int, address: str, _node_id: str) -> None:
        self.handshakes.append((sender, receiver, address))
        if self.refusal:
            raise self.refusal

    def watch_stream(
        self, _sender: int, _count: Callable[[], int], address=""
    ) -> AbstractContextManager[None]:
        return nullcontext()

    def receive(self, _sender: int, messages: Sequence[Message]) -> None:
        self.received += messages

    async def receive_snapshot(
        self, _sender: int, message: Message, chunks: AsyncIterator[bytes]
    ) -> None:
        self.chunks = [chunk async for chunk in chunks]
        self.received.append(message)


class ErrorMappingService(RaftService):
    """The servicer, with errors converted as the server's interceptor does."""

    async def Step(self, requests: Any, context: Any) -> Any:  # noqa: N802 - gRPC's name
        return await self._map_errors(super().Step(requests, GRPCIO_CALL), context)

    async def SendSnapshot(self, chunks: Any, context: Any) -> Any:  # noqa: N802 - gRPC's name
        return await self._map_errors(super().SendSnapshot(chunks, GRPCIO_CALL), context)

    async def _map_errors(self, call: Any, context: Any) -> Any:
        try:
            return await call
        except (MemberRemoved, InvalidArgument) as error:
            await context.abort(
                grpc.StatusCode[to_status_code(error)],
                to_status_details(error),
                to_trailing_metadata(error),
            )


@asynccontextmanager
async def serve(receiver: FakeReceiver, port: int = 0) -> AsyncIterator[int]:
    """Serve a receiver with grpcio, as managers up to 0.2.0 do, and yield its port."""
    service = ErrorMappingService(receiver, get_caller_id=lambda: "")  # type: ignore[arg-type]  # it is used as an Inbound
    handlers = {
        name: grpc.stream_unary_rpc_method_handler(
            getattr(service, name), method.decode_request, method.encode_response
        )
        for name, method in find_methods("skep.v1.Raft").items()
    }
    raft = grpc.method_handlers_generic_handler("skep.v1.Raft", handlers)
    async with serve_grpcio(
        CREDENTIALS, lambda server: server.add_generic_rpc_handlers([raft]), port
    ) as bound_port:
        yield bound_port


class RecordedEvents:
    """Records the transport's callbacks."""

    def __init__(self) -> None:
        self.unreachable: list[int] = []
        self.is_removed = False

    def on_unreachable(self, raft_id: int) -> None:
        self.unreachable.append(raft_id)

    def on_removed(self) -> None:
        self.is_removed = True


class Sender:
    """The transport of member 1, with its recorded events."""

    def __init__(self) -> None:
        self.peers = GrpcRaftTransport(
            1, "here:1", partial(open_manager_channel, credentials=CREDENTIALS)
        )
        self.events = RecordedEvents()

    def send(self, index: int, size: int = 0) -> None:
        entry = Entry(data=bytes(size))
        self.peers.send(
            Message(kind=MessageKind.APPEND, to=2, sender=1, index=index, entries=(entry,))
        )


@pytest_asyncio.fixture
async def sender() -> AsyncIterator[Sender]:
    """Yield a running transport of member 1."""
    member = Sender()
    task = asyncio.create_task(member.peers.run(member.events))
    await asyncio.sleep(0)
    yield member
    task.cancel()
    await asyncio.wait([task])


async def test_messages_arrive_in_order_after_handshake(sender: Sender) -> None:
    receiver = FakeReceiver()
    async with serve(receiver) as port:
        sender.peers.set_addresses({1: "here:1", 2: f"127.0.0.1:{port}"})
        for index in range(3000):
            sender.send(index)
        await until(lambda: len(receiver.received) == 3000, "all messages")
        await until(lambda: len(receiver.handshakes) >= STREAMS_PER_PEER, "both streams")

    assert [message.index for message in receiver.received] == list(range(3000))
    assert receiver.handshakes == [(1, 2, "here:1")] * STREAMS_PER_PEER


async def test_idle_member_announces_its_address(sender: Sender) -> None:
    """Peers that start later get it too; otherwise they could not find a learner that moved."""
    receiver = FakeReceiver()
    async with serve(receiver) as port:
        pass
    sender.peers.set_address(2, f"127.0.0.1:{port}")
    await until(lambda: bool(sender.events.unreachable), "a first try")

    async with serve(receiver, port):
        await until(lambda: bool(receiver.handshakes), "the handshake")

    assert receiver.handshakes[0] == (1, 2, "here:1")


async def test_peer_that_is_back_does_not_wait_for_the_backoff(sender: Sender, monkeypatch) -> None:
    endless = SimpleNamespace(initial_s=0, delay_s=lambda *_: 3600)
    monkeypatch.setattr(grpc_transport, "_BACKOFF", endless)
    receiver = FakeReceiver()
    async with serve(receiver) as port:
        pass
    sender.peers.set_address(2, f"127.0.0.1:{port}")
    await until(lambda: bool(sender.events.unreachable), "a first try")

    async with serve(receiver, port):
        sender.peers.end_backoff(2)
        await until(lambda: bool(receiver.handshakes), "the handshake")


async def test_large_messages_pass(sender: Sender) -> None:
    receiver = FakeReceiver()
    async with serve(receiver) as port:
        sender.peers.set_address(2, f"127.0.0.1:{port}")
        for index in range(6):
            sender.send(index, size=1_500_000)
        await until(lambda: len(receiver.received) == 6, "all messages")


async def test_heartbeat_overtakes_large_entries(sender: Sender) -> None:
    receiver = FakeReceiver()
    async with serve(receiver) as port:
        sender.peers.set_address(2, f"127.0.0.1:{port}")
        await until(lambda: len(receiver.handshakes) == STREAMS_PER_PEER, "both streams")
        for index in range(8):
            sender.send(index, size=1_500_000)
        sender.peers.send(Message(kind=MessageKind.HEARTBEAT, to=2, sender=1))
        await until(lambda: len(receiver.received) == 9, "all messages")

    assert receiver.received[-1].kind is MessageKind.APPEND


async def test_dropped_appends_are_not_sent(sender: Sender) -> None:
    receiver = FakeReceiver()
    async with serve(receiver) as port:
        sender.peers.set_address(2, f"127.0.0.1:{port}")
        sender.send(1, size=1_500_000)
        sender.peers.drop_appends()
        sender.send(2)
        await until(lambda: bool(receiver.received), "a message")

        assert sender.peers.sample_links()[2].round_trip_s > 0
    assert [message.index for message in receiver.received] == [2]


async def test_unreachable_peer_is_reported_and_reconnected(sender: Sender) -> None:
    receiver = FakeReceiver()
    async with serve(receiver) as port:
        pass
    sender.peers.set_address(2, f"127.0.0.1:{port}")
    sender.send(1)
    await until(lambda: 2 in sender.events.unreachable, "the unreachable report")

    async with serve(receiver, port):

        def arrives() -> bool:
            sender.send(2)
            return bool(receiver.received)

        await until(arrives, "a message")
    assert receiver.received[0].index == 2, "lost messages are not resent"


async def test_silent_peer_is_logged_once(sender: Sender, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stream, "_GREETING_TIMEOUT_S", 0.03)
    monkeypatch.setattr(grpc_transport, "_STABLE_AFTER_S", 0.02)

    def has_failed_thrice() -> bool:
        sender.send(1)
        return len(sender.events.unreachable) >= 3

    with socket.create_server(("127.0.0.1", 0)) as silent, capture_logs() as logs:
        sender.peers.set_address(2, f"127.0.0.1:{silent.getsockname()[1]}")
        await until(has_failed_thrice, "three attempts")

    assert [log["reason"] for log in logs if log["event"] == "raft.peer_lost"] == ["no answer"]


async def test_unknown_peer_is_reported_unreachable(sender: Sender) -> None:
    sender.send(1)

    assert sender.events.unreachable == [2]


async def test_full_queue_reports_unreachable_without_blocking(sender: Sender) -> None:
    """A member that does not read delays only its own messages."""
    silent = await asyncio.start_server(lambda *_: asyncio.sleep(3600), "127.0.0.1", 0)
    port = silent.sockets[0].getsockname()[1]
    sender.peers.set_address(2, f"127.0.0.1:{port}")
    for index in range(20):
        sender.send(index, size=1_500_000)

    assert sender.events.unreachable
    sender.events.unreachable.clear()
    await until(lambda: bool(sender.events.unreachable), "the stalled stream to be given up")
    silent.close()


async def test_messages_go_to_peers_new_address(sender: Sender) -> None:
    old, new = FakeReceiver(), FakeReceiver()
    async with serve(old) as old_port, serve(new) as new_port:
        sender.peers.set_address(2, f"127.0.0.1:{old_port}")
        sender.send(1)
        await until(lambda: bool(old.received), "the first message")
        sender.peers.set_address(2, f"127.0.0.1:{new_port}")

        def arrives() -> bool:
            sender.send(2)
            return bool(new.received)

        await until(arrives, "a message at the new address")
    assert [message.index for message in old.received] == [1]


async def test_removed_peer_gets_no_messages(sender: Sender) -> None:
    receiver = FakeReceiver()
    async with serve(receiver) as port:
        sender.peers.set_addresses({2: f"127.0.0.1:{port}"})
        sender.send(1)
        await until(lambda: bool(receiver.received), "a message")
        sender.peers.set_addresses({})
        sender.send(2)

    assert sender.events.unreachable == [2]
    assert [message.index for message in receiver.received] == [1]


async def test_sender_learns_of_its_removal(sender: Sender) -> None:
    receiver = FakeReceiver()
    receiver.refusal = MemberRemoved(1)
    async with serve(receiver) as port:
        sender.peers.set_address(2, f"127.0.0.1:{port}")
        sender.send(1)
        await until(lambda: sender.events.is_removed, "the removal report")


async def test_reconnects_to_refusing_peer_back_off(sender: Sender) -> None:
    receiver = FakeReceiver()
    receiver.refusal = InvalidArgument("go away")
    async with serve(receiver) as port:
        sender.peers.set_address(2, f"127.0.0.1:{port}")
        end = time.monotonic() + 2
        while time.monotonic() < end:
            sender.send(1)
            await asyncio.sleep(0.002)

    assert len(receiver.handshakes) < 12 * STREAMS_PER_PEER


async def iter_chunks(*chunks: bytes) -> AsyncIterator[bytes]:
    for chunk in chunks:
        yield chunk


def snapshot_message() -> Message:
    meta = SnapshotMeta(index=9, term=3)
    return Message(
        kind=MessageKind.SNAPSHOT, to=2, sender=1, term=3, snapshot=Snapshot(meta=meta, data=b"who")
    )


async def test_snapshot_arrives_chunk_by_chunk(sender: Sender) -> None:
    receiver = FakeReceiver()
    async with serve(receiver) as port:
        sender.peers.set_address(2, f"127.0.0.1:{port}")
        await sender.peers.send_snapshot(
            snapshot_message(), iter_chunks(b"one", bytes(1 << 20), b"three")
        )

    assert receiver.chunks == [b"one", bytes(1 << 20), b"three"]
    assert [snapshot_message()] == receiver.received


async def test_snapshot_of_no_chunks_arrives(sender: Sender) -> None:
    receiver = FakeReceiver()
    async with serve(receiver) as port:
        sender.peers.set_address(2, f"127.0.0.1:{port}")
        await sender.peers.send_snapshot(snapshot_message(), iter_chunks())

    assert [snapshot_message()] == receiver.received


async def test_failed_snapshot_raises_snapshot_not_sent(sender: Sender) -> None:
    receiver = FakeReceiver()
    with pytest.raises(SnapshotNotSent, match="has no address"):
        await sender.peers.send_snapshot(snapshot_message(), iter_chunks(b"one"))
    receiver.refusal = InvalidArgument("go away")
    async with serve(receiver) as port:
        sender.peers.set_address(2, f"127.0.0.1:{port}")
        with pytest.raises(SnapshotNotSent, match="go away"):
            await sender.peers.send_snapshot(snapshot_message(), iter_chunks(b"one"))


async def test_damaged_snapshot_is_not_reported_as_the_peers_failure(sender: Sender) -> None:
    async def read_damaged_chunks() -> AsyncIterator[bytes]:
        yield b"one"
        raise LogDamaged("wrong checksum")

    async with serve(FakeReceiver()) as port:
        sender.peers.set_address(2, f"127.0.0.1:{port}")
        with pytest.raises(LogDamaged):
            await sender.peers.send_snapshot(snapshot_message(), read_damaged_chunks())


def test_outbox_is_bounded_in_bytes_and_in_messages() -> None:
    for size, limit in ((1 << 20, 17), (0, 5000)):
        outbox = Outbox(2, "there:1")
        message = Message(kind=MessageKind.APPEND, entries=(Entry(data=bytes(size)),))
        accepted = sum(outbox.put(message) for _ in range(limit))
        assert accepted < limit

        while outbox.take():
            pass
        assert outbox.put(message)
