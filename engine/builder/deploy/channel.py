"""Exchange the messages of a deploy's build on a hijacked connection."""

from __future__ import annotations

import asyncio
from typing import Final, TypeVar

import msgspec

from skep.api.errors import InvalidArgument
from skep.api.http.hijack import Duplex
from skep.api.types.deploys.stack_builds import (
    LENGTH_BYTES,
    MAX_MESSAGE_BYTES,
    ClientMessage,
    NodeMessage,
    pack_message,
)

M = TypeVar("M", bound=ClientMessage)

_SILENCE_TIMEOUT_S: Final = 300.0  # a credential helper may ask for a passphrase
_READ_BYTES: Final = 1 << 20


class BuildChannel:
    """One task may receive while others send."""

    def __init__(self, duplex: Duplex) -> None:
        self._duplex = duplex
        self._buffer = bytearray()
        self._send_lock = asyncio.Lock()

    async def send(self, *messages: NodeMessage) -> None:
        """Send messages. Errors: ConnectionError."""
        async with self._send_lock:
            await self._duplex.write(b"".join(map(pack_message, messages)))

    async def receive(self, kind: type[M], *, may_idle: bool = False) -> M:
        """Return the next message, which must be of this kind.

        Errors:  InvalidArgument; ConnectionError if the client has disconnected or is silent.
        """
        while (message := self.take_buffered(kind)) is None:
            try:
                async with asyncio.timeout(None if may_idle else _SILENCE_TIMEOUT_S):
                    data = await self._duplex.read(_READ_BYTES)
            except TimeoutError:
                data = b""
            if not data:
                raise ConnectionResetError("the client has ended the build")
            self._buffer += data
        return message

    def take_buffered(self, kind: type[M]) -> M | None:
        """Return the next message if it has arrived completely. Errors: InvalidArgument."""
        length = int.from_bytes(self._buffer[:LENGTH_BYTES])
        if length > MAX_MESSAGE_BYTES:
            raise InvalidArgument(
                f"a message of the build is larger than {MAX_MESSAGE_BYTES >> 20} MiB"
            )
        end = LENGTH_BYTES + length
        if len(self._buffer) < end:
            return None
        content = self._buffer[LENGTH_BYTES:end]
        del self._buffer[:end]
        try:
            return msgspec.msgpack.decode(content, type=kind)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            raise InvalidArgument(f"the client sent an invalid message: {error}") from None

    async def discard_input(self) -> None:
        """Read until the client closes: unread data would reset the connection, and lose output."""
        async with asyncio.timeout(_SILENCE_TIMEOUT_S):
            while await self._duplex.read(_READ_BYTES):
                pass
