"""The contract of `Records`, run on the fake and on SQLite."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from engine.adapters.database import open_records
from engine.ports.records import RecordChange, Records
from tests.fakes.records import FakeRecords


@pytest.fixture(params=["fake", "sqlite"])
async def records(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Records]:
    """Return each kind of records, empty."""
    if request.param == "fake":
        yield FakeRecords()
        return
    database = await open_records(tmp_path / "engine.db")
    yield database
    await database.close()


async def test_records_are_loaded_by_kind(records: Records) -> None:
    await records.apply(
        [RecordChange("volume", "data", b"{}"), RecordChange("image", "data", b"[]")]
    )

    assert await records.load("volume") == {"data": b"{}"}
    assert await records.load("image") == {"data": b"[]"}


async def test_later_document_replaces_earlier(records: Records) -> None:
    await records.apply(
        [RecordChange("volume", "data", b"1"), RecordChange("volume", "data", b"2")]
    )
    await records.apply([RecordChange("volume", "data", b"3")])

    assert await records.load("volume") == {"data": b"3"}


async def test_order_within_a_call_is_kept(records: Records) -> None:
    """Delete and write again must not come out as write and delete."""
    await records.apply(
        [
            RecordChange("volume", "a", b"1"),
            RecordChange("volume", "a", None),
            RecordChange("volume", "b", b"1"),
            RecordChange("volume", "a", b"2"),
            RecordChange("volume", "b", None),
        ]
    )

    assert await records.load("volume") == {"a": b"2"}


async def test_concurrent_calls_are_kept_in_order(records: Records) -> None:
    await asyncio.gather(
        *(
            records.apply([RecordChange("container", "one", str(turn).encode())])
            for turn in range(200)
        ),
        *(records.apply([RecordChange("container", f"c{turn}", b"x")]) for turn in range(200)),
    )

    documents = await records.load("container")
    assert documents["one"] == b"199"
    assert len(documents) == 201


async def test_deleting_missing_record_succeeds(records: Records) -> None:
    await records.apply([RecordChange("volume", "none", None)])

    assert await records.load("volume") == {}


async def test_arbitrary_bytes_round_trip(records: Records) -> None:
    document = bytes(range(256)) * 1000

    await records.apply([RecordChange("blob", 'na"me \u00e4', document)])

    assert await records.load("blob") == {'na"me \u00e4': document}
