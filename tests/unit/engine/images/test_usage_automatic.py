"""Which images are automatic, and that the mark survives only as long as it is true."""

import asyncio
import json

import pytest

from engine.images.record import ImageRecord, IndexEntry, IndexRecord
from engine.images.store import ImageStore
from skep.api.errors import Internal, NoSuchImage
from skep.registry.core.manifest import Descriptor
from tests.fakes.records import FakeRecords

IMAGE = ImageRecord(id=f"sha256:{'ab' * 32}")
OTHER = ImageRecord(id=f"sha256:{'cd' * 32}")
NAME = "docker.io/library/web:1"


async def reopen(records):
    store = ImageStore(records)
    await store.load()
    return store


@pytest.mark.parametrize(
    ("writes", "expected"),
    [
        ([True], True),
        ([True, True], True),
        ([False], False),
        ([True, False, True], False),
        ([False, True], False),
    ],
)
async def test_image_is_automatic_until_a_user_stores_it(writes, expected):
    records = FakeRecords()
    for is_automatic in writes:
        store = await reopen(records)
        await store.put(store.find(IMAGE.id) or IMAGE, [], [NAME], is_automatic=is_automatic)

    assert store.is_automatic(IMAGE.id) == expected
    assert (await reopen(records)).is_automatic(IMAGE.id) == expected


@pytest.mark.parametrize("order", [(True, False), (False, True)])
async def test_user_wins_against_a_concurrent_automatic_pull(order):
    class SlowRecords(FakeRecords):
        async def apply(self, changes):
            await super().apply(changes)
            await asyncio.sleep(0)

    store = ImageStore(records := SlowRecords())

    await asyncio.gather(*(store.put(IMAGE, [], [NAME], is_automatic=one) for one in order))

    assert not (await reopen(records)).is_automatic(IMAGE.id)


async def test_image_that_an_older_release_has_rewritten_is_the_users():
    store = ImageStore(records := FakeRecords())
    await store.put(IMAGE, [], [NAME], is_automatic=True)
    document = json.loads(records.documents["image", IMAGE.id])
    del document["is_automatic"]
    records.documents["image", IMAGE.id] = json.dumps(document).encode()

    assert not (await reopen(records)).is_automatic(IMAGE.id)


async def test_user_who_tags_an_index_gets_all_its_platforms():
    store = ImageStore(records := FakeRecords())
    descriptor = Descriptor(mediaType="", digest=f"sha256:{'ef' * 32}", size=1)
    entries = [IndexEntry(descriptor=descriptor, blobs=[], image=one.id) for one in (IMAGE, OTHER)]
    for image in (IMAGE, OTHER):
        await store.put(image, [], [], is_automatic=True)

    await store.tag(
        NAME, IMAGE, IndexRecord(image=IMAGE.id, descriptor=descriptor, entries=entries)
    )

    assert not (await reopen(records)).is_automatic(OTHER.id)


async def test_image_that_the_user_has_removed_may_return_as_automatic():
    store = ImageStore(FakeRecords())
    await store.put(IMAGE, [], [NAME])
    await store.drop(IMAGE.id, [])

    await store.put(IMAGE, [], [NAME], is_automatic=True)

    assert store.is_automatic(IMAGE.id)


async def test_image_cannot_be_looked_up_during_its_removal():
    store = ImageStore(FakeRecords())
    await store.put(IMAGE, [], [NAME])

    with store.hiding([IMAGE.id]), pytest.raises(NoSuchImage):
        store.resolve(NAME)

    assert store.resolve_id(NAME) == IMAGE.id


async def test_last_use_is_written_again_after_a_failed_write():
    store = ImageStore(records := FakeRecords())
    await store.put(IMAGE, [], [NAME])
    store.usage.touch(IMAGE.id, 7)
    records.is_failing = True
    with pytest.raises(Internal):
        await store.usage.flush()
    records.is_failing = False

    await store.usage.flush()

    assert (await reopen(records)).usage.get_used_ns(IMAGE.id) == 7
