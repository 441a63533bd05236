"""Call a CSI plugin: unary gRPC on a unix socket, without TLS, with one connection per call."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, TypeVar

from google.protobuf.message import DecodeError, Message

from protos.csi.csi_pb2 import Capabilities, Empty
from skep.api.errors import SkepError, Unavailable
from skep.process.tasks import cancel
from skep.transport.core.metadata import format_timeout, parse_status
from skep.transport.h2.client import GrpcClient
from skep.transport.h2.connection import PeerClosed
from skep.transport.h2.limits import ProtocolViolation

M = TypeVar("M", bound=Message)

_MAX_RESPONSE_BYTES: Final = 128 << 10  # CSI limits each map to 4 KiB
_MAX_ERROR_LENGTH: Final = 300
_QUERY_TIMEOUT_S: Final = 10.0


class CsiError(Unavailable):
    """A CSI plugin has refused a call, or has not received it."""


class CsiNotFound(CsiError):
    """The plugin does not know the volume or the node."""


class CsiOutcomeUnknown(CsiError):
    """A call got no definitive response, and may still take effect."""


_ERROR_CLASS_BY_CODE: Final = {
    "NOT_FOUND": CsiNotFound,
    # After these codes, the operation may still be in progress.
    **dict.fromkeys(("CANCELLED", "DEADLINE_EXCEEDED", "ABORTED"), CsiOutcomeUnknown),
}


@dataclass(frozen=True, slots=True)
class CsiClient:
    """A client for a plugin's `Controller` or `Node` service."""

    plugin: str
    socket_path: Path
    service: str

    async def list_capabilities(self) -> set[int]:
        """Return the service's capabilities as enum values. Errors: CsiError."""
        method = f"{self.service}GetCapabilities"
        response = await self.call(method, Empty(), Capabilities, _QUERY_TIMEOUT_S)
        return {capability.rpc.type for capability in response.capabilities}

    async def call(self, method: str, request: Message, response: type[M], timeout_s: float) -> M:
        """Call a method. Errors: CsiError, with the names of the plugin and the method."""
        prefix = f"plugin {self.plugin}: {method}"
        deadline_s = asyncio.get_running_loop().time() + timeout_s
        try:
            async with asyncio.timeout_at(deadline_s):
                reader, writer = await _connect(self.socket_path)
        except OSError as error:
            raise CsiError(f"{prefix}: cannot connect: {error.strerror or 'timeout'}") from error
        socket = _PluginSocket(reader, writer, deadline_s)
        trailers: dict[str, str] = {}
        try:
            async with asyncio.timeout_at(deadline_s), _open_client(socket) as client:
                timeout = ("grpc-timeout", format_timeout(socket.remaining_s))
                async with client.call(f"/csi.v1.{self.service}/{method}", [timeout]) as call:
                    trailers = call.trailers
                    call.send_nowait(request.SerializeToString())
                    call.finish()
                    return response.FromString(await call.receive_one())
        except TimeoutError as error:
            raise CsiOutcomeUnknown(f"{prefix}: no answer in {timeout_s:.0f} s") from error
        except PeerClosed as error:
            raise CsiOutcomeUnknown(f"{prefix}: the connection ended before the answer") from error
        except (SkepError, DecodeError) as error:
            if "grpc-status" not in trailers or isinstance(error, DecodeError):
                raise CsiOutcomeUnknown(f"{prefix}: the answer is not valid gRPC") from error
            code, reason = parse_status(trailers)
            reason = reason or f"no response, gRPC status {trailers['grpc-status']}"
            error_class = _ERROR_CLASS_BY_CODE.get(code, CsiError)
            raise error_class(f"{prefix}: {reason[:_MAX_ERROR_LENGTH]}") from error
        finally:
            writer.transport.abort()
            with suppress(OSError):
                await writer.wait_closed()


async def _connect(path: Path) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    # Connect through a file descriptor, since the path may exceed the 107-byte socket address
    # limit. Do not follow a symlink, since the plugin controls the last path component.
    descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        return await asyncio.open_unix_connection(f"/proc/self/fd/{descriptor}")
    finally:
        os.close(descriptor)


class _PluginSocket:
    """Implements `ByteTransport`, with a limit on the response's size and a deadline."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, deadline_s: float
    ) -> None:
        self._reader, self._writer, self._deadline_s = reader, writer, deadline_s
        self._received_bytes = 0

    @property
    def remaining_s(self) -> float:
        return self._deadline_s - asyncio.get_running_loop().time()

    async def read(self, limit: int = _MAX_RESPONSE_BYTES) -> bytes:
        if self._received_bytes > _MAX_RESPONSE_BYTES:
            raise ProtocolViolation("the response is too large")
        data = await self._reader.read(min(limit, _MAX_RESPONSE_BYTES))
        self._received_bytes += len(data)
        return data

    async def write(self, data: bytes) -> None:
        # Send nothing after the deadline: if this process stalled, there may be a new leader.
        if self.remaining_s > 0:
            self._writer.write(data)


@asynccontextmanager
async def _open_client(socket: _PluginSocket) -> AsyncIterator[GrpcClient]:
    client = GrpcClient(socket)
    serving = asyncio.create_task(client.serve(), name="csi:connection")
    try:
        yield client
    finally:
        await cancel(serving)
