"""An imported build cache chooses the ids of its layers, which must not reach other layers."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from engine.builder.cache.core.manifest import ExportedStep, create_cache_config
from engine.builder.cache.directories import CacheDirectories
from engine.builder.cache.restore import restore_cache
from engine.builder.cache.store import LayerCache
from engine.builder.mounts import StepMounts
from engine.builder.progress.journal import ProgressJournal
from engine.builder.solver.import_cache import ImportedCache
from engine.builder.sources.blob_stores import RemoteBlobStore
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.references import parse_normalized
from skep.registry.core.digest import digest_of
from skep.registry.core.manifest import Descriptor
from tests.fakes.build_client import FakeBuildClient
from tests.integration.node.image_store import ImageStoreHarness
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
OWN, FOREIGN = (make_layer([ImageFile("file", text)]) for text in (b"own", b"foreign"))


async def import_with_id(root: Path, layer_id: str, *, is_scoped: bool) -> SimpleNamespace:
    """Import the layer `OWN` from a cache that gives it an id; return the builder's environment."""
    harness = ImageStoreHarness(root)
    await harness.load(docker_archive([ImageSpec([], [OWN]), ImageSpec([], [FOREIGN])]))
    images = harness.env
    env = SimpleNamespace(
        images=images,
        cache=LayerCache(harness.records, images.store),
        cache_dirs=CacheDirectories(harness.records, StepMounts(root), images.clock),
        partitions=None,
        access=object() if is_scoped else UNRESTRICTED,
    )
    step = ExportedStep(
        id=layer_id, keys=["key"], sources=[[digest_of(FOREIGN)]], diff_id=digest_of(OWN)
    )
    cache = ImportedCache(env, FakeBuildClient(), ProgressJournal())
    cache._add_layers(
        RemoteBlobStore(images, parse_normalized("cache")),
        msgspec.json.encode(create_cache_config([(step, 0)], [digest_of(OWN)])),
        [Descriptor(digest=digest_of(OWN), size=len(OWN))],
    )
    await cache.import_layer("key", "step", (), ())
    return env


@pytest.mark.parametrize("layer_id", [digest_of(FOREIGN), "../.."])
async def test_scope_imports_no_record_that_names_another_layer(
    tmp_path: Path, layer_id: str
) -> None:
    env = await import_with_id(tmp_path, layer_id, is_scoped=True)

    assert env.cache.all() == []


async def test_scopes_record_has_only_the_sources_of_its_own_build(tmp_path: Path) -> None:
    env = await import_with_id(tmp_path, digest_of(b"random"), is_scoped=True)

    assert [record.sources for record in env.cache.all()] == [[]]


async def test_restart_keeps_the_layer_that_an_imported_record_names(tmp_path: Path) -> None:
    env = await import_with_id(tmp_path, digest_of(FOREIGN), is_scoped=False)

    await restore_cache(env)

    assert [record.id for record in env.cache.all()] == [digest_of(FOREIGN)]
    assert env.images.snapshotter.has_layer(digest_of(FOREIGN))
