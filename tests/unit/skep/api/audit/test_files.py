"""Append to the audit log's files, rotate them, and read them in both directions."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.audit import files
from skep.api.audit.files import (
    Position,
    Series,
    SeriesWriter,
    iter_lines_backwards,
    read_lines_after,
)


@pytest.fixture
def series(tmp_path: Path) -> Series:
    return Series(tmp_path / "audit", "daemon-requests", max_files=2, max_file_bytes=4)


def read_all(series: Series, position: Position) -> tuple[list[bytes], Position]:
    lines: list[bytes] = []
    while (block := read_lines_after(series, position))[0]:
        lines, position = lines + block[0], block[1]
    return lines, position


def test_rotation_keeps_the_newest_files_across_restarts(series: Series) -> None:
    for digit in range(7):
        SeriesWriter(series).append(b"%d\n" % digit)

    assert {n: series.get_path(n).read_bytes() for n in series.list_numbers()} == {
        3: b"4\n5\n",
        4: b"6\n",
    }


def test_line_that_a_crash_has_torn_does_not_damage_the_next(tmp_path: Path) -> None:
    series = Series(tmp_path, "daemon-requests", max_files=2)
    series.get_path(1).write_bytes(b"whole\nto")

    SeriesWriter(series).append(b"next\n")

    assert read_all(series, Position())[0] == [b"whole", b"to", b"next"]


def test_failed_write_leaves_no_part(series: Series, monkeypatch: pytest.MonkeyPatch) -> None:
    def write_partly(descriptor: int, data: bytes) -> int:
        os.writev(descriptor, [data[:1]])
        raise OSError(28, "No space left on device")

    writer = SeriesWriter(series)
    writer.append(b"a\n")

    with monkeypatch.context() as patch:
        patch.setattr(os, "write", write_partly)
        with pytest.raises(OSError, match="No space"):
            writer.append(b"b\n")

    assert series.get_path(1).read_bytes() == b"a\n"


def test_reader_follows_rotations_and_starts_again_after_a_removal(series: Series) -> None:
    writer = SeriesWriter(series)
    writer.append(b"a\n")
    _, position = read_all(series, Position())
    writer.append(b"b\n")
    writer.append(b"c\n")

    lines, position = read_all(series, position)
    for path in series.directory.iterdir():
        path.unlink()
    SeriesWriter(series).append(b"d\n")

    assert lines + read_all(series, position)[0] == [b"b", b"c", b"d"]


@given(st.text("ab\n", max_size=30), st.integers(1, 8))
def test_backward_reader_yields_each_complete_line(text: str, block_bytes: int) -> None:
    with tempfile.TemporaryFile() as file, pytest.MonkeyPatch.context() as patch:
        patch.setattr(files, "_BLOCK_BYTES", block_bytes)
        file.write(text.encode())

        assert list(iter_lines_backwards(file)) == text.encode().split(b"\n")[-2::-1]
