"""Read restic's JSON output."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final, TypeVar

import msgspec
from msgspec import Struct

from skep.api.errors import Internal

T = TypeVar("T")
Report = Callable[[int, int], None]
"""Takes the bytes that are done, and the total."""

_MAX_OUTPUT_BYTES: Final = 128 << 20


class _Status(Struct, frozen=True):
    total_bytes: int = 0
    bytes_done: int = 0
    bytes_restored: int = 0


class OutputBuffer:
    """Collects a command's whole output."""

    def __init__(self) -> None:
        self.content = bytearray()

    async def feed(self, chunk: bytes) -> None:
        """Append a chunk. Errors: Internal beyond the limit."""
        self.content += chunk
        if len(self.content) > _MAX_OUTPUT_BYTES:
            raise Internal("the repository has too many snapshots to list: forget some with restic")


class StatusReader:
    """Reports the progress in restic's JSON lines, and keeps the summary."""

    def __init__(self, report: Report | None) -> None:
        self.summary = b""
        self._report = report
        self._rest = b""

    async def feed(self, chunk: bytes) -> None:
        """Read the lines that a chunk completes."""
        *lines, self._rest = (self._rest[-(1 << 20) :] + chunk).split(b"\n")
        for line in lines:
            if line.startswith(b'{"message_type":"summary"'):
                self.summary = line
            elif self._report is not None and line.startswith(b'{"message_type":"status"'):
                with suppress(msgspec.DecodeError):
                    status = msgspec.json.decode(line, type=_Status)
                    self._report(status.bytes_done or status.bytes_restored, status.total_bytes)


def decode_output(output: bytes | bytearray, result_type: type[T]) -> T:
    """Decode a JSON document. Errors: Internal."""
    try:
        return msgspec.json.decode(output, type=result_type)
    except msgspec.DecodeError as error:
        raise Internal(f"cannot read restic's output: {error}") from None
