"""Finding the last lines of a log."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.logs.core import log_tail
from engine.logs.core.log_tail import find_tail_offset

PREFIX = b"2024-01-01T00:00:00.000000000+00:00 stdout "


def tail(log: bytes, lines: int) -> tuple[bytes, int]:
    """Return the tail of the log, and its number of lines."""
    offset, count = find_tail_offset(lambda at, length: log[at : at + length], len(log), lines)
    return log[offset:], count


def full(text: bytes) -> bytes:
    """Return a record that ends a line."""
    return PREFIX + b"F " + text + b"\n"


def partial(text: bytes) -> bytes:
    """Return a record whose line continues in the next record."""
    return PREFIX + b"P " + text + b"\n"


@pytest.fixture(autouse=True)
def _small_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_tail, "BLOCK_BYTES", 64)


@given(st.lists(st.binary(max_size=150).map(lambda b: b.replace(b"\n", b""))), st.integers(0, 12))
def test_tail_returns_the_last_n_lines(texts: list[bytes], lines: int) -> None:
    """Lines may be shorter or longer than a block."""
    records = [full(text) for text in texts]

    remaining, count = tail(b"".join(records), lines)

    assert remaining == b"".join(records[-lines:] if lines else [])
    assert count == min(lines, len(records))


def test_a_line_of_many_records_counts_once() -> None:
    """The monitor splits a line that is longer than its buffer."""
    last = partial(b"x" * 100) + partial(b"y" * 100) + full(b"z")

    assert tail(full(b"first") + last, 1) == (last, 1)


def test_line_continued_in_a_newer_file_is_not_counted_twice() -> None:
    """A rotation may split a long line; its earlier parts are included but not counted."""
    begun = partial(b"x" * 100) + partial(b"y" * 100)
    log = full(b"first") + full(b"second") + begun

    offset, count = find_tail_offset(lambda at, n: log[at : at + n], len(log), 0, is_continued=True)
    assert (log[offset:], count) == (begun, 0)
    offset, count = find_tail_offset(lambda at, n: log[at : at + n], len(log), 1, is_continued=True)
    assert (full(b"second") + begun, 1) == (log[offset:], count)


def test_unterminated_last_line_counts() -> None:
    """A prompt has no newline, and `logs --tail 1` shows it."""
    prompt = partial(b"Password") + partial(b": ")

    assert tail(full(b"first") + prompt, 1) == (prompt, 1)


def test_a_record_being_written_is_not_counted() -> None:
    """The reader may arrive in the middle of the monitor's write."""
    assert tail(full(b"a") + full(b"b") + PREFIX, 1) == (full(b"b") + PREFIX, 1)


def test_short_file_reports_how_many_lines_it_has() -> None:
    """The remaining lines are then read from the next older file."""
    assert tail(full(b"a"), 5) == (full(b"a"), 1)
