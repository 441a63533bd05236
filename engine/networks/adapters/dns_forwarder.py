"""Forward DNS queries to the host's resolvers."""

from __future__ import annotations

import asyncio
import secrets
import socket
from collections.abc import Sequence
from typing import Protocol

from engine.networks.core.dns import error_response
from engine.networks.core.dns_message import REFUSED, SERVFAIL, get_rcode, is_answer_to, with_id
from skep.process.streams import send
from skep.process.tasks import wait_readable

_PORT = 53
_MAX_SERVERS = 3
_TIMEOUT_S = 4.0
_MAX_CONCURRENT_QUERIES = 1024
_MAX_MESSAGE_BYTES = 65535


class DebugLog(Protocol):
    """A logger that is passed in, so that the standby server starts without a log library."""

    def debug(self, event: str, **fields: object) -> object:
        """Log an event."""


class DnsForwarder:
    """Queries upstream servers in order, from the host's network namespace, until one answers.

    To resist spoofing, each query uses a random id and its own socket with a random source port.
    """

    def __init__(self, log: DebugLog) -> None:
        self._log = log
        self._query_limit = asyncio.Semaphore(_MAX_CONCURRENT_QUERIES)

    async def forward(self, packet: bytes, servers: Sequence[str], *, over_tcp: bool) -> bytes:
        """Return the first response that is not SERVFAIL or REFUSED.

        Otherwise return the last response, or SERVFAIL if no server responded.
        """
        query = with_id(packet, secrets.randbits(16))
        last_reply = b""
        async with self._query_limit:
            for server in servers[:_MAX_SERVERS]:
                try:
                    async with asyncio.timeout(_TIMEOUT_S):
                        reply = await (_query_tcp if over_tcp else _query_udp)(server, query)
                except (OSError, EOFError, TimeoutError) as error:
                    self._log.debug("dns.server_silent", server=server, reason=str(error))
                    continue
                last_reply = reply
                if get_rcode(reply) not in {SERVFAIL, REFUSED}:
                    break
        return (
            with_id(last_reply, int.from_bytes(packet[:2]))
            if last_reply
            else error_response(packet)
        )


async def _query_udp(server: str, query: bytes) -> bytes:
    family = socket.AF_INET6 if ":" in server else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as client:
        client.connect((server, _PORT))
        client.send(query)
        while True:
            await wait_readable(client.fileno())
            reply = client.recv(_MAX_MESSAGE_BYTES)
            if is_answer_to(reply, query):
                return reply


async def _query_tcp(server: str, query: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(server, _PORT)
    try:
        await send(writer, len(query).to_bytes(2) + query)
        reply = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
    finally:
        writer.close()
    if not is_answer_to(reply, query):
        raise EOFError("the response does not match the query")
    return reply
