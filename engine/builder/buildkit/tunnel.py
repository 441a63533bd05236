"""A client's session inside of a call, which `bake` opens for folders that its targets share."""

from __future__ import annotations

from engine.builder.buildkit.http2.call import Call
from protos.buildkit.control_pb2 import BytesMessage

_PIECE_BYTES = 1 << 20


class Tunnel:
    """Fulfils `Carrier` on a call whose messages are the bytes of another connection."""

    def __init__(self, call: Call) -> None:
        self._call = call

    async def read(self, limit: int = 65536) -> bytes:
        """Fulfil `Carrier.read`; gives all that came meanwhile, which the call's window limits."""
        while messages := await self._call.receive():
            if data := b"".join(BytesMessage.FromString(each).data for each in messages):
                return data
        return b""

    async def write(self, data: bytes) -> None:
        """Fulfil `Carrier.write`."""
        for at in range(0, len(data), _PIECE_BYTES):
            piece = BytesMessage(data=data[at : at + _PIECE_BYTES])
            await self._call.send(piece.SerializeToString())
