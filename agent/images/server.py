"""Serve images to the other nodes of the swarm, over mutual TLS.

A peer shows its node certificate, and a ticket that the leader has signed for it.
"""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path
from typing import Final

from agent.images.documents import export_documents, list_stored_layers
from agent.images.shared_pulls import SharedPull, SharedPulls
from agent.images.wire import ImageDocuments, PeerRequest, PeerResponse
from agent.peers.server import PeerCall, PeerServer
from agent.peers.wire import decode_message, write_message
from engine.images.env import ImagesEnv
from skep.api.errors import Forbidden, NotFound, SkepError, Unavailable
from skep.api.types.distribution.cluster_images import ImageGrant, sign_ticket

SelectImages = Callable[[ImageGrant], ImagesEnv]
"""Returns the images that a task with the grant's access rights may use on this node."""

_CHUNK_BYTES: Final = 256 << 10
_RESPONSE_TIMEOUT_S: Final = 15.0
_SILENCE_TIMEOUT_S: Final = 60.0
_POLL_INTERVAL_S: Final = 0.02


class ImageServer:
    """Serves the requests for images that arrive at a `PeerServer`."""

    def __init__(self, peers: PeerServer, select_images: SelectImages, pulls: SharedPulls) -> None:
        self._ticket_key = peers.ticket_key
        self._select_images = select_images
        self._pulls = pulls

    async def serve(self, call: PeerCall) -> None:
        """Serve one request. Errors: OSError, ValueError, SkepError."""
        request = decode_message(call.request, PeerRequest)
        with ExitStack() as uploads:
            async with asyncio.timeout(_RESPONSE_TIMEOUT_S):
                find_path = await self._respond(request, call, uploads)
            if find_path is not None:
                await _send_blob(call.writer, find_path, request.offset, request.end)

    async def _respond(
        self, request: PeerRequest, call: PeerCall, uploads: ExitStack
    ) -> Callable[[], Path] | None:
        """Send the response; for a blob, return a function that finds its current file."""
        find_path = None
        try:
            expected = sign_ticket(self._ticket_key, call.node_id, request.grant)
            if not hmac.compare_digest(request.ticket, expected):
                raise Forbidden("the ticket is invalid")
            images = self._select_images(request.grant)
            uploads.enter_context(images.store.usage.uploading(request.grant.Digest))
            pull = self._pulls.find(request.grant, images.namespace)
            if request.blob:
                find_path = _create_path_finder(images, request, pull)
                response = PeerResponse()
            else:
                response = PeerResponse(documents=await _find_documents(images, request, pull))
        except SkepError as error:
            response = PeerResponse(error=error.message)
        await write_message(call.writer, response)
        return find_path


async def _find_documents(
    images: ImagesEnv, request: PeerRequest, pull: SharedPull | None
) -> ImageDocuments:
    """Return an image's documents; wait if a pull is still fetching them. Errors: NotFound."""
    with suppress(NotFound):
        return export_documents(images, request.grant.reference, request.platform)
    if pull is not None:
        await pull.changed.wait_for(
            lambda: request.platform in pull.documents or not pull.pull_count
        )
        if documents := pull.documents.get(request.platform):
            return documents
    return export_documents(images, request.grant.reference, request.platform)


def _create_path_finder(
    images: ImagesEnv, request: PeerRequest, pull: SharedPull | None
) -> Callable[[], Path]:
    """Return a function that finds a blob's file, which moves when its download completes.

    Errors:  NotFound, also from that function once the download has failed.
    """

    @cache
    def find_stored() -> Path:
        if request.blob not in list_stored_layers(images, request.grant.reference):
            raise NotFound("it does not have this layer")
        return images.blobs.path(request.blob)

    def find_path() -> Path:
        return (pull and pull.paths.get(request.blob)) or find_stored()

    find_path()
    return find_path


async def _send_blob(
    writer: asyncio.StreamWriter, find_path: Callable[[], Path], offset: int, end: int
) -> None:
    """Send a range of a file that may still be growing."""
    while offset < end:
        async with asyncio.timeout(_SILENCE_TIMEOUT_S):
            size = min(_CHUNK_BYTES, end - offset)
            while not (chunk := await asyncio.to_thread(_read, find_path(), offset, size)):
                if writer.is_closing():
                    raise Unavailable("the peer has closed the connection")
                await asyncio.sleep(_POLL_INTERVAL_S)
            if writer.is_closing():
                raise Unavailable("the peer has closed the connection")
            writer.write(chunk)
            await writer.drain()
        offset += len(chunk)


def _read(path: Path, offset: int, size: int) -> bytes:
    with suppress(FileNotFoundError), path.open("rb", 0) as file:
        file.seek(offset)
        return file.read(size)
    return b""
