"""Resolution of image references, and their persistence."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import pytest

from engine.images.record import ImageRecord
from engine.images.store import ImageStore
from skep.api.errors import AmbiguousPrefix, InvalidArgument, NoSuchImage
from tests.fakes.records import FakeRecords

FIRST = ImageRecord(id=f"sha256:{'ab' * 32}")
SECOND = ImageRecord(id=f"sha256:{'ac' * 32}")
DIGEST = f"sha256:{'d' * 64}"


async def _store(records: FakeRecords) -> ImageStore:
    store = ImageStore(records)
    digest_name = f"docker.io/library/a@{DIGEST}"
    await store.put(FIRST, [], ["docker.io/library/a:latest", digest_name])
    await store.put(SECOND, [], ["docker.io/library/abab:1", "reg.io/x:latest"])
    return store


@pytest.mark.parametrize(
    ("ref", "expected"),
    [
        ("a", FIRST), ("a:latest", FIRST), ("docker.io/a", FIRST), (f"a@{DIGEST}", FIRST),
        (f"a:other@{DIGEST}", FIRST), ("ab", FIRST), ("sha256:ab", FIRST), ("ab" * 32, FIRST),
        (FIRST.id, FIRST), ("reg.io/x", SECOND), ("abab:1", SECOND), ("ac", SECOND),
    ],
)  # fmt: skip
async def test_images_resolve_by_name_digest_and_id(ref: str, expected: ImageRecord) -> None:
    store = await _store(FakeRecords())

    assert store.resolve(ref) == expected


async def test_unknown_ambiguous_and_invalid_references_raise() -> None:
    store = await _store(FakeRecords())

    for ref in ("nosuch", "sha256:ff", "f" * 64, "a:2"):
        with pytest.raises(NoSuchImage):
            store.resolve(ref)
    with pytest.raises(AmbiguousPrefix):
        store.resolve("sha256:a")
    with pytest.raises(InvalidArgument):
        store.resolve("UPPER")


async def test_store_survives_a_restart() -> None:
    """A dropped image stays deleted, with its references."""
    records = FakeRecords()
    store = await _store(records)
    await store.untag(["reg.io/x:latest"])
    await store.drop(FIRST.id, [])

    restarted = ImageStore(records)
    await restarted.load()

    assert restarted.all() == store.all() == [SECOND]
    assert dict(restarted.by_reference()) == {"docker.io/library/abab:1": SECOND.id}


async def test_put_moves_a_tag_from_its_previous_image() -> None:
    store = await _store(FakeRecords())

    await store.put(SECOND, [], ["docker.io/library/a:latest"])

    assert store.resolve("a") == SECOND
    assert store.references(FIRST.id) == [f"docker.io/library/a@{DIGEST}"]


async def test_holds_are_reference_counted() -> None:
    store = ImageStore(FakeRecords())

    with store.holding([DIGEST]):
        with store.holding([DIGEST]):
            pass
        inside = store.is_held(DIGEST)

    assert (inside, store.is_held(DIGEST)) == (True, False)


async def test_view_cache_is_cleared_by_every_change() -> None:
    store = await _store(FakeRecords())

    changes: list[Callable[[], Awaitable[object]]] = [
        lambda: store.tag("reg.io/z:1", FIRST),
        lambda: store.untag(["reg.io/z:1"]),
        lambda: store.drop(FIRST.id, []),
        store.load,
    ]
    for change in changes:
        store.view_cache["listing"] = b"old"
        await change()
        assert store.view_cache == {}
