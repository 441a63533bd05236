"""Find the start of the last N lines of a log for `--tail`, reading backwards from its end."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from engine.logs.core.log_renderer import PREFIX_BYTES

BLOCK_BYTES = 1 << 18
_FLAG_OFFSET = PREFIX_BYTES - 2  # the position of a record's F (full) or P (partial) flag


def find_tail_offset(
    read_at: Callable[[int, int], bytes], size_bytes: int, lines: int, *, is_continued: bool = False
) -> tuple[int, int]:
    """Return the offset where a tail of `lines` lines starts, and the number of lines found.

    `read_at(offset, length)` reads from the log. A line may consist of several records. At the end
    of the log, an unterminated line is counted, but an incomplete record is ignored. Set
    `is_continued` if the last line continues in a newer file, where it has already been counted.
    """
    if lines <= 0 and not is_continued:
        return size_bytes, 0
    count = 0
    tail_start = size_bytes
    for offset, is_partial in _iter_records_reversed(read_at, size_bytes):
        is_line_end = not is_partial or (count == 0 and not is_continued)
        if is_line_end and count == lines:
            return tail_start, count
        count += is_line_end
        tail_start = offset
    return 0, count


def _iter_records_reversed(
    read_at: Callable[[int, int], bytes], size_bytes: int
) -> Iterator[tuple[int, bool]]:
    """Yield `(offset, is_partial)` for each record, in reverse order."""
    end, carry = size_bytes, b""
    while end > 0:
        start = max(0, end - BLOCK_BYTES)
        block = read_at(start, end - start)
        if end == size_bytes:
            block = block[: block.rfind(b"\n") + 1]
        block += carry
        first_record_start = block.find(b"\n") + 1 if start else 0
        position = len(block)
        while position > first_record_start:
            record_start = max(block.rfind(b"\n", 0, position - 1) + 1, first_record_start)
            yield start + record_start, block.startswith(b"P", record_start + _FLAG_OFFSET)
            position = record_start
        # The block's first record may start in the preceding block.
        end, carry = start, block[:first_record_start] if first_record_start else block
