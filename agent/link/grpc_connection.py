"""Connections to managers over gRPC."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from agent.link.connection import Connection
from protos import calls
from protos.errors import translate_rpc_errors
from skep.api.errors import Overloaded, SkepError, Unavailable
from skep.api.swarm_errors import NoLeader
from skep.pki.channels import (
    CONNECT_TIMEOUT_S,
    Credentials,
    open_session_channel,
    open_upload_channel,
)
from skep.pki.handshake_errors import diagnose_handshake
from skep.process.libraries import import_library
from skep.transport.any_stub import AnyChannel
from skep.transport.connection import describe_os_error
from skep.transport.dial import open_tcp_socket

# A connection attempt that takes longer than this to fail counts as a timeout, not a rejection.
_MAX_REJECTION_S = CONNECT_TIMEOUT_S * 0.9


class GrpcConnector:
    """Implements `Connector`, with a channel per session and per upload."""

    def __init__(
        self,
        open_channel: Callable[[str, Credentials], AnyChannel] = open_session_channel,
        open_upload: Callable[[str, Credentials], AnyChannel] = open_upload_channel,
        diagnose: Callable[[str, Credentials], Awaitable[SkepError | None]] = diagnose_handshake,
    ) -> None:
        self._diagnose = diagnose
        self._open_channel = open_channel
        self._open_upload = open_upload

    async def prepare_remote(self) -> None:
        """Import grpcio, which is needed to connect to managers on other nodes."""
        await import_library("grpc.aio")

    def connect(self, address: str, credentials: Credentials) -> Connection:
        """Return a connection to the manager at host:port."""
        return _GrpcConnection(
            self._open_channel(address, credentials),
            partial(self._open_upload, address, credentials),
            partial(self._diagnose, address, credentials),
        )

    async def check_port(self, address: str) -> None:
        """Check that `address` accepts TCP connections."""
        try:
            (await open_tcp_socket(address)).close()
        except OSError as error:
            raise Unavailable(describe_os_error(error)) from error
        except UnicodeError as error:
            raise Unavailable("the host's name is invalid") from error


class _GrpcConnection:
    """Implements `Connection` on its own channel."""

    def __init__(
        self,
        channel: AnyChannel,
        open_upload: Callable[[], AnyChannel],
        diagnose: Callable[[], Awaitable[SkepError | None]],
    ) -> None:
        self._channel: Any = channel  # without serializers, both kinds of channel carry bytes
        self._open_upload = open_upload
        self._diagnose = diagnose

    async def call(self, path: str, request: bytes, timeout_s: float) -> bytes:
        """Send a request, and return the response."""
        with _translate_unary_errors():
            response: bytes = await self._channel.unary_unary(path)(request, timeout=timeout_s)
        return response

    async def watch(self, path: str, request: bytes) -> AsyncGenerator[bytes, None]:
        """Yield a stream's responses.

        If a session's TLS handshake fails, the error names the rejected certificate and the remedy.
        """
        call = self._channel.unary_stream(path)(request)
        may_be_rejected, started_s = path == calls.SESSION.path, time.monotonic()
        try:
            with translate_rpc_errors():
                async for response in call:
                    may_be_rejected = False
                    yield response
                    del response
        except (NoLeader, Overloaded):
            raise
        except Unavailable as error:
            # Diagnosing the failure costs the manager another TLS handshake, so do it only if
            # the connection was rejected.
            if not may_be_rejected or time.monotonic() - started_s > _MAX_REJECTION_S:
                raise
            raise await self._diagnose() or error from error
        finally:
            call.cancel()

    async def upload(self, path: str, requests: AsyncIterator[bytes]) -> bytes:
        """Send requests over a channel that is not shared with heartbeats."""
        channel: Any
        async with self._open_upload() as channel:
            call = channel.stream_unary(path)()
            with translate_rpc_errors():
                async for request in requests:
                    await call.write(request)
                await call.done_writing()
                response: bytes = await call
        return response

    async def close(self) -> None:
        """Close the connection."""
        await self._channel.close(None)


@contextmanager
def _translate_unary_errors() -> Iterator[None]:
    """Convert a call's errors, and raise Unavailable if the channel is closed during the call."""
    try:
        with translate_rpc_errors():
            yield
    except asyncio.CancelledError:
        # gRPC cancels the calls of a closed channel, even if the calling task is not cancelled.
        if (task := asyncio.current_task()) is None or task.cancelling():
            raise
        raise Unavailable("the connection to the manager was closed; try again") from None
