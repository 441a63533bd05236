"""The SQLite database's durability, schema migrations and detection of corruption."""

from __future__ import annotations

import asyncio
import os
import signal
import sqlite3
import sys
import traceback
from pathlib import Path

import pytest
from sqlalchemy import Connection, inspect, text
from sqlalchemy.exc import OperationalError

from engine.adapters import database
from engine.adapters.database import MIGRATIONS, open_records
from engine.ports.records import RecordChange
from skep.api.errors import Internal
from skep.process.sqlite import migrate, open_database, read_version

_WRITE_FOREVER = """
import asyncio, sys
from pathlib import Path
from engine.adapters.database import open_records
from engine.ports.records import RecordChange

async def main():
    records = await open_records(Path(sys.argv[1]))
    turn = 0
    while True:
        turn += 1
        await records.apply([RecordChange(kind, str(turn), b"x") for kind in ("volume", "image")])
        print(turn, flush=True)

asyncio.run(main())
"""


async def test_records_survive_reopening(tmp_path: Path) -> None:
    first = await open_records(tmp_path / "engine.db")
    await first.apply([RecordChange("volume", "data", b"{}")])
    await first.close()

    second = await open_records(tmp_path / "engine.db")

    assert await second.load("volume") == {"data": b"{}"}
    await second.close()


async def test_acknowledged_records_survive_sigkill(tmp_path: Path) -> None:
    """Every change that `apply` acknowledged survives, and no transaction is partial."""
    path = tmp_path / "engine.db"
    writer = await asyncio.create_subprocess_exec(
        sys.executable, "-c", _WRITE_FOREVER, str(path), stdout=asyncio.subprocess.PIPE
    )
    assert writer.stdout is not None
    acknowledged = 0
    while acknowledged < 300:
        acknowledged = int(await writer.stdout.readline())
    writer.send_signal(signal.SIGKILL)
    await writer.communicate()

    records = await open_records(path)
    volumes, images = await records.load("volume"), await records.load("image")

    assert {str(turn) for turn in range(1, acknowledged + 1)} <= set(volumes)
    assert set(volumes) == set(images)
    await records.close()


async def test_cancelled_caller_does_not_lose_its_change(tmp_path: Path) -> None:
    records = await open_records(tmp_path / "engine.db")
    caller = asyncio.create_task(records.apply([RecordChange("volume", "data", b"{}")]))
    await asyncio.sleep(0)

    caller.cancel()
    with pytest.raises(asyncio.CancelledError):
        await caller
    await records.apply([RecordChange("volume", "other", b"{}")])

    assert set(await records.load("volume")) == {"data", "other"}
    await records.close()


@pytest.mark.parametrize("damage", [b"not a database at all, but long enough" * 200, b"\0" * 9000])
async def test_damaged_file_is_refused_and_kept(tmp_path: Path, damage: bytes) -> None:
    path = tmp_path / "engine.db"
    path.write_bytes(damage)

    with pytest.raises(Internal, match=f"{path} is damaged"):
        await open_records(path)

    assert damage == path.read_bytes()


async def test_corrupt_page_is_detected_at_start(tmp_path: Path) -> None:
    path = tmp_path / "engine.db"
    records = await open_records(path)
    await records.apply([RecordChange("image", str(turn), b"x" * 3000) for turn in range(100)])
    await records.close()
    with path.open("r+b") as file:
        file.seek(path.stat().st_size // 2)
        file.write(os.urandom(20_000))

    with pytest.raises(Internal, match="damaged"):
        await open_records(path)


async def test_database_of_newer_release_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "engine.db"
    await (await open_records(path)).close()
    with sqlite3.connect(path) as connection:
        connection.execute("UPDATE schema SET version = 99")

    with pytest.raises(Internal, match="run the newer Skep"):
        await open_records(path)


async def test_pending_migrations_are_applied_once(tmp_path: Path) -> None:
    def second_step(connection: Connection) -> None:
        connection.execute(text("CREATE TABLE later (x INTEGER)"))

    path = tmp_path / "engine.db"
    records = await open_records(path)
    await records.apply([RecordChange("volume", "data", b"{}")])
    await records.close()
    with open_database(path, "rw") as connection:
        migrate(connection, (*MIGRATIONS, second_step))
        migrate(connection, (*MIGRATIONS, second_step))

        assert read_version(connection) == 2
        assert connection.scalar(text("SELECT count(*) FROM records")) == 1


def test_failed_migration_leaves_no_table(tmp_path: Path) -> None:
    def fail(connection: Connection) -> None:
        connection.execute(text("DROP TABLE missing"))

    (tmp_path / "engine.db").touch()
    with open_database(tmp_path / "engine.db", "rw") as connection:
        with pytest.raises(OperationalError, match="no such table: missing"):
            migrate(connection, (*MIGRATIONS, fail))

        assert inspect(connection).get_table_names() == []


async def test_failed_write_changes_nothing_and_reveals_no_value(tmp_path: Path) -> None:
    path = tmp_path / "engine.db"
    records = await open_records(path)
    await records.apply([RecordChange("volume", "data", b"{}")])
    with open_database(path, "rw") as connection:
        connection.execute(
            text("CREATE TRIGGER fail BEFORE INSERT ON records BEGIN SELECT RAISE(FAIL, 'no'); END")
        )
    password = "hunter2"

    with pytest.raises(Internal) as caught:
        await records.apply(
            [RecordChange("volume", "data", None), RecordChange("volume", password, b"{}")]
        )

    assert caught.value.message == f"the engine's database {path} failed: no"
    assert password not in "".join(traceback.format_exception(caught.value))
    assert await records.load("volume") == {"data": b"{}"}
    await records.close()


async def test_full_disk_is_reported_and_a_later_write_succeeds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(database, "_PRAGMAS", (*database._PRAGMAS, "max_page_count = 20"))
    records = await open_records(tmp_path / "engine.db")
    await records.apply([RecordChange("volume", "first", b"{}")])

    with pytest.raises(Internal, match="no space left on device"):
        await records.apply([RecordChange("volume", "large", bytes(1 << 20))])
    await records.apply([RecordChange("volume", "last", b"{}")])

    assert set(await records.load("volume")) == {"first", "last"}
    await records.close()


async def test_path_may_contain_the_special_characters_of_a_url(tmp_path: Path) -> None:
    path = tmp_path / "a b?c#d%20é" / "engine.db"

    await (await open_records(path)).close()

    assert path.read_bytes().startswith(b"SQLite format 3")


async def test_unwritable_path_is_reported(tmp_path: Path) -> None:
    parent = tmp_path / "file"
    parent.write_text("in the way")

    with pytest.raises(Internal, match=r"engine\.db failed"):
        await open_records(parent / "engine.db")


async def test_database_is_for_its_owner_only(tmp_path: Path) -> None:
    await (await open_records(tmp_path / "engine.db")).close()

    assert (tmp_path / "engine.db").stat().st_mode & 0o777 == 0o600
