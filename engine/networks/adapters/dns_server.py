"""The embedded DNS server: sockets inside containers' network namespaces, served by the daemon.

The sockets listen on a high port, and a DNAT rule in the namespace redirects 127.0.0.11:53 to them.
This leaves port 53 free, so a container can run its own name server on the wildcard address.
"""

from __future__ import annotations

import asyncio
import os
import socket
import zlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from engine.adapters.own_thread import run_in_new_thread
from engine.networks.adapters.dns_forwarder import DebugLog, DnsForwarder
from engine.networks.adapters.host_links import translate_errors
from engine.networks.adapters.netns import enter_network
from engine.networks.adapters.nft_context import run_in_current_namespace
from engine.networks.core.dns import ADDRESS, Forward, error_response
from engine.networks.core.dns_message import REFUSED, is_answer_to, pack_status_query
from engine.networks.ports.network import QueryHandler
from skep.api.errors import Internal
from skep.process.streams import send

_MAX_DATAGRAMS_PER_WAKEUP = 32
_MAX_UDP_BYTES = 4096
_MAX_CONNECTIONS = 64
_IDLE_TIMEOUT_S = 10.0
_MAX_PENDING_FORWARDS = 256
_FIRST_PORT, _PORT_COUNT = 33000, 27000

_REDIRECT_SCRIPT = """
add table ip skep-dns
delete table ip skep-dns
table ip skep-dns {{
    chain output {{
        type nat hook output priority -100
        ip daddr {address} udp dport 53 dnat to {address}:{udp}
        ip daddr {address} tcp dport 53 dnat to {address}:{tcp}
    }}
}}
"""

_PROBE_TIMEOUT_S = 2.0
_DNS_PORT = 53
_PROBE_MESSAGE_ID = 4711


class NameServerFailed(Internal):
    """The kernel refused to create a resolver's socket or DNAT rule."""

    def __init__(self, error: OSError) -> None:
        super().__init__(f"failed to set up the container's DNS: {error.strerror or error}")


@dataclass(slots=True)
class _Resolver:
    udp_socket: socket.socket
    tcp_socket: socket.socket
    handler: QueryHandler
    upstreams: Callable[[], Sequence[str]]
    tasks: set[asyncio.Task[None]]
    server: asyncio.Server | None = None


class DnsServers:
    """Implements `NameServers` on the running event loop.

    Each namespace has its own resolver, which the caller identifies by a key.

    inherited:  the previous daemon's sockets, by namespace path; `open` reuses them.
    on_change:  called when a resolver has been opened or closed.
    """

    def __init__(self, log: DebugLog) -> None:
        self._log = log
        self.inherited: dict[str, list[socket.socket]] = {}
        self.on_change: Callable[[], None] = lambda: None
        self._resolvers: dict[str, _Resolver] = {}
        self._forwarder = DnsForwarder(log)

    async def open(
        self,
        key: str,
        namespace_path: str,
        handler: QueryHandler,
        upstreams: Callable[[], Sequence[str]],
    ) -> None:
        """Serve DNS in a namespace, replacing an earlier server there. Errors: Internal."""
        self.close(key)
        sockets = self.inherited.pop(namespace_path, [])
        try:
            await run_in_new_thread(lambda: _listen(Path(namespace_path), sockets))
            await self.serve(key, sockets, handler, upstreams)
        except BaseException as error:
            _close_all(sockets)
            if isinstance(error, OSError):
                raise NameServerFailed(error) from error
            raise

    async def serve(
        self,
        key: str,
        sockets: Sequence[socket.socket],
        handler: QueryHandler,
        upstreams: Callable[[], Sequence[str]],
    ) -> None:
        """Serve DNS on a UDP and a TCP socket. The sockets may be shared with another process."""
        udp_socket, tcp_socket = sockets
        udp_socket.setblocking(False)  # noqa: FBT003  (it takes no keywords)
        resolver = _Resolver(udp_socket, tcp_socket, handler, upstreams, set())
        resolver.server = await asyncio.start_server(
            lambda reader, writer: self._serve_connection(resolver, reader, writer), sock=tcp_socket
        )
        self._resolvers[key] = resolver
        loop = asyncio.get_running_loop()
        loop.add_reader(resolver.udp_socket, self._receive, resolver, loop)
        self.on_change()

    def list_sockets(self) -> dict[str, tuple[socket.socket, ...]]:
        """Return each resolver's UDP and TCP socket, by key."""
        return {
            key: (server.udp_socket, server.tcp_socket) for key, server in self._resolvers.items()
        }

    def close(self, key: str) -> None:
        """Stop serving DNS in a namespace. Idempotent."""
        resolver = self._resolvers.pop(key, None)
        if resolver is None:
            return
        asyncio.get_running_loop().remove_reader(resolver.udp_socket)
        resolver.udp_socket.close()
        if resolver.server is not None:
            resolver.server.close()
        for task in resolver.tasks:
            task.cancel()
        self.on_change()

    async def probe(self, namespace_path: str) -> list[str]:
        """Return the protocols on which the resolver does not reply. Errors: Internal."""
        return await run_in_new_thread(lambda: _probe_resolver(Path(namespace_path)))

    def close_all(self) -> None:
        """Stop serving DNS in all namespaces."""
        self.close_inherited()
        for key in list(self._resolvers):
            self.close(key)

    def close_inherited(self) -> None:
        """Close the inherited sockets that no resolver has claimed."""
        while self.inherited:
            _close_all(self.inherited.popitem()[1])

    async def drain(self, timeout_s: float) -> None:
        """Hand over to another process: stop accepting queries, and finish the pending ones."""
        tasks: set[asyncio.Task[None]] = set()
        for resolver in self._resolvers.values():
            asyncio.get_running_loop().remove_reader(resolver.udp_socket)
            if resolver.server is not None:
                resolver.server.close()
            tasks |= resolver.tasks
        if tasks:
            await asyncio.wait(tasks, timeout=timeout_s)

    def _receive(self, resolver: _Resolver, loop: asyncio.AbstractEventLoop) -> None:
        for _ in range(_MAX_DATAGRAMS_PER_WAKEUP):
            try:
                packet, sender = resolver.udp_socket.recvfrom(_MAX_UDP_BYTES)
            except OSError:
                # No more datagrams, or an ICMP error caused by an earlier reply to a closed port.
                return
            reply = resolver.handler(packet, False)  # noqa: FBT003  (a callback takes no keywords)
            if isinstance(reply, Forward):
                self._forward(resolver, packet, sender, loop)
            elif reply is not None:
                self._send(resolver, reply, sender)

    def _forward(
        self, resolver: _Resolver, packet: bytes, sender: Any, loop: asyncio.AbstractEventLoop
    ) -> None:
        if len(resolver.tasks) >= _MAX_PENDING_FORWARDS:
            self._send(resolver, error_response(packet, REFUSED), sender)
            return
        task = loop.create_task(self._relay(resolver, packet, sender))
        resolver.tasks.add(task)
        task.add_done_callback(resolver.tasks.discard)

    async def _relay(self, resolver: _Resolver, packet: bytes, sender: Any) -> None:
        reply = await self._forwarder.forward(packet, resolver.upstreams(), over_tcp=False)
        self._send(resolver, reply, sender)

    async def _serve_connection(
        self, resolver: _Resolver, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Answer the queries of one TCP connection in order."""
        task = asyncio.current_task()
        assert task is not None
        is_over_limit = len(resolver.tasks) >= _MAX_PENDING_FORWARDS + _MAX_CONNECTIONS
        resolver.tasks.add(task)
        try:
            while not is_over_limit:
                async with asyncio.timeout(_IDLE_TIMEOUT_S):
                    length = int.from_bytes(await reader.readexactly(2))
                    packet = await reader.readexactly(length)
                reply = resolver.handler(packet, True)  # noqa: FBT003  (a callback takes no keywords)
                if isinstance(reply, Forward):
                    reply = await self._forwarder.forward(
                        packet, resolver.upstreams(), over_tcp=True
                    )
                if reply is None:
                    break
                async with asyncio.timeout(_IDLE_TIMEOUT_S):
                    await send(writer, len(reply).to_bytes(2) + reply)
        except (OSError, EOFError, TimeoutError) as error:
            self._log.debug("dns.conversation_ended", reason=str(error))
        finally:
            resolver.tasks.discard(task)
            writer.close()

    def _send(self, resolver: _Resolver, reply: bytes, sender: Any) -> None:
        try:
            resolver.udp_socket.sendto(reply, sender)
        except OSError as error:
            # The client or its namespace is gone, or its buffer is full and it will retry.
            self._log.debug("dns.answer_lost", reason=str(error))


def _listen(namespace: Path, sockets: list[socket.socket]) -> None:
    """Redirect port 53 of a namespace to a UDP and a TCP socket.

    If `sockets` is empty, new sockets are appended, so that the caller can close them on error.
    """
    enter_network(namespace)
    if not sockets:
        _bind(namespace, sockets)
    udp, tcp = (sock.getsockname()[1] for sock in sockets)
    run_in_current_namespace(_REDIRECT_SCRIPT.format(address=ADDRESS, udp=udp, tcp=tcp))


def _bind(namespace: Path, sockets: list[socket.socket]) -> None:
    # Derive the port from the namespace's name, so that it is stable across daemon restarts:
    # existing conntrack entries still redirect to the old port.
    preferred_port = _FIRST_PORT + zlib.crc32(os.fsencode(namespace.name)) % _PORT_COUNT
    for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
        listener = socket.socket(socket.AF_INET, kind | socket.SOCK_NONBLOCK)
        sockets.append(listener)
        if kind == socket.SOCK_STREAM:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((ADDRESS, preferred_port))
        except OSError:
            listener.bind((ADDRESS, 0))
    sockets[1].listen(_MAX_CONNECTIONS)


def _close_all(sockets: Sequence[socket.socket]) -> None:
    for sock in sockets:
        sock.close()


def _probe_resolver(namespace: Path) -> list[str]:
    """Query over UDP and TCP; return the protocols that got no reply. Errors: Internal."""
    with translate_errors("enter a sandbox"):
        enter_network(namespace)
    query = pack_status_query(_PROBE_MESSAGE_ID)
    senders = {"UDP": _query_udp, "TCP": _query_tcp}
    return [protocol for protocol, send in senders.items() if not is_answer_to(send(query), query)]


def _query_udp(query: bytes) -> bytes:
    """Send a query over UDP; return the reply, or b"" if there is none."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(_PROBE_TIMEOUT_S)
        try:
            client.connect((ADDRESS, _DNS_PORT))
            client.send(query)
            return client.recv(1 << 16)
        except OSError:
            return b""


def _query_tcp(query: bytes) -> bytes:
    """Send a query over TCP; return the reply, or b"" if there is none."""
    try:
        with socket.create_connection((ADDRESS, _DNS_PORT), _PROBE_TIMEOUT_S) as client:
            client.sendall(len(query).to_bytes(2) + query)
            length = int.from_bytes(client.recv(2, socket.MSG_WAITALL))
            return client.recv(length, socket.MSG_WAITALL)
    except OSError:
        return b""
