"""The Access gRPC service: nodes watch the access policy, users and credentials."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import aclosing
from typing import Final

from manager.access.feed import AccessFeed
from manager.caller import caller
from manager.raft.proposals import NotLeader
from protos.skep.v1 import access_pb2 as wire
from skep.api.access.documents import AccessUpdate
from skep.transport.server import ServerCall

# A message can exceed this by one document; even the largest policy keeps it under gRPC's 4 MiB.
_MESSAGE_BYTES: Final = 1 << 20


class AccessService:
    """The Access service. Only the leader serves it; `get_feed` returns None on a follower."""

    def __init__(self, get_feed: Callable[[], AccessFeed | None]) -> None:
        self._get_feed = get_feed

    async def Watch(
        self, request: wire.AccessWatchRequest, context: ServerCall
    ) -> AsyncIterator[wire.AccessMessage]:
        """Stream a full snapshot, then changes, to the node. Errors: NoSession, NotLeader."""
        updates = self._require_feed().watch(caller().node_id, request.session_id)
        async with aclosing(updates):
            async for update in updates:
                for message in split_access_update(update):
                    yield message
                del update, message  # free the memory, since the stream may be idle for days

    async def Confirm(
        self, request: wire.AccessConfirmRequest, context: ServerCall
    ) -> wire.AccessConfirmResponse:
        """Record the last update that the node has applied. Errors: NoSession, NotLeader."""
        self._require_feed().confirm(caller().node_id, request.session_id, request.sequence)
        return wire.AccessConfirmResponse()

    def _require_feed(self) -> AccessFeed:
        if (feed := self._get_feed()) is None:
            raise NotLeader
        return feed


def split_access_update(update: AccessUpdate) -> Iterator[wire.AccessMessage]:
    """Yield an update as messages of a limited size."""
    message, size_bytes = wire.AccessMessage(has_more=True), 0
    for key, document in update.documents.items():
        if size_bytes >= _MESSAGE_BYTES:
            yield message
            message, size_bytes = wire.AccessMessage(has_more=True), 0
        message.documents[key] = document
        size_bytes += len(key) + len(document)
    message.sequence, message.is_complete = update.sequence, update.is_complete
    message.has_more = False
    yield message
