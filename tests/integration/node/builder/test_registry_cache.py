"""Cache export to a registry, and import on a builder with an empty cache."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio

from engine.builder.build import build, release_result
from engine.builder.cache.core.usage import PruneRule
from engine.builder.cache.prune import prune
from engine.builder.exporters.export import export
from engine.builder.progress.events import Vertex
from engine.builder.requests import CacheEntry, Export
from engine.images.push import push
from engine.images.remove import remove
from skep.api.errors import Unsupported
from tests.integration.node.builder.harness import BuildHarness, running_builder
from tests.integration.node.registry import BINARY, RegistryServer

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


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def harness(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[BuildHarness]:
    """Share one builder among the tests of this module."""
    async with running_builder() as harness:
        context = harness.client.folders["context"] = tmp_path_factory.mktemp("context")
        (Path(context) / "f").write_text("f")
        yield harness


async def build_with_cache(
    harness: BuildHarness,
    name: str,
    cache_from: tuple[CacheEntry, ...] = (),
    cache_to: tuple[CacheEntry, ...] = (),
) -> str:
    """Build with cache imports and exports, and return the image id."""
    request = replace(harness.request(DOCKERFILE), cache_from=cache_from, cache_to=cache_to)
    result = await build(harness.env, request, harness.client, harness.journal)
    try:
        exporter = Export(kind="moby", attributes={"name": name})
        response = await export(harness.env, result, [exporter], harness.client, harness.journal)
    finally:
        release_result(harness.env, result)
    return response["containerimage.digest"]


async def clear_local_state(harness: BuildHarness, name: str) -> None:
    """Remove the image and prune the cache, to simulate another machine."""
    await remove(harness.env.images, name)
    await prune(harness.env, PruneRule(all=True))


def cache_hits_by_step(harness: BuildHarness) -> dict[str, bool]:
    """Return the steps of the last build, and whether each was cached."""
    vertexes = [
        event
        for event in harness.journal.events
        if isinstance(event, Vertex) and event.completed_ns
    ]
    return {vertex.name: vertex.is_cached for vertex in vertexes if vertex.name.startswith("[")}


def vertex_errors(harness: BuildHarness) -> list[str]:
    """Return the vertex errors in the last build's progress."""
    return [
        event.error for event in harness.journal.events if isinstance(event, Vertex) and event.error
    ]


async def test_registry_cache_in_max_mode_covers_all_stages(
    harness: BuildHarness, registry: RegistryServer
) -> None:
    entry = CacheEntry(kind="registry", attributes={"ref": f"{registry.host}/cache", "mode": "max"})
    first = await build_with_cache(harness, "one", cache_to=(entry,))
    await clear_local_state(harness, "one")

    again = await build_with_cache(harness, "one", cache_from=(entry,))

    assert first == again
    cache_hits = {
        name: is_cached
        for name, is_cached in cache_hits_by_step(harness).items()
        if "RUN" in name or "COPY" in name
    }
    assert list(cache_hits.values()) == [True] * 4
    await clear_local_state(harness, "one")
    assert first != await build_with_cache(harness, "one")
    await clear_local_state(harness, "one")


async def test_inline_cache_covers_only_the_final_stage(
    harness: BuildHarness, registry: RegistryServer
) -> None:
    name = f"{registry.host}/image:1"
    await build_with_cache(harness, name, cache_to=(CacheEntry(kind="inline"),))
    await push(harness.env.images, name, "", None, None)
    await clear_local_state(harness, name)

    await build_with_cache(harness, "one", (CacheEntry(kind="registry", attributes={"ref": name}),))

    final_stage = {
        name: is_cached
        for name, is_cached in cache_hits_by_step(harness).items()
        if name.startswith("[stage-1")
    }
    assert [is_cached for name, is_cached in final_stage.items() if "FROM" not in name] == [
        True,
        True,
        False,
    ]
    assert vertex_errors(harness) == []
    await clear_local_state(harness, "one")


async def test_missing_cache_is_reported_and_the_build_continues(
    harness: BuildHarness, registry: RegistryServer
) -> None:
    entries = (
        CacheEntry(kind="registry", attributes={"ref": f"{registry.host}/nothing"}),
        CacheEntry(kind="local", attributes={"src": "x"}),
    )

    assert await build_with_cache(harness, "one", entries)

    assert len(vertex_errors(harness)) == 2
    await clear_local_state(harness, "one")


async def test_failed_cache_export_fails_the_build_unless_ignore_error_is_set(
    harness: BuildHarness,
) -> None:
    entry = CacheEntry(kind="gha")
    with pytest.raises(Unsupported, match="cache export of type 'gha' is not supported"):
        await build_with_cache(harness, "one", cache_to=(entry,))

    assert await build_with_cache(
        harness, "one", cache_to=(replace(entry, attributes={"ignore-error": "true"}),)
    )
    await clear_local_state(harness, "one")
