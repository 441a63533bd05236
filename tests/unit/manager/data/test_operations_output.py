"""The end of a one-off task's output."""

from __future__ import annotations

import pytest

from manager.data.operations.core.output import OutputTail
from skep.api.frames import pack_frame


def read(payloads, chunk_bytes):
    log, tail = b"".join(pack_frame(2, payload) for payload in payloads), OutputTail()
    for start in range(0, len(log), chunk_bytes):
        tail.feed(log[start : start + chunk_bytes])
    return tail.list_lines()


@pytest.mark.parametrize("chunk_bytes", [1, 3, 8, 9, 1000])
def test_chunks_may_end_anywhere(chunk_bytes) -> None:
    assert read([b"one\ntw", b"", b"o\n", b"three"], chunk_bytes) == ["one", "two", "three"]


def test_error_after_a_line_of_megabytes_is_kept() -> None:
    payloads = [b"early\n" * 100, *[b"x" * 16384] * 200, b"\nERROR 1153\n"]

    assert read(payloads, 50000) == [*["early"] * 13, "x" * 500 + "...", "ERROR 1153"]
