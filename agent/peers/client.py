"""Connect to a peer with this node's certificate."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import lru_cache
from typing import Final, NamedTuple

from agent.host.core.addresses import join_host_port
from skep.api.errors import Unavailable
from skep.api.types.networking.wireguard import is_wireguard_address
from skep.pki.channels import Credentials
from skep.pki.peer_tls import build_peer_client_context, get_server_fingerprint
from skep.transport.connection import describe_os_error
from skep.transport.dial import open_tcp_socket

_CONNECT_TIMEOUT_S: Final = 3.0
_BUFFER_BYTES: Final = 1 << 20
_MAX_REASON_LENGTH: Final = 200


class Peer(NamedTuple):
    """Another node's server, as the leader has described it."""

    name: str
    host: str
    port: int
    fingerprint: bytes


class PeerFailed(Unavailable):
    """A peer has not delivered what was asked of it."""

    def __init__(self, peer: Peer, reason: str) -> None:
        super().__init__(f"{peer.name}: {reason[:_MAX_REASON_LENGTH]}")


class PeerUnreachable(PeerFailed):
    """A peer accepts no connection."""

    def __init__(self, peer: Peer, reason: str) -> None:
        advice = f"check that its daemon runs, and that TCP port {peer.port} is open between nodes"
        location = f"at {peer.host}"
        if is_wireguard_address(peer.host):
            advice = "check that its daemon runs, and see `skep wireguard status`"
            location = "inside WireGuard"
        super().__init__(peer, f"{reason} {location}: {advice}")


class PeerDialer:
    """Opens connections with the node's current credentials.

    silence_timeout_s:  the time in which a peer must send its response, and then each chunk.
    """

    def __init__(
        self, get_credentials: Callable[[], Credentials | None], silence_timeout_s: float
    ) -> None:
        self.silence_timeout_s = silence_timeout_s
        self._get_credentials = get_credentials
        self._get_context = lru_cache(maxsize=1)(build_peer_client_context)

    @asynccontextmanager
    async def connect(
        self, peer: Peer
    ) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
        """Hold a connection. Errors: PeerFailed, also in place of the block's I/O errors."""
        writer = None
        try:
            reader, writer = await self._connect(peer)
            if get_server_fingerprint(writer.get_extra_info("ssl_object")) != peer.fingerprint:
                raise PeerFailed(peer, f"another server answers at {peer.host}, port {peer.port}")
            yield reader, writer
        except TimeoutError as error:
            raise PeerFailed(peer, f"it has stalled for {self.silence_timeout_s:g} s") from error
        except (EOFError, ConnectionError) as error:
            raise PeerFailed(peer, "it has closed the connection") from error
        except (OSError, ValueError) as error:
            raise PeerFailed(peer, str(error)) from error
        finally:
            if writer is not None:
                writer.transport.abort()

    async def _connect(self, peer: Peer) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        context = self._require_context(peer)
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                tcp_socket = await open_tcp_socket(join_host_port(peer.host, peer.port))
        except TimeoutError as error:
            raise PeerUnreachable(peer, "no answer") from error
        except OSError as error:
            raise PeerUnreachable(peer, describe_os_error(error)) from error
        async with asyncio.timeout(self.silence_timeout_s):
            return await asyncio.open_connection(
                sock=tcp_socket, ssl=context, server_hostname="", limit=_BUFFER_BYTES
            )

    def _require_context(self, peer: Peer) -> ssl.SSLContext:
        if (credentials := self._get_credentials()) is None:
            raise PeerFailed(peer, "this node's key is locked")
        return self._get_context(credentials)
