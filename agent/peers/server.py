"""Accept the connections of the swarm's other nodes, which show their node certificates."""

from __future__ import annotations

import asyncio
import secrets
import socket
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from typing import Final, Never

import structlog
from msgspec import Struct

from agent.peers.listeners import PeerListeners
from agent.peers.wire import decode_message, read_frame
from agent.swarm.ports.certificates import Certificates
from engine.overlay.core.addressing import TunnelAddressing
from skep.api.errors import SkepError
from skep.api.types.distribution.cluster_images import PeerEndpoint
from skep.api.types.monitoring.node_health import NodeProblem
from skep.pki.peer_tls import ServerIdentity, get_client_node_id
from skep.process.tasks import cancel, wait_first

log = structlog.get_logger(__name__)

IMAGES_SERVICE: Final = "images"

_MAX_CONNECTIONS: Final = 128
_MAX_REQUEST_BYTES: Final = 16 << 10
_REQUEST_TIMEOUT_S: Final = 15.0
_CLOSE_TIMEOUT_S: Final = 60.0
_KEY_BYTES: Final = 32


@dataclass(frozen=True, slots=True)
class PeerCall:
    """A connection from the node `node_id`, and its first message, undecoded."""

    node_id: str
    request: bytes
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter


class _RequestHead(Struct, frozen=True):
    service: str = IMAGES_SERVICE


class PeerServer:
    """The node's server for its peers. `endpoint` is None until its port is open.

    `on_listening` is called with the port's number.
    """

    def __init__(self, certificates: Certificates) -> None:
        self.endpoint: PeerEndpoint | None = None
        self.on_listening: Callable[[int], None] = lambda _port: None
        self.ticket_key = secrets.token_bytes(_KEY_BYTES)
        self._certificates = certificates
        self._identity = ServerIdentity()
        self._services: dict[str, Callable[[PeerCall], Awaitable[None]]] = {}
        self._connections: set[asyncio.Task[None]] = set()
        self._error = ""
        self._addressing = TunnelAddressing()
        self._addressing_changed = asyncio.Event()

    def add_service(self, name: str, serve: Callable[[PeerCall], Awaitable[None]]) -> None:
        """Pass the connections whose first message has this `service` to a function."""
        self._services[name] = serve

    def list_problems(self) -> list[NodeProblem]:
        """Return a problem if the server could not open any port."""
        message = f"other nodes cannot fetch images or volumes from this node: {self._error}"
        return (
            [NodeProblem(reason="image-port", message=message, is_error=False)]
            if self._error
            else []
        )

    def set_addressing(self, addressing: TunnelAddressing) -> None:
        """Listen outside WireGuard, inside it, or both, as the phase says."""
        old, self._addressing = self._addressing, addressing
        if (old.phase, old.address) != (addressing.phase, addressing.address):
            self._addressing_changed.set()

    async def run(self, host: str, port: int) -> None:
        """Serve until cancelled. `endpoint` is set before the first suspension."""
        try:
            with closing(PeerListeners(host, port)) as listeners:
                while True:
                    self._addressing_changed.clear()
                    sockets = self._open(listeners)
                    await wait_first(self._accept(sockets), self._addressing_changed.wait())
        finally:
            await cancel(*self._connections)

    def _open(self, listeners: PeerListeners) -> list[socket.socket]:
        self._error = listeners.update(self._addressing)
        if self._error:
            log.warning("peers.not_served", error=self._error)
        if listeners.sockets:
            self.on_listening(listeners.port)
            self.endpoint = PeerEndpoint(
                Port=listeners.port,
                Fingerprint=self._identity.fingerprint,
                TicketKey=self.ticket_key,
            )
        return listeners.sockets

    async def _accept(self, sockets: Sequence[socket.socket]) -> Never:
        while True:
            await self._accept_until_roots_change(sockets)

    async def _accept_until_roots_change(self, sockets: Sequence[socket.socket]) -> None:
        while (credentials := self._certificates.credentials) is None:
            await self._certificates.changed()
        with ExitStack() as servers:
            for listener in sockets:
                server = await asyncio.start_server(
                    self._on_connection,
                    sock=servers.enter_context(listener.dup()),
                    ssl=self._identity.build_context(credentials.roots),
                    ssl_handshake_timeout=_REQUEST_TIMEOUT_S,
                )
                servers.callback(server.close)
            while (new := self._certificates.credentials) and new.roots == credentials.roots:
                await self._certificates.changed()

    def _on_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(self._connections) >= _MAX_CONNECTIONS:
            writer.transport.abort()
            return
        task = asyncio.create_task(self._serve(reader, writer), name="peers.connection")
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            node_id = get_client_node_id(writer.get_extra_info("ssl_object"))
            async with asyncio.timeout(_REQUEST_TIMEOUT_S):
                request = await read_frame(reader, _MAX_REQUEST_BYTES)
            if serve := self._services.get(decode_message(request, _RequestHead).service):
                await serve(PeerCall(node_id, request, reader, writer))
                # The peer closes first: closing here could discard data that is still on its way.
                async with asyncio.timeout(_CLOSE_TIMEOUT_S):
                    while await reader.read(_MAX_REQUEST_BYTES):
                        pass
        except (OSError, EOFError, ValueError, SkepError) as error:
            log.info("peers.connection_ended", error=str(error) or type(error).__name__)
        finally:
            writer.transport.abort()
