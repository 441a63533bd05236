"""The Raft log on disk: entries and snapshots are read back, and corruption is detected."""

from __future__ import annotations

import asyncio
import os
import resource
import shutil
import sqlite3
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random

import pytest

from manager.raft.core.messages import ConfState, Entry, EntryId, EntryKind, HardState, SnapshotMeta
from manager.raft.storage.cipher import DecryptionFailed
from manager.raft.storage.interface import (
    LogDamaged,
    LogFailed,
    RaftLogFiles,
    StoredLog,
    StoredSnapshot,
    WriteBatch,
)
from manager.raft.storage.sqlite_storage import (
    SqliteLogFiles,
    SqliteRaftStorage,
    create_log,
    open_log,
)
from skep.api.errors import Internal
from tests.fakes.cipher import OneKeyCipher
from tests.sim.cluster.disk import Disk, SimulatedLogFiles

RAFT_ID = 2**64 - 17
CONF = ConfState(voters=(1, RAFT_ID))


def entries(first: int, last: int, term: int = 1) -> list[Entry]:
    """Return entries first to last."""
    return [Entry(term=term, index=n, data=b"entry %d" % n) for n in range(first, last + 1)]


@pytest.fixture
async def path(tmp_path: Path) -> Path:
    """Return the path of an empty log."""
    path = tmp_path / "swarm" / "raft.db"
    await create_log(path, OneKeyCipher(), RAFT_ID)
    return path


@asynccontextmanager
async def open_storage(path: Path) -> AsyncIterator[tuple[SqliteRaftStorage, StoredLog]]:
    """Open the log while the block runs."""
    log, stored = await open_log(path, OneKeyCipher())
    try:
        yield log, stored
    finally:
        await log.close()


async def load_log(path: Path) -> StoredLog:
    """Return the log as a restart would load it."""
    async with open_storage(path) as (_, stored):
        return stored


async def take_snapshot(
    log: SqliteRaftStorage, index: int, chunks: Sequence[bytes]
) -> StoredSnapshot:
    """Save a snapshot at an index of term 1."""
    handle = await log.stage_snapshot()
    for number, chunk in enumerate(chunks):
        await log.write_chunk(handle, number, chunk)
    meta = SnapshotMeta(index=index, term=1, conf=CONF)
    snapshot = StoredSnapshot(
        meta=meta, encoded_member_table=b"member_table", chunk_count=len(chunks), handle=handle
    )
    await log.save_snapshot(snapshot)
    return snapshot


async def test_new_log_is_empty_and_knows_its_member(path: Path) -> None:
    stored = await load_log(path)

    assert stored.raft_id == RAFT_ID
    assert stored.is_empty


class LogFile:
    """A log at a path, of any implementation."""

    def __init__(self, files: RaftLogFiles, path: Path) -> None:
        self._files, self._path = files, path

    @asynccontextmanager
    async def open(self):
        log, stored = await self._files.open(self._path, OneKeyCipher())
        try:
            yield log, stored
        finally:
            await log.close()

    async def load(self) -> StoredLog:
        async with self.open() as (_, stored):
            return stored


@pytest.fixture(params=["real", "simulated"])
async def log_file(request, tmp_path: Path) -> LogFile:
    """Return an empty log on disk, or that of the simulation."""
    files = SqliteLogFiles() if request.param == "real" else SimulatedLogFiles(Disk(Random(1)))
    path = tmp_path / "raft.db"
    assert not await files.exists(path)
    await files.create(path, OneKeyCipher())
    assert await files.exists(path)
    return LogFile(files, path)


async def test_entries_and_hard_state_are_read_back(log_file) -> None:
    change = Entry(term=2, index=3, kind=EntryKind.CONF_CHANGE, data=b"change", key=b"the key")
    async with log_file.open() as (log, _):
        await log.write(WriteBatch(entries(1, 2), HardState(term=2, vote=RAFT_ID, commit=1)))
        await log.write(WriteBatch([change]))

    stored = await log_file.load()

    assert [*entries(1, 2), change] == stored.entries
    assert stored.hard_state == HardState(term=2, vote=RAFT_ID, commit=1)


async def test_conflicting_entries_replace_the_log_suffix(log_file) -> None:
    async with log_file.open() as (log, _):
        await log.write(WriteBatch(entries(1, 9), HardState(term=1)))
        await log.write(WriteBatch(entries(4, 5, term=2), HardState(term=2)))

    assert [*entries(1, 3), *entries(4, 5, term=2)] == (await log_file.load()).entries


async def test_snapshot_then_compaction_keeps_the_tail(log_file) -> None:
    async with log_file.open() as (log, _):
        await log.write(WriteBatch(entries(1, 2000), HardState(term=1, commit=2000)))
        snapshot = await take_snapshot(log, 1900, [b"one", b"two"])
        await log.compact(EntryId(index=1500, term=1))

    async with log_file.open() as (log, stored):
        assert stored.start == EntryId(index=1500, term=1)
        assert entries(1501, 2000) == stored.entries
        assert snapshot == stored.snapshot
        assert [await log.read_chunk(snapshot.handle, n) for n in range(2)] == [b"one", b"two"]


async def test_received_snapshot_replaces_the_log(log_file) -> None:
    meta = SnapshotMeta(index=50, term=3, conf=CONF)
    async with log_file.open() as (log, _):
        await log.write(WriteBatch(entries(1, 9), HardState(term=1)))
        handle = await log.stage_snapshot()
        await log.write_chunk(handle, 0, b"state")
        snapshot = StoredSnapshot(meta=meta, chunk_count=1, handle=handle)
        after = Entry(term=3, index=51, data=b"after")
        await log.write(WriteBatch([after], HardState(term=3, commit=50), snapshot))

    stored = await log_file.load()

    assert stored.start == EntryId(index=50, term=3)
    assert stored.entries == [after]
    assert snapshot == stored.snapshot


async def test_older_chunks_can_be_read_until_dropped(log_file) -> None:
    """A snapshot that is being sent to a slow follower outlives the next snapshot."""
    async with log_file.open() as (log, _):
        await log.write(WriteBatch(entries(1, 9), HardState(term=1)))
        old = await take_snapshot(log, 3, [b"x"] * 10)
        await take_snapshot(log, 6, [b"y"])

        assert await log.read_chunk(old.handle, 9) == b"x"
        await log.delete_chunks(old.handle)

        with pytest.raises(LookupError):
            await log.read_chunk(old.handle, 9)


async def test_chunks_of_an_unfinished_snapshot_are_gone_after_a_restart(log_file) -> None:
    async with log_file.open() as (log, _):
        await log.write(WriteBatch(entries(1, 9), HardState(term=1)))
        handle = await log.stage_snapshot()
        await log.write_chunk(handle, 0, b"half")

    async with log_file.open() as (log, stored):
        assert stored.snapshot.chunk_count == 0
        with pytest.raises(LookupError):
            await log.read_chunk(handle, 0)


async def test_create_refuses_existing_log(path: Path) -> None:
    with pytest.raises(Internal, match=f"{path} exists already"):
        await create_log(path, OneKeyCipher(), 7)


async def test_interrupted_creation_is_repeated(tmp_path: Path) -> None:
    path = tmp_path / "raft.db"
    path.touch()
    (tmp_path / "raft.db-wal").write_bytes(b"half")

    await create_log(path, OneKeyCipher(), 7)

    assert (await load_log(path)).raft_id == 7


async def test_missing_file_is_refused_and_not_created(path: Path) -> None:
    os.unlink(path)

    with pytest.raises(LogDamaged, match=rf"{path} is missing.*Nothing was changed"):
        await open_log(path, OneKeyCipher())

    assert path.name not in os.listdir(path.parent)


async def test_two_processes_cannot_share_a_log(path: Path) -> None:
    async with open_storage(path):
        with pytest.raises(Internal, match="in use by another process"):
            await open_log(path, OneKeyCipher())


async def test_wrong_key_is_reported(path: Path) -> None:
    with pytest.raises(LogDamaged, match="encrypted with a key that this manager does not have"):
        await open_log(path, OneKeyCipher(b"o" * 32))


async def test_newer_schema_is_refused(path: Path) -> None:
    execute_sql(path, "UPDATE schema SET version = 99")

    with pytest.raises(Internal, match="newer release: it has version 99"):
        await open_log(path, OneKeyCipher())


async def test_reencrypted_log_does_not_need_the_old_key(path: Path) -> None:
    async with open_storage(path) as (log, _):
        await log.write(WriteBatch(entries(1, 400), HardState(term=1)))
        snapshot = await take_snapshot(log, 300, [b"one", b"two"])
    ring = TwoKeyCipher()
    log, _ = await open_log(path, ring)
    await log.write(WriteBatch(entries(401, 402)))
    await log.reseal()
    await log.close()

    log, stored = await open_log(path, OneKeyCipher(ring.new))
    assert entries(1, 402) == stored.entries
    assert snapshot == stored.snapshot
    assert [await log.read_chunk(snapshot.handle, n) for n in range(2)] == [b"one", b"two"]
    await log.close()


class TwoKeyCipher:
    """Encrypts with a new key, and decrypts with the new or the old key."""

    new = b"n" * 32

    def seal(self, plain: bytes, associated: bytes) -> bytes:
        return OneKeyCipher(self.new).seal(plain, associated)

    def open(self, sealed: bytes, associated: bytes) -> bytes:
        try:
            return OneKeyCipher(self.new).open(sealed, associated)
        except DecryptionFailed:
            return OneKeyCipher().open(sealed, associated)


async def test_no_plaintext_is_on_disk(path: Path) -> None:
    async with open_storage(path) as (log, _):
        await log.write(WriteBatch([Entry(term=1, index=1, data=b"secret")], HardState(term=1)))
        handle = await log.stage_snapshot()
        await log.write_chunk(handle, 0, b"secret")

    assert not any(b"secret" in file.read_bytes() for file in path.parent.iterdir())


def read_file(path: Path) -> bytes:
    """Return a file's bytes."""
    return path.read_bytes()


def execute_sql(path: Path, statement: str) -> None:
    """Change the file as a bug or a curious operator would."""
    connection = sqlite3.connect(path)
    connection.execute(statement)
    connection.commit()
    connection.close()


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("DELETE FROM log WHERE position = 5", "lacks entry 5"),
        ("DELETE FROM log WHERE position = 9", "ends at entry 8 and not at 9"),
        ("DELETE FROM log WHERE position = 4", "lacks entry 4"),
        ("DELETE FROM log", "ends at entry 3 and not at 9"),
        ("UPDATE log SET term = 2 WHERE position = 5", "entry 5 is damaged"),
        ("UPDATE log SET payload = zeroblob(40) WHERE position = 5", "entry 5 is damaged"),
        ("UPDATE log SET position = 20 WHERE position = 9", "entry 20 is damaged"),
        ("UPDATE log SET payload = 'text' WHERE position = 9", "entry 9 is damaged"),
        ("DELETE FROM snapshot", "lacks its snapshot"),
        ("DELETE FROM piece WHERE number = 1", "has 1 of the 2 chunks"),
        ("UPDATE snapshot SET payload = zeroblob(9)", "the snapshot's header is damaged"),
        ("DELETE FROM state", "has no state"),
        ("UPDATE state SET checksum = 1", "the state is damaged"),
        ("DROP TABLE log", "no such table"),
    ],
)
async def test_corruption_is_detected_and_described(
    path: Path, statement: str, message: str
) -> None:
    async with open_storage(path) as (log, _):
        await log.write(WriteBatch(entries(1, 9), HardState(term=1)))
        await take_snapshot(log, 6, [b"one", b"two"])
        await log.compact(EntryId(index=3, term=1))
    execute_sql(path, statement)
    before = read_file(path)

    with pytest.raises(LogDamaged, match=message) as caught:
        await open_log(path, OneKeyCipher())

    assert str(path) in caught.value.message
    assert before == read_file(path)


async def test_swapped_records_are_refused(path: Path) -> None:
    """Each record is intact, but its associated data binds it to its position."""
    async with open_storage(path) as (log, _):
        await log.write(WriteBatch(entries(1, 2), HardState(term=1)))
    execute_sql(path, "UPDATE log SET position = 3 - position + 10")
    execute_sql(path, "UPDATE log SET position = position - 10")

    with pytest.raises(LogDamaged, match="entry 1 is damaged"):
        await open_log(path, OneKeyCipher())


async def test_damaged_chunk_is_refused_when_read(path: Path) -> None:
    async with open_storage(path) as (log, _):
        await log.write(WriteBatch(entries(1, 9), HardState(term=1)))
        snapshot = await take_snapshot(log, 6, [b"one", b"two"])
    execute_sql(path, "UPDATE piece SET payload = zeroblob(33) WHERE number = 1")

    async with open_storage(path) as (log, _):
        with pytest.raises(LogDamaged, match="chunk 1 of the snapshot is damaged"):
            await log.read_chunk(snapshot.handle, 1)


async def test_lost_write_ahead_log_is_noticed(path: Path) -> None:
    """SQLite itself would silently open the older state."""
    log, _ = await open_log(path, OneKeyCipher())
    await log.write(WriteBatch(entries(1, 9), HardState(term=1)))
    copy = path.parent.with_name("copy")
    shutil.copytree(path.parent, copy)
    await log.close()
    (copy / "raft.db-wal").unlink()

    with pytest.raises(LogDamaged, match="has lost records that were acknowledged"):
        await open_log(copy / path.name, OneKeyCipher())


async def test_lost_mark_is_refused(path: Path) -> None:
    os.unlink(mark := path.with_name("raft.db-mark"))

    with pytest.raises(LogDamaged, match=f"lacks its companion {mark}"):
        await open_log(path, OneKeyCipher())


def test_damaged_mark_is_refused(path: Path) -> None:
    mark = path.with_name("raft.db-mark")
    mark.write_bytes(b"x" * mark.stat().st_size)

    with pytest.raises(LogDamaged, match=f"damaged companion {mark}"):
        asyncio.run(load_log(path))


@pytest.mark.slow
async def test_every_flipped_byte_is_harmless_or_refused(path: Path) -> None:
    """The test samples bytes of the database and of its write-ahead log."""
    log, _ = await open_log(path, OneKeyCipher())
    await log.write(WriteBatch(entries(1, 40), HardState(term=1)))
    await take_snapshot(log, 30, [b"state" * 100] * 2)
    live = path.parent.with_name("live")
    shutil.copytree(path.parent, live)
    await log.close()
    expected = await load_log(path)

    for directory in (path.parent, live):
        for name in sorted(file.name for file in directory.iterdir() if file.suffix != ".db-shm"):
            await asyncio.to_thread(check_flipped_bytes, directory, name, expected)


def check_flipped_bytes(directory: Path, name: str, expected: StoredLog) -> None:
    """Load copies of a directory, each with one corrupted byte in the file."""
    size = (directory / name).stat().st_size
    for offset in range(0, size, max(1, size // 60)):
        copy = directory.with_name("flipped")
        shutil.copytree(directory, copy)
        with (copy / name).open("r+b") as file:
            file.seek(offset)
            byte = file.read(1)[0]
            file.seek(offset)
            file.write(bytes([byte ^ 0x41]))
        try:
            loaded = asyncio.run(load_log(copy / "raft.db"))
        except LogDamaged:
            pass
        else:
            assert loaded == expected, f"byte {offset} of {name}"
        shutil.rmtree(copy)


async def test_all_writes_fail_after_first_failure(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a failure the disk's state is unknown, so no write is retried or acknowledged."""
    async with open_storage(path) as (log, _):
        monkeypatch.setattr(os, "pwrite", fail_with_enospc)
        with pytest.raises(LogFailed, match="No space left"):
            await log.write(WriteBatch(entries(1, 1), HardState(term=1)))
        monkeypatch.undo()

        with pytest.raises(LogFailed, match="No space left"):
            await log.write(WriteBatch(entries(2, 2), HardState(term=1)))


def fail_with_enospc(*_: object) -> int:
    """Fail as a full disk does."""
    raise OSError(28, "No space left on device")


async def test_write_ahead_log_stays_small_though_writes_never_pause(tmp_path: Path) -> None:
    """Checkpoints run concurrently with writes, and must finish despite them."""
    path = tmp_path / "raft.db"
    await create_log(path, OneKeyCipher(), RAFT_ID)
    log, _ = await open_log(path, OneKeyCipher())
    data = bytes(200_000)

    for index in range(1, 301):
        await log.write(WriteBatch([Entry(term=1, index=index, data=data)], HardState(term=1)))
        if index % 20 == 0:
            await log.compact(EntryId(term=1, index=index - 10))

    largest = (tmp_path / "raft.db-wal").stat().st_size
    await log.close()
    assert largest < 30 << 20


async def test_probe_without_a_free_descriptor_still_writes_to_the_disk(path: Path) -> None:
    (mark,) = path.parent.glob("*mark*")
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    async with open_storage(path) as (log, _):
        os.utime(mark, (0, 0))
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        try:
            await log.probe_disk()
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)

        assert mark.stat().st_mtime > 0
