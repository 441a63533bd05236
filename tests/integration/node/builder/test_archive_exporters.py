"""Results of builds as image archives on the client's disk."""

from __future__ import annotations

import io
import json
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from api.errors import Unsupported
from engine.builder.exporters.export import export
from engine.builder.requests import Export
from engine.images.load import load
from engine.images.remove import remove
from tests.fakes.layout_store import LayoutStore
from tests.integration.node.builder.harness import BuildHarness, running_builder
from tests.integration.node.image_store import stream_chunks

pytestmark = pytest.mark.asyncio(loop_scope="module")

DOCKERFILE = "FROM busybox\nRUN echo a > /a\nENV B=c"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def harness(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[BuildHarness]:
    """Lend one builder to all these tests."""
    async with running_builder() as made:
        made.client.folders["context"] = tmp_path_factory.mktemp("context")
        yield made


async def sent(harness: BuildHarness, kind: str, **attributes: str) -> dict[str, str]:
    """Build and export; return the exporter's response. What was sent is the client's."""
    async with harness.built(DOCKERFILE) as built:
        wanted = Export(kind=kind, attributes=attributes, index=3)
        return await export(harness.env, built, [wanted], harness.client, harness.journal)


def documents(archive: bytes) -> dict[str, Any]:
    """Return an archive's members that are JSON, but for blobs by name."""
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        files = {each.name: tar.extractfile(each) for each in tar if each.isfile()}
        return {
            name: json.load(file) for name, file in files.items() if file and name.endswith("json")
        }


@pytest.mark.parametrize("kind", ["docker", "oci"])
async def test_archive_can_be_loaded_and_leaves_nothing_here(
    harness: BuildHarness, kind: str
) -> None:
    blobs = harness.env.images.blobs.digests()
    images = harness.env.images.store.all()

    response = await sent(harness, kind, name="some:1,other", dest="x.tar")

    assert images == harness.env.images.store.all()
    assert blobs == harness.env.images.blobs.digests()
    archive = harness.client.tars[3]
    [item] = documents(archive)["manifest.json"]
    assert ["some:1", "other:latest"] == item["RepoTags"]
    async for _ in load(harness.env.images, stream_chunks(archive)):
        pass
    image = harness.env.images.store.resolve("some:1")
    assert response["containerimage.config.digest"] == image.id
    assert ["B=c"] == [each for each in image.config.Env or [] if each.startswith("B=")]
    for name in ("some:1", "other"):
        await remove(harness.env.images, name)


async def test_layers_are_packed_as_asked_for(harness: BuildHarness) -> None:
    await sent(harness, "oci", compression="gzip")
    packed = harness.client.tars[3]
    await sent(harness, "oci", compression="uncompressed")
    plain = harness.client.tars[3]

    kinds = [
        {layer["mediaType"].rpartition("+")[2] for layer in manifest_in(archive)["layers"]}
        for archive in (packed, plain)
    ]
    assert [{"gzip"}, {"application/vnd.oci.image.layer.v1.tar"}] == kinds
    with pytest.raises(Unsupported, match="unsupported layer compression type: lz4"):
        await sent(harness, "oci", compression="lz4")


def manifest_in(archive: bytes) -> dict[str, Any]:
    """Return the only image's manifest."""
    [found] = documents(archive)["index.json"]["manifests"]
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        file = tar.extractfile("blobs/" + found["digest"].replace(":", "/"))
        assert file is not None
        return dict(json.load(file))


async def test_blobs_go_to_a_folder_of_the_client_without_tar(
    harness: BuildHarness, tmp_path: Path
) -> None:
    store = harness.client.stores["export"] = LayoutStore(tmp_path)

    said = await sent(harness, "oci", tar="false")

    manifest = json.loads(store.read(said["containerimage.digest"]))
    for blob in (manifest["config"], *manifest["layers"]):
        assert blob["size"] == len(store.read(blob["digest"]))
