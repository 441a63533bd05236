"""Reading logs on a real disk while they grow and are rotated."""

from __future__ import annotations

import asyncio
import gzip
import os
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from engine.logs.adapters.log_files import DiskLogFiles
from engine.logs.ports import FilePosition, LogCursor, LogFiles

PREFIX = b"2024-01-01T00:00:00.000000000+00:00 stdout F "


@pytest.fixture
async def files() -> AsyncIterator[LogFiles]:
    """Yield the adapter."""
    adapter = DiskLogFiles()
    yield adapter
    adapter.close()


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """Return the log's path; the file does not exist yet."""
    return tmp_path / "container.log"


def lines(*texts: str) -> bytes:
    """Return a log record for each text."""
    return b"".join(PREFIX + text.encode() + b"\n" for text in texts)


def append(path: Path, data: bytes) -> None:
    """Write as the monitor does."""
    with path.open("ab") as log:
        log.write(data)


def rotate(path: Path) -> Path:
    """Rename as a rotation does."""
    return path.rename(f"{path}.1")


async def read_all(cursor: LogCursor) -> bytes:
    """Read to the current end of the log."""
    parts = []
    while (part := await cursor.read(lambda block: block)) is not None:
        parts.append(part)
    return b"".join(parts)


async def test_a_missing_log_is_empty(files: LogFiles, path: Path) -> None:
    """A container that never ran has none."""
    cursor = await files.open(path, follow=False)

    assert await cursor.read(lambda block: block) is None
    cursor.close()


async def test_rotated_files_are_read_oldest_first(files: LogFiles, path: Path) -> None:
    for name, text in ((".10", "a"), (".2", "b"), (".1", "c"), ("", "d")):
        append(Path(f"{path}{name}"), lines(text))

    cursor = await files.open(path, follow=False)

    assert await read_all(cursor) == lines("a", "b", "c", "d")
    cursor.close()


@pytest.mark.parametrize(("count", "expected"), [(1, "e"), (2, "de"), (4, "bcde"), (9, "abcde")])
async def test_tail_spans_rotated_files(
    files: LogFiles, path: Path, count: int, expected: str
) -> None:
    """A rotation a moment ago must not hide the last lines."""
    append(Path(f"{path}.2"), lines("a", "b"))
    append(Path(f"{path}.1"), lines("c", "d"))
    append(path, lines("e"))
    cursor = await files.open(path, follow=False)

    await cursor.seek_tail(count)

    assert await read_all(cursor) == lines(*expected)
    cursor.close()


async def test_growth_wakes_the_follower(files: LogFiles, path: Path) -> None:
    """The follower does not poll."""
    append(path, lines("a"))
    cursor = await files.open(path, follow=True)
    await read_all(cursor)
    waiting = asyncio.create_task(cursor.wait_for_change(10))

    append(path, lines("b"))
    await waiting

    assert await read_all(cursor) == lines("b")
    cursor.close()


async def test_follower_survives_rotation_without_loss(files: LogFiles, path: Path) -> None:
    """The monitor writes to the renamed file until it opens the new one."""
    append(path, lines("a"))
    cursor = await files.open(path, follow=True)
    await read_all(cursor)
    old = rotate(path)
    append(old, lines("b"))
    waiting = asyncio.create_task(cursor.wait_for_change(10))

    append(path, lines("c"))
    await waiting

    assert await read_all(cursor) == lines("b", "c")
    cursor.close()


async def test_follower_continues_after_truncation(files: LogFiles, path: Path) -> None:
    """After logrotate's copytruncate, the monitor appends at the start of the file."""
    append(path, lines("old", "older"))
    cursor = await files.open(path, follow=True)
    await read_all(cursor)

    os.truncate(path, 0)
    append(path, lines("new"))

    assert await read_all(cursor) == lines("new")
    cursor.close()


async def test_several_followers_of_one_log(files: LogFiles, path: Path) -> None:
    """Closing one follower does not stop another's notifications."""
    append(path, lines("a"))
    first = await files.open(path, follow=True)
    second = await files.open(path, follow=True)
    first.close()
    await read_all(second)
    waiting = asyncio.create_task(second.wait_for_change(10))

    append(path, lines("b"))
    await waiting

    assert await read_all(second) == lines("b")
    second.close()


async def test_wait_for_change_returns_on_timeout_and_on_wake(files: LogFiles, path: Path) -> None:
    """`until` in the future, and a container's exit, end the wait."""
    cursor = await files.open(path, follow=True)

    await cursor.wait_for_change(0.001)
    cursor.wake()
    await cursor.wait_for_change(10)

    cursor.close()


async def test_symlink_at_log_path_is_not_followed(
    files: LogFiles, path: Path, tmp_path: Path
) -> None:
    """A log path swapped for a link must not show another file of the host."""
    secret = tmp_path / "secret"
    append(secret, lines("secret"))
    os.symlink(secret, path)

    cursor = await files.open(path, follow=False)

    assert await cursor.read(lambda block: block) is None
    cursor.close()


def read_inode(path: Path) -> int:
    """Return a file's inode."""
    return path.stat().st_ino


def archive(path: Path, number: int, data: bytes) -> None:
    """Write a compressed file whose original had the inode that the current file has now."""
    with (
        Path(f"{path}.{number}.gz").open("wb") as file,
        gzip.GzipFile(str(read_inode(path)), "wb", fileobj=file) as compressed,
    ):
        compressed.write(data)


async def read_from(files: LogFiles, path: Path, position: FilePosition) -> bytes:
    """Read what follows a position, as after a restart."""
    with closing(await files.open(path, follow=False)) as cursor:
        await cursor.seek(position)
        return await read_all(cursor)


@pytest.mark.parametrize("files_read", [1, 2, 3])
async def test_position_finds_its_file_among_others_with_the_same_inode(
    files: LogFiles, path: Path, files_read: int
) -> None:
    """A file system gives the inode of a file that was compressed to a later one."""
    records = [lines("text").replace(b"2024", year) for year in (b"2021", b"2022", b"2023")]
    append(path, records[2])
    archive(path, 2, records[0])
    archive(path, 1, records[1])
    with closing(await files.open(path, follow=False)) as cursor:
        for _ in range(files_read):
            await cursor.read(lambda block: block)
        position = cursor.position

    assert await read_from(files, path, position) == b"".join(records[files_read:])


async def test_position_in_a_deleted_file_skips_nothing(files: LogFiles, path: Path) -> None:
    """The current file has the deleted one's inode."""
    append(path, lines("one", "two"))
    position = FilePosition(read_inode(path), len(lines("one")), b"2023")

    assert await read_from(files, path, position) == lines("one", "two")


async def test_position_that_an_earlier_release_stored_is_found(
    files: LogFiles, path: Path
) -> None:
    """It has only the inode and the offset."""
    append(path, lines("one", "two"))
    stored = msgspec.msgpack.encode([read_inode(path), len(lines("one"))])
    position = msgspec.msgpack.decode(stored, type=FilePosition)

    assert await read_from(files, path, position) == lines("two")
