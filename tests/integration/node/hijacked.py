"""A raw client for the hijacked connections of attach and exec."""

from __future__ import annotations

import json
import socket
from pathlib import Path

from skep.api.frames import Stream
from tests.support.frame_decoder import FrameDecoder


class HijackedClient:
    """An upgraded connection. `status` is the status line of the response."""

    def __init__(self, path: Path, target: str, body: object = None, *, early: bytes = b"") -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(30)
        self.socket.connect(str(path))
        content = b"" if body is None else json.dumps(body).encode()
        head = (
            f"POST {target} HTTP/1.1\r\nHost: skep\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(content)}\r\n\r\n"
        )
        self.socket.sendall(head.encode() + content + early)
        received = b""
        while b"\r\n\r\n" not in received:
            received += self.socket.recv(65536)
        response_head, _, self._rest = received.partition(b"\r\n\r\n")
        self.status = response_head.split(b"\r\n", 1)[0].decode()

    def send(self, data: bytes) -> None:
        """Write to the container's stdin."""
        self.socket.sendall(data)

    def end_input(self) -> None:
        """Half-close the connection, which closes stdin."""
        self.socket.shutdown(socket.SHUT_WR)

    def read_until(self, marker: bytes) -> bytes:
        """Read raw output until it contains `marker`."""
        received = self._take_rest()
        while marker not in received:
            data = self.socket.recv(65536)
            assert data, f"the stream ended before {marker!r}: {received!r}"
            received += data
        return received

    def read_all(self) -> bytes:
        """Read raw output until EOF."""
        parts = [self._take_rest()]
        while data := self.socket.recv(1 << 20):
            parts.append(data)
        return b"".join(parts)

    def read_frames(self) -> dict[Stream, bytes]:
        """Read until EOF, and return the demultiplexed output by stream."""
        output: dict[Stream, bytes] = {}
        for stream, payload in FrameDecoder().feed(self.read_all()):
            output[stream] = output.get(stream, b"") + payload
        return output

    def close(self) -> None:
        """Close the connection without a handshake."""
        self.socket.close()

    def _take_rest(self) -> bytes:
        rest, self._rest = self._rest, b""
        return rest
