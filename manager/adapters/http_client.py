"""HTTP client for external servers. Import this module lazily: aiohttp is slow to import."""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import Mapping
from functools import lru_cache

import aiohttp

from api.exact_url import exact_url
from api.trust import allow_partial_chain
from manager.core.credentials import NO_CREDENTIALS, HttpCredentials
from process.streams import read_within_limit

_MAX_RESPONSE_BYTES = 1 << 20


class HttpRequestFailed(Exception):
    """There was no valid response. The message never contains credentials or a path."""


async def request(
    method: str,
    url: str,
    payload: Mapping[str, object] | None,
    timeout_s: float,
    context: ssl.SSLContext | None = None,
    *,
    form: Mapping[str, str] | None = None,
    credentials: HttpCredentials = NO_CREDENTIALS,
    proxy: str = "",
) -> tuple[int, bytes]:
    """Send a request with `payload` as JSON, or with `form`; return the status and body.

    Redirects are not followed, so credentials reach no other host.
    Errors:  HttpRequestFailed.
    """
    try:
        target = exact_url(url)
        if any(name.lower() == "authorization" for name, _ in credentials.headers):
            target = target.with_user(None)  # only one Authorization header is allowed
        if context is None and target.scheme == "https":
            context = await asyncio.to_thread(_create_ssl_context, credentials.ca_certificates)
        async with (
            aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=timeout_s)) as session,
            session.request(
                method,
                target,
                json=payload,
                data=form,
                headers=credentials.headers,
                ssl=context or True,
                allow_redirects=False,
                proxy=proxy or None,
            ) as response,
        ):
            return response.status, await _read_body(response)
    except TimeoutError as error:
        raise HttpRequestFailed("no answer in time") from error
    except aiohttp.ClientConnectorError as error:
        raise HttpRequestFailed(str(error)) from error  # names only host and port
    except (aiohttp.ClientError, OSError, ValueError) as error:
        # The text of these errors may contain the full URL, including credentials.
        raise HttpRequestFailed(_describe(error)) from None


def _describe(error: Exception) -> str:
    if isinstance(error, aiohttp.ClientHttpProxyError):
        return f"the proxy answered with status {error.status}"
    if isinstance(error, OSError) and error.errno and not isinstance(error, ssl.SSLError):
        return os.strerror(error.errno)
    return f"invalid address or answer ({type(error).__name__})"


@lru_cache(maxsize=32)
def _create_ssl_context(ca_pem: str) -> ssl.SSLContext:
    """Return a TLS context that trusts only the given CAs, or the system CAs if none are given."""
    context = ssl.create_default_context(cadata=ca_pem or None)
    allow_partial_chain(context)
    return context


async def _read_body(response: aiohttp.ClientResponse) -> bytes:
    content = await read_within_limit(response.content.iter_any(), _MAX_RESPONSE_BYTES)
    if content is None:
        raise HttpRequestFailed(f"its answer is larger than {_MAX_RESPONSE_BYTES} bytes")
    return content
