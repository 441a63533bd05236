"""Check the daemon, start the server, and print one-time login URLs until interrupted."""

from __future__ import annotations

import html
import signal
import socket
import sys
import tempfile
import threading
import time
import webbrowser
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, suppress
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final

from skep.api.errors import SkepError, Unsupported, strip_rpc_prefix
from skep.api.swarm_errors import ManagerRequired, NotManager
from skep.client.connection.api_client import ApiClient, ErrorResponse
from skep.client.connection.token import build_token_headers
from skep.client.core.endpoint import Endpoint
from skep.client.dashboard.server import HOST, LoopbackDashboard
from skep.client.dashboard.sessions import CODE_LIFETIME_S
from skep.client.dashboard.upstream import UpstreamPool
from skep.client.forwarding.relay import listen, serve_in_background
from skep.client.oidc.browser import has_browser
from skep.client.output.terminal import print_error, print_lines, print_warning

_STDIN_RETRY_S: Final = 1
_NOT_MANAGER_HINTS: Final = {
    NotManager().message: "is not part of a swarm: run `docker swarm init`, or choose a manager",
    ManagerRequired().message: "is a worker: choose a manager",
}


def run_dashboard(
    endpoint: Endpoint,
    name: str,
    page: str,
    port: int,
    *,
    may_use_other_port: bool,
    should_open: bool,
) -> None:
    """Serve until Ctrl-C. With `may_use_other_port`, take a free port if `port` is in use."""
    headers = build_token_headers(endpoint)
    check_daemon(endpoint, headers)
    with ExitStack() as stack:
        listener = _listen(stack, port, may_use_other_port=may_use_other_port)
        server = LoopbackDashboard(UpstreamPool(endpoint, headers), name, listener.getsockname()[1])
        stack.callback(server.close)
        _install_signal_handlers()
        serve_in_background(listener, server.serve)
        print_error(
            f"Serving the dashboard of {name} until Ctrl-C. This address works once, within "
            f"{CODE_LIFETIME_S // 60} minutes; press Enter for another."
        )
        print_lines([server.create_login_url(page)])
        if should_open and has_browser():
            _open_browser(stack, server.create_login_url(page))
        for _ in _wait_for_enter():
            print_lines([server.create_login_url(page)])


def check_daemon(endpoint: Endpoint, headers: Mapping[str, str]) -> None:
    """Check that the daemon can serve the dashboard. Neither request needs a leader."""
    with closing(ApiClient(endpoint, headers)) as api:
        try:
            api.call("GET", "/access/whoami")  # new in 0.3.0
            api.call("GET", "/cluster/status")
        except ErrorResponse as error:
            if error.http_status == HTTPStatus.NOT_FOUND:
                raise Unsupported(
                    f"{endpoint} is Docker's daemon, or a Skep older than 0.3.0: upgrade it, or "
                    "choose a manager with --context or -H"
                ) from error
            if reason := _NOT_MANAGER_HINTS.get(error.message):
                raise SkepError(f"{endpoint} {reason} with --context or -H") from error
            if error.http_status < 500 and error.http_status != HTTPStatus.FORBIDDEN:
                raise
            print_warning(strip_rpc_prefix(error.message))


def _listen(stack: ExitStack, port: int, *, may_use_other_port: bool) -> socket.socket:
    try:
        return listen(stack, [HOST], port)[0]
    except SkepError as error:
        if not may_use_other_port:
            raise
        print_warning(f"{error.message}; using a free port")
        return listen(stack, [HOST], 0)[0]


def _install_signal_handlers() -> None:
    """Treat SIGTERM and SIGHUP as Ctrl-C; ignore SIGTTIN to keep serving in the background."""
    for name, handler in (
        ("SIGTERM", signal.default_int_handler),
        ("SIGHUP", signal.default_int_handler),
        ("SIGTTIN", signal.SIG_IGN),
    ):
        number = getattr(signal, name, None)  # Windows has only SIGTERM
        if number and signal.getsignal(number) == signal.SIG_DFL:  # nohup ignores SIGHUP
            signal.signal(number, handler)


def _wait_for_enter() -> Iterator[None]:
    """Yield for each line of the standard input. EOF does not end the command."""
    while True:
        with suppress(OSError):  # a background job cannot read until `fg`
            while sys.stdin is not None and sys.stdin.buffer.readline():
                yield
        time.sleep(_STDIN_RETRY_S)


def _open_browser(stack: ExitStack, address: str) -> None:
    """Open the URL via a private redirect file, since any user can read a command line.

    The file is removed when the login code expires, or when the stack is closed.
    """
    try:
        file = _write_redirect(address)
    except OSError as error:
        print_warning(f"cannot open a browser: {error}")
        return
    timer = threading.Timer(CODE_LIFETIME_S, stack.callback(partial(file.unlink, missing_ok=True)))
    stack.callback(timer.cancel)
    timer.start()
    # In a thread, since some browsers return only when they are closed.
    threading.Thread(target=webbrowser.open, args=(file.as_uri(),), daemon=True).start()


def _write_redirect(address: str) -> Path:
    # Ubuntu's browsers are snaps, which can read neither /tmp nor hidden directories.
    directory = Path.home() if (Path.home() / "snap").is_dir() else None
    url = html.escape(address)
    with tempfile.NamedTemporaryFile(
        "w", encoding="ascii", prefix="skep-dashboard-", suffix=".html", dir=directory, delete=False
    ) as file:
        file.write(
            f'<!doctype html><meta http-equiv="refresh" content="0;url={url}">'
            f'<title>Skep</title><a href="{url}">Open the dashboard</a>\n'
        )
    return Path(file.name)
