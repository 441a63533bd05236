"""What clients read of builds that have ended: their progress, and how their images came to be.

Source:  BuildKit's `application/vnd.buildkit.status.v0`: messages, each behind its length.
"""

from __future__ import annotations

import hashlib
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping

from api.errors import NotFound
from engine.builder.buildkit.history import BuildHistory
from engine.builder.buildkit.http2.call import Call
from engine.builder.buildkit.http2.methods import many, one
from engine.builder.buildkit.http2.server import Handler
from engine.builder.buildkit.progress import to_responses
from engine.builder.progress.events import ProgressEvent
from protos.buildkit import content_pb2 as wire

LOG_TYPE = "application/vnd.buildkit.status.v0"

_PIECE_BYTES = 1 << 20


def describe(news: Iterable[ProgressEvent]) -> tuple[str, int]:
    """Return the digest and the size of a build's log."""
    digest, size = hashlib.sha256(), 0
    for piece in _pieces(news):
        digest.update(piece)
        size += len(piece)
    return f"sha256:{digest.hexdigest()}", size


class PastContent:
    """Answers containerd's service Content for the blobs that records of past builds speak of."""

    def __init__(self, history: BuildHistory) -> None:
        self._history = history

    def handlers(self) -> Mapping[str, Handler]:
        """Return the methods by their paths."""
        prefix = "/containerd.services.content.v1.Content"
        return {
            f"{prefix}/Info": one(wire.InfoRequest, self._info),
            f"{prefix}/Read": many(wire.ReadContentRequest, self._read),
        }

    async def _info(self, request: wire.InfoRequest, _: Call) -> wire.InfoResponse:
        _ref, size, _number = await self._find(request.digest)
        return wire.InfoResponse(info=wire.Info(digest=request.digest, size=size))

    async def _read(
        self, request: wire.ReadContentRequest, _: Call
    ) -> AsyncGenerator[wire.ReadContentResponse, None]:
        ref, _size, number = await self._find(request.digest)
        if number is None:
            content = b"".join(_pieces(await self._history.news(ref)))
        else:
            content = (await self._history.documents(ref))[number].encode()
        end = request.offset + request.size if request.size else len(content)
        for at in range(request.offset, min(end, len(content)), _PIECE_BYTES):
            piece = content[at : min(at + _PIECE_BYTES, end)]
            yield wire.ReadContentResponse(offset=at, data=piece)

    async def _find(self, digest: str) -> tuple[str, int, int | None]:
        """Return whose blob it is, its size, and which document it is, None for the log.

        Errors:  NotFound.
        """
        for build in await self._history.all():
            if digest and build.log_digest == digest:
                return build.ref, build.log_size, None
            for number, each in enumerate(build.provenance):
                if each.digest == digest:
                    return build.ref, each.size, number
        raise NotFound(f"content {digest[:100]}: not found")


def _pieces(news: Iterable[ProgressEvent]) -> Iterator[bytes]:
    for response in to_responses(news):
        message = response.SerializeToString()
        yield len(message).to_bytes(4, "little") + message
