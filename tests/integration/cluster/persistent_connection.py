"""A long-lived TCP connection between two network namespaces, with continuous echo traffic."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import wait_until

_PAUSE_S = 0.02


class EchoConnection:
    """The client side. `echoes` counts echoed bytes; `failure` is the error that ended the loop."""

    def __init__(self, connection: socket.socket) -> None:
        self.echoes = 0
        self.failure = ""
        self._connection = connection
        self._thread = threading.Thread(target=self._send_loop, daemon=True)
        self._is_closed = False
        self._thread.start()

    def wait_for_echo(self) -> None:
        """Wait until another round trip completes."""
        before = self.echoes
        wait_until(lambda: self.echoes > before + 1, f"an echo ({self.failure})", 60)

    def close(self) -> None:
        """Stop sending and close the connection."""
        self._is_closed = True
        self._connection.close()

    def _send_loop(self) -> None:
        try:
            while not self._is_closed:
                self._connection.sendall(b"x")
                if not self._connection.recv(1):
                    self.failure = "hung up"
                    return
                self.echoes += 1
                time.sleep(_PAUSE_S)
        except OSError as error:
            self.failure = repr(error)


@contextmanager
def echo_connection(
    source: Path, target: Path, address: str, port: int = 7777
) -> Iterator[EchoConnection]:
    """Keep a connection open from one namespace to an address in another."""
    with in_namespace(target, lambda: socket.create_server((address, port))) as listener:
        client = in_namespace(source, lambda: socket.create_connection((address, port), 5))
        # A temporary partition must not count as a failure.
        client.settimeout(None)
        server, _ = listener.accept()
        threading.Thread(target=_echo, args=(server,), daemon=True).start()
        connection = EchoConnection(client)
        try:
            yield connection
        finally:
            connection.close()
            server.close()


def _echo(connection: socket.socket) -> None:
    with suppress(OSError):
        while received := connection.recv(1):
            connection.sendall(received)
