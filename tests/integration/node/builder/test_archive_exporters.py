"""The docker and oci exporters, which send an image archive to the client."""

from __future__ import annotations

import io
import json
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from engine.builder.exporters.export import export
from engine.builder.requests import Export
from engine.images.load import load
from engine.images.remove import remove
from skep.api.errors import Unsupported
from tests.fakes.layout_store import LayoutStore
from tests.integration.node.builder.harness import BuildHarness, running_builder
from tests.integration.node.image_store import stream_chunks

pytestmark = pytest.mark.asyncio(loop_scope="module")

DOCKERFILE = "FROM busybox\nRUN echo a > /a\nENV B=c"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def harness(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[BuildHarness]:
    """Share one builder among the tests of this module."""
    async with running_builder() as harness:
        harness.client.folders["context"] = tmp_path_factory.mktemp("context")
        yield harness


async def build_and_export(harness: BuildHarness, kind: str, **attributes: str) -> dict[str, str]:
    """Build and export, and return the exporter's response. The client holds the output."""
    async with harness.build_result(DOCKERFILE) as built:
        exporter = Export(kind=kind, attributes=attributes, index=3)
        return await export(harness.env, built, [exporter], harness.client, harness.journal)


def read_json_members(archive: bytes) -> dict[str, Any]:
    """Return the decoded `*.json` members of an archive, by name."""
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        files = {member.name: tar.extractfile(member) for member in tar if member.isfile()}
        return {
            name: json.load(file) for name, file in files.items() if file and name.endswith("json")
        }


@pytest.mark.parametrize("kind", ["docker", "oci"])
async def test_exported_archive_loads_and_export_leaves_the_image_store_unchanged(
    harness: BuildHarness, kind: str
) -> None:
    blobs = harness.env.images.blobs.digests()
    images = harness.env.images.store.all()

    response = await build_and_export(harness, kind, name="some:1,other", dest="x.tar")

    assert images == harness.env.images.store.all()
    assert blobs == harness.env.images.blobs.digests()
    archive = harness.client.tars[3]
    [item] = read_json_members(archive)["manifest.json"]
    assert item["RepoTags"] == ["some:1", "other:latest"]
    async for _ in load(harness.env.images, stream_chunks(archive)):
        pass
    image = harness.env.images.store.resolve("some:1")
    assert response["containerimage.config.digest"] == image.id
    assert [variable for variable in image.config.Env or [] if variable.startswith("B=")] == ["B=c"]
    for name in ("some:1", "other"):
        await remove(harness.env.images, name)


async def test_compression_option_selects_the_layer_media_type(harness: BuildHarness) -> None:
    await build_and_export(harness, "oci", compression="gzip")
    compressed = harness.client.tars[3]
    await build_and_export(harness, "oci", compression="uncompressed")
    plain = harness.client.tars[3]

    media_types = [
        {layer["mediaType"].rpartition("+")[2] for layer in read_manifest(archive)["layers"]}
        for archive in (compressed, plain)
    ]
    assert media_types == [{"gzip"}, {"application/vnd.oci.image.layer.v1.tar"}]
    with pytest.raises(Unsupported, match="unsupported layer compression type: lz4"):
        await build_and_export(harness, "oci", compression="lz4")


def read_manifest(archive: bytes) -> dict[str, Any]:
    """Return the only image's manifest."""
    [descriptor] = read_json_members(archive)["index.json"]["manifests"]
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        file = tar.extractfile("blobs/" + descriptor["digest"].replace(":", "/"))
        assert file is not None
        return dict(json.load(file))


async def test_tar_false_writes_blobs_to_the_client_content_store(
    harness: BuildHarness, tmp_path: Path
) -> None:
    store = harness.client.stores["export"] = LayoutStore(tmp_path)

    response = await build_and_export(harness, "oci", tar="false")

    manifest = json.loads(store.read(response["containerimage.digest"]))
    for blob in (manifest["config"], *manifest["layers"]):
        assert blob["size"] == len(store.read(blob["digest"]))
