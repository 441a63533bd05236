"""The HTTP session for all registries, and the translation of its errors.

`RegistryActivity` tells the caller which server a pull is waiting for, and whether data is still
arriving. It is stored in a context variable, so it covers all the tasks that the pull starts.
"""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
from collections.abc import AsyncIterable, AsyncIterator, Iterator, Mapping
from contextlib import contextmanager
from contextvars import Context, ContextVar, copy_context
from dataclasses import dataclass, field
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from skep.api.outbound.certs_directory import CERTS_DIRECTORIES, CertsDirectory
from skep.api.outbound.route import get_proxies
from skep.api.outbound.session import OutboundSession, ProxyPolicy, exact_url, list_network_errors
from skep.api.outbound.timeouts import READ_TIMEOUT_S
from skep.api.url_credentials import redact_credentials
from skep.process.libraries import import_library
from skep.process.streams import read_within_limit
from skep.process.ttl_cache import TtlCache
from skep.registry.core.endpoints import RegistryEndpoint
from skep.registry.core.errors import RegistryRefused, RegistryUnreachable

if TYPE_CHECKING:
    import aiohttp

_LOOKUP_TIMEOUT_S = 10
_ADDRESSES_TTL_S = 60
_NEGATIVE_TTL_S = 5


class RegistrySession:
    """Sends individual HTTP requests."""

    def __init__(self) -> None:
        self._session = OutboundSession(ProxyPolicy.ALWAYS, is_transfer=True)
        self._certificates = CertsDirectory(CERTS_DIRECTORIES)
        self._addresses: TtlCache[str, list[str]] = TtlCache(_ADDRESSES_TTL_S)

    async def close(self) -> None:
        """Close all connections."""
        await self._session.close()

    async def request(
        self,
        endpoint: RegistryEndpoint,
        method: str,
        url: str,
        headers: Mapping[str, str],
        content: bytes | AsyncIterator[bytes] | Mapping[str, str] | None = None,
        read_timeout_s: float | None = READ_TIMEOUT_S,
    ) -> aiohttp.ClientResponse:
        """Send one request and return its response, whatever its status; the caller closes it.

        TLS verification is skipped only for an insecure endpoint, and only for its own host. A
        mapping as `content` is sent form-encoded.
        Errors:  RegistryUnreachable.
        """
        await import_library("aiohttp")  # `translate_errors` needs it
        with translate_errors(url):
            has_no_tls = url.startswith("http:") and not get_proxies().applies_to(url)
        skip_verify = has_no_tls or (not endpoint.verify and endpoint.is_same_host(url))
        tls_context = await self._certificates.context_for(
            urlsplit(url).netloc, verify=not skip_verify
        )
        with translate_errors(url), track_pending_io(_get_host(url)):
            return await self._session.request(
                method,
                exact_url(url),
                tls=tls_context,
                headers=headers,
                body=content,
                read_timeout_s=read_timeout_s,
            )

    async def addresses(self, host: str) -> list[str]:
        """Resolve `host[:port]` to IP addresses.

        Returns [] if requests to the host go through a proxy, or if the lookup fails or times out.
        """
        if get_proxies().applies_to(f"https://{host}"):
            return []
        addresses = self._addresses.get(host)
        if addresses is None:
            loop = asyncio.get_running_loop()
            name = urlsplit(f"//{host}").hostname
            try:
                with track_pending_io(host, is_progress=False):
                    async with asyncio.timeout(_LOOKUP_TIMEOUT_S):
                        infos = await loop.getaddrinfo(name, None, type=socket.SOCK_STREAM)
            except (OSError, UnicodeError):
                infos = []
            addresses = [str(sockaddr[0]) for *_, sockaddr in infos]
            self._addresses.put(host, addresses, _ADDRESSES_TTL_S if addresses else _NEGATIVE_TTL_S)
        return addresses


@contextmanager
def translate_errors(url: str) -> Iterator[None]:
    """Convert network errors to RegistryUnreachable, with Docker's messages."""
    try:
        yield
    except list_network_errors() as error:
        raise RegistryUnreachable(url, _describe_error(error)) from error


def _describe_error(error: Exception) -> str:
    import aiohttp  # noqa: PLC0415 - a large library

    match error:
        case aiohttp.ClientConnectorCertificateError():
            return f"tls: failed to verify certificate: x509: {error.certificate_error}"
        case aiohttp.ClientHttpProxyError():
            return f"the proxy answered {error.status} {error.message}"
        case aiohttp.ClientConnectorError():
            return _describe_connect_error(error)
        case TimeoutError():
            return "context deadline exceeded"
        case aiohttp.ClientPayloadError() | aiohttp.ServerDisconnectedError():
            return "unexpected EOF"
        case _:
            return redact_credentials(str(error)) or type(error).__name__


def _describe_connect_error(error: aiohttp.ClientConnectorError) -> str:
    import aiohttp  # noqa: PLC0415 - a large library

    os_error = error.os_error
    if isinstance(error, aiohttp.ClientConnectorDNSError):
        return f"dial tcp: lookup {error.host}: no such host"
    if "WRONG_VERSION_NUMBER" in str(error):
        return "http: server gave HTTP response to HTTPS client"
    if isinstance(os_error, ssl.SSLError):
        return f"tls: {os_error.reason}"
    reason = os.strerror(os_error.errno).lower() if os_error.errno else str(os_error)
    prefix = "proxyconnect tcp: " if isinstance(error, aiohttp.ClientProxyConnectionError) else ""
    return f"{prefix}dial tcp {error.host}:{error.port}: connect: {reason}"


def _get_host(url: str) -> str:
    return urlsplit(url).netloc.rpartition("@")[2]


def iter_body(response: aiohttp.ClientResponse) -> AsyncIterator[bytes]:
    """Yield the chunks of a body as they arrive."""
    return track_chunks(_get_host(str(response.url)), response.content.iter_any())


async def read_limited(response: aiohttp.ClientResponse, limit: int, description: str) -> bytes:
    """Return a body of at most `limit` bytes. Errors: RegistryRefused if it is longer."""
    body = await read_within_limit(iter_body(response), limit)
    if body is None:
        raise RegistryRefused(f"the registry sent a {description} of more than {limit} bytes")
    return body


async def read_body_prefix(response: aiohttp.ClientResponse, limit: int) -> bytes:
    """Return the start of a body, reading until it has at least `limit` bytes or ends."""
    chunks: list[bytes] = []
    while sum(map(len, chunks)) < limit:
        chunk = await response.content.readany()
        if not chunk:
            break
        chunks.append(chunk)
    return b"".join(chunks)


@dataclass(slots=True)
class RegistryActivity:
    """Tracks the pending network I/O and the progress of one operation.

    pending_hosts:  the host of each pending request or read, oldest first.
    progress_count: the number of responses and chunks received so far.
    """

    pending_hosts: list[str] = field(default_factory=list)
    progress_count: int = 0

    def create_context(self) -> Context:
        """Return a `contextvars` context in which requests are recorded in this object."""
        context = copy_context()
        context.run(_activity.set, self)
        return context


_activity: ContextVar[RegistryActivity | None] = ContextVar("registry_activity", default=None)


@contextmanager
def track_pending_io(host: str, *, is_progress: bool = True) -> Iterator[None]:
    """Record the block as pending I/O on `host`. If `is_progress`, success counts as progress."""
    if (activity := _activity.get()) is None:
        yield
        return
    activity.pending_hosts.append(host)
    try:
        yield
        activity.progress_count += is_progress
    finally:
        activity.pending_hosts.remove(host)


async def track_chunks(host: str, chunks: AsyncIterable[bytes]) -> AsyncIterator[bytes]:
    """Yield a body's chunks, recording each read, but not the caller's work, as pending I/O."""
    iterator = aiter(chunks)
    while True:
        with track_pending_io(host):
            chunk = await anext(iterator, None)
        if chunk is None:
            return
        yield chunk
