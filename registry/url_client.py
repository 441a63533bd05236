"""Fetch a plain HTTP URL through the daemon's proxies, for `ADD` and `docker import`."""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from http import HTTPStatus
from urllib.parse import urljoin

import aiohttp
from yarl import URL

from api.errors import InvalidArgument, NotFound, SkepError, Unavailable
from api.exact_url import exact_url
from api.trust import allow_partial_chain
from api.url_credentials import redact_credentials
from registry.core.proxies import read_proxies, select_proxy

_CONNECT_TIMEOUT_S, _READ_TIMEOUT_S = 15, 60
_REDIRECT_STATUSES = frozenset({301, 302, 303, 307, 308})
_MAX_REDIRECTS = 10


class UrlClient:
    """Sends GET requests. The caller translates network errors: see `translate_errors`."""

    def __init__(self) -> None:
        self._tls: ssl.SSLContext | None = None

    @asynccontextmanager
    async def open(
        self, url: str, headers: Mapping[str, str], authorization: str = ""
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Yield the response after all redirects, with its body as the server encoded it."""
        timeout = aiohttp.ClientTimeout(
            total=None, sock_connect=_CONNECT_TIMEOUT_S, sock_read=_READ_TIMEOUT_S
        )
        session = aiohttp.ClientSession(
            timeout=timeout, auto_decompress=False, trust_env=False,
            headers={"User-Agent": "skep", "Accept-Encoding": "identity"},
        )  # fmt: skip
        async with session, await self._get(session, url, headers, authorization) as response:
            yield response

    async def _get(
        self,
        session: aiohttp.ClientSession,
        url: str,
        headers: Mapping[str, str],
        authorization: str,
    ) -> aiohttp.ClientResponse:
        """Send a GET and follow redirects. Only the original host receives the credentials.

        The proxy is selected again for each redirect.
        """
        target = url
        for _ in range(_MAX_REDIRECTS + 1):
            request_url, request_headers = exact_url(target), dict(headers)
            if authorization and _may_send_credentials(exact_url(url), request_url):
                request_url, request_headers["Authorization"] = (
                    request_url.with_user(None),
                    authorization,
                )
            response = await session.get(
                request_url,
                headers=request_headers,
                proxy=select_proxy(read_proxies(os.environ), target) or None,
                ssl=await self._get_tls_context() if request_url.scheme == "https" else True,
                allow_redirects=False,
            )
            if response.status not in _REDIRECT_STATUSES or "Location" not in response.headers:
                return response
            response.close()
            target = urljoin(target, response.headers["Location"])
        raise InvalidArgument(
            f"failed to download {redact_credentials(url)}: "
            f"stopped after {_MAX_REDIRECTS} redirects"
        )

    async def _get_tls_context(self) -> ssl.SSLContext:
        if self._tls is None:
            self._tls = await asyncio.to_thread(ssl.create_default_context)
            allow_partial_chain(self._tls)
        return self._tls


def check_status(url: str, status: int) -> None:
    """Raise an error for any status but 200. Errors: NotFound, InvalidArgument, Unavailable."""
    if status == HTTPStatus.OK:
        return
    reason = HTTPStatus(status).phrase if status in set(HTTPStatus) else ""
    detail = f"invalid response status {status} {reason}".rstrip()
    message = f"failed to download {redact_credentials(url)}: {detail}"
    if status in {HTTPStatus.NOT_FOUND, HTTPStatus.GONE}:
        raise NotFound(message)
    error_type: type[SkepError] = (
        Unavailable if status >= HTTPStatus.INTERNAL_SERVER_ERROR else InvalidArgument
    )
    raise error_type(message)


def _may_send_credentials(original: URL, target: URL) -> bool:
    """Return whether a redirect may get credentials: same origin, or an upgrade to HTTPS."""
    is_upgrade = (
        target.scheme == "https" and target.is_default_port() and original.is_default_port()
    )
    is_same_origin = (target.scheme, target.port) == (original.scheme, original.port)
    return target.host == original.host and (is_same_origin or is_upgrade)
