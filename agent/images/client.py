"""Fetch the documents of an image, or the rest of a blob, from one peer."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import lru_cache
from typing import Final

from agent.core.addresses import join_host_port
from agent.images.wire import ImageDocuments, PeerRequest, PeerResponse, read_message, write_message
from skep.api.errors import Unavailable
from skep.api.types.cluster_images import ImagePeer, SourceQuery
from skep.pki.channels import Credentials
from skep.pki.peer_tls import build_peer_client_context, get_server_fingerprint
from skep.registry.core.manifest import Descriptor
from skep.registry.download import BlobFile
from skep.transport.connection import describe_os_error
from skep.transport.dial import open_tcp_socket

SILENCE_TIMEOUT_S: Final = 10.0
"""The time in which a peer must send its response, and then each chunk."""

_CONNECT_TIMEOUT_S: Final = 3.0
_CHUNK_BYTES: Final = 64 << 10
_BUFFER_BYTES: Final = 1 << 20
_MAX_RESPONSE_BYTES: Final = 32 << 20
_MAX_REASON_LENGTH: Final = 200


class PeerFailed(Unavailable):
    """A peer has not delivered what was asked of it."""

    def __init__(self, peer: ImagePeer, reason: str) -> None:
        super().__init__(f"{peer.Name}: {reason[:_MAX_REASON_LENGTH]}")


class PeerUnreachable(PeerFailed):
    """A peer accepts no connection."""

    def __init__(self, peer: ImagePeer, reason: str) -> None:
        advice = f"check that its daemon runs, and that TCP port {peer.Port} is open between nodes"
        super().__init__(peer, f"{reason} at {peer.Host}: {advice}")


class PeerClient:
    """Connects to peers with the node's current credentials. All calls raise PeerFailed."""

    def __init__(
        self,
        get_credentials: Callable[[], Credentials | None],
        silence_timeout_s: float = SILENCE_TIMEOUT_S,
    ) -> None:
        self._get_credentials = get_credentials
        self._timeout_s = silence_timeout_s
        self._get_context = lru_cache(maxsize=1)(build_peer_client_context)

    async def fetch_documents(self, peer: ImagePeer, query: SourceQuery) -> ImageDocuments:
        """Return a peer's documents of an image, unverified."""
        request = PeerRequest(grant=query.Grant, ticket=peer.Ticket, platform=query.Platform)
        async with self._request(peer, request) as (response, _):
            if response.documents is None:
                raise PeerFailed(peer, "it sent no manifest")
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
        writer = None
        try:
            reader, writer = await self._connect(peer)
            if get_server_fingerprint(writer.get_extra_info("ssl_object")) != peer.Fingerprint:
                raise PeerFailed(peer, f"another server answers at {peer.Host}, port {peer.Port}")
            async with asyncio.timeout(self._timeout_s):
                await write_message(writer, request)
                response = await read_message(reader, PeerResponse, _MAX_RESPONSE_BYTES)
            if response.error:
                raise PeerFailed(peer, response.error)
            yield response, reader
        except TimeoutError as error:
            raise PeerFailed(peer, f"it has stalled for {self._timeout_s:g} s") from error
        except (EOFError, ConnectionError) as error:
            raise PeerFailed(peer, "it has closed the connection") from error
        except (OSError, ValueError) as error:
            raise PeerFailed(peer, str(error)) from error
        finally:
            if writer is not None:
                writer.transport.abort()

    async def _connect(self, peer: ImagePeer) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        context = self._require_context(peer)
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                tcp_socket = await open_tcp_socket(join_host_port(peer.Host, peer.Port))
        except TimeoutError as error:
            raise PeerUnreachable(peer, "no answer") from error
        except OSError as error:
            raise PeerUnreachable(peer, describe_os_error(error)) from error
        async with asyncio.timeout(self._timeout_s):
            return await asyncio.open_connection(
                sock=tcp_socket, ssl=context, server_hostname="", limit=_BUFFER_BYTES
            )

    def _require_context(self, peer: ImagePeer) -> ssl.SSLContext:
        if (credentials := self._get_credentials()) is None:
            raise PeerFailed(peer, "this node's key is locked")
        return self._get_context(credentials)
