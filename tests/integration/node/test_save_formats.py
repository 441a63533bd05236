"""A saved archive has all layers of an image in one format, and is a valid OCI layout."""

from __future__ import annotations

import io
import json
import tarfile
from typing import Any

import pytest

from engine.images.remove import remove
from engine.images.save import save
from tests.integration.node.image_archives import (
    CONFIG,
    LAYERS,
    docker_archive,
    encode,
    member_name,
    oci_archive,
)
from tests.integration.node.image_store import EMPTY_STORE, ImageStoreHarness
from tests.integration.node.registry import digest_of


async def save_app(images: ImageStoreHarness) -> tuple[bytes, dict[str, bytes]]:
    archive = b"".join([chunk async for chunk in save(images.env, ["app:1"])])
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        return archive, {item.name: tar.extractfile(item).read() for item in tar if item.isfile()}


def docker_layers(members: dict[str, bytes]) -> list[bytes]:
    return [members[name] for name in json.loads(members["manifest.json"])[0]["Layers"]]


def oci_layers(members: dict[str, bytes]) -> list[bytes]:
    """Follow index.json to the layers, and check each digest and size on the way."""

    def read(descriptor: dict[str, Any]) -> bytes:
        blob = members[member_name(descriptor["digest"])]
        assert (digest_of(blob), len(blob)) == (descriptor["digest"], descriptor["size"])
        return blob

    manifest = json.loads(read(json.loads(members["index.json"])["manifests"][0]))
    return [read(layer) for layer in manifest["layers"]]


@pytest.mark.parametrize(
    ("stored", "saved"),
    [
        ("gzip plain", "plain plain"),
        ("plain gzip", "plain plain"),
        ("gzip zstd", "plain plain"),
        ("zstd zstd", "plain plain"),
        ("xz plain", "plain plain"),
        ("gzip gzip", "gzip gzip"),
    ],
)
async def test_layers_are_saved_once_and_in_one_format(
    images: ImageStoreHarness, stored: str, saved: str
) -> None:
    await images.load(docker_archive(stored.split()))

    _, members = await save_app(images)

    assert docker_layers(members) == oci_layers(members) == encode(saved.split())
    assert sum(name.startswith("blobs/") for name in members) == 4


async def test_original_manifest_keeps_its_digest_alongside_uncompressed_layers(
    images: ImageStoreHarness,
) -> None:
    archive, digest = oci_archive(["gzip", "zstd"])
    await images.load(archive)

    _, members = await save_app(images)

    assert docker_layers(members) == LAYERS
    assert oci_layers(members) == encode(["gzip", "zstd"])
    assert json.loads(members["index.json"])["manifests"][0]["digest"] == digest


async def test_manifest_lists_the_layers_of_a_later_load(images: ImageStoreHarness) -> None:
    await images.load(oci_archive(["gzip", "gzip"])[0])
    await images.load(docker_archive(["plain", "plain"]))

    _, members = await save_app(images)

    assert oci_layers(members) == LAYERS


async def test_decompressed_archive_loads_as_the_same_image(images: ImageStoreHarness) -> None:
    await images.load(docker_archive(["gzip", "plain"]))
    archive, _ = await save_app(images)
    await remove(images.env, "app:1")
    assert images.on_disk() == EMPTY_STORE

    await images.load(archive)

    assert images.env.store.resolve("app:1").id == digest_of(CONFIG)


async def test_xz_layer_is_stored_plain_so_that_a_push_is_valid(images: ImageStoreHarness) -> None:
    await images.load(docker_archive(["xz", "gzip"]))

    layers = [digest_of(blob) for blob in encode(["plain", "gzip"])]
    assert images.env.store.resolve("app:1").layer_digests == layers
    assert images.blobs.digests() == {digest_of(CONFIG), *layers}
