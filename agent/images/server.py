"""Serve images to the other nodes of the swarm, over mutual TLS.

A peer shows its node certificate, and a ticket that the leader has signed for it.
"""

from __future__ import annotations

import asyncio
import errno
import hmac
import secrets
import socket
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import cache, partial
from pathlib import Path
from typing import Final

import structlog

from agent.images.documents import export_documents, list_stored_layers
from agent.images.shared_pulls import SharedPull, SharedPulls
from agent.images.wire import ImageDocuments, PeerRequest, PeerResponse, read_message, write_message
from agent.ports.certificates import Certificates
from engine.images.env import ImagesEnv
from skep.api.errors import Forbidden, NotFound, SkepError, Unavailable
from skep.api.types.cluster_images import ImageGrant, PeerEndpoint, sign_ticket
from skep.api.types.node_health import NodeProblem
from skep.pki.peer_tls import ServerIdentity, get_client_node_id
from skep.process.tasks import cancel

log = structlog.get_logger(__name__)

SelectImages = Callable[[ImageGrant], ImagesEnv]
"""Returns the images that a task with the grant's access rights may use on this node."""

_MAX_CONNECTIONS: Final = 128
_MAX_REQUEST_BYTES: Final = 16 << 10
_CHUNK_BYTES: Final = 256 << 10
_REQUEST_TIMEOUT_S: Final = 15.0
_SILENCE_TIMEOUT_S: Final = 60.0
_POLL_INTERVAL_S: Final = 0.02
_KEY_BYTES: Final = 32


class PeerServer:
    """The node's server for its peers. `endpoint` is None until its port is open."""

    def __init__(
        self, select_images: SelectImages, pulls: SharedPulls, certificates: Certificates
    ) -> None:
        self.endpoint: PeerEndpoint | None = None
        self._select_images = select_images
        self._pulls = pulls
        self._certificates = certificates
        self._identity = ServerIdentity()
        self._ticket_key = secrets.token_bytes(_KEY_BYTES)
        self._connections: set[asyncio.Task[None]] = set()
        self._error = ""

    def list_problems(self) -> list[NodeProblem]:
        """Return a problem if the server could not open any port."""
        message = f"other nodes cannot fetch images from this node: {self._error}"
        return (
            [NodeProblem(reason="image-port", message=message, is_error=False)]
            if self._error
            else []
        )

    async def run(self, host: str, port: int) -> None:
        """Serve until cancelled. `endpoint` is set before the first suspension."""
        try:
            listener = _listen(host, port)
        except OSError as error:
            self._error = f"listen on {host}: {error.strerror}"
            log.warning("images.not_served", error=self._error)
            return
        self.endpoint = PeerEndpoint(
            Port=listener.getsockname()[1],
            Fingerprint=self._identity.fingerprint,
            TicketKey=self._ticket_key,
        )
        try:
            while True:
                await self._accept_until_roots_change(listener)
        finally:
            listener.close()
            await cancel(*self._connections)

    async def _accept_until_roots_change(self, listener: socket.socket) -> None:
        while (credentials := self._certificates.credentials) is None:
            await self._certificates.changed()
        server = await asyncio.start_server(
            self._on_connection,
            sock=listener.dup(),
            ssl=self._identity.build_context(credentials.roots),
            ssl_handshake_timeout=_REQUEST_TIMEOUT_S,
        )
        try:
            while (new := self._certificates.credentials) and new.roots == credentials.roots:
                await self._certificates.changed()
        finally:
            server.close()

    def _on_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(self._connections) >= _MAX_CONNECTIONS:
            writer.transport.abort()
            return
        task = asyncio.create_task(self._serve(reader, writer), name="images.peer")
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        uploads = ExitStack()
        try:
            async with asyncio.timeout(_REQUEST_TIMEOUT_S):
                request = await read_message(reader, PeerRequest, _MAX_REQUEST_BYTES)
                find_path = await self._respond(request, writer, uploads)
            if find_path is not None:
                await _send_blob(writer, find_path, request.offset, request.end)
            # The peer closes first: closing here could discard data that is still on its way.
            async with asyncio.timeout(_SILENCE_TIMEOUT_S):
                await reader.read(1)
        except (OSError, EOFError, ValueError, SkepError) as error:
            log.info("images.upload_ended", error=str(error) or type(error).__name__)
        finally:
            uploads.close()
            writer.transport.abort()

    async def _respond(
        self, request: PeerRequest, writer: asyncio.StreamWriter, uploads: ExitStack
    ) -> Callable[[], Path] | None:
        """Send the response; for a blob, return a function that finds its current file."""
        find_path = None
        try:
            node_id = get_client_node_id(writer.get_extra_info("ssl_object"))
            expected = sign_ticket(self._ticket_key, node_id, request.grant)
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
        await write_message(writer, response)
        return find_path


def _listen(host: str, port: int) -> socket.socket:
    """Open the port, or any free port if another program has it. Errors: OSError."""
    is_wildcard = host in ("", "0.0.0.0", "::")  # noqa: S104 - peers may use any address
    is_dual_stack = is_wildcard and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if is_dual_stack or ":" in host else socket.AF_INET
    host = "" if is_wildcard else host
    create = partial(socket.create_server, family=family, dualstack_ipv6=is_dual_stack)
    try:
        return create((host, port))
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
    listener = create((host, 0))
    log.warning("images.port_taken", port=port, used_port=listener.getsockname()[1])
    return listener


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
