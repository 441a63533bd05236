"""Relay an API stream or an exec terminal to a WebSocket.

The first message on the WebSocket is a status message, which holds the HTTP status and any error.
"""

from __future__ import annotations

import queue
import threading
from collections.abc import Iterator
from contextlib import suppress
from http import HTTPStatus
from http.client import HTTPResponse
from typing import Final

from skep.api.access.operation import Transfer
from skep.api.errors import SkepError
from skep.client.connection.api_client import ErrorResponse, check_status, read_chunks
from skep.client.connection.stream import DaemonStream
from skep.client.dashboard.abort import AbortSignal
from skep.client.dashboard.upstream import UpstreamPool
from skep.client.dashboard.websocket import BrowserWebSocket
from skep.dashboard.core.operations import ApiCall
from skep.dashboard.core.responses import BadGateway
from skep.dashboard.core.streams import CLOSE_BROKEN, CLOSE_COMPLETE, EXEC_START_BODY, encode_status

_CHUNK_BYTES: Final = 64 << 10
_MAX_QUEUED_CHUNKS: Final = 256
_INPUT_TIMEOUT_S: Final = 30
_CLOSE_TIMEOUT_S: Final = 5


class WebSocketRelay:
    """Serves one WebSocket.

    The caller's thread copies the output. A second thread reads the WebSocket, and a third writes
    an exec's input, so that a closed tab is noticed even if the process does not read its input.
    """

    def __init__(self, websocket: BrowserWebSocket) -> None:
        self._websocket = websocket
        self._signal = AbortSignal()
        self._input: queue.Queue[bytes] = queue.Queue(_MAX_QUEUED_CHUNKS)
        self._reader = threading.Thread(target=self._read_browser, daemon=True)
        self._is_exec = self._has_sent_status = False

    def refuse(self, error: SkepError) -> None:
        """Report an error in the status message, and close the WebSocket."""
        self._reader.start()
        self._close(self._send_error(error))

    def run(self, upstream: UpstreamPool, call: ApiCall, session: AbortSignal) -> None:
        """Relay until the response, the WebSocket or the session ends."""
        self._is_exec = call.operation.transfer is Transfer.HIJACK
        self._reader.start()
        body = EXEC_START_BODY if self._is_exec else b""
        code = CLOSE_BROKEN
        try:
            with (
                session.on_abort(self._signal.abort),
                upstream.open(call, body, self._signal) as (stream, response),
            ):
                check_status(response)
                chunks = self._attach(stream, response) if self._is_exec else read_chunks(response)
                self._websocket.send(encode_status(HTTPStatus.OK))
                self._has_sent_status = True
                for chunk in chunks:
                    self._websocket.send(chunk)
            code = CLOSE_BROKEN if self._signal.is_aborted else CLOSE_COMPLETE
        except SkepError as error:
            code = self._send_error(error)
        finally:
            self._close(code)

    def _attach(self, stream: DaemonStream, response: HTTPResponse) -> Iterator[bytes]:
        """Start the thread that forwards an exec's input, and return its output stream."""
        if response.status != HTTPStatus.SWITCHING_PROTOCOLS:
            raise BadGateway("the connection was not upgraded: a proxy must pass upgrades on")
        threading.Thread(target=self._write_input, args=(stream,), daemon=True).start()
        return iter(lambda: stream.recv(_CHUNK_BYTES), b"")

    def _send_error(self, error: SkepError) -> int:
        """Report an error unless the status message was already sent; return the close code."""
        if self._has_sent_status:
            return CLOSE_BROKEN
        status = error.http_status if isinstance(error, ErrorResponse) else error.http
        with suppress(OSError):
            self._websocket.send(encode_status(status, error.message))
        return CLOSE_COMPLETE

    def _close(self, code: int) -> None:
        with suppress(queue.Full):  # if the queue is full, the writer exits on its next failed send
            self._input.put_nowait(b"")
        self._websocket.send_close(code)
        self._reader.join(_CLOSE_TIMEOUT_S)
        self._websocket.disconnect()

    def _read_browser(self) -> None:
        with suppress(OSError, queue.Full):
            for chunk in self._websocket.read_chunks():
                if self._is_exec:
                    self._input.put(chunk, timeout=_INPUT_TIMEOUT_S)
        self._signal.abort()

    def _write_input(self, stream: DaemonStream) -> None:
        with suppress(SkepError):  # the output loop reports the error
            while chunk := self._input.get():
                stream.sendall(chunk)
