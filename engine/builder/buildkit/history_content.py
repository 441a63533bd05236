"""Serve the blobs of history records: progress logs and provenance documents.

Source:  BuildKit's `application/vnd.buildkit.status.v0`: length-prefixed messages.
"""

from __future__ import annotations

import hashlib
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping

from engine.builder.buildkit.history import BuildHistory
from engine.builder.buildkit.progress import to_status_responses
from engine.builder.progress.events import ProgressEvent
from protos.buildkit import content_pb2 as wire
from skep.api.errors import NotFound
from skep.transport.h2.call import Call
from skep.transport.h2.server import Handler, server_streaming_handler, unary_handler

LOG_MEDIA_TYPE = "application/vnd.buildkit.status.v0"

_CHUNK_BYTES = 1 << 20


def compute_log_digest(events: Iterable[ProgressEvent]) -> tuple[str, int]:
    """Return the digest and the size of a build's log."""
    digest, size = hashlib.sha256(), 0
    for chunk in _encode_log(events):
        digest.update(chunk)
        size += len(chunk)
    return f"sha256:{digest.hexdigest()}", size


class HistoryContentService:
    """Implements containerd's Content service for the blobs that history records refer to."""

    def __init__(self, history: BuildHistory) -> None:
        self._history = history

    def handlers(self) -> Mapping[str, Handler]:
        """Return the handlers by gRPC method path."""
        prefix = "/containerd.services.content.v1.Content"
        return {
            f"{prefix}/Info": unary_handler(wire.InfoRequest, self._info),
            f"{prefix}/Read": server_streaming_handler(wire.ReadContentRequest, self._read),
        }

    async def _info(self, request: wire.InfoRequest, _: Call) -> wire.InfoResponse:
        _ref, size, _index = await self._locate_blob(request.digest)
        return wire.InfoResponse(info=wire.Info(digest=request.digest, size=size))

    async def _read(
        self, request: wire.ReadContentRequest, _: Call
    ) -> AsyncGenerator[wire.ReadContentResponse, None]:
        ref, _size, index = await self._locate_blob(request.digest)
        if index is None:
            content = b"".join(_encode_log(await self._history.read_events(ref)))
        else:
            content = (await self._history.read_provenance(ref))[index].encode()
        end = request.offset + request.size if request.size else len(content)
        for offset in range(request.offset, min(end, len(content)), _CHUNK_BYTES):
            chunk = content[offset : min(offset + _CHUNK_BYTES, end)]
            yield wire.ReadContentResponse(offset=offset, data=chunk)

    async def _locate_blob(self, digest: str) -> tuple[str, int, int | None]:
        """Return a blob's build ref, its size, and its provenance index (None for the log).

        Errors:  NotFound.
        """
        for record in await self._history.list_records():
            if digest and record.log_digest == digest:
                return record.ref, record.log_size, None
            for index, provenance in enumerate(record.provenance):
                if provenance.digest == digest:
                    return record.ref, provenance.size, index
        raise NotFound(f"content {digest[:100]}: not found")


def _encode_log(events: Iterable[ProgressEvent]) -> Iterator[bytes]:
    for response in to_status_responses(events):
        message = response.SerializeToString()
        yield len(message).to_bytes(4, "little") + message
