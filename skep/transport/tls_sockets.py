"""Close a TLS socket without harm to the thread's other connections."""

from __future__ import annotations

import socket
import ssl
from contextlib import suppress
from functools import cache


def close_tls_socket(tls_socket: socket.socket) -> None:
    """Close a socket, and clear the errors that OpenSSL has queued for this thread.

    Newer Pythons leave a failed write's error in that queue. Every other connection would report
    it as its own, the next time that it has to wait.
    """
    tls_socket.close()
    with suppress(ssl.SSLError):  # `ssl` has no call for this, but clears the queue at this error
        _get_unused_context().set_ciphers("")


@cache
def _get_unused_context() -> ssl.SSLContext:
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
