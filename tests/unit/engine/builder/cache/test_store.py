"""The build cache's records: found by key, durable, and never taken from under others."""

from __future__ import annotations

import pytest

from api.errors import Internal
from engine.builder.cache.record import StepRecord
from engine.builder.cache.store import LayerCache
from engine.images.store import ImageStore
from tests.fakes.records import FakeRecords

MINUTE_NS = 60 * 10**9


class Beds:
    """A cache on records that outlive it."""

    def __init__(self) -> None:
        self.records = FakeRecords()
        self.images = ImageStore(self.records)
        self.cache = LayerCache(self.records, self.images)

    async def restarted(self) -> LayerCache:
        """Return the cache of the next daemon."""
        self.images = ImageStore(self.records)
        self.cache = LayerCache(self.records, self.images)
        await self.cache.load()
        return self.cache


def step(name: str, *below: str, keys: tuple[str, ...] = ()) -> StepRecord:
    return StepRecord(id=name, below=list(below), keys=list(keys or [f"key {name}"]))


async def test_what_was_written_is_found_after_a_restart() -> None:
    bed = Beds()
    bed.cache.add(step("one", "base"))
    await bed.cache.write()

    cache = await bed.restarted()

    assert step("one", "base") == cache.find("key one")
    assert {"one", "base"} == bed.images.held()


async def test_a_new_layer_takes_the_keys_of_the_one_before() -> None:
    bed = Beds()
    bed.cache.add(step("old", keys=("a", "b")))
    bed.cache.add(step("new", keys=("a",)))
    await bed.cache.write()

    cache = await bed.restarted()

    assert ["new", "old"] == [found.id for key in "ab" if (found := cache.find(key))]


async def test_a_failed_write_is_tried_again() -> None:
    bed = Beds()
    bed.cache.add(step("one"))
    bed.records.is_failing = True
    with pytest.raises(Internal):
        await bed.cache.write()

    bed.records.is_failing = False
    await bed.cache.write()

    assert [("build step", "one")] == list(bed.records.documents)


async def test_a_layer_in_use_is_not_dropped() -> None:
    bed = Beds()
    for name in ("used", "free"):
        bed.cache.add(step(name, "base"))

    with bed.cache.hold(["used"]):
        freed = await bed.cache.drop(["used", "free"])

    assert ["free", "base"] == freed
    assert ["used"] == [each.id for each in bed.cache.all()]
    assert {"used", "base"} == bed.images.held()


async def test_a_layer_that_an_image_needed_is_where_images_have_it() -> None:
    bed = Beds()
    bed.cache.add(StepRecord(id="one", chain_id="chain", diff_id="diff"))

    assert ["base", "chain"] == bed.cache.disk_names(["base", "one"])


async def test_uses_are_written_once_a_minute() -> None:
    bed = Beds()
    bed.cache.add(step("one"))
    await bed.cache.write()
    writes: list[None] = []
    bed.records.on_apply = lambda: writes.append(None)

    for moment in (MINUTE_NS, MINUTE_NS + 1, 2 * MINUTE_NS):
        await bed.cache.record_use(["one", "unknown"], moment)

    assert (2, 3) == (len(writes), bed.cache.all()[0].uses)
