"""HTTP requests to other servers. Import this module only when needed: aiohttp loads slowly."""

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
) -> tuple[int, bytes]:
    """Return status and body of the response; send `payload` as JSON, or `form`.

    Redirects are not followed, so credentials reach no other host.
    Errors:  Failed.
    """
    try:
        target = exact_url(url)
        if any(name.lower() == "authorization" for name, _ in credentials.headers):
            target = target.with_user(None)  # a request can have only one
        if context is None and target.scheme == "https":
            context = await asyncio.to_thread(_context, credentials.ca_certificates)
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
            ) as response,
        ):
            return response.status, await _read_body(response)
    except TimeoutError as error:
        raise HttpRequestFailed("no answer in time") from error
    except aiohttp.ClientConnectorError as error:
        raise HttpRequestFailed(str(error)) from error  # names only host and port
    except (aiohttp.ClientError, OSError, ValueError) as error:
        # The text of these errors may contain the whole address.
        raise HttpRequestFailed(_describe(error)) from None


def _describe(error: Exception) -> str:
    if isinstance(error, OSError) and error.errno and not isinstance(error, ssl.SSLError):
        return os.strerror(error.errno)
    return f"invalid address or answer ({type(error).__name__})"


@lru_cache(maxsize=32)
def _context(authorities: str) -> ssl.SSLContext:
    """Return a context that trusts only these CAs, or without any the system's."""
    context = ssl.create_default_context(cadata=authorities or None)
    allow_partial_chain(context)
    return context


async def _read_body(response: aiohttp.ClientResponse) -> bytes:
    content = bytearray()
    async for chunk in response.content.iter_any():
        content += chunk
        if len(content) > _MAX_RESPONSE_BYTES:
            raise HttpRequestFailed(f"its answer is larger than {_MAX_RESPONSE_BYTES} bytes")
    return bytes(content)
