"""A session tunneled through `Control.Session`, as `buildx bake` uses for shared contexts."""

from __future__ import annotations

from protos.buildkit.control_pb2 import BytesMessage
from skep.transport.h2.call import Call

_CHUNK_BYTES = 1 << 20


class SessionTunnel:
    """Implements `ByteTransport` on a call whose messages are the bytes of another connection."""

    def __init__(self, call: Call) -> None:
        self._call = call

    async def read(self, limit: int = 65536) -> bytes:
        """Return all bytes received so far, which the call's flow-control window limits."""
        while messages := await self._call.receive():
            if data := b"".join(BytesMessage.FromString(message).data for message in messages):
                return data
        return b""

    async def write(self, data: bytes) -> None:
        """Implement `ByteTransport.write`."""
        for offset in range(0, len(data), _CHUNK_BYTES):
            message = BytesMessage(data=data[offset : offset + _CHUNK_BYTES])
            await self._call.send(message.SerializeToString())
