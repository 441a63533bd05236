"""Fetch the documents of an image, or the rest of a blob, from one peer."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from agent.images.wire import ImageDocuments, PeerRequest, PeerResponse
from agent.peers.client import Peer, PeerDialer, PeerFailed
from agent.peers.wire import read_message, write_message
from skep.api.types.distribution.cluster_images import ImagePeer, SourceQuery
from skep.pki.channels import Credentials
from skep.registry.core.manifest import Descriptor
from skep.registry.download import BlobFile

SILENCE_TIMEOUT_S: Final = 10.0
"""The time in which a peer must send its response, and then each chunk."""

_CHUNK_BYTES: Final = 64 << 10
_MAX_RESPONSE_BYTES: Final = 32 << 20


class PeerClient:
    """Connects to peers with the node's current credentials. All calls raise PeerFailed."""

    def __init__(
        self,
        get_credentials: Callable[[], Credentials | None],
        silence_timeout_s: float = SILENCE_TIMEOUT_S,
    ) -> None:
        self._dialer = PeerDialer(get_credentials, silence_timeout_s)
        self._timeout_s = silence_timeout_s

    async def fetch_documents(self, peer: ImagePeer, query: SourceQuery) -> ImageDocuments:
        """Return a peer's documents of an image, unverified."""
        request = PeerRequest(grant=query.Grant, ticket=peer.Ticket, platform=query.Platform)
        async with self._request(peer, request) as (response, _):
            if response.documents is None:
                raise PeerFailed(to_peer(peer), "it sent no manifest")
            return response.documents

    async def append_blob(
        self, peer: ImagePeer, query: SourceQuery, blob: Descriptor, file: BlobFile
    ) -> None:
        """Append the missing part of a blob to its file, unverified. Errors: also NoSpaceLeft."""
        request = PeerRequest(
            grant=query.Grant,
            ticket=peer.Ticket,
            platform=query.Platform,
            blob=blob.digest,
            offset=file.size,
            end=blob.size,
        )
        async with self._request(peer, request) as (_, reader):
            await file.append(self._read_chunks(reader, request.end - request.offset))

    async def _read_chunks(self, reader: asyncio.StreamReader, count: int) -> AsyncIterator[bytes]:
        for offset in range(0, count, _CHUNK_BYTES):
            async with asyncio.timeout(self._timeout_s):
                chunk = await reader.readexactly(min(_CHUNK_BYTES, count - offset))
            yield chunk

    @asynccontextmanager
    async def _request(
        self, peer: ImagePeer, request: PeerRequest
    ) -> AsyncIterator[tuple[PeerResponse, asyncio.StreamReader]]:
        async with self._dialer.connect(to_peer(peer)) as (reader, writer):
            async with asyncio.timeout(self._timeout_s):
                await write_message(writer, request)
                response = await read_message(reader, PeerResponse, _MAX_RESPONSE_BYTES)
            if response.error:
                raise PeerFailed(to_peer(peer), response.error)
            yield response, reader


def to_peer(peer: ImagePeer) -> Peer:
    """Return the server of a peer that has an image."""
    return Peer(peer.Name, peer.Host, peer.Port, peer.Fingerprint)
