"""Call a CSI plugin: unary gRPC on a unix socket, without TLS, with one connection per call."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, TypeVar
from urllib.parse import unquote

from google.protobuf.message import DecodeError, Message
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import H2Error

from protos.csi.csi_pb2 import Capabilities, Empty
from skep.api.errors import SkepError, Unavailable
from skep.transport.core.messages import pack_message, peek_message

M = TypeVar("M", bound=Message)

_STREAM_ID: Final = 1
_MAX_RESPONSE_BYTES: Final = 128 << 10  # CSI limits each map to 4 KiB
_MAX_ERROR_LENGTH: Final = 300
_QUERY_TIMEOUT_S: Final = 10.0
# CANCELLED, DEADLINE_EXCEEDED and ABORTED: the plugin may still be at work.
_UNFINISHED_STATUSES: Final = frozenset({"1", "4", "10"})
_NOT_FOUND_STATUS: Final = "5"


class CsiError(Unavailable):
    """A CSI plugin has refused a call, or has not received it."""


class CsiNotFound(CsiError):
    """The plugin does not know the volume or the node."""


class CsiOutcomeUnknown(CsiError):
    """A call has no final answer, and may still take effect."""


@dataclass(frozen=True, slots=True)
class CsiClient:
    """The client of a plugin's service `Controller` or `Node`."""

    plugin: str
    socket_path: Path
    service: str

    async def list_capabilities(self) -> set[int]:
        """Return the numbers of the service's optional features. Errors: CsiError."""
        method = f"{self.service}GetCapabilities"
        response = await self.call(method, Empty(), Capabilities, _QUERY_TIMEOUT_S)
        return {capability.rpc.type for capability in response.capabilities}

    async def call(self, method: str, request: Message, response: type[M], timeout_s: float) -> M:
        """Call a method. Errors: CsiError, with the names of the plugin and the method."""
        prefix = f"plugin {self.plugin}: {method}"
        deadline_s = asyncio.get_running_loop().time() + timeout_s
        path, body = f"/csi.v1.{self.service}/{method}", pack_message(request.SerializeToString())
        try:
            async with asyncio.timeout_at(deadline_s):
                reader, writer = await _connect(self.socket_path)
        except OSError as error:
            raise CsiError(f"{prefix}: cannot connect: {error.strerror or 'timeout'}") from error
        try:
            async with asyncio.timeout_at(deadline_s):
                headers, data = await _exchange(reader, writer, path, body, deadline_s)
            status = headers["grpc-status"]
            if status == "0" and (message := peek_message(data)) is not None:
                return response.FromString(message)
        except TimeoutError as error:
            raise CsiOutcomeUnknown(f"{prefix}: no answer in {timeout_s:.0f} s") from error
        except OSError as error:
            raise CsiOutcomeUnknown(f"{prefix}: the connection ended before the answer") from error
        except (H2Error, DecodeError, SkepError, KeyError, ValueError) as error:
            raise CsiOutcomeUnknown(f"{prefix}: the answer is not valid gRPC") from error
        finally:
            writer.transport.abort()
            with suppress(OSError):
                await writer.wait_closed()
        reason = unquote(headers.get("grpc-message", "")) or f"no response, gRPC status {status}"
        raise _get_error_type(status)(f"{prefix}: {reason[:_MAX_ERROR_LENGTH]}")


def _get_error_type(status: str) -> type[CsiError]:
    if status in _UNFINISHED_STATUSES:
        return CsiOutcomeUnknown
    return CsiNotFound if status == _NOT_FOUND_STATUS else CsiError


async def _connect(path: Path) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    # The path may exceed the 107 bytes of a socket address, and the plugin controls its last part.
    descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        return await asyncio.open_unix_connection(f"/proc/self/fd/{descriptor}")
    finally:
        os.close(descriptor)


async def _exchange(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    path: str,
    body: bytes,
    deadline_s: float,
) -> tuple[dict[str, str], bytearray]:
    """Send a request; return the response's headers and trailers, and its data."""
    http2 = _start_request(path, deadline_s - asyncio.get_running_loop().time())
    headers: dict[str, str] = {}
    data, received_bytes = bytearray(), 0
    while received_bytes <= _MAX_RESPONSE_BYTES:
        body = _send_data(http2, body)
        writer.write(http2.data_to_send())
        if not (chunk := await reader.read(_MAX_RESPONSE_BYTES)):
            raise ConnectionResetError
        received_bytes += len(chunk)
        for event in http2.receive_data(chunk):
            match event:
                case events.ResponseReceived() | events.TrailersReceived():
                    headers.update((key.decode(), value.decode()) for key, value in event.headers)
                case events.DataReceived():
                    data += event.data
                    http2.acknowledge_received_data(event.flow_controlled_length, _STREAM_ID)
                case events.StreamEnded():
                    return headers, data
                case events.StreamReset():
                    raise ConnectionResetError
    raise ValueError("the response is too large")


def _start_request(path: str, timeout_s: float) -> H2Connection:
    if timeout_s <= 0:  # the process was stalled, and another leader may have taken over
        raise TimeoutError
    http2 = H2Connection(H2Configuration(client_side=True))
    http2.initiate_connection()
    headers = {
        ":method": "POST",
        ":scheme": "http",
        ":path": path,
        ":authority": "localhost",
        "content-type": "application/grpc",
        "te": "trailers",
        "grpc-timeout": f"{int(timeout_s * 1000) + 1}m",
    }
    http2.send_headers(_STREAM_ID, list(headers.items()))
    return http2


def _send_data(http2: H2Connection, body: bytes) -> bytes:
    """Send as much as flow control allows; return the rest."""
    while body and (window := http2.local_flow_control_window(_STREAM_ID)) > 0:
        size = min(window, http2.max_outbound_frame_size)
        http2.send_data(_STREAM_ID, body[:size], end_stream=size >= len(body))
        body = body[size:]
    return body
