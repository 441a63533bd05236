"""Parse the ports to forward, listen on the local ones, and accept connections."""

from __future__ import annotations

import argparse
import errno
import ipaddress
import os
import re
import socket
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from typing import NamedTuple

from skep.api.errors import InvalidArgument, SkepError
from skep.client.output.terminal import print_warning

_PORT_PAIR = re.compile(r"(?:([0-9]{0,5}):)?([0-9]{1,5})")
_MAX_PORT = 65535
_NO_IPV6_ERRNOS = frozenset({errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT})
_ACCEPT_RETRY_S = 1.0


class PortPair(NamedTuple):
    """A local port, 0 for a free one, and the task's port."""

    local: int
    remote: int


def parse_port_pair(text: str) -> PortPair:
    """Parse `REMOTE`, `LOCAL:REMOTE` or `:REMOTE`. Errors: ArgumentTypeError."""
    if match := _PORT_PAIR.fullmatch(text):
        remote = int(match[2])
        local = remote if match[1] is None else int(match[1] or 0)
        if local <= _MAX_PORT and 0 < remote <= _MAX_PORT:
            return PortPair(local, remote)
    raise argparse.ArgumentTypeError(
        f"invalid ports {text!r}: expected 80, 8080:80 or :80, with TCP ports up to {_MAX_PORT}"
    )


def listen(stack: ExitStack, addresses: Iterable[str], port: int) -> list[socket.socket]:
    """Listen on a port of each address until the stack is closed. Errors: SkepError.

    `localhost` means 127.0.0.1, and ::1 if the machine has it. Port 0 takes the same free port on
    all addresses.
    """
    listeners: list[socket.socket] = []
    for address in dict.fromkeys(addresses):
        for host in ("127.0.0.1", "::1") if address == "localhost" else (address,):
            try:
                listener = socket.create_server((host, port), family=_get_family(host))
            except OSError as error:
                if address == "localhost" and listeners and error.errno in _NO_IPV6_ERRNOS:
                    continue
                reason = os.strerror(error.errno) if error.errno else error
                raise SkepError(f"cannot listen on port {port} of {host}: {reason}") from error
            listeners.append(stack.enter_context(listener))
            port = listener.getsockname()[1]
    return listeners


def serve_in_background(listener: socket.socket, serve: Callable[[socket.socket], None]) -> None:
    """Serve each connection in a thread of its own, until the listener is closed."""

    def accept_all() -> None:
        while True:
            try:
                connection, _ = listener.accept()
            except OSError as error:
                if listener.fileno() < 0:
                    return
                print_warning(f"cannot accept a connection: {error.strerror}")
                time.sleep(_ACCEPT_RETRY_S)
            else:
                threading.Thread(target=serve, args=(connection,), daemon=True).start()

    threading.Thread(target=accept_all, daemon=True).start()


def _get_family(host: str) -> socket.AddressFamily:
    try:
        version = ipaddress.ip_address(host).version
    except ValueError:
        raise InvalidArgument(
            f"invalid address {host!r}: expected an IP address or localhost"
        ) from None
    return socket.AF_INET if version == 4 else socket.AF_INET6
