"""The authorization code flow for native apps (RFC 8252), with a loopback redirect."""

from __future__ import annotations

import os
import queue
import secrets
import socketserver
import sys
import threading
import time
import webbrowser
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Final
from urllib.parse import parse_qsl, urlsplit

from skep.api.errors import Unauthenticated, Unavailable
from skep.api.oidc.client import (
    ProviderClient,
    ProviderTokens,
    build_authorization_url,
    redeem_code,
)
from skep.api.oidc.discovery import ProviderUnavailable, is_loopback_redirect
from skep.api.types.auth.providers import ProviderMetadata
from skep.client.output.terminal import print_error

_TIMEOUT_S: Final = 600
_POLL_S: Final = 0.1  # poll, since Ctrl-C does not interrupt a blocking wait on Windows


def has_browser() -> bool:
    """Return whether this looks like a local graphical session, or BROWSER is set."""
    if os.environ.get("BROWSER"):
        return True
    has_screen = sys.platform in ("darwin", "win32") or any(
        os.environ.get(name) for name in ("DISPLAY", "WAYLAND_DISPLAY")
    )
    return has_screen and "SSH_CONNECTION" not in os.environ


def run_browser_flow(
    client: ProviderClient, metadata: ProviderMetadata, nonce: str
) -> ProviderTokens:
    """Open the provider's page, and return the ID token once the user has logged in there.

    Errors:  Unauthenticated, Unavailable.
    """
    provider = client.provider
    if not is_loopback_redirect(provider.RedirectURI):
        raise ProviderUnavailable(provider.Name, "it offers no login in a browser")
    with _RedirectServer(provider.RedirectURI) as server:
        url, verifier = build_authorization_url(provider, metadata, server.uri, server.state, nonce)
        print_error(f"To log in, open this address in a browser on this machine:\n{url}")
        if has_browser():  # in a thread, since some browsers return only when they are closed
            threading.Thread(target=webbrowser.open, args=(url,), daemon=True).start()
        response = server.wait_for_response()
    return redeem_code(client, metadata, response, server.uri, verifier)


class _RedirectServer(socketserver.ThreadingTCPServer):
    """Receives the redirect. Threaded, because browsers open connections that stay idle."""

    daemon_threads = True
    allow_reuse_address = sys.platform != "win32"  # on Windows it allows port sharing
    timeout = _POLL_S

    def __init__(self, redirect_uri: str) -> None:
        parts = urlsplit(redirect_uri)
        try:
            super().__init__(("127.0.0.1", parts.port or 0), _RedirectHandler)
        except OSError as error:
            reason = f"cannot listen at {redirect_uri}: {error.strerror}"
            raise Unavailable(f"{reason}; free the port, or use --flow device") from error
        self.uri = parts._replace(netloc=f"{parts.hostname}:{self.server_address[1]}").geturl()
        self.state = secrets.token_urlsafe(32)
        self.responses: queue.Queue[dict[str, str]] = queue.Queue(1)

    def wait_for_response(self) -> dict[str, str]:
        """Return the parameters of the first request that has this login's state."""
        deadline_s = time.monotonic() + _TIMEOUT_S
        while self.responses.empty():
            if time.monotonic() > deadline_s:
                raise Unauthenticated(f"nobody logged in within {_TIMEOUT_S // 60} minutes")
            self.handle_request()
        return self.responses.get()


class _RedirectHandler(BaseHTTPRequestHandler):
    server: _RedirectServer
    timeout = 30

    def handle(self) -> None:
        with suppress(OSError):
            super().handle()

    def do_GET(self) -> None:
        response = dict(parse_qsl(self.path.partition("?")[2]))
        state = response.get("state", "").encode(errors="replace")
        if not secrets.compare_digest(state, self.server.state.encode()):
            self._reply(
                HTTPStatus.BAD_REQUEST, "This address does not belong to the current login."
            )
            return
        try:  # reply first, since the command may exit as soon as it has the response
            self._reply(HTTPStatus.OK, "You can close this page. Your terminal shows the result.")
        finally:
            with suppress(queue.Full):
                self.server.responses.put_nowait(response)

    def log_message(self, *_: object, **__: object) -> None:
        """Log nothing: the request line contains the authorization code."""

    def _reply(self, status: HTTPStatus, text: str) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(text)))
        self.send_header("Cache-Control", "no-store")
        self.end_headers()
        self.wfile.write(text.encode())
