"""A pool of connections to the daemon, since each new one costs a TLS handshake or an ssh login.

Unlike `ApiClient`, it never retries on an error status, and another thread can abort a request.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.client import HTTPException, HTTPResponse
from typing import Final

from skep.api.access.operation import Transfer
from skep.api.errors import SkepError, Unauthenticated
from skep.client.connection.api_client import (
    DEFAULT_TIMEOUT_S,
    ErrorResponse,
    RequestOptions,
    encode_request,
    exchange,
    is_lost_connection,
)
from skep.client.connection.stream import DaemonStream
from skep.client.connection.transport import RelayNotFound
from skep.client.core.endpoint import Endpoint
from skep.client.dashboard.abort import AbortSignal
from skep.dashboard.core.operations import ApiCall
from skep.dashboard.core.responses import BadGateway

_MAX_IDLE_CONNECTIONS: Final = 8  # a browser sends up to six requests at a time
_MAX_IDLE_S: Final = 300
_UPGRADE: Final = {"Connection": "Upgrade", "Upgrade": "tcp"}


class UpstreamPool:
    """Sends the dashboard's requests with the user's credentials. Thread-safe."""

    def __init__(self, endpoint: Endpoint, headers: Mapping[str, str]) -> None:
        self._endpoint = endpoint
        self._headers = headers
        self._ssh_relay = "docker"
        self._ssh_refusal = ""
        self._idle: list[DaemonStream] = []
        self._last_used_s = 0.0
        self._lock = threading.Lock()

    @contextmanager
    def open(
        self, call: ApiCall, body: bytes, signal: AbortSignal
    ) -> Iterator[tuple[DaemonStream, HTTPResponse]]:
        """Send a request, and yield its connection and response. Errors: BadGateway."""
        with self._translate_errors():
            stream, response = self._send(call, body, signal)
            try:
                with signal.on_abort(stream.close):
                    yield stream, response
            except BaseException:
                stream.close()
                raise
        is_complete = response.isclosed() and not response.will_close and not signal.is_aborted
        is_reusable = is_complete and call.operation.transfer is not Transfer.HIJACK
        if not (is_reusable and self._put_idle(stream)):
            stream.close()

    def close(self) -> None:
        """Close the idle connections."""
        with self._lock:
            streams, self._idle = self._idle, []
        for stream in streams:
            stream.close()

    def _send(
        self, call: ApiCall, body: bytes, signal: AbortSignal
    ) -> tuple[DaemonStream, HTTPResponse]:
        stream = self._take_idle()
        while True:
            may_retry, relay = stream is not None, self._ssh_relay
            stream = stream or self._connect(relay)
            try:
                with signal.on_abort(stream.close):
                    if may_retry and call.operation.method != "GET":
                        # Writes are never retried, so ping first to detect a connection that went
                        # stale when the daemon restarted.
                        self._ping(stream)
                        may_retry = False
                    return stream, self._exchange(stream, call, body)
            except BaseException as error:
                stream.close()
                stream = None
                if isinstance(error, RelayNotFound) and relay == "docker":
                    self._ssh_relay = "skep"
                elif signal.is_aborted or not (may_retry and is_lost_connection(error)):
                    raise

    def _connect(self, relay: str) -> DaemonStream:
        # Do not retry a failed SSH login: repeated attempts could get this machine's IP banned.
        if self._ssh_refusal:
            raise BadGateway(f"{self._ssh_refusal} (fix this, and restart `skep dashboard`)")
        return DaemonStream(self._endpoint, relay)

    def _ping(self, stream: DaemonStream) -> None:
        request = encode_request(self._endpoint, "GET", "/_ping", {}, self._headers)
        stream.set_timeout(DEFAULT_TIMEOUT_S)
        response = exchange(self._endpoint, stream, "GET", request)
        response.read()
        if response.will_close:
            raise BadGateway(f"{self._endpoint} has closed the connection")

    def _exchange(self, stream: DaemonStream, call: ApiCall, body: bytes) -> HTTPResponse:
        method, transfer = call.operation.method, call.operation.transfer
        options: RequestOptions = {"body": body}
        if transfer is Transfer.HIJACK:
            options["headers"] = _UPGRADE
            stream.read_ahead_bytes = 1
        stream.set_timeout(DEFAULT_TIMEOUT_S if transfer is Transfer.BUFFERED else None)
        request = encode_request(self._endpoint, method, call.target, options, self._headers)
        return exchange(self._endpoint, stream, method, request)

    def _take_idle(self) -> DaemonStream | None:
        # Use the wall clock: it advances during laptop sleep, which connections rarely survive.
        if time.time() - self._last_used_s > _MAX_IDLE_S:
            self.close()
        with self._lock:
            return self._idle.pop() if self._idle else None

    def _put_idle(self, stream: DaemonStream) -> bool:
        """Put a connection back into the pool; return False if the pool is full."""
        with self._lock:
            self._last_used_s = time.time()
            if has_room := len(self._idle) < _MAX_IDLE_CONNECTIONS:
                self._idle.append(stream)
        return has_room

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except ErrorResponse:
            raise
        except HTTPException as error:
            raise BadGateway(f"incomplete response from {self._endpoint}") from error
        except SkepError as error:
            if isinstance(error, Unauthenticated) and self._endpoint.scheme == "ssh":
                self._ssh_refusal = error.message
            raise BadGateway(error.message) from error
