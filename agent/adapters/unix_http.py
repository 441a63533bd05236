"""Blocking HTTP client for a local socket, with streamed request bodies, as migrations need."""

from __future__ import annotations

import http.client
import json
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from types import MappingProxyType

from skep.api.errors import Unavailable
from skep.client.connection.api_client import check_status

_TIMEOUT_S = 60.0


@contextmanager
def send_request(
    path: Path,
    method: str,
    target: str,
    body: Mapping[str, object] | Iterator[bytes] | None = None,
    headers: Mapping[str, str] = MappingProxyType({}),
    timeout_s: float = _TIMEOUT_S,
) -> Iterator[http.client.HTTPResponse]:
    """Send a request and yield the response, which must be read within the block.

    A mapping `body` is encoded as JSON; an iterator is streamed.
    Errors:  Unavailable if nothing listens, ErrorResponse for a status of 400 or higher.
    """
    connection = _UnixConnection(path, timeout_s)
    try:
        encoded_body = json.dumps(body) if isinstance(body, Mapping) else body
        try:
            all_headers = {"Content-Type": "application/json", **headers}
            connection.request(method, target, encoded_body, all_headers)
            response = connection.getresponse()
        except OSError as error:
            raise Unavailable(f"cannot reach {path}: {error.strerror or error}") from error
        check_status(response)
        yield response
    finally:
        connection.close()


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: Path, timeout_s: float) -> None:
        super().__init__("localhost", timeout=timeout_s)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(str(self._path))
