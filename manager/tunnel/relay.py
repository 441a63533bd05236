"""Relay a client's request over a tunnel stream, including its response or hijacked connection.

A broken stream must never look complete. If it breaks before the response has started, the client
receives an error response. If it breaks in the middle of the body, the client's connection is
aborted; a multiplexed (stdout/stderr) response first gets an error frame with the reason.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from http import HTTPStatus

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response

from protos.skep.v1.tunnel_pb2 import RequestHead, ResponseHead
from protos.tunnel import StreamBroken, TunnelStream, headers_to_wire
from skep.api.access.principal import encode_principal
from skep.api.errors import Internal, Unavailable
from skep.api.frames import Stream, pack_frame
from skep.api.http.bodies import StreamResponse, cancel_on_disconnect, read_body
from skep.api.http.hijack import Duplex, UpgradeResponse
from skep.api.http.principals import get_principal
from skep.api.http.splice import splice
from skep.api.http.stream_type import MULTIPLEXED, RAW
from skep.api.versions import format_version, get_api_version
from skep.process.tasks import cancel

_BODY_LIMIT_BYTES = 2 << 20  # Linux's usual limit for a command's arguments and environment
_BUFFERED_RESPONSE_LIMIT_BYTES = 16 << 20
# The engine needs only these headers. Dropping the rest keeps credentials from reaching a node.
_REQUEST_HEADERS = frozenset({b"content-type", b"user-agent"})
_RESPONSE_HEADERS = frozenset({"content-type", "x-docker-container-path-stat"})


class ConnectionLost(Unavailable):
    """The stream to a node ended before the response was complete."""

    def __init__(self, node_name: str) -> None:
        super().__init__(f"the connection to node {node_name} was lost")


async def build_request_head(request: Request, path: str) -> RequestHead:
    """Build the request head for `path` on a node. Only the body of a PUT is streamed.

    Errors:  BodyTooLarge.
    """
    body_follows = request.method == "PUT"
    headers = [header for header in request.scope["headers"] if header[0] in _REQUEST_HEADERS]
    return RequestHead(
        method=request.method,
        path=f"/v{format_version(get_api_version(request))}{path}",
        query=request.scope["query_string"],
        headers=headers_to_wire(headers),
        principal=encode_principal(get_principal(request.scope)),
        body=b"" if body_follows else await read_body(request, _BODY_LIMIT_BYTES),
        body_follows=body_follows,
    )


class RequestRelay:
    """Relays one request to a node, and its response back to the client."""

    def __init__(self, request: Request, stream: TunnelStream, node_name: str) -> None:
        self._request = request
        self._stream = stream
        self._node_name = node_name

    async def read_response_head(self, *, body_follows: bool) -> ResponseHead:
        """Send the request's body, and return the response's head. Errors: ConnectionLost."""
        uploads = [asyncio.create_task(self._upload())] if body_follows else []
        try:
            return await cancel_on_disconnect(self._request, self._stream.read_response())
        except StreamBroken as error:
            raise ConnectionLost(self._node_name) from error
        finally:
            await cancel(*uploads)

    async def read_response_body(self) -> bytes:
        """Return the complete body of a short response. Errors: ConnectionLost, Internal."""
        body = bytearray()
        async for chunk in self._iter_body(is_multiplexed=False):
            body += chunk
            if len(body) > _BUFFERED_RESPONSE_LIMIT_BYTES:
                raise Internal(f"the response of node {self._node_name} is too large")
        return bytes(body)

    async def build_response(
        self, head: ResponseHead, on_broken: Callable[[], None], *, may_hijack: bool
    ) -> Response:
        """Return the response for the client.

        on_broken: called if a hijacked connection breaks, before the client is told about it.
        Errors:    ConnectionLost, Internal.
        """
        received = {header.name: header.value for header in head.headers}
        headers = {name: value for name, value in received.items() if name in _RESPONSE_HEADERS}
        is_multiplexed = headers.get("content-type") == MULTIPLEXED
        if head.status == HTTPStatus.SWITCHING_PROTOCOLS and may_hijack:
            return self._build_upgrade(on_broken, is_multiplexed=is_multiplexed)
        # A node must not take over the client's connection, or redirect the client.
        if head.status // 100 not in {2, 4, 5}:
            raise Internal(f"node {self._node_name} responded with the status {head.status}")
        if "content-length" in received or head.status == HTTPStatus.NO_CONTENT:
            return Response(await self.read_response_body(), head.status, headers)
        chunks = self._iter_body(is_multiplexed=is_multiplexed)
        return StreamResponse(chunks, status=head.status, headers=headers)

    def _build_upgrade(self, on_broken: Callable[[], None], *, is_multiplexed: bool) -> Response:
        async def serve(client: Duplex) -> None:
            try:
                await splice(client, self._stream)
            except StreamBroken:
                on_broken()
                terminal_line = f"\r\n{ConnectionLost(self._node_name).message}\r\n".encode()
                await client.write(self._build_error_frame() if is_multiplexed else terminal_line)

        return UpgradeResponse(serve, MULTIPLEXED if is_multiplexed else RAW)

    async def _upload(self) -> None:
        """Send the request's body. An incomplete body is never marked as complete."""
        with suppress(ConnectionError, ClientDisconnect):
            async for chunk in self._request.stream():
                await self._stream.write(chunk)
            self._stream.write_eof()

    async def _iter_body(self, *, is_multiplexed: bool) -> AsyncIterator[bytes]:
        try:
            while chunk := await self._stream.read():
                yield chunk
        except StreamBroken as error:
            if is_multiplexed:
                yield self._build_error_frame()
            raise ConnectionLost(self._node_name) from error

    def _build_error_frame(self) -> bytes:
        return pack_frame(Stream.SYSTEM, ConnectionLost(self._node_name).message.encode())
