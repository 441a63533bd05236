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
from tests.integration.node.builder.harness import BuildHarness, running_builder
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
async def harness(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[BuildHarness]:
    """Lend one builder to all these tests."""
    async with running_builder() as made:
        context = made.client.folders["context"] = tmp_path_factory.mktemp("context")
        (Path(context) / "f").write_text("f")
        yield made


async def built(
    harness: BuildHarness,
    name: str,
    cache_from: tuple[CacheEntry, ...] = (),
    cache_to: tuple[CacheEntry, ...] = (),
) -> str:
    """Build and export with caches; return the image's id."""
    request = replace(harness.request(DOCKERFILE), cache_from=cache_from, cache_to=cache_to)
    found = await build(harness.env, request, harness.client, harness.journal)
    try:
        asked = Export(kind="moby", attributes={"name": name})
        said = await export(harness.env, found, [asked], harness.client, harness.journal)
    finally:
        release(harness.env, found)
    return said["containerimage.digest"]


async def forget(harness: BuildHarness, name: str) -> None:
    """Be a machine that never built this."""
    await remove(harness.env.images, name)
    await prune(harness.env, PruneRule(all=True))


def steps(harness: BuildHarness) -> dict[str, bool]:
    """Return the steps of the last build, and whether each was cached."""
    ended = [
        each for each in harness.journal.events if isinstance(each, Vertex) and each.completed_ns
    ]
    return {each.name: each.is_cached for each in ended if each.name.startswith("[")}


def errors(harness: BuildHarness) -> list[str]:
    """Return what clients saw fail."""
    return [
        each.error for each in harness.journal.events if isinstance(each, Vertex) and each.error
    ]


async def test_cache_of_all_stages_comes_back_from_the_registry(
    harness: BuildHarness, registry: RegistryServer
) -> None:
    entry = CacheEntry(kind="registry", attributes={"ref": f"{registry.host}/cache", "mode": "max"})
    first = await built(harness, "one", cache_to=(entry,))
    await forget(harness, "one")

    again = await built(harness, "one", cache_from=(entry,))

    assert first == again
    made = {name: each for name, each in steps(harness).items() if "RUN" in name or "COPY" in name}
    assert [True] * 4 == list(made.values())
    await forget(harness, "one")
    assert first != await built(harness, "one")
    await forget(harness, "one")


async def test_image_carries_the_cache_of_its_layers(
    harness: BuildHarness, registry: RegistryServer
) -> None:
    name = f"{registry.host}/image:1"
    await built(harness, name, cache_to=(CacheEntry(kind="inline"),))
    await push(harness.env.images, name, "", None, None)
    await forget(harness, name)

    await built(harness, "one", (CacheEntry(kind="registry", attributes={"ref": name}),))

    own = {
        name: is_cached for name, is_cached in steps(harness).items() if name.startswith("[stage-1")
    }
    assert [True, True, False] == [each for name, each in own.items() if "FROM" not in name]
    assert [] == errors(harness)
    await forget(harness, "one")


async def test_missing_cache_is_told_and_the_build_goes_on(
    harness: BuildHarness, registry: RegistryServer
) -> None:
    entries = (
        CacheEntry(kind="registry", attributes={"ref": f"{registry.host}/nothing"}),
        CacheEntry(kind="local", attributes={"src": "x"}),
    )

    assert await built(harness, "one", entries)

    assert 2 == len(errors(harness))
    await forget(harness, "one")


async def test_cache_that_cannot_be_exported_fails_the_build_unless_told_otherwise(
    harness: BuildHarness,
) -> None:
    entry = CacheEntry(kind="gha")
    with pytest.raises(Unsupported, match="cache export of type 'gha' is not supported"):
        await built(harness, "one", cache_to=(entry,))

    assert await built(
        harness, "one", cache_to=(replace(entry, attributes={"ignore-error": "true"}),)
    )
    await forget(harness, "one")
