"""The layer cache: lookup by key, persistence, and protection of layers in use."""

from __future__ import annotations

import pytest

from engine.builder.cache.record import StepRecord
from engine.builder.cache.store import LayerCache
from engine.images.store import ImageStore
from skep.api.errors import Internal
from tests.fakes.records import FakeRecords

MINUTE_NS = 60 * 10**9


class CacheHarness:
    """A cache whose records survive a restart."""

    def __init__(self) -> None:
        self.records = FakeRecords()
        self.images = ImageStore(self.records)
        self.cache = LayerCache(self.records, self.images)

    async def restart(self) -> LayerCache:
        """Return a new cache, loaded from the same records."""
        self.images = ImageStore(self.records)
        self.cache = LayerCache(self.records, self.images)
        await self.cache.load()
        return self.cache


def step(name: str, *below: str, keys: tuple[str, ...] = ()) -> StepRecord:
    return StepRecord(id=name, parents=list(below), keys=list(keys or [f"key {name}"]))


async def test_written_record_is_found_after_a_restart() -> None:
    harness = CacheHarness()
    harness.cache.add(step("one", "base"))
    await harness.cache.write()

    cache = await harness.restart()

    assert step("one", "base") == cache.find("key one")
    assert harness.images.held() == {"one", "base"}


async def test_new_record_takes_over_keys_of_an_older_one() -> None:
    harness = CacheHarness()
    harness.cache.add(step("old", keys=("a", "b")))
    harness.cache.add(step("new", keys=("a",)))
    await harness.cache.write()

    cache = await harness.restart()

    assert [record.id for key in "ab" if (record := cache.find(key))] == ["new", "old"]


async def test_failed_write_is_retried() -> None:
    harness = CacheHarness()
    harness.cache.add(step("one"))
    harness.records.is_failing = True
    with pytest.raises(Internal):
        await harness.cache.write()

    harness.records.is_failing = False
    await harness.cache.write()

    assert list(harness.records.documents) == [("build step", "one")]


async def test_layer_in_use_is_not_dropped() -> None:
    harness = CacheHarness()
    for name in ("used", "free"):
        harness.cache.add(step(name, "base"))

    with harness.cache.hold(["used"]):
        freed = await harness.cache.drop(["used", "free"])

    assert freed == ["free", "base"]
    assert [record.id for record in harness.cache.all()] == ["used"]
    assert harness.images.held() == {"used", "base"}


async def test_exported_layer_is_stored_under_its_chain_id() -> None:
    harness = CacheHarness()
    harness.cache.add(StepRecord(id="one", chain_id="chain", diff_id="diff"))

    assert harness.cache.disk_names(["base", "one"]) == ["base", "chain"]


async def test_last_use_is_written_at_most_once_a_minute() -> None:
    harness = CacheHarness()
    harness.cache.add(step("one"))
    await harness.cache.write()
    writes: list[None] = []
    harness.records.on_apply = lambda: writes.append(None)

    for now_ns in (MINUTE_NS, MINUTE_NS + 1, 2 * MINUTE_NS):
        await harness.cache.record_use(["one", "unknown"], now_ns)

    assert (len(writes), harness.cache.all()[0].uses) == (2, 3)
