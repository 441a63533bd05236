"""Caches of builds that go through a registry to another machine."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio

from api.errors import Unsupported
from engine.builder.build import build, release
from engine.builder.cache.core.usage import PruneRule
from engine.builder.cache.prune import prune
from engine.builder.exporters.export import export
from engine.builder.progress.events import Vertex
from engine.builder.requests import CacheEntry, Export
from engine.images.push import push
from engine.images.remove import remove
from tests.integration.node.builder.harness import Bed, build_bed
from tests.integration.node.registry import BINARY, RegistryServer, run_registry

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(BINARY is None, reason="needs docker-registry"),
]

DOCKERFILE = """FROM busybox AS made
RUN date +%N > /time
FROM busybox
COPY f /f
RUN date +%N > /own
COPY --from=made /time /time
"""


@pytest.fixture(scope="module")
def registry() -> Iterator[RegistryServer]:
    """Lend a registry."""
    with run_registry() as server:
        yield server


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def bed(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Bed]:
    """Lend one builder to all these tests."""
    async with build_bed() as made:
        context = made.client.folders["context"] = tmp_path_factory.mktemp("context")
        (Path(context) / "f").write_text("f")
        yield made


async def built(
    bed: Bed,
    name: str,
    cache_from: tuple[CacheEntry, ...] = (),
    cache_to: tuple[CacheEntry, ...] = (),
) -> str:
    """Build and export with caches; return the image's id."""
    request = replace(bed.request(DOCKERFILE), cache_from=cache_from, cache_to=cache_to)
    found = await build(bed.env, request, bed.client, bed.journal)
    try:
        asked = Export(kind="moby", attributes={"name": name})
        said = await export(bed.env, found, [asked], bed.client, bed.journal)
    finally:
        release(bed.env, found)
    return said["containerimage.digest"]


async def forget(bed: Bed, name: str) -> None:
    """Be a machine that never built this."""
    await remove(bed.env.images, name)
    await prune(bed.env, PruneRule(all=True))


def steps(bed: Bed) -> dict[str, bool]:
    """Return the steps of the last build, and whether each was cached."""
    ended = [each for each in bed.journal.events if isinstance(each, Vertex) and each.completed_ns]
    return {each.name: each.is_cached for each in ended if each.name.startswith("[")}


def errors(bed: Bed) -> list[str]:
    """Return what clients saw fail."""
    return [each.error for each in bed.journal.events if isinstance(each, Vertex) and each.error]


async def test_cache_of_all_stages_comes_back_from_the_registry(
    bed: Bed, registry: RegistryServer
) -> None:
    entry = CacheEntry(kind="registry", attributes={"ref": f"{registry.host}/cache", "mode": "max"})
    first = await built(bed, "one", cache_to=(entry,))
    await forget(bed, "one")

    again = await built(bed, "one", cache_from=(entry,))

    assert first == again
    made = {name: each for name, each in steps(bed).items() if "RUN" in name or "COPY" in name}
    assert [True] * 4 == list(made.values())
    await forget(bed, "one")
    assert first != await built(bed, "one")
    await forget(bed, "one")


async def test_image_carries_the_cache_of_its_layers(bed: Bed, registry: RegistryServer) -> None:
    name = f"{registry.host}/image:1"
    await built(bed, name, cache_to=(CacheEntry(kind="inline"),))
    await push(bed.env.images, name, "", None, None)
    await forget(bed, name)

    await built(bed, "one", (CacheEntry(kind="registry", attributes={"ref": name}),))

    own = {name: is_cached for name, is_cached in steps(bed).items() if name.startswith("[stage-1")}
    assert [True, True, False] == [each for name, each in own.items() if "FROM" not in name]
    assert [] == errors(bed)
    await forget(bed, "one")


async def test_missing_cache_is_told_and_the_build_goes_on(
    bed: Bed, registry: RegistryServer
) -> None:
    entries = (
        CacheEntry(kind="registry", attributes={"ref": f"{registry.host}/nothing"}),
        CacheEntry(kind="local", attributes={"src": "x"}),
    )

    assert await built(bed, "one", entries)

    assert 2 == len(errors(bed))
    await forget(bed, "one")


async def test_cache_that_cannot_be_exported_fails_the_build_unless_told_otherwise(
    bed: Bed,
) -> None:
    entry = CacheEntry(kind="gha")
    with pytest.raises(Unsupported, match="cache export of type 'gha' is not supported"):
        await built(bed, "one", cache_to=(entry,))

    assert await built(bed, "one", cache_to=(replace(entry, attributes={"ignore-error": "true"}),))
    await forget(bed, "one")
