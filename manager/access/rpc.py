"""The Access gRPC service: nodes watch the access policy, users and credentials."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing
from typing import Final

from manager.access.feed import AccessFeed
from manager.caller import Caller
from manager.feature import on_leader
from manager.loops.term import Term
from protos import calls
from protos.skep.v1 import access_pb2 as wire
from skep.api.access.documents import AccessUpdate

# A message can exceed this by one document; even the largest policy keeps it under gRPC's 4 MiB.
_MESSAGE_BYTES: Final = 1 << 20


async def watch(
    term: Term, caller: Caller, request: wire.AccessWatchRequest
) -> AsyncIterator[wire.AccessMessage]:
    """Stream a full snapshot, then changes, to the node. Errors: NoSession."""
    async with aclosing(term.get(AccessFeed).watch(caller.node_id, request.session_id)) as updates:
        async for update in updates:
            for message in split_access_update(update):
                yield message
            del update, message  # free the memory, since the stream may be idle for days


async def confirm(term: Term, caller: Caller, request: wire.AccessConfirmRequest) -> None:
    """Record the last update that the node has applied. Errors: NoSession."""
    term.get(AccessFeed).confirm(caller.node_id, request.session_id, request.sequence)


HANDLERS: Final = (on_leader(calls.WATCH_ACCESS, watch), on_leader(calls.CONFIRM_ACCESS, confirm))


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
