"""A syslog server that records the messages that it receives."""

from __future__ import annotations

import socket
import threading
from pathlib import Path


class SyslogServer:
    """Records the text of each syslog message that arrives on a unix socket."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.texts: list[str] = []
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(path))
        self._thread = threading.Thread(target=self._read)
        self._thread.start()

    def close(self) -> None:
        """Stop the server, so that senders are refused."""
        self._socket.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._socket.close()
        self.path.unlink()

    def _read(self) -> None:
        while message := self._socket.recv(1 << 16):
            self.texts.append(message.decode().partition(": ")[2].removesuffix("\n"))
