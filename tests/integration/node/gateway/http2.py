"""A single-connection HTTP/2 client, and an HTTP/2-only server."""

from __future__ import annotations

import asyncio
from collections import deque
from contextlib import closing, suppress
from typing import Any

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import ProtocolError


async def serve_http2(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Answer each request of a connection with `http2`."""
    connection = H2Connection(H2Configuration(client_side=False))
    connection.initiate_connection()
    with closing(writer), suppress(ProtocolError, ConnectionError):
        while data := await reader.read(65536):
            for event in connection.receive_data(data):
                if isinstance(event, events.RequestReceived):
                    connection.send_headers(event.stream_id, [(":status", "200")])
                    connection.send_data(event.stream_id, b"http2", end_stream=True)
            writer.write(connection.data_to_send())


class Http2Client:
    """Sends one request at a time."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connection = H2Connection()
        self.writer = writer
        self._reader = reader
        self._events: deque[events.Event] = deque()
        self.connection.initiate_connection()

    def start_request(self, path: str, headers: dict[str, str] | None = None) -> int:
        """Queue the headers of a request, and return its stream id."""
        stream = self.connection.get_next_available_stream_id()
        head = {":method": "GET", ":scheme": "http", ":authority": "shop.test", ":path": path}
        head |= headers or {}
        self.connection.send_headers(stream, list(head.items()), head[":method"] == "GET")
        return stream

    def flush(self) -> None:
        self.writer.write(self.connection.data_to_send())

    async def get(self, path: str = "/", headers: dict[str, str] | None = None) -> str:
        self.start_request(path, headers)
        return (await self.wait_for(events.DataReceived)).data.decode()

    async def wait_for(self, kind: type[events.Event]) -> Any:
        """Return the next event of this kind. Errors: ConnectionError."""
        while True:
            while self._events:
                if isinstance(event := self._events.popleft(), kind):
                    return event
            self.flush()
            if not (data := await self._reader.read(65536)):
                raise ConnectionError
            self._events += self.connection.receive_data(data)
