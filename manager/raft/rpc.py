"""The Raft gRPC service: receives Raft messages and snapshots from the other members."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable

from manager.caller import caller
from manager.raft.core.messages import Message
from manager.raft.inbound import PeerReceiver
from manager.raft.transport.wire import from_wire
from protos.skep.v1.raft_pb2 import (
    Greeting,
    SnapshotChunk,
    SnapshotResponse,
    StepRequest,
    StepResponse,
)
from skep.api.errors import Expired, InvalidArgument
from skep.process.streams import timeout_without_progress
from skep.transport.server import ServerCall

_CHUNK_TIMEOUT_S = 30.0


def caller_node_id() -> str:
    """Return the node id in the caller's certificate."""
    return caller().node_id


class RaftService:
    """Passes incoming messages to the local Raft member.

    Each stream starts with a greeting, which names the sender, its address and the receiver.
    """

    def __init__(
        self, inbound: PeerReceiver, get_caller_id: Callable[[], str] = caller_node_id
    ) -> None:
        self._inbound = inbound
        self._get_caller_id = get_caller_id

    async def Step(self, requests: AsyncIterator[StepRequest], context: ServerCall) -> StepResponse:
        """Receive messages until the sender ends the stream."""
        requests = aiter(requests)
        if (first := await anext(requests, None)) is None:
            return StepResponse()
        sender = self._accept_stream(first.greeting)
        address = first.greeting.address
        with self._inbound.watch_stream(sender, lambda: len(context.received), address):
            async for request in requests:
                if request.messages:
                    self._inbound.receive(sender, list(map(from_wire, request.messages)))
        return StepResponse()

    async def SendSnapshot(
        self, chunks: AsyncIterator[SnapshotChunk], context: ServerCall
    ) -> SnapshotResponse:
        """Receive a snapshot; respond when it is on disk."""
        first = await _next_chunk(chunks, context)
        if first is None or not first.HasField("message"):
            raise InvalidArgument("the first chunk of a snapshot must hold its message")
        sender = self._accept_stream(first.greeting)
        message: Message = from_wire(first.message)
        with self._inbound.watch_stream(sender, lambda: len(context.received)):
            await self._inbound.receive_snapshot(sender, message, _read_chunk_data(chunks, context))
        return SnapshotResponse()

    def _accept_stream(self, greeting: Greeting) -> int:
        """Validate a stream's greeting, and return the sender's Raft id."""
        if not greeting.sender:  # also true if the greeting is missing
            raise InvalidArgument("a stream of raft messages must begin with a greeting")
        self._inbound.accept_stream(
            greeting.sender, greeting.receiver, greeting.address, self._get_caller_id()
        )
        return greeting.sender


async def _read_chunk_data(
    chunks: AsyncIterator[SnapshotChunk], call: ServerCall
) -> AsyncIterator[bytes]:
    """Yield the data of each chunk; the final message carries only the number of chunks.

    Errors:  InvalidArgument if chunks are missing, Expired if the stream stalls.
    """
    count = 0
    while (chunk := await _next_chunk(chunks, call)) is not None:
        data, sent_count = chunk.piece, chunk.pieces
        if sent_count or not data:
            if sent_count != count:
                raise InvalidArgument(f"{sent_count} chunks were sent, {count} arrived")
            return
        yield data
        count += 1
    raise InvalidArgument("the stream of a snapshot ended early")


async def _next_chunk(
    chunks: AsyncIterator[SnapshotChunk], call: ServerCall
) -> SnapshotChunk | None:
    try:
        async with timeout_without_progress(_CHUNK_TIMEOUT_S, lambda: len(call.received)):
            return await anext(chunks, None)
    except TimeoutError as error:
        raise Expired("timed out waiting for the next chunk of a snapshot") from error
