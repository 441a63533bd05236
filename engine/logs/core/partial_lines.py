"""Join log lines that the container's monitor (conmon) wrote as several partial records.

The monitor writes a partial record for output that lacks a newline, such as a prompt, and for long
lines. Clients that treat each frame as a line, such as `docker service logs`, need whole lines.
"""

from __future__ import annotations

MAX_LINE_BYTES = 1 << 18

# Byte positions in a record: `2024-01-01T00:00:00.000000000+00:00 stdout F text`.
_KIND = slice(36, 45)
_STREAM = slice(36, 42)
_FLAG_OFFSET = 43
_TEXT_OFFSET = 45
_PARTIAL_KINDS = (b"stdout P ", b"stderr P ")


class PartialLineJoiner:
    """Merges the parts of each line into one record, with the timestamp of the last part.

    A line longer than 256 KiB is split. `log_renderer` describes the record format.
    """

    def __init__(self) -> None:
        self._carry = b""
        self._pending: dict[bytes, list[bytes]] = {}

    def feed(self, block: bytes) -> bytes:
        """Return the records that a block completes; the block may end anywhere."""
        data = self._carry + block
        end = data.rfind(b"\n") + 1
        self._carry = data[end:]
        data = data[:end]
        if not self._pending and b" P " not in data:
            return data
        # Avoid `splitlines`: a carriage return, as in a progress bar, does not end a record.
        records = (record + b"\n" for record in data.split(b"\n")[:-1])
        joined = [part for record in records for part in self._add_record(record)]
        return b"".join(joined)

    def flush(self) -> bytes:
        """Return the remaining unterminated lines. Call this at the end of the log."""
        pending, self._pending = self._pending, {}
        return b"".join(_join([*parts, b""]) for parts in pending.values())

    def _add_record(self, record: bytes) -> list[bytes]:
        stream = record[_STREAM]
        parts = self._pending.pop(stream, [])
        if record[_KIND] not in _PARTIAL_KINDS:
            return [_join([*parts, record])] if parts else [record]
        parts.append(record)
        if sum(map(len, parts)) > MAX_LINE_BYTES:
            return [_join([*parts, b""])]
        self._pending[stream] = parts
        return []


def _join(records: list[bytes]) -> bytes:
    """Merge the records of one line. The last item is b"" if the line is unterminated."""
    last = records[-1] or records[-2]
    text = b"".join(part[_TEXT_OFFSET:-1] for part in records)
    return last[:_FLAG_OFFSET] + b"F " + text + b"\n"
