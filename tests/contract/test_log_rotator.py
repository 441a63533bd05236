"""Rotation of log files on disk, and reading across rotations."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from engine.logs.adapters.log_files import DiskLogFiles
from engine.logs.adapters.log_rotator import DiskLogRotator


@pytest.fixture
async def files() -> AsyncIterator[tuple[DiskLogFiles, DiskLogRotator]]:
    """Yield a reader and a rotator that share a lock."""
    renaming = threading.Lock()
    reader, rotator = DiskLogFiles(renaming), DiskLogRotator(renaming)
    yield reader, rotator
    reader.close()
    rotator.close()


async def _write_and_rotate(
    rotator: DiskLogRotator, path: Path, text: str, **options: object
) -> None:
    """Write a log, rotate it, reopen it as the monitor does, and prune old files."""
    _write(path, text)
    await rotator.rotate(path)
    assert await rotator.is_reopen_pending(path)
    path.with_name(f"{path.name}.tmp").rename(path)
    assert not await rotator.is_reopen_pending(path)
    await rotator.prune(
        path, int(str(options.get("keep", 9))), compress=bool(options.get("compress"))
    )


def _write(path: Path, text: str) -> None:
    path.write_text(text)


def _names(directory: Path) -> set[str]:
    return {path.name for path in directory.iterdir()}


async def _read_all(reader: DiskLogFiles, path: Path) -> str:
    cursor = await reader.open(path, follow=False)
    parts = []
    try:
        while (part := await cursor.read(bytes)) is not None:
            parts.append(part)
    finally:
        cursor.close()
    return b"".join(parts).decode()


async def test_files_are_read_oldest_first(
    files: tuple[DiskLogFiles, DiskLogRotator], tmp_path: Path
) -> None:
    """Compressed and plain files may be mixed."""
    reader, rotator = files
    path = tmp_path / "x.log"
    await _write_and_rotate(rotator, path, "one\n", compress=True)
    await _write_and_rotate(rotator, path, "two\n")
    path.write_text("three\n")

    assert await _read_all(reader, path) == "one\ntwo\nthree\n"
    assert _names(tmp_path) == {"x.log", "x.log.1", "x.log.2.gz"}


async def test_only_the_newest_are_kept(
    files: tuple[DiskLogFiles, DiskLogRotator], tmp_path: Path
) -> None:
    """`max-file=3` keeps two rotated files."""
    _, rotator = files
    path = tmp_path / "x.log"
    for text in ("one\n", "two\n", "three\n"):
        await _write_and_rotate(rotator, path, text, keep=2)

    assert (path.with_name("x.log.1").read_text(), path.with_name("x.log.2").read_text()) == (
        "three\n",
        "two\n",
    )
    assert not path.with_name("x.log.3").exists()


async def test_gap_in_file_numbers_is_filled_first(
    files: tuple[DiskLogFiles, DiskLogRotator], tmp_path: Path
) -> None:
    """A crash between two renames leaves such a gap."""
    reader, rotator = files
    path = tmp_path / "x.log"
    path.with_name("x.log.3").write_text("old\n")
    path.with_name("x.log.1").write_text("new\n")

    await _write_and_rotate(rotator, path, "newest\n")

    assert path.with_name("x.log.2").read_text() == "new\n"
    assert await _read_all(reader, path) == "old\nnew\nnewest\n"


async def test_reader_keeps_position_when_its_file_is_compressed(
    files: tuple[DiskLogFiles, DiskLogRotator], tmp_path: Path
) -> None:
    """No line is repeated or skipped."""
    reader, rotator = files
    path = tmp_path / "x.log"
    await _write_and_rotate(rotator, path, "zero\n", compress=True)
    path.write_text("one\n")
    cursor = await reader.open(path, follow=True)
    while await cursor.read(bytes) is not None:
        pass

    await _write_and_rotate(rotator, path, "one\nmore\n", compress=True)
    await _write_and_rotate(rotator, path, "two\n", compress=True)
    path.write_text("three\n")

    parts = []
    while (part := await cursor.read(bytes)) is not None:
        parts.append(part)
    cursor.close()
    assert b"".join(parts) == b"more\ntwo\nthree\n"


async def test_interrupted_compression_is_read_once(
    files: tuple[DiskLogFiles, DiskLogRotator], tmp_path: Path
) -> None:
    """A crash between the two last steps leaves both files."""
    reader, rotator = files
    path = tmp_path / "x.log"
    await _write_and_rotate(rotator, path, "one\n", compress=True)
    path.with_name("x.log.1").write_text("one\n")
    path.with_name("x.log.1.gz.tmp").write_text("rubbish")

    assert await _read_all(reader, path) == "one\n"


async def test_a_damaged_file_does_not_hide_the_others(
    files: tuple[DiskLogFiles, DiskLogRotator], tmp_path: Path
) -> None:
    """A power cut can leave such a file."""
    reader, _ = files
    path = tmp_path / "x.log"
    path.with_name("x.log.1.gz").write_bytes(b"\x1f\x8brubbish")
    path.write_text("now\n")

    assert await _read_all(reader, path) == "now\n"


async def test_finish_prunes_files_after_monitor_exits_during_rotation(
    files: tuple[DiskLogFiles, DiskLogRotator], tmp_path: Path
) -> None:
    """Only the configured number of files remains."""
    _, rotator = files
    path = tmp_path / "x.log"
    await _write_and_rotate(rotator, path, "one\n")
    path.write_text("two\n")
    await rotator.rotate(path)

    await rotator.finish(path, 1)

    assert _names(tmp_path) == {"x.log.1"}
    assert path.with_name("x.log.1").read_text() == "two\n"


async def test_finish_completes_rotation_after_monitor_exits(
    files: tuple[DiskLogFiles, DiskLogRotator], tmp_path: Path
) -> None:
    """`LogPath` exists, and the same files remain, whenever the container exits."""
    _, rotator = files
    path = tmp_path / "x.log"
    for text in ("one\n", "two\n"):
        await _write_and_rotate(rotator, path, text)
    path.write_text("three\n")
    await rotator.rotate(path)

    await rotator.finish(path, 3)

    contents = {name: (tmp_path / name).read_text() for name in _names(tmp_path)}
    assert contents == {"x.log": "", "x.log.1": "three\n", "x.log.2": "two\n"}


@pytest.mark.parametrize(
    ("lines", "expected"), [(0, ""), (1, "P2F3"), (2, "F1P2F3"), (9, "F1P2F3")]
)
async def test_the_tail_counts_a_line_across_two_files_once(
    files: tuple[DiskLogFiles, DiskLogRotator], tmp_path: Path, lines: int, expected: str
) -> None:
    """A line longer than the monitor's buffer can be split by a rotation."""
    reader, rotator = files
    path = tmp_path / "x.log"
    stamp = "2024-01-01T00:00:00.000000000+00:00 stdout"
    await _write_and_rotate(rotator, path, f"{stamp} F 1\n{stamp} P 2\n", compress=True)
    _write(path, f"{stamp} F 3\n")

    cursor = await reader.open(path, follow=False)
    await cursor.seek_tail(lines)
    parts = []
    while (part := await cursor.read(bytes)) is not None:
        parts.append(part)
    cursor.close()

    tail = b"".join(parts).decode().replace(stamp, "").replace(" ", "").replace("\n", "")
    assert tail == expected


async def test_write_watch_fires_on_append(
    files: tuple[DiskLogFiles, DiskLogRotator], tmp_path: Path
) -> None:
    """A cancelled watch does not affect the next watch."""
    _, rotator = files
    path = tmp_path / "x.log"
    path.touch()
    rotator.watch_next_write(path).cancel()
    growth = rotator.watch_next_write(path)

    with path.open("a") as log:
        log.write("x")

    async with asyncio.timeout(5):
        await growth
