"""A blocking HTTP client built on urllib, since `skep login` runs without aiohttp."""

from __future__ import annotations

import ssl
import urllib.request
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from http.client import HTTPException, HTTPResponse
from typing import cast
from urllib.parse import urlsplit

from skep.api.errors import InvalidArgument
from skep.api.outbound.core.proxies import select_proxy
from skep.api.outbound.core.senders import OutboundResponse
from skep.api.outbound.route import get_proxies

_TUNNEL_REFUSAL = "Tunnel connection failed: "


class NoResponse(Exception):
    """There was no valid response. The message contains no credentials."""


def send(
    url: str,
    form: bytes | None,
    headers: Mapping[str, str],
    *,
    tls: ssl.SSLContext,
    timeout_s: float,
    max_bytes: int,
) -> OutboundResponse:
    """POST `form`, or GET if it is None, without following redirects. Errors: NoResponse."""
    with open_response(url, form, headers, tls=tls, timeout_s=timeout_s) as response:
        body = response.read(max_bytes + 1)
    if len(body) > max_bytes:
        raise NoResponse(f"the response is larger than {max_bytes} bytes")
    is_relayed = urlsplit(url).scheme == "http" and bool(_select_proxy(url))
    received = cast("Mapping[str, str]", response.headers)  # a dict would heed the names' case
    return OutboundResponse(response.status, received, body, is_relayed)


@contextmanager
def open_response(
    url: str,
    form: bytes | None,
    headers: Mapping[str, str],
    *,
    tls: ssl.SSLContext,
    timeout_s: float,
) -> Iterator[HTTPResponse]:
    """Send a request as `send` does, and yield the response unread.

    Errors:  NoResponse, also for a network error inside the `with` block.
    """
    try:
        proxy, scheme = _select_proxy(url), urlsplit(url).scheme
        opener = urllib.request.OpenerDirector()
        opener.add_handler(urllib.request.ProxyHandler({scheme: proxy} if proxy else {}))
        opener.add_handler(urllib.request.HTTPHandler())
        opener.add_handler(urllib.request.HTTPSHandler(context=tls))
        opener.add_handler(urllib.request.UnknownHandler())
        headers = {"User-Agent": "skep", **headers}
        request = urllib.request.Request(url, form, headers)  # noqa: S310 - only HTTP has handlers
        with opener.open(request, timeout=timeout_s) as response:
            yield response
    except InvalidArgument as error:
        raise NoResponse(error.message) from None
    except OSError as error:
        raise NoResponse(describe_tunnel_refusal(getattr(error, "reason", None) or error)) from None
    except (HTTPException, ValueError) as error:  # omit the message: it may quote a header
        raise NoResponse(f"invalid request or response ({type(error).__name__})") from None


def describe_tunnel_refusal(reason: object) -> str:
    """Return the text of a connection error, naming the proxy if it refused the tunnel."""
    text = str(reason)
    if text.startswith(_TUNNEL_REFUSAL):
        return f"the proxy answered with status {text.removeprefix(_TUNNEL_REFUSAL)[:3]}"
    return text


def _select_proxy(url: str) -> str:
    proxies = get_proxies()
    if not proxies.http and not proxies.https:  # use the macOS or Windows system settings
        system = urllib.request.getproxies()
        proxies = replace(proxies, http=system.get("http", ""), https=system.get("https", ""))
    return select_proxy(proxies, url)
