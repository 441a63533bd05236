"""The client's side of the multiplexed stream of attach, exec and logs."""

from __future__ import annotations

from collections.abc import Iterator

from skep.api.errors import InvalidArgument
from skep.api.frames import HEADER, Stream


class FrameDecoder:
    """Decodes frames from a byte stream that arrives in chunks of any size."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    @property
    def pending(self) -> int:
        """The number of buffered bytes of an incomplete frame; 0 between frames."""
        return len(self._buffer)

    def feed(self, data: bytes) -> Iterator[tuple[Stream, bytes]]:
        """Yield the frames that are now complete, in order.

        Errors:  InvalidArgument when a header has an unknown stream number or non-zero padding.
        """
        self._buffer += data
        position = 0
        try:
            while len(self._buffer) - position >= HEADER.size:
                stream, length = self._header_at(position)
                end = position + HEADER.size + length
                if len(self._buffer) < end:
                    break
                yield stream, bytes(self._buffer[position + HEADER.size : end])
                position = end
        finally:
            del self._buffer[:position]

    def _header_at(self, position: int) -> tuple[Stream, int]:
        number, length = HEADER.unpack_from(self._buffer, position)
        if number > Stream.SYSTEM or any(self._buffer[position + 1 : position + 4]):
            raise InvalidArgument(f"unrecognized stream: {number}")
        return Stream(number), length
